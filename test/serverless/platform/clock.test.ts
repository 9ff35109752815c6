/**
 * A lock, a lease and TTLs during long work, on the strict platform's clamped clock. The work runs in
 * many small steps, so that it takes long without many keys.
 *
 * @module-tag long
 * @module-tag extended
 */
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { connect, functionsOf, Mutex, put, type Store } from "../../../shared/sdk/client/index.ts";
import type { FunctionDefinition } from "../../../shared/sdk/client/functions/definitions.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import {
  WITHOUT_CLOCK_GUARD,
  WITHOUT_CLOCK_RELEASE,
  WITHOUT_SQL_CLOCK,
} from "../../edge/controls.ts";
import { jsonOf, PATIENT, startServerless, untilHealthy } from "../../edge/edge.ts";
import type { StrictOptions } from "../../edge/strict-platform.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "runtime", "timers-app.ts");
const KEYS = 1000;
const TTL_SECONDS = 5;
/** The least duration of a step, so that the work outlasts the TTL. */
const STEP_MILLISECONDS = 8;
const ONE_ROW_A_STEP = [
  { file: "shared/peer/state/state-machine.ts", find: "parts.stepRows ?? STEP_ROWS", replace: "1" },
  {
    file: "shared/peer/consensus/applier.ts",
    find: "rowsWorked + LIMITS.stepRowsMax",
    replace: "rowsWorked + 1",
  },
  { file: "shared/peer/peer.ts", find: "LIMITS.compactionRowsPerStep", replace: "4" },
  {
    file: "shared/peer/peer.ts",
    find: "compactionPauseMilliseconds: 10",
    replace: "compactionPauseMilliseconds: 1",
  },
];

type Crunching = { definitions: { crunch: FunctionDefinition<[steps: number], void> } };
type Work = (store: Store<string>, revision: number) => Promise<unknown>;

const WORKS = {
  "a large delete": (store) => store.delete({ prefix: "k/" }),
  "a compaction": (store, revision) => store.compact(revision, { physical: true }),
  "a function that sets its own timers": (store) => functionsOf<Crunching>(store).crunch(800),
} satisfies Record<string, Work>;

/**
 * One client holds a lock and another waits for it, while a third renews a lease through its hub and
 * puts keys with a TTL. Resolves after the work, with a function that reports what has ended early.
 */
async function during(
  work: Work,
  voters: number,
  without: StrictOptions["without"] = [],
  rules: StrictOptions["rules"] = {},
) {
  const dataDir = makeTempDir("clock");
  onTestFinished(() => removeTempDir(dataDir));
  const variables = { ...PATIENT, QUORATE_VOTERS: String(voters), QUORATE_MAX_TXN_OPS: `${KEYS}` };
  const edge = await startServerless(dataDir, variables, {
    entry,
    rules,
    without: [...ONE_ROW_A_STEP, ...without],
    exempt: without.length > 0 ? { clock: "the control holds the clock back" } : {},
  });
  onTestFinished(() => edge.stop());
  await untilHealthy(edge);
  const open = (): Store<string> => {
    const client = connect({ edge: edge.url, timeoutMilliseconds: 100_000 });
    onTestFinished(() => client.close());
    return client;
  };
  const store = open();
  const fill = { do: Array.from({ length: KEYS }, (_, at) => put(`k/${at}`, "")) };
  await store.txn(fill);
  const { revision } = await store.txn(fill);

  await new Mutex(open(), "lock", { ttl: TTL_SECONDS }).lock();
  let isLockPassedOn = false;
  new Mutex(open(), "lock", { ttl: 600 }).lock().then(
    () => (isLockPassedOn = true),
    () => undefined,
  );
  await expect.poll(async () => (await store.list({ prefix: "lock/" })).entries).toHaveLength(2);
  const post = (path: string, body = {}) =>
    edge.fetch(path, { method: "POST", body: JSON.stringify(body) });
  const { id } = await jsonOf<{ id: string }>(await post("/lease", { ttl: TTL_SECONDS }), 201);
  let isLeaseLost = false;
  const renew = async (): Promise<void> => {
    const response = await post(`/lease/${id}/keepalive`);
    await response.body?.cancel();
    isLeaseLost ||= response.status !== 200;
  };

  await edge.platform.set({ timerMilliseconds: STEP_MILLISECONDS });
  const progress = { isDone: false, began: performance.now() };
  const working = work(store, revision).finally(() => (progress.isDone = true));
  const sentAt: number[] = [];
  const puts: Promise<unknown>[] = [];
  while (!progress.isDone) {
    puts.push(store.put(`ttl/${sentAt.push(performance.now()) - 1}`, "", { ttl: TTL_SECONDS }));
    await renew();
    await pause(200);
  }
  await edge.platform.set({ timerMilliseconds: 0 });
  await Promise.all([working, ...puts]);
  expect(performance.now() - progress.began).toBeGreaterThan(TTL_SECONDS * 1000);

  let hasKeyExpiredEarly = false;
  return async () => {
    await renew();
    const alive = new Set((await store.list({ prefix: "ttl/" })).entries.map(({ key }) => key));
    const since = performance.now() - TTL_SECONDS * 1000;
    hasKeyExpiredEarly ||= sentAt.some((time, at) => time > since && !alive.has(`ttl/${at}`));
    return { isLockPassedOn, isLeaseLost, hasKeyExpiredEarly };
  };
}

describe.each(Object.entries(WORKS))("during %s", (_name, work) => {
  test.each([1, 3])("no lock, lease or TTL ends early (%i voters)", async (voters) => {
    const ended = await during(work, voters);
    // The leader looks for expired leases twice a second.
    await pause(1000);
    expect(await ended()).toEqual({
      isLockPassedOn: false,
      isLeaseLost: false,
      hasKeyExpiredEarly: false,
    });
  });
});

test("control: if a large delete stops the clock, the lock, the lease and TTLs end early", async () => {
  const ended = await during(WORKS["a large delete"], 1, WITHOUT_CLOCK_RELEASE);
  // A renewal at once could save the lease, before the clock has caught up.
  await pause(1000);
  await expect
    .poll(ended)
    .toEqual({ isLockPassedOn: true, isLeaseLost: true, hasKeyExpiredEarly: true });
});

test("a function's timers end nothing early if SQLite's clock is free", async () => {
  const ended = await during(WORKS["a function that sets its own timers"], 1, [], {
    isSqlClockHeld: false,
  });
  await pause(1000);
  expect(Object.values(await ended())).toEqual([false, false, false]);
});

test.each([
  ["SQLite's free clock", WITHOUT_SQL_CLOCK, false],
  ["the guard of a held clock", WITHOUT_CLOCK_GUARD, true],
])(
  "control: without %s, a function's timers make TTLs end early",
  async (_, without, isSqlClockHeld) => {
    const ended = await during(WORKS["a function that sets its own timers"], 1, without, {
      isSqlClockHeld,
    });
    await expect.poll(ended).toMatchObject({ hasKeyExpiredEarly: true });
  },
);

// The clock then catches up in steps, between which a renewal may save its lease.
test("control: if a compaction holds the clock back, TTLs end early", async () => {
  const ended = await during(WORKS["a compaction"], 1, WITHOUT_CLOCK_RELEASE);
  await expect.poll(ended).toMatchObject({ hasKeyExpiredEarly: true });
});
