/**
 * Persists local replicas in IndexedDB. One database holds the copies of one `replicate` call:
 *
 *     rows      [prefix, table, key]  ->  value; all are bytes except the table
 *     writers   prefix  ->  { id, at }: the page that writes the copy, and when it last did
 *
 * The page that was opened last is the writer. A page that was replaced continues in memory, and
 * takes over again when the writer has been inactive for a while, since a closed page gives no
 * notice.
 *
 * A database that is deleted while a page is open stays deleted, as a sign-out requires.
 */
import type { Table } from "../../backend/backend.ts";
import { ownBytes } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { invalid, textFrom } from "../../api/arguments.ts";
import type { CopyStorage, OpenStorage, StoredRow } from "./copy-storage.ts";
import { deletePageDatabase, ended, hasIndexedDb, openPageDatabase } from "./page-database.ts";
import type { PageDatabase, PageRows } from "./page-database.ts";

/**
 * A page that has written nothing for this long counts as closed. Browsers run hidden pages once
 * a minute.
 */
const LOCAL_WRITER_SILENCE_MILLISECONDS = 180_000;

/** The version of the database and its rows. A page that finds a newer one leaves it alone. */
const FORMAT = 1;

interface Writer {
  readonly id: string;
  readonly at: number;
}

const globals = globalThis as unknown as {
  readonly IDBKeyRange: { bound(lower: unknown, upper: unknown): unknown };
};

/**
 * Stores copies in the named IndexedDB database, so that they are available right after a reload,
 * even offline. Use a different name for each cluster and user.
 *
 * @example
 * ```ts
 * await replicate(store, { prefix: "todos/", storage: indexedDb(`todos-${user.id}`) });
 * ```
 */
export function indexedDb(name: string): CopyStorage {
  textFrom(name, "a database's name");
  if (name === "") throw invalid("name the database: each cluster and user needs one of its own");
  return { open: () => openDatabase(name) };
}

/**
 * Deletes what `indexedDb` stored under that name, as on sign-out. Open pages continue in memory.
 */
export async function forgetIndexedDb(name: string): Promise<void> {
  demandIndexedDb();
  await deletePageDatabase(name);
}

function demandIndexedDb(): void {
  if (hasIndexedDb()) return;
  throw invalid("there is no IndexedDB here: leave `storage` out, and copies stay in memory");
}

async function openDatabase(name: string): Promise<OpenStorage> {
  demandIndexedDb();
  const stores = ["rows", "writers"];
  const database = await openPageDatabase(name, { version: FORMAT, stores });
  // Another page is deleting the database.
  database.addEventListener("versionchange", () => database.close());
  return new PageStorage(database);
}

class PageStorage implements OpenStorage {
  readonly #database: PageDatabase;
  readonly #id = `${Date.now()}-${Math.random()}`;

  constructor(database: PageDatabase) {
    this.#database = database;
  }

  async take(prefix: Bytes): Promise<readonly StoredRow[]> {
    const { rows, writers, ended } = this.#begin();
    this.#sign(writers, prefix);
    const keys = rows.getAllKeys(allOf(prefix));
    const values = rows.getAll(allOf(prefix));
    await ended;
    return keys.result.map((each, place) => {
      const [, table, key] = each as [ArrayBuffer, Table, ArrayBuffer];
      return { table, key: new Uint8Array(key), value: values.result[place] as Bytes };
    });
  }

  async write(prefix: Bytes, changes: readonly StoredRow[], whole: boolean): Promise<boolean> {
    const { rows, writers, ended } = this.#begin();
    const asked = writers.get(prefix);
    let isOwn = false;
    asked.addEventListener("success", () => {
      const writer = asked.result as Writer | undefined;
      const isSilent = Date.now() - (writer?.at ?? 0) > LOCAL_WRITER_SILENCE_MILLISECONDS;
      isOwn = writer?.id === this.#id || (whole && isSilent);
      if (!isOwn) return;
      this.#sign(writers, prefix);
      if (whole) rows.delete(allOf(prefix));
      for (const { table, key, value } of changes) {
        const at = [prefix, table, key];
        if (value === undefined) rows.delete(at);
        else rows.put(ownBytes(value), at);
      }
    });
    await ended;
    return isOwn;
  }

  close(): void {
    this.#database.close();
  }

  #begin(): { rows: PageRows; writers: PageRows; ended: Promise<void> } {
    const names = ["rows", "writers"];
    const transaction = this.#database.transaction(names, "readwrite", { durability: "relaxed" });
    return {
      rows: transaction.objectStore("rows"),
      writers: transaction.objectStore("writers"),
      ended: ended(transaction),
    };
  }

  #sign(writers: PageRows, prefix: Bytes): void {
    writers.put({ id: this.#id, at: Date.now() } satisfies Writer, prefix);
  }
}

/** The key range of one prefix's rows. In IndexedDB, arrays sort after strings and bytes. */
function allOf(prefix: Bytes): unknown {
  return globals.IDBKeyRange.bound([prefix], [prefix, []]);
}
