/**
 * Records all that workerd stores for an app, for `released-app.test.ts` of later versions.
 * `record.ts` calls it.
 *
 *   do/          the Durable Objects of the default store and of a named one. Each store has pages
 *                below branches, a journal, a collection, jobs in every state, and a schedule
 *   state.json   what clients saw of them
 */
import { createHash } from "node:crypto";
import { globSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";
import { JobQueue, connect, functionsOf } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { PATIENT, startServerless } from "../edge/edge.ts";
import type { StrictEdge } from "../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { nextTick } from "./app-definitions.ts";
import type { Task, functions } from "./app-definitions.ts";
import { keepFolder } from "./files.ts";

const SECRET = "the secret of the released app";
const DECADE_SECONDS = 315_360_000;
/** Filling both stores takes less time than this. */
const RECORDING_MILLISECONDS = 45_000;

export const STORE_NAMES = ["default", "acme"] as const;
export type StoreName = (typeof STORE_NAMES)[number];

export interface RecordedApp {
  /** When each store's reminder and next tick are due, in Unix milliseconds. The app stopped earlier. */
  readonly dueAt: number;
  readonly stores: Partial<Record<StoreName, readonly Digest[]>>;
}

/** The keys below `data/` at a revision. */
export interface Digest {
  readonly revision: number;
  readonly count: number;
  readonly hash: string;
}

export function startApp(dataDir: string): Promise<StrictEdge> {
  const entry = join(import.meta.dirname, "..", "worker", "apps", "released-app.ts");
  return startServerless(
    dataDir,
    { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_SECRET: SECRET },
    { entry },
  );
}

export function connectTo({ url }: StrictEdge, name: StoreName): Store<string> {
  const named = name === "default" ? {} : { store: name };
  return connect({ edge: url, token: SECRET, timeoutMilliseconds: 30_000, ...named });
}

export async function digestAt(store: Store<string>, revision: number): Promise<Digest> {
  const hash = createHash("sha256");
  for await (const entry of store.entries({ prefix: "data/" }, { revision })) {
    const { key, value, createRevision, modRevision, version } = entry;
    hash.update(JSON.stringify([key, value, createRevision, modRevision, version]));
  }
  const count = await store.count({ prefix: "data/" }, { revision });
  return { revision, count, hash: hash.digest("hex") };
}

/** The recorded tasks have the numbers 0 to 5, which are also their IDs. */
export function taskOf(number: number): Task {
  const owner = number % 2 === 0 ? "ada" : "grace";
  return { owner, due: 3 - number, slug: `é\u0000${number}`, tags: ["all", `tag ${number % 3}`] };
}

/** Writes enough for several checkpoints. */
export async function putBulk(store: Store<string>, prefix: string): Promise<void> {
  for (let batch = 0; batch < 20; batch += 1) {
    const numbers = Array.from({ length: 100 }, (_, position) => position * 20 + batch);
    await store.putMany(numbers.map((number) => [prefix + number, String(number).padEnd(100)]));
  }
}

/** Returns the keys before and after the last changes, which are only in the journal. */
export async function fillPages(store: Store<string>): Promise<Digest[]> {
  await store.put("data/large", "0123456789".repeat(90_000));
  await store.put(`data/${"long".repeat(1500)}`, "a key that takes most of a page");
  await store.put("data/expiring", "in ten years", { ttl: DECADE_SECONDS });
  await putBulk(store, "data/a/");
  const deleted = await store.delete({ prefix: "data/a/1" });
  await store.compact(deleted.revision, { physical: true });
  await store.delete({ prefix: "data/a/2" });
  await putBulk(store, "data/b/");
  const older = await store.put("data/a/3", "overwritten");
  await store.delete("data/a/4");
  const last = await store.put("data/a/5", "a value with a row of its own".padEnd(3000));
  return [await digestAt(store, older.revision), await digestAt(store, last.revision)];
}

/** Leaves a job in each state. The app has no handler for this queue. */
async function fillQueue(store: Store<string>): Promise<void> {
  const queue = new JobQueue(store, "mail");
  const quiet = { onError: () => undefined };
  await queue.add("dead");
  const fail = (): Promise<never> => Promise.reject(new Error("no such address"));
  await queue.work(fail, { ...quiet, attempts: 1, untilEmpty: true }).done;
  await queue.add("running");
  const started = Promise.withResolvers<void>();
  const hang = (): Promise<never> => new Promise(() => started.resolve());
  queue.work(hang, { ...quiet, ttl: 5 }).done.catch(() => undefined);
  await started.promise;
  await queue.add("second", { id: "once", idTtl: DECADE_SECONDS });
  await queue.add("first", { priority: -1, timeLimitMilliseconds: 60_000 });
  await queue.add("later", { delaySeconds: DECADE_SECONDS, debounce: "digest" });
}

/** Moves SQLite's write-ahead logs into their databases, which takes a fifth of the space. */
function mergeLogs(folder: string): void {
  for (const name of globSync("**/*.sqlite", { cwd: folder })) {
    using database = new DatabaseSync(join(folder, name));
    database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
  }
}

export async function recordApp(folder: string): Promise<void> {
  const untilTick = nextTick(new Date()).getTime() - Date.now();
  if (untilTick < RECORDING_MILLISECONDS) await sleep(untilTick + 100);
  const recorded: RecordedApp = { dueAt: nextTick(new Date()).getTime(), stores: {} };
  const work = makeTempDir("released-app");
  const app = await startApp(work);
  const clients = STORE_NAMES.map((name) => ({ name, store: connectTo(app, name) }));
  try {
    for (const { name, store } of clients) {
      const api = functionsOf<typeof functions>(store);
      for (let number = 0; number < 6; number += 1) await api.addTask(`${number}`, taskOf(number));
      await api.remind("0", recorded.dueAt);
      recorded.stores[name] = await fillPages(store);
      await fillQueue(store);
    }
  } finally {
    // The app stops first, so that the workers can't give their jobs back.
    await app.stop();
    for (const { store } of clients) store.close();
  }
  if (Date.now() >= recorded.dueAt) throw new Error("the schedule ticked meanwhile: record again");
  mergeLogs(work);
  keepFolder(join(work, "do"), join(folder, "do"));
  writeFileSync(join(folder, "state.json"), `${JSON.stringify(recorded, undefined, 2)}\n`);
  removeTempDir(work);
}
