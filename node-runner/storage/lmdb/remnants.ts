/**
 * Reads all intact rows of a damaged environment, for a salvage. It verifies the rows of `page-reader.ts`, and
 * resolves large values (`checked-tree.ts`) and long keys (`long-keys.ts`).
 */
import { closeSync, openSync, readSync } from "node:fs";
import { type Remnant, type Table, TABLES } from "../../../shared/backend/backend.ts";
import { NODE_ID_BYTES, rootOf } from "../../../shared/backend/long-keys.ts";
import { DELETED, type Overlay, OverlayCursor } from "../../../shared/backend/overlay.ts";
import {
  type Bytes,
  compareBytes,
  concatBytes,
  keyAfter,
  readUint64,
  startsWith,
} from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { readBatchFile } from "./batch-file.ts";
import { checkDatabaseFile } from "./file-check.ts";
import { CHECKED_FORMAT, FORMAT_KEY, INDEX_KEY, LONG_TREE, PLAIN_FORMAT } from "./formats.ts";
import { CHUNK_BYTES, longKeys } from "./long-keys.ts";
import { META_PAGES, metasOf, PAGE_BYTES } from "./page-layout.ts";
import { PageReader, type RawRow, UNREADABLE } from "./page-reader.ts";
import { RowChecksums, STUB } from "./row-checksums.ts";
import type { StoredRow } from "./tree.ts";

type TreeName = Table | "store" | "long" | "large";
type Steps = Generator<readonly Remnant[], void, undefined>;
/** Yields undefined for work that has found nothing, so that the caller can end a step. */
type Finds = Generator<Remnant | undefined, void, undefined>;

export interface StoredRemnants {
  /** The last log entry whose effects the rows hold. */
  readonly index: number;
  readonly hasChecksums: boolean;
  readonly steps: Iterable<readonly Remnant[]>;
}

/**
 * Reads an open environment. The caller has just begun a read transaction, which keeps LMDB from reusing the
 * pages of that commit and of later ones. A later commit adds only rows that `layers` have too.
 */
export function pinnedRemnants(directory: string, layers: readonly Overlay[]): Steps {
  // Without its current meta page, the file would show the commit before.
  checkDatabaseFile(`${directory}/data.mdb`);
  const [meta] = withFile(directory, readMetas);
  return stepsOf(directory, meta, layers);
}

/**
 * Reads a closed environment. If the last commit has lost its tables or its index, this reads the commit before,
 * which LMDB keeps whole. Throws `StorageDamage` if that has lost them too.
 */
export function storedRemnants(directory: string): StoredRemnants {
  return withFile(directory, (descriptor) => {
    for (const meta of readMetas(descriptor)) {
      const commit = new Commit(new PageReader(descriptor, meta));
      const { hasChecksums, hasTables } = commit;
      const index = commit.number(INDEX_KEY);
      const format = commit.number(FORMAT_KEY);
      const whole = hasChecksums ? CHECKED_FORMAT : PLAIN_FORMAT;
      if (!hasTables || index === undefined || (format !== whole && format !== whole + 1)) continue;
      const layers = format === whole ? [] : [readBatchFile(directory, index)];
      return { index, hasChecksums, steps: stepsOf(directory, meta, layers) };
    }
    throw new StorageDamage(
      `the database in ${directory} has no commit that this release can read: restore a backup`,
    );
  });
}

function withFile<Result>(directory: string, read: (descriptor: number) => Result): Result {
  const descriptor = openSync(`${directory}/data.mdb`, "r");
  try {
    return read(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

function readMetas(descriptor: number): readonly [Buffer, Buffer] {
  const start = Buffer.alloc(META_PAGES * PAGE_BYTES);
  readSync(descriptor, start, { position: 0 });
  return metasOf(start);
}

function* stepsOf(directory: string, meta: Buffer, layers: readonly Overlay[]): Steps {
  const descriptor = openSync(`${directory}/data.mdb`, "r");
  try {
    const commit = new Commit(new PageReader(descriptor, meta));
    if (!commit.hasTables) {
      throw new StorageDamage(
        "the list of tables is damaged: stop the member, and salvage its --data-dir",
      );
    }
    let step: Remnant[] = [];
    let work = { rows: 0, bytes: 0 };
    for (const found of findAll(commit, layers)) {
      if (found !== undefined) step.push(found);
      if (found !== undefined && found.kind !== "gap")
        work.bytes += found.key.length + found.value.length;
      work.rows += 1;
      if (work.rows < LIMITS.snapshotRowsPerStep && work.bytes < LIMITS.snapshotChunkBytes)
        continue;
      yield step;
      step = [];
      work = { rows: 0, bytes: 0 };
    }
    yield step;
  } finally {
    closeSync(descriptor);
  }
}

function* findAll(commit: Commit, layers: readonly Overlay[]): Finds {
  let lacksKeys = false;
  for (const table of TABLES) {
    for (const found of commit.table(table)) {
      lacksKeys ||= table === "key" && found?.kind === "gap";
      const isReplaced =
        found?.kind === "row" &&
        layers.some(({ maps }) => maps[table].get(found.key) !== undefined);
      yield isReplaced ? undefined : found;
    }
    for (const cursor = new OverlayCursor(layers, table, {}); !cursor.atEnd; cursor.next()) {
      const { key, value } = cursor;
      yield value === DELETED ? undefined : { kind: "row", table, key, value };
    }
  }
  // Only its checksum says to which table a stray row belongs.
  if (lacksKeys && commit.hasChecksums) yield* commit.strayKeys();
}

/** The verified rows of one commit. */
class Commit {
  readonly hasChecksums: boolean;
  readonly hasTables: boolean;
  readonly #pages: PageReader;
  readonly #checksums = new Map<TreeName, RowChecksums>();

  constructor(pages: PageReader) {
    this.#pages = pages;
    // Two signs must agree, so that no single damage turns the verification off.
    this.hasChecksums =
      pages.rowCount("large") !== undefined || pages.get("store", FORMAT_KEY)?.length !== 8;
    this.hasTables =
      pages.rowCount("key") !== undefined && pages.rowCount("revision") !== undefined;
  }

  number(key: Bytes): number | undefined {
    const value = this.#get("store", key);
    return value?.length === 8 ? readUint64(value, 0) : undefined;
  }

  *table(table: Table): Finds {
    let last: Bytes | undefined;
    let isInGap = false;
    let hasGap = false;
    let isInOrder = true;
    let count = 0;
    for (const raw of this.#pages.rows(table)) {
      count += 1;
      for (const row of this.#expanded(table, this.#verified(table, raw))) {
        if (row === UNREADABLE) {
          isInGap = true;
          hasGap = true;
          yield undefined;
          continue;
        }
        if (isInGap) yield { kind: "gap", table, start: last && keyAfter(last), end: row.key };
        isInGap = false;
        isInOrder &&= last === undefined || compareBytes(last, row.key) < 0;
        last = row.key;
        yield { kind: "row", table, ...row };
      }
    }
    if (isInGap) yield { kind: "gap", table, start: last && keyAfter(last) };
    // A wrong link to a well-formed page loses rows at an unknown place.
    if (!isInOrder || (!hasGap && count !== this.#pages.rowCount(table)))
      yield { kind: "gap", table };
  }

  *strayKeys(): Finds {
    for (const raw of this.#pages.strays()) {
      const large = this.#verified("large", raw);
      const isLarge = large !== UNREADABLE && large.key[0] === TABLES.indexOf("key");
      const stray = isLarge ? { ...large, key: large.key.subarray(1) } : this.#verified("key", raw);
      for (const row of this.#expanded("key", stray)) {
        yield row === UNREADABLE ? undefined : { kind: "stray", table: "key", ...row };
      }
    }
  }

  /** Yields a table's row, or the rows with long keys that it points to. */
  *#expanded(
    table: Table,
    first: StoredRow | typeof UNREADABLE,
  ): Generator<StoredRow | typeof UNREADABLE, void, undefined> {
    if (first === UNREADABLE || first.key.length <= CHUNK_BYTES) return yield first;
    const stack: { node: Bytes; chunk: Bytes; rows: Iterator<RawRow, void> }[] = [];
    const enter = (above: Bytes, pointer: Bytes): void => {
      const chunk = pointer.subarray(0, CHUNK_BYTES);
      const node = longKeys.nodeBelow(above, chunk);
      stack.push({ node, chunk, rows: this.#pages.rows("long", node) });
    };
    enter(rootOf(table), first.key);
    for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
      const next = top.rows.next();
      const row = next.done === true ? undefined : this.#verified("long", next.value);
      if (row === UNREADABLE) yield row;
      else if (row === undefined || !startsWith(row.key, top.node)) stack.pop();
      else {
        const rest = row.key.subarray(NODE_ID_BYTES);
        if (rest.length > CHUNK_BYTES) enter(top.node, rest);
        else yield { ...row, key: concatBytes(...stack.map(({ chunk }) => chunk), rest) };
      }
    }
  }

  #verified(tree: TreeName, row: RawRow): StoredRow | typeof UNREADABLE {
    if (row === UNREADABLE || row.key.length === 0) return UNREADABLE;
    const value = this.#valueOf(tree, row);
    return value === undefined ? UNREADABLE : { key: row.key, value };
  }

  #get(tree: TreeName, key: Bytes): Bytes | undefined {
    const value = this.#pages.get(tree, key);
    return value && this.#valueOf(tree, { key, value });
  }

  #valueOf(tree: TreeName, row: StoredRow): Bytes | undefined {
    if (!this.hasChecksums) return row.value;
    const checksums = this.#checksums.get(tree) ?? new RowChecksums(tree);
    this.#checksums.set(tree, checksums);
    const value = checksums.intactValue(row.key, row.value);
    if (value !== STUB) return value;
    if (tree === "large" || tree === "store") return undefined;
    const prefix = Uint8Array.of(tree === "long" ? LONG_TREE : TABLES.indexOf(tree));
    return this.#get("large", concatBytes(prefix, row.key));
  }
}
