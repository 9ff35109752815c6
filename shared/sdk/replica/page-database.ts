/** A promise wrapper for the part of IndexedDB that replicas and outboxes use. */
import { within } from "../../base/time/timers.ts";

/** A page continues without its database if it doesn't open within this time. */
const LOCAL_STORAGE_MILLISECONDS = 5000;

interface PageRequest<Result> {
  readonly result: Result;
  readonly error: Error | null;
  addEventListener(type: "success" | "error" | "upgradeneeded", listener: () => void): void;
}

export interface PageRows {
  get(key: unknown): PageRequest<unknown>;
  getAll(range?: unknown): PageRequest<unknown[]>;
  getAllKeys(range?: unknown): PageRequest<unknown[]>;
  put(value: unknown, key: unknown): unknown;
  delete(keyOrRange: unknown): unknown;
}

export interface PageTransaction {
  readonly error: Error | null;
  objectStore(name: string): PageRows;
  addEventListener(type: "complete" | "abort", listener: () => void): void;
}

export interface PageDatabase {
  createObjectStore(name: string): unknown;
  transaction(
    names: readonly string[],
    mode: "readonly" | "readwrite",
    options: { durability: "relaxed" | "strict" },
  ): PageTransaction;
  close(): void;
  addEventListener(type: "versionchange" | "close", listener: () => void): void;
}

interface Factory {
  open(name: string, version: number): PageRequest<PageDatabase>;
  deleteDatabase(name: string): PageRequest<unknown>;
}

const page = globalThis as unknown as { readonly indexedDB?: Factory | undefined };

/** Whether the runtime has IndexedDB, as only browsers do. */
export function hasIndexedDb(): boolean {
  return page.indexedDB !== undefined;
}

/**
 * Opens or creates a database with these object stores. It fails on a database of a newer version.
 */
export async function openPageDatabase(
  name: string,
  { version, stores }: { readonly version: number; readonly stores: readonly string[] },
): Promise<PageDatabase> {
  const request = factory().open(name, version);
  request.addEventListener("upgradeneeded", () => {
    for (const store of stores) request.result.createObjectStore(store);
  });
  const opening = done(request);
  return within(opening, { milliseconds: LOCAL_STORAGE_MILLISECONDS }, () => {
    // Close the database if it opens after the timeout.
    opening.then(
      (late) => late.close(),
      () => undefined,
    );
    return new Error("IndexedDB did not open in time: another page may be blocking it");
  });
}

/** Deletes a database, and resolves once no page has it open. */
export async function deletePageDatabase(name: string): Promise<void> {
  await done(factory().deleteDatabase(name));
}

/** Resolves when the transaction has committed, and rejects if it aborts. */
export function ended(transaction: PageTransaction): Promise<void> {
  return new Promise((resolve, reject) => {
    transaction.addEventListener("complete", resolve);
    transaction.addEventListener("abort", () =>
      reject(transaction.error ?? new Error("IndexedDB aborted the write")),
    );
  });
}

function factory(): Factory {
  if (page.indexedDB === undefined) throw new Error("there is no IndexedDB here");
  return page.indexedDB;
}

function done<Result>(request: PageRequest<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    request.addEventListener("success", () => resolve(request.result));
    request.addEventListener("error", () => reject(request.error ?? new Error("IndexedDB failed")));
  });
}
