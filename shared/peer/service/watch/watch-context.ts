/** What watch streams need from their owner: a member (`ServiceContext`) or a replica. */
import type { MvccStore } from "../../../mvcc/store.ts";
import type { Host } from "../../host.ts";
import type { PeerConfig } from "../../peer.ts";
import type { StorageGuard } from "../../repair/storage-guard.ts";
import type { CallContext, Header } from "../../services.ts";
import type { Access } from "../auth/access.ts";
import type { CallerLimits } from "../auth/caller-limits.ts";

export interface WatchContext {
  readonly host: Pick<Host, "now" | "schedule" | "defer">;
  readonly state: {
    readonly store: Pick<MvccStore, "revision" | "compactRevision" | "watches">;
  };
  readonly config: Pick<
    PeerConfig,
    | "steps"
    | "requestBytesMax"
    | "watchLimits"
    | "progressNotifyMilliseconds"
    | "electionTicks"
    | "tickMilliseconds"
    | "upkeep"
  >;
  readonly consensus: { leaderlessMilliseconds(now: number): number; wake?(): void };
  /** Takes the damage that a watch meets. A replica has no reaction to that, and fails. */
  readonly storage?: Pick<StorageGuard, "errorFor">;
  /** Authorizes watches. If absent, all are allowed. */
  readonly access?: Access;
  /** Counts the watches of each user. A replica has no users. */
  readonly callerLimits?: CallerLimits;
  /** Resolves once the caller's credentials can be checked synchronously. */
  ensureCallerVerifiable?(call: CallContext): Promise<void>;
  /** Builds a response header. `revision` defaults to the store's current revision. */
  header(revision?: number): Header;
}
