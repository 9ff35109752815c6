/** The helpers as methods of `Store`, and the timeouts of calls that wait. */
import { expect, expectTypeOf, test } from "vitest";
import {
  Barrier,
  ConflictError,
  DoubleBarrier,
  Election,
  Mutex,
  Queue,
  ReadWriteLock,
  Semaphore,
  json,
} from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();

test("the methods use the view's namespace and codec, and pass their options on", async () => {
  const root = cases.connect();
  const store = root.namespace("app/").as(json<number>());
  await store.create("a", 1, { ttl: 600 });
  await expect(store.create("a", 2)).rejects.toBeInstanceOf(ConflictError);
  const seen = (await store.get("a")) ?? expect.unreachable();
  await store.replace(seen, 2);
  await expect(store.replace(seen, 3)).rejects.toBeInstanceOf(ConflictError);
  expect((await store.update("a", (value = 0) => value * 10)).value).toBe(20);
  expect(await store.increment("a")).toBe(21);
  expectTypeOf(await store.increment("a", 2n)).toEqualTypeOf<bigint>();
  expect(await store.secondsLeft("a")).toBeGreaterThan(500);

  await store.putMany(Object.entries({ b: 2, c: 3 }));
  const values = (await store.getMany(["c", "none", "a"])).map((entry) => entry?.value);
  expect(values).toEqual([3, undefined, 23]);
  const { cursor } = await store.listPage({ all: true }, { limit: 2 });
  expect((await store.listPage({ all: true }, { cursor })).entries).toMatchObject([{ key: "c" }]);
  expect((await store.getAndDelete("b"))?.value).toBe(2);
  expect(await root.count({ prefix: "app/" })).toBe(2);
});

test("a misspelt option is named, with the options that exist", async () => {
  await expect(cases.connect().put("a", "1", { expiry: 60 } as object)).rejects.toThrow(
    /^unknown option "expiry"; expected "lease", "keepLease", "previous", "ttl", /,
  );
});

test("every wait ends at its timeout, and leaves no key behind", async () => {
  const store = cases.connect();
  await new Mutex(store, "taken").lock();
  await new ReadWriteLock(store, "shared").write();
  await new Barrier(store, "closed").close();
  const before = await store.count({ all: true });
  const soon = { timeoutMilliseconds: 300 };
  const waits = [
    new Mutex(store, "taken").lock(soon),
    new Mutex(store, "taken", soon).run(() => expect.unreachable()),
    new Semaphore(store, "taken", { permits: 1 }).acquire(soon),
    new Election(store, "taken").run(() => expect.unreachable(), { value: "me", ...soon }),
    new ReadWriteLock(store, "shared").read(soon),
    new ReadWriteLock(store, "shared").write(soon),
    new Barrier(store, "closed").wait(soon),
    new DoubleBarrier(store, "pair", { count: 2 }).enter(soon),
    new Queue(store, "empty").dequeue(soon),
  ];
  for (const outcome of await Promise.allSettled(waits)) {
    expect(outcome).toMatchObject({ reason: { status: "deadlineExceeded" } });
  }
  await expect.poll(() => store.count({ all: true })).toBe(before);
  await expect(new Mutex(store, "free").lock({ timeout: 5 } as object)).rejects.toThrow("unknown");
});
