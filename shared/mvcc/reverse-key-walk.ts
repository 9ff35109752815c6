/**
 * A `KeyWalk` from the last key of a range to the first. A key's oldest row comes first here, so
 * its state is known only at a row of another key, or at one that is newer than the revision.
 *
 * A key with many versions must not cost a row for each. After `IDLE_ROWS_MAX` of its rows, its
 * state is looked up directly, and the scan continues before the key's first row.
 */
import type { Bytes } from "../base/bytes.ts";
import {
  escapeKey,
  findRow,
  IDLE_ROWS_MAX,
  isSameKey,
  isTombstoneRow,
  keyOfRow,
  mainOfKeyRow,
  pastRowsOf,
} from "./key-layout.ts";
import type { FoundRow } from "./key-layout.ts";
import { BaseKeyWalk } from "./key-walk.ts";
import type { StepBudget } from "./store.ts";

export class ReverseKeyWalk extends BaseKeyWalk {
  advance(budget: StepBudget, visit: (row: Bytes, value: Bytes) => void): boolean {
    let { rows, bytes } = budget;
    while (!this.finished) {
      if (rows <= 0 || bytes <= 0) return false;
      if (this.shouldSkip && this.end !== undefined) {
        rows -= this.skip(this.end, rows, "reverse");
        continue;
      }
      const withValues = this.wantsValues;
      const tell = (decisive: FoundRow | undefined): void => {
        if (decisive === undefined || isTombstoneRow(decisive.row)) return;
        bytes -= decisive.row.length + (withValues ? decisive.value.length : 0);
        this.passed = 0;
        visit(decisive.row, decisive.value);
      };
      // These track the current key: its last row read, its rows seen, and its newest row at the
      // revision.
      let current: Bytes | undefined;
      let seen = 0;
      let decisive: FoundRow | undefined;
      let next: Bytes | undefined;
      const options = { start: this.start, end: this.end, reverse: true, keysOnly: !withValues };
      this.reader.scan("key", options, (row, value) => {
        if (current !== undefined && !isSameKey(row, current)) {
          tell(decisive);
          decisive = undefined;
          seen = 0;
          const isSpent = rows <= 0 || bytes <= 0;
          if (this.finished || isSpent || this.shouldSkip || this.wantsValues !== withValues) {
            current = undefined;
            next = pastRowsOf(row);
            return false;
          }
        }
        current = row;
        rows -= 1;
        seen += 1;
        this.passed += 1;
        if (mainOfKeyRow(row) <= this.revision) decisive = { row, value };
        return seen < IDLE_ROWS_MAX;
      });
      if (current !== undefined) {
        // The scan left a key after many rows, or this is the range's first key.
        const key = keyOfRow(current);
        if (seen === IDLE_ROWS_MAX) {
          decisive = findRow(this.reader, key, this.revision);
          next = escapeKey(key);
        }
        tell(decisive);
      }
      if (next === undefined) this.finished = true;
      else this.end = next;
    }
    return true;
  }
}
