/**
 * How Deno KV's entries are stored. A key is kept as Deno encodes it, below its database's prefix.
 * A value is one byte for its encoding, and then its data. A versionstamp is the revision in eight
 * bytes, and two zeros.
 */
import { Encoding } from "../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, concatBytes, eightBytes } from "../../../shared/base/bytes.ts";
import type { Entry } from "../../../shared/sdk/client/data/values.ts";
import { HttpError } from "../../http/problem.ts";

/** The pattern of a database's name. */
export const DATABASE_NAME: string = String.raw`[\w-][\w.-]{0,99}`;

const VERSIONSTAMP_BYTES = 10;
const U64_BYTES = 8;
/** The encodings by their numbers. */
const ENCODINGS = [Encoding.UNSPECIFIED, Encoding.V8, Encoding.LE64, Encoding.BYTES];
/** No key has this revision. */
const FOREIGN_REVISION = Number.MAX_SAFE_INTEGER;

export interface Value {
  readonly encoding: Encoding;
  readonly data: Bytes;
}

export interface WireEntry {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly encoding: Encoding;
  readonly versionstamp: Bytes;
}

function isValid({ encoding, data }: Value): boolean {
  if (encoding === Encoding.LE64) return data.length === U64_BYTES;
  return encoding === Encoding.V8 || encoding === Encoding.BYTES;
}

export function prefixOf(database: string): string {
  return `deno-kv/${database}/`;
}

/** Returns undefined if the value is invalid. */
export function storedValue(value: Value): Bytes | undefined {
  return isValid(value) ? concatBytes(Uint8Array.of(value.encoding), value.data) : undefined;
}

export function encodeValue(value: Value | undefined): Bytes {
  const stored = value && storedValue(value);
  if (stored === undefined) throw new HttpError(400, "a mutation has no valid value");
  return stored;
}

/** A value that another client has put is presented as bytes. */
export function decodeValue(stored: Bytes): Value {
  const encoding = ENCODINGS[stored[0] ?? 0] ?? Encoding.UNSPECIFIED;
  const value = { encoding, data: stored.subarray(1) };
  return isValid(value) ? value : { encoding: Encoding.BYTES, data: stored };
}

export function wireEntry({ keyBytes, value: stored, modRevision }: Entry<Bytes>): WireEntry {
  const { encoding, data } = decodeValue(stored);
  return { key: keyBytes, value: data, encoding, versionstamp: encodeVersionstamp(modRevision) };
}

export function encodeVersionstamp(revision: number): Bytes {
  return concatBytes(eightBytes(revision), Uint8Array.of(0, 0));
}

/** Returns the revision that a check expects; 0 means that the key must not exist. */
export function decodeVersionstamp(stamp: Bytes): number {
  if (stamp.length === 0) return 0;
  if (stamp.length !== VERSIONSTAMP_BYTES) throw new HttpError(400, "a versionstamp has ten bytes");
  const view = new DataView(stamp.buffer, stamp.byteOffset);
  const revision = Number(view.getBigUint64(0));
  const isOwn = view.getUint16(U64_BYTES) === 0 && revision > 0 && revision < FOREIGN_REVISION;
  return isOwn ? revision : FOREIGN_REVISION;
}

/** Returns undefined unless the value is a `Deno.KvU64`. */
export function decodeU64(value: Value | undefined): bigint | undefined {
  if (value?.encoding !== Encoding.LE64 || !isValid(value)) return undefined;
  return new DataView(value.data.buffer, value.data.byteOffset).getBigUint64(0, true);
}
