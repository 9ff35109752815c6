/** Locks, leases and the order of calls at a client whose socket is full, or whose writes are shed. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { assert } from "../../../shared/base/assert.ts";
import type { ClientPlatform } from "../../../shared/sdk/client/index.ts";
import { connect, get, Mutex, openSession, put } from "../../../shared/sdk/client/index.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { onCostlyStore, type CostlyStore } from "./peak.ts";

const MEMBER = { servers: "members", count: 1, readShare: 0.5 } as const;

/** Starts calls at three times the capacity. Returns a function that stops them, and waits for their outcomes. */
function overload({ capacity }: CostlyStore, call: () => Promise<unknown>) {
  const outcomes: Promise<string>[] = [];
  const interval = setInterval(() => outcomes.push(outcomeOf(call())), 1000 / (3 * capacity));
  return () => {
    clearInterval(interval);
    return Promise.all(outcomes);
  };
}

/** Makes a client with the default transport fall back to POST. */
function withoutSockets({ fetch }: Partial<ClientPlatform> = {}): Partial<ClientPlatform> {
  assert(fetch !== undefined, "a deployment has its own fetch");
  return {
    openSocket() {
      throw new Error("HTTP 501");
    },
    fetch: async (url, init) =>
      url.endsWith("?sockets") ? new Response(null, { status: 501 }) : fetch(url, init),
  };
}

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

test("4096 calls leave at once, so that no put overtakes the grant of its lease", () =>
  onCostlyStore({ ...MEMBER, putMilliseconds: 0.01 }, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    // The kind that was used first would leave the queues first.
    await store.put("k", "v");
    const ids = Array.from({ length: 2048 }, (_, index) => BigInt(index + 1));
    const calls = ids.flatMap((id) => [
      store.lease({ ttl: 600, id }),
      store.put(`${id}`, "v", { lease: id }),
    ]);
    const results = await Promise.allSettled(calls);
    expect(results.filter(({ status }) => status === "rejected")).toHaveLength(0);
  }));

test("behind queued puts, the calls that name a lease keep their order", () =>
  onCostlyStore(MEMBER, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    const stop = overload(deployment, () => store.put("k", "v"));
    await sleep(2500);
    const { client } = store.scope;
    const id = 7n;
    // Calls leave the queue in groups, whose bounds differ from round to round.
    const rounds = Array.from({ length: 10 }, () => [
      client.call({ method: "leaseGrant", id, ttlSeconds: 60n }),
      store.put("leased", "v", { lease: id }),
      client.call({ method: "leaseRevoke", id }),
    ]);
    const [outcomes] = await Promise.all([stop(), ...rounds.flat()]);
    expect(new Set(outcomes)).toEqual(new Set(["succeeded"]));
  }));

test("a compaction doesn't overtake a queued transaction that reads an old revision", () =>
  onCostlyStore(MEMBER, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    const { revision } = await store.put("k", "old");
    const stop = overload(deployment, () => store.put("k", "v"));
    await sleep(2500);
    const [{ results }] = await Promise.all([
      store.txn({ do: [get("k", { revision }), put("done", "v")] }),
      store.compact(revision + 1),
      stop(),
    ]);
    expect(results[0]?.entries[0]?.value).toBe("old");
  }));

test.for(["post", undefined] as const)(
  "a queued POST has the token of the user who made the call (transport: %s)",
  (transport) =>
    onCostlyStore(MEMBER, 1, async (deployment) => {
      let user = "ada";
      const users = new Set<string>();
      const token = (): string => {
        users.add(user);
        return "";
      };
      await using store = deployment.connect("post", (given) =>
        connect({ ...given, token, transport, platform: withoutSockets(given.platform) }),
      );
      await store.get("k");
      const stop = overload(deployment, () => store.put("k", "v"));
      await sleep(2500);
      const stopping = stop();
      user = "grace";
      expect(new Set(await stopping)).toEqual(new Set(["succeeded"]));
      expect([...users]).toEqual(["ada"]);
    }),
);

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
