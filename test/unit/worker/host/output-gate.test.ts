/** The measurement of a voter's storage, on a clock that the test sets. */
import { expect, test } from "vitest";
import { OutputGate } from "../../../../worker/host/output-gate.ts";

test("a slow write counts until a quick one follows, or for 20 seconds, unless it was a hang", async () => {
  let now = 0;
  const syncs: (() => void)[] = [];
  const fence = { writes: 0 };
  const storage = { sync: () => new Promise<void>((resolve) => syncs.push(resolve)) };
  const gate = new OutputGate(storage, fence, () => now);
  const write = async (milliseconds: number): Promise<void> => {
    fence.writes += 1;
    gate.delay(now);
    now += milliseconds;
    syncs.at(-1)?.();
    await Promise.resolve();
  };
  await write(3000);
  expect(gate.delay(now)).toBe(3000);
  await write(10);
  expect(gate.delay(now)).toBe(10);
  await write(3000);
  expect([gate.delay(now + 20_000), gate.delay(now + 20_001)]).toEqual([3000, 0]);
  await write(15_000);
  expect(gate.delay(now)).toBe(0);
  expect(syncs).toHaveLength(4);
});
