/** Which serverless stores have checksums, and that their voters never serve a changed value. */
import { expect, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import type { Run } from "../run.ts";
import { playStory } from "../story.ts";

const VALUE = "1".repeat(10_000);

function layoutsOf(run: Run, voters: number): unknown[] {
  return Array.from({ length: voters }, (_, number) => {
    const { storage } = run.platform.object(`quorate/${number}`);
    return storage.select("SELECT layout FROM backend");
  });
}

async function putAndSleep(run: Run): Promise<void> {
  await run.edge().withStore(undefined, (store) => store.put("key", VALUE));
  await pause(60_000);
}

test.each([1, 3])(
  "an existing store of %i voters gains checksums only when its owner opts in",
  (voters) =>
    playStory(async (run) => {
      for (const [setting, layout] of [
        ["off", 3],
        ["", 3],
        ["on", 5],
      ] as const) {
        run.platform.deploy({ QUORATE_VOTERS: String(voters), QUORATE_CHECKSUMS: setting });
        await putAndSleep(run);
        expect(new Set(layoutsOf(run, voters))).toEqual(new Set([layout]));
      }
    }),
);

test("a new store refuses a changed value by default", () =>
  playStory(async (run) => {
    run.platform.deploy({ QUORATE_VOTERS: "1" });
    await putAndSleep(run);
    run.platform.deploy();
    const change = "UPDATE g1_values SET v = CAST(substr(v, 1, length(v) - 1) || '9' AS BLOB)";
    run.platform.object("quorate/0").storage.select(change);
    const read = run.edge().withStore(undefined, (store) => store.get("key"));
    await expect(read).rejects.toThrow("wrong checksum");
  }));
