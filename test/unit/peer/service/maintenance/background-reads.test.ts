/** A yielding read pauses after slow turns only, and always closes its cursor. */
import { expect, test, vi } from "vitest";
import type { ServiceContext } from "../../../../../shared/peer/service/context.ts";
import { ReadScheduler } from "../../../../../shared/peer/service/kv/read-scheduler.ts";
import { BackgroundReads } from "../../../../../shared/peer/service/maintenance/background-reads.ts";
import { StoppablePauses } from "../../../../../shared/peer/service/maintenance/stoppable-pauses.ts";
import { ManualClock } from "../../../../support/peers/clocks.ts";

/** Starts a read at a member whose turns take this long. */
function startRead(turnMilliseconds: number, stepCount = 3) {
  const clock = new ManualClock();
  const host = {
    now: () => clock.now(),
    schedule: (milliseconds: number, run: () => void) => clock.schedule(milliseconds, run),
    defer: (run: () => void) => void clock.schedule(turnMilliseconds, run),
  };
  const state = { replacements: 0 };
  const context = { host, state, turns: new ReadScheduler(host) };
  const pauses = new StoppablePauses(host);
  const reads = new BackgroundReads(context as unknown as ServiceContext, pauses);
  const began = clock.now();
  const steps: number[] = [];
  const close = vi.fn();
  const advance = () => steps.push(clock.now() - began) === stepCount;
  const result = reads.runYielding({ advance, result: () => "read", close });
  return { clock, state, pauses, steps, close, result };
}

test.for([
  { turn: 19, expected: [0, 19, 38] },
  { turn: 20, expected: [0, 420, 840] },
  { turn: 1000, expected: [0, 6000, 12_000] },
])("with turns of $turn ms, it steps at $expected", async ({ turn, expected }) => {
  const { clock, steps, close, result } = startRead(turn);
  await clock.advance(20_000);
  expect(steps).toEqual(expected);
  expect(await result).toBe("read");
  expect(close).toHaveBeenCalledOnce();
});

test("it makes no more pauses after ten minutes", async () => {
  const { clock, steps } = startRead(1000, 103);
  await clock.advance(700_000);
  expect(steps.slice(-4)).toEqual([594_000, 600_000, 601_000, 602_000]);
});

test("it takes no step after a snapshot has replaced the state", async () => {
  const { clock, state, steps, close, result } = startRead(50);
  await clock.advance(100);
  state.replacements += 1;
  await clock.advance(5000);
  expect(await result).toBeUndefined();
  expect(steps).toEqual([0]);
  expect(close).toHaveBeenCalledOnce();
});

test.for([10, 100])("a stop after %i ms ends it with the turn, not with the pause", async (at) => {
  const { clock, pauses, steps, close } = startRead(50);
  await clock.advance(at);
  pauses.stop();
  await clock.advance(50);
  expect(steps).toEqual([0]);
  expect(close).toHaveBeenCalledOnce();
});
