/**
 * A member's API, independent of any transport. The gRPC server, the JSON gateway, the link server,
 * the in-process client and the Durable Object host all call it. Requests and responses are plain
 * values; `shared/peer/proto` maps etcd's protobuf messages to them. Failures are thrown as
 * `RpcError`, with `outcome: "unknown"` if a write may have been applied.
 */
import type { MemberActivity, SpaceReport } from "../api/activity.ts";
import type { RpcError } from "../api/errors.ts";
import type { ItemLimit } from "../api/request-items.ts";
import type { Bytes } from "../base/bytes.ts";
import type { HashResult, KeyValueTaker } from "../mvcc/store.ts";
import type { KeyValue, RangeQuery, RangeResult } from "../mvcc/types.ts";
import type {
  AuthChange,
  DeleteRangeOp,
  Permission,
  PutOp,
  TxnOp,
  WriteIdentity,
  WriteName,
} from "../wire/command.ts";
import type {
  CallOrigin,
  Freshness,
  LinkRequest,
  LinkRequestOf,
  LinkResponse,
  LinkResponseOf,
  LinkWatchResponse,
  Member,
  OpResult,
  Status,
  WatchCreate,
} from "../wire/link.ts";
import type { StorageState } from "./repair/storage-state.ts";

// Types shared with the link protocol.
export type { WatchedEvent, Member, OpResult, WatchCreate } from "../wire/link.ts";

/** A client's credentials, used while authentication is enabled. */
export interface Credentials {
  /** A token from `AuthService.authenticate`, or a JWT. It takes precedence. */
  readonly token?: string | undefined;
  /** Instead of a token, with each call. */
  readonly password?: NameAndPassword | undefined;
  /** The common name in a certificate that TLS has verified. */
  readonly certificateName?: string | undefined;
}

export interface NameAndPassword {
  readonly name: string;
  readonly password: string;
}

export interface NewPassword extends NameAndPassword {
  /** A bcrypt hash in base64, to store instead of a hash of `password`; empty or absent if there is none. */
  readonly hashedPassword?: string;
}

export interface Connection {
  /** The bytes of responses that the member still holds for it, if its protocol can tell. */
  readonly unsentBytes?: number;
}

/** The size limit that a protocol puts on one call's response. */
export interface Carrier {
  /** The bytes that the response may have. */
  readonly bytesLeft: number;
  /** Names the limit in errors. */
  readonly limitText: string;
  /** Returns the bytes that a key-value takes in the response. */
  sizeOf(kv: KeyValue): number;
  /** Sets the bytes that other calls leave for this one. Returns false if so many aren't left. */
  reserve(bytes: number): boolean;
}

export interface CallContext {
  /** Reports that a write is proposed only after `check`, so that its link holds back later writes. */
  delayedBy?(check: Promise<void>): void;
  /**
   * The caller. If absent, it is anonymous and may do nothing while authentication is enabled.
   * "cluster" is the member itself or its operator.
   */
  readonly caller?: Credentials | "cluster" | undefined;
  /** The caller's address and port for the audit log, if known. */
  readonly from?: string | undefined;
  /** For whom the caller says that it acts. It grants nothing. */
  readonly origin?: CallOrigin | undefined;
  /** The same object for all calls on one connection. If absent, the call has its own. */
  readonly connection?: Connection | undefined;
  /** Absent if the protocol carries a response of any size. */
  readonly carrier?: Carrier | undefined;
  /** The caller's remaining timeout. If undefined, only the member's own applies. */
  readonly timeoutMilliseconds: number | undefined;
  /** etcd's `hasleader` metadata: refuse at once, and end streams, when there is no leader. */
  readonly requireLeader: boolean;
  /** Whether etcd's NOSPACE alarm leaves the caller a reserve. etcd's own protocols get none. */
  readonly hasReserve?: boolean | undefined;
  /** @internal Whether the call's hello has asked for the busy time. Not every such call has passed a window. */
  readonly hasWindow?: boolean | undefined;
  /** Whether this is the commit of a function that has run beside this member. */
  readonly isLocalFunction?: boolean | undefined;
  /** Deduplicates a write that may be retried. */
  readonly identity?: WriteIdentity | undefined;
  /** The W3C `traceparent` of the call. */
  readonly traceparent?: string | undefined;
  /** Records a step in the call's trace. Absent if it isn't traced. */
  readonly note?: ((step: string) => void) | undefined;
  /** Called once if the caller goes away before the response. */
  onCancel(callback: () => void): void;
}

/** The context of calls by the member itself or its operator, with the member's own timeout. */
export const OWN_CALL: CallContext = {
  timeoutMilliseconds: undefined,
  requireLeader: false,
  caller: "cluster",
  onCancel: () => undefined,
};

export interface Header {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly revision: number;
  readonly raftTerm: number;
}

export interface RangeResponse extends RangeResult {
  readonly header: Header;
  /**
   * Upper bound on the result's staleness when it was read: 0 if linearizable, undefined if
   * unknown.
   */
  readonly ageMilliseconds?: number | undefined;
  /** A replica served it under its read lease. */
  readonly byLease?: boolean | undefined;
  /** For `withExpiries`: each key's expiry in milliseconds since 1970, or 0 if it has no TTL. */
  readonly expiries?: readonly number[] | undefined;
}

/** The consistency level of a read. */
export interface ReadLevel {
  /** Reads the local state if it meets `fresh`; otherwise uses ReadIndex. */
  readonly serializable: boolean;
  readonly fresh?: Freshness | undefined;
  /**
   * For health checks: behind a large write that is making progress, it suffices that ReadIndex
   * confirms the leader. The read then sees the state before that write.
   */
  readonly passesLargeWrite?: boolean;
  /** The memory that the result may take, if that is less than the member allows. */
  readonly resultBytesMax?: number | undefined;
}

/** These matter only to a transaction that has nothing but ranges. */
export interface TxnOptions extends Pick<ReadLevel, "resultBytesMax"> {
  /** Whether the link's limits of operations apply, in place of etcd's. */
  readonly isFromLink?: boolean | undefined;
  /** True if all of its ranges are serializable. */
  readonly serializable: boolean;
  /** Creates the taker (see `KvService.range`) for the result at this position. */
  readonly takerAt?: (position: number) => KeyValueTaker;
}

export interface TxnResponse {
  readonly header: Header;
  readonly succeeded: boolean;
  readonly results: readonly OpResult[];
}

export interface KvService {
  /**
   * `taker` receives the key-values that can be streamed while they are read; the response has the
   * rest.
   */
  range(
    query: RangeQuery,
    level: ReadLevel,
    call: CallContext,
    taker?: KeyValueTaker,
  ): Promise<RangeResponse>;
  /** Chunks at one pinned revision; only the last has header, count and more. */
  rangeStream(
    query: RangeQuery,
    options: { serializable: boolean },
    call: CallContext,
  ): AsyncIterable<{ readonly kvs: readonly KeyValue[]; readonly last: RangeResponse | undefined }>;
  put(op: PutOp, call: CallContext): Promise<{ header: Header; previous: KeyValue | undefined }>;
  deleteRange(
    op: DeleteRangeOp,
    call: CallContext,
  ): Promise<{ header: Header; deleted: number; previous: readonly KeyValue[] }>;
  txn(op: TxnOp, options: TxnOptions, call: CallContext): Promise<TxnResponse>;
  compact(
    options: { revision: number; physical: boolean },
    call: CallContext,
  ): Promise<{ header: Header }>;
}

export interface LeaseService {
  /** With `id` 0n the member chooses one. */
  grant(
    options: { id: bigint; ttlSeconds: bigint },
    call: CallContext,
  ): Promise<{ header: Header; id: bigint; ttlSeconds: number }>;
  revoke(id: bigint, call: CallContext): Promise<{ header: Header }>;
  /**
   * Renews leases in one batch, and returns one TTL per id: 0 if it is unknown or expired. It
   * responds only after a confirmation of leadership that began after the call. The header is taken
   * before the renewal.
   */
  keepAlive(
    ids: readonly bigint[],
    call: CallContext,
  ): Promise<{ header: Header; ttlSeconds: readonly number[] }>;
  /** An unknown lease has ttl -1 and granted 0. */
  timeToLive(
    options: { id: bigint; keys: boolean },
    call: CallContext,
  ): Promise<{
    header: Header;
    ttlSeconds: number;
    grantedTtlSeconds: number;
    keys: readonly Bytes[];
  }>;
  leases(call: CallContext): Promise<{ header: Header; ids: BigInt64Array }>;
}

export interface WatchResponse extends Omit<LinkWatchResponse, "header"> {
  readonly header: Header;
  /** A cache shared by all watchers of the same events, where encoders keep the encoded `events`. */
  readonly encoded: Map<string, unknown>;
}

/** Sends the fragments of one large revision as one response. */
export interface RevisionJoiner {
  readonly bytesMax: number;
  /** Returns false if the response would exceed `bytesMax`. */
  add(fragment: WatchResponse): boolean;
  /** Sends what was added, with the last fragment's header. Returns false on backpressure. */
  send(last: WatchResponse): boolean;
}

export interface WatchSink {
  /**
   * Accepts the response. Returns false on backpressure; the stream then pauses until
   * `WatchStream.resume`.
   */
  send(response: WatchResponse): boolean;
  /**
   * If present, a revision is never split across responses unless the watcher asked for fragments or
   * is resumable. Otherwise it is split above `LIMITS.streamedBytesMax`.
   */
  joinRevision?(): RevisionJoiner;
  /**
   * Checked before events are sent. If true, the stream tries again shortly or at
   * `WatchStream.resume`.
   */
  isCrowded?(): boolean;
  /** Returns the bytes that the receiver has room for. Events then come in batches of about that size. */
  roomBytes?(): number;
  /**
   * A cheaper `send` for several responses. If present, events are batched until the end of the
   * apply batch or up to `LIMITS.watchGatheredBytes`.
   */
  sendRow?(responses: readonly WatchResponse[]): boolean;
  /** Ends the stream, as when there is no leader or the member stops. */
  end(error: RpcError): void;
}

/** One client's watch stream, with etcd's rules for ids, order and progress. */
export interface WatchStream {
  create(request: WatchCreate): void;
  cancel(watchId: bigint): void;
  progress(): void;
  /** Sends a progress notification now, if the stream has caught up and the revision is a new one. */
  notifyProgress?(): void;
  resume(): void;
  close(): void;
  /** The stream's state for `restore` after a hibernation. Undefined while a watcher lags. */
  save?(): SavedWatchStream | undefined;
  /** Continues saved watchers on a new stream, without announcing them again. */
  restore?(saved: SavedWatchStream): void;
}

/** Plain data: a host may store it by structured clone. */
export interface SavedWatchStream {
  readonly nextId: bigint;
  readonly progressDue: number;
  /** A watch of the stream has asked for `promptProgress`. */
  readonly isPrompt?: true;
  /** All events before this revision were sent. */
  readonly nextRevision: number;
  /** Each request has its watcher's id. */
  readonly watches: readonly WatchCreate[];
}

export interface WatchService {
  /** Throws an RpcError if the member is stopping, or if a leader is required and there is none. */
  open(sink: WatchSink, call: CallContext): WatchStream;
}

/** All members as they are after the call. */
export interface MembersResponse {
  readonly header: Header;
  readonly members: readonly Member[];
}

/** Names each member once. To replace one is to remove it and to add or promote another. */
export interface MembersChange {
  readonly add: readonly { readonly peerUrls: readonly string[]; readonly isLearner: boolean }[];
  readonly promote: readonly bigint[];
  readonly remove: readonly bigint[];
}

/**
 * Membership changes run one at a time, and any voter accepts them. One that would endanger the
 * quorum is rejected (`PeerConfig.strictReconfigCheck`). Each resolves once it is applied here.
 */
export interface ClusterService {
  memberList(options: { linearizable: boolean }, call: CallContext): Promise<MembersResponse>;
  /** `id` is for a host with its own member addresses, which are then not checked. Clients can't set it. */
  memberAdd(
    options: { peerUrls: readonly string[]; isLearner: boolean; id?: bigint },
    call: CallContext,
  ): Promise<MembersResponse & { member: Member }>;
  /** The id is never reused. */
  memberRemove(id: bigint, call: CallContext): Promise<MembersResponse>;
  memberUpdate(
    options: { id: bigint; peerUrls: readonly string[] },
    call: CallContext,
  ): Promise<MembersResponse>;
  /** Promotes a learner whose log is nearly caught up with the leader's. */
  memberPromote(id: bigint, call: CallContext): Promise<MembersResponse>;
  /**
   * Several changes at once by joint consensus: atomic, and under the rules of the single calls.
   * Resolves after leaving the joint configuration. `added` is in request order.
   */
  memberChange(
    change: MembersChange,
    call: CallContext,
  ): Promise<MembersResponse & { added: readonly Member[] }>;
  /** True while this member is a learner, which rejects most calls (`learner-rules.ts`). */
  isLearner(): boolean;
  /** True until a joining member has the cluster's data. */
  isJoining(): boolean;
  /**
   * The client URLs of each member, as far as this one knows them. A replica knows none.
   * @internal
   */
  clientUrls?(): readonly (readonly string[])[];
}

export interface PeerStatus extends Status {
  readonly header: Header;
  readonly raftTerm: number;
  readonly alarms: readonly { readonly member: bigint; readonly alarm: "nospace" | "corrupt" }[];
}

export interface AlarmChange {
  readonly action: "get" | "activate" | "deactivate";
  /** Matched exactly, and used only for changes. */
  readonly member: bigint;
  /** "none" means all alarms for "get", and no effect for a change. */
  readonly alarm: "none" | "nospace" | "corrupt";
}

/** @internal */
export interface PurgeRequest {
  readonly texts: readonly Bytes[];
  /** It is 0 in a purge's first call, and then the index of the last response. */
  readonly index: number;
}

/** @internal */
export interface PurgeProgress {
  readonly index: number;
  /** What the purge waits for. It is empty once all members are done. */
  readonly pending: string;
}

export interface MaintenanceService {
  /** Returns the requested alarms, or those that the change affected. */
  alarm(
    change: AlarmChange,
    call: CallContext,
  ): Promise<{ header: Header; alarms: PeerStatus["alarms"] }>;
  status(call: CallContext): Promise<PeerStatus>;
  hashKv(revision: number, call: CallContext): Promise<{ header: Header } & HashResult>;
  /** A checksum of everything that this member stores: for tests of storage, not for comparing members. */
  hash(call: CallContext): Promise<{ header: Header; hash: number }>;
  /** Shrinks this member's database to its content, online. */
  defragment(call: CallContext): Promise<void>;
  /** The state as etcd's database file (`backup/etcd-database.ts`), then its SHA-256; the member serves meanwhile. */
  snapshot(call: CallContext): AsyncIterable<SnapshotPart>;
  /** @internal What is intact of this member's database and log, in the messages of `backup/salvage-stream.ts`. */
  salvage(call: CallContext): AsyncIterable<Bytes>;
  /** @internal Begins or polls a purge of all members (`service/maintenance/purge.ts`). */
  purge(request: PurgeRequest, call: CallContext): Promise<PurgeProgress>;
  /** @internal Raises the cluster version to this member's. It fails while a member is older or down. */
  finalizeUpgrade(call: CallContext): Promise<{ header: Header; version: number }>;
  /**
   * etcd's downgrade steps; an undefined action is an unknown one. The response has the cluster's
   * version.
   */
  downgrade(
    request: {
      readonly action: "validate" | "enable" | "cancel" | undefined;
      readonly version: string;
    },
    call: CallContext,
  ): Promise<{ header: Header; version: string }>;
  /** Transfers leadership to a voter and resolves once it leads. Only the leader accepts it. */
  moveLeader(target: bigint, call: CallContext): Promise<void>;
}

/** An auth change without a password; those with one have their own methods. */
export type PlainAuthChange = Exclude<
  AuthChange,
  { readonly kind: "userAdd" | "userPassword" | "signIn" }
>;

/**
 * Users, roles and permissions, by etcd's rules. While authentication is enabled, each service has
 * `service/auth/access.ts` authorize `CallContext.caller`.
 */
export interface AuthService {
  /** Authentication is enabled, as far as this member knows. */
  readonly isEnabled: boolean;
  /**
   * False if all calls with these credentials would be rejected. A link is opened as a user and
   * closes when its token expires.
   */
  opens(caller: Credentials): boolean;
  status(call: CallContext): Promise<{ header: Header; isEnabled: boolean; revision: number }>;
  /** A token for later calls. */
  authenticate(
    credentials: NameAndPassword,
    call: CallContext,
  ): Promise<{ header: Header; token: string }>;
  /** `password` undefined: the user signs in by certificate only. */
  addUser(
    user: Omit<NewPassword, "password"> & { readonly password: string | undefined },
    call: CallContext,
  ): Promise<{ header: Header }>;
  changePassword(user: NewPassword, call: CallContext): Promise<{ header: Header }>;
  change(change: PlainAuthChange, call: CallContext): Promise<{ header: Header }>;
  /** The user's roles. */
  user(name: string, call: CallContext): Promise<{ header: Header; roles: readonly string[] }>;
  role(
    name: string,
    call: CallContext,
  ): Promise<{ header: Header; permissions: readonly Permission[] }>;
  users(call: CallContext): Promise<{ header: Header; names: readonly string[] }>;
  roles(call: CallContext): Promise<{ header: Header; names: readonly string[] }>;
}

export interface SnapshotPart {
  readonly bytes: Bytes;
  /** How many bytes of the file follow. */
  readonly remainingBytes: number;
}

export interface StreamOptions {
  /** True if only the client ends it. */
  readonly endless: boolean;
  /** Called once if the member ends it. */
  end(error: RpcError): void;
}

/** How a transport reports a stream's state to the member. */
export interface OpenStream {
  /** Reports that the client has stopped or resumed reading. */
  stalled(isStalled: boolean): void;
  over(): void;
}

/** Tracks clients' streams, so that the member can end them when it can't serve them. */
export interface StreamService {
  /** Throws when the stream can't begin. */
  open(call: CallContext, options: StreamOptions): OpenStream;
}

/** Runs the app's functions. `FunctionRunner` is one. */
export interface FunctionService {
  run(
    request: LinkRequestOf<"run">,
    port: {
      readonly timeoutMilliseconds: number | undefined;
      readonly credentials?: CallContext["caller"];
      call(request: LinkRequest, timeoutMilliseconds: number): Promise<LinkResponse>;
    },
  ): Promise<LinkResponseOf<"run">>;
  isReadOnly(name: string): boolean;
}

/** What a link needs for the order of its client's writes. */
export interface OrderService {
  /** Whether a write's `after` is enforced. A relay's voter may be too old for that. */
  readonly isKept: boolean;
  /** Whether this member has applied the write. */
  isRecorded(write: WriteName): boolean;
  isReadOnlyFunction(name: string): boolean;
}

/** Names the callers and keys behind a member's load and space. */
export interface ReportService {
  activity(call: CallContext): Promise<MemberActivity>;
  /** Reads every stored version, in steps. */
  space(call: CallContext): Promise<SpaceReport>;
}

export interface Services {
  /** This member's applied index: a floor for writes that start now. */
  readonly appliedIndex: number;
  /** The limit that protocols enforce before they decode a request. Absent: the default. */
  readonly itemLimit?: ItemLimit | undefined;
  readonly kv: KvService;
  readonly lease: LeaseService;
  readonly watch: WatchService;
  readonly streams: StreamService;
  readonly cluster: ClusterService;
  readonly maintenance: MaintenanceService;
  readonly auth: AuthService;
  /** @internal Only a member has it. */
  readonly reports?: ReportService | undefined;
  /** @internal What a member thinks of its storage, and its error for requests while it serves none. */
  readonly storage?: { readonly state: StorageState; refusal(): RpcError | undefined } | undefined;
  /** @internal Returns the busy time for a call's result. Only a member has it. */
  readonly busy?: { read(call: CallContext): number | undefined } | undefined;
  /** Absent unless the app's functions run beside this member. */
  readonly functions?: FunctionService | undefined;
  /** Absent at a replica, which takes no writes. */
  readonly order?: OrderService | undefined;
  /** Serves all calls of a link in place of the services above. Only a relay has it. */
  readonly relay?: ((request: LinkRequest, call: CallContext) => Promise<LinkResponse>) | undefined;
}
