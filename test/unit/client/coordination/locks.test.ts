/**
 * Lock recipes on an in-memory cluster: mutex, read-write lock, semaphore, election and barriers.
 */
import { beforeEach, describe, expect, test, vi } from "vitest";
import {
  Barrier,
  DoubleBarrier,
  Election,
  Mutex,
  ReadWriteLock,
  RpcError,
  Semaphore,
  openSession,
  register,
  text,
} from "../../../../shared/sdk/client/index.ts";
import type { Leader, Store } from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;

beforeEach(() => {
  store = cases.connect();
});

const noAnswer = (): RpcError => new RpcError("deadlineExceeded", "no answer");

/** Waits until pending messages have been delivered. */
const settle = (): Promise<void> => new Promise((done) => setTimeout(done, 30));

/** Waits until the test has this many holders and waiters. */
const placesTaken = (count: number) => expect.poll(() => store.count({ prefix: "" })).toBe(count);

describe("mutex", () => {
  test("has one holder at a time; tokens grow; a waiter proceeds after the release", async () => {
    const mutex = new Mutex(store, "m");
    let inside = 0;
    const tokens: number[] = [];
    const work = async (): Promise<void> => {
      await using lock = await mutex.lock();
      inside += 1;
      expect(inside).toBe(1);
      tokens.push(lock.token);
      await settle();
      inside -= 1;
    };
    await Promise.all([work(), work(), work(), work()]);
    expect(tokens).toEqual([...tokens].sort((a, b) => a - b));
    expect(new Set(tokens).size).toBe(4);
    expect(await store.count({ prefix: "m/" })).toBe(0);
  });

  test("run holds the lock during its function, and releases it even after an error", async () => {
    const mutex = new Mutex(store, "m");
    const tokens = await Promise.all(
      [1, 2, 3].map((n) =>
        mutex.run(async ({ token, signal }) => {
          expect(await mutex.tryLock()).toBeUndefined();
          expect(signal.aborted).toBe(false);
          return { n, token };
        }),
      ),
    );
    expect(tokens.map(({ n }) => n)).toEqual([1, 2, 3]);
    expect(new Set(tokens.map(({ token }) => token)).size).toBe(3);
    const failing = mutex.run(() => {
      throw new Error("no luck");
    });
    await expect(failing).rejects.toThrow("no luck");
    expect(await store.count({ prefix: "m/" })).toBe(0);
  });

  test("run that loses its lock aborts the signal, waits for the work, and rejects", async () => {
    const session = await openSession(store);
    const mutex = new Mutex(store, "m", { session });
    let ended = false;
    const run = mutex.run(async ({ signal }) => {
      await cases.cluster.expireLease({ id: session.lease.id });
      await expect.poll(() => signal.aborted, { timeout: 20_000 }).toBe(true);
      ended = true;
      return "done";
    });
    await expect(run).rejects.toMatchObject({ status: "aborted", outcome: "unknown" });
    expect(ended).toBe(true);
  });

  test("other keys below its name, such as another lock's, don't block it", async () => {
    for (let n = 0; n < 40; n += 1) await store.put(`jobs/no-${n}`, "the app's own");
    await using nightly = await new Mutex(store, "jobs/nightly").lock();
    const jobs = new Mutex(store, "jobs");
    await using first = (await jobs.tryLock()) ?? expect.fail("nobody holds it");
    expect(await jobs.tryLock()).toBeUndefined();
    const second = jobs.lock();
    await first.release();
    await using held = await second;
    expect(held.token).toBeGreaterThan(nightly.token);
    await new Semaphore(store, "jobs/nightly", { permits: 2 }).acquire();
    await held.release();
    expect(await new Election(store, "jobs").leader()).toBeUndefined();
  });

  test("tryLock never waits", async () => {
    const mutex = new Mutex(store, "m");
    const held = await mutex.tryLock();
    expect(held).toBeDefined();
    expect(await mutex.tryLock()).toBeUndefined();
    await held?.release();
    const again = await mutex.tryLock();
    expect(again).toBeDefined();
    await again?.release();
  });

  test("tryLock leaves the queue if it can't check its position", async () => {
    const texts = store.as(text);
    // An older key that is no waiter makes it read the queue after joining.
    await store.put("m/settings", "");
    const list = texts.list.bind(texts);
    texts.list = async (...given) =>
      (await store.count({ prefix: "m/" })) > 1 ? Promise.reject(noAnswer()) : list(...given);
    const mutex = new Mutex({ as: () => texts } as unknown as Store<string>, "m");
    await expect(mutex.tryLock()).rejects.toThrow("no answer");
    expect(await store.count({ prefix: "m/" })).toBe(1);
  });

  test("with a shared session, a release is retried until it succeeds", async () => {
    const texts = store.as(text);
    await using session = await openSession(store);
    const mutex = new Mutex({ as: () => texts } as unknown as Store<string>, "m", { session });
    const lock = await mutex.lock();
    vi.spyOn(texts, "txn").mockRejectedValueOnce(noAnswer());
    await lock.release();
    expect(await store.count({ prefix: "m/" })).toBe(0);
    expect(session.signal.aborted).toBe(false);
  });

  test("with a shared session, a lock is still acquired after a lost response", async () => {
    const texts = store.as(text);
    await using session = await openSession(store);
    const mutex = new Mutex({ as: () => texts } as unknown as Store<string>, "m", { session });
    const lost = async (transaction: Parameters<typeof store.txn>[0]) => {
      await store.txn(transaction);
      throw new RpcError("deadlineExceeded", "no answer", { outcome: "unknown" });
    };
    vi.spyOn(texts, "txn").mockImplementationOnce(lost);
    const lock = await mutex.lock();
    await expect(mutex.lock()).rejects.toThrow("already holds or waits");
    await lock.release();
    expect(await store.count({ prefix: "m/" })).toBe(0);
  });

  test("a cancelled wait leaves the queue", async () => {
    const mutex = new Mutex(store, "m");
    const held = await mutex.lock();
    const aborter = new AbortController();
    const waiting = mutex.lock({ signal: aborter.signal });
    await placesTaken(2);
    aborter.abort("enough");
    await expect(waiting).rejects.toMatchObject({ code: "canceled" });
    expect(await store.count({ prefix: "m/" })).toBe(1);
    await held.release();
  });

  test("a waiter whose lease expires fails, and the next one gets the lock", async () => {
    const mutex = new Mutex(store, "m");
    const held = await mutex.lock();
    const session = await openSession(store, { ttl: 3 });
    const waiting = new Mutex(store, "m", { session }).lock();
    await placesTaken(2);
    const next = mutex.lock();
    await cases.cluster.expireLease(session.lease);
    await expect(waiting).rejects.toMatchObject({ code: "leaseNotFound" });
    await held.release();
    await (await next).release();
  });

  test("a shared session can join the queue only once", async () => {
    await using session = await openSession(store);
    const mutex = new Mutex(store, "m", { session });
    const held = await mutex.lock();
    await expect(mutex.lock()).rejects.toMatchObject({ status: "alreadyExists" });
    await held.release();
    expect(session.signal.aborted).toBe(false);
    await (await mutex.lock()).release();
  });
});

test("a read-write lock: readers together, writers alone, nobody overtakes", async () => {
  const lock = new ReadWriteLock(store, "rw");
  const first = await lock.read();
  const second = await lock.read();
  const order: string[] = [];
  const writing = lock.write().then((holding) => {
    order.push("writer");
    return holding;
  });
  await placesTaken(3);
  const third = lock.read().then((holding) => {
    order.push("reader");
    return holding;
  });
  await settle();
  expect(order).toEqual([]);
  await first.release();
  await second.release();
  const writer = await writing;
  await settle();
  expect(order).toEqual(["writer"]);
  await writer.release();
  await (await third).release();
  expect(order).toEqual(["writer", "reader"]);
});

test("a semaphore admits as many holders as it has permits", async () => {
  const semaphore = new Semaphore(store, "s", { permits: 3 });
  let inside = 0;
  let most = 0;
  const work = async (): Promise<void> => {
    await using _permit = await semaphore.acquire();
    inside += 1;
    most = Math.max(most, inside);
    await expect.poll(() => most).toBe(3);
    await settle();
    inside -= 1;
  };
  await Promise.all(Array.from({ length: 10 }, work));
  expect(most).toBe(3);
  expect(() => new Semaphore(store, "s", { permits: 0 })).toThrow("permits must be");
});

describe("election", () => {
  test("run leads during its function, and then resigns", async () => {
    const election = new Election(store, "e");
    const leader = await election.run(() => election.leader(), { value: "one" });
    expect(leader?.value).toBe("one");
    expect(await election.leader()).toBeUndefined();
    const other = await election.campaign("other");
    const signal = AbortSignal.timeout(50);
    const never = election.run(() => expect.unreachable("it never leads"), { signal });
    await expect(never).rejects.toMatchObject({ code: "canceled" });
    await other.resign();
  });

  test("one leads, proclaims, resigns; observers see each leader and proclamation", async () => {
    const election = new Election(store, "e");
    expect(await election.leader()).toBeUndefined();
    const seen: Leader[] = [];
    const done = new AbortController();
    const observing = (async () => {
      for await (const leader of election.observe({ signal: done.signal })) seen.push(leader);
    })();
    const first = await election.campaign("a");
    const second = election.campaign("b");
    await expect.poll(() => seen.map(({ value }) => value)).toEqual(["a"]);
    await first.proclaim("a2");
    await expect.poll(() => seen.map(({ value }) => value)).toEqual(["a", "a2"]);
    expect(await election.leader()).toMatchObject({ value: "a2", token: first.token });
    await first.resign();
    const leadership = await second;
    expect(leadership.token).toBeGreaterThan(first.token);
    await expect.poll(() => seen.map(({ value }) => value)).toEqual(["a", "a2", "b"]);
    await expect(first.proclaim("late")).rejects.toMatchObject({ status: "aborted" });
    await leadership.resign();
    done.abort();
    await observing;
  });

  test("an observer survives an outage", async () => {
    const election = new Election(store, "e");
    const first = await election.campaign("one");
    const texts = store.as(text);
    const leaders = new Election({ as: () => texts } as unknown as Store<string>, "e").observe();
    expect((await leaders.next()).value).toMatchObject({ value: "one" });
    const list = vi.spyOn(texts, "list").mockRejectedValueOnce(noAnswer());
    const next = leaders.next();
    await first.resign();
    await expect.poll(() => list.mock.calls.length).toBe(1);
    await using _second = await election.campaign("two");
    expect((await next).value).toMatchObject({ value: "two" });
  });

  test("another candidate takes over when the leader dies", async () => {
    const election = new Election(store, "e");
    const session = await openSession(store, { ttl: 1 });
    const first = await new Election(store, "e", { session }).campaign("silent");
    session.lease.close();
    const second = await election.campaign("next");
    expect(second.token).toBeGreaterThan(first.token);
    await second.resign();
  });
});

test("a barrier blocks all waiters until it is opened", async () => {
  const barrier = new Barrier(store, "b");
  await barrier.wait();
  await barrier.close();
  await expect(barrier.close()).rejects.toMatchObject({ status: "alreadyExists" });
  const passed: number[] = [];
  const waiting = [1, 2, 3].map((n) => barrier.wait().then(() => passed.push(n)));
  await settle();
  expect(passed).toEqual([]);
  await barrier.open();
  await Promise.all(waiting);
});

test("a participant that cancels doesn't count as arrived at a double barrier", async () => {
  const barrier = new DoubleBarrier(store, "b", { count: 2 });
  const aborter = new AbortController();
  const entered = barrier.enter({ signal: aborter.signal });
  await placesTaken(1);
  aborter.abort();
  await expect(entered).rejects.toMatchObject({ status: "canceled" });
  await placesTaken(0);
  await Promise.all([barrier.enter(), new DoubleBarrier(store, "b", { count: 2 }).enter()]);
});

test("a double barrier: all enter, all leave, and again", async () => {
  for (const round of [1, 2]) {
    const events: string[] = [];
    const walk = async (n: number): Promise<void> => {
      const barrier = new DoubleBarrier(store, "d", { count: 3 });
      await barrier.enter();
      events.push("in");
      if (n === 0) await settle();
      await barrier.leave();
      events.push("out");
    };
    const early = [walk(0), walk(1)];
    await settle();
    expect([round, events]).toEqual([round, []]);
    await Promise.all([...early, walk(2)]);
    expect(events).toEqual(["in", "in", "in", "out", "out", "out"]);
  }
});

test("re-entering a double barrier doesn't block participants that are leaving", async () => {
  const [quick, slow] = [1, 2].map(() => new DoubleBarrier(store, "d", { count: 2 })) as [
    DoubleBarrier,
    DoubleBarrier,
  ];
  const texts = store.as(text);
  const late = new DoubleBarrier({ as: () => texts } as unknown as Store<string>, "d", {
    count: 2,
  });
  await Promise.all([quick.enter(), late.enter()]);
  const leaving = quick.leave();
  let entered: Promise<void> | undefined;
  const list = texts.list.bind(texts);
  // The slow participant checks for others only after the fast one has re-entered.
  vi.spyOn(texts, "list").mockImplementationOnce(async (...given) => {
    await leaving;
    entered = quick.enter();
    await placesTaken(1);
    return list(...given);
  });
  await late.leave();
  await Promise.all([slow.enter(), entered]);
});

test("a double barrier resets after all its participants died inside", async () => {
  const inside = [1, 2].map(() => new DoubleBarrier(store, "d", { count: 2 }));
  await Promise.all(inside.map((barrier) => barrier.enter()));
  const { entries } = await store.list({ prefix: "d/waiters/" });
  for (const { lease } of entries) await cases.cluster.expireLease({ id: lease });
  const given = new DoubleBarrier(store, "d", { count: 2 }).enter({
    signal: AbortSignal.timeout(50),
  });
  await expect(given).rejects.toMatchObject({ status: "canceled" });
});

test("a participant that loses its lease while waiting at a double barrier fails", async () => {
  const entered = new DoubleBarrier(store, "d", { count: 2, ttl: 3 }).enter();
  await placesTaken(1);
  const { entries } = await store.list({ prefix: "d/" });
  for (const { lease } of entries) await cases.cluster.expireLease({ id: lease });
  await expect(entered).rejects.toMatchObject({ code: "leaseNotFound" });
});

test("a participant that lost its lease inside can leave, even if others have re-entered", async () => {
  const [silent, quick] = [1, 2].map(() => new DoubleBarrier(store, "d", { count: 2 })) as [
    DoubleBarrier,
    DoubleBarrier,
  ];
  const entering = silent.enter();
  await placesTaken(1);
  const { entries } = await store.list({ prefix: "d/" });
  await Promise.all([entering, quick.enter()]);
  await cases.cluster.expireLease({ id: entries[0]?.lease ?? 0n });
  await quick.leave();
  const again = quick.enter();
  await placesTaken(1);
  await silent.leave();
  await Promise.all([again, silent.enter()]);
});

test("`await using` ends normally in an outage; an explicit release rejects", async () => {
  await using away = await startTestCluster();
  const far = away.connect({ timeoutMilliseconds: 2000 });
  const byHand = await new Mutex(far, "other").lock();
  const work = async (): Promise<string> => {
    await using lock = await new Mutex(far, "m").lock();
    await using leadership = await new Election(far, "e").campaign("me");
    await using offer = await register(far, "api", { address: "10.0.0.1:80" });
    away.member(0).kill();
    return [lock, leadership, offer].length === 3 ? "done" : "";
  };
  expect(await work()).toBe("done");
  await expect(byHand.release()).rejects.toMatchObject({ status: "unavailable" });
});
