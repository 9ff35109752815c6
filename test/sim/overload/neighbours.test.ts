/** Callers without a window keep a store busy, each with one call in flight. A light client beside them loses none. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import type { connect } from "../../../shared/sdk/client/index.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { hasLastRelease, importReleased } from "../../workerd-cluster/scripts.ts";
import { onCostlyStore, type CostlyStore } from "./peak.ts";

/** They raise the latency to about 3.5 s. */
const CALLERS = 350;
const COSTS = { readShare: 0.1, putMilliseconds: 10 };

/** Returns the outcomes of 20 puts a second, which start `group` at a time. */
async function outcomesBeside(deployment: CostlyStore, put: () => Promise<unknown>, group: number) {
  await using store = deployment.connect("socket");
  await store.put("k", "v");
  const endsAt = performance.now() + 30_000;
  const callers = Array.from({ length: CALLERS }, async () => {
    await sleep(5000);
    while (performance.now() < endsAt) await outcomeOf(put());
  });
  const puts: Promise<string>[] = [];
  while (performance.now() < endsAt) {
    for (let each = 0; each < group; each += 1) puts.push(outcomeOf(store.put("k", "v")));
    await sleep(50 * group);
  }
  await Promise.all(callers);
  return new Set(await Promise.all(puts));
}

test.for([1, 3])("beside etcd's clients that rotate between %i members", (count) =>
  onCostlyStore({ ...COSTS, servers: "members", count }, 1, async (deployment) => {
    const outcomes = await outcomesBeside(deployment, () => deployment.put("other"), 1);
    expect(outcomes).toEqual(new Set(["succeeded"]));
  }),
);

test.runIf(hasLastRelease()).for([1, 40])(
  "beside a client of 0.5.0 at a voter, in groups of %i",
  async (group) => {
    const released = await importReleased<{ connect: typeof connect }>(
      "shared/sdk/client/index.ts",
      "c17cb2c",
    );
    const setting = { ...COSTS, servers: "voters", count: 1, readShare: 0.5 } as const;
    await onCostlyStore(setting, 1, async (deployment) => {
      await using other = deployment.connect("socket", released.connect);
      const outcomes = await outcomesBeside(deployment, () => other.put("other", "v"), group);
      expect(outcomes).toEqual(new Set(["succeeded"]));
    });
  },
);
