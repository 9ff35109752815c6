/** Implements `PinnedReader.remnants` with scans, each of which resumes where the last one has stopped. */
import { type Bytes, keyAfter } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import { type KeyRange, type Remnant, type Table, TABLES } from "./backend.ts";
import type { Visit } from "./overlay.ts";

const SMALLEST_KEY = Uint8Array.of(0);

/** `scan` visits the intact rows from `start` on, and passes each damaged range to `skip`. */
export function* scannedRemnants(
  scan: (table: Table, start: Bytes, visit: Visit, skip: (range: KeyRange) => void) => void,
): Generator<readonly Remnant[], void, undefined> {
  for (const table of TABLES) {
    let next: Bytes | undefined = SMALLEST_KEY;
    while (next !== undefined) {
      const start: Bytes = next;
      const step: Remnant[] = [];
      let bytes = 0;
      next = undefined;
      const visit: Visit = (key, value) => {
        step.push({ kind: "row", table, key, value });
        bytes += key.length + value.length;
        if (step.length < LIMITS.snapshotRowsPerStep && bytes < LIMITS.snapshotChunkBytes)
          return true;
        next = keyAfter(key);
        return false;
      };
      scan(table, start, visit, (range) => step.push({ kind: "gap", table, ...range }));
      yield step;
    }
  }
}
