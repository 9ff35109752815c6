/**
 * Hand-written encoders of the Txn and DeleteRange responses, for the same reason as those in
 * `encode.ts`, and with the same test. A first pass computes the sizes, because a message's length
 * precedes it; the second pass writes.
 */
import { sizeOfKeyValue, writeKeyValue } from "../../mvcc/key-value-proto.ts";
import { sizeOfField, sizeOfNumber, WireWriter } from "../../base/wire-format.ts";
import { assert } from "../../base/assert.ts";
import { type Bytes, type BytesInParts, lengthOf } from "../../base/bytes.ts";
import type { KeyValue } from "../../mvcc/types.ts";
import type { Header, OpResult, TxnResponse } from "../services.ts";
import {
  encodeRangeEnd,
  sizeOfHeader,
  sizeOfRangeEnd,
  writeHeader,
  writeRangeEnd,
} from "./encode.ts";

const HEADER = 1;
/** The field numbers of ResponseOp, by operation. */
const RESPONSE_OP = { range: 1, put: 2, deleteRange: 3, txn: 4 } as const;
/** The field numbers of the key-values in the three responses that have some. */
const KEY_VALUES = { range: 2, put: 2, deleteRange: 3 } as const;
const NONE: readonly never[] = [];

/** The size of one result's message, and the sizes of its nested parts. */
interface ResultSize {
  readonly size: number;
  readonly keyValues: readonly number[];
  readonly results: readonly ResultSize[];
}

export interface DeleteRangeReply {
  readonly header: Header;
  readonly deleted: number;
  readonly previous: readonly KeyValue[];
}

export function encodeDeleteRangeResponse(response: DeleteRangeReply): Bytes {
  const { header, deleted, previous } = response;
  const headerSize = sizeOfHeader(header);
  const sizes = previous.map(sizeOfKeyValue);
  const writer = new WireWriter(
    sizeOfField(headerSize) + sizeOfNumber(deleted) + sizeOfFields(sizes),
  );
  writeHeader(writer, header, headerSize);
  writer.number(2, deleted);
  writeKeyValues(writer, KEY_VALUES.deleteRange, previous, sizes);
  return writer.bytes;
}

/** A transaction's response. */
export interface TxnReply extends TxnResponse {
  /**
   * For a transaction of only ranges: each result's key-values, already encoded
   * (`EncodedKeyValues`).
   */
  readonly encoded?: readonly (readonly Bytes[])[];
}

export function encodeTxnResponse(response: TxnReply): BytesInParts {
  const { header, succeeded, results, encoded } = response;
  if (encoded === undefined) return encodeWhole(response);
  const ranges = results.flatMap((result, position) =>
    encodeRangeResult(result, encoded[position] as readonly Bytes[]),
  );
  return [encodeWhole({ header, succeeded, results: NONE }), ...ranges];
}

/** Encodes one result's field around its encoded key-values. */
function encodeRangeResult(result: OpResult, keyValues: readonly Bytes[]): readonly Bytes[] {
  assert(result.kind === "range", "only ranges are encoded while they are read");
  const end = encodeRangeEnd(result.result);
  const behind = lengthOf(keyValues) + end.length;
  const size = sizeOfInnerHeader(result.revision) + behind;
  const start = new WireWriter(sizeOfField(sizeOfField(size)) - behind);
  writeResultStart(start, result, size);
  return [start.bytes, ...keyValues, end];
}

function encodeWhole(response: TxnResponse): Bytes {
  const headerSize = sizeOfHeader(response.header);
  const sizes = response.results.map(sizeOfResult);
  const writer = new WireWriter(
    sizeOfField(headerSize) + (response.succeeded ? 2 : 0) + sizeOfResults(sizes),
  );
  writeHeader(writer, response.header, headerSize);
  writer.number(2, response.succeeded ? 1 : 0);
  writeResults(writer, response.results, sizes);
  return writer.bytes;
}

/** Returns the total size of embedded messages of these sizes, with their tags and lengths. */
function sizeOfFields(sizes: readonly number[]): number {
  let size = 0;
  for (const each of sizes) size += sizeOfField(each);
  return size;
}

/** Each result is a ResponseOp that holds one message. */
function sizeOfResults(sizes: readonly ResultSize[]): number {
  let total = 0;
  for (const { size } of sizes) total += sizeOfField(sizeOfField(size));
  return total;
}

/** Headers inside a transaction hold only the revision. */
function sizeOfInnerHeader(revision: number): number {
  return sizeOfField(sizeOfNumber(revision));
}

function sizeOfResult(result: OpResult): ResultSize {
  if (result.kind === "txn") {
    const results = result.results.map(sizeOfResult);
    const size = sizeOfField(0) + (result.succeeded ? 2 : 0) + sizeOfResults(results);
    return { size, keyValues: NONE, results };
  }
  const keyValues = keyValuesOf(result).map(sizeOfKeyValue);
  let size = sizeOfInnerHeader(result.revision) + sizeOfFields(keyValues);
  if (result.kind === "deleteRange") size += sizeOfNumber(result.deleted);
  if (result.kind === "range") size += sizeOfRangeEnd(result.result);
  return { size, keyValues, results: NONE };
}

function keyValuesOf(result: Exclude<OpResult, { kind: "txn" }>): readonly KeyValue[] {
  if (result.kind === "range") return result.result.kvs;
  if (result.kind === "deleteRange") return result.previous;
  return result.previous === undefined ? NONE : [result.previous];
}

function writeResults(
  writer: WireWriter,
  results: readonly OpResult[],
  sizes: readonly ResultSize[],
): void {
  for (const [position, result] of results.entries()) {
    const sized = sizes[position] as ResultSize;
    writeResultStart(writer, result, sized.size);
    writeResultRest(writer, result, sized);
  }
}

/** Writes the start of the ResponseOp, of its message, and that message's header. */
function writeResultStart(writer: WireWriter, result: OpResult, size: number): void {
  writer.message(3, sizeOfField(size));
  writer.message(RESPONSE_OP[result.kind], size);
  const revision = result.kind === "txn" ? 0 : result.revision;
  writer.message(HEADER, sizeOfNumber(revision));
  writer.number(3, revision);
}

function writeResultRest(writer: WireWriter, result: OpResult, sized: ResultSize): void {
  if (result.kind === "txn") {
    writer.number(2, result.succeeded ? 1 : 0);
    writeResults(writer, result.results, sized.results);
    return;
  }
  if (result.kind === "deleteRange") writer.number(2, result.deleted);
  writeKeyValues(writer, KEY_VALUES[result.kind], keyValuesOf(result), sized.keyValues);
  if (result.kind === "range") writeRangeEnd(writer, result.result);
}

function writeKeyValues(
  writer: WireWriter,
  field: number,
  kvs: readonly KeyValue[],
  sizes: readonly number[],
): void {
  for (const [position, kv] of kvs.entries()) {
    writer.message(field, sizes[position] as number);
    writeKeyValue(writer, kv);
  }
}
