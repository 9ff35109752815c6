/** Parses the JSON of records without a silent loss, and unwraps the values of MongoDB's exports. */
import { kindOf } from "../../../shared/api/arguments.ts";
import { isRounded } from "./exact-numbers.ts";

/** A string, with a colon if it is a field's name; a number; or a brace. */
const TOKEN = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|-?\d[\d.e+-]*|[{}]/gi;

/**
 * `JSON.parse` keeps only the last of two fields with one name, and rounds numbers. This refuses the former, keeps
 * a long integer as text, and reports other rounding. Throws `SyntaxError`.
 *
 * If `isFromJavaScript` accepts the value, a long integer stays a number if that number prints with the same digits.
 */
export function parseLossless(
  text: string,
  note: (text: string) => void,
  isFromJavaScript?: (value: unknown) => boolean,
): unknown {
  const parsed: unknown = JSON.parse(text);
  const keepsNumbers = isFromJavaScript?.(parsed) ?? false;
  /** The names in each object that is open. */
  const open: Set<string>[] = [];
  const exact = text.replace(TOKEN, (token, string?: string, colon?: string) => {
    if (token === "{") open.push(new Set());
    else if (token === "}") open.pop();
    else if (keepsNumbers && String(Number(token)) === token) return token;
    else if (string === undefined) return exactNumber(token, note);
    else if (colon !== undefined) {
      const name = JSON.parse(string) as string;
      if (open.at(-1)?.has(name)) throw new SyntaxError(`an object has ${string} twice`);
      open.at(-1)?.add(name);
    }
    return token;
  });
  return exact.length === text.length ? parsed : JSON.parse(exact);
}

function exactNumber(token: string, note: (text: string) => void): string {
  if (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token))) {
    note("Whole numbers beyond 2^53 are read as text, which keeps their digits.");
    return `"${token}"`;
  }
  if (!Number.isFinite(Number(token))) throw new SyntaxError(`${token} is too large for a number`);
  if (isRounded(token))
    note("Warning: numbers are rounded. Put them in quotes to keep all digits.");
  return token;
}

/** Replaces the wrappers of MongoDB's Extended JSON by text and numbers. Other wrappers stay objects. */
export function fromMongo(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(fromMongo);
  if (kindOf(value) !== "Object") return value;
  const fields = Object.entries(value as object).map(
    ([name, field]) => [name, fromMongo(field)] as const,
  );
  const [name, inner] = (fields.length === 1 ? fields[0] : undefined) ?? [];
  switch (name) {
    case "$oid":
    case "$numberDecimal":
      return inner;
    case "$date":
      return typeof inner === "number" ? (new Date(inner).toJSON() ?? inner) : inner;
    case "$numberInt":
    case "$numberLong":
      return Number.isSafeInteger(Number(inner)) ? Number(inner) : inner;
    case "$numberDouble":
      return Number.isFinite(Number(inner)) ? Number(inner) : inner;
    default:
      return Object.fromEntries(fields);
  }
}
