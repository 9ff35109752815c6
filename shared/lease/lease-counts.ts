/**
 * Counts the leases of a user, or of an edge's tenant, for the limit per caller. A caller's stored
 * leases are counted when it first asks, one step for each call, and changes are followed from then on.
 * So after a restart, a count above one step is too low for a few grants.
 */
import type { BackendReader } from "../backend/backend.ts";
import { type Bytes, compareBytes, hexOf, keyAfter, prefixEnd } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import { HOLDER_BYTES, holderPrefix, holderRows } from "./lease-layout.ts";
import type { Lease, LeaseHolder } from "./lease-layout.ts";

/** A smaller count isn't kept, so that callers with a few leases take no memory. */
const KEPT_FROM = 16;

interface Count {
  leases: number;
  /** The rows from here on are not counted yet. It is undefined once all are. */
  unread: Bytes | undefined;
}

export class LeaseCounts {
  readonly #backend: BackendReader;
  readonly #counts = new Map<string, Count>();

  constructor(backend: BackendReader) {
    this.#backend = backend;
  }

  count(holder: LeaseHolder): number {
    const prefix = holderPrefix(holder);
    const name = hexOf(prefix);
    const count = this.#counts.get(name) ?? { leases: 0, unread: prefix };
    const { unread: start } = count;
    if (start === undefined) return count.leases;
    const most = count.leases + LIMITS.stepRowsMax;
    count.unread = undefined;
    this.#backend.scan("lease", { start, end: prefixEnd(prefix) }, (row) => {
      count.leases += 1;
      if (count.leases === most) count.unread = keyAfter(row);
      return count.unread === undefined;
    });
    if (count.leases >= KEPT_FROM) this.#counts.set(name, count);
    return count.leases;
  }

  /** Follows a lease that was written (1) or removed (-1). */
  changed(lease: Lease, change: 1 | -1): void {
    if (this.#counts.size === 0) return;
    for (const row of holderRows(lease)) {
      const name = hexOf(row.subarray(0, HOLDER_BYTES));
      const count = this.#counts.get(name);
      if (count === undefined) continue;
      if (count.unread === undefined || compareBytes(row, count.unread) < 0) count.leases += change;
      if (count.leases < KEPT_FROM) this.#counts.delete(name);
    }
  }

  clear(): void {
    this.#counts.clear();
  }
}
