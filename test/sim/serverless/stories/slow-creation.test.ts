/** How many durable writes in a row it takes to create a store of three voters, at 200 ms each. */
import { expect, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import type { Run } from "../run.ts";
import { playStory } from "../story.ts";

const WRITE_MILLISECONDS = 200;
/** Each name gives the voters other ids. */
const NAMES = ["a", "b", "c", "d", "e", "f", "g", "h"];

function deployOnSlowDisks({ faults, platform, prng }: Run): void {
  const leg = () => ({ milliseconds: prng.between(1, 3) });
  faults.flushMilliseconds = () => WRITE_MILLISECONDS;
  faults.fateOf = () => ({ request: leg(), response: leg() });
  platform.deploy({ QUORATE_VOTERS: "3" });
}

/** The put has the default timeout. Returns the durable writes that it has waited for. */
async function firstPut(run: Run, name: string): Promise<number> {
  const began = run.world.now;
  await run.edge().withStore(name, (store) => store.put("key", "value"));
  return Math.floor((run.world.now - began) / WRITE_MILLISECONDS);
}

test("a first write creates its store within 15 durable writes, and in one election", () =>
  playStory(async (run) => {
    deployOnSlowDisks(run);
    await run.succeed("GET", "/stores");
    for (const name of NAMES) {
      await pause(10_000);
      expect(await firstPut(run, name)).toBeLessThanOrEqual(15);
      const status = await run.edge().callObject(`~${name}~1/0`, "control", { kind: "status" });
      expect(status).toMatchObject({ raftTerm: 1 });
    }
  }));

test("it stays within the default timeout if the directory was evicted", () =>
  playStory(async (run) => {
    deployOnSlowDisks(run);
    await run.succeed("GET", "/stores");
    for (const name of NAMES) {
      await pause(10_000);
      run.platform.deploy();
      expect(await firstPut(run, name)).toBeLessThan(25);
    }
  }));

test.for(NAMES)("it stays within the default timeout if %s is the very first store", (name) =>
  playStory(async (run) => {
    deployOnSlowDisks(run);
    expect(await firstPut(run, name)).toBeLessThan(25);
    expect(await run.succeed("GET", "/stores")).toMatchObject({
      stores: [{ name, state: "ready" }],
    });
  }),
);

test("an explicit creation succeeds although it must create the directory too", () =>
  playStory(async (run) => {
    deployOnSlowDisks(run);
    expect((await run.request("PUT", "/stores/first", {})).status).toBe(201);
    await firstPut(run, "first");
  }));

test.for([0, 1, 2])("a new store elects a leader without its voter %i", (number) =>
  playStory(async (run) => {
    deployOnSlowDisks(run);
    run.platform.onCall = ({ to, label }) => {
      if (label !== "deliver" || !to.name.startsWith("~a~")) return;
      const voter = run.platform.object(`~a~1/${number}`);
      voter.downUntil = Infinity;
      voter.crash();
    };
    await run.succeed("PUT", "/stores/a/kv/key", {});
  }),
);
