/**
 * Walks all pages of a database file that LMDB has not mapped yet. LMDB trusts its pages: a bad one aborts
 * the process, hides rows, or lets a later commit overwrite rows that are in use. Rows' checksums show none
 * of that.
 *
 * The order of keys is random in the file, and a cold disk is slow at random reads. So the check takes one
 * level of all trees at a time, from the roots down, and reads that level's pages in the order of the file,
 * in large pieces. It keeps only the branches in memory, and needs no page cache.
 */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { checkDatabaseFile } from "./file-check.ts";
import {
  childOf,
  DEPTH_MAX,
  HEADER_BYTES,
  keyEndOf,
  keyOf,
  KIND,
  META,
  META_PAGES,
  metasOf,
  NO_PAGE,
  NODE,
  NODE_HEADER_BYTES,
  nodeAt,
  nodeCount,
  numberAt,
  OVERFLOW_NODE_BYTES,
  PAGE_BYTES,
  TREE_BYTES,
  treeAt,
  type TreeRecord,
} from "./page-layout.ts";

/** The most pages in one read, which is also one step. */
const PIECE_PAGES = 512;
/** The levels of pages that wait for their check. Branches are above the leaves. */
const LEVEL = { none: 0, overflow: 1, leaf: 2 } as const;
/** The last pages may have been freed before they were written. No transaction takes this many. */
const UNWRITTEN_PAGES_MAX = 2 ** 18;
const USED = 1;

type TreeKind = "free" | "main" | "rows";

interface Tree {
  readonly kind: TreeKind;
  /** The page that describes the tree. */
  readonly parent: number;
  /** The entries that its record counts, minus those that were found. */
  missing: number;
}

/** The keys that a page may hold: from `low` on, and before `high`. */
interface Span {
  readonly tree: Tree;
  readonly low?: Buffer | undefined;
  readonly high?: Buffer | undefined;
}

/** A branch. The parent of a root has no page. */
interface Parent extends Span {
  readonly page?: Buffer;
}

/** Throws `StorageDamage` unless the file's trees are well-formed. Each step yields the share that is done. */
export function* checkPages(path: string): Generator<number, void, undefined> {
  checkDatabaseFile(path);
  const descriptor = openSync(path, "r");
  try {
    yield* new PageCheck(path, descriptor).run();
  } finally {
    closeSync(descriptor);
  }
}

/** The free tree's keys are little-endian numbers. */
function sortableKey(node: Buffer, { kind }: Tree): Buffer {
  return kind === "free" ? Buffer.from(keyOf(node)).reverse() : keyOf(node);
}

function spanOfChild({ tree, page, low, high }: Parent, position: number): Span {
  if (page === undefined) return { tree };
  const isLast = position === nodeCount(page) - 1;
  return {
    tree,
    low: position === 0 ? low : sortableKey(nodeAt(page, position), tree),
    high: isLast ? high : sortableKey(nodeAt(page, position + 1), tree),
  };
}

function areInOrder(keys: readonly Buffer[], { low, high }: Span): boolean {
  return keys.every((key, position) => {
    if (position === 0 && low !== undefined && key.compare(low) < 0) return false;
    const next = keys[position + 1] ?? high;
    return next === undefined || key.compare(next) < 0;
  });
}

class PageCheck {
  readonly #path: string;
  readonly #descriptor: number;
  readonly #meta: Buffer;
  readonly #filePages: number;
  /** One byte for each page up to the last one. */
  readonly #pages: Uint8Array;
  readonly #levels: Uint8Array;
  readonly #parents: (Parent | undefined)[];
  /** A page's position in its parent. For the first overflow page of a value, it is their count. */
  readonly #positions: Uint32Array;
  readonly #trees: Tree[] = [];
  #checkedPages = 0;
  readonly #freeLists: { readonly list: Buffer; readonly page: number }[] = [];

  constructor(path: string, descriptor: number) {
    this.#path = path;
    this.#descriptor = descriptor;
    this.#filePages = Math.floor(fstatSync(descriptor).size / PAGE_BYTES);
    [this.#meta] = metasOf(this.#read(0, META_PAGES * PAGE_BYTES));
    const count = numberAt(this.#meta, META.lastPage) + 1;
    const isPlausible = count >= META_PAGES && count <= this.#filePages + UNWRITTEN_PAGES_MAX;
    this.#check(isPlausible, 0, "names an impossible last page");
    this.#check(
      this.#meta.readUInt32LE(META.freeTree) === PAGE_BYTES,
      0,
      "names another page size",
    );
    this.#pages = new Uint8Array(count);
    this.#levels = new Uint8Array(count);
    this.#parents = Array.from({ length: count });
    this.#positions = new Uint32Array(count);
  }

  *run(): Generator<number, void, undefined> {
    this.#tree(treeAt(this.#meta, META.mainTree), "main", 0);
    this.#tree(treeAt(this.#meta, META.freeTree), "free", 0);
    const buffer = Buffer.allocUnsafe(Math.min(PIECE_PAGES, this.#filePages) * PAGE_BYTES);
    for (;;) {
      const level = this.#levels.reduce((highest, each) => Math.max(highest, each));
      if (level === LEVEL.none) break;
      yield* this.#sweep(level, buffer);
    }
    for (const { missing, parent } of this.#trees) {
      this.#check(missing === 0, parent, "counts other rows than its tree has");
    }
    for (const { list, page } of this.#freeLists) this.#freeList(list, page);
  }

  /** Checks the waiting pages of one level. */
  *#sweep(level: number, buffer: Buffer): Generator<number, void, undefined> {
    const levels = this.#levels;
    for (let first = levels.indexOf(level); first >= 0; first = levels.indexOf(level, first)) {
      const last = levels.lastIndexOf(level, first + PIECE_PAGES - 1);
      const piece = this.#readPiece(first, last, buffer);
      for (let number = first; number <= last; number += 1) {
        if (levels[number] !== level) continue;
        levels[number] = LEVEL.none;
        const start = (number - first) * PAGE_BYTES;
        const page = piece?.subarray(start, start + PAGE_BYTES) ?? this.#read(number, PAGE_BYTES);
        if (level === LEVEL.overflow) this.#overflowPage(page, number);
        else this.#page(page, number, level);
      }
      yield this.#checkedPages / this.#filePages;
    }
  }

  #tree({ flags, depth, entries, root }: TreeRecord, kind: TreeKind, parent: number): void {
    // The free tree's flags are those of the environment.
    const hasFlags = kind !== "free" && flags !== 0;
    const hasDepth = depth <= DEPTH_MAX && (depth > 0 || root === NO_PAGE);
    this.#check(hasDepth && !hasFlags, parent, "describes a malformed tree");
    const tree: Tree = { kind, parent, missing: entries };
    this.#trees.push(tree);
    if (root !== NO_PAGE)
      this.#enqueue(root, { parent: { tree }, position: 0, level: LEVEL.leaf + depth - 1 });
  }

  #enqueue(number: number, at: { parent: Parent; position: number; level: number }): void {
    this.#claim(number, 1);
    this.#levels[number] = at.level;
    this.#parents[number] = at.parent;
    this.#positions[number] = at.position;
  }

  #page(page: Buffer, number: number, level: number): void {
    this.#checkedPages += 1;
    const span = spanOfChild(this.#parents[number] as Parent, this.#positions[number] as number);
    // The next read overwrites the page, and a branch is needed until its children are checked.
    const branch = level > LEVEL.leaf ? { ...span, page: Buffer.from(page) } : undefined;
    this.#header(page, number, branch === undefined ? KIND.leaf : KIND.branch);
    const lower = page.readUInt16LE(20);
    const upper = page.readUInt16LE(22);
    const body = page.subarray(HEADER_BYTES);
    this.#check(
      lower > 0 && lower % 2 === 0 && lower <= upper && upper <= body.length,
      number,
      "is malformed",
    );
    let nodeBytes = 0;
    const keys: Buffer[] = [];
    for (let position = 0; position < nodeCount(page); position += 1) {
      const offset = body.readUInt16LE(2 * position);
      this.#check(
        offset >= upper && offset + NODE_HEADER_BYTES <= body.length,
        number,
        "has a stray node",
      );
      const node = body.subarray(offset);
      // The first key of a branch has no meaning.
      if (branch === undefined || position > 0) keys.push(sortableKey(node, span.tree));
      let length = keyEndOf(node);
      if (branch === undefined) length += this.#value(node, length, span.tree, number);
      else this.#enqueue(childOf(node), { parent: branch, position, level: level - 1 });
      nodeBytes += length + (length % 2);
    }
    this.#check(upper + nodeBytes === body.length, number, "has nodes of wrong lengths");
    this.#check(areInOrder(keys, span), number, "has a key out of order");
  }

  /** Checks the value of a leaf's node, and returns the bytes that it takes in the page. */
  #value(node: Buffer, start: number, tree: Tree, page: number): number {
    tree.missing -= 1;
    const length = node.readUInt32LE(0);
    const flags = node.readUInt16LE(4);
    const stored = flags === NODE.overflow ? OVERFLOW_NODE_BYTES : length;
    const isExpected =
      tree.kind === "main" ? flags === NODE.tree && length === TREE_BYTES : flags <= NODE.overflow;
    this.#check(isExpected && start + stored <= node.length, page, "has a malformed node");
    if (tree.kind === "rows" && flags === NODE.plain) return stored;
    const value = node.subarray(start, start + stored);
    if (flags === NODE.tree) this.#tree(treeAt(value, 0), "rows", page);
    if (flags === NODE.overflow) this.#enqueueOverflow(value, length);
    if (tree.kind !== "free") return stored;
    const list =
      flags === NODE.overflow
        ? this.#read(numberAt(value, 0), HEADER_BYTES + length).subarray(HEADER_BYTES)
        : Buffer.from(value);
    this.#freeLists.push({ list, page });
    return stored;
  }

  #enqueueOverflow(pointer: Buffer, length: number): void {
    const first = numberAt(pointer, 0);
    const count = numberAt(pointer, 16);
    this.#check(count * PAGE_BYTES >= HEADER_BYTES + length, first, "is too short for its value");
    this.#claim(first, count);
    this.#levels[first] = LEVEL.overflow;
    this.#positions[first] = count;
  }

  /** Checks only the header, because rows have checksums of their own. */
  #overflowPage(page: Buffer, number: number): void {
    const count = this.#positions[number] as number;
    this.#checkedPages += count;
    this.#header(page, number, KIND.overflow);
    this.#check(page.readUInt32LE(20) === count, number, "has a wrong length");
  }

  /** A list has a count, and then page numbers. -n before a number makes it n pages, and 0 is a gap. */
  #freeList(list: Buffer, page: number): void {
    const count = list.length < 8 ? -1 : numberAt(list, 0);
    this.#check(count >= 0 && 8 * (count + 1) <= list.length, page, "has a malformed free list");
    let run = 1;
    for (let place = 1; place <= count; place += 1) {
      const entry = numberAt(list, 8 * place);
      if (entry > 0) {
        const isInFile = entry >= META_PAGES && entry + run <= this.#pages.length;
        const isUsed = this.#pages.subarray(entry, entry + run).includes(USED);
        this.#check(isInFile && !isUsed, page, "lists a page as free that isn't");
      }
      run = entry < 0 ? -entry : 1;
    }
  }

  #header(page: Buffer, number: number, kind: number): void {
    const isRight = numberAt(page, 0) === number && page.readUInt8(18) === kind;
    // LMDB would take a page of a later transaction for its own copy, and write to the read-only map.
    const isPast = page.readBigUInt64LE(8) <= this.#meta.readBigUInt64LE(META.transaction);
    this.#check(isRight && isPast, number, "has a wrong header");
  }

  /** No page belongs to two parents, which also bounds the walk. */
  #claim(first: number, count: number): void {
    const end = first + count;
    const isInFile = first >= META_PAGES && end <= Math.min(this.#pages.length, this.#filePages);
    this.#check(isInFile, first, "is in use, yet outside the file");
    this.#check(!this.#pages.subarray(first, end).includes(USED), first, "is used twice");
    this.#pages.fill(USED, first, end);
  }

  /** Returns undefined for a piece with a bad sector, which may be in a page that the check doesn't need. */
  #readPiece(first: number, last: number, buffer: Buffer): Buffer | undefined {
    try {
      return this.#read(first, (last + 1 - first) * PAGE_BYTES, buffer);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EIO") return undefined;
      throw error;
    }
  }

  #read(page: number, length: number, bytes: Buffer = Buffer.allocUnsafe(length)): Buffer {
    const count = readSync(this.#descriptor, bytes, 0, length, page * PAGE_BYTES);
    this.#check(count === length, page, "is cut short");
    return bytes;
  }

  #check(condition: boolean, page: number, what: string): void {
    if (!condition) throw new StorageDamage(`${this.#path} is damaged: page ${page} ${what}`);
  }
}
