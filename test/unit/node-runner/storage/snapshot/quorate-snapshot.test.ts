/**
 * Tests the former snapshot format: a released file is read, and damaged copies are rejected with a
 * typed error.
 */
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { openSnapshot } from "../../../../../node-runner/storage/snapshot/open-snapshot.ts";
import { SnapshotFileError } from "../../../../../node-runner/storage/snapshot/readable-file.ts";
import { MemoryBackend } from "../../../../../shared/backend/memory-backend.ts";
import type { Bytes } from "../../../../../shared/base/bytes.ts";
import { createStore } from "../../../../../shared/mvcc/mvcc-store.ts";
import { unpackFile } from "../../../../released/files.ts";
import { fileOfBytes } from "../../../../support/disks/file-of-bytes.ts";

const RELEASED = join(import.meta.dirname, "../../../../released/bb54886/backup.snapshot.gz");
/** This must not be a `Buffer`, whose `slice` doesn't copy. */
const file = new Uint8Array(unpackFile(RELEASED));

function readAll(bytes: Bytes): "read" | "refused" {
  try {
    const source = openSnapshot(fileOfBytes(bytes), { checkHash: "never" });
    source.status();
    copyOf(bytes);
    return "read";
  } catch (error) {
    if (error instanceof SnapshotFileError) return "refused";
    throw error;
  }
}

function copyOf(bytes: Bytes) {
  const backend = new MemoryBackend();
  const steps = openSnapshot(fileOfBytes(bytes), { checkHash: "never" }).copy();
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return { backend, state: step.value };
    backend.apply(0, step.value);
  }
}

test("its content is a store with the revisions and the hash that were saved", () => {
  expect(openSnapshot(fileOfBytes(file), { checkHash: "always" }).status()).toEqual({
    hash: 2015303830,
    revision: 31,
    totalKeys: 16,
    totalBytes: file.length,
    version: "3.7.0",
  });
  const { backend, state } = copyOf(file);
  expect(state).toEqual({ revision: 31, compactRevision: 17, notes: [] });
  const cursor = createStore(backend).openHash(0);
  if ("code" in cursor) throw new Error(cursor.code);
  expect(cursor.advance({ rows: 1e6, bytes: 1e9 })).toBe(true);
  expect(cursor.result()).toEqual({ hash: 2188076606, hashRevision: 31, compactRevision: 17 });
  cursor.close();
});

test("cuts and changed bits are refused or harmless, and with the hash check always refused", async () => {
  const damage = fc.record({
    length: fc.integer({ min: 0, max: file.length }),
    changes: fc.array(
      fc.record({
        at: fc.integer({ min: 0, max: file.length - 1 }),
        bits: fc.integer({ min: 1, max: 255 }),
      }),
      { maxLength: 5 },
    ),
  });
  await fc.assert(
    fc.property(damage, ({ length, changes }) => {
      const damaged = file.slice();
      for (const { at, bits } of changes) damaged[at] = (damaged[at] ?? 0) ^ bits;
      for (const bytes of [damaged, damaged.slice(0, length)]) {
        readAll(bytes);
        if (Buffer.compare(bytes, file) === 0) continue;
        const open = () => openSnapshot(fileOfBytes(bytes), { checkHash: "always" });
        expect(open).toThrow(SnapshotFileError);
      }
    }),
    { numRuns: Number(process.env["FUZZ_RUNS"] ?? 300) },
  );
});
