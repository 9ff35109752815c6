/**
 * Lists keys as a tree, one page at a time. The store has no folders: a folder is a common prefix
 * up to the separator. After seeing a folder, the listing skips all its keys, so a million keys in
 * it cost no more than one. Only reading a folder's own keys finds the folders between them, so a
 * page has thousands of names.
 */
import type { ReadKeys } from "../../../app-health/key-reader.ts";
import { behind } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";

export interface Child {
  readonly kind: "folder" | "key";
  /** A folder's name ends with the separator. */
  readonly name: KeyName;
}

export interface FolderPage {
  readonly children: readonly Child[];
  /** The start of the next page; undefined on the last page. */
  readonly next: KeyName | undefined;
  /** The names that were considered, if that is more than `children`. */
  readonly scanned?: number;
}

export interface PageLimits {
  readonly children: number;
  /** The most sequential calls. Each large folder takes one. */
  readonly reads: number;
  /** The most keys per call. */
  readonly keys: number;
}

const USUAL: PageLimits = { children: 20_000, reads: 40, keys: 2000 };
/** Most of a read that ends in a large folder is wasted, so reads grow only while they find children. */
const READ_KEYS = { min: 100, perChild: 8 };

/** An empty `separator` gives a flat list. `from` is the previous page's `next`. */
export async function readFolder(
  read: ReadKeys,
  folder: { readonly prefix: KeyName; readonly separator: KeyName; readonly from?: KeyName },
  limits = USUAL,
): Promise<FolderPage> {
  const { prefix, separator } = folder;
  const children: Child[] = [];
  const end = behind(prefix);
  let from = folder.from ?? prefix;
  let before = 0;
  for (let reads = 0; reads < limits.reads; reads += 1) {
    const wanted = Math.max(READ_KEYS.min, READ_KEYS.perChild * (children.length - before));
    const { names, more } = await read(from, end, Math.min(wanted, limits.keys));
    before = children.length;
    for (const name of names) {
      // This key is in a folder that is listed already.
      if (name < from) continue;
      const child = childOf(name, prefix, separator);
      const next = child.kind === "key" ? `${name}\0` : behind(child.name);
      children.push(child);
      if (next === undefined) return { children, next };
      from = next;
      if (children.length === limits.children) return { children, next };
    }
    if (!more) return { children, next: undefined };
  }
  return { children, next: from };
}

function childOf(name: KeyName, prefix: KeyName, separator: KeyName): Child {
  const at = separator === "" ? -1 : name.indexOf(separator, prefix.length);
  if (at === -1) return { kind: "key", name };
  return { kind: "folder", name: name.slice(0, at + separator.length) };
}
