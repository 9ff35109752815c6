/** A call that waits in its client has the order, the user and the result that it would have had without the wait. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { assert } from "../../../shared/base/assert.ts";
import type { ClientPlatform } from "../../../shared/sdk/client/index.ts";
import { connect, get, put } from "../../../shared/sdk/client/index.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { onCostlyStore, overload } from "./peak.ts";

const MEMBER = { servers: "members", count: 1, readShare: 0.5 } as const;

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

test.for([
  { transport: "post", token: "" },
  { transport: "post", token: () => "" },
  { transport: undefined, token: "" },
  { transport: undefined, token: () => "" },
] as const)(
  "a queued POST completes although its client is closed, and a later one fails (%o)",
  (options) =>
    onCostlyStore(MEMBER, 1, async (deployment) => {
      const store = deployment.connect("post", (given) =>
        connect({ ...given, ...options, share: true, platform: withoutSockets(given.platform) }),
      );
      await store.get("k");
      const stop = overload(deployment, () => store.put("k", "v"));
      await sleep(2500);
      const stopping = stop();
      store.close();
      await expect(store.put("k", "v")).rejects.toMatchObject({ code: "clientClosed" });
      expect(new Set(await stopping)).toEqual(new Set(["succeeded"]));
    }),
);

test.for([
  { end: "signIn", credentials: "cookie" },
  { end: "signIn", credentials: "token" },
  { end: "close", credentials: "cookie" },
  { end: "close", credentials: "token" },
] as const)("after $end, no queued POST has the next user's $credentials", ({ end, credentials }) =>
  onCostlyStore(MEMBER, 1, async (deployment) => {
    let user = "ada";
    const admitted = new Set<string>();
    await using store = deployment.connect("post", (given) => {
      const fetch: ClientPlatform["fetch"] = async (url, init) => {
        assert(given.platform?.fetch !== undefined, "a deployment has its own fetch");
        const bearer = new Headers(init.headers).get("authorization");
        // The previous user's token is revoked.
        if (bearer && bearer !== `Bearer ${user}`) return new Response(null, { status: 401 });
        admitted.add(user);
        return given.platform.fetch(url, init);
      };
      const token = credentials === "token" ? () => user : undefined;
      return connect({ ...given, token, share: token !== undefined, platform: { fetch } });
    });
    const stop = overload(deployment, () => store.put("k", "v"));
    await sleep(2500);
    const stopping = stop();
    await sleep(50);
    user = "grace";
    store[end]();
    expect(new Set(await stopping)).toEqual(new Set(["succeeded", "refused"]));
    expect([...admitted]).toEqual(["ada"]);
  }),
);

test.for(["post", undefined] as const)(
  "a call of a closed client fails without waiting (transport: %s)",
  (transport) =>
    onCostlyStore(MEMBER, 1, async (deployment) => {
      const store = deployment.connect("post", (given) =>
        connect({ ...given, transport, platform: withoutSockets(given.platform) }),
      );
      await store.get("k");
      const stop = overload(deployment, () => store.put("k", "v"));
      await sleep(2500);
      store.close();
      const closedAt = performance.now();
      await expect(store.put("k", "v")).rejects.toMatchObject({ code: "clientClosed" });
      expect(performance.now()).toBe(closedAt);
      await stop();
    }),
);

test.for([0, 3500])(
  "a write of openStore completes although its store is closed, after %i ms of overload",
  (milliseconds) =>
    onCostlyStore({ ...MEMBER, servers: "voters" }, 1, async (deployment) => {
      const stop = overload(deployment, () => deployment.put("k"));
      await sleep(milliseconds);
      const outcomes = deployment.inRequest?.((store) => {
        const earlier = store.put("earlier", "v");
        store.close();
        return Promise.all([earlier, store.put("later", "v")].map(outcomeOf));
      });
      await stop();
      expect(await outcomes).toEqual(["succeeded", "refused"]);
    }),
);
