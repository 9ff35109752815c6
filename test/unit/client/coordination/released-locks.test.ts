/**
 * The last release's client, bundled from git's history, competes with this one for the same locks.
 *
 * @module-tag slow
 */
import { setTimeout as sleep } from "node:timers/promises";
import { beforeAll, describe, expect, test } from "vitest";
import type { Holding, Store } from "../../../../shared/sdk/client/index.ts";
import { endpointsOf } from "../../../../shared/transport/endpoints.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";
import * as current from "../../../support/clients/lock-code.ts";
import { hasLastRelease, importReleased } from "../../../workerd-cluster/scripts.ts";

type Code = typeof current;
type Take = (code: Code, store: Store<string>) => Promise<Holding>;

const CALM = { seed: 1, faults: [] };
const lock: Take = (code, store) => new code.Mutex(store, "a").lock();
const campaign: Take = (code, store) => new code.Election(store, "a").campaign("me");
const acquire: Take = (code, store) => new code.Semaphore(store, "a", { permits: 2 }).acquire();
const read: Take = (code, store) => new code.ReadWriteLock(store, "a").read();
const write: Take = (code, store) => new code.ReadWriteLock(store, "a").write();

/** How each arrival takes the lock, and how many may hold it at a time. */
const QUEUES: Record<string, { takes: Take[]; permits: number }> = {
  mutex: { takes: [lock, lock, lock, lock], permits: 1 },
  election: { takes: [campaign, campaign, campaign, campaign], permits: 1 },
  semaphore: { takes: [acquire, acquire, acquire, acquire, acquire], permits: 2 },
  "read-write lock": { takes: [read, write, write, read, write], permits: 1 },
};

describe.skipIf(!hasLastRelease()).each(["released", "current"])("the %s client first", (first) => {
  let released: Code;
  beforeAll(async () => {
    released = await importReleased<Code>("test/support/clients/lock-code.ts");
  }, 120_000);

  /** Returns both clients in the order of their turns, on the simulation's network. */
  function sidesOf(store: Store<string>): (readonly [Code, Store<string>])[] {
    const { endpoints, platform } = store.scope.core.dialer ?? expect.fail("it has no network");
    const names = endpointsOf(endpoints.ring).map(({ name }) => name.replace(/\/link$/, ""));
    const old = released.connect({ endpoints: names, platform });
    const sides = [[released, old] as const, [current, store] as const];
    return first === "released" ? sides : sides.toReversed();
  }

  test.each(Object.entries(QUEUES))("both get a %s in order of arrival", async (_, queue) => {
    await simulate(CALM, async ({ store }) => {
      const sides = sidesOf(store);
      const holders: Holding[] = [];
      const granted: number[] = [];
      for (const [position, take] of queue.takes.entries()) {
        const [code, client] = sides[position % 2] ?? expect.fail();
        void take(code, client).then((holding) => {
          holders.push(holding);
          granted.push(position);
        });
        await sleep(1000);
      }
      const arrivals = [...queue.takes.keys()];
      for (const position of arrivals) {
        expect(granted).toEqual(arrivals.slice(0, position + queue.permits));
        await holders[position]?.release();
        await sleep(1000);
      }
      expect(await store.count({ all: true })).toBe(0);
    });
  });

  test("a try fails while the other holds the lock, and one of two at once succeeds", () =>
    simulate(CALM, async ({ store }) => {
      const [one, other] = sidesOf(store).map(([code, client]) => new code.Mutex(client, "a"));
      const held = await one?.tryLock();
      expect([held !== undefined, await other?.tryLock()]).toEqual([true, undefined]);
      await held?.release();
      const both = await Promise.all([one?.tryLock(), other?.tryLock()]);
      expect(both.filter((holding) => holding !== undefined)).toHaveLength(1);
      expect(await store.count({ all: true })).toBe(1);
    }));
});
