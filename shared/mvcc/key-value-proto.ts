/**
 * etcd's stored form of a change, for HashKV: the row key in its bucket `key`, and the protobuf
 * bytes of mvccpb.KeyValue (key = 1, create_revision = 2, mod_revision = 3, version = 4, value = 5,
 * lease = 6; zero fields are omitted). With it, equal histories have the same hash here and in
 * etcd. Responses contain the same bytes.
 */
import { assertCount } from "../base/assert.ts";
import { type Bytes, writeUint64 } from "../base/bytes.ts";
import { sizeOfBigint, sizeOfBytes, sizeOfNumber, WireWriter } from "../base/wire-format.ts";
import type { ChangeId } from "./key-layout.ts";
import type { KeyValue } from "./types.ts";

/** The length of a tombstone's bucket key. A put's is one byte shorter. */
export const BUCKET_KEY_BYTES_MAX = 18;
const UNDERSCORE = 0x5f;
const LETTER_T = 0x74;

/** Encodes: main, 8 bytes | `_` | sub, 8 bytes | `t` if it is a tombstone. */
export function encodeBucketKey({ main, sub, tombstone }: ChangeId): Bytes {
  const key = new Uint8Array(tombstone ? 18 : 17);
  writeUint64(key, 0, main);
  key[8] = UNDERSCORE;
  writeUint64(key, 9, sub);
  if (tombstone) key[17] = LETTER_T;
  return key;
}

/** A tombstone's key-value has its key only. */
export function encodeTombstoneProto(key: Bytes): Bytes {
  const writer = new WireWriter(sizeOfTombstone(key));
  writer.data(1, key);
  return writer.bytes;
}

export function encodeKeyValueProto(kv: KeyValue): Bytes {
  // These numbers come from a stored row, and the writer doesn't check their range.
  assertCount(kv.createRevision, "createRevision");
  assertCount(kv.modRevision, "modRevision");
  assertCount(kv.version, "version");
  const writer = new WireWriter(sizeOfKeyValue(kv));
  writeKeyValue(writer, kv);
  return writer.bytes;
}

export function sizeOfTombstone(key: Bytes): number {
  return sizeOfBytes(key);
}

export function sizeOfKeyValue(kv: KeyValue): number {
  return (
    sizeOfBytes(kv.key) +
    sizeOfNumber(kv.createRevision) +
    sizeOfNumber(kv.modRevision) +
    sizeOfNumber(kv.version) +
    sizeOfBytes(kv.value) +
    sizeOfBigint(kv.lease)
  );
}

/** Writes a key-value's fields. If it is embedded in a message, the caller first writes its tag and size. */
export function writeKeyValue(writer: WireWriter, kv: KeyValue): void {
  writer.data(1, kv.key);
  writer.number(2, kv.createRevision);
  writer.number(3, kv.modRevision);
  writer.number(4, kv.version);
  writer.data(5, kv.value);
  writer.bigint(6, kv.lease);
}

/** The most bytes that a key-value's numbers, tags and lengths take in protobuf. */
export const KEY_VALUE_OVERHEAD_BYTES = 64;

/** Returns a key-value's protobuf size in a response, overestimated by at most a few bytes. */
export function keyValueBytes({ key, value }: Pick<KeyValue, "key" | "value">): number {
  return KEY_VALUE_OVERHEAD_BYTES + key.length + value.length;
}
