/** Locks and leases at a client whose socket is full, or whose writes are shed. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { Mutex, openSession } from "../../../shared/sdk/client/index.ts";
import { onCostlyStore, overload } from "./peak.ts";

const MEMBER = { servers: "members", count: 1, readShare: 0.5 } as const;

async function millisecondsOf(call: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await call();
  return performance.now() - began;
}

test("a client that sheds its puts releases each lock in one pass through its queue", () =>
  onCostlyStore(MEMBER, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    const session = await openSession(store, { ttl: 10 });
    const locks = await Promise.all(
      Array.from({ length: 8 }, (_, name) => new Mutex(store, `${name}`, { session }).lock()),
    );
    const stop = overload(deployment, () => store.put("k", "v"));
    await sleep(20_000);
    const times = await Promise.all(
      locks.map(async (lock, position) => {
        await sleep(700 * position);
        return millisecondsOf(() => lock.release());
      }),
    );
    expect(await stop()).toContain("refused");
    expect(Math.max(...times)).toBeLessThan(4000);
  }));

test("single deletes that are the load itself are shed like puts", () =>
  onCostlyStore(MEMBER, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    const stop = overload(deployment, () => store.delete("k"));
    await sleep(40_000);
    const stopping = stop();
    expect(await millisecondsOf(() => stopping)).toBeLessThan(5000);
    expect(new Set(await stopping)).toEqual(new Set(["succeeded", "refused"]));
  }));

test("6000 leases are granted, read and revoked at once on one socket", () =>
  onCostlyStore({ ...MEMBER, putMilliseconds: 0.01 }, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    const leases = await Promise.all(Array.from({ length: 6000 }, () => store.lease(600)));
    const { client } = store.scope;
    const grantedTtls = () =>
      Promise.all(
        leases.map(async ({ id }) => {
          const state = await client.call({ method: "leaseTimeToLive", id, keys: false });
          return state.grantedTtlSeconds;
        }),
      );
    expect(new Set(await grantedTtls())).toEqual(new Set([600]));
    await Promise.all(leases.map((lease) => lease.revoke()));
    expect(new Set(await grantedTtls())).toEqual(new Set([0]));
  }));
