/** Timer delays that Node would misinterpret: negative ones and very long ones. */
import { expect, test } from "vitest";
import { limit } from "../../../shared/base/time/timers.ts";
import { timerDelay } from "../../../shared/base/timer-delay.ts";
import { after } from "../../../node-runner/system/after.ts";

test("a time that is past is now, and one of months is the longest that a timer has", () => {
  expect([-5, 0, 1.5, 2 ** 31, Infinity].map(timerDelay)).toEqual([
    0,
    0,
    1.5,
    2 ** 31 - 1,
    2 ** 31 - 1,
  ]);
});

test("timers whose time is past or months away make Node warn of nothing, and don't fire at once", async () => {
  const warnings: Error[] = [];
  const note = (warning: Error): void => void warnings.push(warning);
  process.on("warning", note);
  try {
    const past = [-5, -1e12].map((milliseconds) => [
      new Promise<void>((resolve) => void after(milliseconds, resolve)),
      new Promise<void>((resolve) => void limit({ milliseconds }, () => resolve())),
    ]);
    let rang = 0;
    const cancels = [2 ** 31, 1e15].flatMap((milliseconds) => [
      after(milliseconds, () => (rang += 1)),
      limit({ milliseconds }, () => (rang += 1)),
    ]);
    await Promise.all(past.flat());
    // Warnings come in a turn of their own.
    await new Promise((resolve) => setTimeout(resolve, 10));
    for (const cancel of cancels) cancel();
    expect([rang, warnings]).toEqual([0, []]);
  } finally {
    process.off("warning", note);
  }
});
