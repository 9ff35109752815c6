/** The options that all calls share have an effect everywhere, and waits end in a lasting outage. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import {
  Barrier,
  DoubleBarrier,
  Election,
  JobQueue,
  LiveValue,
  Mutex,
  PriorityQueue,
  Queue,
  Semaphore,
  openSession,
} from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox } from "../../../shared/sdk/replica/outbox/outbox.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const traced = { traceparent };

describe("traceparent", () => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await startTestCluster();
  });
  afterAll(() => cluster.stop());

  /** Returns the distinct traceparents of the reads, writes and watches that reach the member. */
  async function tracesOf(work: () => Promise<unknown>): Promise<unknown[]> {
    const { kv, watch } = cluster.member(0).services;
    const spies = [
      vi.spyOn(kv, "range"),
      vi.spyOn(kv, "put"),
      vi.spyOn(kv, "txn"),
      vi.spyOn(watch, "open"),
    ];
    await work();
    const calls = spies.flatMap((spy) => spy.mock.calls as unknown[][]);
    for (const spy of spies) spy.mockRestore();
    const contexts = calls.map((call) => call.find((each) => "requireLeader" in Object(each)));
    return [...new Set(contexts.map((each) => (each as Partial<typeof traced>).traceparent))];
  }

  const brief = { ...traced, timeoutMilliseconds: 100 };
  const timesOut = (wait: Promise<unknown>) => expect(wait).rejects.toThrow("timed out");

  test.each<[string, (store: Store<string>) => Promise<unknown>]>([
    ["a watch", (store) => store.watch("a", traced).ready],
    ["a live value", (store) => new LiveValue(store, "a", traced).ready],
    ["update", (store) => store.update("a", () => "1", traced)],
    [
      "a lock that waits",
      (store) =>
        new Mutex(store, "m", traced).run(() => timesOut(new Mutex(store, "m").lock(brief))),
    ],
    ["a semaphore", (store) => new Semaphore(store, "s", { permits: 1 }).acquire(traced)],
    ["an election", (store) => new Election(store, "e").campaign("me", traced)],
    ["a queue", (store) => timesOut(new PriorityQueue(store, "q").dequeue(brief))],
    [
      "a barrier",
      async (store) => {
        await new Barrier(store, "b").close(traced);
        await timesOut(new Barrier(store, "b").wait(brief));
      },
    ],
    [
      "a double barrier",
      async (store) => {
        const barrier = new DoubleBarrier(store, "d", { count: 1 });
        await barrier.enter(traced);
        await barrier.leave(traced);
      },
    ],
    [
      "jobs",
      async (store) => {
        const queue = new JobQueue(store, "j");
        await queue.add("a", { ...traced, debounce: "a" });
        await queue.work(() => undefined, { ...traced, untilEmpty: true }).done;
      },
    ],
    [
      "an outbox",
      async (store) => {
        await using outbox = await openOutbox(store, {
          name: "a",
          storage: memoryOutbox(),
          ...traced,
        });
        await outbox.settled(await outbox.put("a", "1"));
      },
    ],
  ])("reaches the member with each request of %s", async (name, work) => {
    await using store = cluster.connect({ namespace: `${name}/` });
    expect(await tracesOf(() => work(store))).toEqual([traceparent]);
  });

  test("of an outbox's write is sent with it", async () => {
    await using outbox = await openOutbox(cluster.connect(), {
      name: "a",
      storage: memoryOutbox(),
    });
    expect(
      await tracesOf(async () => outbox.settled(await outbox.put("a", "1", traced))),
    ).toContain(traceparent);
  });

  test.each(["socket", "post"] as const)(
    "of connect is the default of all views (%s)",
    async (transport) => {
      await using store = cluster.connect({ ...traced, transport }).namespace("view/");
      expect(
        await tracesOf(() => Promise.all([store.put("a", "1"), store.watch("a").ready])),
      ).toEqual([traceparent]);
      expect(await tracesOf(() => store.get("a", { traceparent: "own" }))).toEqual(["own"]);
    },
  );
});

test("the signal of connect closes the client", async () => {
  await using cluster = await startTestCluster();
  const stop = new AbortController();
  const store = cluster.connect({ signal: stop.signal });
  const lease = await store.lease(60);
  stop.abort();
  expect(lease.signal.aborted).toBe(true);
  await expect(store.get("a")).rejects.toThrow("closed");
  await expect(cluster.connect({ signal: stop.signal }).get("a")).rejects.toThrow("closed");
});

describe("in an outage", () => {
  test.each(["is down", "has no quorum"])(
    "waits without a lease fail if the cluster %s",
    async (how) => {
      await using cluster = await startTestCluster({ members: 3 });
      const store = cluster.connect({ to: [0], timeoutMilliseconds: 2000 });
      await new Barrier(store, "b").close();
      const group = [1, 2].map(() => new DoubleBarrier(store, "d", { count: 2, ttl: 600 }));
      await Promise.all(group.map((each) => each.enter()));
      const waits = Promise.allSettled([
        new Queue(store, "q").dequeue(),
        new Barrier(store, "b").wait(),
        group[0]?.leave(),
        store.watch("a", { outageMillisecondsMax: 100 })[Symbol.asyncIterator]().next(),
      ]);
      await expect.poll(() => cluster.member(0).watches, { timeout: 10_000 }).toBe(4);
      for (const position of how === "is down" ? [0] : [1, 2]) cluster.member(position).kill();
      const failed = { status: "rejected", reason: { status: "unavailable", retryable: true } };
      expect(await waits).toMatchObject([failed, failed, failed, failed]);
    },
  );

  test("a dequeue survives a reconnect, and then waits on without a limit", async () => {
    await using cluster = await startTestCluster();
    const queue = new Queue(cluster.connect({ timeoutMilliseconds: 2000 }), "q");
    const taking = queue.dequeue();
    await expect.poll(() => cluster.member(0).watches).toBe(1);
    cluster.member(0).cutClients();
    await sleep(2300);
    await queue.enqueue("late");
    expect((await taking).value).toBe("late");
  });

  test("a lock's timeout holds although its key can't be removed", async () => {
    await using cluster = await startTestCluster();
    const store = cluster.connect();
    const session = await openSession(store, { ttl: 600 });
    await new Mutex(store, "m", { ttl: 600 }).lock();
    const waiting = new Mutex(store, "m", { session }).lock({ timeoutMilliseconds: 2000 });
    await expect.poll(() => store.count({ prefix: "m/" })).toBe(2);
    cluster.member(0).kill();
    await expect(waiting).rejects.toMatchObject({ code: "deadlineExceeded" });
    cluster.member(0).start();
    await expect.poll(() => store.count({ prefix: "m/" }), { timeout: 15_000 }).toBe(1);
  });
});
