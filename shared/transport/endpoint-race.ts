/**
 * A race of probes, which compares the endpoint in use with the others. That endpoint has a head
 * start, so jitter doesn't unseat it, and if it responds quickly no other is probed at all.
 *
 * With a short head start the race finds the nearest member. With a long one it tells a silent member
 * from a slow network, on which the others don't respond any sooner.
 */
import type { Schedule } from "../base/time/timers.ts";
import { Aborter } from "./aborter.ts";

export interface RaceOptions<Each> {
  readonly incumbent: Each;
  readonly others: readonly Each[];
  readonly headStartMilliseconds: number;
  /** The time after which the probes that are still in flight are aborted. */
  readonly timeoutMilliseconds: number;
  readonly schedule: Schedule;
  /** Resolves when the endpoint responds. Rejects if it refuses, or when the aborter fires. */
  probe(endpoint: Each, aborter: Aborter): Promise<unknown>;
}

export interface Race<Each> {
  /** The first endpoint to respond, or undefined if none does. It never rejects. */
  readonly winner: Promise<Each | undefined>;
  /** Aborts the probes in flight, and starts no more. */
  cancel(): void;
}

export function raceEndpoints<Each>(options: RaceOptions<Each>): Race<Each> {
  const { incumbent, schedule } = options;
  const inFlight = new Set<Aborter>();
  let unprobed = options.others;
  let decide: (winner: Each | undefined) => void;
  const winner = new Promise<Each | undefined>((resolve) => {
    decide = resolve;
  });
  const cancelHeadStart = schedule(options.headStartMilliseconds, probeOthers);
  const cancelTimeout = schedule(options.timeoutMilliseconds, cancel);

  async function probe(endpoint: Each): Promise<void> {
    const aborter = new Aborter();
    inFlight.add(aborter);
    try {
      await options.probe(endpoint, aborter);
      decide(endpoint);
    } catch {
      probeOthers();
    }
    inFlight.delete(aborter);
    if (inFlight.size === 0) cancel();
  }

  function probeOthers(): void {
    const others = unprobed;
    unprobed = [];
    for (const other of others) void probe(other);
  }

  function cancel(): void {
    unprobed = [];
    cancelHeadStart();
    cancelTimeout();
    decide(undefined);
    for (const aborter of inFlight) aborter.abort();
  }

  void probe(incumbent);
  return { winner, cancel };
}
