/** `confirmHeld` asks the store, so it is right for a holder whose clock and timers stand still. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, expectTypeOf, test } from "vitest";
import {
  confirmHeld,
  Election,
  JobQueue,
  Mutex,
  openSession,
  ReadWriteLock,
  schedule,
  Semaphore,
} from "../../../../shared/sdk/client/index.ts";
import type {
  Holding,
  Job,
  JobHandler,
  Leadership,
  Lease,
  Store,
  Tick,
} from "../../../../shared/sdk/client/index.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";

const CALM = { seed: 1, faults: [] };
const GONE = { status: "notFound" };

type Held = Parameters<typeof confirmHeld>[0];

/** Resolves with the argument of a handler, which then never returns. */
function handled(start: (handler: (held: Held) => Promise<void>) => unknown): Promise<Held> {
  return new Promise((resolve) => {
    start((held) => new Promise(() => resolve(held)));
  });
}

const WITH_KEYS: Record<string, (store: Store<string>) => Promise<Held>> = {
  lock: (store) => new Mutex(store, "a").lock(),
  "read lock": (store) => new ReadWriteLock(store, "a").read(),
  permit: (store) => new Semaphore(store, "a", { permits: 2 }).acquire(),
  leadership: (store) => new Election(store, "a").campaign("me"),
  async job(store) {
    const queue = new JobQueue(store, "a");
    await queue.add("one");
    return handled((handler) => queue.work(handler, { onError() {} }));
  },
  tick(store) {
    const times = { nextRun: (after: Date) => new Date(after.getTime() + 1000) };
    return handled((handler) => schedule(store, "a", times, handler, { onError() {} }));
  },
};

test.each(Object.entries(WITH_KEYS))(
  "a %s is confirmed until its key is deleted",
  async (_, take) => {
    await simulate(CALM, async ({ store }) => {
      const held = await take(store);
      await confirmHeld(held);
      await store.delete({ prefix: "a/" });
      await expect(confirmHeld(held)).rejects.toMatchObject(GONE);
    });
  },
);

test("a lock's confirmation renews its lease, and aborts its signal if the lease is gone", async () => {
  await simulate(CALM, async ({ store }) => {
    const session = await openSession(store);
    const lock = await new Mutex(store, "a", { session }).lock();
    await sleep(2000);
    await confirmHeld(lock);
    expect(session.lease.remainingMilliseconds()).toBeGreaterThan(9000);
    await store.scope.client.call({ method: "leaseRevoke", id: session.lease.id });
    expect(lock.signal.aborted).toBe(false);
    await expect(confirmHeld(lock)).rejects.toMatchObject({ code: "leaseNotFound" });
    expect(lock.signal.aborted).toBe(true);
  });
});

test("a closed lease isn't confirmed, although the store still has it", async () => {
  await simulate(CALM, async ({ store }) => {
    const lease = await store.lease(10);
    await confirmHeld(lease);
    lease.close();
    await expect(confirmHeld(lease)).rejects.toThrow("the lease was closed");
  });
});

test("an app's own lease or lock fits the client's methods, and only its signal counts", async () => {
  type Keys = keyof (Lease & Holding & Leadership & Job<string> & Tick);
  expectTypeOf<Extract<Keys, "confirm">>().toBeNever();
  expectTypeOf<() => Promise<Holding>>().toExtend<Mutex["lock"]>();
  expectTypeOf<() => Promise<Lease>>().toExtend<Store<string>["lease"]>();
  expectTypeOf<JobQueue<string>["work"]>().parameter(0).toEqualTypeOf<JobHandler<string>>();
  const lost = new AbortController();
  const mock = { token: 1, signal: lost.signal };
  await confirmHeld(mock);
  lost.abort();
  await expect(confirmHeld(mock)).rejects.toMatchObject({ status: "canceled" });
});

test.for(["job", "tick"])(
  "the rest of a %s can be cloned, and its copy confirmed",
  async (kind) => {
    await simulate(CALM, async ({ store }) => {
      const held = await WITH_KEYS[kind]?.(store);
      const { signal, ...rest } = held as Held;
      expect(structuredClone(rest)).toMatchObject({ attempt: 1 });
      await confirmHeld({ ...rest, signal });
      await store.delete({ prefix: "a/" });
      await expect(confirmHeld({ ...rest, signal })).rejects.toMatchObject(GONE);
    });
  },
);
