/**
 * Real timers for members that share their globals with an app's tests: in `quorate/testing`, and in
 * a Durable Object under Cloudflare's vitest plugin. A member can't serve without timers, and one
 * that the test runner has discarded would stop it for good.
 *
 * The fake timers of vitest, jest and sinon are `@sinonjs/fake-timers`. Each fake has its `clock`,
 * which keeps what it replaced as `_setTimeout` and so on. Without fakes, this is the plain globals.
 */
import { timerDelay } from "../timer-delay.ts";

interface Timers {
  readonly setTimeout: typeof setTimeout;
  readonly clearTimeout: typeof clearTimeout;
  readonly setImmediate?: (callback: () => void) => unknown;
  readonly performance: { now(): number };
  readonly Date: { now(): number };
}

type FakeClock = { readonly [Name in keyof Timers as `_${Name}`]?: Timers[Name] } & {
  readonly performance?: { now(): number };
};

const globals = globalThis as unknown as Timers;

function fakeClock(): FakeClock | undefined {
  return (globals.setTimeout as { readonly clock?: FakeClock }).clock;
}

/** Returns a global as it was before a test runner faked the timers. */
export function unfaked<Name extends keyof Timers>(name: Name): Timers[Name] {
  return (fakeClock()?.[`_${name}`] as Timers[Name] | undefined) ?? globals[name];
}

/** Runs `run` after a real delay. Returns a function that cancels it. */
export function realTimer(milliseconds: number, run: () => void): () => void {
  const timer = unfaked("setTimeout")(run, timerDelay(milliseconds));
  return () => unfaked("clearTimeout")(timer);
}

/**
 * Returns a clock that adds to `real` all the time by which a test has advanced its fake timers, so
 * that advancing them expires TTLs and leases.
 */
export function withFakeAdvances(real: () => number): () => number {
  let advanced = 0;
  let clock = fakeClock();
  let counted = clock?.performance?.now() ?? 0;
  return () => {
    const now = clock?.performance?.now() ?? 0;
    advanced += Math.max(0, now - counted);
    counted = now;
    if (clock !== fakeClock()) {
      clock = fakeClock();
      counted = clock?.performance?.now() ?? 0;
      advanced += counted;
    }
    return real() + advanced;
  };
}
