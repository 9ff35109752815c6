/**
 * The browser storage of an outbox: one IndexedDB database, `quorate-outbox {name}`, which all tabs
 * of an origin share. Tabs announce changes on a `BroadcastChannel`, and take turns sending by Web
 * Locks where those exist.
 *
 * Deleting the database empties the outbox: open connections close at once, and the next use
 * creates a new one.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import type { OutboxChange, OutboxRows, OutboxStorage } from "./outbox-storage.ts";
import { ended, hasIndexedDb, openPageDatabase } from "../page-database.ts";
import type { PageDatabase, PageRows } from "../page-database.ts";
import { TURN_MILLISECONDS } from "./outbox-limits.ts";

/** The part of `BroadcastChannel` that is used here. */
interface Channel {
  addEventListener(type: "message", listener: (event: { readonly data: unknown }) => void): void;
  postMessage(message: unknown): void;
  close(): void;
}
interface PageGlobals {
  readonly BroadcastChannel?: new (name: string) => Channel;
  readonly navigator?: {
    readonly storage?: { persist?(): Promise<boolean> };
    readonly locks?: {
      request(
        name: string,
        options: { signal: AbortSignal },
        work: () => Promise<void>,
      ): Promise<void>;
    };
  };
}

const page = globalThis as unknown as PageGlobals;

const ROWS = "rows";
/** The row that holds the version. Write IDs are hexadecimal, so none collides with it. */
const VERSION = "version";

export function browserOutbox(name: string): OutboxStorage {
  if (!hasIndexedDb()) {
    const text =
      "there is no IndexedDB here: name a storage, such as memoryOutbox(), which lasts as long as the process";
    throw new RpcError("invalidArgument", text, { code: "invalidArgument" });
  }
  return new BrowserOutbox(`quorate-outbox ${name}`);
}

class BrowserOutbox implements OutboxStorage {
  readonly #name: string;
  readonly #channel: Channel | undefined;
  #database: Promise<PageDatabase> | undefined;
  /** The latest write. It never rejects. */
  #writing: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(name: string) {
    this.#name = name;
    this.#channel = page.BroadcastChannel && new page.BroadcastChannel(name);
  }

  read(): Promise<OutboxRows> {
    return this.#within("readonly", (rows, resolve) => {
      const names = rows.getAllKeys();
      const values = rows.getAll();
      values.addEventListener("success", () => {
        const all = new Map(
          names.result.map((name, place) => [name as string, values.result[place]] as const),
        );
        const version = (all.get(VERSION) ?? "") as string;
        all.delete(VERSION);
        resolve({ version, rows: all as Map<string, Bytes> });
      });
    });
  }

  write(change: OutboxChange): Promise<boolean> {
    const made = this.#make(change);
    this.#writing = made.catch(() => undefined);
    return made;
  }

  async #make(change: OutboxChange): Promise<boolean> {
    const isMade = await this.#within<boolean>("readwrite", (rows, resolve) => {
      const version = rows.get(VERSION);
      version.addEventListener("success", () => {
        const isPresent = (version.result ?? "") === change.from;
        resolve(isPresent);
        if (!isPresent) return;
        rows.put(change.to, VERSION);
        for (const [name, row] of change.rows) {
          if (row === undefined) rows.delete(name);
          else rows.put(row, name);
        }
      });
    });
    if (isMade) this.#channel?.postMessage(change);
    return isMade;
  }

  /** Browsers reject every put above the quota, but accept a transaction that only deletes. */
  evict(version: string, names: readonly string[]): Promise<boolean> {
    return this.#within<boolean>("readwrite", (rows, resolve) => {
      const current = rows.get(VERSION);
      current.addEventListener("success", () => {
        resolve(current.result === version);
        if (current.result === version) for (const name of names) rows.delete(name);
      });
    });
  }

  async persist(): Promise<boolean> {
    return (await page.navigator?.storage?.persist?.()) ?? false;
  }

  follow(changed: (change: OutboxChange) => void): void {
    this.#channel?.addEventListener("message", ({ data }) => changed(data as OutboxChange));
  }

  async alone(work: () => Promise<void>): Promise<void> {
    const locks = page.navigator?.locks;
    if (locks === undefined) return work();
    const waiting = new AbortController();
    const timer = setTimeout(() => waiting.abort(), TURN_MILLISECONDS);
    let hasBegun = false;
    const begin = (): Promise<void> => {
      hasBegun = true;
      clearTimeout(timer);
      return work();
    };
    try {
      await locks.request(this.#name, { signal: waiting.signal }, begin);
    } catch (error) {
      if (hasBegun || !waiting.signal.aborted) throw error;
      await work();
    }
  }

  /** Closes the storage. A write in flight still completes and is announced. */
  close(): void {
    this.#isClosed = true;
    void this.#writing.then(() => this.#channel?.close());
    this.#database?.then((database) => database.close()).catch(() => undefined);
  }

  /** Runs a transaction, and resolves with the result of `use` once it has committed. */
  async #within<Result>(
    mode: "readonly" | "readwrite",
    use: (rows: PageRows, resolve: (result: Result) => void) => void,
  ): Promise<Result> {
    if (this.#isClosed) throw new RpcError("canceled", "the outbox was closed", { code: "closed" });
    this.#database ??= this.#open();
    const opening = this.#database;
    try {
      const transaction = (await opening).transaction([ROWS], mode, { durability: "strict" });
      const over = ended(transaction);
      let found: Result | undefined;
      use(transaction.objectStore(ROWS), (result) => {
        found = result;
      });
      await over;
      return found as Result;
    } catch (cause) {
      // Reopen on the next use: the database may have been deleted, or closed by the browser.
      this.#leave(opening);
      const isFull = (cause as { name?: unknown } | null)?.name === "QuotaExceededError";
      const text = isFull
        ? "the browser has no room left for this page: nothing was kept"
        : `the outbox's database can't be used: ${messageOf(cause)}`;
      throw new RpcError(isFull ? "resourceExhausted" : "unavailable", text, {
        code: isFull ? "outboxFull" : "outboxUnavailable",
        cause,
      });
    }
  }

  #open(): Promise<PageDatabase> {
    const opening = openPageDatabase(this.#name, { version: 1, stores: [ROWS] });
    const leave = (): void => this.#leave(opening);
    opening.then((database) => {
      database.addEventListener("versionchange", leave);
      database.addEventListener("close", leave);
    }, leave);
    return opening;
  }

  #leave(opening: Promise<PageDatabase>): void {
    if (this.#database === opening) this.#database = undefined;
    opening.then(
      (database) => database.close(),
      () => undefined,
    );
  }
}
