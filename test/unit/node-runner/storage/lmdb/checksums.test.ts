/** A database whose file is changed behind its back returns what was written, or throws `StorageDamage`. */
import { closeSync, openSync, readFileSync, symlinkSync, writeSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { readBatchFile } from "../../../../../node-runner/storage/lmdb/batch-file.ts";
import { Environment } from "../../../../../node-runner/storage/lmdb/environment.ts";
import { PLAIN_FORMAT } from "../../../../../node-runner/storage/lmdb/formats.ts";
import { LmdbBackend } from "../../../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { nextOf, TreeScans } from "../../../../../node-runner/storage/lmdb/tree.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import type { BackendReader, ScanOptions } from "../../../../../shared/backend/backend.ts";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { findDamage } from "../../../../../shared/base/storage-damage.ts";
import { keyRow } from "../../../../../shared/mvcc/key-layout.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { TestStore } from "../../../mvcc/support.ts";

// Writers wait for a copy that is 64 KiB behind them.
vi.mock(import("../../../../../node-runner/storage/lmdb/limits.ts"), async (original) => ({
  ...(await original()),
  DEFRAGMENT_BYTES_MAX: 64 * 1024,
}));

const DAMAGED = "damaged";
const keyOf = (number: number): string => `row-${String(number).padStart(5, "0")}`;

function open(directory: string): LmdbBackend {
  const backend = LmdbBackend.open({ files: new NodeFiles(), directory });
  onTestFinished(() => backend.close());
  return backend;
}

/** Returns the directory of a closed database. */
async function filled(rows: number, format?: number): Promise<string> {
  const directory = makeTempDir("checksums");
  onTestFinished(() => removeTempDir(directory));
  await Environment.open(`${directory}/1`, format).close();
  const backend = open(directory);
  backend.apply(1, (writer) => {
    for (let at = 0; at < rows; at += 1) writer.put("key", utf8(keyOf(at)), utf8(`value ${at}`));
    writer.put("key", utf8("big"), utf8("in a large value".padStart(9000)));
    writer.put("key", utf8("in a long key".padStart(5000, "a")), utf8("v"));
  });
  await backend.close();
  return directory;
}

function overwrite(path: string, position: number, bytes: Uint8Array): void {
  const file = openSync(path, "r+");
  writeSync(file, bytes, 0, bytes.length, position);
  closeSync(file);
}

function placesOf(file: Buffer, text: string): number[] {
  const places = [...file.toString("latin1").matchAll(new RegExp(text, "g"))];
  expect(places.length).toBeGreaterThan(0);
  return places.map(({ index }) => index);
}

/** Flips a bit in the last byte of each occurrence. */
function flip(path: string, text: string): void {
  const changed = Uint8Array.of(text.charCodeAt(text.length - 1) ^ 1);
  for (const at of placesOf(readFileSync(path), text))
    overwrite(path, at + text.length - 1, changed);
}

function outcome(read: () => unknown): string {
  try {
    return String(read());
  } catch (error) {
    if (findDamage(error) === undefined) throw error;
    return DAMAGED;
  }
}

function listing(reader: BackendReader, options: ScanOptions = {}): string {
  return outcome(() => {
    const rows: string[] = [];
    reader.scan("key", options, (key, value) => rows.push(`${textOf(key)}=${textOf(value)}`) > 0);
    return rows;
  });
}

/** Reads one key in every way. */
function readsOf(reader: BackendReader, key: string): string[] {
  const range = { start: utf8(key), end: utf8(`${key}!`) };
  return [
    outcome(() => reader.get("key", utf8(key))),
    listing(reader, range),
    listing(reader, { ...range, reverse: true }),
    listing(reader, { ...range, keysOnly: true, lent: true }),
  ];
}

test("no flipped bit of a key, in a leaf or a branch, or of a value changes or hides a row", async () => {
  const directory = await filled(300);
  const path = `${directory}/1/data.mdb`;
  const file = readFileSync(path);
  const backend = open(directory);
  const numbers = Array.from({ length: 300 }, (_, number) => number);
  const inBranch = numbers.find((number) => placesOf(file, keyOf(number)).length > 1) as number;
  for (const number of [0, 200, 299, inBranch]) {
    const near = [-40, -1, 0, 1, 40].map((distance) => keyOf(number + distance));
    const read = (): string[] => near.flatMap((key) => readsOf(backend, key));
    const right = read();
    expect(right).not.toContain(DAMAGED);
    for (const place of placesOf(file, keyOf(number))) {
      const length = keyOf(number).length + (number === inBranch ? 0 : 10);
      for (let bit = 0; bit < 8 * length; bit += 1) {
        const at = place + (bit >> 3);
        overwrite(path, at, Uint8Array.of((file[at] as number) ^ (1 << (bit & 7))));
        const wrong = read().filter((each, which) => each !== DAMAGED && each !== right[which]);
        expect(wrong, `row ${number}, bit ${bit}`).toEqual([]);
        overwrite(path, at, file.subarray(at, at + 1));
      }
    }
  }
});

/** Returns a store whose file has two versions of each key. */
async function committedStore(keys: readonly string[]) {
  const directory = makeTempDir("checksums");
  onTestFinished(() => removeTempDir(directory));
  const backend = open(directory);
  const writer = new TestStore(backend);
  for (const value of ["older", "newer"]) {
    writer.write((txn) => {
      for (const key of keys) txn.put(utf8(key), utf8(value), 0n);
    });
  }
  backend.flush();
  await expect.poll(() => backend.durableIndex, { timeout: 30_000 }).toBe(backend.visibleIndex);
  return { store: writer.store, path: `${directory}/1/data.mdb` };
}

test("a get opens two cursors for a key that is new to the process, and otherwise none", async () => {
  const keys = Array.from({ length: 100 }, (_, number) => keyOf(number));
  const { store } = await committedStore(keys);
  const opened = vi.spyOn(TreeScans.prototype, "open");
  onTestFinished(() => opened.mockRestore());
  const cursorsPerGet = (): number => {
    opened.mockClear();
    for (const key of keys) expect(store.get(utf8(key))?.value).toEqual(utf8("newer"));
    return opened.mock.calls.length / keys.length;
  };
  expect(cursorsPerGet()).toBe(0);
  store.reload();
  expect(cursorsPerGet()).toBeCloseTo(2, 0);
  expect(cursorsPerGet()).toBe(0);
});

test("a get of a recently used key notices every flipped bit of its newest row", async () => {
  const { store, path } = await committedStore(["a", "b", "c"]);
  const file = readFileSync(path);
  const start = file.indexOf(keyRow(utf8("b"), { main: 3, sub: 1, tombstone: false }));
  const end = file.indexOf("newer", start) + "newer".length;
  const read = (): string => outcome(() => store.get(utf8("b"))?.version);
  for (let bit = 8 * start; bit < 8 * end; bit += 1) {
    const at = bit >> 3;
    overwrite(path, at, Uint8Array.of((file[at] as number) ^ (1 << (bit & 7))));
    expect(read(), `bit ${bit}`).toBe(DAMAGED);
    overwrite(path, at, file.subarray(at, at + 1));
  }
  expect(read()).toBe("2");
});

test("a zeroed row isn't taken for the end of the table", async () => {
  const directory = await filled(20);
  const path = `${directory}/1/data.mdb`;
  const backend = open(directory);
  // LMDB's header of a row has 8 bytes.
  for (const at of placesOf(readFileSync(path), keyOf(9)))
    overwrite(path, at - 8, new Uint8Array(20));
  expect(listing(backend)).toBe(DAMAGED);
  expect(new Set(readsOf(backend, keyOf(9)))).toEqual(new Set([DAMAGED]));
});

test.each(["in a large value", "in a long key"])("a pin notices a flipped bit %s", async (text) => {
  const directory = await filled(1);
  const pin = open(directory).pin();
  flip(`${directory}/1/data.mdb`, text);
  expect(listing(pin)).toBe(DAMAGED);
  pin.release();
});

test.each(["format", "index", "store", "lease"])(
  "a database with a flipped bit in the name %j passes neither for an old one nor for an empty one",
  async (name) => {
    const directory = await filled(1);
    flip(`${directory}/1/data.mdb`, name);
    expect(outcome(() => open(directory))).toBe(DAMAGED);
  },
);

test("an old database keeps its format until it is asked, and then gains checksums under writes", async () => {
  const directory = await filled(7000, PLAIN_FORMAT);
  const backend = open(directory);
  const model = open(await filled(7000));
  await backend.defragment();
  expect(backend.lacksChecksums).toBe(true);
  const adding = backend.addChecksums();
  for (let index = 2; backend.lacksChecksums && index < 3000; index += 1) {
    for (const each of [backend, model]) {
      each.apply(index, (writer) => {
        writer.delete("key", utf8(keyOf((index * 997) % 7000)));
        writer.put("key", utf8(keyOf((index * 331) % 7000)), utf8(`new ${index}`));
      });
    }
    backend.flush();
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  await adding;
  await backend.close();
  const reopened = open(directory);
  expect(reopened.visibleIndex).toBe(model.visibleIndex);
  expect(listing(reopened)).toBe(listing(model));
  flip(`${directory}/3/data.mdb`, "in a large value");
  expect(listing(reopened)).toBe(DAMAGED);
});

test("a copy that outgrows its bound is discarded, and the old database serves on", async () => {
  const backend = open(await filled(7000, PLAIN_FORMAT));
  const [rows, { inUseBytes }] = [listing(backend), backend.sizes()];
  const results = await Promise.allSettled([
    backend.addChecksums(inUseBytes),
    backend.defragment(),
  ]);
  expect(results).toMatchObject([{ reason: { name: "GrowthError" } }, { status: "fulfilled" }]);
  expect(backend.lacksChecksums).toBe(true);
  await backend.addChecksums(2 * inUseBytes);
  expect(backend.lacksChecksums).toBe(false);
  expect(listing(backend)).toBe(rows);
});

test("a snapshot leaves an old database in its format, so that its member can still roll back", async () => {
  const backend = open(await filled(1, PLAIN_FORMAT));
  await backend.shadow().install(9);
  expect(backend.lacksChecksums).toBe(true);
  await backend.addChecksums();
  expect(backend).toMatchObject({ lacksChecksums: false, installedIndex: 9, durableIndex: 9 });
});

test("writers don't wait for the end of the copy, however much they write meanwhile", async () => {
  const backend = open(await filled(16_000, PLAIN_FORMAT));
  const congested: boolean[] = [];
  const write = async (): Promise<void> => {
    const index = backend.visibleIndex + 1;
    backend.apply(index, (writer) => writer.put("key", utf8(`z${index}`), new Uint8Array(20_000)));
    backend.flush();
    await expect.poll(() => backend.durableIndex, { interval: 2, timeout: 30_000 }).toBe(index);
    congested.push(backend.congested);
  };
  // One write precedes each full step of the copy.
  const commit = Reflect.get(Environment.prototype, "commit");
  const spy = vi.spyOn(Environment.prototype, "commit");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function (this: Environment, step) {
    if (step.rows.left > 1000) await write();
    return commit.call(this, step);
  });
  await backend.addChecksums();
  expect(congested).toEqual(Array.from({ length: 8 }, () => false));
  expect(backend.lacksChecksums).toBe(false);
  expect(backend.get("key", utf8("z9"))).toHaveLength(20_000);
});

test.each(["Array buffer allocation failed", "Maximum call stack size exceeded"])(
  "a read that ends with %j proves no damage",
  (text) => {
    const next = (): never => {
      throw new RangeError(text);
    };
    expect(() => outcome(() => nextOf({ next }, false))).toThrow(text);
  },
);

test("a batch file that is missing proves damage", async () => {
  const directory = await filled(1);
  expect(outcome(() => readBatchFile(directory, 1))).toBe(DAMAGED);
});

// Creating a symbolic link needs a privilege on Windows.
test.skipIf(process.platform === "win32")(
  "a batch file that the system won't open proves no damage",
  async () => {
    const directory = await filled(1);
    symlinkSync("batch", `${directory}/batch`);
    expect(() => outcome(() => readBatchFile(directory, 1))).toThrow("ELOOP");
  },
);

test("a database opens although its only large value is damaged", async () => {
  const directory = await filled(3);
  flip(`${directory}/1/data.mdb`, "in a large value");
  const backend = open(directory);
  expect(readsOf(backend, keyOf(1))).not.toContain(DAMAGED);
  expect(outcome(() => backend.get("key", utf8("big")))).toBe(DAMAGED);
});

test("a key is known to be absent although the values beside it are damaged", async () => {
  const directory = await filled(3);
  for (const text of ["value 1", "value 2"]) flip(`${directory}/1/data.mdb`, text);
  const backend = open(directory);
  expect(backend.get("key", utf8(`${keyOf(1)}+`))).toBeUndefined();
  expect(outcome(() => backend.get("key", utf8(keyOf(2))))).toBe(DAMAGED);
});
