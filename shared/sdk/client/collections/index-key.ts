/**
 * The encoding of index keys as text whose byte order is the order of the values. It is text, so
 * that a token can name a prefix of it and the console can show it. Each part of a tuple starts with
 * a letter for its type, and ends with a slash:
 *
 *   null            a/
 *   false, true     b0/  b1/
 *   -Infinity       m!/
 *   -42             m49757~/     499 - exponent, then the nines' complement of the digits
 *   0               o/
 *   42 = 0.42e2     p50242/      500 + exponent, then the digits; a bigint is encoded alike
 *   Infinity        p~/
 *   "a b"           sa!20b!/     characters up to "!" are escaped, so the end sorts before all
 *   bytes 00 ff     x00ff/
 *
 * A date is encoded as its ISO string, which is what JSON turns it into. So a query by `Date` finds
 * records of either codec. "#" and the record's ID follow the last part; "#" sorts before all types,
 * so a tuple sorts before those that extend it.
 */
import { assert } from "../../../base/assert.ts";
import { hexOf, compareBytes, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { invalid, kindOf, refuse } from "../../../api/arguments.ts";
import type { RangeSelector } from "../data/cursor.ts";

/** A value that an index can sort. In a tuple, undefined counts as null. */
export type IndexPart = string | number | bigint | boolean | Date | Bytes | null;

/** What an index sorts by: one value, or a tuple that sorts by its first part, then its second. */
export type IndexKey = IndexPart | readonly (IndexPart | undefined)[];

/**
 * Selects index keys. `equals` fixes the leading parts of a tuple, and the other fields apply to the
 * part that follows them. A bound selects only parts of its own type, and null unless a lower bound
 * excludes it.
 */
export interface IndexRange {
  /** The whole key, or the leading parts of a tuple. */
  readonly equals?: IndexKey;
  /** Greater than this. */
  readonly gt?: IndexKey | undefined;
  /** Greater than or equal to this. */
  readonly gte?: IndexKey | undefined;
  /** Less than this. */
  readonly lt?: IndexKey | undefined;
  /** Less than or equal to this. */
  readonly lte?: IndexKey | undefined;
  /** A string that starts with this. */
  readonly startsWith?: string | undefined;
}

export const RANGE_FIELDS = ["equals", "gt", "gte", "lt", "lte", "startsWith"] as const;

/** Separates an encoded key from the record's ID. */
export const ID_MARK = "#";

/** The characters and bytes of a key's parts. Its encoding may be three times as long, and is copied often. */
const KEY_LENGTH_MAX = 64 * 1024;

const NULL = "a/";
/** The first letters of booleans, numbers, strings and bytes. */
const TYPE_LETTERS: readonly Span[] = [
  { from: "b", to: "c" },
  { from: "m", to: "q" },
  { from: "s", to: "t" },
  { from: "x", to: "y" },
];
/** Every encoded key begins within one of these, and none of a collection's own names does, such as "records/". */
export const KEY_SPANS: readonly Span[] = [
  { from: ID_MARK, to: "b2" },
  { from: "m!", to: "m:" },
  { from: "o/", to: "q" },
  { from: "s", to: "t" },
  { from: "x", to: "y" },
];
const PART = /^(?:s(?:[^!]|![\da-f])*!|[ao]|b[01]|[mp][\d!~]+|x[\da-f]*)\//;
/** A number's decimal exponent is stored in three digits, with this added. */
const EXPONENT_BIAS = 500;
/** A `Date` lies at most this many milliseconds before 1970. */
const DATE_MILLISECONDS_MAX = 8.64e15;

/** `name` says in errors whose key it is. */
export function encodeKey(key: IndexKey, name: string): string {
  if (keyLengthOf(key) > KEY_LENGTH_MAX) {
    throw invalid(`${name} has over ${KEY_LENGTH_MAX} characters: index its start, or a hash`);
  }
  return encodeParts(key, name);
}

/**
 * Encodes a record's key in the index with this prefix. Release 0.3.0 had no limit on a key's length, so a
 * longer key is accepted if it is among the record's `listed` entries.
 */
export function encodeRecordKey(key: IndexKey, prefix: string, listed: readonly string[]): string {
  const name = "an index key";
  const length = keyLengthOf(key);
  if (length > KEY_LENGTH_MAX && listed.some((entry) => entry.length > length)) {
    const encoded = encodeParts(key, name);
    const start = prefix + encoded + ID_MARK;
    if (listed.some((entry) => entry.startsWith(start))) return encoded;
  }
  return encodeKey(key, name);
}

function partsOf(key: IndexKey): readonly unknown[] {
  return Array.isArray(key) ? key : [key];
}

function encodeParts(key: IndexKey, name: string): string {
  return Array.from(partsOf(key), (part) => encodePart(part ?? null, name)).join("");
}

function keyLengthOf(key: IndexKey): number {
  return partsOf(key).reduce((sum: number, part) => sum + lengthOf(part), 0);
}

function lengthOf(part: unknown): number {
  const hasLength = typeof part === "string" || kindOf(part) === "Uint8Array";
  return hasLength ? (part as string | Bytes).length : 1;
}

function encodePart(part: unknown, name: string): string {
  if (part === null) return NULL;
  if (typeof part === "boolean") return `b${Number(part)}/`;
  if (typeof part === "string") return `${openString(part)}!/`;
  if (typeof part === "bigint" || (typeof part === "number" && !Number.isNaN(part))) {
    return `${encodeNumber(part, name)}/`;
  }
  if (kindOf(part) === "Uint8Array") return `x${hexOf(part as Bytes)}/`;
  if (kindOf(part) === "Date") return encodePart(sortableDate(part as Date, name), name);
  return refuse(name, "a string, number, boolean, date, bytes or null, or a flat array", part);
}

/** Encodes a string without its end, which makes it a prefix of all strings that start with it. */
function openString(text: string): string {
  const escape = (character: string): string =>
    `!${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return `s${text.replace(/[^"-\uffff]/g, escape)}`;
}

function encodeNumber(value: number | bigint, name: string): string {
  if (value === Infinity) return "p~";
  if (value === -Infinity) return "m!";
  const [mantissa = "", power = "0"] = String(value).replace(/^-/, "").split("e");
  const [whole = "", fraction = ""] = mantissa.split(".");
  const significant = (whole + fraction).replace(/^0+/, "");
  if (significant === "") return "o";
  const exponent = significant.length - fraction.length + Number(power);
  if (exponent >= EXPONENT_BIAS) throw invalid(`${name} has ${EXPONENT_BIAS} digits or more`);
  assert(EXPONENT_BIAS + exponent >= 100, "the exponent of the smallest number has three digits");
  const digits = `${EXPONENT_BIAS + exponent}${significant.replace(/0+$/, "")}`;
  if (value > 0) return `p${digits}`;
  const complement = digits.replace(/\d/g, (digit) => `${9 - Number(digit)}`);
  return `m${complement}~`;
}

/** ISO strings sort by time only for the years 0 to 9999. The others have a sign. */
function sortableDate(date: Date, name: string): string {
  if (Number.isNaN(date.getTime())) throw invalid(`${name} is an invalid Date`);
  const iso = date.toISOString();
  if (iso.startsWith("+")) return `:${iso}`;
  if (!iso.startsWith("-")) return iso;
  return `-${String(date.getTime() + DATE_MILLISECONDS_MAX).padStart(16, "0")}`;
}

/** Splits what follows an index's prefix into the encoded parts and the rest. */
function split(text: string): { readonly parts: readonly string[]; readonly rest: string } {
  const parts: string[] = [];
  let rest = text;
  for (let found = PART.exec(rest); found !== null; found = PART.exec(rest)) {
    parts.push(found[0]);
    rest = rest.slice(found[0].length);
  }
  return { parts, rest };
}

/** Returns the ID that follows an encoded key; undefined if the text has another form. */
export function idAfterKey(text: string): string | undefined {
  const { rest } = split(text);
  return rest.startsWith(ID_MARK) ? rest.slice(ID_MARK.length) : undefined;
}

export function hasNull(encoded: string): boolean {
  return split(encoded).parts.includes(NULL);
}

/** The half-open range [from, to) of keys. */
export interface Span {
  readonly from: string;
  readonly to: string;
}

export interface Selection {
  readonly range: RangeSelector;
  /** The part of the range that is not selected: other types, which sort between null and the bound's. */
  readonly gap?: Span | undefined;
}

/** Returns the keys below `prefix` that `range` selects. */
export function boundsOf(prefix: string, range: IndexRange): Selection {
  const { equals, gt, gte, lt, lte, startsWith } = range;
  // A variable that was never set must not select everybody's records, or nobody's.
  if ("equals" in range && [equals].flat().includes(undefined)) {
    throw invalid(
      "equals is or contains undefined: omit it, or pass a value. null matches a missing part of a tuple, but an index of one field leaves out the records that lack it",
    );
  }
  const base = prefix + (equals === undefined ? "" : encodeKey(equals, "equals"));
  checkAtMostOne({ gt, gte, startsWith });
  checkAtMostOne({ lt, lte, startsWith });
  if (startsWith !== undefined) {
    if (typeof startsWith !== "string") refuse("startsWith", "a string", startsWith);
    return { range: { prefix: base + openString(startsWith) } };
  }
  const before = (key: IndexKey, name: string): string => base + encodeKey(key, name);
  // "~" sorts after every type's letter.
  const after = (key: IndexKey, name: string): string => `${before(key, name)}~`;
  let from = base;
  let to = `${base}~`;
  if (gte !== undefined) from = before(gte, "gte");
  if (gt !== undefined) from = after(gt, "gt");
  if (lte !== undefined) to = after(lte, "lte");
  if (lt !== undefined) to = before(lt, "lt");
  const selection = withinType(base, { from, to });
  if (compareBytes(utf8(selection.range.from), utf8(selection.range.to)) < 0) return selection;
  // A member refuses to watch an empty range, so a live query gets one that can hold no entry.
  return { range: { from: `${base}~`, to: `${base}~~` } };
}

function checkAtMostOne(bounds: Readonly<Record<string, unknown>>): void {
  const given = Object.keys(bounds).filter((name) => bounds[name] !== undefined);
  if (given.length > 1) throw invalid(`${given.join(" and ")} exclude each other`);
}

/** Narrows a span to the type of its bounds. Bounds of two types select nothing. */
function withinType(base: string, { from, to }: Span): { range: Span; gap?: Span } {
  assert(from.startsWith(base) && to.startsWith(base), "both bounds extend the fixed parts");
  const lower = typeSpanOf(base, from);
  const upper = typeSpanOf(base, to);
  if (lower === undefined) {
    if (upper === undefined) return { range: { from, to } };
    const includesNull = from < `${base}${NULL}~`;
    if (!includesNull) return { range: { from: upper.from, to } };
    return { range: { from, to }, gap: { from: `${base}b`, to: upper.from } };
  }
  if (upper === undefined) {
    // An open end stops with the type. An upper bound of null lies before it, and selects nothing.
    const end = to < lower.to ? to : lower.to;
    return { range: { from, to: end } };
  }
  const isOneType = lower.from === upper.from;
  return { range: { from, to: isOneType ? to : from } };
}

/** Returns all keys of a bound's type; undefined for null, and for an open end. */
function typeSpanOf(base: string, bound: string): Span | undefined {
  const letter = bound.charAt(base.length);
  const type = TYPE_LETTERS.find(({ from, to }) => letter >= from && letter < to);
  if (type === undefined) return undefined;
  return { from: base + type.from, to: base + type.to };
}
