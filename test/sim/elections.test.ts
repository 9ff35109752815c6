/** Contested elections, in which every voter crashes right after its vote. */
import { expect, test } from "vitest";
import { replayCommand } from "./command-line.ts";
import { runPool } from "./pool.ts";

const RUNS = Array.from({ length: 6 }, (_, at) => ({ seed: at + 1, elections: 1 }));

test("a term has one leader, although its voters restart during the election", async () => {
  const failed: string[] = [];
  await runPool(RUNS, {
    ended: ({ seed, failure }) => {
      if (failure !== undefined)
        failed.push(`${failure}\n${replayCommand({ seed, elections: 1 })}`);
      return false;
    },
  });
  expect(failed).toEqual([]);
});
