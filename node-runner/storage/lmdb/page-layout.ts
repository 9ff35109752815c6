/**
 * The layout of LMDB's pages, for code that reads a database's file without trusting it. `file-check.ts`
 * describes the meta pages. The others are, in little-endian:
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

export const PAGE_BYTES = 4096;
export const HEADER_BYTES = 24;
export const NODE_HEADER_BYTES = 8;
export const TREE_BYTES = 48;
export const OVERFLOW_NODE_BYTES = 24;
export const META_PAGES = 2;
export const META = { freeTree: 48, mainTree: 96, lastPage: 144, transaction: 152 } as const;
export const KIND = { branch: 1, leaf: 2, overflow: 4 } as const;
export const NODE = { plain: 0, overflow: 1, tree: 2 } as const;
/** LMDB's own limit. */
export const DEPTH_MAX = 32;
/** The root of an empty tree. */
export const NO_PAGE = -1;

export interface TreeRecord {
  readonly flags: number;
  readonly depth: number;
  readonly entries: number;
  readonly root: number;
}

export function numberAt(bytes: Buffer, offset: number): number {
  return Number(bytes.readBigInt64LE(offset));
}

export function treeAt(bytes: Buffer, offset: number): TreeRecord {
  return {
    flags: bytes.readUInt16LE(offset + 4),
    depth: bytes.readUInt16LE(offset + 6),
    entries: numberAt(bytes, offset + 32),
    root: numberAt(bytes, offset + 40),
  };
}

/** Takes the start of a file, and returns its meta pages with the current one first. */
export function metasOf(start: Buffer): readonly [Buffer, Buffer] {
  const first = start.subarray(0, PAGE_BYTES);
  const second = start.subarray(PAGE_BYTES, META_PAGES * PAGE_BYTES);
  const transactionOf = (meta: Buffer): bigint => meta.readBigUInt64LE(META.transaction);
  return transactionOf(second) > transactionOf(first) ? [second, first] : [first, second];
}

export function nodeCount(page: Buffer): number {
  return page.readUInt16LE(20) >> 1;
}

/** Returns the page from this node on. A damaged offset may leave less than a node's header. */
export function nodeAt(page: Buffer, position: number): Buffer {
  return page.subarray(HEADER_BYTES + page.readUInt16LE(HEADER_BYTES + 2 * position));
}

export function keyEndOf(node: Buffer): number {
  return NODE_HEADER_BYTES + node.readUInt16LE(6);
}

export function keyOf(node: Buffer): Buffer {
  return node.subarray(NODE_HEADER_BYTES, keyEndOf(node));
}

export function childOf(node: Buffer): number {
  return node.readUIntLE(0, 6);
}
