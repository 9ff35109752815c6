/**
 * Walks all pages of a database file that LMDB has not mapped yet. LMDB trusts its pages: a bad one aborts
 * the process, hides rows, or lets a later commit overwrite rows that are in use. Rows' checksums show none
 * of that. `file-check.ts` describes the meta pages. The others are, in little-endian:
 *
 *     page    0 own number (8), 8 transaction (8), 18 kind (2), 20 and 22 the bounds of its free space
 *             (2 each), 24 the offsets of its nodes (2 each). Bounds and offsets count from 24.
 *     node    0 the value's length (4), 4 flags (2), 6 the key's length (2), 8 the key, and the value.
 *             In a branch, the first 6 bytes are a child's page number.
 *     tree    4 flags (2), 6 depth (2), 32 entries (8), 40 root page (8)
 *
 * The main tree's values are the other trees. A large value is in overflow pages, and its node has their
 * first number, a transaction and their count (8 each).
 */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { checkDatabaseFile } from "./file-check.ts";

const PAGE_BYTES = 4096;
const HEADER_BYTES = 24;
const NODE_HEADER_BYTES = 8;
const TREE_BYTES = 48;
const OVERFLOW_NODE_BYTES = 24;
const META_PAGES = 2;
const META = { freeTree: 48, mainTree: 96, lastPage: 144, transaction: 152 } as const;
const KIND = { branch: 1, leaf: 2, overflow: 4 } as const;
const NODE = { plain: 0, overflow: 1, tree: 2 } as const;
/** LMDB's own limit. */
const DEPTH_MAX = 32;
/** The last pages may have been freed before they were written. No transaction takes this many. */
const UNWRITTEN_PAGES_MAX = 2 ** 18;
const USED = 1;

type TreeKind = "free" | "main" | "rows";

/** The walk through one tree, in the order of its keys. */
interface Walk {
  readonly kind: TreeKind;
  entries: number;
  lastKey: Buffer | undefined;
  /** A key of a branch may equal the next key of a leaf. */
  isAfterBranchKey: boolean;
}

/** Throws `StorageDamage` unless the file's trees are well-formed. */
export function checkPages(path: string): void {
  checkDatabaseFile(path);
  const descriptor = openSync(path, "r");
  try {
    if (fstatSync(descriptor).size > 0) new PageCheck(path, descriptor).run();
  } finally {
    closeSync(descriptor);
  }
}

function numberAt(bytes: Buffer, offset: number): number {
  return Number(bytes.readBigInt64LE(offset));
}

class PageCheck {
  readonly #path: string;
  readonly #descriptor: number;
  readonly #meta: Buffer;
  readonly #filePages: number;
  /** One byte for each page up to the last one. */
  readonly #pages: Uint8Array;
  readonly #freeLists: { readonly list: Buffer; readonly page: number }[] = [];

  constructor(path: string, descriptor: number) {
    this.#path = path;
    this.#descriptor = descriptor;
    this.#filePages = Math.floor(fstatSync(descriptor).size / PAGE_BYTES);
    const first = this.#read(0, PAGE_BYTES);
    const second = this.#read(1, PAGE_BYTES);
    const transactionOf = (meta: Buffer): bigint => meta.readBigUInt64LE(META.transaction);
    this.#meta = transactionOf(second) > transactionOf(first) ? second : first;
    const count = numberAt(this.#meta, META.lastPage) + 1;
    const isPlausible = count >= META_PAGES && count <= this.#filePages + UNWRITTEN_PAGES_MAX;
    this.#check(isPlausible, 0, "names an impossible last page");
    this.#check(
      this.#meta.readUInt32LE(META.freeTree) === PAGE_BYTES,
      0,
      "names another page size",
    );
    this.#pages = new Uint8Array(count);
  }

  run(): void {
    this.#tree(this.#meta.subarray(META.mainTree), "main", 0);
    this.#tree(this.#meta.subarray(META.freeTree), "free", 0);
    for (const { list, page } of this.#freeLists) this.#freeList(list, page);
  }

  #tree(tree: Buffer, kind: TreeKind, parent: number): void {
    const depth = tree.readUInt16LE(6);
    const root = numberAt(tree, 40);
    // The free tree's flags are those of the environment.
    const hasFlags = kind !== "free" && tree.readUInt16LE(4) !== 0;
    this.#check(depth <= DEPTH_MAX && !hasFlags, parent, "describes a malformed tree");
    const walk: Walk = { kind, entries: 0, lastKey: undefined, isAfterBranchKey: false };
    if (root !== -1) this.#page(root, depth, walk);
    this.#check(walk.entries === numberAt(tree, 32), parent, "counts other rows than its tree has");
  }

  #page(number: number, depth: number, walk: Walk): void {
    this.#claim(number, 1);
    const page = this.#read(number, PAGE_BYTES);
    this.#header(page, number, depth > 1 ? KIND.branch : KIND.leaf);
    const lower = page.readUInt16LE(20);
    const upper = page.readUInt16LE(22);
    const body = page.subarray(HEADER_BYTES);
    this.#check(
      lower > 0 && lower % 2 === 0 && lower <= upper && upper <= body.length,
      number,
      "is malformed",
    );
    let nodeBytes = 0;
    for (let place = 0; place < lower; place += 2) {
      const offset = body.readUInt16LE(place);
      this.#check(
        offset >= upper && offset + NODE_HEADER_BYTES <= body.length,
        number,
        "has a stray node",
      );
      const node = body.subarray(offset);
      const keyEnd = NODE_HEADER_BYTES + node.readUInt16LE(6);
      const key = node.subarray(NODE_HEADER_BYTES, keyEnd);
      // The first key of a branch has no meaning.
      if (depth === 1 || place > 0) this.#follow(key, walk, { number, isBranch: depth > 1 });
      if (depth > 1) this.#page(node.readUIntLE(0, 6), depth - 1, walk);
      const length = depth > 1 ? keyEnd : keyEnd + this.#value(node, keyEnd, walk, number);
      nodeBytes += length + (length % 2);
    }
    this.#check(upper + nodeBytes === body.length, number, "has nodes of wrong lengths");
  }

  #follow(key: Buffer, walk: Walk, at: { number: number; isBranch: boolean }): void {
    // The free tree's keys are little-endian numbers.
    const sortable = walk.kind === "free" ? Buffer.from(key).reverse() : key;
    const order = walk.lastKey?.compare(sortable) ?? -1;
    this.#check(
      order < 0 || (order === 0 && walk.isAfterBranchKey),
      at.number,
      "has a key out of order",
    );
    walk.lastKey = sortable;
    walk.isAfterBranchKey = at.isBranch;
  }

  /** Checks the value of a leaf's node, and returns the bytes that it takes in the page. */
  #value(node: Buffer, start: number, walk: Walk, page: number): number {
    walk.entries += 1;
    const length = node.readUInt32LE(0);
    const flags = node.readUInt16LE(4);
    const stored = flags === NODE.overflow ? OVERFLOW_NODE_BYTES : length;
    const isExpected =
      walk.kind === "main" ? flags === NODE.tree && length === TREE_BYTES : flags <= NODE.overflow;
    this.#check(isExpected && start + stored <= node.length, page, "has a malformed node");
    if (walk.kind === "rows" && flags === NODE.plain) return stored;
    let value = node.subarray(start, start + stored);
    if (flags === NODE.tree) this.#tree(value, "rows", page);
    if (flags === NODE.overflow) value = this.#overflow(value, length, walk.kind);
    if (walk.kind === "free") this.#freeLists.push({ list: value, page });
    return stored;
  }

  /** Returns the value if it is a free list. Rows have checksums of their own, and aren't read. */
  #overflow(pointer: Buffer, length: number, kind: TreeKind): Buffer {
    const first = numberAt(pointer, 0);
    const count = numberAt(pointer, 16);
    this.#check(count * PAGE_BYTES >= HEADER_BYTES + length, first, "is too short for its value");
    this.#claim(first, count);
    const bytes = this.#read(first, HEADER_BYTES + (kind === "free" ? length : 0));
    this.#header(bytes, first, KIND.overflow);
    this.#check(bytes.readUInt32LE(20) === count, first, "has a wrong length");
    return bytes.subarray(HEADER_BYTES);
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

  #read(page: number, length: number): Buffer {
    const bytes = Buffer.allocUnsafe(length);
    const count = readSync(this.#descriptor, bytes, 0, length, page * PAGE_BYTES);
    this.#check(count === length, page, "is cut short");
    return bytes;
  }

  #check(condition: boolean, page: number, what: string): void {
    if (!condition) throw new StorageDamage(`${this.#path} is damaged: page ${page} ${what}`);
  }
}
