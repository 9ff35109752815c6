/**
 * The reserve above a store's quota, for writes that don't grow the live data and for those that
 * `state/growth.ts` allows.
 *
 * The member that receives a write decides, by its own state and size, and marks the command. Apply
 * only lets marked commands pass the NOSPACE alarm, so it stays deterministic. A concurrent write
 * can make the decision wrong; the reserve's size still bounds the store.
 */
import { toBinaryString } from "../../../base/bytes.ts";
import { LIMITS } from "../../../base/limits.ts";
import { StepMeter } from "../../../mvcc/step-meter.ts";
import type { KeyReader } from "../../../mvcc/store.ts";
import type { GrowingCommand, Op, TxnOp } from "../../../wire/command.ts";
import { holdsForKey } from "../../state/compares.ts";
import { type Growth, NO_GROWTH, addGrowth, growthOf, mayUseReserve } from "../../state/growth.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { LEASE_COST_BYTES, PUT_OVERHEAD_BYTES } from "./request-size.ts";

/** A b-tree page may be only a third full, so rows can take this many times their size. */
export const PAGE_SLACK = 3;

const RESERVE_SHARE = 1 / 32;
const RESERVE_BYTES_MIN = 128 * 1024;
const RESERVE_BYTES_MAX = 64 * 1024 * 1024;
/**
 * A backend can only estimate the rows that aren't in its pages yet, so a full store may still grow
 * without a write. In a small store that would take all of the usual share.
 */
const SMALL_STORE = { share: 1 / 3, bytesMax: 2 * 1024 * 1024 };
/** A write is examined in one step. One that needs more counts as growing. */
const EXAMINED = { rows: 1000, bytes: LIMITS.stepBytesMax };

const UNKNOWN: Growth = { ...NO_GROWTH, bytes: Infinity, keys: Infinity };

export function reserveBytes(quotaBytes: number): number {
  const ifSmall = Math.min(quotaBytes * SMALL_STORE.share, SMALL_STORE.bytesMax);
  const bytes = Math.max(quotaBytes * RESERVE_SHARE, ifSmall, RESERVE_BYTES_MIN);
  return Math.min(bytes, RESERVE_BYTES_MAX);
}

/** Returns the bytes by which a command grows the live data, or undefined if the reserve isn't for it. */
export function reserveClaim(command: GrowingCommand, state: StateMachine): number | undefined {
  if (!state.members.supports("reserve")) return undefined;
  if (command.kind === "leaseGrant") return LEASE_COST_BYTES;
  const growth = new Examination(state.store).ofAll([command]);
  return qualifies(growth) ? bytesOf(growth) : undefined;
}

function bytesOf({ bytes, keys }: Growth): number {
  return bytes + PUT_OVERHEAD_BYTES * Math.max(keys, 0);
}

function qualifies(growth: Growth): boolean {
  return bytesOf(growth) <= 0 || mayUseReserve(growth);
}

/** Works out the growth by one write. As in a prefix, range deletes make no room. */
class Examination {
  readonly #store: KeyReader;
  readonly #meter = new StepMeter();
  readonly #deleted = new Set<string>();

  constructor(store: KeyReader) {
    this.#store = store;
    this.#meter.refill(EXAMINED);
  }

  ofAll(ops: readonly Op[]): Growth {
    return ops.reduce((sum, op) => addGrowth(sum, this.#of(op)), NO_GROWTH);
  }

  #of(op: Op): Growth {
    if (this.#meter.isSpent) return UNKNOWN;
    if (op.kind === "txn") return this.#ofTxn(op);
    if (op.kind === "range") return NO_GROWTH;
    if (op.kind === "deleteRange") {
      const name = toBinaryString(op.key);
      if (op.rangeEnd.length > 0 || this.#deleted.has(name)) return NO_GROWTH;
      this.#deleted.add(name);
    }
    const previous = this.#store.get(op.key);
    this.#meter.spend(1, previous?.value.length ?? 0);
    return growthOf(op, previous);
  }

  #ofTxn({ compares, success, failure }: TxnOp): Growth {
    const ofKeys = compares.filter(({ rangeEnd }) => rangeEnd.length === 0);
    for (const compare of ofKeys) {
      if (this.#meter.isSpent) return UNKNOWN;
      if (!holdsForKey(compare, this.#store, this.#meter)) return this.ofAll(failure);
    }
    const taken = this.ofAll(success);
    if (ofKeys.length === compares.length) return taken;
    // A compare over a range may be long, so the worse branch counts.
    const other = this.ofAll(failure);
    if (!qualifies(taken) || !qualifies(other)) return UNKNOWN;
    return bytesOf(other) > bytesOf(taken) ? other : taken;
  }
}
