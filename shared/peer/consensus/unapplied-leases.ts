/**
 * What committed but unapplied entries do to leases. While a large entry is applied, the leader
 * renews all other leases without waiting for it, so that none of them expires meanwhile.
 */
import type { Entry } from "../../raft/types.ts";
import type { Command } from "../../wire/command.ts";

export interface UnappliedLeases {
  /** True if an unapplied entry grants the lease, or checkpoints it. */
  starts(id: bigint): boolean;
  /** True if one revokes it. Apply may still refuse that. */
  revokes(id: bigint): boolean;
  /** True if its revocation is partly written, and so is certain. */
  isBeingRevoked(id: bigint): boolean;
  /** True if an unapplied entry drops it from the checkpoint. */
  drops(id: bigint): boolean;
}

/** The index of the last entry that does something to each lease. */
type LastIndexes = Map<bigint, number>;

export class LeasesAhead implements UnappliedLeases {
  /** The command that is partly written. */
  unfinished: Command | undefined;
  readonly #state: { readonly appliedIndex: number };
  readonly #started: LastIndexes = new Map();
  readonly #revoked: LastIndexes = new Map();
  readonly #dropped: LastIndexes = new Map();
  #addedIndex = 0;

  constructor(state: { readonly appliedIndex: number }) {
    this.#state = state;
  }

  /** All entries up to this index are applied or added. */
  get knownIndex(): number {
    return Math.max(this.#addedIndex, this.#state.appliedIndex);
  }

  /** Adds the entry after `knownIndex`. */
  add({ index }: Entry, command: Command | undefined): void {
    this.#addedIndex = index;
    if (command?.kind === "leaseGrant") this.#started.set(command.id, index);
    else if (command?.kind === "leaseCheckpoint") {
      for (const { id } of command.expiries) this.#started.set(id, index);
    } else if (command?.kind === "leaseRevoke") {
      for (const id of command.ids) this.#revoked.set(id, index);
    } else if (command?.kind === "leaseCheckpointDrop") {
      for (const id of command.ids) this.#dropped.set(id, index);
    }
  }

  starts(id: bigint): boolean {
    return this.#isAhead(this.#started, id);
  }

  revokes(id: bigint): boolean {
    return this.#isAhead(this.#revoked, id);
  }

  isBeingRevoked(id: bigint): boolean {
    const { unfinished } = this;
    return this.revokes(id) && unfinished?.kind === "leaseRevoke" && unfinished.ids.includes(id);
  }

  drops(id: bigint): boolean {
    return this.#isAhead(this.#dropped, id);
  }

  #isAhead(indexes: LastIndexes, id: bigint): boolean {
    return (indexes.get(id) ?? 0) > this.#state.appliedIndex;
  }
}
