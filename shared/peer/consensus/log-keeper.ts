/**
 * Decides how much of the log is retained. A member that lags by less gets entries, and any other a
 * snapshot. The log takes disk space, and is verified whole at startup, so it is truncated up to what the
 * backend holds durably, except for:
 *
 * - some entries for slow members;
 * - all entries after a sent snapshot, until its receiver has caught up. Writes continue during a
 *   large transfer, and truncating meanwhile would cause one snapshot after another;
 * - all entries that a continuous backup hasn't uploaded yet.
 *
 * All exceptions yield once these entries take too many bytes (`log-weight.ts`).
 */
import { LIMITS } from "../../base/limits.ts";
import type { Entry, NodeId, RaftNode } from "../../raft/types.ts";
import type { Host } from "../host.ts";
import type { PeerConfig } from "../peer.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { LogWeight } from "./log-weight.ts";

/**
 * This many log entries are dropped without a flush once the database has them, because a shorter log
 * makes a restart faster.
 */
export const COMPACT_LOG_STEP = 1000;

export interface LogKeeperParts {
  readonly host: Host;
  readonly state: StateMachine;
  readonly raft: RaftNode;
  readonly config: Pick<PeerConfig, "compactLogEvery" | "catchUpEntries" | "catchUpBytes">;
  backedUpIndex(): number;
}

/** A member that was sent a snapshot, and has yet to catch up. */
interface Receiver {
  /** It needs the entries after this index. */
  index: number;
  /** When it was last connected. */
  seenAt: number;
}

export class LogKeeper {
  readonly #parts: LogKeeperParts;
  readonly #weight: LogWeight;
  readonly #receivers = new Map<NodeId, Receiver>();

  constructor(parts: LogKeeperParts) {
    this.#parts = parts;
    this.#weight = new LogWeight(parts.config.catchUpBytes ?? LIMITS.catchUpBytes);
  }

  /** Accounts for the next committed entries. */
  add(entries: readonly Entry[]): void {
    this.#weight.add(entries);
  }

  /** Notes that a member is sent a snapshot at this index or later. */
  snapshotSent(to: NodeId, index: number): void {
    this.#receivers.set(to, { index, seenAt: this.#parts.host.now() });
  }

  /** Truncates the log once that is worthwhile. `applied` is the applied index that Raft knows. */
  cut(applied: number): void {
    const { host, state, config } = this.#parts;
    const { log } = host;
    const { backend } = state;
    const { compactLogEvery, catchUpEntries } = config;
    log.ticked?.(applied);
    const stored = log.surplusIndex?.(config.catchUpBytes ?? LIMITS.catchUpBytes) ?? 0;
    const tooHeavy = Math.min(Math.max(this.#weight.surplusIndex, stored), applied);
    const unneeded = Math.min(
      this.#unneeded(applied - catchUpEntries),
      this.#parts.backedUpIndex(),
    );
    const wanted = Math.max(unneeded, tooHeavy);
    const surplus = wanted - log.firstIndex;
    const isShort = surplus < Math.min(compactLogEvery, COMPACT_LOG_STEP);
    if (isShort && tooHeavy < log.firstIndex) return;
    if (surplus >= compactLogEvery && backend.durableIndex < wanted) backend.flush();
    const target = Math.min(backend.durableIndex, wanted);
    if (target >= log.firstIndex) log.compact(target);
  }

  /** Truncates all that the database, the backup and every follower have. */
  cutAll(applied: number): void {
    const { host, state, raft } = this.#parts;
    const matches = [...raft.status().progress.values()].map(({ match }) => match);
    const index = Math.min(
      applied,
      state.backend.durableIndex,
      this.#parts.backedUpIndex(),
      ...matches,
    );
    if (index >= host.log.firstIndex) host.log.compact(index);
  }

  /** The last entry up to `most` that no receiver of a snapshot needs. */
  #unneeded(most: number): number {
    if (this.#receivers.size === 0) return most;
    const { host, raft } = this.#parts;
    const now = host.now();
    const { progress } = raft.status();
    let unneeded = most;
    for (const [id, receiver] of this.#receivers) {
      if (host.transport.idleMilliseconds(id) !== undefined) receiver.seenAt = now;
      // Without progress, it is no longer a member, or this one isn't the leader.
      const { match = Infinity } = progress.get(id) ?? {};
      const isGone = now - receiver.seenAt > LIMITS.snapshotKeptMilliseconds;
      receiver.index = Math.max(receiver.index, match);
      if (isGone || (match === receiver.index && match >= most)) {
        this.#receivers.delete(id);
        continue;
      }
      unneeded = Math.min(unneeded, receiver.index);
    }
    return unneeded;
  }
}
