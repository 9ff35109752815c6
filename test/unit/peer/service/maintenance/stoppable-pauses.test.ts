/** A member's pauses end with it, in whichever request it is stopped. */
import { expect, onTestFinished, test, vi } from "vitest";
import { StoppablePauses } from "../../../../../shared/peer/service/maintenance/stoppable-pauses.ts";
import { startDriven } from "../../driven-cluster.ts";

test("a stop cancels the timers, and ends the current and later pauses", async () => {
  const cancel = vi.fn();
  const schedule = vi.fn(() => cancel);
  const pauses = new StoppablePauses({ schedule });
  const current = [pauses.pause(1000), pauses.pause(2000)];
  pauses.stop();
  await Promise.all([...current, pauses.pause(3000)]);
  expect(schedule).toHaveBeenCalledTimes(2);
  expect(cancel).toHaveBeenCalledTimes(2);
});

test("a member starts without a signal, which an older workerd would bind to that request", async () => {
  const made = vi.spyOn(globalThis, "AbortController");
  onTestFinished(() => made.mockRestore());
  await startDriven({ members: 3 });
  expect(made).not.toHaveBeenCalled();
});
