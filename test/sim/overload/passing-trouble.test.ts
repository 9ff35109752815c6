/** Trouble that a client without a window survives. A window must not make any of these calls fail. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { outcomeOf } from "../../support/open-loop.ts";
import { onCostlyStore } from "./peak.ts";

/** `load` is a multiple of the capacity. Within `rampSeconds`, the round trip rises to `roundTrip`, and stays there. */
interface Phase {
  readonly load: number;
  readonly seconds: number;
  readonly roundTrip?: number;
  readonly rampSeconds?: number;
}

const STEP_MILLISECONDS = 20;
const CALM = { load: 0.5, seconds: 8 };

function outcomesOf(phases: readonly Phase[]): Promise<Set<string>> {
  const setting = { servers: "voters", count: 1, readShare: 0.5, putMilliseconds: 10 } as const;
  return onCostlyStore(setting, 1, async (deployment) => {
    await using store = deployment.connect("socket");
    await store.put("k", "v");
    const puts: Promise<string>[] = [];
    let due = 0;
    for (const { load, seconds, roundTrip, rampSeconds = 0 } of phases) {
      for (let time = STEP_MILLISECONDS; time <= seconds * 1000; time += STEP_MILLISECONDS) {
        const risen = Math.min(1, time / (rampSeconds * 1000));
        if (roundTrip !== undefined) deployment.setLatency?.((risen * roundTrip) / 2);
        due += (load * deployment.capacity * STEP_MILLISECONDS) / 1000;
        while (puts.length < due) puts.push(outcomeOf(store.put(`${puts.length % 100}`, "v")));
        await sleep(STEP_MILLISECONDS);
      }
    }
    return new Set(await Promise.all(puts));
  });
}

test.for<[string, Phase[]]>([
  [
    "the round trip leaps to 7 s",
    [CALM, { load: 0.3, seconds: 20, roundTrip: 7000, rampSeconds: 1 }],
  ],
  [
    "the round trip leaps to 5 s as the load jumps",
    [
      { load: 0.05, seconds: 8 },
      { load: 0.5, seconds: 20, roundTrip: 5000, rampSeconds: 1 },
    ],
  ],
  [
    "the round trip becomes 1.7 s as a peak begins",
    [CALM, { load: 1.7, seconds: 4, roundTrip: 1700 }, { load: 0.5, seconds: 20 }],
  ],
  [
    "the round trip becomes 1.2 s as a peak ends",
    [CALM, { load: 1.7, seconds: 4 }, { load: 0.5, seconds: 30, roundTrip: 1200 }],
  ],
  [
    "1.5 times the capacity arrives for 14 s",
    [CALM, { load: 1.5, seconds: 14 }, { load: 0.3, seconds: 15 }],
  ],
  [
    "four times the capacity arrives for 2.7 s",
    [CALM, { load: 4, seconds: 2.7 }, { load: 0.3, seconds: 15 }],
  ],
])("all puts succeed if %s", async ([, phases]) => {
  expect(await outcomesOf(phases)).toEqual(new Set(["succeeded"]));
});

test("a burst that fits its timeout succeeds, although an earlier one has limited some isolates' windows", async () => {
  const setting = { servers: "voters", count: 1, readShare: 0.3, putMilliseconds: 4 } as const;
  const outcomes = await onCostlyStore(setting, 1, async (store) => {
    const burst = (length: number) =>
      Promise.all(Array.from({ length }, () => outcomeOf(store.put("k"))));
    await burst(300);
    await sleep(1500);
    return burst(1500);
  });
  expect(new Set(outcomes)).toEqual(new Set(["succeeded"]));
});
