/**
 * Parses the JSON gateway's messages as strictly as etcd does. Duplicate fields, bytes that aren't
 * base64, and quoted numbers that aren't valid JSON numbers are rejected. `fromJson` alone would
 * keep the last of two fields, ignore blanks in bytes, and parse numbers as JavaScript does,
 * accepting `" 1"` and `"0x1"` but not `"1e1"`.
 */
import { create, fromJson, fromJsonString, ScalarType } from "@bufbuild/protobuf";
import type { DescField, DescMessage, JsonValue, MessageShape } from "@bufbuild/protobuf";
import { base64Encode } from "@bufbuild/protobuf/wire";
import { EmptySchema } from "@bufbuild/protobuf/wkt";
import { utf8 } from "../base/bytes.ts";
import { parseExactJson } from "../base/exact-json.ts";
import { LIMITS } from "../base/limits.ts";
import { messageOf } from "../base/message-of.ts";
import { RpcError } from "./errors.ts";

/** Unknown fields are ignored, because a newer client may send them. */
const READ_OPTIONS = { ignoreUnknownFields: true, recursionLimit: LIMITS.messageDepthMax };
/** How many characters of a rejected value an error quotes. */
const SHOWN_LENGTH = 40;

/** Parses a message; empty text is the empty message. Throws an `Error` that says what is wrong. */
export function messageFromJson<Schema extends DescMessage>(
  schema: Schema,
  text: string,
): MessageShape<Schema> {
  if (text.trim() === "") return create(schema);
  const json = parseExactJson(text) as JsonValue;
  refuseDuplicates(text);
  readScalars(schema, json, 0);
  return fromJson(schema, json, READ_OPTIONS);
}

/** Parses a client's request. Throws an `RpcError` that says what is wrong. */
export function requestFromJson<Schema extends DescMessage>(
  schema: Schema,
  text: string,
): MessageShape<Schema> {
  try {
    return messageFromJson(schema, text);
  } catch (cause) {
    throw new RpcError("invalidArgument", `malformed request: ${messageOf(cause)}`, {
      code: "invalidArgument",
      cause,
    });
  }
}

/**
 * Throws if the JSON object `text`, or one nested in it, has a duplicate field. The library's own
 * text parser detects them too, but rounds large integers.
 */
export function refuseDuplicates(text: string): void {
  try {
    fromJsonString(EmptySchema, text, READ_OPTIONS);
  } catch (cause) {
    const name = /duplicate object key (".*")$/s.exec(String(cause))?.[1];
    throw name === undefined ? cause : new Error(`the field ${name} comes twice`, { cause });
  }
}

/**
 * Validates bytes fields, and normalizes integers for `fromJson`. All other errors, including
 * excessive depth, are left to `fromJson`.
 */
function readScalars(schema: DescMessage, json: JsonValue, depth: number): void {
  if (json === null || typeof json !== "object" || Array.isArray(json)) return;
  if (depth >= LIMITS.messageDepthMax) return;
  for (const field of schema.fields) {
    const name = json[field.jsonName] === undefined ? field.name : field.jsonName;
    const value = json[name];
    if (value === undefined || value === null) continue;
    if (field.message !== undefined) {
      for (const each of listOf(value)) readScalars(field.message, each, depth + 1);
    } else if (holds(field, BYTES)) {
      for (const each of listOf(value)) if (typeof each === "string") checkBase64(field.name, each);
    } else if (typeof value === "string" && holds(field, WHOLE_NUMBERS)) {
      json[name] = wholeNumberOf(field.name, value);
    }
  }
}

function listOf(value: JsonValue): readonly JsonValue[] {
  return Array.isArray(value) ? value : [value];
}

const BYTES = [ScalarType.BYTES];
/** The integer types that etcd's messages use. */
const WHOLE_NUMBERS = [ScalarType.INT32, ScalarType.INT64, ScalarType.UINT32, ScalarType.UINT64];

function holds(field: DescField, types: readonly ScalarType[]): boolean {
  return field.fieldKind === "scalar" && types.includes(field.scalar);
}

const JSON_NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:e([+-]?\d+))?$/i;
/** No integer in a message has more digits than this. */
const DIGITS_MAX = 20;
/** Converting a number takes more than linear time in its length. */
const NUMBER_LENGTH_MAX = 1000;

/** Returns the digits of a JSON number, which may have a fraction and an exponent: `1.5e1` is 15. */
function wholeNumberOf(name: string, text: string): string {
  const [, sign = "", whole, fraction = "", exponent = "0"] = JSON_NUMBER.exec(text) ?? [];
  if (whole === undefined) {
    throw new Error(`${name} must be a number, but is ${JSON.stringify(shortened(text))}`);
  }
  if (text.length > NUMBER_LENGTH_MAX) throw new Error(`${name} is too long: ${shortened(text)}`);
  const zeros = Number(exponent) - fraction.length;
  const digits = whole + fraction;
  if (zeros >= 0) return sign + digits + "0".repeat(Math.min(zeros, DIGITS_MAX));
  // The fractional part must be zero.
  const behind = digits.slice(zeros);
  return /^0*$/.test(behind) ? sign + (digits.slice(0, zeros) || "0") : text;
}

function shortened(text: string): string {
  return text.length > SHOWN_LENGTH ? `${text.slice(0, SHOWN_LENGTH)}...` : text;
}

function checkBase64(name: string, text: string): void {
  if (isBase64(text)) return;
  const hint = text.length > SHOWN_LENGTH ? "" : `; as base64 it is "${base64Encode(utf8(text))}"`;
  throw new Error(`${name} must be base64, but is ${JSON.stringify(shortened(text))}${hint}`);
}

/** Accepts either alphabet, with full padding or none. Line breaks are ignored. */
function isBase64(text: string): boolean {
  const plain = text.replaceAll(/[\r\n]/g, "");
  const digits = plain.replace(/={1,2}$/, "");
  if (/[^A-Za-z0-9+/]/.test(digits) && /[^A-Za-z0-9_-]/.test(digits)) return false;
  return plain.length === digits.length ? digits.length % 4 !== 1 : plain.length % 4 === 0;
}
