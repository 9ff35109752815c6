/** A write that times out costs its store a fence, and maybe a seal. Those must not cause the next timeouts. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { LinkConnection } from "../../../shared/transport/link-connection.ts";
import { EMPTY_WRITE } from "../../../shared/transport/write-sender.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { onCostlyStore } from "./peak.ts";

const SERVERS = ["members", "voters"] as const;

function countEmptyWrites() {
  const call = vi.spyOn(LinkConnection.prototype, "call");
  return {
    count: () => call.mock.calls.filter(([request]) => request === EMPTY_WRITE).length,
    [Symbol.dispose]: () => call.mockRestore(),
  };
}

test.for(SERVERS)("writes that time out after a lost socket share their seals (%s)", (servers) =>
  onCostlyStore({ servers, count: 1, readShare: 0.5 }, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    await store.put("k", "v");
    using emptyWrites = countEmptyWrites();
    const writes = Array.from({ length: 100 }, (_, index) =>
      outcomeOf(store.put("k", "v", { timeoutMilliseconds: 1000 + 40 * index })),
    );
    await sleep(100);
    deployment.disconnect();
    expect(await outcomeOf(store.put("later", "v"))).toBe("succeeded");
    expect(emptyWrites.count()).toBeLessThanOrEqual(2 * writes.length);
    await Promise.all(writes);
  }),
);

test.for(
  SERVERS.flatMap((servers) => [
    { servers, clients: 1, timeoutMilliseconds: 100 },
    { servers, clients: 20, timeoutMilliseconds: 1000 },
  ]),
)(
  "$clients clients with a timeout of $timeoutMilliseconds ms don't keep $servers busy after a burst",
  ({ servers, clients, timeoutMilliseconds }) =>
    onCostlyStore({ servers, count: 1, readShare: 0.5 }, 1, async (deployment) => {
      await using stack = new AsyncDisposableStack();
      const open = () => stack.use(deployment.connect("socket"));
      const importer = open();
      const impatient = Array.from({ length: clients }, open);
      await Promise.all([importer, ...impatient].map((store) => store.put("k", "v")));
      using emptyWrites = countEmptyWrites();
      // These take the store four seconds.
      const burst = Array.from({ length: 200 }, () => importer.put("k", "v"));
      const startedAt = performance.now();
      const failures: number[] = [];
      const loops = impatient.map(async (store) => {
        while (performance.now() - startedAt < 15_000) {
          const put = outcomeOf(store.put("k", "v", { timeoutMilliseconds }));
          const [outcome] = await Promise.all([put, sleep(timeoutMilliseconds)]);
          if (outcome !== "succeeded") failures.push(performance.now() - startedAt);
        }
      });
      await Promise.all([...burst, ...loops]);
      expect(Math.max(...failures)).toSatisfy((last: number) => last > 3000 && last < 10_000);
      expect(emptyWrites.count()).toBeLessThanOrEqual(failures.length);
    }),
);

test.for([1, 2, 3])(
  "writes that wait for fences leave a member as soon as it has lost its leader (seed %i)",
  (seed) =>
    onCostlyStore({ servers: "members", count: 3, readShare: 0.5 }, seed, async (deployment) => {
      let url = "";
      await using store = deployment.connect("socket", ((options: { endpoints: [string] }) => {
        [url] = options.endpoints;
        return connect(options);
      }) as typeof connect);
      await store.put("k", "v");
      deployment.isolate?.(url);
      const isolatedAt = performance.now();
      const put = () => outcomeOf(store.put("k", "v", { timeoutMilliseconds: 300 }));
      while ((await put()) !== "succeeded" && performance.now() - isolatedAt < 10_000)
        await sleep(20);
      // The member's own timeout of a write is seven seconds.
      expect(performance.now() - isolatedAt).toSatisfy((time: number) => time > 500 && time < 3500);
    }),
);
