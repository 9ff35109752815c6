/**
 * Tests the bbolt writer by reading its output with the restore's reader.
 *
 * @module-tag slow
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { BboltFile } from "../../../../node-runner/storage/snapshot/bbolt.ts";
import type { Row, RowSizes } from "../../../../shared/backend/backend.ts";
import { compareBytes, concatBytes, equalBytes } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { BBOLT } from "../../../../shared/peer/backup/bbolt-format.ts";
import { databaseBytes, encodeDatabase } from "../../../../shared/peer/backup/bbolt-writer.ts";
import { fileOfBytes } from "../../../support/disks/file-of-bytes.ts";

const PAGE_BYTES = 4096;

function sizesOf(rows: readonly Row[]): RowSizes {
  const lengths = rows.map(([key, value]) => key.length + value.length);
  return {
    rows: rows.length,
    bytes: lengths.reduce((sum, length) => sum + length, 0),
    rowBytesMax: Math.max(0, ...lengths),
    keyBytesMax: Math.max(0, ...rows.map(([key]) => key.length)),
  };
}

/** Writes the buckets, a few rows per step, and checks the predicted length. */
function write(buckets: Readonly<Record<string, readonly Row[]>>): Bytes {
  const contents = Object.entries(buckets).map(([name, rows]) => ({
    name,
    sizes: sizesOf(rows),
    steps: [rows.slice(0, 3), [], rows.slice(3)],
  }));
  const file = concatBytes(...[...encodeDatabase(contents)].flat());
  expect(file.length).toBe(databaseBytes(contents));
  return file;
}

function read(file: Bytes, bucket: string): Row[] {
  const database = new BboltFile(fileOfBytes(file), file.length);
  return [...database.items(bucket)].map(({ key, value }) => [key, value]);
}

function expectSame(actual: readonly Row[], expected: readonly Row[]): void {
  expect(actual.length).toBe(expected.length);
  const differs = ([key, value]: Row, place: number): boolean => {
    const [otherKey, otherValue] = expected[place] as Row;
    return !equalBytes(key, otherKey) || !equalBytes(value, otherValue);
  };
  expect(actual.findIndex(differs)).toBe(-1);
}

/** Returns the child count of every branch. */
function branchesOf(file: Bytes): number[] {
  const view = new DataView(file.buffer, file.byteOffset, file.length);
  const counts: number[] = [];
  for (let page = 2; page * PAGE_BYTES < file.length;) {
    const start = page * PAGE_BYTES;
    const isUsed = view.getBigUint64(start, true) === BigInt(page);
    if (view.getUint16(start + 8, true) === BBOLT.branchFlag)
      counts.push(view.getUint16(start + 10, true));
    page += isUsed ? 1 + view.getUint32(start + 12, true) : 1;
  }
  return counts;
}

test("rows of any size are read back in order", async () => {
  const bytesOf = (length: number, seed: number) => new Uint8Array(length).fill(seed);
  const value = fc
    .tuple(fc.oneof(fc.nat(40), fc.nat(5000), fc.nat(200_000)), fc.nat(255))
    .map(([length, seed]) => bytesOf(length, seed));
  const row = fc.tuple(fc.uint8Array({ minLength: 1, maxLength: 30 }), value);
  const rows = fc
    .uniqueArray(row, { maxLength: 300, selector: ([key]) => Buffer.from(key).toString("hex") })
    .map((all) => all.sort(([a], [b]) => compareBytes(a, b)));
  await fc.assert(
    fc.property(rows, rows, (first, second) => {
      const file = write({ empty: [], first, second });
      expect(read(file, "empty")).toEqual([]);
      expectSame(read(file, "first"), first);
      expectSame(read(file, "second"), second);
    }),
    { numRuns: Number(process.env["FUZZ_RUNS"] ?? 50) },
  );
});

test("no branch has a single child, which bbolt can't work with", () => {
  const value = new Uint8Array(16 * PAGE_BYTES);
  const rows = Array.from({ length: 203 }, (_, place): Row => {
    const key = new Uint8Array(2);
    new DataView(key.buffer).setUint16(0, place);
    return [key, value];
  });
  const expected = new Map([
    [1, []],
    [2, [2]],
    [101, [101]],
    [102, [100, 2, 2]],
    [201, [100, 101, 2]],
    [202, [100, 100, 2, 3]],
  ]);
  for (const [count, branches] of expected) {
    const some = rows.slice(0, count);
    const file = write({ key: some });
    expect(branchesOf(file), `${count} leaves`).toEqual(branches);
    expectSame(read(file, "key"), some);
  }
});

test("few bytes are left over, and rows that are larger than declared are an error", () => {
  const rows = Array.from({ length: 20_000 }, (_, place): Row => {
    const key = new Uint8Array(17);
    new DataView(key.buffer).setUint32(0, place);
    return [key, new Uint8Array(100)];
  });
  const sizes = sizesOf(rows);
  expect(write({ key: rows }).length).toBeLessThan((sizes.bytes + 16 * sizes.rows) * 1.02);
  const content = { name: "key", sizes: { ...sizes, bytes: sizes.bytes / 2 }, steps: [rows] };
  expect(() => [...encodeDatabase([content])]).toThrow("larger than their declared size");
});
