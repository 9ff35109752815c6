/** What a busy client's calls cost a store during an outage, and that they still outlast it. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { connect, type ClientPlatform, type Store } from "../../../shared/sdk/client/index.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import type { Deployment } from "./deployments.ts";
import { onCostlyStore } from "./peak.ts";

const SECOND = 1000;
const FREE = { count: 3, readShare: 0, putMilliseconds: 0 };
const CALLS_PER_SECOND = 40;

function countingClient(deployment: Deployment, transport: "socket" | "post") {
  const sent = { posts: 0 };
  const counting = ((options: { platform: ClientPlatform }) => {
    const fetch: ClientPlatform["fetch"] = (url, init) => {
      sent.posts += 1;
      return options.platform.fetch(url, init);
    };
    return connect({ ...options, platform: { ...options.platform, fetch } });
  }) as typeof connect;
  return { store: deployment.connect(transport, counting), sent };
}

/** Starts calls at a fixed rate, and resolves after the last start. `ended` has their results. */
async function offer<Result>(seconds: number, call: () => Promise<Result>) {
  const calls: Promise<Result>[] = [];
  while (calls.length < seconds * CALLS_PER_SECOND) {
    calls.push(call());
    await sleep(SECOND / CALLS_PER_SECOND);
  }
  return { ended: Promise.all(calls) };
}

const getFrom = (store: Store<string>) => () => outcomeOf(store.get("k"));

test.for([
  { servers: "members", outage: "partitioned", endpoints: 3 },
  { servers: "members", outage: "down", endpoints: 3 },
  { servers: "voters", outage: "down", endpoints: 1 },
] as const)(
  "while $servers are $outage, calls share their retries and dials",
  ({ servers, outage, endpoints }) =>
    onCostlyStore({ ...FREE, servers }, 1, async (deployment) => {
      const { store: byPost, sent } = countingClient(deployment, "post");
      const bySocket = deployment.connect("socket");
      const both = () => Promise.all([getFrom(byPost)(), getFrom(bySocket)()]);
      await both();
      const endOutage = deployment.outages[outage]();
      await offer(15, both);
      const before = { posts: sent.posts, dials: deployment.dials() };
      await offer(5, both);
      // A lone call makes about twelve rounds in its ten seconds.
      expect((sent.posts - before.posts) / (5 * CALLS_PER_SECOND * endpoints)).toBeLessThan(4);
      expect((deployment.dials() - before.dials) / (5 * endpoints)).toBeLessThan(4.5);

      const late = await offer(2, both);
      endOutage();
      expect(new Set((await late.ended).flat())).toEqual(new Set(["succeeded"]));
      byPost.close();
      bySocket.close();
    }),
);

test.for(["socket", "post"] as const)(
  "serializable reads by %s wait for neither a leader nor a dial",
  (transport) =>
    onCostlyStore({ ...FREE, servers: "members" }, 1, async (deployment) => {
      await using store = deployment.connect(transport);
      await store.get("k");
      deployment.outages.partitioned();
      await sleep(5 * SECOND);
      const reads = await offer(5, async () => {
        const startedAt = performance.now();
        await store.get("k", { consistency: "serializable" });
        return performance.now() - startedAt;
      });
      expect(Math.max(...(await reads.ended))).toBeLessThan(150);
    }),
);

test("a call with a short timeout doesn't wait for the others' next dial", () =>
  onCostlyStore({ ...FREE, servers: "members", count: 1 }, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    deployment.outages.down();
    await offer(15, getFrom(store));
    const meanwhile = offer(2, getFrom(store));
    for (let calls = 0; calls < 10; calls += 1) {
      await sleep(110);
      const before = deployment.dials();
      void outcomeOf(store.get("k", { timeoutMilliseconds: 20 }));
      await sleep(10);
      expect(deployment.dials()).toBeGreaterThan(before);
    }
    await meanwhile;
  }));
