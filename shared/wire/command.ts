/**
 * The commands that log entries carry to the state machine. Everything that depends on sizes, the
 * clock, randomness or configuration (lease ids, effective TTLs, size checks) is resolved before
 * the proposal, so apply sees only the entry and the replicated state. `command-codec.ts` has the
 * encoding.
 */
import type { Bytes } from "../base/bytes.ts";
import type { RangeQuery } from "../base/key-value.ts";

export type CompareTarget = "version" | "create" | "mod" | "value" | "lease";
export type CompareResult = "equal" | "greater" | "less" | "notEqual";

/**
 * `operand` is bytes for "value", and otherwise a signed 64-bit number, kept as a bigint to compare
 * exactly.
 */
export interface Compare {
  readonly target: CompareTarget;
  readonly result: CompareResult;
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  readonly operand: Bytes | bigint;
}

export interface PutOp {
  readonly kind: "put";
  readonly key: Bytes;
  readonly value: Bytes;
  readonly lease: bigint;
  readonly previousKv: boolean;
  readonly ignoreValue: boolean;
  readonly ignoreLease: boolean;
  /**
   * The key's TTL. In the log, `lease` is the shared lease that implements it, which its first key
   * creates; before that, `lease` is 0n.
   */
  readonly ttlSeconds?: number | undefined;
  /**
   * In the log: the expiry of the shared lease by the proposer's wall clock, in milliseconds. Before
   * that: the time from which the caller has computed `ttlSeconds`, and which ranges should report.
   */
  readonly expiresAt?: number | undefined;
  /**
   * The value is a decimal integer, which is added to the key's value. An existing key keeps its
   * lease.
   */
  readonly adds?: boolean | undefined;
  /** The value holds steps of sum, min and max, which are applied to the key's value (`merge.ts`). */
  readonly merges?: boolean | undefined;
}

export interface DeleteRangeOp {
  readonly kind: "deleteRange";
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  readonly previousKv: boolean;
}

export interface RangeOp extends RangeQuery {
  readonly kind: "range";
}

export interface TxnOp {
  readonly kind: "txn";
  readonly compares: readonly Compare[];
  readonly success: readonly Op[];
  readonly failure: readonly Op[];
  /**
   * The result of the function that this transaction commits; never in a nested one. If the compares
   * hold, the receipt is the response, also to every retry with the same idempotency key. If they
   * don't, that key stays unused for the function's next run, so `failure` may only read.
   */
  readonly receipt?: Bytes;
}

export type Op = PutOp | DeleteRangeOp | RangeOp | TxnOp;

/** A command that may need space. */
export type GrowingCommand = (
  | PutOp
  | TxnOp
  | { readonly kind: "leaseGrant"; readonly id: bigint; readonly ttlSeconds: number }
) & {
  /** The proposer has admitted it to the quota's reserve, so a member's NOSPACE alarm lets it pass. */
  readonly usesReserve?: true;
};

export type Command =
  | GrowingCommand
  | DeleteRangeOp
  | { readonly kind: "compact"; readonly revision: number }
  | {
      /**
       * An expiry has a `term`, and is ignored in any other term. A client's revocation has one id
       * and no term.
       */
      readonly kind: "leaseRevoke";
      readonly ids: readonly bigint[];
      readonly term: number | undefined;
      /**
       * For shared leases, the store's revision when their expiry was decided. A lease that a key
       * has joined since survives.
       */
      readonly revision?: number | undefined;
    }
  | {
      /** Replaces the checkpoint of lease deadlines, in wall-clock milliseconds, soonest first. */
      readonly kind: "leaseCheckpoint";
      readonly expiries: readonly { readonly id: bigint; readonly expiresAt: number }[];
    }
  /** Takes leases out of the checkpoint, because they are being renewed. */
  | { readonly kind: "leaseCheckpointDrop"; readonly ids: readonly bigint[] }
  /** Advances the revision by so many, and marks all earlier ones as compacted. Only a recovery writes it. */
  | { readonly kind: "revisionBump"; readonly revisions: number }
  /** Evicts the oldest rows of the deduplication table, one step towards this size. */
  | { readonly kind: "dedupTrim"; readonly bytesMax: number }
  | {
      readonly kind: "alarm";
      readonly action: "activate" | "deactivate";
      readonly member: bigint;
      readonly alarm: "nospace" | "corrupt";
    }
  | {
      /** A started member publishes its name and client URLs. */
      readonly kind: "memberAttributes";
      readonly member: bigint;
      readonly name: string;
      readonly clientUrls: readonly string[];
    }
  /** The highest version that all members speak; new command kinds wait for it. */
  | { readonly kind: "clusterVersion"; readonly version: string }
  | { readonly kind: "auth"; readonly change: AuthChange }
  /** Records how far the continuous backup has come. An empty position ends its timeline. */
  | { readonly kind: "backupPosition"; readonly position: Bytes }
  | QuotaCount
  | MemberCommand;

/** The usage of a prefix at the moment when its quota was created, as the leader has counted it. */
export interface QuotaCount {
  readonly kind: "quotaCount";
  readonly prefix: Bytes;
  /** The create revision of the quota's key. */
  readonly createRevision: number;
  readonly bytes: number;
  readonly keys: number;
}

/** A change of users, roles or permissions. Passwords are hashed before it is proposed. */
export type AuthChange =
  | { readonly kind: "enable" }
  | { readonly kind: "disable" }
  /** `passwordHash` is a bcrypt hash, or undefined for a user who signs in by certificate only. */
  | {
      readonly kind: "userAdd";
      readonly user: string;
      readonly passwordHash: Bytes | undefined;
    }
  | { readonly kind: "userDelete"; readonly user: string }
  | { readonly kind: "userPassword"; readonly user: string; readonly passwordHash: Bytes }
  | { readonly kind: "userGrant"; readonly user: string; readonly role: string }
  | { readonly kind: "userRevoke"; readonly user: string; readonly role: string }
  | { readonly kind: "roleAdd"; readonly role: string }
  | { readonly kind: "roleDelete"; readonly role: string }
  | { readonly kind: "roleGrant"; readonly role: string; readonly permission: Permission }
  | {
      readonly kind: "roleRevoke";
      readonly role: string;
      readonly key: Bytes;
      readonly rangeEnd: Bytes;
    }
  /**
   * Records a sign-in whose password was valid at this auth revision. The log holds only the
   * token's SHA-256.
   */
  | {
      readonly kind: "signIn";
      readonly user: string;
      readonly revision: number;
      readonly tokenHash: Bytes;
    };

/**
 * A permission for one key (`rangeEnd` is empty), a half-open range, or all keys from `key` on (one
 * zero byte).
 */
export interface Permission {
  readonly type: "read" | "write" | "readWrite";
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
}

/** The user who makes a request, and the auth revision at which they were authenticated. */
export interface Author {
  readonly user: string;
  readonly revision: number;
}

/**
 * A membership change. Only these travel in Raft's `membership` entries, one per entry, so that
 * only one is in flight at a time.
 */
export type MemberCommand =
  | MemberStep
  | {
      readonly kind: "memberUpdate";
      readonly member: bigint;
      readonly peerUrls: readonly string[];
    }
  /** Applies all steps atomically; each concerns a different member. */
  | { readonly kind: "memberChange"; readonly steps: readonly MemberStep[] };

export type MemberStep =
  | {
      readonly kind: "memberAdd";
      readonly member: bigint;
      readonly peerUrls: readonly string[];
      readonly isLearner: boolean;
      /** The proposer's limit on learners, since apply must not read local configuration. */
      readonly learnersMax: number;
    }
  | { readonly kind: "memberRemove"; readonly member: bigint }
  /** A learner gets a vote. */
  | { readonly kind: "memberPromote"; readonly member: bigint };

/**
 * Identifies a proposal, so that its proposer alone finds the waiting call at apply. It is unique
 * per member and start.
 */
export interface RequestId {
  readonly member: bigint;
  /** Random per start of the member. */
  readonly incarnation: number;
  readonly sequence: number;
}

/** What tells one write from all others. */
export interface WriteName {
  /** A random id of 1 to `dedupClientBytesMax` bytes. It has one write in flight at a time. */
  readonly client: Bytes;
  /** Grows from each write of the client to the next. */
  readonly sequence: number;
}

/** The idempotency key of a write that its client may retry; see `dedup-table.ts` in peer/state. */
export interface WriteIdentity extends WriteName {
  /** A log index that was applied somewhere before the write was first sent. */
  readonly floor: number;
  /**
   * Whether its client knows no floor yet (`evicted-stamps.ts` in peer/state). Not in the log.
   * @internal
   */
  readonly isFloorless?: boolean;
  /** The tag of the tenant for which an edge sends the write (`caller-tag.ts`). */
  readonly tenant?: number;
  /** Whether that edge uses the client id for other tenants too. */
  readonly isPooled?: boolean;
  /** The write that must be applied before this one (`write-order.ts` in peer/consensus). Not in the log. */
  readonly after?: WriteName | undefined;
  /** Whether its client orders function calls too (`call-sequencer.ts` in peer/link). Not in the log. */
  readonly isOrdered?: boolean | undefined;
}

/** The data of a log entry. */
export interface LogCommand {
  readonly request: RequestId | undefined;
  readonly identity: WriteIdentity | undefined;
  /** The author of a client's command, while authentication is enabled. */
  readonly author?: Author | undefined;
  readonly command: Command;
}
