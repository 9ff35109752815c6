/** Runs a test file in the simulator's virtual time, which starts at a fixed date. */
import { aroundAll, expect, vi } from "vitest";
import {
  ProgramProcess,
  virtualGlobals,
} from "../../shared/sdk/testing/simulation/virtual-globals.ts";
import { World } from "../../shared/sdk/testing/simulation/virtual-time.ts";

/** While no timer is pending, each turn of the real event loop takes this long. */
const STEP_MILLISECONDS = 100;

interface Polling {
  readonly timeout?: number;
  readonly interval?: number;
}

/** Call it at the top of a file. Its hooks and tests then share one clock, which jumps to the next timer. */
export function useVirtualTime(): void {
  aroundAll(async (runFile) => {
    const restoreGlobals = virtualGlobals();
    // Vitest polls by real timers, between which any amount of virtual time would pass.
    const real = { poll: expect.poll, waitFor: vi.waitFor };
    Object.assign(expect, { poll });
    Object.assign(vi, { waitFor });
    const world = new World(1);
    const file = { isOver: false, run: Promise.resolve() };
    new ProgramProcess(world, { name: "the test", clockRate: 1 }).enter(() => {
      file.run = runFile().finally(() => (file.isOver = true));
    });
    try {
      while (!file.isOver) {
        await world.run(world.now + STEP_MILLISECONDS, () => file.isOver);
        if (world.failure !== undefined) throw new Error(world.failure, { cause: world.cause });
      }
      await file.run;
    } finally {
      expect.poll = real.poll;
      vi.waitFor = real.waitFor;
      restoreGlobals();
    }
  });
}

async function waitFor<Result>(
  check: () => Result,
  polling: Polling | number = {},
): Promise<Result> {
  const { timeout = 20_000, interval = 50 } =
    typeof polling === "number" ? { timeout: polling } : polling;
  const deadline = performance.now() + timeout;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() >= deadline) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, interval));
  }
}

function poll(read: () => unknown, polling?: Polling, isNegated = false): object {
  const get = (_: object, matcher: string): unknown => {
    if (matcher === "not") return poll(read, polling, !isNegated);
    return (...args: unknown[]) =>
      waitFor(async () => {
        const value = await read();
        const assertion = isNegated ? expect(value).not : expect(value);
        Reflect.apply(Reflect.get(assertion, matcher) as () => void, assertion, args);
      }, polling);
  };
  return new Proxy({}, { get });
}
