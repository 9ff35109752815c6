/**
 * The stored record of a log entry that is partly applied. It is written with each step's rows and
 * removed with the last, so that a restart continues where the backend's durable state ends. It is
 * local: members end their steps where they like, and no snapshot is taken while it exists.
 *
 *   meta    "peer.unfinished/entry"     ->  8-byte index, 8-byte term, the entry's data
 *   meta    "peer.unfinished/progress"  ->  byte layout version 1, bytes branches (0 or 1 each),
 *                                           number position, bytes from, byte whether results
 *                                           follow, their number, the results (`outcome-codec.ts`)
 *   lease   ff                          ->  nothing. Versions without steps refuse a store with this
 *                                           row, rather than show half a revision
 *
 * The entry itself is stored because this member's log may not have it after a crash.
 */
import { ByteReader } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { concatBytes, eightBytes, EMPTY, readUint64, utf8 } from "../../base/bytes.ts";
import { checkStored } from "../../base/storage-damage.ts";
import type { BackendReader, BatchWriter } from "../../backend/backend.ts";
import { UNFINISHED_ROW } from "../../lease/lease-layout.ts";
import type { Entry } from "../../raft/types.ts";
import { readResult, writeResult } from "./outcome-codec.ts";
import type { Progress } from "./stepped-write.ts";

const LAYOUT_VERSION = 1;
const ENTRY_ROW = utf8("peer.unfinished/entry");
const PROGRESS_ROW = utf8("peer.unfinished/progress");

export function readUnfinishedEntry(reader: BackendReader): Entry | undefined {
  const row = reader.get("meta", ENTRY_ROW);
  if (row === undefined) return undefined;
  const index = readUint64(row, 0);
  const term = readUint64(row, 8);
  return { kind: "normal", index, term, data: row.subarray(16) };
}

export function writeUnfinishedEntry({ index, term, data }: Entry, writer: BatchWriter): void {
  writer.put("meta", ENTRY_ROW, concatBytes(eightBytes(index, term), data));
  writer.put("lease", UNFINISHED_ROW, EMPTY);
}

export function removeUnfinishedEntry(writer: BatchWriter): void {
  writer.delete("meta", ENTRY_ROW);
  writer.delete("meta", PROGRESS_ROW);
  writer.delete("lease", UNFINISHED_ROW);
}

export function writeProgress(progress: Progress, to: BatchWriter): void {
  const { branches, position, from, results } = progress;
  const writer = new ByteWriter();
  writer.byte(LAYOUT_VERSION);
  writer.bytes(Uint8Array.from(branches, Number));
  writer.varint(position);
  writer.bytes(from);
  writer.byte(results === undefined ? 0 : 1);
  if (results !== undefined) writer.varint(results.length);
  for (const result of results ?? []) writeResult(result, writer);
  to.put("meta", PROGRESS_ROW, writer.finish());
}

export function readProgress(backend: BackendReader): Progress {
  const row = backend.get("meta", PROGRESS_ROW);
  checkStored(row !== undefined, "an unfinished entry lacks its progress");
  const reader = new ByteReader(row);
  checkStored(
    reader.byte() === LAYOUT_VERSION,
    "an unfinished entry's progress has an unknown layout",
  );
  const branches = Array.from(reader.bytes(), Boolean);
  const position = reader.varint();
  const from = reader.bytes();
  const results =
    reader.byte() === 0
      ? undefined
      : Array.from({ length: reader.varint() }, () => readResult(reader));
  return { branches, position, from, results };
}
