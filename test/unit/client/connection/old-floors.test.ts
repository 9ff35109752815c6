/** What a client's writes cost once the deduplication table has forgotten their floor. */
import { expect, onTestFinished, test, vi } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { DedupTable } from "../../../../shared/peer/state/dedup-table.ts";
import type { TestCluster } from "../../../../shared/sdk/testing/index.ts";
import type { LinkCallFrame } from "../../../../shared/wire/link.ts";
import { interpose } from "../../../support/clients/hops.ts";
import { inVirtualTime, muteLater, PageNetwork } from "../../../support/clients/page-network.ts";
import { failureOf } from "../../../support/failure-of.ts";

const WRITES = 100;

/** Makes another client's write evict all rows, as a peak of writes does. */
async function evictAll(cluster: TestCluster): Promise<void> {
  const remember = vi.spyOn(DedupTable.prototype, "remember");
  onTestFinished(() => remember.mockRestore());
  remember.mockImplementationOnce(function (this: DedupTable, identity, applied, to) {
    this.remember(identity, applied, to);
    this.trim(0, to);
  });
  await cluster.connect().put("other", "");
}

/** Returns the calls and the round trips that the client needs for `work`. */
async function costOf(network: PageNetwork, work: () => Promise<unknown>) {
  const start = performance.now();
  network.sent.length = 0;
  await work();
  return {
    calls: network.sent.filter(({ kind }) => kind === "call").length,
    roundTrips: Math.round((performance.now() - start) / (2 * network.oneWayMilliseconds)),
  };
}

/** The member's next socket holds the writes between `hold` and `pass`. Each `deliver` sends a copy of them. */
function holdWrites(cluster: TestCluster) {
  const held: (() => void)[] = [];
  let isHolding = false;
  const isHeld = (frame: LinkCallFrame) => isHolding && "identity" in frame && !!frame.identity;
  interpose(
    cluster.member(0),
    (frames, pass) => (frames.some(isHeld) ? held.push(() => pass(frames)) : pass(frames)),
    1,
  );
  return {
    hold: () => void (isHolding = true),
    pass: () => void (isHolding = false),
    deliver: () => held.forEach((send) => send()),
  };
}

test.for([{ ordered: false }, { ordered: true }])(
  "abandoned writes are fenced in a few round trips, and stay refused (ordered: $ordered)",
  ({ ordered }) =>
    inVirtualTime(async (cluster) => {
      const writes = holdWrites(cluster);
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered });
      await store.get("a");
      writes.hold();
      const put = () => failureOf(store.put("a", "old", { timeoutMilliseconds: 300 }));
      const failures = await Promise.all(Array.from({ length: WRITES }, put));
      expect(failures.filter(({ outcome }) => outcome === "unknown")).toHaveLength(WRITES);
      writes.pass();
      await evictAll(cluster);

      const cost = await costOf(network, () => store.put("a", "new"));
      expect(cost.roundTrips).toBeLessThanOrEqual(4);
      expect(cost.calls).toBeLessThan(2.1 * WRITES);

      // The late writes meet their fences first, and then a table that has evicted those.
      writes.deliver();
      await pause(100);
      await evictAll(cluster);
      writes.deliver();
      await pause(100);
      expect(await store.get("a")).toMatchObject({ value: "new", version: 1 });
    }),
);

test("a burst of writes on an old socket takes a few round trips, and keeps its order", () =>
  inVirtualTime(async (cluster) => {
    const network = new PageNetwork(cluster);
    const store = network.connect();
    await store.get("a");
    await evictAll(cluster);

    const cost = await costOf(network, async () => {
      const counts = await Promise.all(Array.from({ length: WRITES }, () => store.increment("a")));
      expect(counts).toEqual(counts.map((_, position) => position + 1));
    });
    expect(cost.roundTrips).toBeLessThanOrEqual(4);
    expect(cost.calls).toBeLessThan(2.1 * WRITES);
  }));

test("a write that may have been applied keeps its floor, and so is not applied twice", () =>
  inVirtualTime(async (cluster) => {
    const mute = muteLater(cluster.member(0));
    const network = new PageNetwork(cluster);
    const store = network.connect();
    await store.get("a");
    mute();
    const failure = failureOf(store.put("a", "once"));
    await pause(100);
    await evictAll(cluster);
    network.fail(100);
    expect(await failure).toMatchObject({ code: "writeForgotten", outcome: "unknown" });
    expect(await store.get("a")).toMatchObject({ version: 1 });
  }));
