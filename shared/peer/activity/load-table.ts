/**
 * Counts load by name in bounded memory. A full table keeps its leading names and forgets the others, so
 * a count may be too low, but no name is blamed for another's load.
 */
import { MEASURES, leading, noLoad } from "../../api/activity.ts";
import type { Load, NamedLoad } from "../../api/activity.ts";

const NAMES_MAX = 256;
/** With seven rankings, at least half of the table becomes free. */
const KEPT_PER_RANKING = 16;
/** The rankings since the last pruning let a name that has just become busy overtake the established ones. */
const RANKINGS = [...MEASURES, "newCalls", "newBytes"] as const;

type Row = NamedLoad & { newCalls: number; newBytes: number };

export class LoadTable {
  #rows = new Map<string, Row>();

  add(name: string, load: Load): void {
    const row = this.#rows.get(name) ?? this.#addRow(name);
    // A loop over `MEASURES` would look each field up by its name, which costs more than the rest of the count.
    row.calls += load.calls;
    row.bytes += load.bytes;
    row.conflicts += load.conflicts;
    row.refusals += load.refusals;
    row.rows += load.rows;
    row.newCalls += load.calls;
    row.newBytes += load.bytes;
  }

  list(show: (name: string) => string): NamedLoad[] {
    return [...this.#rows.values()].map((row) => ({ ...row, name: show(row.name) }));
  }

  #addRow(name: string): Row {
    if (this.#rows.size >= NAMES_MAX) this.#prune();
    const row = { name, ...noLoad(), newCalls: 0, newBytes: 0 };
    this.#rows.set(name, row);
    return row;
  }

  #prune(): void {
    const all = [...this.#rows.values()];
    this.#rows = new Map();
    for (const row of RANKINGS.flatMap((ranking) => leading(all, ranking, KEPT_PER_RANKING))) {
      row.newCalls = 0;
      row.newBytes = 0;
      this.#rows.set(row.name, row);
    }
  }
}
