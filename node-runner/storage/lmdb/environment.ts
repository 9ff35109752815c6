/**
 * One LMDB environment: a tree for each table, the tree "long" for long keys (`long-keys.ts`), and
 * the tree "store" with the format (`formats.ts`) and the index of the last commit ("index"), both 8
 * bytes big-endian.
 *
 * Reads see the last commit. Commits run on lmdb-js's own thread, and resolve once flushed.
 * `overlappingSync` is off, so a commit that readers see is on disk, and a crash leaves the last
 * resolved commit or a later one, intact.
 *
 * With 50 000 rows and 40-byte keys, a get takes lmdb-js 1.1 us, a scan of one row 2.1 us, and each further
 * row 0.5 us. With an explicit transaction the scan takes 4.2 us, since it can't reuse cursors.
 * Queuing a row for commit costs the main thread 0.7-1 us; a synchronous transaction would cost 3.7
 * us per row, plus the flush.
 */
import { mkdirSync, statSync } from "node:fs";
import { open } from "lmdb";
import type { RootDatabase, Transaction } from "lmdb";
import {
  EMPTY,
  concatBytes,
  eightBytes,
  prefixEnd,
  readUint64,
} from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { BackendError } from "../../../shared/backend/backend.ts";
import { NODE_ID_BYTES, POINTER_VALUE, rootOf } from "../../../shared/backend/long-keys.ts";
import type {
  BackendSizes,
  KeyRange,
  ScanOptions,
  Table,
} from "../../../shared/backend/backend.ts";
import { addressSpace, checkGrowth, mapBytesFor } from "./address-space.ts";
import { checkDatabaseFile } from "./file-check.ts";
import { fullDisk } from "./full-disk.ts";
import { CHUNK_BYTES, longKeys } from "./long-keys.ts";
import { CHECKED_FORMAT, FORMAT_KEY, INDEX_KEY, openTrees, type Trees } from "./formats.ts";
import { damageOf, TREE_OPTIONS } from "./tree.ts";
import type { Database, Tree, TreeRange, TreeScan } from "./tree.ts";
import { DELETED } from "../../../shared/backend/overlay.ts";
import type { OverlayWalk } from "../../../shared/backend/overlay.ts";
import { VIEWS_MAX } from "./limits.ts";

const PAGE_BYTES = 4096;
const TREES_MAX = 16;
const SMALLEST_KEY = Uint8Array.of(0);
const INSTALLED_KEY = Buffer.from("installed");

type Visit = (key: Bytes, value: Bytes) => boolean;

/** A stable view of the environment. It blocks the reuse of pages until it is released. */
export type ReadTransaction = Transaction;

export interface Commit {
  readonly rows: OverlayWalk;
  /** The most rows to commit. If more remain, the database is partial until the last is committed. */
  readonly rowsMax: number;
  readonly index: number;
  /** Must reflect the state with all of the batch's rows applied. */
  readonly hasLonger: HasLonger;
  /** True if this commit completes a snapshot install. */
  readonly installs?: boolean;
}

/** Returns whether a longer key with this prefix exists after a commit. */
export type HasLonger = (table: Table, prefix: Bytes) => boolean;

export class Environment {
  readonly directory: string;
  readonly #root: RootDatabase<Bytes, Bytes>;
  readonly #trees: Trees;
  readonly #tables: Record<Table, Tree>;
  readonly #long: Tree;
  readonly #store: Tree;
  /** Cached until the next commit: the quota asks ten times a second, and LMDB takes 0.3 ms for it. */
  #sizes: BackendSizes | undefined;

  /** Opens or makes the environment in this directory. Throws `BackendError` or `StorageDamage`. */
  static open(directory: string, newFormat: number = CHECKED_FORMAT): Environment {
    checkDatabaseFile(`${directory}/data.mdb`);
    try {
      return new Environment(directory, newFormat);
    } catch (cause) {
      if (cause instanceof BackendError) throw cause;
      const damage = damageOf(cause);
      const advice =
        damage === undefined
          ? "check the path, its permissions and the process's limits"
          : "it is damaged or not ours";
      const reason =
        fullDisk(cause, directory)?.message ?? `${(cause as Error).message}; ${advice}`;
      throw new BackendError(`the database in ${directory} can't be opened: ${reason}`, {
        cause: damage ?? cause,
      });
    }
  }

  private constructor(directory: string, newFormat: number) {
    this.directory = directory;
    this.#root = open<Bytes, Bytes>({
      path: directory,
      noSubdir: false,
      overlappingSync: false,
      // Every write is in an explicit batch; lmdb-js's implicit one would cause unhandled
      // rejections.
      eventTurnBatching: false,
      pageSize: PAGE_BYTES,
      mapSize: mapBytesFor(statSync(`${directory}/data.mdb`, { throwIfNoEntry: false })?.size ?? 0),
      maxDbs: TREES_MAX,
      maxReaders: VIEWS_MAX,
      ...TREE_OPTIONS,
    });
    try {
      this.#trees = openTrees(this.#root, directory, newFormat);
      this.#store = this.#trees.store;
      this.#long = this.#trees.long;
      this.#tables = this.#trees.tables;
      this.#storeFormat();
    } catch (cause) {
      void this.#root.close();
      throw cause;
    }
  }

  /** The format between two batches (`formats.ts`). */
  get format(): number {
    return this.#trees.format;
  }

  /** True if some rows up to `index` are missing. */
  get isPartial(): boolean {
    return this.#number(FORMAT_KEY) === this.format + 1;
  }

  /**
   * Stores the format of a new environment.
   *
   * It also works around an abort in lmdb-js that recurs at every start: if the first record of the free
   * list doesn't fit in a page, LMDB looks for free pages in the half-written list itself. A
   * compacted copy starts with an empty list, and a commit that changes some 250 pages produces
   * such a record. So an empty list gets a small record first.
   */
  #storeFormat(): void {
    const { free } = this.#root.getStats() as { readonly free?: { readonly entryCount?: number } };
    const stored = this.#store.get(FORMAT_KEY);
    if (stored !== undefined && free?.entryCount !== 0) return;
    const format = stored ?? eightBytes(this.format);
    this.#root.transactionSync(() => this.#store.put(FORMAT_KEY, format));
  }

  /** The index of the last commit; 0 for a new environment. */
  get index(): number {
    return this.#number(INDEX_KEY) ?? 0;
  }

  /** The index of the snapshot that this environment was created from, if any. */
  get installedIndex(): number | undefined {
    return this.#number(INSTALLED_KEY);
  }

  #number(name: Bytes): number | undefined {
    const stored = this.#store.get(name);
    return stored === undefined ? undefined : readUint64(stored, 0);
  }

  beginRead(): ReadTransaction {
    this.refresh();
    return this.#root.useReadTransaction();
  }

  /** Makes reads see the last commit, instead of the state at the start of the event-loop iteration. */
  refresh(): void {
    this.#root.resetReadTxn();
  }

  get(table: Table, key: Bytes, transaction?: ReadTransaction): Bytes | undefined {
    if (key.length <= CHUNK_BYTES) return this.#tables[table].get(key, transaction);
    return this.#long.get(longKeys.longPath(table, key).row, transaction);
  }

  /** Calls `visit` for each row of the range until it returns false. Returns its last result. */
  scan(table: Table, range: ScanOptions, visit: Visit, transaction?: ReadTransaction): boolean {
    const reverse = range.reverse === true;
    const lent = range.lent === true;
    const keysOnly = range.keysOnly === true;
    const rows = this.#tables[table].scan(
      treeRange(undefined, range, reverse, transaction),
      keysOnly,
    );
    let wanted = true;
    try {
      for (let row = rows.next(lent); row !== undefined; row = rows.next(lent)) {
        const { key } = row;
        const pointer = key.length > CHUNK_BYTES;
        wanted = pointer
          ? this.#scanNodes(levelBelow(rootLevel(table, range), key.slice()), {
              reverse,
              transaction,
              visit,
            })
          : visit(key, keysOnly ? EMPTY : row.value);
        if (!wanted) break;
      }
    } finally {
      rows.close();
    }
    return wanted;
  }

  /** Scans the nodes of long keys, starting at the one that a pointer in the table's tree leads to. */
  #scanNodes(
    first: Level,
    options: { reverse: boolean; transaction: ReadTransaction | undefined; visit: Visit },
  ): boolean {
    const stack: { readonly level: Level; readonly rows: TreeScan }[] = [];
    const enter = (level: Level): void => {
      const range = treeRange(level.node, level, options.reverse, options.transaction);
      stack.push({ level, rows: this.#long.scan(range, false) });
    };
    enter(first);
    try {
      for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
        const row = top.rows.next(false);
        if (row === undefined) {
          top.rows.close();
          stack.pop();
          continue;
        }
        const { key, value } = row;
        const rest = key.subarray(NODE_ID_BYTES);
        if (rest.length > CHUNK_BYTES) enter(levelBelow(top.level, rest));
        else {
          const chunks = stack.map(({ level }) => level.chunk);
          if (!options.visit(concatBytes(...chunks, rest), value)) return false;
        }
      }
      return true;
    } finally {
      for (const { rows } of stack.toReversed()) rows.close();
    }
  }

  /** Commits the next rows and the index in one transaction; resolves once flushed. */
  async commit(commit: Commit): Promise<void> {
    const { rows, rowsMax, index, hasLonger } = commit;
    if (addressSpace().quotaBytesMax < Infinity) {
      const { mapSize } = this.#root.getStats() as { readonly mapSize: number };
      checkGrowth({ fileBytes: this.sizes().totalBytes, mapBytes: mapSize });
    }
    const committed = this.#root.batch(() => {
      rows.take(rowsMax, (table, key, value) => {
        if (key.length > CHUNK_BYTES) this.#writeLong(table, key, value, hasLonger);
        else if (value === DELETED) this.#tables[table].remove(key);
        else this.#tables[table].put(key, value);
      });
      this.#store.put(FORMAT_KEY, eightBytes(rows.left > 0 ? this.format + 1 : this.format));
      this.#store.put(INDEX_KEY, eightBytes(index));
      if (commit.installs === true) this.#store.put(INSTALLED_KEY, eightBytes(index));
    });
    try {
      await committed;
    } catch (cause) {
      const reason = await reasonOf(cause);
      throw fullDisk(reason, this.directory) ?? damageOf(reason) ?? reason;
    } finally {
      this.#sizes = undefined;
    }
    await this.#root.flushed;
  }

  #writeLong(table: Table, key: Bytes, value: Bytes, hasLonger: HasLonger): void {
    const { tablePointer, pointers, row } = longKeys.longPath(table, key);
    if (value !== DELETED) {
      this.#tables[table].put(tablePointer, POINTER_VALUE);
      for (const pointer of pointers) this.#long.put(pointer, POINTER_VALUE);
      this.#long.put(row, value);
      return;
    }
    this.#long.remove(row);
    // A level is in use if a longer key passes through it, and then so are all levels above.
    let used = 0;
    let unused = pointers.length + 1;
    while (used < unused) {
      const middle = (used + unused + 1) >> 1;
      if (hasLonger(table, key.subarray(0, middle * CHUNK_BYTES))) used = middle;
      else unused = middle - 1;
    }
    for (const pointer of pointers.slice(Math.max(0, used - 1))) this.#long.remove(pointer);
    if (used === 0) this.#tables[table].remove(tablePointer);
  }

  sizes(): BackendSizes {
    this.#sizes ??= this.#measure();
    return this.#sizes;
  }

  #measure(): BackendSizes {
    this.refresh();
    const stats = (tree: Database): Record<string, unknown> => ({ ...tree.getStats() });
    let pages = 2;
    for (const tree of this.#trees.all) {
      // etcd's tools use quotas of a dozen pages, so the root that only checksums need doesn't count.
      const exempt = tree === this.#trees.large ? 1 : 0;
      pages += Math.max(pagesOf(stats(tree.database)) - exempt, 0);
    }
    const root = stats(this.#root);
    pages += pagesOf(root) + pagesOf(root["free"] as Record<string, unknown>);
    const totalBytes = (Number(root["lastPageNumber"]) + 1) * PAGE_BYTES;
    return { totalBytes, inUseBytes: Math.min(totalBytes, pages * PAGE_BYTES) };
  }

  /**
   * Writes a compacted copy of the last commit as a new environment in the directory `directory`, on
   * another thread. Not synced. Throws `BackendError`.
   */
  async copyTo(directory: string): Promise<void> {
    try {
      mkdirSync(directory, { recursive: true });
      await this.#root.backup(directory, true);
    } catch (cause) {
      const text = `the database can't be copied to ${directory}: ${(cause as Error).message}`;
      throw new BackendError(text, { cause: damageOf(cause) ?? cause });
    }
  }

  async close(): Promise<void> {
    await this.#root.close();
  }
}

/** lmdb-js rejects with an error whose own promise rejects with the reason. */
async function reasonOf(cause: unknown): Promise<unknown> {
  try {
    await (cause as { commitError?: Promise<never> }).commitError;
    return cause;
  } catch (reason) {
    return reason;
  }
}

function pagesOf(stats: Record<string, unknown>): number {
  const names = ["treeBranchPageCount", "treeLeafPageCount", "overflowPages"];
  return names.reduce((pages, name) => pages + Number(stats[name]), 0);
}

/**
 * A node that a scan walks, the chunk whose pointer leads there, and the range as seen from inside.
 */
interface Level {
  readonly node: Bytes;
  readonly chunk: Bytes;
  readonly start: Bytes | undefined;
  readonly end: Bytes | undefined;
}

function rootLevel(table: Table, range: ScanOptions): Level {
  return { node: rootOf(table), chunk: EMPTY, start: range.start, end: range.end };
}

/** `pointer`: the pointer row's key without the node's id. */
function levelBelow(above: Level, pointer: Bytes): Level {
  const chunk = pointer.subarray(0, CHUNK_BYTES);
  const start = longKeys.boundBelow(above.start, chunk);
  const end = longKeys.boundBelow(above.end, chunk);
  return { node: longKeys.nodeBelow(above.node, chunk), chunk, start, end };
}

/** The rows of a table's own tree (no `node`), or of one node, that a range can touch. */
function treeRange(
  node: Bytes | undefined,
  range: KeyRange,
  reverse: boolean,
  transaction: ReadTransaction | undefined,
): TreeRange {
  const { start, end, inclusiveEnd } = longKeys.nodeRange(node, range.start, range.end);
  return {
    start: reverse ? end : start,
    end: reverse ? (start ?? SMALLEST_KEY) : end,
    reverse,
    exclusiveStart: reverse && !inclusiveEnd,
    inclusiveEnd: reverse || inclusiveEnd,
    transaction,
  };
}

/** Returns the range of keys that start with `prefix` and are longer than it. */
export function longerThan(prefix: Bytes): ScanOptions {
  return { start: concatBytes(prefix, SMALLEST_KEY), end: prefixEnd(prefix) };
}
