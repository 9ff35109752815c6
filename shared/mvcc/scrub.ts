/**
 * Reads every row of every table in steps, so that the engine verifies the rows that no client reads.
 * It needs no pin, because a row that changes meanwhile has just been written.
 */
import { type Bytes, compareBytes, keyAfter } from "../base/bytes.ts";
import { checkStored } from "../base/storage-damage.ts";
import { type BackendReader, TABLES, type Table } from "../backend/backend.ts";
import type { Cursor } from "./store.ts";

/** A step throws `StorageDamage`. */
export function openScrub(reader: BackendReader): Cursor<void> {
  let place = 0;
  let last: Bytes | undefined;
  return {
    advance(budget) {
      let { rows, bytes } = budget;
      const hasBudget = (): boolean => rows > 0 && bytes > 0;
      for (; place < TABLES.length; place += 1) {
        reader.scan(TABLES[place] as Table, { start: last && keyAfter(last) }, (key, value) => {
          checkStored(
            last === undefined || compareBytes(last, key) < 0,
            "stored rows are out of order",
          );
          last = key;
          rows -= 1;
          bytes -= key.length + value.length;
          return hasBudget();
        });
        if (!hasBudget()) return false;
        last = undefined;
      }
      return true;
    },
    result() {},
    close() {},
  };
}
