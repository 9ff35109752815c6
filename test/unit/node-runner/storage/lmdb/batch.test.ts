/**
 * A batch that LMDB takes in steps is whole for readers, and after a crash between any two of them.
 *
 * @module-tag slow
 */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { crc32, gunzipSync } from "node:zlib";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import {
  readBatchFile,
  writeBatchFile,
} from "../../../../../node-runner/storage/lmdb/batch-file.ts";
import { Environment } from "../../../../../node-runner/storage/lmdb/environment.ts";
import { LmdbBackend } from "../../../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { CHUNK_BYTES } from "../../../../../node-runner/storage/lmdb/long-keys.ts";
import { TABLES } from "../../../../../shared/backend/backend.ts";
import type { BackendReader, BatchWriter } from "../../../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../../../shared/backend/memory-backend.ts";
import { DELETED, Overlay } from "../../../../../shared/backend/overlay.ts";
import { EMPTY, utf8 } from "../../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { StorageDamage } from "../../../../../shared/base/storage-damage.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { UNCUT_ROWS_MAX } from "../../../../../node-runner/storage/lmdb/limits.ts";

const ROWS = UNCUT_ROWS_MAX;
/** Every fortieth is longer than LMDB's own. */
const keyOf = (row: number) => utf8(`${row % 40 === 0 ? "4".repeat(CHUNK_BYTES) : ""}${row}`);

function first(writer: BatchWriter): void {
  for (let row = 0; row < ROWS / 4; row += 1) writer.put("key", keyOf(row), utf8("old"));
}

/** Replaces, deletes and adds rows: enough for three steps. */
function second(writer: BatchWriter): void {
  for (let row = 0; row < ROWS; row += 1) {
    writer.put("key", keyOf(row), utf8(`new ${row}`));
    if (row % 3 === 0) writer.delete("key", keyOf(row));
  }
  writer.put("meta", utf8("large"), new Uint8Array(LIMITS.stepBytesMax).fill(7));
  writer.put("auth", utf8("empty"), EMPTY);
}

function third(writer: BatchWriter): void {
  writer.delete("auth", utf8("empty"));
}

function contentOf(reader: BackendReader): string[] {
  return TABLES.map((table) => {
    let [rows, checksum] = [0, 0];
    reader.scan(table, {}, (key, value) => {
      rows += 1;
      checksum = crc32(Buffer.concat([key, value]), checksum);
      return true;
    });
    return `${table}: ${rows} rows, ${checksum}`;
  });
}

function contentAfter(...fills: ((writer: BatchWriter) => void)[]): string[] {
  const model = new MemoryBackend();
  for (const fill of fills) model.apply(1, fill);
  return contentOf(model);
}

let folder: string;
let backend: LmdbBackend;
let opened: LmdbBackend[];
let faults: Error[];

function open(name: string): LmdbBackend {
  const directory = join(folder, name);
  const each = LmdbBackend.open({
    files: new NodeFiles(),
    directory,
    onFault: (fault) => faults.push(fault),
  });
  opened.push(each);
  return each;
}

beforeEach(async () => {
  folder = makeTempDir("batch");
  [opened, faults] = [[], []];
  backend = open("live");
  backend.apply(1, first);
  backend.flush();
  await expect.poll(() => backend.durableIndex).toBe(1);
});

afterEach(async () => {
  vi.restoreAllMocks();
  for (const each of opened) await each.close();
  removeTempDir(folder);
});

/** Begins the second batch. `between` is called before its first step and behind each, with the steps that are done. */
function beginSecond(between: (steps: number) => unknown): void {
  const commit = Reflect.get(Environment.prototype, "commit");
  let steps = 0;
  vi.spyOn(Environment.prototype, "commit").mockImplementation(async function (
    this: Environment,
    step,
  ) {
    if (!this.directory.endsWith("live/1")) return commit.call(this, step);
    if (steps === 0) await between(0);
    await commit.call(this, step);
    steps += 1;
    await between(steps);
  });
  backend.apply(2, second);
  backend.flush();
}

/** Leaves the files of each moment as `crash-STEPS`. */
async function crashEverywhere(): Promise<void> {
  beginSecond((steps) =>
    cpSync(join(folder, "live"), join(folder, `crash-${steps}`), { recursive: true }),
  );
  await backend.close();
}

test("a crash leaves nothing of the batch before its first step, and all of it from then on", async () => {
  await crashEverywhere();
  expect(existsSync(join(folder, "live/1/batch"))).toBe(false);
  for (const steps of [0, 1, 2, 3]) {
    const fills = steps === 0 ? [first] : [first, second];
    const restarted = open(`crash-${steps}`);
    expect([restarted.visibleIndex, restarted.durableIndex]).toEqual([fills.length, fills.length]);
    expect(contentOf(restarted)).toEqual(contentAfter(...fills));
    restarted.apply(3, third);
    await restarted.close();
    expect(existsSync(join(folder, `crash-${steps}/1/batch`))).toBe(false);
    expect(contentOf(open(`crash-${steps}`))).toEqual(contentAfter(...fills, third));
  }
  expect(faults).toEqual([]);
});

test("readers and pins see the whole batch between its steps, and older pins nothing of it", async () => {
  const pins = [backend.pin()];
  const seen: string[][] = [];
  const durable: number[] = [];
  beginSecond(() => {
    seen.push(contentOf(backend));
    pins.push(backend.pin());
    durable.push(backend.durableIndex);
  });
  await expect.poll(() => durable).toEqual([1, 1, 2, 2]);
  const whole = Array<string[]>(4).fill(contentAfter(first, second));
  expect(seen).toEqual(whole);
  expect(pins.map(contentOf)).toEqual([contentAfter(first), ...whole]);
  for (const pin of pins) pin.release();
});

test("a defragmentation that copies a part of the batch gets the rest", async () => {
  const done = Promise.withResolvers<void>();
  const copy = vi.spyOn(Environment.prototype, "copyTo");
  beginSecond(async (steps) => {
    if (steps !== 1) return;
    done.resolve(backend.defragment());
    await copy.mock.results[0]?.value;
  });
  await done.promise;
  await backend.close();
  expect(readFileSync(join(folder, "live/CURRENT"), "utf8")).toBe("2\n");
  expect(contentOf(open("live"))).toEqual(contentAfter(first, second));
});

test.each([0, 1])("a snapshot may replace the database behind %i steps", async (when) => {
  beginSecond(async (steps) => {
    if (steps !== when) return;
    const shadow = backend.shadow();
    shadow.apply(first);
    await shadow.install(9);
  });
  await expect.poll(() => existsSync(join(folder, "live/1"))).toBe(false);
  expect(backend.durableIndex).toBe(9);
  await backend.close();
  expect(faults).toEqual([]);
  expect(contentOf(open("live"))).toEqual(contentAfter(first));
});

test("a file that can't be written stops the backend, and the database stays as it was", async () => {
  mkdirSync(join(folder, "live/1/batch"));
  backend.apply(2, second);
  await backend.close();
  expect(faults.map(({ message }) => message)).toEqual([expect.stringContaining("1/batch")]);
  expect(backend.durableIndex).toBe(1);
  rmSync(join(folder, "live/1/batch"), { recursive: true });
  expect(contentOf(open("live"))).toEqual(contentAfter(first));
});

test("stored data of format 2 opens whole: LMDB has the first of a batch's three rows", async () => {
  mkdirSync(join(folder, "stored/1"), { recursive: true });
  for (const name of ["data.mdb", "batch"]) {
    const packed = readFileSync(join(import.meta.dirname, "format-2", `${name}.gz`));
    writeFileSync(join(folder, "stored/1", name), gunzipSync(packed));
  }
  await open("stored").close();
  const stored = open("stored");
  const values = ["a", "b", "c", "d"].map((key) => stored.get("key", utf8(key)));
  expect(values).toEqual([utf8("new"), utf8("new"), undefined, utf8("old")]);
  expect(stored.visibleIndex).toBe(2);
});

test("a partial database without its file is damaged", async () => {
  await crashEverywhere();
  rmSync(join(folder, "crash-1/1/batch"));
  expect(() => open("crash-1")).toThrow(/needs .*1\/batch.*can't be read/);
});

test("the file keeps its layout; any changed or missing byte, and another index, is refused", async () => {
  const overlay = new Overlay();
  overlay.put("key", utf8("a"), utf8("bc"));
  overlay.delete("lease", utf8("d"));
  await writeBatchFile(folder, overlay, 5);
  const path = join(folder, "batch");
  const bytes = readFileSync(path);
  const numbers = "0000000000000005 0000000000000001 0000000000000014";
  const rows = "01 000001 00000002 61 6263 03 000001 ffffffff 64";
  expect(bytes.subarray(0, -8).toString("hex")).toBe((numbers + rows).replaceAll(" ", ""));
  expect(bytes.readUInt32BE(bytes.length - 4)).toBe(crc32(bytes.subarray(0, -8)));
  const { maps } = readBatchFile(folder, 5);
  expect(maps.key.get(utf8("a"))).toEqual(utf8("bc"));
  expect(maps.lease.get(utf8("d"))).toBe(DELETED);
  expect(() => readBatchFile(folder, 6)).toThrow("it isn't that of entry 6");
  for (const [at, byte] of bytes.entries()) {
    for (const damaged of [bytes.subarray(0, at), bytes.with(at, byte ^ 1)]) {
      writeFileSync(path, damaged);
      expect(() => readBatchFile(folder, 5)).toThrow(StorageDamage);
    }
  }
});
