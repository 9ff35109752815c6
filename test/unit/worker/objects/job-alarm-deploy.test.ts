/** When a voter has the indexes of its collections planned. */
import { expect, test, vi } from "vitest";
import type { Functions } from "../../../../shared/sdk/client/index.ts";
import { JobAlarm } from "../../../../worker/objects/functions/job-alarm.ts";
import { newRelease, oldRelease } from "../../../support/task-releases.ts";
import { declarationOf } from "../../../../worker/objects/functions/declaration.ts";

test("it checks after a change, until a runner of its release responds, and not after an eviction", async () => {
  const rows = new Map<string, unknown>();
  let now = 0;
  /** Starts a voter an hour later, fires its alarm, and returns whether that has called the runner. */
  const callsRunner = async (voter: Functions, runner: Functions): Promise<boolean> => {
    now += 3_600_000;
    const [planner] = declarationOf(runner).planners.values();
    const state = { state: "idle", planner } as const;
    const check = vi.fn<() => Promise<[typeof state]>>(async () => [state]);
    const alarm = new JobAlarm({
      declared: declarationOf(voter),
      storage: {
        get: (key) => rows.get(key),
        put: (key, value) => void rows.set(key, value),
        delete: (key) => rows.delete(key),
      },
      now: () => now,
      setAlarm: () => undefined,
      check,
      report: () => undefined,
    });
    alarm.fired({ isEmpty: () => false, isUploading: false });
    await new Promise((resolve) => setTimeout(resolve));
    return check.mock.calls.length > 0;
  };
  expect(await callsRunner(oldRelease, oldRelease)).toBe(true);
  expect(await callsRunner(oldRelease, oldRelease)).toBe(false);
  expect(await callsRunner(newRelease, oldRelease)).toBe(true);
  expect(await callsRunner(newRelease, newRelease)).toBe(true);
  expect(await callsRunner(newRelease, newRelease)).toBe(false);
});
