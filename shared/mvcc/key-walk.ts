/**
 * An ordered scan of the keys that exist at a revision, in bounded steps. Ranges, counts and hashes
 * are built on it. It reads the table `key` (see key-layout.ts), where a key's state is its first
 * row that isn't newer than the revision.
 *
 * A key with many versions must not cost a row for each. After `IDLE_ROWS_MAX` irrelevant rows the
 * scan seeks, either to the key's row at the revision or past the key's last row. Nor must deleted
 * keys: after `DELETED_ROWS_MAX` rows without an existing key, it skips them (`live-keys.ts`).
 */
import { type Bytes, compareBytes } from "../base/bytes.ts";
import type { BackendReader } from "../backend/backend.ts";
import {
  beforeRowsOf,
  IDLE_ROWS_MAX,
  isSameKey,
  isTombstoneRow,
  keyOfRow,
  keyRowsAtMost,
  mainOfKeyRow,
  pastRowsOf,
  rowsOfRange,
} from "./key-layout.ts";
import type { LiveKeys } from "./live-keys.ts";
import type { StepBudget } from "./store.ts";
import { DELETED_ROWS_MAX } from "./empty-spans.ts";

export const UNBOUNDED: StepBudget = { rows: Infinity, bytes: Infinity };

export interface KeyWalkOptions {
  readonly key: Bytes;
  /** Follows etcd's convention, but is never empty: a single key needs no scan. */
  readonly rangeEnd: Bytes;
  readonly revision: number;
  /** `visit` copies what it keeps of a row (`ScanOptions.lent`). */
  readonly lent?: boolean;
  readonly live?: LiveKeys | undefined;
}

/** What the scans in both directions share. */
export abstract class BaseKeyWalk {
  protected readonly reader: BackendReader;
  protected readonly revision: number;
  readonly #live: LiveKeys | undefined;
  /** The bounds of the remaining rows. */
  protected start: Bytes;
  protected end: Bytes | undefined;
  protected finished: boolean;
  /** The rows that were read since the last existing key or skip. */
  protected passed = 0;
  /**
   * If false, the values that `visit` gets are unspecified. It may be set within `visit`, and
   * applies from the next key on.
   */
  wantsValues: boolean;

  constructor(reader: BackendReader, options: Omit<KeyWalkOptions, "lent">, wantsValues: boolean) {
    this.reader = reader;
    this.revision = options.revision;
    this.#live = options.live;
    ({ start: this.start, end: this.end } = rowsOfRange(options));
    this.finished = this.end !== undefined && compareBytes(this.start, this.end) >= 0;
    this.wantsValues = wantsValues;
  }

  /**
   * Calls `visit` with the row of each existing key until the budget is used up. Returns true at
   * the end of the range.
   */
  abstract advance(budget: StepBudget, visit: (row: Bytes, value: Bytes) => void): boolean;

  /** Ends the scan at the current key. It is called within `visit`. */
  stop(): void {
    this.finished = true;
  }

  protected get shouldSkip(): boolean {
    return this.passed >= DELETED_ROWS_MAX && this.#live !== undefined;
  }

  /** Moves the bound `from` past deleted keys. Returns the rows that it has spent. */
  protected skip(from: Bytes, rowsMax: number, direction: "forward" | "reverse"): number {
    const reverse = direction === "reverse";
    const to = reverse ? this.start : this.end;
    const skipped = this.#live?.skip({ from, to, reverse, revision: this.revision, rowsMax });
    if (skipped?.isCut !== true) this.passed = 0;
    if (skipped === undefined) return 0;
    if (skipped.bound === undefined) this.finished = true;
    else if (reverse) this.end = skipped.bound;
    else this.start = skipped.bound;
    return skipped.rows;
  }
}

export class KeyWalk extends BaseKeyWalk {
  readonly #lent: boolean;

  constructor(reader: BackendReader, options: KeyWalkOptions, wantsValues: boolean) {
    super(reader, options, wantsValues);
    this.#lent = options.lent === true;
  }

  /** The key at which the scan continues, after `advance` has returned false. */
  get nextKey(): Bytes {
    return keyOfRow(this.start);
  }

  advance(budget: StepBudget, visit: (row: Bytes, value: Bytes) => void): boolean {
    let { rows, bytes } = budget;
    const lent = this.#lent;
    let current: Bytes | undefined;
    let isDecided = false;
    while (!this.finished) {
      const withValues = this.wantsValues;
      let idle = 0;
      let next: Bytes | undefined;
      let paused = false;
      let skips = false;
      const options = { start: this.start, end: this.end, keysOnly: !withValues, lent };
      this.reader.scan("key", options, (row, value) => {
        if (current === undefined || !isSameKey(row, current)) {
          if (rows <= 0 || bytes <= 0) {
            paused = true;
            next = lent ? row.slice() : row;
            return false;
          }
          if (this.shouldSkip) {
            skips = true;
            next = beforeRowsOf(row);
            return false;
          }
          current = lent ? copyInto(current, row) : row;
          isDecided = false;
          idle = 0;
        }
        rows -= 1;
        this.passed += 1;
        if (isDecided || mainOfKeyRow(row) > this.revision) {
          idle += 1;
          if (idle < IDLE_ROWS_MAX) return true;
          next = isDecided ? pastRowsOf(row) : keyRowsAtMost(keyOfRow(row), this.revision);
          return false;
        }
        isDecided = true;
        if (isTombstoneRow(row)) return true;
        bytes -= row.length + (withValues ? value.length : 0);
        this.passed = 0;
        visit(row, value);
        if (this.finished) return false;
        if (this.wantsValues === withValues) return true;
        next = pastRowsOf(row);
        return false;
      });
      if (next === undefined) this.finished = true;
      else this.start = next;
      if (paused) return false;
      if (skips) rows -= this.skip(this.start, rows, "forward");
    }
    return true;
  }
}

/** Copies a row, reusing `target` if it has the same length, as the keys of a range mostly do. */
function copyInto(target: Bytes | undefined, row: Bytes): Bytes {
  if (target?.length !== row.length) return row.slice();
  target.set(row);
  return target;
}
