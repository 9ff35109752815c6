/**
 * Keys as names, for tools that browse. A key is arbitrary bytes, so it is held as a string with one
 * character per byte. Such strings compare, match prefixes and split as the store's keys do, and
 * can index a map. Users read and type another form, with UTF-8 as text and everything else
 * escaped.
 */
import { fromBinaryString, strictText, toBinaryString, utf8 } from "./bytes.ts";
import type { Bytes } from "./bytes.ts";

/** One character for each byte, from \0 to \xff. */
export type KeyName = string;

export const nameOf: (bytes: Bytes) => KeyName = toBinaryString;
export const bytesOf: (name: KeyName) => Bytes = fromBinaryString;

/** Returns the first name after all that start with `prefix`, or undefined if there is none. */
export function behind(prefix: KeyName): KeyName | undefined {
  const last = prefix.replace(/\xff+$/, "");
  if (last === "") return undefined;
  return last.slice(0, -1) + String.fromCharCode(last.charCodeAt(last.length - 1) + 1);
}

/** Returns the folders that contain a name, outermost first, each ending with the separator. */
export function foldersOf(name: KeyName, separator: KeyName): readonly KeyName[] {
  if (separator === "") return [];
  const parts = name.split(separator).slice(0, -1);
  return parts.map((_, depth) => parts.slice(0, depth + 1).join(separator) + separator);
}

/** Invisible and bidirectional control characters could make one key look like another. */
const UNSEEN = /[\p{Cc}\p{Cf}\p{Co}\p{Cn}\p{Zl}\p{Zp}]/gu;

/** Formats a name for display: `\xff` for a byte that isn't readable text, and `\\` for a backslash. */
export function shown(name: KeyName): string {
  let text = "";
  // This matches whole UTF-8 sequences, or else single bytes.
  for (const [part] of name.matchAll(
    /[\0-\x7f]+|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g,
  )) {
    text += decoded(part)?.replaceAll("\\", "\\\\").replace(UNSEEN, escaped) ?? hexadecimal(part);
  }
  return text;
}

/** Returns undefined unless the name is UTF-8. */
export function decoded(part: KeyName): string | undefined {
  return strictText(bytesOf(part));
}

function escaped(character: string): string {
  return hexadecimal(nameOf(utf8(character)));
}

export function hexadecimal(bytes: KeyName): string {
  return bytes.replace(/[^]/g, (byte) => {
    return `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  });
}
