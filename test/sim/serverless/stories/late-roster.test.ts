/** A roster's size is not in the Raft log, so two rosters of one index may differ in it. */
import { expect, test } from "vitest";
import { VOTERS_PATH } from "../../../../shared/api/voters.ts";
import type { Call } from "../platform/platform.ts";
import { playStory } from "../story.ts";

test.for(["", "/stores/named"])("a late roster doesn't revive a withdrawn change at '%s'", (base) =>
  playStory(async (run) => {
    const { faults, platform } = run;
    const path = base + VOTERS_PATH;
    platform.deploy({ QUORATE_VOTERS: "1" });
    await run.succeed("PUT", `${base}/kv/key`, {});

    // The change publishes its size, and none of its steps arrives.
    const published: Call[] = [];
    faults.fateOf = (call) => {
      if (["control publish", "manage checkIn"].includes(call.label)) published.push(call);
      const isLost = call.label === "control change";
      return { request: { milliseconds: 1, isLost }, response: { milliseconds: 1 } };
    };
    await run.succeed("PUT", path, { count: 3 }, [202]);
    const late = published.slice();
    await run.succeed("PUT", path, { count: 1 });

    for (const { to, method, args } of late) await run.edge().callObject(to.name, method, ...args);
    expect(await run.succeed("GET", path)).toMatchObject({ problems: [] });
    if (base !== "") expect(await run.succeed("GET", base)).toMatchObject({ voters: 1 });
  }),
);
