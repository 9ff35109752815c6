/**
 * What queues and semaphores cost with many contenders or a long backlog.
 *
 * @module-tag slow
 */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import {
  PriorityQueue,
  Queue,
  RpcError,
  Semaphore,
  key,
  remove,
} from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import type { Op } from "../../../../shared/wire/command.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
const numbers = (length: number): number[] => Array.from({ length }, (_, at) => at);
const isWrite = (op: Op): boolean =>
  op.kind === "txn" ? [...op.success, ...op.failure].some(isWrite) : op.kind !== "range";

/** Counts the calls of its clients. Each write is one log entry. */
class Meter {
  writes = 0;
  scans = 0;

  connect({ tripMilliseconds = 0, opsMax = Infinity } = {}): Store<string> {
    const store = cases.connect();
    const { client } = store.scope;
    const call = client.call.bind(client);
    client.call = async (request, options) => {
      const { op } = request as { op?: Op };
      if (op?.kind === "txn" && Math.max(op.success.length, op.failure.length) > opsMax)
        throw new RpcError("invalidArgument", "too many operations", { code: "tooManyOps" });
      if (op !== undefined && isWrite(op)) this.writes += 1;
      if (op?.kind === "range" && op.sortTarget === "create") this.scans += 1;
      if (tripMilliseconds > 0) await sleep(tripMilliseconds);
      return call(request, options);
    };
    return store;
  }
}

async function fill(store: Store<string>, count: number, gapMilliseconds = 0): Promise<void> {
  for (const item of numbers(count)) {
    await new Queue(store, "q").enqueue(`${item}`);
    if (gapMilliseconds > 0) await sleep(gapMilliseconds);
  }
}

test.each([
  ["a backlog", 200, 0, 100],
  ["a stream", 100, 5, 100],
  ["a stream of about one item for each race", 60, 15, 100],
  ["a trickle", 40, 300, 100],
  ["a trickle to one client", 40, 300, 1],
])(
  "with 100 consumers and %s, an item takes at most 10 log entries",
  async (_, count, gap, clients) => {
    const meter = new Meter();
    const stores = numbers(clients).map(() => meter.connect({ tripMilliseconds: 10 }));
    const filled = fill(meter.connect(), count, gap);
    if (gap === 0) await filled;
    const done = new AbortController();
    const taken: number[] = [];
    const consumers = numbers(100).map(async (at) => {
      const store = stores[at % clients] as Store<string>;
      const signal = AbortSignal.any([done.signal]);
      while (taken.length < count)
        taken.push(Number((await new Queue(store, "q").dequeue({ signal })).value));
      done.abort();
    });
    await Promise.allSettled([filled, ...consumers]);
    expect(taken.toSorted((a, b) => a - b)).toEqual(numbers(count));
    expect(meter.writes / count).toBeGreaterThanOrEqual(2);
    expect(meter.writes / count).toBeLessThanOrEqual(10);
  },
);

const TRIP_MILLISECONDS = 20;

/** Returns a client whose dequeue has lost so many races in a row to a rival, which is now gone. */
async function loserOf(
  races: number,
  tripMilliseconds = TRIP_MILLISECONDS,
): Promise<Store<string>> {
  const rival = new Queue(cases.connect(), "q");
  const store = new Meter().connect({ tripMilliseconds });
  for (let race = 0; race < races; race += 1) {
    await rival.enqueue("lost");
    const lost = new Queue(store, "q").tryDequeue();
    await sleep(1.5 * tripMilliseconds);
    await rival.dequeue();
    expect(await lost).toBeUndefined();
  }
  return store;
}

/** Returns how many round trips it takes to dequeue an item that is already there. */
async function tripsToDequeue(store: Store<string>): Promise<number> {
  await fill(cases.connect(), 1);
  const startedAt = performance.now();
  await new Queue(store, "q").dequeue();
  return (performance.now() - startedAt) / TRIP_MILLISECONDS;
}

/** Returns a signal that aborts after this much virtual time. */
function abortAfter(milliseconds: number): AbortSignal {
  const timeout = new AbortController();
  void sleep(milliseconds).then(() => timeout.abort());
  return timeout.signal;
}

test("a consumer doesn't back off after a single loss", async () => {
  expect(await tripsToDequeue(await loserOf(1))).toBeCloseTo(2, 0);
});

test("a consumer that has lost races backs off only until it wins", async () => {
  const store = await loserOf(3);
  expect(await tripsToDequeue(store)).toBeGreaterThan(3);
  expect(await tripsToDequeue(store)).toBeCloseTo(2, 0);
});

test("a consumer that has lost races doesn't back off after a quiet time", async () => {
  const store = await loserOf(3);
  await sleep(11_000);
  expect(await tripsToDequeue(store)).toBeCloseTo(2, 0);
});

test.for([
  ["its signal", 7.5, (store) => new Queue(store, "q").dequeue({ signal: abortAfter(3000) })],
  [
    "its store's signal",
    7.5,
    (store) => new Queue(store.withDefaults({ signal: abortAfter(3000) }), "q").dequeue(),
  ],
  ["its timeout", 2.5, (store) => new Queue(store, "q").dequeue({ timeoutMilliseconds: 3000 })],
] satisfies [string, number, (store: Store<string>) => Promise<unknown>][])(
  "a consumer that has lost races takes an item for which %s leaves %d round trips",
  async ([, trips, dequeue]) => {
    for (let round = 0; round < 10; round += 1) {
      const taken = dequeue(await loserOf(3));
      await sleep(3000 - trips * TRIP_MILLISECONDS);
      await fill(cases.connect(), 1);
      expect((await taken).value).toBe("0");
    }
  },
);

test("far from the store, a backoff leaves a dequeue the time to take its item", async () => {
  for (let round = 0; round < 10; round += 1) {
    const queue = new PriorityQueue(await loserOf(3, 1000), "q");
    await new PriorityQueue(cases.connect(), "q").enqueue("late", 1);
    expect((await queue.dequeue({ timeoutMilliseconds: 6100 })).value).toBe("late");
  }
});

test("its store's signal ends a consumer's backoff", async () => {
  const store = await loserOf(3);
  await fill(cases.connect(), 1);
  const startedAt = performance.now();
  const signal = abortAfter(1.1 * TRIP_MILLISECONDS);
  const taken = new Queue(store.withDefaults({ signal }), "q").dequeue();
  await expect(taken).rejects.toMatchObject({ code: "canceled" });
  expect(performance.now() - startedAt).toBeLessThan(2.5 * TRIP_MILLISECONDS);
});

test("a consumer that has lost races takes an item although more urgent ones keep arriving", async () => {
  const store = await loserOf(3);
  const producer = new PriorityQueue(cases.connect(), "q");
  let priority = 1000;
  using _ = setInterval(() => void producer.enqueue("urgent", (priority -= 1)), TRIP_MILLISECONDS);
  const taken = await new PriorityQueue(store, "q").dequeue({
    signal: abortAfter(12 * TRIP_MILLISECONDS),
  });
  expect(taken.value).toBe("urgent");
});

test("a backlog of 1100 items is drained in order with three scans", async () => {
  const meter = new Meter();
  const store = meter.connect();
  await fill(store, 1100);
  for (const item of numbers(1100))
    expect((await new Queue(store, "q").dequeue()).value).toBe(`${item}`);
  expect(meter.scans).toBe(3);
});

/** The dequeue of 0.5.0. */
async function releasedDequeue(store: Store<string>): Promise<void> {
  const { entries } = await store.list(
    { prefix: "q/" },
    { sort: { by: "create", order: "ascend" }, limit: 1 },
  );
  for (const entry of entries)
    await store.txn({
      if: [key(entry.key).modRevision.equals(entry.modRevision)],
      do: [remove(entry.key)],
    });
}

test.each([128, 2])(
  "items leave in order beside consumers of 0.5.0, with %i operations allowed",
  async (opsMax) => {
    const store = cases.connect();
    await fill(store, 80);
    const { entries, revision } = await store.list(
      { prefix: "q/" },
      { sort: { by: "create", order: "ascend" } },
    );
    const consumers = numbers(6).map(async (at) => {
      const own = new Meter().connect({ tripMilliseconds: 3 + at, opsMax });
      while ((await store.count({ prefix: "q/" })) > 0)
        await (at % 3 === 0 ? releasedDequeue(own) : new Queue(own, "q").tryDequeue());
    });
    await Promise.all(consumers);
    const deleted: string[] = [];
    for await (const event of store.watch({ prefix: "q/" }, { fromRevision: revision + 1 })) {
      deleted.push(event.key);
      if (deleted.length === entries.length) break;
    }
    expect(deleted).toEqual(entries.map((entry) => entry.key));
  },
);

test("remembered keys hide no urgent, changed or recreated item", async () => {
  const other = cases.connect();
  const queue = new PriorityQueue(cases.connect(), "q");
  const next = async () => (await queue.dequeue()).value;
  for (const item of numbers(50)) await other.put(`q/00005/${item}`, `${item}`);
  expect([await next(), await next()]).toEqual(["0", "1"]);
  await other.delete("q/00005/2");
  await other.put("q/00005/2", "now the last");
  await other.put("q/00005/3", "changed");
  await new PriorityQueue(other, "q").enqueue("urgent", 1);
  expect([await next(), await next(), await next()]).toEqual(["urgent", "changed", "4"]);
});

test("a semaphore's release makes only as many waiters read as it has permits", async () => {
  const meter = new Meter();
  let holders = 0;
  let holdersMax = 0;
  const users = numbers(40).map(async (at) => {
    const permit = await new Semaphore(meter.connect(), "s", { permits: 3 }).acquire();
    holders += 1;
    holdersMax = Math.max(holdersMax, holders);
    await sleep(50 + 37 * (at % 5));
    holders -= 1;
    await permit.release();
  });
  await Promise.all(users);
  expect(holdersMax).toBe(3);
  expect(meter.scans / 40).toBeLessThanOrEqual(1 + 3);
});
