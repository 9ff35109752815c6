/**
 * How a member that may sleep differs from one that always runs. The core asks for these traits, and not
 * whether the host has `sleep`. `sleeper.ts` decides when a member falls asleep.
 */
import type { Host } from "./host.ts";

export interface SleepTraits {
  /**
   * Raft ticks only while it has work, and the first request elects a leader
   * (`consensus/on-demand-ticks.ts`). That request waits, so no step before it may wait for a tick. Such an
   * election is no outage: it fails no read, and extends no lease.
   */
  readonly electsOnDemand: boolean;
  /**
   * Leases come due while nobody runs their clock. So their deadlines are checkpointed, and a member
   * that wakes revokes all overdue ones before it serves a read.
   */
  readonly expiresOnWake: boolean;
  /** Work that no client asked for is worth its cost: checking the backup's bucket, and readiness. */
  readonly worksWhenIdle: boolean;
}

const ALWAYS_AWAKE: SleepTraits = {
  electsOnDemand: false,
  expiresOnWake: false,
  worksWhenIdle: true,
};
const MAY_SLEEP: SleepTraits = { electsOnDemand: true, expiresOnWake: true, worksWhenIdle: false };

export function sleepTraits(host: Pick<Host, "sleep">): SleepTraits {
  return host.sleep === undefined ? ALWAYS_AWAKE : MAY_SLEEP;
}
