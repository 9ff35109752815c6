/**
 * The error table: the errors that have a fixed gRPC status and text. Clients compare these texts, so
 * they are part of the API, and no other file contains one. The source is etcd's api/v3rpc/rpctypes
 * (names without the `ErrGRPC` prefix), followed by texts that etcd defines elsewhere.
 */
import { CAUSE_CODES } from "../base/cause-codes.ts";
import type { CauseCode } from "../base/cause-codes.ts";

/** gRPC status codes (grpc/grpc, doc/statuscodes.md), by name. */
export const STATUS = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const;

/** The name of a gRPC status, such as `unavailable`. */
export type StatusName = keyof typeof STATUS;

const NOT_A_NUMBER = [
  "failedPrecondition",
  "the key's value is no whole number of 64 bits as decimal text: nothing was added to it",
] as const;
const SUM_TOO_LARGE = [
  "outOfRange",
  "the sum would need more than 64 bits: nothing was added",
] as const;

const TABLE = {
  emptyKey: ["invalidArgument", "etcdserver: key is not provided"],
  keyNotFound: ["invalidArgument", "etcdserver: key not found"],
  valueProvided: ["invalidArgument", "etcdserver: value is provided"],
  leaseProvided: ["invalidArgument", "etcdserver: lease is provided"],
  tooManyOps: ["invalidArgument", "etcdserver: too many operations in txn request"],
  duplicateKey: ["invalidArgument", "etcdserver: duplicate key given in txn request"],
  invalidClientApiVersion: ["invalidArgument", "etcdserver: invalid client api version"],
  invalidSortOption: ["invalidArgument", "etcdserver: invalid sort option"],
  compacted: ["outOfRange", "etcdserver: mvcc: required revision has been compacted"],
  futureRev: ["outOfRange", "etcdserver: mvcc: required revision is a future revision"],
  noSpace: ["resourceExhausted", "etcdserver: mvcc: database space exceeded"],
  leaseNotFound: ["notFound", "etcdserver: requested lease not found"],
  leaseExist: ["failedPrecondition", "etcdserver: lease already exists"],
  leaseTtlTooLarge: ["outOfRange", "etcdserver: too large lease TTL"],
  watchCanceled: ["canceled", "etcdserver: watch canceled"],
  memberExist: ["failedPrecondition", "etcdserver: member ID already exist"],
  peerUrlExist: ["failedPrecondition", "etcdserver: Peer URLs already exists"],
  memberNotEnoughStarted: [
    "unknown",
    "etcdserver: re-configuration failed due to not enough started members",
  ], // the table says FailedPrecondition; etcd sends Unknown
  memberBadUrls: ["invalidArgument", "etcdserver: given member URLs are invalid"],
  memberNotFound: ["notFound", "etcdserver: member not found"],
  memberNotLearner: ["failedPrecondition", "etcdserver: can only promote a learner member"],
  learnerNotReady: [
    "failedPrecondition",
    "etcdserver: can only promote a learner member which is in sync with leader",
  ],
  tooManyLearners: ["failedPrecondition", "etcdserver: too many learner members in cluster"],
  clusterIdMismatch: ["failedPrecondition", "etcdserver: cluster ID mismatch"],
  requestTooLarge: ["invalidArgument", "etcdserver: request is too large"],
  requestTooManyRequests: ["unknown", "etcdserver: too many requests"], // the table says ResourceExhausted; etcd sends Unknown
  rootUserNotExist: ["failedPrecondition", "etcdserver: root user does not exist"],
  rootRoleNotExist: ["failedPrecondition", "etcdserver: root user does not have root role"],
  userAlreadyExist: ["failedPrecondition", "etcdserver: user name already exists"],
  userEmpty: ["invalidArgument", "etcdserver: user name is empty"],
  userNotFound: ["failedPrecondition", "etcdserver: user name not found"],
  roleAlreadyExist: ["failedPrecondition", "etcdserver: role name already exists"],
  roleNotFound: ["failedPrecondition", "etcdserver: role name not found"],
  roleEmpty: ["invalidArgument", "etcdserver: role name is empty"],
  authFailed: ["invalidArgument", "etcdserver: authentication failed, invalid user ID or password"],
  permissionNotGiven: ["invalidArgument", "etcdserver: permission not given"],
  permissionDenied: ["permissionDenied", "etcdserver: permission denied"],
  roleNotGranted: ["failedPrecondition", "etcdserver: role is not granted to the user"],
  permissionNotGranted: ["failedPrecondition", "etcdserver: permission is not granted to the role"],
  authNotEnabled: ["failedPrecondition", "etcdserver: authentication is not enabled"],
  invalidAuthToken: ["unauthenticated", "etcdserver: invalid auth token"],
  invalidAuthMgmt: ["invalidArgument", "etcdserver: invalid auth management"],
  authOldRevision: ["invalidArgument", "etcdserver: revision of auth store is old"],
  noPasswordUser: [
    "unknown",
    "auth: authentication failed, password was given for no password user",
  ],
  tokenVerifyOnly: ["unknown", "auth: token signing attempted with verify-only key"],
  passwordTooLong: ["unknown", "bcrypt: password length exceeds 72 bytes"],
  noLeader: ["unavailable", "etcdserver: no leader"],
  notLeader: ["failedPrecondition", "etcdserver: not leader"],
  leaderChanged: ["unavailable", "etcdserver: leader changed"],
  notCapable: ["failedPrecondition", "etcdserver: not capable"],
  stopped: ["unavailable", "etcdserver: server stopped"],
  timeout: ["unavailable", "etcdserver: request timed out"],
  timeoutDueToLeaderFail: [
    "unavailable",
    "etcdserver: request timed out, possibly due to previous leader failure",
  ],
  timeoutDueToConnectionLost: [
    "unavailable",
    "etcdserver: request timed out, possibly due to connection lost",
  ],
  timeoutWaitAppliedIndex: [
    "unavailable",
    "etcdserver: request timed out, waiting for the applied index took too long",
  ],
  unhealthy: ["unavailable", "etcdserver: unhealthy cluster"],
  corrupt: ["dataLoss", "etcdserver: corrupt cluster"],
  notSupportedForLearner: ["failedPrecondition", "etcdserver: rpc not supported for learner"],
  badLeaderTransferee: ["failedPrecondition", "etcdserver: bad leader transferee"],
  wrongDowngradeVersionFormat: [
    "invalidArgument",
    "etcdserver: wrong downgrade target version format",
  ],
  invalidDowngradeTargetVersion: [
    "invalidArgument",
    "etcdserver: invalid downgrade target version",
  ],
  clusterVersionUnavailable: [
    "failedPrecondition",
    "etcdserver: cluster version not found during downgrade",
  ],
  downgradeInProcess: ["failedPrecondition", "etcdserver: cluster has a downgrade job in progress"],
  noInflightDowngrade: ["failedPrecondition", "etcdserver: no inflight downgrade job"],
  canceled: ["canceled", "etcdserver: request canceled"],
  deadlineExceeded: ["deadlineExceeded", "etcdserver: context deadline exceeded"],
  unknownMethod: ["unknown", "etcdserver: unknown method"],
  notPrimaryLessor: ["unknown", "not a primary lessor"],
  leaderTransferTimeout: [
    "unknown",
    "etcdserver: request timed out, leader transfer took too long",
  ],
  watchRangeEmpty: ["unknown", "mvcc: watcher range is empty"],
  watchIdTaken: ["unknown", "mvcc: duplicate watch ID provided on the WatchStream"],
  lockSessionExpired: ["unknown", "mutex: session is expired"],
  electionNotLeader: ["unknown", "election: not leader"],
  electionNoLeader: ["unknown", "election: no leader"],
  electionLeaderMissing: ["unknown", '"leader" field must be provided'],
  rangeStreamSort: ["unimplemented", "RangeStream does not support custom sort orders"],
  rangeStreamFilter: ["unimplemented", "RangeStream does not support revision filters"],
  // Quorate's own errors for keys with a TTL and for increments.
  ttlInvalid: ["invalidArgument", "a time to live is a whole number of seconds, from 1 on"],
  notANumber: NOT_A_NUMBER,
  sumTooLarge: SUM_TOO_LARGE,
  notU64: [
    "failedPrecondition",
    "the key's value is not an unsigned 64-bit number of Deno KV: nothing was merged into it",
  ],
  // Quorate's own errors for quotas per prefix.
  quotaExceeded: [
    "resourceExhausted",
    "the quota of a key prefix is exceeded: delete keys below it, or raise the quota",
  ],
  tooManyQuotas: ["failedPrecondition", "a store has at most 10000 quotas: delete one first"],
  // Quorate's own error for a retried write whose idempotency key has been evicted.
  writeForgotten: [
    "aborted",
    "the write was sent before, and its outcome is no longer known: it was not applied again",
  ],
  // Quorate's own errors for the order of a client's writes.
  writeOutOfOrder: ["aborted", "the write's predecessor is not applied: send it again after that"],
  writeKeyReused: ["invalidArgument", "the idempotency key was used for another write"],
  writeOvertaken: [
    "aborted",
    "a later write of this client was applied first, so this one was dropped",
  ],
  // This text is followed by the limit that was exceeded.
  responseTooLarge: ["outOfRange", "the response is too large"],
  tooManyConflicts: ["aborted", "other writes kept conflicting: nothing was written, try again"],
  clientClosed: ["canceled", "the client was closed"],
} as const satisfies Record<string, readonly [StatusName, string]>;

/**
 * The name of an error in the table. The replicated logic uses it as the discriminant of its
 * refusals.
 */
export type TableCode = keyof typeof TABLE;

/** What went wrong, such as `lockLost`. The manual's page "Error codes" says what to do about each. */
export type ErrorCode = TableCode | CauseCode;

/** Every error code of this release. A newer store may send others. */
export const ERROR_CODES: readonly ErrorCode[] = /* @__PURE__ */ allCodes();

function allCodes(): ErrorCode[] {
  return [...(Object.keys(TABLE) as TableCode[]), ...CAUSE_CODES];
}

/** Whether a failed call had an effect: `none`, or `unknown`. */
export type Outcome = "none" | "unknown";

/** The error that services throw and clients receive: a status, a text, and whether a retry is safe. */
export class RpcError extends Error {
  override readonly name = "RpcError";
  readonly status: StatusName;
  /** What went wrong. It can be missing in an app's own error, and in one from a release before 0.5.0. */
  readonly code: ErrorCode | undefined;
  readonly outcome: Outcome;
  /**
   * The pushback of a queue that sheds load: it gives only a short wait to calls with up to this much time left.
   * @internal
   */
  declare pushbackMilliseconds?: number;

  constructor(
    status: StatusName,
    message: string,
    options: {
      code?: ErrorCode | undefined;
      outcome?: Outcome;
      cause?: unknown;
      /** @internal */
      pushbackMilliseconds?: number | undefined;
    } = {},
  ) {
    // Connection errors name members' URLs, which may contain passwords.
    super(message.replace(/\/\/[^/ ]*@/g, "//"), options.cause === undefined ? undefined : options);
    this.status = status;
    this.code = options.code;
    this.outcome = options.outcome ?? "none";
    if (options.pushbackMilliseconds) this.pushbackMilliseconds = options.pushbackMilliseconds;
  }

  /** True if a retry is safe and may succeed. */
  get retryable(): boolean {
    return (
      this.outcome === "none" &&
      ["unavailable", "resourceExhausted", "aborted"].includes(this.status)
    );
  }
}

export function isTableCode(name: string | undefined): name is TableCode {
  return name !== undefined && Object.hasOwn(TABLE, name);
}

/** Returns the table's error for this code. */
export function rpcError(
  code: TableCode,
  options: { outcome?: Outcome; cause?: unknown } = {},
): RpcError {
  const [status, text] = TABLE[code];
  return new RpcError(status, text, { ...options, code });
}

/** `rpcError` for the client's own increments. It keeps the table out of a page's bundle. */
export function sumError(code: "notANumber" | "sumTooLarge"): RpcError {
  const [status, text] = code === "notANumber" ? NOT_A_NUMBER : SUM_TOO_LARGE;
  return new RpcError(status, text, { code });
}

/** Returns a code's exact text, for responses that embed it, such as a watch's cancel reason. */
export function errorText(code: TableCode): string {
  return TABLE[code][1];
}

let codesByText: ReadonlyMap<string, TableCode> | undefined;

/** Returns the code with this text. Clients use it to turn a received status into a typed error. */
export function errorCodeOf(text: string): TableCode | undefined {
  // The map is built on demand, so that bundles without this function omit the table.
  codesByText ??= new Map(
    (Object.keys(TABLE) as TableCode[]).map((code) => [TABLE[code][1], code]),
  );
  return text.startsWith(`${errorText("responseTooLarge")}: `)
    ? "responseTooLarge"
    : codesByText.get(text);
}

/** Like `errorCodeOf`, for a text to which the edge may have appended a detail. */
export function leadingErrorCodeOf(text: string): TableCode | undefined {
  const codes = Object.keys(TABLE) as TableCode[];
  return errorCodeOf(text) ?? codes.find((code) => text.startsWith(`${errorText(code)}: `));
}
