/**
 * The worst machine that a read lease must tolerate: clocks that drift from the members', jump and
 * freeze; late responses and events; a platform that stalls the process.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError } from "../../../shared/api/errors.ts";
import type { Caller } from "../../../shared/transport/caller.ts";
import { localClock } from "../../../shared/sdk/replica/local-clock.ts";
import type { ReplicaHost } from "../../../shared/replica/replica-host.ts";

/** The current faults, shared by all replicas. */
export interface Trouble {
  /** Added response delay in milliseconds. */
  lateness: number;
  /** A replica's requests are dropped and its events are held back. */
  isSilent: boolean;
  /** Incremented to trigger a clock fault. */
  clockFaults: number;
}

export interface Machine extends Pick<ReplicaHost, "now" | "isClockLate" | "schedule"> {
  /** Injects a clock fault until `heal`. */
  strike(): void;
  heal(): void;
}

/** Drift from the members' clocks, just within the lease's margin. */
const CLOCK_RATES = [0.91, 1, 1.05] as const;
/** Clock jumps large enough to be detected by every check. */
const STEP_MILLISECONDS = { low: 1000, high: 20_000 } as const;

const pick = <Item>(items: readonly Item[]): Item =>
  items[Math.floor(Math.random() * items.length)] as Item;

function step(): number {
  const { low, high } = STEP_MILLISECONDS;
  return pick([-1, -1, 1]) * (low + Math.random() * (high - low));
}

/** A process on its own machine: its monotonic clock freezes, or its wall clock jumps. */
export function processMachine(rate: number = pick(CLOCK_RATES)): Machine {
  let wallError = 0;
  let lost = 0;
  let stillSince: number | undefined;
  const now = (): number => performance.now() * rate;
  return {
    now: localClock({
      steady: () => (stillSince ?? now()) - lost,
      wall: () => Math.floor(now() + wallError),
    }),
    schedule: (milliseconds, run) => {
      const timer = setTimeout(run, milliseconds);
      return () => clearTimeout(timer);
    },
    strike: () => {
      const isStill = Math.random() >= 0.5;
      // A frozen clock takes a while to detect, and a slow clock leaves no margin for that.
      if (isStill && rate >= 1) stillSince ??= now();
      else wallError += step();
    },
    heal: () => {
      if (stillSince !== undefined) lost += now() - stillSince;
      stillSince = undefined;
    },
  };
}

/**
 * A Durable Object has only a wall clock, which may jump. While the platform stalls the object its
 * timers are late, and the clock stays at the first timer's due time until that timer has run. A
 * read may arrive before that.
 */
export function objectMachine(): Machine {
  const rate = pick(CLOCK_RATES);
  let error = 0;
  let isStalled = false;
  const timers = new Set<{ readonly due: number; readonly run: () => void }>();
  const firstDue = (): number => Math.min(...Array.from(timers, ({ due }) => due));
  const now = (): number => Math.min(Math.floor(performance.now() * rate + error), firstDue());
  return {
    now,
    isClockLate: () => now() >= firstDue(),
    schedule: (milliseconds, run) => {
      const timer = { due: now() + Math.ceil(milliseconds), run };
      timers.add(timer);
      const fire = (): void => {
        if (!isStalled && timers.delete(timer)) run();
      };
      setTimeout(fire, milliseconds);
      return () => void timers.delete(timer);
    },
    strike: () => {
      if (Math.random() < 0.5) isStalled = true;
      else error += step();
    },
    heal: () => {
      isStalled = false;
      for (const timer of timers) {
        if (timer.due <= now() && timers.delete(timer)) timer.run();
      }
    },
  };
}

const WATCH_LATE_MILLISECONDS = 3000;
const UNHEARD_MILLISECONDS = 1000;
const LOOK_MILLISECONDS = 50;

/**
 * Wraps a caller with network faults. Each watch has its own delay and keeps its order. `granting`
 * is called while the response to a lease grant is in flight.
 */
export function troubledCaller(caller: Caller, trouble: Trouble, granting: () => void): Caller {
  return {
    call: async (request, options) => {
      if (trouble.isSilent) {
        await sleep(UNHEARD_MILLISECONDS);
        throw new RpcError("unavailable", "cut off");
      }
      const { lateness } = trouble;
      const answer = await caller.call(request, options);
      if (request.method === "leaseGrant") granting();
      if (lateness > 0) await sleep(lateness);
      return answer;
    },
    watch: (create, listener) => {
      const late = Math.random() < 0.5 ? 0 : Math.random() * WATCH_LATE_MILLISECONDS;
      let last = Promise.resolve();
      const inOrder = (run: () => void): void => {
        const due = performance.now() + late;
        last = last.then(async () => {
          while (trouble.isSilent) await sleep(LOOK_MILLISECONDS);
          const wait = due - performance.now();
          if (wait > 0) await sleep(wait);
          run();
        });
      };
      return caller.watch(create, {
        response: (response) => inOrder(() => listener.response(response)),
        end: (error) => inOrder(() => listener.end(error)),
      });
    },
    close: () => caller.close(),
  };
}
