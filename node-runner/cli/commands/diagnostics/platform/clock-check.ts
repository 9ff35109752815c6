/**
 * Checks that a store's clock keeps up during long work, and that a lock outlasts it. On Cloudflare
 * an object's clock stands still in a chain of timers, which is how a large write and a compaction run.
 *
 * Written rows are the scarce part of the free plan. So the delete has only a few steps of its own,
 * and the transactions that precede it get their length from compares, which only read.
 */
import { key, put, remove } from "../../../../../shared/sdk/client/data/operations.ts";
import { Mutex } from "../../../../../shared/sdk/client/coordination/mutex.ts";
import { openSession } from "../../../../../shared/sdk/client/coordination/session.ts";
import type { Store } from "../../../../../shared/sdk/client/store/store.ts";
import { ClockSamples, SAMPLE_MILLISECONDS } from "./clock-samples.ts";
import { secondsText } from "./scratch.ts";
import type { Check, Finding, Scratch } from "./scratch.ts";

const KEYS = 1500;
/** Each compare scans all keys, so that a transaction takes several steps. */
const COMPARES = 14;
/** The next transaction is always queued, so the store's work has no gap. */
const TRANSACTIONS_IN_FLIGHT = 3;
/** The scans outlast the lock's TTL and a renewal, within this bound on written rows. */
const SCAN_TTLS = 1.75;
const TRANSACTIONS_MAX = 200;
/** The shortest TTL that a store grants by default. One with slow elections grants more. */
const LOCK_TTL_SECONDS = 2;

export const clockCheck: Check<"clock" | "lock"> = {
  lines: ["clock", "lock"],
  voters: 1,
  async run(scratch) {
    const store = scratch.connect();
    scratch.step = `writing ${KEYS} keys`;
    await store.putMany(
      Array.from({ length: KEYS }, (_, number) => [`keys/${number}`, ""] as const),
    );
    const clock = new ClockSamples(scratch);
    await clock.calibrate();
    const lock = await holdLock(scratch);
    const began = performance.now();
    const scanEnd = began + SCAN_TTLS * lock.ttlMilliseconds;
    await clock.sampleDuring(scanKeys(scratch, store, scanEnd));
    const hasOutlastedLock = performance.now() >= scanEnd;
    await clock.sampleDuring(deleteAndCompact(scratch, store));
    const during = `${secondsText(performance.now() - began)} of scans, a delete of ${KEYS} keys and a compaction`;
    // A lease that was renewed by a late clock expires when that clock has caught up.
    scratch.step = "holding the lock";
    await scratch.pause(lock.ttlMilliseconds);
    const kind = await describeSqlClock(scratch);
    return {
      clock: clock.finding(`during ${during}; ${kind}`),
      lock: lock.finding(hasOutlastedLock),
    };
  },
};

/** The voter tests whether its SQLite's clock passes a timer that is due. */
async function describeSqlClock(scratch: Scratch): Promise<string> {
  scratch.step = "asking for the kind of SQLite's clock";
  const held = (await scratch.metrics()).sum("quorate_sql_clock_held");
  if (held === undefined) return "SQLite's clock is untested: upgrade the Worker";
  if (held === 0) return "SQLite's clock is free";
  return "SQLite's clock is held by timers, so voters ask a beacon while a function waits";
}

async function scanKeys(scratch: Scratch, store: Store<string>, deadline: number): Promise<void> {
  scratch.step = "scanning the keys";
  const scans = Array.from({ length: COMPARES }, () => key({ prefix: "keys/" }).exists());
  let left = TRANSACTIONS_MAX;
  const scan = async (): Promise<void> => {
    while (left > 0 && performance.now() < deadline) {
      left -= 1;
      await store.txn({ if: scans, do: [put("scanned", "")] });
    }
  };
  await Promise.all(Array.from({ length: TRANSACTIONS_IN_FLIGHT }, scan));
}

async function deleteAndCompact(scratch: Scratch, store: Store<string>): Promise<void> {
  scratch.step = "deleting the keys";
  await store.txn({ do: [remove({ prefix: "keys/" })] });
  scratch.step = "compacting";
  await store.compact((await store.put("deleted", "")).revision, { physical: true });
}

interface HeldLock {
  /** The TTL that the store granted. */
  readonly ttlMilliseconds: number;
  /** If the work was too short, the lock might have been kept even with a clock that stands still. */
  finding(wasWorkLong: boolean): Finding;
}

/** One client holds a lock while another waits. */
async function holdLock(scratch: Scratch): Promise<HeldLock> {
  const holder = scratch.connect();
  const waiter = scratch.connect();
  const queue = new Mutex(waiter, "lock", { session: await openSession(waiter, { ttl: 600 }) });
  const session = await openSession(holder, { ttl: LOCK_TTL_SECONDS });
  const held = await new Mutex(holder, "lock", { session }).lock().catch((error: unknown) => {
    if (!session.signal.aborted) throw error;
  });
  /** The time until which the holder was last told to rely on its lease. */
  let promisedUntil = 0;
  const timer = setInterval(() => {
    const remaining = session.lease.remainingMilliseconds();
    if (remaining > 0) promisedUntil = performance.now() + remaining;
  }, SAMPLE_MILLISECONDS).unref();
  scratch.signal.addEventListener("abort", () => clearInterval(timer));
  let finding: Finding | undefined;
  const onLost = (): void => {
    const early = Math.round(promisedUntil - performance.now());
    finding ??=
      early > SAMPLE_MILLISECONDS
        ? { result: "failed", text: `its holder lost it ${early} ms before the end of its lease` }
        : {
            result: "unknown",
            text: "its holder's renewals were too slow, and it gave the lock up in time",
          };
  };
  if (held === undefined) onLost();
  void session.lost.then(onLost);
  // The wait is cancelled when the check ends.
  queue.lock().then(onLost, () => undefined);
  const { ttlSeconds } = session.lease;
  const text = `one client held it throughout with a TTL of ${ttlSeconds} s, while another waited`;
  return {
    ttlMilliseconds: ttlSeconds * 1000,
    finding: (wasWorkLong) =>
      finding ??
      (wasWorkLong
        ? { result: "ok", text }
        : {
            result: "unknown",
            text: `${text}, but the store finished its work too soon to test it`,
          }),
  };
}
