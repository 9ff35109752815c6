/**
 * The formats of an environment, and the trees that each has. The row "format" of the tree "store"
 * names it, in 8 bytes, big-endian. In the middle of a batch (`batch.ts`) it is one higher, so that a
 * version without batches doesn't mistake the database for complete.
 *
 *     1, 2   rows without checksums (`compat/plain-tree.ts`)
 *     3, 4   rows with checksums (`checked-tree.ts`), also in "store"
 */
import { BackendError, byTable, TABLES, type Table } from "../../../shared/backend/backend.ts";
import { type Bytes, readUint64 } from "../../../shared/base/bytes.ts";
import { checkStored } from "../../../shared/base/storage-damage.ts";
import { CheckedTree } from "./checked-tree.ts";
import { PlainTree } from "./compat/plain-tree.ts";
import type { Database, Root, Tree } from "./tree.ts";

export const PLAIN_FORMAT = 1;
export const CHECKED_FORMAT = 3;
export const FORMAT_KEY: Bytes = Buffer.from("format");
export const INDEX_KEY: Bytes = Buffer.from("index");

const NUMBER_BYTES = 8;
/** The number of the tree "long" among the large values. A table has its position in `TABLES`. */
export const LONG_TREE = 255;

export interface Trees {
  /** The format between two batches. */
  readonly format: number;
  readonly store: Tree;
  readonly long: Tree;
  readonly large: Tree | undefined;
  readonly tables: Record<Table, Tree>;
  readonly all: readonly Tree[];
}

/** A new environment gets `newFormat`. Throws `StorageDamage`, or `BackendError` for a newer format. */
export function openTrees(root: Root, directory: string, newFormat: number): Trees {
  const treesBefore = rowCount(root);
  const stored = readFormat(root, directory);
  const format = stored ?? newFormat;
  const large = format === CHECKED_FORMAT ? new CheckedTree(root, "large") : undefined;
  const open = (name: string, number: number): Tree =>
    large === undefined
      ? new PlainTree(root, name)
      : new CheckedTree(root, name, { tree: large, prefix: Uint8Array.of(number) });
  const store = large === undefined ? new PlainTree(root, "store") : new CheckedTree(root, "store");
  const long = open("long", LONG_TREE);
  const tables = byTable(open);
  const all = [store, long, ...TABLES.map((table) => tables[table])];
  if (large !== undefined) all.push(large);
  // LMDB creates a tree that it doesn't find, so one with a damaged name would just look empty.
  const hasLostTree = stored === CHECKED_FORMAT && rowCount(root) !== treesBefore;
  checkStored(!hasLostTree && rowCount(root) === all.length, "a table of the database is missing");
  const isKnown = stored !== undefined || all.every(({ database }) => rowCount(database) === 0);
  checkStored(isKnown, "the database has rows, but no format");
  return { format, store, long, large, tables, all };
}

/** Returns undefined for a new environment. */
function readFormat(root: Root, directory: string): number | undefined {
  const raw = new PlainTree(root, "store").get(FORMAT_KEY);
  if (raw === undefined) return undefined;
  const hasChecksum = raw.length !== NUMBER_BYTES;
  const value = hasChecksum ? new CheckedTree(root, "store").get(FORMAT_KEY) : raw;
  checkStored(value?.length === NUMBER_BYTES, "the database's format is malformed");
  const format = readUint64(value, 0);
  if (format > CHECKED_FORMAT + 1) {
    throw new BackendError(
      `the database in ${directory} has format ${format}, this version reads up to ${CHECKED_FORMAT + 1}: a newer version wrote it`,
    );
  }
  const whole = hasChecksum ? CHECKED_FORMAT : PLAIN_FORMAT;
  checkStored(format === whole || format === whole + 1, "the database's format is malformed");
  return whole;
}

function rowCount(database: Database): number {
  return (database.getStats() as { readonly entryCount: number }).entryCount;
}
