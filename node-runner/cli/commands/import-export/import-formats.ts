/**
 * The formats that `import` reads. An object's fields tell its format:
 *
 *     quorate export     {"key":"a","value":"b","lease":"69"}, {"lease":"69","ttl":60}
 *     with a TTL         {"key":"a","value":"b","ttl":60}
 *     etcdctl -w json    {"header":{...},"kvs":[{"key":"YQ==","value":"Yg==","mod_revision":2}]}, or one of `kvs`
 *     consul kv export   {"key":"a","flags":0,"value":"Yg=="}
 *     Workers KV bulk    {"key":"a","value":"b","base64":false,"expiration":1900000000,"expiration_ttl":60}
 *
 * An unknown field, such as a comment, is skipped and reported. One that resembles a known field is refused,
 * and so is data that the store has no place for, such as Consul's flags.
 */
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { parseExactJson } from "../../../../shared/base/exact-json.ts";
import type { ExportedKey, ExportedLease } from "../../../../shared/api/export-lines.ts";
import { didYouMean } from "../../../system/did-you-mean.ts";
import { type JsonRecord, RecordError } from "./json-records.ts";

export interface ImportedKey extends ExportedKey {
  /** The key expires this many seconds after it is written. */
  readonly ttl?: number;
  /** The key expires at this time, in seconds since 1970. */
  readonly expiresAt?: number;
  /** Workers KV's metadata as JSON. Only `readWorkersRecord` returns it. */
  readonly metadata?: string;
}

export type Imported = ImportedKey | ExportedLease;

type Fields = Readonly<Record<string, unknown>>;

const ETCD_FIELDS = ["create_revision", "mod_revision", "version"];
const WORKERS_FIELDS = ["base64", "expiration", "expiration_ttl", "metadata"];
const RANGE_FIELDS = ["header", "kvs", "more", "count"];
const OWN_FIELDS = ["key", "value", "lease", "ttl"];
const KNOWN_FIELDS = [...OWN_FIELDS, ...ETCD_FIELDS, ...RANGE_FIELDS, ...WORKERS_FIELDS, "flags"];
/** A field with such a word may say when its key expires or how its value is encoded, so it must not be skipped. */
const MEANINGFUL_WORD = /(?:^|[^a-z])(?:ttl|expir|lease|base_?64|encoding|meta(?![a-z]))/;

/** It gets the name of each unknown field that is skipped. */
export type OnSkipped = (field: string) => void;

/** Throws `RecordError`. */
export function readRecord(text: string, onSkipped: OnSkipped): Imported[] {
  const fields = withoutUnrelated(fieldsOf(text, parseExactJson), onSkipped);
  const hasAny = (names: readonly string[]): boolean => names.some((name) => name in fields);
  if (hasAny(["header", "kvs"])) return readEtcdRange(fields, onSkipped);
  if (hasAny(ETCD_FIELDS)) return [readEtcdKey(fields)];
  if (hasAny(["flags"])) return [readConsulKey(fields)];
  return [hasAny(WORKERS_FIELDS) ? readWorkersKey(fields) : readOwn(fields)];
}

/** Reads a record of Workers KV's bulk format with its metadata. Throws `RecordError`. */
export function readWorkersRecord(text: string, onSkipped: OnSkipped): ImportedKey {
  const { metadata, ...fields } = withoutUnrelated(fieldsOf(text, JSON.parse), onSkipped);
  return {
    ...readWorkersKey(fields),
    ...(isSet(metadata) && { metadata: JSON.stringify(metadata) }),
  };
}

/** Whether a valid record is from Workers KV's bulk format. Quorate's export is never an array. */
export function isWorkersRecord({ text, isInArray }: JsonRecord): boolean {
  const names = Object.keys(fieldsOf(text, JSON.parse)).filter(resemblesKnown);
  const others = names.filter((name) => name !== "key" && name !== "value");
  return others.length === 0 ? isInArray : others.every((name) => WORKERS_FIELDS.includes(name));
}

function fieldsOf(text: string, parse: (text: string) => unknown): Fields {
  try {
    return parse(text) as Fields;
  } catch (cause) {
    throw new RecordError(`it is not JSON: ${(cause as Error).message}`, { cause });
  }
}

function resemblesKnown(name: string): boolean {
  if (KNOWN_FIELDS.includes(name)) return true;
  const words = name.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase();
  return MEANINGFUL_WORD.test(words) || didYouMean(words, KNOWN_FIELDS) !== "";
}

function withoutUnrelated(fields: Fields, onSkipped: OnSkipped): Fields {
  const unrelated = Object.keys(fields).filter((name) => !resemblesKnown(name));
  // An object without a known field is in another format, and its error should name its fields.
  if (unrelated.length === 0 || !KNOWN_FIELDS.some((name) => name in fields)) return fields;
  for (const name of unrelated) onSkipped(name);
  return Object.fromEntries(Object.entries(fields).filter(([name]) => resemblesKnown(name)));
}

function allowOnly(fields: Fields, format: string, known: readonly string[]): void {
  const unknown = Object.keys(fields).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  throw new RecordError(
    `unknown field ${JSON.stringify(unknown)}; ${format} has ${known.join(", ")}`,
  );
}

function readOwn(fields: Fields): Imported {
  allowOnly(fields, "Quorate's export", OWN_FIELDS);
  const { key, value, lease, ttl } = fields;
  if (key === undefined && value === undefined && ttl !== undefined) {
    return { lease: hexLease(lease), ttlSeconds: BigInt(seconds("ttl", ttl)) };
  }
  if (lease !== undefined && ttl !== undefined) {
    throw new RecordError("a key has a lease or a ttl, not both");
  }
  return {
    key: textOrBase64("key", key),
    value: textOrBase64("value", value),
    lease: lease === undefined ? 0n : hexLease(lease),
    ...(ttl !== undefined && { ttl: seconds("ttl", ttl) }),
  };
}

function readEtcdRange(fields: Fields, onSkipped: OnSkipped): ImportedKey[] {
  allowOnly(fields, "the JSON of `etcdctl get`", RANGE_FIELDS);
  const { kvs = [] } = fields;
  if (Array.isArray(kvs) && kvs.every((kv) => typeof kv === "object" && kv !== null)) {
    return (kvs as Fields[]).map((kv) => readEtcdKey(withoutUnrelated(kv, onSkipped)));
  }
  throw new RecordError("kvs must be a list of objects");
}

/** etcd's JSON leaves out an empty value. */
function readEtcdKey(fields: Fields): ImportedKey {
  allowOnly(fields, "a key of etcd", ["key", "value", "lease", ...ETCD_FIELDS]);
  const { key, value = "", lease = 0 } = fields;
  const digits = typeof lease === "number" || typeof lease === "string" ? String(lease) : "";
  if (!/^-?\d{1,19}$/.test(digits)) throw new RecordError("lease must be a decimal ID");
  return { key: base64("key", key), value: base64("value", value), lease: BigInt(digits) };
}

function readConsulKey(fields: Fields): ImportedKey {
  allowOnly(fields, "Consul's export", ["key", "flags", "value"]);
  const { key, flags, value } = fields;
  if (flags !== 0) {
    throw new RecordError("a key can't store Consul's flags: set them to 0 to import it without");
  }
  return { key: utf8("key", key), value: base64("value", value === null ? "" : value), lease: 0n };
}

/** As in Workers KV, `expiration_ttl` takes precedence over `expiration`. */
function readWorkersKey(fields: Fields): ImportedKey {
  allowOnly(fields, "Workers KV's bulk format", ["key", "value", ...WORKERS_FIELDS]);
  const { key, value, expiration, expiration_ttl: ttl, metadata } = fields;
  const isBase64 = fields["base64"] ?? false;
  if (typeof isBase64 !== "boolean") throw new RecordError("base64 must be true or false");
  if (isSet(metadata) && JSON.stringify(metadata) !== "{}") {
    throw new RecordError(
      "a key can't store metadata: pass --kv-namespace to import it for a Workers KV binding, or remove the field",
    );
  }
  return {
    key: utf8("key", key),
    value: isBase64 ? base64("value", value) : utf8("value", value),
    lease: 0n,
    ...(isSet(ttl)
      ? { ttl: seconds("expiration_ttl", ttl) }
      : isSet(expiration) && { expiresAt: seconds("expiration", expiration) }),
  };
}

const isSet = (json: unknown): boolean => json !== undefined && json !== null;

function seconds(name: string, json: unknown): number {
  if (Number.isSafeInteger(json) && (json as number) >= 1) return json as number;
  throw new RecordError(`${name} must be a whole number of seconds, at least 1`);
}

function hexLease(json: unknown): bigint {
  if (typeof json === "string" && /^[0-9a-f]{1,16}$/.test(json)) {
    return BigInt.asIntN(64, BigInt(`0x${json}`));
  }
  throw new RecordError("lease must be an ID of up to 16 hexadecimal digits");
}

function utf8(name: string, json: unknown): Bytes {
  if (typeof json !== "string") throw new RecordError(`${name} must be a string`);
  if (/\p{Surrogate}/u.test(json)) throw new RecordError(`${name} has half a surrogate pair`);
  return Buffer.from(json);
}

function base64(name: string, json: unknown): Bytes {
  const bytes = Buffer.from(typeof json === "string" ? json : "", "base64");
  if (bytes.toString("base64") === json) return bytes;
  throw new RecordError(`${name} must be base64`);
}

function textOrBase64(name: string, json: unknown): Bytes {
  if (typeof json === "string") return utf8(name, json);
  if (typeof json === "object" && json !== null && Object.keys(json).join() === "base64") {
    return base64(name, (json as Fields)["base64"]);
  }
  throw new RecordError(`${name} must be a string, or {"base64": ...}`);
}
