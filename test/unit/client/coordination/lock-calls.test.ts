/** The calls that taking a lock makes, and what remains if they are slow or lost. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import {
  Election,
  Mutex,
  ReadWriteLock,
  RpcError,
  Semaphore,
  openSession,
} from "../../../../shared/sdk/client/index.ts";
import type { HoldOptions, Store } from "../../../../shared/sdk/client/index.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";

const CALM = { seed: 1, faults: [] };

function methodsOf(store: Store<string>): () => string[] {
  const calls = vi.spyOn(store.scope.client, "call");
  return () => calls.mock.calls.splice(0).map(([{ method }]) => method);
}

const TAKES: Record<
  string,
  (store: Store<string>, hold: HoldOptions) => Promise<AsyncDisposable | undefined>
> = {
  lock: (store, hold) => new Mutex(store, "a", hold).lock(),
  tryLock: (store, hold) => new Mutex(store, "a", hold).tryLock(),
  read: (store, hold) => new ReadWriteLock(store, "a", hold).read(),
  write: (store, hold) => new ReadWriteLock(store, "a", hold).write(),
  campaign: (store, hold) => new Election(store, "a", hold).campaign("me"),
  acquire: (store, hold) => new Semaphore(store, "permits", { ...hold, permits: 2 }).acquire(),
};

test.each(Object.entries(TAKES))(
  "a free %s takes two calls, and one with a session",
  async (_, take) => {
    await simulate(CALM, async ({ store }) => {
      const session = await openSession(store);
      await new Semaphore(store, "permits", { permits: 2 }).acquire();
      const methods = methodsOf(store);
      {
        await using held = await take(store, {});
        expect([held !== undefined, methods()]).toEqual([true, ["leaseGrant", "txn"]]);
      }
      methods();
      expect([(await take(store, { session })) !== undefined, methods()]).toEqual([true, ["txn"]]);
    });
  },
);

test("a client that tries a held lock again only reads, and takes it once it is free", () =>
  simulate(CALM, async ({ store }) => {
    const held = await new Mutex(store, "a").lock();
    const methods = methodsOf(store);
    const tryLock = () => new Mutex(store, "a").tryLock();
    expect([await tryLock(), methods()]).toEqual([undefined, ["leaseGrant", "txn", "leaseRevoke"]]);
    expect([await tryLock(), methods()]).toEqual([undefined, ["range"]]);
    expect((await store.list({ prefix: "a/" })).revision).toBe(held.token);
    await held.release();
    expect(await tryLock()).toBeDefined();
  }));

test("an older key that is no waiter hides neither a free lock nor its holder", () =>
  simulate(CALM, async ({ store }) => {
    await store.put("a/settings", "");
    expect(await new Mutex(store, "a").tryLock()).toBeDefined();
    expect(await new Mutex(store, "a").tryLock()).toBeUndefined();
    await expect(new Mutex(store, "a").lock({ timeoutMilliseconds: 500 })).rejects.toThrow(
      "timed out",
    );
  }));

test.each(Object.entries(TAKES))(
  "a %s that times out while it joins leaves no key under its shared session",
  async (_, take) => {
    await simulate(CALM, async ({ store }) => {
      const session = await openSession(store);
      const { client } = store.scope;
      const call = client.call.bind(client);
      vi.spyOn(client, "call").mockImplementationOnce(async (...given) => {
        await sleep(2000);
        return call(...given);
      });
      await expect(take(store, { session, timeoutMilliseconds: 100 })).rejects.toThrow("timed out");
      await sleep(5000);
      expect([await store.count({ all: true }), session.signal.aborted]).toEqual([0, false]);
    });
  },
);

test("a try whose request was lost doesn't adopt the key of another try of its session", () =>
  simulate(CALM, async ({ store }) => {
    const mutex = new Mutex(store, "a", { session: await openSession(store) });
    vi.spyOn(store.scope.client, "call").mockImplementationOnce(async () => {
      await sleep(1000);
      throw new RpcError("deadlineExceeded", "no response", { outcome: "unknown" });
    });
    const holders = await Promise.all([mutex.tryLock(), mutex.tryLock()]);
    expect(holders.filter((holder) => holder !== undefined)).toHaveLength(1);
    expect(await store.count({ prefix: "a/" })).toBe(1);
  }));

test("a try whose response is late doesn't hold a key that its session's other try has released", () =>
  simulate(CALM, async ({ store }) => {
    const mutex = new Mutex(store, "a", { session: await openSession(store) });
    const { client } = store.scope;
    const call = client.call.bind(client);
    const { promise: delivered, resolve: deliver } = Promise.withResolvers<void>();
    vi.spyOn(client, "call")
      .mockImplementationOnce(async () => {
        await sleep(1000);
        throw new RpcError("deadlineExceeded", "no response", { outcome: "unknown" });
      })
      .mockImplementationOnce(async (...given) => {
        const response = await call(...given);
        await delivered;
        return response;
      });
    const lost = mutex.tryLock();
    const late = mutex.tryLock();
    // The first try adopts the key that the second has created, and deletes it.
    const adopted = await lost;
    expect(adopted).toBeDefined();
    await adopted?.release();
    const other = await new Mutex(store, "a").lock();
    deliver();
    const holders = [other, await late].filter((each) => each?.signal.aborted === false);
    expect(holders).toHaveLength(1);
  }));
