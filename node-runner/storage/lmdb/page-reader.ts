/**
 * Reads the trees of one commit from a database's file, and passes over pages that are damaged. LMDB can't do
 * that, because a bad page may abort its process. The rows are as stored: this file verifies no checksum.
 */
import { fstatSync, readSync } from "node:fs";
import type { Bytes } from "../../../shared/base/bytes.ts";
import {
  childOf,
  DEPTH_MAX,
  HEADER_BYTES,
  keyEndOf,
  keyOf,
  KIND,
  META,
  META_PAGES,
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

/** Takes the place of one or more rows that can't be read. */
export const UNREADABLE = "unreadable";

export type RawRow = { readonly key: Buffer; readonly value: Buffer } | typeof UNREADABLE;
type RawRows = Generator<RawRow, void, undefined>;

export class PageReader {
  readonly #descriptor: number;
  readonly #meta: Buffer;
  /** One byte for each page of the file, which is 1 once a tree has led there. */
  readonly #reached: Uint8Array;
  readonly #trees = new Map<string, TreeRecord>();

  constructor(descriptor: number, meta: Buffer) {
    this.#descriptor = descriptor;
    this.#meta = meta;
    this.#reached = new Uint8Array(Math.floor(fstatSync(descriptor).size / PAGE_BYTES));
    for (const row of this.#walk(treeAt(meta, META.mainTree).root, undefined, [])) {
      if (row === UNREADABLE || row.value.length !== TREE_BYTES) continue;
      this.#trees.set(row.key.toString("latin1").replaceAll("\0", ""), treeAt(row.value, 0));
    }
  }

  /** Returns how many rows the tree should have, or undefined if the tree can't be found. */
  rowCount(name: string): number | undefined {
    return this.#trees.get(name)?.entries;
  }

  /** Yields a tree's rows in their order, from `start` on. */
  *rows(name: string, start?: Bytes): RawRows {
    const root = this.#trees.get(name)?.root;
    if (root === undefined) yield UNREADABLE;
    else if (root !== NO_PAGE) yield* this.#walk(root, start, []);
  }

  /** Returns undefined if the row is absent or can't be read. */
  get(name: string, key: Bytes): Buffer | undefined {
    for (const row of this.rows(name, key)) {
      if (row !== UNREADABLE) return row.key.equals(key) ? row.value : undefined;
    }
    return undefined;
  }

  /** Yields the rows of the leaves that no walk has reached: free ones, and those below a damaged branch. */
  *strays(): RawRows {
    for (let number = META_PAGES; number < this.#reached.length; number += 1) {
      if (this.#reached[number] === 1) continue;
      const page = this.#page(number);
      if (page?.readUInt8(18) === KIND.leaf) yield* this.#leaf(page, undefined);
      else yield UNREADABLE;
    }
  }

  *#walk(number: number, start: Bytes | undefined, path: readonly number[]): RawRows {
    const isCycle = path.includes(number) || path.length >= DEPTH_MAX;
    const page = isCycle ? undefined : this.#page(number);
    if (page === undefined) return yield UNREADABLE;
    this.#reached[number] = 1;
    if (page.readUInt8(18) === KIND.leaf) return yield* this.#leaf(page, start);
    const nodes = nodesOf(page, keyEndOf);
    const first =
      start === undefined
        ? 0
        : nodes.findLastIndex((node) => node !== UNREADABLE && keyOf(node).compare(start) <= 0);
    for (const node of nodes.slice(Math.max(first, 0))) {
      if (node === UNREADABLE) yield node;
      else yield* this.#walk(childOf(node), start, [...path, number]);
    }
  }

  *#leaf(page: Buffer, start: Bytes | undefined): RawRows {
    for (const node of nodesOf(page, leafNodeBytes)) {
      if (node === UNREADABLE) yield node;
      else if (start === undefined || keyOf(node).compare(start) >= 0) yield this.#row(node);
    }
  }

  #row(node: Buffer): RawRow {
    const stored = node.subarray(keyEndOf(node));
    const value = isOverflow(node)
      ? this.#read(numberAt(stored, 0) * PAGE_BYTES + HEADER_BYTES, node.readUInt32LE(0))
      : stored;
    return value === undefined ? UNREADABLE : { key: keyOf(node), value };
  }

  /** Returns undefined unless the page is a branch or a leaf, of this commit or an earlier one. */
  #page(number: number): Buffer | undefined {
    const page = this.#read(number * PAGE_BYTES, PAGE_BYTES);
    if (page === undefined || numberAt(page, 0) !== number) return undefined;
    if (numberAt(page, 8) > numberAt(this.#meta, META.transaction)) return undefined;
    const kind = page.readUInt8(18);
    return kind === KIND.branch || kind === KIND.leaf ? page : undefined;
  }

  /** Returns undefined for bytes outside the file, or in a bad sector. */
  #read(position: number, length: number): Buffer | undefined {
    if (position < 0 || position + length > this.#reached.length * PAGE_BYTES) return undefined;
    const bytes = Buffer.allocUnsafe(length);
    try {
      return readSync(this.#descriptor, bytes, 0, length, position) === length ? bytes : undefined;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EIO") return undefined;
      throw error;
    }
  }
}

function isOverflow(node: Buffer): boolean {
  return node.readUInt16LE(4) === NODE.overflow;
}

function leafNodeBytes(node: Buffer): number {
  return keyEndOf(node) + (isOverflow(node) ? OVERFLOW_NODE_BYTES : node.readUInt32LE(0));
}

/** Returns a page's nodes, each cut to its length. Nodes that don't fill their space show that some are hidden. */
function nodesOf(page: Buffer, lengthOf: (node: Buffer) => number): (Buffer | typeof UNREADABLE)[] {
  const bodyBytes = PAGE_BYTES - HEADER_BYTES;
  const usedBytes = bodyBytes - page.readUInt16LE(22);
  const count = Math.min(nodeCount(page), Math.floor(bodyBytes / NODE_HEADER_BYTES));
  const nodes: (Buffer | typeof UNREADABLE)[] = [];
  let foundBytes = 0;
  for (let position = 0; position < count; position += 1) {
    const node = nodeAt(page, position);
    // The free space before the nodes may still hold deleted ones.
    const isInUse = node.length >= NODE_HEADER_BYTES && node.length <= usedBytes;
    const length = isInUse ? lengthOf(node) : Infinity;
    nodes.push(length <= node.length ? node.subarray(0, length) : UNREADABLE);
    if (length <= node.length) foundBytes += length + (length % 2);
  }
  if (foundBytes !== usedBytes) nodes.push(UNREADABLE);
  return nodes;
}
