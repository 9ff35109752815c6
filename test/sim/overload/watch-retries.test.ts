/** What a client's watches cost a store during an outage, and how soon they resume after it. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { onCostlyStore } from "./peak.ts";

const SECOND = 1000;
const FREE = { count: 3, readShare: 0, putMilliseconds: 0 };

const CASES = (["members", "voters", "members behind an edge"] as const).flatMap((servers) =>
  (["partitioned", "down"] as const).flatMap((outage) =>
    (["socket", "post"] as const).flatMap((transport) =>
      [1, 20].map((watches) => ({ servers, outage, transport, watches })),
    ),
  ),
);

/** Resolves with the time of the first event. */
async function firstEvent(store: Store<string>): Promise<number> {
  await store.watch("k")[Symbol.asyncIterator]().next();
  return performance.now();
}

test.for(CASES)(
  "$watches watches by $transport back off while $servers are $outage, and then resume",
  ({ servers, outage, transport, watches }) =>
    onCostlyStore({ ...FREE, servers }, 1, async (deployment) => {
      await using store = deployment.connect(transport);
      const events = Array.from({ length: watches }, () => firstEvent(store));
      await sleep(3 * SECOND);
      const endOutage = deployment.outages[outage]();
      await sleep(40 * SECOND);
      const before = deployment.dials();
      await sleep(20 * SECOND);
      // Each of many watches retries every five seconds. By POST, each such attempt may dial all three members.
      const perSecondMax = watches === 1 ? 3 : { socket: 5, post: 15 }[transport];
      expect((deployment.dials() - before) / 20).toBeLessThan(perSecondMax);

      endOutage();
      await using writer = deployment.connect("socket");
      await writer.put("k", "v", { timeoutMilliseconds: 60 * SECOND });
      const writtenAt = performance.now();
      expect(Math.max(...(await Promise.all(events))) - writtenAt).toBeLessThan(2.5 * SECOND);
    }),
);

test.for([1, 2, 3, 4, 5, 6])(
  "a watch outlasts an outage that ends just in time (seed %i)",
  (seed) =>
    onCostlyStore({ ...FREE, servers: "voters", count: 1 }, seed, async (deployment) => {
      await using store = deployment.connect("post");
      const endOutage = deployment.outages.down();
      const starting = store.watch("k", { timeoutMilliseconds: 20 * SECOND });
      await sleep(19.2 * SECOND);
      endOutage();
      await starting.ready;
      starting.close();

      const watch = store.watch("k", { outageMillisecondsMax: 20 * SECOND });
      await watch.ready;
      const next = watch[Symbol.asyncIterator]().next();
      const endSecondOutage = deployment.outages.down();
      await sleep(19.2 * SECOND);
      endSecondOutage();
      await sleep(SECOND);
      await store.put("k", "v");
      expect(await next).toMatchObject({ value: { key: "k" } });
    }),
);

test.for([1, 2, 3])("a watch in backoff ends soon after its client is closed (seed %i)", (seed) =>
  onCostlyStore({ ...FREE, servers: "members" }, seed, async (deployment) => {
    const store = deployment.connect("post");
    deployment.outages.down();
    const ended = firstEvent(store);
    await sleep(30 * SECOND);
    store.close();
    const closedAt = performance.now();
    expect((await ended) - closedAt).toBeLessThan(250);
  }),
);
