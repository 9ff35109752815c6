/**
 * An overlay: ordered rows that shadow a store's own, each a value or a deletion marker. LMDB keeps
 * its uncommitted writes in overlays, and SQLite the rows that a pin saw before they changed. Keys
 * and values are copied (`row-blocks.ts`). A snapshot costs O(1) (`row-index.ts`).
 */
import { compareBytes } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import type { OrderedMapCursor } from "../base/ordered-map.ts";
import { byTable, TABLES } from "./backend.ts";
import type { BatchWriter, ScanOptions, Table } from "./backend.ts";
import { DELETED, type RowBlock, RowBlocks } from "./row-blocks.ts";
import { RowIndex } from "./row-index.ts";

export { DELETED };

/** A rough overhead per row. It is larger in the underlying store than here. */
const ENTRY_BYTES = 100;

export class Overlay implements BatchWriter {
  readonly maps: Record<Table, RowIndex>;
  /** All writes, in order. */
  readonly blocks: readonly RowBlock[];
  /** Rows written, and their bytes; later writes to a key count again. */
  rows = 0;
  bytes = 0;

  /** With a source, it is a snapshot of that overlay, of which only `maps` may be read. */
  constructor(source?: Overlay) {
    const blocks = new RowBlocks();
    this.maps = byTable(
      (table, place) => source?.maps[table].snapshot() ?? new RowIndex(blocks, place),
    );
    this.blocks = blocks.all;
  }

  put(table: Table, key: Bytes, value: Bytes): void {
    this.maps[table].set(key, value);
    this.rows += 1;
    this.bytes += key.length + value.length + ENTRY_BYTES;
  }

  delete(table: Table, key: Bytes): void {
    this.put(table, key, DELETED);
  }

  /** Returns a copy as it was when `rows` had this value. */
  rewoundTo(rows: number): Overlay {
    const copy = new Overlay();
    for (const block of this.blocks) {
      block.forEachRow((place, key, value) => {
        if (copy.rows < rows) copy.put(TABLES[place] as Table, key, value);
      });
    }
    return copy;
  }
}

/** Iterates over all rows of frozen overlays: by overlay, then by table, then in key order. */
export class OverlayWalk {
  readonly #tables: { readonly table: Table; readonly cursor: OrderedMapCursor<Bytes> }[] = [];
  /** The number of rows that remain. */
  left = 0;

  constructor(overlays: readonly Overlay[]) {
    for (const { maps } of overlays) {
      for (const table of TABLES) {
        this.#tables.push({ table, cursor: maps[table].cursor() });
        this.left += maps[table].size;
      }
    }
  }

  /** Visits the next rows. The value of a deleted one is `DELETED`. */
  take(rowsMax: number, visit: (table: Table, key: Bytes, value: Bytes) => void): void {
    const stop = Math.max(0, this.left - rowsMax);
    for (const { table, cursor } of this.#tables) {
      for (; this.left > stop && cursor.next(); this.left -= 1)
        visit(table, cursor.key, cursor.value);
    }
  }
}

/**
 * A merged cursor over several overlays, listed newest first. If several hold a key, the newest
 * wins.
 */
export class OverlayCursor {
  readonly #cursors: OrderedMapCursor<Bytes>[] = [];
  readonly #direction: 1 | -1;
  #current: OrderedMapCursor<Bytes> | undefined;

  constructor(overlays: readonly Overlay[], table: Table, options: ScanOptions) {
    this.#direction = options.reverse === true ? -1 : 1;
    for (const overlay of overlays) {
      const map = overlay.maps[table];
      if (map.size === 0) continue;
      const cursor = map.cursor(options);
      if (cursor.next()) this.#cursors.push(cursor);
    }
    this.#choose();
  }

  get atEnd(): boolean {
    return this.#current === undefined;
  }

  get key(): Bytes {
    return (this.#current as OrderedMapCursor<Bytes>).key;
  }

  /** `DELETED` for a deleted row. */
  get value(): Bytes {
    return (this.#current as OrderedMapCursor<Bytes>).value;
  }

  /**
   * Returns a negative number, 0 or a positive number as the current row comes before, at or after
   * `key` in the cursor's direction.
   */
  compareTo(key: Bytes): number {
    return compareBytes(this.key, key) * this.#direction;
  }

  next(): void {
    const key = this.key;
    for (let place = this.#cursors.length - 1; place >= 0; place -= 1) {
      const cursor = this.#cursors[place] as OrderedMapCursor<Bytes>;
      if (cursor !== this.#current && compareBytes(cursor.key, key) !== 0) continue;
      if (!cursor.next()) this.#cursors.splice(place, 1);
    }
    this.#choose();
  }

  #choose(): void {
    let best = this.#cursors[0];
    for (let place = 1; place < this.#cursors.length; place += 1) {
      const cursor = this.#cursors[place] as OrderedMapCursor<Bytes>;
      const found = best as OrderedMapCursor<Bytes>;
      if (compareBytes(cursor.key, found.key) * this.#direction < 0) best = cursor;
    }
    this.#current = best;
  }
}

export type Visit = (key: Bytes, value: Bytes) => boolean;

/**
 * Visits the merged rows of an overlay and its underlying store until `visit` returns false.
 * `scanBase` scans the same range of the store in the same direction, and returns false if its
 * visitor stopped it.
 */
export function mergedScan(
  overlay: OverlayCursor,
  scanBase: (visit: Visit) => boolean,
  visit: Visit,
): void {
  const wanted = scanBase((key, value) => {
    while (!overlay.atEnd) {
      const order = overlay.compareTo(key);
      if (order > 0) break;
      const { key: newerKey, value: newer } = overlay;
      overlay.next();
      if (newer !== DELETED && !visit(newerKey, newer)) return false;
      if (order === 0) return true;
    }
    return visit(key, value);
  });
  if (!wanted) return;
  while (!overlay.atEnd) {
    const { key, value } = overlay;
    overlay.next();
    if (value !== DELETED && !visit(key, value)) return;
  }
}
