/**
 * Converts and validates the arguments of Workers KV's methods. Apps match on KV's error texts and
 * rely on its conversions, so both are the same here; `test/edge/protocols/workers-kv.test.ts` compares them.
 */
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { VALUE_BYTES_MAX, type Write } from "./kv-storage.ts";

export type KvMethod = "GET" | "GET_BULK" | "PUT" | "DELETE";
export type KvValue = string | ArrayBuffer | ArrayBufferView | ReadableStream;
export type KvGetOptions =
  | string
  | { readonly type?: string | undefined; readonly cacheTtl?: number };

/** Workers KV's limits. They are kept, so that an app can move back. */
const KEY_BYTES_MAX = 512;
const METADATA_BYTES_MAX = 1024;
const BULK_KEYS_MAX = 100;
const PAGE_KEYS_MAX = 1000;
const CACHE_SECONDS_MIN = 30;
const INT32_MAX = 2 ** 31 - 1;

export function kvError(
  method: KvMethod,
  status: number,
  text: string,
  options?: ErrorOptions,
): Error {
  return new Error(`KV ${method} failed: ${status} ${text}`, options);
}

export function keyName(method: KvMethod, key: unknown): string {
  const name = String(key);
  const isBulk = method === "GET_BULK";
  if (name === "") {
    throw isBulk
      ? kvError(method, 400, "Key names must not be empty")
      : new TypeError("Key name cannot be empty.");
  }
  if (name === "." || name === "..") {
    if (!isBulk) throw new TypeError(`"${name}" is not allowed as a key name.`);
    throw kvError(method, 400, `Illegal key name "${name}". Please use a different name.`);
  }
  return prefixName(method, name);
}

/** Returns the text as it is stored, without halves of surrogate pairs. */
export function prefixName(method: KvMethod, prefix: unknown): string {
  const bytes = utf8(String(prefix));
  if (bytes.length <= KEY_BYTES_MAX) return textOf(bytes);
  const text = `UTF-8 encoded length of ${bytes.length} exceeds key length limit of ${KEY_BYTES_MAX}.`;
  throw kvError(method, 414, text);
}

export function cacheSeconds(
  method: KvMethod,
  options: KvGetOptions | undefined,
): number | undefined {
  const seconds = typeof options === "object" ? integer(options?.cacheTtl) : undefined;
  if (seconds === undefined || seconds >= CACHE_SECONDS_MIN) return seconds;
  const text = `Invalid cache_ttl of ${seconds}. Cache TTL must be at least ${CACHE_SECONDS_MIN}.`;
  throw kvError(method, 400, text);
}

export function valueType(options: KvGetOptions | undefined): string {
  return (typeof options === "string" ? options : options?.type) ?? "text";
}

export function checkBulk(count: number, type: string): void {
  const refuse = (text: string): Error => kvError("GET_BULK", 400, text);
  if (type !== "text" && type !== "json")
    throw refuse(`"${type}" is not a valid type. Use "json" or "text"`);
  if (count > BULK_KEYS_MAX) throw refuse(`You can request a maximum of ${BULK_KEYS_MAX} keys`);
  if (count < 1) throw refuse("You must request a minimum of 1 key");
}

export function pageLimit(limit: unknown): number {
  const keys = integer(limit) ?? 0;
  if (keys <= PAGE_KEYS_MAX) return keys > 0 ? keys : PAGE_KEYS_MAX;
  const text = `Invalid key_count_limit of ${keys}. Please specify an integer less than ${PAGE_KEYS_MAX}.`;
  throw kvError("GET", 400, text);
}

interface ExpiryOptions {
  readonly ttl: number | undefined;
  readonly expiration: number | undefined;
}

/** KV converts these before it validates anything else. */
export function expiryOptions(
  options: { readonly expirationTtl?: unknown; readonly expiration?: unknown } | undefined,
): ExpiryOptions {
  return { ttl: integer(options?.expirationTtl), expiration: integer(options?.expiration) };
}

/** Returns the one that applies: `expirationTtl` takes precedence. */
export function expiry(
  { ttl, expiration }: ExpiryOptions,
  nowMilliseconds: number,
): Pick<Write, "ttl" | "expiration"> {
  const now = Math.floor(nowMilliseconds / 1000);
  if (ttl !== undefined) {
    if (ttl > 0) return { ttl };
    throw kvError(
      "PUT",
      400,
      `Invalid expiration_ttl of ${ttl}. Please specify integer greater than 0.`,
    );
  }
  if (expiration === undefined) return {};
  if (expiration > now) return { expiration };
  const advice =
    "Please specify integer greater than the current number of seconds since the UNIX epoch.";
  throw kvError("PUT", 400, `Invalid expiration of ${expiration}. ${advice}`);
}

export function metadataJson(metadata: unknown): string | undefined {
  return JSON.stringify(metadata ?? undefined);
}

export function checkMetadata(json: string | undefined): void {
  const { length } = utf8(json ?? "");
  if (length <= METADATA_BYTES_MAX) return;
  throw kvError("PUT", 413, `Metadata length of ${length} exceeds limit of ${METADATA_BYTES_MAX}.`);
}

export function checkValueLength(length: number): void {
  if (length <= VALUE_BYTES_MAX) return;
  throw kvError("PUT", 413, `Value length of ${length} exceeds limit of ${VALUE_BYTES_MAX}.`);
}

/** Converts an option as the runtime does for a 32-bit integer. */
function integer(value: unknown): number | undefined {
  if (value === undefined) return undefined;
  const number = Number(value);
  if (!Number.isFinite(number)) return 0;
  if (number <= INT32_MAX && number >= -INT32_MAX - 1) return Math.trunc(number);
  throw new TypeError(
    `Value out of range. Must be between ${-INT32_MAX - 1} and ${INT32_MAX} (inclusive).`,
  );
}
