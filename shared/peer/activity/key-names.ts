/** The names under which keys are counted. They have one character for each byte until `readable` converts them. */
import { equalBytes, fromBinaryString, prefixEnd, strictText } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { escapeControls } from "../../base/log-json.ts";

/** Longer keys are counted by their beginnings, which bounds the memory. */
export const NAME_BYTES_MAX = 128;
const SEGMENTS = /^([/:]?[^/:]+[/:])([^/:]*[/:])?/;

/** A put has no `rangeEnd`. */
export interface Touched {
  readonly key: Bytes;
  readonly rangeEnd?: Bytes;
}

export function keyName(key: Bytes): string {
  if (key.length > NAME_BYTES_MAX) return `${keyName(key.subarray(0, NAME_BYTES_MAX))}...`;
  // One call makes a flat string, where appending would keep a node for each byte.
  return String.fromCharCode.apply(undefined, key as unknown as number[]);
}

/** Names a range as `PREFIX*` or `FROM .. TO`. A caller that has named the range's key may pass that name. */
export function rangeName({ key, rangeEnd }: Touched, start: string = keyName(key)): string {
  if (rangeEnd === undefined || rangeEnd.length === 0) return start;
  const end = prefixEnd(key);
  const isPrefix = end !== undefined && equalBytes(end, rangeEnd);
  return isPrefix ? `${start}*` : `${start} .. ${keyName(rangeEnd)}`;
}

/** Returns a name's first segment, and its first two. A segment ends with a slash or a colon. */
export function prefixesOf(name: string): string[] {
  const [both, first] = SEGMENTS.exec(name) ?? [];
  if (both === undefined || first === undefined) return [];
  return both === first ? [first] : [first, both];
}

/** Returns a name as one line of text, with `\xNN` for what can't be shown. */
export function readable(name: string): string {
  const text = strictText(fromBinaryString(name));
  return text === undefined ? name.replace(/[^ -~]|\\/g, escaped) : oneLine(text);
}

export function oneLine(text: string): string {
  return escapeControls(text.replace(/[\p{Cc}\\]/gu, escaped));
}

function escaped(character: string): string {
  return `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
