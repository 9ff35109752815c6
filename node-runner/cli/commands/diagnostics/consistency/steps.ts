/**
 * The steps that `check consistency` repeats. Each resolves with what it has found. It rejects if the store was
 * unavailable, which proves nothing: the owner's deploys and restarts may cause that at any moment.
 */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError } from "../../../../../shared/api/errors.ts";
import { defaultPlatform } from "../../../../../shared/transport/platform.ts";
import { Mutex } from "../../../../../shared/sdk/client/coordination/mutex.ts";
import { isUnserved } from "../../../../../shared/transport/signals.ts";
import type { Store } from "../../../../../shared/sdk/client/store/store.ts";
import type { ClusterClient } from "../../../../network/client/cluster-client.ts";
import type { Operation } from "./history.ts";
import type { LockHolders } from "./lock-holders.ts";
import { performerOf, recordOperations, REGISTERS, type Perform } from "./register-workload.ts";
import { checkWatchedHistory, follow } from "./watched-history.ts";

export const PAUSE_MILLISECONDS = 250;
/** How long a step waits for a store that is unavailable, or for a lease that a new leader has restarted. */
const PATIENCE_MILLISECONDS = 60_000;
const HOLD_MILLISECONDS = 500;
const TTL_SECONDS = 5;
/** The two machines' clocks may run at slightly different rates. */
const TTL_TOLERANCE_MILLISECONDS = 50;
const END_KEY = "end";

export interface StepResult {
  /** The operations, locks or leases that were checked. */
  readonly count: number;
  /** The calls of a history that ended with an error. */
  readonly failedCalls?: number;
  readonly violation?: string | undefined;
  /** Why the step has no verdict although the store was available. The check then doesn't pass. */
  readonly doubt?: string;
}

/** Repeats an attempt while the store is unavailable, and then rejects with its last error. */
export async function patiently<Result>(
  attempt: () => Promise<Result>,
  milliseconds = PATIENCE_MILLISECONDS,
): Promise<Result> {
  const deadline = performance.now() + milliseconds;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!isUnserved(error) || performance.now() > deadline) throw error;
    }
    await sleep(PAUSE_MILLISECONDS);
  }
}

export interface Round {
  /** These are in a namespace that nothing has written to. */
  readonly clients: readonly Store<string>[];
  readonly watcher: Store<string>;
  readonly until: () => boolean;
  readonly operationsEach: number;
  readonly pauseMilliseconds: number;
  /** How long the watch may take to catch up at the end. */
  readonly patienceMilliseconds?: number;
}

/** Records a history beside a watch, and checks both. A long run has many rounds, which bounds its memory. */
export async function historyStep(round: Round): Promise<StepResult> {
  const { watcher } = round;
  const { revision: before } = await watcher.list(REGISTERS);
  const watch = watcher.watch({ all: true }, { fromRevision: before + 1 });
  const lagging = new RpcError("deadlineExceeded", "the watch has not caught up");
  try {
    const watched = follow(watch);
    const operations = await recordRound(round);
    const count = operations.filter(({ outcome }) => typeof outcome === "object").length;
    const counts = { count, failedCalls: operations.length - count };
    // Once this write has reached the watch, so has every change that a response has shown.
    const { revision: end } = await patiently(() => watcher.put(END_KEY, ""));
    const isEndStored = await patiently(async () => {
      // Each attempt reads, so that an outage is not mistaken for a watch that is stuck.
      if ((await watcher.get(END_KEY)) === undefined) return false;
      if (watched.failure !== undefined) throw watched.failure;
      if ((watched.events.at(-1)?.kv.modRevision ?? 0) >= end) return true;
      throw lagging;
    }, round.patienceMilliseconds);
    if (!isEndStored) {
      return { ...counts, violation: "a read missed a write that was acknowledged before it" };
    }
    const events = watched.events.filter(({ kv }) => kv.key !== END_KEY && kv.modRevision < end);
    const verdict = checkWatchedHistory(operations, events);
    if (verdict.ok) return counts;
    if (verdict.isUndecided !== true) return { ...counts, violation: verdict.reason };
    return { count: 0, doubt: `the checker gave up on a history: ${verdict.reason}` };
  } catch (error) {
    if (error !== lagging) throw error;
    return { count: 0, doubt: "a watch didn't deliver a write that reads returned" };
  } finally {
    watch.close();
  }
}

/**
 * The round ends with its fastest client. Otherwise all clients would idle for minutes, while the one whose
 * member is down waits for each of its timeouts.
 */
function recordRound(round: Round): Promise<Operation[]> {
  const { operationsEach, pauseMilliseconds } = round;
  let isOneDone = false;
  const performers = round.clients.map((store): Perform => {
    const perform = performerOf(store);
    let left = operationsEach;
    return (request) => {
      left -= 1;
      isOneDone ||= left === 0;
      return perform(request);
    };
  });
  const until = (): boolean => isOneDone || round.until();
  const seed = randomInt(2 ** 20);
  return recordOperations(performers, { seed, until, operationsEach, pauseMilliseconds });
}

export async function lockStep(store: Store<string>, holders: LockHolders): Promise<StepResult> {
  const mutex = new Mutex(store, "lock");
  const lock = await mutex.lock({ timeoutMilliseconds: PATIENCE_MILLISECONDS / 4 });
  try {
    await holders.during(lock, () => sleep(HOLD_MILLISECONDS));
  } finally {
    // A lock that can't be released expires.
    await lock.release().catch(() => undefined);
  }
  return { count: 1, violation: holders.violation };
}

/**
 * Puts a key that nobody renews. It must outlast the TTL, counted from the request, and then go. With `leases`, the
 * key gets a lease from that client. Without, it has a TTL of its own, which gRPC can't express.
 */
export async function ttlStep(
  store: Store<string>,
  key: string,
  leases?: ClusterClient,
): Promise<StepResult> {
  // Unlike `performance.now`, this clock also counts the time for which a laptop sleeps.
  const clock = defaultPlatform();
  const sentAt = clock.now();
  const granted = await leases?.call("leaseGrant", { TTL: BigInt(TTL_SECONDS) });
  await store.put(key, "", granted === undefined ? { ttl: TTL_SECONDS } : { lease: granted.ID });
  if (!(await expires(store, key))) {
    return {
      count: 0,
      doubt: `a key with a TTL of ${TTL_SECONDS} s was still there after a minute`,
    };
  }
  const lasted = clock.now() - sentAt;
  if (lasted + TTL_TOLERANCE_MILLISECONDS >= TTL_SECONDS * 1000) return { count: 1 };
  const seconds = (lasted / 1000).toFixed(1);
  return {
    count: 1,
    violation: `a key with a TTL of ${TTL_SECONDS} s was gone after ${seconds} s`,
  };
}

/** Waits until a key is gone. If it stays and a read has failed, this rejects: a new leader restarts leases. */
async function expires(store: Store<string>, key: string): Promise<boolean> {
  const lingering = new RpcError("deadlineExceeded", "the key has not expired");
  let hadOutage = false;
  try {
    await patiently(async () => {
      const entry = await store.get(key).catch((error: unknown) => {
        hadOutage = true;
        throw error;
      });
      if (entry !== undefined) throw lingering;
    });
    return true;
  } catch (error) {
    if (error !== lingering || hadOutage) throw error;
    return false;
  }
}
