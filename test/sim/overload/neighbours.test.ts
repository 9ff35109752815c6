/** A client beside callers without a window: it loses no call to their load, and no protection from its own. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { releasedConnect } from "../../support/clients/released-client.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { hasLastRelease } from "../../workerd-cluster/scripts.ts";
import { onCostlyStore, type CostlyStore } from "./peak.ts";

/** With one call in flight each, they raise the latency to about 3.5 s. */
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
    const sdk = await releasedConnect();
    const setting = { ...COSTS, servers: "voters", count: 1, readShare: 0.5 } as const;
    await onCostlyStore(setting, 1, async (deployment) => {
      await using other = deployment.connect("socket", sdk);
      const outcomes = await outcomesBeside(deployment, () => other.put("other", "v"), group);
      expect(outcomes).toEqual(new Set(["succeeded"]));
    });
  },
);

test.runIf(hasLastRelease()).for([
  { name: "30 gets a second", getsAt: (step: number) => (step % 2) + 1 },
  { name: "one burst of 2000 gets", getsAt: (step: number) => (step === 300 ? 2000 : 0) },
])("beside $name of 0.5.0, a peak costs no lease", async ({ getsAt }) => {
  const sdk = await releasedConnect();
  await onCostlyStore({ servers: "voters", count: 1, readShare: 0.5 }, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    await using reader = deployment.connect("socket", sdk);
    await using bystander = deployment.connect("socket");
    const [lease] = await Promise.all([bystander.lease(10), store.put("k", "v"), reader.get("k")]);
    const puts: Promise<string>[] = [];
    for (let step = 0; step < 800; step += 1) {
      for (let each = 0; each < 5; each += 1) puts.push(outcomeOf(store.put("k", "v")));
      for (let each = 0; each < getsAt(step); each += 1) void outcomeOf(reader.get("k"));
      await sleep(50);
    }
    const succeeded = (await Promise.all(puts)).filter((each) => each === "succeeded");
    expect(lease.signal.aborted).toBe(false);
    expect(succeeded.length).toBeGreaterThan(0.8 * 40 * deployment.capacity);
  });
});
