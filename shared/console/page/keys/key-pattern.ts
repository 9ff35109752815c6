/**
 * The search of the Keys view: a prefix, or a pattern in which `*` matches any characters and `?`
 * one character. The store can't filter, so the page scans the names under the pattern's literal
 * start, in steps of bounded size.
 */
import type { ReadKeys } from "../../../app-health/key-reader.ts";
import type { Child, FolderPage } from "./folder-page.ts";
import { behind, typed } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";

export interface KeySearch {
  /** The start of every name that matches. */
  readonly prefix: KeyName;
  /** Whether a whole name matches. Absent if the search is a plain prefix. */
  readonly matches?: (name: KeyName) => boolean;
}

/** The wildcards are no bytes, so `\x2a` and `\x3f` match a literal `*` and `?`. */
const WILDCARDS: Readonly<Record<string, string>> = { "*": "\u0100", "?": "\u0101" };
/** One character of UTF-8, or else one byte. */
const CHARACTER = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/y;

export function parseSearch(text: string): KeySearch {
  const parts = text.split(/([*?])/);
  const prefix = typed(parts[0] ?? "");
  if (parts.length === 1) return { prefix };
  const pattern = parts.map((part, at) => (at % 2 === 1 ? WILDCARDS[part] : typed(part))).join("");
  return { prefix, matches: (name) => isMatch(pattern, name) };
}

/** It backtracks only to the last `*`, where a regular expression could take exponential time. */
function isMatch(pattern: string, name: KeyName): boolean {
  const afterCharacter = (position: number): number => {
    CHARACTER.lastIndex = position;
    CHARACTER.test(name);
    return CHARACTER.lastIndex;
  };
  let inPattern = 0;
  let inName = 0;
  let star = -1;
  let resume = 0;
  while (inName < name.length) {
    const wanted = pattern[inPattern];
    if (wanted === WILDCARDS["*"]) [star, resume] = [inPattern, inName];
    else if (wanted === WILDCARDS["?"]) inName = afterCharacter(inName);
    else if (wanted === name[inName]) inName += 1;
    else if (star === -1) return false;
    else [inPattern, inName] = [star, (resume = afterCharacter(resume))];
    inPattern += 1;
  }
  return pattern.slice(inPattern).replaceAll("\u0100", "") === "";
}

export interface ScanLimits {
  /** A step ends after the read that brings its matches to this many. */
  readonly matches: number;
  readonly reads: number;
  /** The most keys per read. */
  readonly keys: number;
}

const USUAL: ScanLimits = { matches: 1000, reads: 25, keys: 2000 };

/** Scans one step. `from` is the previous step's `next`. */
export async function readMatches(
  read: ReadKeys,
  search: Required<KeySearch> & { readonly from?: KeyName | undefined },
  limits = USUAL,
): Promise<FolderPage> {
  const children: Child[] = [];
  let next = search.from ?? search.prefix;
  let scanned = 0;
  for (let reads = 0; reads < limits.reads && children.length < limits.matches; reads += 1) {
    const { names, more } = await read(next, behind(search.prefix), limits.keys);
    scanned += names.length;
    for (const name of names) if (search.matches(name)) children.push({ kind: "key", name });
    if (!more) return { children, next: undefined, scanned };
    next = `${names.at(-1)}\0`;
  }
  return { children, next, scanned };
}
