/**
 * A process that writes to a member's storage as fast as it can until it is killed: `node
 * storage-child.ts DIRECTORY`. It prints the log's highest durable index. Entry i puts i under key
 * i mod KEYS. It also keeps deleting entries, installing snapshots, compacting the log and
 * defragmenting the database.
 */
import { writeSync } from "node:fs";
import { openStorage } from "../../../node-runner/storage/data-dir/storage.ts";
import { EMPTY, readUint64, writeUint64 } from "../../../shared/base/bytes.ts";
import type { Backend, BatchWriter } from "../../../shared/backend/backend.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { UNCUT_ROWS_MAX } from "../../../node-runner/storage/lmdb/limits.ts";

export const IDENTITY = { clusterId: 5n, memberId: 6n };
export const KEYS = 500;
export const TERM = 3;
/** Some entries write more rows than LMDB gets in one transaction. */
const LARGE_EVERY = 300;
const LARGE_ROWS = 2 * UNCUT_ROWS_MAX;

function bytesOf(number: number): Bytes {
  const bytes = new Uint8Array(8);
  writeUint64(bytes, 0, number);
  return bytes;
}

export function entryData(index: number): Bytes {
  const data = new Uint8Array(20 + (index % 700)).fill(index);
  writeUint64(data, 0, index);
  return data;
}

function applyEntry(writer: BatchWriter, index: number): void {
  writer.put("key", bytesOf(index % KEYS), bytesOf(index));
  writer.put("revision", bytesOf(index), entryData(index));
  if (index > KEYS) writer.delete("revision", bytesOf(index - KEYS));
  if (index % LARGE_EVERY !== 0) return;
  for (let row = 0; row < LARGE_ROWS; row += 1) writer.put("lease", bytesOf(row), bytesOf(index));
}

function checkLargeEntry(backend: Backend): void {
  const last = backend.visibleIndex - (backend.visibleIndex % LARGE_EVERY);
  let rows = 0;
  backend.scan("lease", {}, (_key, value) => {
    if (readUint64(value, 0) !== last) throw new Error(`row ${rows} isn't that of entry ${last}`);
    rows += 1;
    return true;
  });
  if (rows !== (last === 0 ? 0 : LARGE_ROWS)) throw new Error(`${rows} rows of entry ${last}`);
}

/** Throws unless the backend holds exactly the result of the entries up to its index. */
export function checkContent(backend: Backend): void {
  checkLargeEntry(backend);
  const applied = backend.visibleIndex;
  const indexes: number[] = [];
  backend.scan("revision", {}, (key, value) => {
    const index = readUint64(key, 0);
    if (Buffer.compare(value, entryData(index)) !== 0) throw new Error(`row ${index} is torn`);
    indexes.push(index);
    return true;
  });
  const first = Math.max(1, applied - KEYS + 1);
  const rows = applied - first + 1;
  if (
    indexes.length !== rows ||
    (rows > 0 && (indexes[0] !== first || indexes.at(-1) !== applied))
  ) {
    throw new Error(
      `applied ${applied}, yet ${indexes.length} rows from ${indexes[0]} to ${indexes.at(-1)}`,
    );
  }
  for (let index = first; index <= applied; index += 1) {
    const value = backend.get("key", bytesOf(index % KEYS)) ?? EMPTY;
    if (value.length !== 8 || readUint64(value, 0) !== index) throw new Error(`key of ${index}`);
  }
}

async function main(dataDir: string): Promise<void> {
  const { log, backend } = await openStorage({
    dataDir,
    identity: IDENTITY,
    walSegmentBytes: 64 * 1024,
    appliedTerm: () => TERM,
    onFault: (fault) => {
      throw fault;
    },
  });
  // Entries that the backend hadn't committed are replayed, as raft would do.
  const last = log.lastIndex;
  for (let index = backend.visibleIndex + 1; index <= last; index += 1) {
    backend.apply(index, (writer) => applyEntry(writer, index));
  }
  let sequence = 0;
  let next = last + 1;
  let installing = false;
  const append = (): void => {
    const count = 1 + (next % 7);
    const entries = Array.from({ length: count }, (_, place) => {
      const index = next + place;
      return { term: TERM, index, kind: "normal" as const, data: entryData(index) };
    });
    sequence += 1;
    next += count;
    const hardState = { term: TERM, vote: "6", commit: next - 1 };
    log.append({ sequence, snapshot: undefined, hardState, entries, mustSync: true });
  };
  const install = async (): Promise<void> => {
    installing = true;
    const index = log.lastIndex + 40;
    const shadow = backend.shadow();
    shadow.apply((writer) => {
      for (let at = Math.max(1, index - 2 * KEYS); at <= index; at += 1) applyEntry(writer, at);
    });
    await shadow.install(index);
    sequence += 1;
    next = index + 1;
    const hardState = { term: TERM, vote: "6", commit: index };
    const snapshot = { index, term: TERM };
    log.append({ sequence, snapshot, hardState, entries: [], mustSync: true });
    installing = false;
  };
  log.onDurable = () => {
    if (installing) return;
    writeSync(1, `${log.durableIndex}\n`);
    for (let index = backend.visibleIndex + 1; index <= log.durableIndex; index += 1) {
      backend.apply(index, (writer) => applyEntry(writer, index));
    }
    const needless = Math.min(backend.durableIndex, log.durableIndex) - 100;
    if (sequence % 20 === 0 && needless > 0) log.compact(needless);
    if (sequence % 50 === 0) backend.flush();
    if (sequence % 400 === 0) void install();
    else append();
  };
  const defragment = async (): Promise<void> => {
    for (;;) {
      await backend.defragment();
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  };
  void defragment();
  append();
}

if (import.meta.main) void main(process.argv[2] as string);
