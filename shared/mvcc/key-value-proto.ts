/**
 * etcd's stored form of a change, for HashKV: the row key in its bucket `key`, and the protobuf
 * bytes of mvccpb.KeyValue (key = 1, create_revision = 2, mod_revision = 3, version = 4, value = 5,
 * lease = 6; zero fields are omitted). With it, equal histories have the same hash here and in
 * etcd.
 */
import { ByteWriter } from "../base/byte-writer.ts";
import { type Bytes, writeUint64 } from "../base/bytes.ts";
import { type ChangeId, varintBytes } from "./key-layout.ts";
import type { KeyValue } from "./types.ts";

/** The length of a tombstone's bucket key. A put's is one byte shorter. */
export const BUCKET_KEY_BYTES_MAX = 18;
const UNDERSCORE = 0x5f;
const LETTER_T = 0x74;

/** Each function below leaves it empty. */
const writer = new ByteWriter();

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
  writer.begin();
  bytesField(1, key);
  return writer.finishShared();
}

export function encodeKeyValueProto(kv: KeyValue): Bytes {
  writer.begin();
  bytesField(1, kv.key);
  numberField(2, kv.createRevision);
  numberField(3, kv.modRevision);
  numberField(4, kv.version);
  bytesField(5, kv.value);
  leaseField(6, kv.lease);
  return writer.finishShared();
}

/** The length of `encodeTombstoneProto(key)`. */
export function tombstoneProtoBytes(key: Bytes): number {
  return bytesFieldBytes(key);
}

/** Returns the length of `encodeKeyValueProto(kv)`; for some lease ids, one byte more. */
export function keyValueProtoBytes(kv: KeyValue): number {
  let length = bytesFieldBytes(kv.key) + bytesFieldBytes(kv.value);
  for (const number of [kv.createRevision, kv.modRevision, kv.version]) {
    if (number !== 0) length += 1 + varintBytes(number);
  }
  if (kv.lease === 0n) return length;
  return length + 1 + varintBytes(Number(BigInt.asUintN(64, kv.lease)));
}

function bytesFieldBytes({ length }: Bytes): number {
  return length === 0 ? 0 : 1 + varintBytes(length) + length;
}

function bytesField(field: number, bytes: Bytes): void {
  if (bytes.length === 0) return;
  writer.byte((field << 3) | 2);
  writer.bytes(bytes);
}

function numberField(field: number, value: number): void {
  if (value === 0) return;
  writer.byte(field << 3);
  writer.varint(value);
}

/** A negative id takes ten bytes, as in protobuf. */
function leaseField(field: number, lease: bigint): void {
  if (lease === 0n) return;
  writer.byte(field << 3);
  let rest = BigInt.asUintN(64, lease);
  for (; rest >= 128n; rest >>= 7n) writer.byte(Number(rest & 127n) | 128);
  writer.byte(Number(rest));
}

/** The most bytes that a key-value's numbers, tags and lengths take in protobuf. */
export const KEY_VALUE_OVERHEAD_BYTES = 64;

/** Returns a key-value's protobuf size in a response, overestimated by at most a few bytes. */
export function keyValueBytes({ key, value }: Pick<KeyValue, "key" | "value">): number {
  return KEY_VALUE_OVERHEAD_BYTES + key.length + value.length;
}
