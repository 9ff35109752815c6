/**
 * The encoding of a command's outcome in the deduplication table. Rows travel in snapshots, so
 * every member must be able to read what any other wrote. Numbers, bytes, text and ids are encoded
 * as in `command-codec.ts`.
 *
 *   byte      version (1)
 *   byte      0 applied, 1 refused, 2 applied with a result that was too large to keep
 *   applied   number revision, byte whether a result follows, [result]
 *   too large number revision, and zeros in the place of a purged result
 *   refused   text, the error's code
 *
 *   result       byte 1 put: number revision, kvs (none or one)
 *                byte 2 deleteRange: numbers revision and deleted, kvs
 *                byte 3 range: numbers revision and count, byte more, kvs
 *                byte 4 txn: byte succeeded, number of results, the results
 *   kvs          their number, then for each: bytes key, bytes value, numbers createRevision,
 *                modRevision and version, 8-byte lease
 */
import { isTableCode } from "../../api/errors.ts";
import { unreachable } from "../../base/assert.ts";
import { ByteReader } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { checkStored } from "../../base/storage-damage.ts";
import type { KeyValue } from "../../mvcc/types.ts";
import type { OpResult } from "../services.ts";
import type { CommandOutcome } from "./apply-operations.ts";
import { KV_EXTRA_BYTES, RESULT_BYTES } from "./results.ts";

const LAYOUT_VERSION = 1;
const APPLIED = 0;
const REFUSED = 1;
const APPLIED_TOO_LARGE = 2;

const outcomeWriter = new ByteWriter();

/** If the result exceeds `dedupOutcomeBytesMax`, only the fact that the command was applied is kept. */
export function encodeOutcome(outcome: CommandOutcome): Bytes {
  const writer = outcomeWriter;
  writer.begin();
  writer.byte(LAYOUT_VERSION);
  if (outcome.kind === "refused") {
    writer.byte(REFUSED);
    writer.text(outcome.code);
    return writer.finish();
  }
  const { result, revision } = outcome;
  const isSmall = result === undefined || sizeOf(result) <= LIMITS.dedupOutcomeBytesMax;
  const fits = isSmall && outcome.isResultDropped !== true;
  writer.byte(fits ? APPLIED : APPLIED_TOO_LARGE);
  writer.varint(revision);
  if (fits) {
    writer.byte(result === undefined ? 0 : 1);
    if (result !== undefined) writeResult(result, writer);
  }
  return writer.finish();
}

/** Returns an outcome as if its result had been too large. It keeps its length, on which evictions depend. */
export function withoutResult(outcome: Bytes): Bytes {
  const reader = new ByteReader(outcome);
  reader.byte();
  if (reader.byte() !== APPLIED) return outcome;
  reader.varint();
  const blank = new Uint8Array(outcome.length);
  blank.set([LAYOUT_VERSION, APPLIED_TOO_LARGE, ...outcome.subarray(2, reader.offset)]);
  return blank;
}

/** Returns the refusal `writeForgotten` if the result was too large to keep. */
export function decodeOutcome(bytes: Bytes): CommandOutcome {
  const reader = new ByteReader(bytes);
  checkStored(reader.byte() === LAYOUT_VERSION, "a stored outcome has an unknown layout");
  const kind = reader.byte();
  if (kind === REFUSED) {
    const code = reader.text();
    checkStored(isTableCode(code), `an outcome names an unknown refusal, ${code}`);
    return { kind: "refused", code };
  }
  if (kind === APPLIED_TOO_LARGE) {
    return { kind: "refused", code: "writeForgotten", appliedAt: reader.varint() };
  }
  checkStored(kind === APPLIED, "a stored outcome has an unknown kind");
  const revision = reader.varint();
  const result = reader.byte() === 0 ? undefined : readResult(reader);
  return { kind: "applied", revision, result };
}

/**
 * Returns a cheap upper bound, so that a large result isn't encoded just to find that it is too
 * large.
 */
function sizeOf(result: OpResult): number {
  switch (result.kind) {
    case "put":
      return RESULT_BYTES + (result.previous === undefined ? 0 : kvBytes([result.previous]));
    case "deleteRange":
      return RESULT_BYTES + kvBytes(result.previous);
    case "range":
      return RESULT_BYTES + kvBytes(result.result.kvs);
    case "txn":
      return result.results.reduce((sum, each) => sum + sizeOf(each), RESULT_BYTES);
  }
}

function kvBytes(kvs: readonly KeyValue[]): number {
  return kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length + KV_EXTRA_BYTES, 0);
}

export function writeResult(result: OpResult, writer: ByteWriter): void {
  switch (result.kind) {
    case "put":
      writer.byte(1);
      writer.varint(result.revision);
      writeKvs(result.previous === undefined ? [] : [result.previous], writer);
      return;
    case "deleteRange":
      writer.byte(2);
      writer.varint(result.revision);
      writer.varint(result.deleted);
      writeKvs(result.previous, writer);
      return;
    case "range":
      writer.byte(3);
      writer.varint(result.revision);
      writer.varint(result.result.count);
      writer.byte(result.result.more ? 1 : 0);
      writeKvs(result.result.kvs, writer);
      return;
    case "txn":
      writer.byte(4);
      writer.byte(result.succeeded ? 1 : 0);
      writer.varint(result.results.length);
      for (const each of result.results) writeResult(each, writer);
  }
}

export function readResult(reader: ByteReader): OpResult {
  const kind = reader.byte();
  switch (kind) {
    case 1: {
      const revision = reader.varint();
      return { kind: "put", revision, previous: readKvs(reader)[0] };
    }
    case 2: {
      const revision = reader.varint();
      const deleted = reader.varint();
      return { kind: "deleteRange", revision, deleted, previous: readKvs(reader) };
    }
    case 3: {
      const revision = reader.varint();
      const count = reader.varint();
      const more = reader.byte() === 1;
      return { kind: "range", revision, result: { count, more, kvs: readKvs(reader) } };
    }
    case 4: {
      const succeeded = reader.byte() === 1;
      const results = Array.from({ length: reader.varint() }, () => readResult(reader));
      return { kind: "txn", succeeded, results };
    }
    default:
      unreachable("a kept result is of a known kind");
  }
}

function writeKvs(kvs: readonly KeyValue[], writer: ByteWriter): void {
  writer.varint(kvs.length);
  for (const kv of kvs) {
    writer.bytes(kv.key);
    writer.bytes(kv.value);
    writer.varint(kv.createRevision);
    writer.varint(kv.modRevision);
    writer.varint(kv.version);
    writer.fixed64(kv.lease);
  }
}

function readKvs(reader: ByteReader): KeyValue[] {
  return Array.from({ length: reader.varint() }, () => ({
    key: reader.bytes(),
    value: reader.bytes(),
    createRevision: reader.varint(),
    modRevision: reader.varint(),
    version: reader.varint(),
    lease: reader.int64(),
  }));
}
