/**
 * The special keys of quotas per prefix. Because they are keys, every protocol carries them, and
 * snapshots, backups and mirrors keep the limits.
 *
 *     \0quorate/quotas/PREFIX   {"bytesMax":1000,"keysMax":10}   an ordinary key that sets the limits
 *     \0quorate/usage/PREFIX    the same, with "bytes" and "keys"   computed for a plain range request
 *
 * Either limit may be absent. The usage is absent while the existing keys are being counted.
 */
import { type Bytes, prefixEnd, textOf, utf8 } from "../base/bytes.ts";
import { type KeyRange, RESERVED } from "../base/key-value.ts";

export const QUOTAS = "\0quorate/quotas/";
export const USAGE = "\0quorate/usage/";
const USAGE_END = "\0quorate/usage0";

/** Each write looks its key up once for every length that some quota's prefix has. */
export const QUOTA_PREFIX_BYTES_MAX = 256;
/** Every member holds all quotas in memory, and lists them in one response. */
export const QUOTAS_MAX = 10_000;
const LIMITS_BYTES_MAX = 200;

/** The limits of the keys that start with a prefix. */
export interface QuotaLimits {
  /** The most bytes of their keys and values. History doesn't count. */
  readonly bytesMax?: number | undefined;
  /** The most keys. */
  readonly keysMax?: number | undefined;
}

/** The current keys that start with a prefix. */
export interface QuotaUsage {
  /** The total of keys and values. */
  readonly bytes: number;
  readonly keys: number;
}

/** Returns the rest of a key that starts with the ASCII text, and undefined for any other key. */
export function after(text: string, key: Bytes): Bytes | undefined {
  for (let position = 0; position < text.length; position += 1) {
    if (key[position] !== text.charCodeAt(position)) return undefined;
  }
  return key.subarray(text.length);
}

/** Whether the key is one of Quorate's own, which count towards no quota. */
export function isReserved(key: Bytes): boolean {
  return after(RESERVED, key) !== undefined;
}

/** Returns why a quota can't have this prefix, if it can't. */
export function prefixFault(prefix: Bytes): string | undefined {
  if (prefix.length === 0) return "a quota needs a prefix: the whole store has a quota of its own";
  if (prefix.length > QUOTA_PREFIX_BYTES_MAX) {
    return `a quota's prefix has at most ${QUOTA_PREFIX_BYTES_MAX} bytes`;
  }
  const coversOwn = after(RESERVED.slice(0, prefix.length), prefix) !== undefined;
  return coversOwn ? "a quota can't cover Quorate's own keys" : undefined;
}

/** Returns the limits, or why the value holds none. */
export function decodeLimits(value: Bytes): QuotaLimits | string {
  const fault = `a quota's value is JSON such as {"bytesMax":1000000,"keysMax":1000}, with whole numbers from 0 on`;
  if (value.length > LIMITS_BYTES_MAX) return fault;
  let limits: unknown;
  try {
    limits = JSON.parse(textOf(value));
  } catch {
    return fault;
  }
  if (typeof limits !== "object" || limits === null || Array.isArray(limits)) return fault;
  const isLimit = ([name, limit]: [string, unknown]): boolean =>
    (name === "bytesMax" || name === "keysMax") &&
    Number.isSafeInteger(limit) &&
    Number(limit) >= 0;
  return Object.entries(limits).every(isLimit) ? limits : fault;
}

export function encodeQuota(quota: QuotaLimits & Partial<QuotaUsage>): Bytes {
  const { bytesMax, keysMax, bytes, keys } = quota;
  return utf8(JSON.stringify({ bytesMax, keysMax, bytes, keys }));
}

/** Whether a range request lies wholly among the usage keys, which only members can compute. */
export function readsUsage({ key, rangeEnd }: KeyRange): boolean {
  if (after(USAGE, key) === undefined) return false;
  if (rangeEnd.length === 0 || after(USAGE, rangeEnd) !== undefined) return true;
  return after(USAGE_END, rangeEnd)?.length === 0;
}

/** Returns the range that a reader needs permission for. Who may read a prefix may read its usage. */
export function rangeToAuthorize(range: KeyRange): KeyRange {
  if (!readsUsage(range)) return range;
  const first = range.key.subarray(USAGE.length);
  const end = range.rangeEnd.length === 0 ? prefixEnd(first) : after(USAGE, range.rangeEnd);
  const orZero = (bound: Bytes | undefined): Bytes => (bound?.length ? bound : Uint8Array.of(0));
  return { key: orZero(first), rangeEnd: orZero(end) };
}
