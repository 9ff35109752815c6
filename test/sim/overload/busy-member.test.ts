/** An edge's writes at members whose queues are full of other callers' work. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { outcomeOf, type CallOutcome } from "../../support/open-loop.ts";
import { onCostlyStore } from "./peak.ts";

const SETTING = { servers: "members behind an edge", count: 3, readShare: 0.03 } as const;

test("POSTed writes succeed or are refused while etcd's clients offer twice the capacity", async () => {
  const outcomes = await onCostlyStore(SETTING, 1, async (deployment) => {
    await using store = deployment.connect("post");
    await store.get("k");
    const puts: Promise<CallOutcome>[] = [];
    for (let step = 0; step < 1500; step += 1) {
      void outcomeOf(deployment.put("other"));
      if (step % 25 === 0) puts.push(outcomeOf(store.put(`${step}`, "v")));
      await sleep(10);
    }
    return await Promise.all(puts);
  });
  expect(outcomes).not.toContain("unknown");
  // The first ten start before the members shed anything, and wait for up to three seconds.
  expect(new Set(outcomes.slice(0, 10))).toEqual(new Set(["succeeded"]));
});

test("a burst of seven seconds' work succeeds by POST", () =>
  onCostlyStore(SETTING, 1, async (deployment) => {
    await using store = deployment.connect("post");
    await store.get("k");
    const puts = Array.from({ length: 350 }, (_, key) => outcomeOf(store.put(`${key}`, "v")));
    expect(new Set(await Promise.all(puts))).toEqual(new Set(["succeeded"]));
  }));
