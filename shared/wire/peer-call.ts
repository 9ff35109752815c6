/**
 * The RPCs between members, besides Raft's messages: lease and learner requests to the leader, hash
 * comparisons, and introductions. `peer-codec.ts` encodes them.
 */
import type { Bytes } from "../base/bytes.ts";
import type { Entry } from "../raft/types.ts";

/** Committed entries from a follower, for a member that has replied to `database`. It replies in the same way. */
export interface RelayCall {
  readonly kind: "relay";
  readonly term: number;
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly entries: readonly Entry[];
}

/**
 * How a member knows another's disk:
 * - `met`: the other asked, and got the promise that no other disk of that member gets one.
 * - `early`: the same, while neither of the two participated in any cluster.
 * - `took`: the other participates from this disk, or did. Nothing replaces that.
 */
export type Acquaintance = "met" | "early" | "took";

/** A member's statement about its own disk, and the disks from which others participate. */
export interface DiskIntroduction {
  /** A random 6-byte id. */
  readonly disk: number;
  /** True if it votes and acknowledges, or has done so before. */
  readonly takesPart: boolean;
  /** It knows a leader at this moment. */
  readonly hasLeader: boolean;
  readonly took: readonly { readonly member: bigint; readonly disk: number }[];
}

/** After a leadership transfer, the leader of `term` tells its successor how long leases have left. */
export interface LeaseDeadlinesCall {
  readonly kind: "leaseDeadlines";
  readonly term: number;
  /** The sender's applied index. No lease in the call was revoked up to it. */
  readonly appliedIndex: number;
  readonly leases: readonly { readonly id: bigint; readonly milliseconds: number }[];
}

/** The store's revisions after the log entry at `index`. They are the same on all healthy members. */
export interface StorePosition {
  readonly index: number;
  readonly revision: number;
  /** It is -1 without a compaction. */
  readonly compactRevision: number;
}

/**
 * What a member can do for one whose database is damaged:
 * - `whole`: it knows of no damage, so it can send a copy.
 * - `applying`: some of its rows are damaged, but it applies entries and serves clients.
 * - `unable`: it does neither.
 */
export const DATABASE_HEALTHS = ["whole", "applying", "unable"] as const;
export type DatabaseHealth = (typeof DATABASE_HEALTHS)[number];

/** Shorter texts would match the results of unrelated writes. */
export const PURGE_TEXTS = { countMax: 64, bytesMin: 4, bytesMax: 1024 } as const;
export const PURGE_STATUSES = ["running", "done", "failed"] as const;

/** Begins or polls the purge of the receiver's log up to `index`, and of the results that contain one of the texts. */
export interface PurgeCall {
  readonly kind: "purge";
  readonly index: number;
  readonly texts: readonly Bytes[];
}

export interface PurgeReply {
  readonly kind: "purge";
  readonly status: (typeof PURGE_STATUSES)[number];
  /** What the member does, and why that has failed. */
  readonly detail: string;
}

export type PeerCall =
  /**
   * Renewals that a follower forwards in a batch. The response waits for a leadership confirmation
   * that began after they arrived.
   */
  | { readonly kind: "leaseRenew"; readonly ids: readonly bigint[] }
  | { readonly kind: "leaseRemaining"; readonly id: bigint }
  | LeaseDeadlinesCall
  | PurgeCall
  /** Only the leader knows a learner's progress. It responds once the change is applied or rejected. */
  | { readonly kind: "memberPromote"; readonly member: bigint }
  /** Asks the leader whether these learners may be promoted. */
  | { readonly kind: "learnersReady"; readonly members: readonly bigint[] }
  /** Asks the leader to raise the cluster version. It is sent only to one that speaks this version. */
  | { readonly kind: "raiseVersion"; readonly version: number }
  /** Asks for the receiver's HashKV at this revision; a lagging receiver waits a moment. */
  | { readonly kind: "hashKv"; readonly revision: number }
  /** Gives the sender's position, and asks for the receiver's at the same index. */
  | { readonly kind: "position"; readonly position: StorePosition }
  /** Says that a majority has another hash, so that the receiver checks itself. The reply is an empty `position`. */
  | { readonly kind: "outvoted" }
  /** A member whose disk is slow asks whether the receiver's is better. */
  | { readonly kind: "diskReport" }
  /**
   * Asks how many chunks of an interrupted snapshot the receiver has: the state at `index`, from
   * the leader of `term`. It doesn't respond while it can't tell.
   */
  | { readonly kind: "snapshotStaged"; readonly term: number; readonly index: number }
  /**
   * Asks for the health of the receiver's database. With `copyFrom`, a whole one that has applied that
   * index is also sent as a snapshot. Members up to 0.5.0 send none, and reply with `snapshotStaged`.
   */
  | { readonly kind: "database"; readonly copyFrom: number | undefined }
  | RelayCall
  /** A joining member asks for the member list. */
  | { readonly kind: "members" }
  /**
   * Sent at each start before Raft's first message, and by a member that doesn't participate yet.
   * With `wantsPromise`, the receiver must accept no other disk for the sender from then on.
   */
  | (DiskIntroduction & { readonly kind: "introduce"; readonly wantsPromise: boolean });

/** A member, as it is reported to a joining one. */
export interface ToldMember {
  readonly id: bigint;
  /** Empty until it has started for the first time. */
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** The RPCs that the leader's lease service handles. */
export type LeaseCall = Extract<PeerCall, { readonly kind: "leaseRenew" | "leaseRemaining" }>;

export type PeerReply =
  /** One TTL in seconds per id, in order; 0 if the lease is unknown or expired. */
  | { readonly kind: "leaseRenew"; readonly ttlSeconds: readonly number[] }
  /** The time is undefined for an unknown lease. */
  | { readonly kind: "leaseRemaining"; readonly remainingMilliseconds: number | undefined }
  | { readonly kind: "leaseDeadlines" }
  | PurgeReply
  /** `refusal` is empty on success, and otherwise the API's error text. */
  | { readonly kind: "memberPromote"; readonly refusal: string }
  /** `refusal` is empty if they may be promoted. */
  | { readonly kind: "learnersReady"; readonly refusal: string }
  /** `isRefused`: a member doesn't speak the version. */
  | { readonly kind: "raiseVersion"; readonly isRefused: boolean }
  /**
   * `result` is undefined for a compacted or future revision. `compactRevision` is -1 without a
   * compaction.
   */
  | {
      readonly kind: "hashKv";
      readonly result:
        | {
            readonly hash: number;
            readonly hashRevision: number;
            readonly compactRevision: number;
          }
        | undefined;
    }
  /** The position is undefined if the receiver lags, or no longer knows that index. */
  | { readonly kind: "position"; readonly position: StorePosition | undefined }
  /** `keepsUp`: requests can finish in time on its disk. `volunteers`: it would be a better leader. */
  | { readonly kind: "diskReport"; readonly keepsUp: boolean; readonly volunteers: boolean }
  | { readonly kind: "members"; readonly members: readonly ToldMember[] }
  | { readonly kind: "snapshotStaged"; readonly chunks: number }
  /** `isSending`: a snapshot for the caller is being prepared or streamed. */
  | {
      readonly kind: "database";
      readonly health: DatabaseHealth;
      readonly isSending: boolean;
      readonly appliedIndex: number;
    }
  | (DiskIntroduction & {
      readonly kind: "introduce";
      /** The sender's disk, as the receiver knows it; see `shared/peer/admission`. */
      readonly knows: { readonly disk: number; readonly as: Acquaintance } | undefined;
      /** Empty if the receiver doesn't participate. */
      readonly members: readonly ToldMember[];
    })
  /** The receiver isn't the leader, or can't confirm it: retry elsewhere, or later. */
  | { readonly kind: "refused"; readonly reason: "notLeader" | "noConfirmation" };
