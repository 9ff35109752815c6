/** Data recipes on an in-memory cluster: queues, transactional memory, live values and services. */
import { beforeEach, describe, expect, expectTypeOf, test, vi } from "vitest";
import {
  Election,
  LiveRange,
  LiveValue,
  PriorityQueue,
  Queue,
  RpcError,
  Services,
  ValueError,
  atomically,
  json,
  put,
  register,
} from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;

beforeEach(() => {
  store = cases.connect();
});

describe("queues", () => {
  test("items are dequeued in order, each by one consumer", async () => {
    const queue = new Queue(store.as(json<number>()), "q");
    const takers = Array.from({ length: 4 }, async () => {
      const taken: number[] = [];
      for (let n = 0; n < 5; n += 1) taken.push((await queue.dequeue()).value);
      return taken;
    });
    for (let n = 0; n < 20; n += 1) await queue.enqueue(n);
    const taken = await Promise.all(takers);
    for (const mine of taken) expect(mine).toEqual([...mine].sort((a, b) => a - b));
    expect(taken.flat().sort((a, b) => a - b)).toEqual(Array.from({ length: 20 }, (_, n) => n));
    expect(await queue.tryDequeue()).toBeUndefined();
  });

  test("items are ordered by priority, then by age", async () => {
    const queue = new PriorityQueue(store, "p");
    await queue.enqueue("late, second", 7);
    await queue.enqueue("early", 3);
    await queue.enqueue("late, third", 7);
    await queue.enqueue("first of all", 0);
    const values: (string | undefined)[] = [];
    for (let n = 0; n < 4; n += 1) values.push((await queue.tryDequeue())?.value);
    expect(values).toEqual(["first of all", "early", "late, second", "late, third"]);
    await expect(queue.enqueue("x", -1)).rejects.toThrow("a priority must be");
  });

  test("when others take the last item of a priority, the next priority is served", async () => {
    const queue = new PriorityQueue(store, "p");
    await queue.enqueue("urgent", 0);
    await queue.enqueue("other", 5);
    const list = store.list.bind(store);
    vi.spyOn(store, "list").mockImplementationOnce(async (...given) => {
      const seen = await list(...given);
      await store.delete({ prefix: "p/00000/" });
      return seen;
    });
    expect(await queue.tryDequeue()).toMatchObject({ value: "other" });
  });

  test("a queue ignores nested queues and other deeper keys", async () => {
    await new Queue(store, "mail/urgent").enqueue("urgent");
    await new PriorityQueue(store, "mail/ranked").enqueue("ranked", 1);
    for (let n = 0; n < 40; n += 1) await store.put(`mail/0/${n}`, "the app's own");
    const count = await store.count({ all: true });
    for (const queue of [new Queue(store, "mail"), new PriorityQueue(store, "mail")]) {
      expect(await queue.tryDequeue()).toBeUndefined();
      expect(await store.count({ all: true })).toBe(count);
      await (queue instanceof Queue ? queue.enqueue("letter") : queue.enqueue("letter", 3));
      expect(await queue.dequeue()).toMatchObject({ value: "letter" });
    }
  });

  test("a waiting dequeue can be cancelled", async () => {
    const signal = AbortSignal.timeout(50);
    await expect(new Queue(store, "q").dequeue({ signal })).rejects.toMatchObject({
      code: "canceled",
    });
  });
});

describe("transactional memory", () => {
  test("concurrent reads see one revision", async () => {
    const accounts = store.as(json<number>());
    await accounts.txn({ do: [put("alice", 10), put("bob", 0)] });
    const list = accounts.list.bind(accounts);
    accounts.list = async (selector, options) => {
      // Bob's balance is read after the transfer to him.
      if (selector === "bob") await accounts.txn({ do: [put("alice", 0), put("bob", 10)] });
      return list(selector, options);
    };
    const { result } = await atomically(accounts, (run) =>
      Promise.all([run.get("alice"), run.get("bob")]),
    );
    expect(result).toEqual([10, 0]);
  });

  test("concurrent transfers keep the sum, and each run sees one state", async () => {
    const accounts = store.as(json<number>());
    const names = ["a", "b", "c"];
    for (const name of names) await accounts.put(name, 100);
    let runs = 0;
    const transfer = (n: number): Promise<unknown> =>
      atomically(accounts, async (run) => {
        runs += 1;
        const balances = [];
        for (const name of names) balances.push((await run.get(name)) ?? 0);
        expect(balances.reduce((sum, each) => sum + each, 0)).toBe(300);
        const [from, to] = [names[n % 3], names[(n + 1) % 3]] as [string, string];
        run.put(from, ((await run.get(from)) ?? 0) - 1);
        run.put(to, ((await run.get(to)) ?? 0) + 1);
        expect(await run.get(to)).toBeGreaterThan(0);
      });
    await Promise.all(Array.from({ length: 12 }, (_, n) => transfer(n)));
    expect(runs).toBeGreaterThan(12);
    const { entries } = await accounts.list({ all: true });
    expect(entries.map((entry) => entry.value)).toEqual([100, 100, 100]);
  });

  test("a key that is written but not read is checked against the snapshot; deletes and errors", async () => {
    await store.put("read", "1");
    let tries = 0;
    const { result, revision } = await atomically(store, async (run) => {
      tries += 1;
      await run.get("read");
      if (tries === 1) await store.put("written", "by somebody else");
      run.put("written", "by us");
      run.delete("read");
      expect(await run.get("read")).toBeUndefined();
      return tries;
    });
    expect(result).toBe(2);
    expect(await store.get("written")).toMatchObject({ value: "by us", modRevision: revision });
    expect(await store.get("read")).toBeUndefined();
    const failing = atomically(store, (run) => {
      run.put("never", "x");
      throw new Error("changed my mind");
    });
    await expect(failing).rejects.toThrow("changed my mind");
    expect(await store.get("never")).toBeUndefined();
  });
});

describe("live state", () => {
  test("a value follows its key across disconnects and compaction, and skips invalid values", async () => {
    const typed = store.as(json<{ level: string }>());
    const live = new LiveValue(typed, "config", { fallback: { level: "info" } });
    await live.ready;
    expect(live.current).toEqual({ level: "info" });
    await typed.put("config", { level: "debug" });
    await expect.poll(() => live.current?.level).toBe("debug");
    await store.put("config", "{");
    await expect.poll(() => live.invalid).toBeDefined();
    expect(live.current?.level).toBe("debug");
    cases.cluster.member(0).cutClients();
    const { revision } = await typed.put("config", { level: "warn" });
    await store.compact(revision);
    await expect.poll(() => live.current?.level).toBe("warn");
    expect(live.invalid).toBeUndefined();
    await store.delete("config");
    await expect.poll(() => live.current?.level).toBe("info");
    live.close();
  });

  test("the last valid value stays, even if it was never read, until its key is deleted", async () => {
    const typed = store.as(json<{ level: string }>());
    const live = new LiveValue(typed, "config");
    await live.ready;
    await typed.put("config", { level: "debug" });
    await store.put("config", "{");
    await expect
      .poll(() => live.invalid?.message)
      .toBe('the value of "config": the value is not valid JSON');
    expect(live.current).toEqual({ level: "debug" });
    await store.delete("config");
    await expect.poll(() => live.invalid).toBeUndefined();
    expect(live.current).toBeUndefined();
    await store.put("config", "[");
    await expect.poll(() => live.invalid).toBeInstanceOf(ValueError);
    expect(live.current).toBeUndefined();
    live.close();
  });

  test("an invalid value is not yielded", async () => {
    const live = new LiveValue(store.as(json<number>()), "n", { fallback: 0 });
    const seen: number[] = [];
    for await (const value of live) {
      seen.push(value);
      if (value === 2) break;
      if (value === 0) await store.put("n", "1");
      if (value !== 1) continue;
      await store.put("n", "one");
      await expect.poll(() => live.invalid).toBeDefined();
      setTimeout(() => void store.put("n", "2"), 20);
    }
    live.close();
    expect(seen).toEqual([0, 1, 2]);
  });

  test("with a fallback there is always a value, also in the types", () => {
    const typed = store.as(json<{ level: "debug" | "info" }>());
    const plain = new LiveValue(typed, "config");
    const filled = new LiveValue(typed, "config", { fallback: { level: "info" } });
    expectTypeOf(plain.current).toEqualTypeOf<{ level: "debug" | "info" } | undefined>();
    expectTypeOf(filled.current).toExtend<{ level: "debug" | "info" }>();
    expectTypeOf(filled.invalid).toEqualTypeOf<ValueError | undefined>();
    const kept: LiveValue<{ level: "debug" | "info" }> = filled;
    expect(kept.current).toEqual({ level: "info" });
    // @ts-expect-error the fallback is a value
    const wrong = new LiveValue(typed, "config", { fallback: "info" });
    for (const live of [plain, filled, wrong]) live.close();
  });

  test("a subscriber gets the state, then coalesced changes, until it unsubscribes", async () => {
    await store.put("r/0", "0");
    const live = new LiveRange(store, { prefix: "r/" });
    const states: ReadonlyMap<string, unknown>[] = [];
    const stop = live.subscribe((entries) => states.push(entries));
    await expect.poll(() => states.map(({ size }) => size)).toEqual([1]);
    await store.txn({ do: Array.from({ length: 100 }, (_, n) => put(`r/${n}`, "1")) });
    await expect.poll(() => states.at(-1)?.size).toBe(100);
    expect(states.length).toBeLessThan(10);
    expect(states[0]?.size).toBe(1);
    stop();
    const told = states.length;
    await store.put("r/more", "1");
    const other = new LiveValue(store, "r/more");
    await new Promise<void>((resolve) => {
      other.subscribe((value) => {
        if (value === "1") resolve();
      });
    });
    expect(states.length).toBe(told);
    live.close();
    other.close();
  });

  test("a transaction is shown whole or not at all", async () => {
    const live = new LiveRange(store, { prefix: "r/" });
    const seen = new Set<string>();
    const reading = (async () => {
      for await (const entries of live) {
        seen.add([...entries.values()].map(({ value }) => value).join());
        if (seen.has("20,20,20")) return;
      }
    })();
    for (let n = 1; n <= 20; n += 1) {
      await store.txn({ do: ["a", "b", "c"].map((name) => put(`r/${name}`, `${n}`)) });
    }
    await reading;
    live.close();
    for (const values of seen) expect(values).toMatch(/^(|(\d+),\2,\2)$/);
  });

  test("a subscriber that throws still gets the next state", async () => {
    const thrown: unknown[] = [];
    const apart = vi.spyOn(globalThis, "queueMicrotask").mockImplementation((callback) => {
      void (async () => callback())().catch((error: unknown) => thrown.push(error));
    });
    const live = new LiveRange(store, { prefix: "r/" });
    const sizes: number[] = [];
    live.subscribe(({ size }) => {
      sizes.push(size);
      if (size === 0) throw new Error("nothing to show");
    });
    await expect.poll(() => sizes).toEqual([0]);
    await store.put("r/a", "1");
    await expect.poll(() => sizes).toEqual([0, 1]);
    expect(thrown).toHaveLength(1);
    live.close();
    apart.mockRestore();
  });

  test("a subscriber gets a permanent error", async () => {
    const other = await startTestCluster({ users: { web: { password: "p", read: ["mine/"] } } });
    try {
      const live = new LiveRange(other.connect({ user: "web", password: "p" }), { prefix: "r/" });
      const error = await new Promise((resolve) => {
        live.subscribe(() => expect.unreachable("it may not be read"), resolve);
      });
      expect(error).toMatchObject({ status: "permissionDenied" });
    } finally {
      await other.stop();
    }
  });

  test("a range is iterated state by state; a slow reader skips to the newest", async () => {
    const live = new LiveRange(store, { prefix: "r/" });
    const states: string[] = [];
    for await (const entries of live) {
      states.push([...entries.keys()].join(","));
      if (states.length === 1) await store.put("r/a", "1");
      if (states.length === 2) {
        await store.put("r/b", "1");
        await store.put("r/c", "1");
        await store.delete("r/a");
        await expect.poll(() => live.current.has("r/a")).toBe(false);
      }
      if (states.length === 3) break;
    }
    live.close();
    expect(states).toEqual(["", "r/a", "r/b,r/c"]);
  });

  test("a range that can't be read reports the error", async () => {
    const live = new LiveRange(store, "");
    await expect(live.ready).rejects.toMatchObject({ status: "invalidArgument" });
  });
});

describe("services", () => {
  test("endpoints are discovered, balanced, skipped after a failure and unregistered", async () => {
    const one = await register(store, "api", { address: "10.0.0.1:80", metadata: { zone: "a" } });
    const two = await register(store, "api", { address: "10.0.0.2:80" });
    expect((await store.get("api/10.0.0.1:80"))?.value).toBe(
      '{"Op":0,"Addr":"10.0.0.1:80","Metadata":{"zone":"a"}}',
    );
    const services = new Services(store, "api");
    await services.ready;
    expect(services.current).toHaveLength(2);
    const asked: string[] = [];
    for (let n = 0; n < 4; n += 1) {
      await services.use(({ address }) => Promise.resolve(asked.push(address)));
    }
    expect(new Set(asked.slice(0, 2)).size).toBe(2);
    expect(asked.slice(0, 2)).toEqual(asked.slice(2));
    const failing = services.use(() => Promise.reject(new Error("down")));
    await expect(failing).rejects.toThrow("down");
    const after = await Promise.all(
      [1, 2, 3].map(() => services.use(({ address }) => Promise.resolve(address))),
    );
    expect(new Set(after).size).toBe(1);
    await one.unregister();
    await two.unregister();
    await expect.poll(() => services.current).toEqual([]);
    await expect(services.use(() => Promise.resolve())).rejects.toThrow("no registered endpoint");
    services.close();
  });

  test("leastBusy prefers the endpoint with fewer calls in flight", async () => {
    await using _one = await register(store, "api", { address: "a" });
    await using _two = await register(store, "api", { address: "b" });
    const services = new Services(store, "api", { balance: "leastBusy" });
    await services.ready;
    const never = new Promise<void>(() => undefined);
    let held = "";
    void services.use(({ address }) => {
      held = address;
      return never;
    });
    const picked = Array.from({ length: 200 }, () => services.pick()?.address);
    const free = picked.filter((address) => address !== held).length;
    expect(free).toBeGreaterThan(100);
    services.close();
  });

  test("malformed endpoints are skipped", async () => {
    for (const value of ["no JSON", "null", "{}"]) await store.put(`api/${value}`, value);
    await using _one = await register(store, "api", { address: "a" });
    const services = new Services(store, "api");
    await services.ready;
    expect(services.current).toEqual([{ address: "a" }]);
    services.close();
  });

  test("an endpoint is registered again after a lost lease, whatever became of its caller's signal", async () => {
    const waiting = new AbortController();
    const options = { ttl: 1, signal: waiting.signal };
    await using _registration = await register(store, "api", { address: "a" }, options);
    waiting.abort();
    const before = await store.get("api/a");
    await cases.cluster.expireLease({ id: before?.lease ?? 0n });
    await expect
      .poll(async () => (await store.get("api/a"))?.lease, { timeout: 5000 })
      .not.toBe(before?.lease);
    await expect.poll(async () => (await store.get("api/a")) !== undefined).toBe(true);
  });
});

describe("contention", () => {
  const increment = (on: Store<number>, key: string): Promise<unknown> =>
    atomically(on, async (run) => run.put(key, ((await run.get(key)) ?? 0) + 1));

  test("200 callers change one key at once, and newcomers don't overtake them", async () => {
    const numbers = store.as(json<number>());
    const order: number[] = [];
    const callers = Array.from({ length: 200 }, async (_, n) => {
      await increment(numbers, "counter");
      order.push(n);
    });
    const late = (async () => {
      while ((await numbers.get("counter")) === undefined);
      await Promise.all(Array.from({ length: 50 }, () => increment(numbers, "counter")));
      order.push(1000);
    })();
    await Promise.all([...callers, late]);
    expect((await numbers.get("counter"))?.value).toBe(250);
    expect(order.at(-1)).toBe(1000);
  });

  test("so do 30 independent clients in a Worker", async () => {
    vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
    try {
      const clients = Array.from({ length: 30 }, () =>
        cases.cluster.connect({ namespace: "apart/", transport: "socket" }).as(json<number>()),
      );
      await Promise.all(clients.map((client) => increment(client, "counter")));
      expect((await clients[0]?.get("counter"))?.value).toBe(30);
    } finally {
      vi.unstubAllGlobals();
    }
  });

  test("a cancelled run doesn't wait for its predecessors", async () => {
    const given = new AbortController();
    let begun = (): void => undefined;
    const isBegun = new Promise<void>((resolve) => {
      begun = resolve;
    });
    let end = (): void => undefined;
    const held = new Promise<void>((resolve) => {
      end = resolve;
    });
    let runs = 0;
    const slow = atomically(store, async (run) => {
      await run.get("raced");
      runs += 1;
      if (runs === 1) await store.put("raced", "by somebody else");
      else begun();
      if (runs === 2) await held;
      run.put("raced", "slow");
    });
    await isBegun;
    const quick = atomically(
      store,
      (run) => {
        run.put("raced", "quick");
        given.abort();
      },
      { signal: given.signal },
    );
    await expect(quick).rejects.toMatchObject({ status: "canceled" });
    end();
    await slow;
  });

  test("a run that always conflicts fails with a retryable error", async () => {
    const signal = AbortSignal.timeout(300);
    const given = atomically(
      store,
      async (run) => {
        await run.get("raced");
        await store.put("raced", "again");
        run.put("raced", "x");
      },
      { signal },
    );
    await expect(given).rejects.toMatchObject({ status: "canceled" });
    expect(new RpcError("aborted", "others were faster").retryable).toBe(true);
  });
});

describe("stopping background loops", () => {
  const watchers = (): number => cases.cluster.member(0).watches;
  /** An iterator that waits for its second value. */
  const waiting = async (
    loop: AsyncIterable<unknown>,
  ): Promise<[AsyncIterator<unknown>, Promise<unknown>]> => {
    const iterator = loop[Symbol.asyncIterator]();
    await iterator.next();
    return [iterator, iterator.next()];
  };

  test("leaving loops that wait leaves no watcher: ranges, values, services, leaders", async () => {
    await using _leader = await new Election(store, "line").campaign("me");
    await using _registration = await register(store, "api", { address: "a" });
    await expect.poll(watchers).toBe(0);
    const loops = await Promise.all([
      waiting(new LiveRange(store, { prefix: "r/" })),
      waiting(new LiveValue(store, "v")),
      waiting(new Services(store, "api")),
      waiting(new Election(store, "line").observe()),
    ]);
    await expect.poll(watchers).toBe(4);
    for (const [iterator, next] of loops) {
      await iterator.return?.();
      expect(await next).toMatchObject({ done: true });
    }
    await expect.poll(watchers).toBe(0);
  });

  test("a live value that is read outside its loop keeps running; a paused one resumes", async () => {
    const kept = new LiveValue(store, "v");
    expect(kept.current).toBeUndefined();
    for await (const _value of kept) break;
    const rested = new LiveValue(store, "v");
    for await (const _value of rested) break;
    await expect.poll(watchers).toBe(1);
    await store.put("v", "new");
    await expect.poll(() => kept.current).toBe("new");
    for await (const value of rested) {
      expect(value).toBe("new");
      break;
    }
    kept.close();
    await expect.poll(watchers).toBe(0);
  });

  test.each(["socket", "post"] as const)(
    "a closed client ends it without an error (%s)",
    async (transport) => {
      const own = cases.cluster.connect({ namespace: "closing/", transport });
      await using _leader = await new Election(store.namespace(""), "x").campaign("me");
      await new Election(own, "line").campaign("me");
      await register(own, "api", { address: "a" });
      const loops = await Promise.all([
        waiting(new LiveRange(own, { prefix: "r/" })),
        waiting(new LiveValue(own, "v")),
        waiting(new Services(own, "api")),
        waiting(new Election(own, "line").observe()),
      ]);
      const taking = new Queue(own, "q").dequeue();
      await expect.poll(watchers).toBeGreaterThanOrEqual(5);
      const refused = expect(taking).rejects.toMatchObject({ status: "canceled" });
      own.close();
      for (const [, next] of loops) expect(await next).toMatchObject({ done: true });
      await refused;
      await expect.poll(watchers).toBe(0);
    },
  );

  test("a live range reports an outage, and loads once that ends", async () => {
    await using away = await startTestCluster();
    const live = new LiveRange(away.connect({ timeoutMilliseconds: 200 }), { all: true });
    away.member(0).kill();
    await expect(live.ready).rejects.toMatchObject({ retryable: true });
    away.member(0).start();
    await away.connect().put("k", "v");
    await expect.poll(() => live.current.has("k")).toBe(true);
    live.close();
  });
});
