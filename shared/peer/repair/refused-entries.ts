/**
 * Keeps the last copy of a database writable although some entries can't be applied to it.
 *
 * All members and a backup's replay must apply the same entries, so a member that can't apply one has to halt.
 * But a sole member without a backup may refuse an entry that it has never applied, because nobody can tell
 * that from a write that was never proposed. Each such entry makes the member reload its state, so the
 * writes that are known to fail are kept out of the log.
 */
import type { MvccStore } from "../../mvcc/store.ts";
import type { Command, Op } from "../../wire/command.ts";
import type { MemberParts } from "./refill.ts";

export class RefusedEntries {
  readonly #parts: MemberParts;
  /** With `forceNewCluster`, the entry that removes the other members, which are gone already. Otherwise 0. */
  readonly #forcedIndex: number;
  /** An earlier run or another member may have applied the entries up to this index. */
  #seenIndex: number;
  /** The leases whose revocation was refused: together with others, or in an entry of their own. */
  readonly #leases = new Map<bigint, "suspect" | "damaged">();

  constructor(parts: MemberParts) {
    this.#parts = parts;
    const { lastIndex } = parts.consensus.raft;
    this.#forcedIndex = parts.config.forceNewCluster ? lastIndex : 0;
    // A log with `setAlone` belongs to a backend that is durable at once, so no entry is applied twice.
    this.#seenIndex = parts.host.log.setAlone === undefined ? lastIndex : 0;
    this.ticked();
  }

  /** True while the member applies the log that it had before `forceNewCluster`. */
  get isForcing(): boolean {
    return this.#parts.state.appliedIndex < this.#forcedIndex;
  }

  /** True if nobody can have seen a later state than this member's. */
  get isStateCurrent(): boolean {
    const { appliedIndex, members } = this.#parts.state;
    return members.members.length === 1 && appliedIndex >= this.#seenIndex;
  }

  /** Whether the next entry may be refused. An operator who forces a new cluster accepts the loss of writes. */
  get canRefuse(): boolean {
    const { state, config } = this.#parts;
    if (state.unfinishedEntry !== undefined || config.backup !== undefined) return false;
    return this.isForcing || this.isStateCurrent;
  }

  ticked(): void {
    const { state, consensus } = this.#parts;
    if (state.members.members.length !== 1) this.#seenIndex = Infinity;
    else if (this.#seenIndex === Infinity) this.#seenIndex = consensus.raft.lastIndex;
  }

  refused(command: Command | undefined): void {
    if (command?.kind !== "leaseRevoke") return;
    const verdict = command.ids.length === 1 ? "damaged" : "suspect";
    for (const id of command.ids) this.#leases.set(id, verdict);
  }

  /** Groups expired leases into entries, so that one with a damaged key keeps no other alive. */
  groupExpiries(ids: readonly bigint[]): readonly (readonly bigint[])[] {
    if (this.#leases.size === 0) return [ids];
    const suspects = ids.filter((id) => this.#leases.get(id) === "suspect").map((id) => [id]);
    const rest = ids.filter((id) => !this.#leases.has(id));
    return rest.length > 0 ? [rest, ...suspects] : suspects;
  }
}

/** Reads the single keys that a write depends on, and so throws `StorageDamage` if one of them is damaged. */
export function readKeysOf(write: Command | Op, store: MvccStore): void {
  if (write.kind === "put") store.stateOf(write.key);
  if (write.kind === "deleteRange" && write.rangeEnd.length === 0) store.get(write.key);
  if (write.kind !== "txn") return;
  for (const { key } of write.compares) store.stateOf(key);
  for (const op of [...write.success, ...write.failure]) readKeysOf(op, store);
}
