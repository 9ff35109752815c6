/** The uses of the manual's table "What a call costs", and that table's figures. */
import { readFileSync } from "node:fs";
import {
  Barrier,
  collection,
  DoubleBarrier,
  Election,
  JobQueue,
  json,
  Mutex,
  PriorityQueue,
  put,
  Queue,
  RateLimiter,
  ReadWriteLock,
  register,
  Semaphore,
} from "../../../shared/sdk/client/index.ts";
import type { Session, Store } from "../../../shared/sdk/client/index.ts";

/** No key may be left below this prefix once every use has ended. */
export const HELD = "held/";

/** `name` is the caller's own, so uses don't compete. */
type Use = (store: Store<string>, name: string, session: Session) => Promise<unknown>;

const idle = (): void => undefined;
const tasks = collection("tasks/", {
  codec: json<{ owner: string }>(),
  indexes: { byOwner: { fields: ["owner"] } },
});

export const USES: Readonly<Record<string, Use>> = {
  get: (store, name) => store.get(name),
  list: (store, name) => store.list({ prefix: name }),
  put: (store, name) => store.put(name, "v"),
  delete: (store, name) => store.delete(name),
  increment: (store, name) => store.increment(name),
  txn: (store, name) => store.txn({ do: [put(name, "v")] }),
  update: (store, name) => store.update(name, (value = "") => `${value}v`),
  "a lease: grant and revoke": async (store) => (await store.lease({ ttl: 60 })).revoke(),
  "Mutex.run": (store, name) => new Mutex(store, HELD + name, { ttl: 60 }).run(idle),
  "Mutex.run with a shared session": (store, name, session) =>
    new Mutex(store, HELD + name, { session }).run(idle),
  "ReadWriteLock: write and release, with a shared session": async (store, name, session) =>
    (await new ReadWriteLock(store, HELD + name, { session }).write()).release(),
  "Semaphore: acquire and release, with a shared session": async (store, name, session) =>
    (await new Semaphore(store, HELD + name, { session, permits: 2 }).acquire()).release(),
  "Election.run with a shared session": (store, name, session) =>
    new Election(store, HELD + name, { session }).run(idle),
  "Barrier: close, open and wait": async (store, name) => {
    const barrier = new Barrier(store, HELD + name);
    await barrier.close();
    await barrier.open();
    await barrier.wait();
  },
  "DoubleBarrier: enter and leave, with a shared session": async (store, name, session) => {
    const barrier = new DoubleBarrier(store, HELD + name, { session, count: 1 });
    await barrier.enter();
    await barrier.leave();
  },
  "Queue: enqueue and dequeue": async (store, name) => {
    const queue = new Queue(store, name);
    await queue.enqueue("v");
    await queue.dequeue();
  },
  "PriorityQueue: enqueue and dequeue": async (store, name) => {
    const queue = new PriorityQueue(store, name);
    await queue.enqueue("v", 1);
    await queue.dequeue();
  },
  "register and unregister": async (store, name) =>
    (await register(store, HELD + name, { address: "a:1" }, { ttl: 60 })).unregister(),
  "RateLimiter.take": (store, name) =>
    new RateLimiter(store, "api", { limit: 9, windowMilliseconds: 3_600_000 }).take(name),
  "JobQueue.add": (store, name) => new JobQueue(store, name).add("v"),
  "a collection's put": (store, name) => tasks.in(store).put(name, { owner: name }),
};

export interface Cost {
  readonly trips: number;
  readonly calls: number;
}

export function statedCosts(): Map<string, Cost> {
  const page = readFileSync(new URL("../../../docs/client/connect.md", import.meta.url), "utf8");
  const rows = page.replaceAll("`", "").matchAll(/^\| (.+) \| (\d+) \| (\d+) \|$/gm);
  return new Map(
    [...rows].map(([, use = "", trips, calls]) => [
      use,
      { trips: Number(trips), calls: Number(calls) },
    ]),
  );
}
