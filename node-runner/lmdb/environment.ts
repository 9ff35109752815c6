/**
 * One LMDB environment: a tree per table, the tree "long" for what long keys add (`long-keys.ts`),
 * and the tree "store" with the format ("format") and the index of the last commit ("index"), both
 * 8 bytes big-endian.
 *
 * Reads see the last commit. Commits run on lmdb-js's own thread; their promise resolves when the
 * commit is flushed: `overlappingSync` is off, so that a commit that readers see is on the disk,
 * and the state after a crash is the last commit whose promise could resolve, or a later one,
 * whole.
 *
 * Measured here (50 000 rows, keys of 40 bytes): a get 1.1 us, a scan of one row 2.1 us, each
 * further row 0.5 us (the same with an explicit transaction costs 4.2 us, as it can't reuse
 * cursors). Queuing a row for commit costs the main thread 0.7-1 us; a synchronous transaction 3.7
 * us a row and the flush.
 */
import { mkdirSync } from "node:fs";
import { open } from "lmdb";
import type { RootDatabase, Transaction } from "lmdb";
import { EMPTY, concatBytes, eightBytes, prefixEnd, readUint64 } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { BackendError, byTable, TABLES } from "../../shared/backend/backend.ts";
import { NODE_ID_BYTES, POINTER_VALUE, rootOf } from "../../shared/backend/long-keys.ts";
import type { BackendSizes, KeyRange, ScanOptions, Table } from "../../shared/backend/backend.ts";
import { checkDatabaseFile } from "./file-check.ts";
import { fullDisk } from "./full-disk.ts";
import { CHUNK_BYTES, longKeys } from "./long-keys.ts";
import { nextOf, readFault, TREE_OPTIONS, TreeScans } from "./tree.ts";
import type { Rows, Tree, TreeRange } from "./tree.ts";
import { DELETED } from "../../shared/backend/overlay.ts";
import type { OverlayWalk } from "../../shared/backend/overlay.ts";

/** Formats count up when the layout of the database changes so that older programs can't read it. */
const WHOLE_FORMAT = 1;
/** The same layout between two steps of a batch (`batch.ts`): older programs would take the part for the whole. */
const PARTIAL_FORMAT = 2;

const PAGE_BYTES = 4096;
/** Address space only; lmdb-js maps more when the database outgrows it. */
const MAP_BYTES = 4 * 1024 * 1024 * 1024;
const TREES_MAX = 16;
const SMALLEST_KEY = Uint8Array.of(0);
const FORMAT_KEY = Buffer.from("format");
const INDEX_KEY = Buffer.from("index");
const INSTALLED_KEY = Buffer.from("installed");

type Visit = (key: Bytes, value: Bytes) => boolean;

/** A stable state of the environment; it keeps pages from reuse until it is released. */
export type ReadTransaction = Transaction;

export interface Commit {
  readonly rows: OverlayWalk;
  /** If rows are left behind so many, the database is partial until a commit takes the last of them. */
  readonly rowsMax: number;
  readonly index: number;
  /** Must answer for the state with all the rows on top. */
  readonly hasLonger: HasLonger;
  /** This completes a snapshot. */
  readonly installs?: boolean;
}

/** Says whether a key with this prefix, longer than it, is there once a commit is done. */
export type HasLonger = (table: Table, prefix: Bytes) => boolean;

export class Environment {
  readonly directory: string;
  readonly #root: RootDatabase<Bytes, Bytes>;
  readonly #tables: Record<Table, Tree>;
  readonly #rowScans: Record<Table, TreeScans>;
  readonly #keyScans: Record<Table, TreeScans>;
  readonly #longScans: TreeScans;
  readonly #long: Tree;
  readonly #store: Tree;
  /** Since the last commit: the quota asks ten times a second, and LMDB needs 0.3 ms to answer. */
  #sizes: BackendSizes | undefined;

  /** Opens or makes the environment in this folder. Throws `BackendError`. */
  static open(directory: string): Environment {
    checkDatabaseFile(`${directory}/data.mdb`);
    try {
      return new Environment(directory);
    } catch (cause) {
      if (cause instanceof BackendError) throw cause;
      const reason =
        fullDisk(cause, directory)?.message ??
        `${(cause as Error).message}; it is damaged or not ours`;
      throw new BackendError(`the database in ${directory} can't be opened: ${reason}`, { cause });
    }
  }

  private constructor(directory: string) {
    this.directory = directory;
    this.#root = open<Bytes, Bytes>({
      path: directory,
      noSubdir: false,
      overlappingSync: false,
      // Every write is in an explicit batch; lmdb-js's own would reject a promise that nobody has.
      eventTurnBatching: false,
      pageSize: PAGE_BYTES,
      mapSize: MAP_BYTES,
      maxDbs: TREES_MAX,
      maxReaders: LIMITS.backendViewsMax,
      ...TREE_OPTIONS,
    });
    const tree = (name: string): Tree => this.#root.openDB<Bytes, Bytes>(name, TREE_OPTIONS);
    this.#store = tree("store");
    this.#long = tree("long");
    this.#tables = byTable(tree);
    this.#rowScans = byTable((table) => new TreeScans(this.#tables[table], { values: true }));
    this.#keyScans = byTable((table) => new TreeScans(this.#tables[table], { values: false }));
    this.#longScans = new TreeScans(this.#long, { values: true });
    this.#checkFormat(directory);
    this.#fillFreeList();
  }

  #checkFormat(directory: string): void {
    const format = this.#format;
    if (format === WHOLE_FORMAT || format === PARTIAL_FORMAT) return;
    void this.#root.close();
    const text = `the database in ${directory} has format ${format}, this version reads ${WHOLE_FORMAT} and ${PARTIAL_FORMAT}`;
    throw new BackendError(format > PARTIAL_FORMAT ? `${text}: a newer version wrote it` : text);
  }

  get #format(): number {
    return this.#number(FORMAT_KEY) ?? WHOLE_FORMAT;
  }

  /** Some rows up to `index` are missing. */
  get isPartial(): boolean {
    return this.#format === PARTIAL_FORMAT;
  }

  /**
   * The process aborts, and does so again at each start, when the first record in lmdb-js's list of
   * free pages doesn't fit into a page: LMDB looks for free pages in the very list that has this
   * record half. A compacted copy begins with an empty list, and a commit that changes some 250 pages
   * makes such a record. So a list that is empty gets a small one first.
   */
  #fillFreeList(): void {
    const { free } = this.#root.getStats() as { readonly free?: { readonly entryCount?: number } };
    if (free?.entryCount === 0) this.#store.putSync(FORMAT_KEY, eightBytes(this.#format));
  }

  /** The index of the last commit; 0 for a new environment. */
  get index(): number {
    return this.#number(INDEX_KEY) ?? 0;
  }

  /**
   * The index that the snapshot had which this environment was made from; `undefined`: from none.
   */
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

  /** Reads from now on see the last commit, not what the event loop's turn began with. */
  refresh(): void {
    this.#root.resetReadTxn();
  }

  get(table: Table, key: Bytes, transaction?: ReadTransaction): Bytes | undefined {
    const options = transaction && { transaction };
    try {
      if (key.length <= CHUNK_BYTES) return this.#tables[table].get(key, options);
      return this.#long.get(longKeys.longPath(table, key).row, options);
    } catch (cause) {
      throw readFault(cause);
    }
  }

  /** Calls `visit` for each row of the range until it answers false; returns the last answer. */
  scan(table: Table, range: ScanOptions, visit: Visit, transaction?: ReadTransaction): boolean {
    const reverse = range.reverse === true;
    const { lent } = range;
    // Values are on pages of their own where they are large: then each costs a page that nobody has read yet.
    const keysOnly = range.keysOnly === true;
    const scans = (keysOnly ? this.#keyScans : this.#rowScans)[table];
    const rows = scans.open(treeRange(undefined, range, reverse, transaction));
    let wanted = true;
    try {
      for (let next = nextOf(rows, lent); next.done !== true; next = nextOf(rows, lent)) {
        const key = keysOnly ? (next.value as unknown as Bytes) : next.value.key;
        const pointer = key.length > CHUNK_BYTES;
        wanted = pointer
          ? this.#scanNodes(levelBelow(rootLevel(table, range), key.slice()), {
              reverse,
              transaction,
              visit,
            })
          : visit(key, keysOnly ? EMPTY : next.value.value);
        if (!wanted) break;
      }
    } finally {
      scans.close(rows);
    }
    return wanted;
  }

  /**
   * The same for the nodes of long keys, from the one that a pointer of the table's tree leads to.
   */
  #scanNodes(
    first: Level,
    options: { reverse: boolean; transaction: ReadTransaction | undefined; visit: Visit },
  ): boolean {
    const stack: { readonly level: Level; readonly rows: Rows }[] = [];
    const enter = (level: Level): void => {
      const range = treeRange(level.node, level, options.reverse, options.transaction);
      stack.push({ level, rows: this.#longScans.open(range) });
    };
    enter(first);
    try {
      for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
        const next = nextOf(top.rows);
        if (next.done === true) {
          this.#longScans.close(top.rows);
          stack.pop();
          continue;
        }
        const { key, value } = next.value;
        const rest = key.subarray(NODE_ID_BYTES);
        if (rest.length > CHUNK_BYTES) enter(levelBelow(top.level, rest));
        else {
          const chunks = stack.map(({ level }) => level.chunk);
          if (!options.visit(concatBytes(...chunks, rest), value)) return false;
        }
      }
      return true;
    } finally {
      for (const { rows } of stack.toReversed()) this.#longScans.close(rows);
    }
  }

  /** Commits the next rows and the index in one transaction; resolves once flushed. */
  async commit(commit: Commit): Promise<void> {
    const { rows, rowsMax, index, hasLonger } = commit;
    const committed = this.#root.batch(() => {
      rows.take(rowsMax, (table, key, value) => {
        if (key.length > CHUNK_BYTES) this.#writeLong(table, key, value, hasLonger);
        else if (value === DELETED) void this.#tables[table].remove(key);
        else void this.#tables[table].put(key, value);
      });
      void this.#store.put(FORMAT_KEY, eightBytes(rows.left > 0 ? PARTIAL_FORMAT : WHOLE_FORMAT));
      void this.#store.put(INDEX_KEY, eightBytes(index));
      if (commit.installs === true) void this.#store.put(INSTALLED_KEY, eightBytes(index));
    });
    try {
      await committed;
    } catch (cause) {
      const reason = await reasonOf(cause);
      throw fullDisk(reason, this.directory) ?? reason;
    } finally {
      this.#sizes = undefined;
    }
    await this.#root.flushed;
  }

  #writeLong(table: Table, key: Bytes, value: Bytes, hasLonger: HasLonger): void {
    const { tablePointer, pointers, row } = longKeys.longPath(table, key);
    if (value !== DELETED) {
      void this.#tables[table].put(tablePointer, POINTER_VALUE);
      for (const pointer of pointers) void this.#long.put(pointer, POINTER_VALUE);
      void this.#long.put(row, value);
      return;
    }
    void this.#long.remove(row);
    // A level is in use if a key goes on behind it; then all above are too.
    let [used, unused] = [0, pointers.length + 1];
    while (used < unused) {
      const middle = (used + unused + 1) >> 1;
      if (hasLonger(table, key.subarray(0, middle * CHUNK_BYTES))) used = middle;
      else unused = middle - 1;
    }
    for (const pointer of pointers.slice(Math.max(0, used - 1))) void this.#long.remove(pointer);
    if (used === 0) void this.#tables[table].remove(tablePointer);
  }

  sizes(): BackendSizes {
    this.#sizes ??= this.#measure();
    return this.#sizes;
  }

  #measure(): BackendSizes {
    this.refresh();
    const stats = (tree: Tree): Record<string, unknown> => ({ ...tree.getStats() });
    let pages = 2;
    const trees = [...TABLES.map((table) => this.#tables[table]), this.#long, this.#store];
    for (const tree of trees) pages += pagesOf(stats(tree));
    const root = stats(this.#root);
    pages += pagesOf(root) + pagesOf(root["free"] as Record<string, unknown>);
    const totalBytes = (Number(root["lastPageNumber"]) + 1) * PAGE_BYTES;
    return { totalBytes, inUseBytes: Math.min(totalBytes, pages * PAGE_BYTES) };
  }

  /**
   * Writes a compacted copy of the last commit as a new environment in the folder `directory`, on
   * another thread. Not synced. Throws `BackendError`.
   */
  async copyTo(directory: string): Promise<void> {
    try {
      mkdirSync(directory, { recursive: true });
      await this.#root.backup(directory, true);
    } catch (cause) {
      const text = `the database can't be copied to ${directory}: ${(cause as Error).message}`;
      throw new BackendError(text, { cause });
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

/** The first key behind `prefix` that starts with it, and the end of those that do. */
export function longerThan(prefix: Bytes): ScanOptions {
  return { start: concatBytes(prefix, SMALLEST_KEY), end: prefixEnd(prefix) };
}
