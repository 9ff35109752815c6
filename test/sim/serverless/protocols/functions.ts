/**
 * Functions and jobs: callers make transfers that add jobs, beside a schedule. Some runs begin with a
 * release that lacks one handler, and deploy it while the store sleeps.
 *
 * - A call commits at most once. One that returned has committed, with the result that it returned.
 *   One that failed with the outcome "none" has not. Money is conserved.
 * - After the last call, nobody sends a request. Still the job of each commit runs, never early, and
 *   no other job does. No tick is left out.
 * - After that, nothing calls the job runner.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError, defineFunctions, defineJob } from "../../../../shared/sdk/client/index.ts";
import { defineSchedule, functionsOf, json } from "../../../../shared/sdk/client/index.ts";
import type { FunctionTx, Job } from "../../../../shared/sdk/client/index.ts";
import { readyKey } from "../../../../shared/sdk/client/jobs/job-layout.ts";
import { OPENING_BALANCE, transfer } from "../../../support/bank-functions.ts";
import type { Run, Scenario } from "../run.ts";
import { worker } from "../platform/worker-module.ts";

const ACCOUNTS = ["a", "b", "c"];
/** Jobs are spread over several queues, so that a later job seldom rescues a forgotten one. */
const QUEUES = 6;
const TICK_MILLISECONDS = 15_000;
const TICKS_MILLISECONDS = 120_000;
/** It covers every delay and retry, and a backoff that has doubled throughout the earlier phases. */
const SETTLE_MILLISECONDS = 800_000;

const NEW_JOB = { time: 0, attempts: 0, priority: 0, timeLimit: 0, crashes: 0, isAlone: false };

interface Payment {
  readonly id: string;
  readonly accounts: readonly [string, string];
  readonly amount: number;
  /** Whether a second run throws, in place of paying again. */
  readonly isGuarded: boolean;
  readonly queue: number;
  readonly delaySeconds: number | undefined;
  /** What its job does in the first attempt. */
  readonly firstAttempt: "succeeds" | "throws" | "hangs" | "is slow";
}

type Note = Payment & { readonly dueAt: number };

export const FUNCTIONS: Scenario = { faultMilliseconds: 30_000, play };

/** Returns two releases of the app, and what their handlers have done. */
function appOf(run: Run) {
  const done = { jobs: new Set<string>(), ticks: new Set<number>() };
  const options = { attempts: 100, timeoutMilliseconds: 5000, backoff: () => 2 };
  const handle = async ({ value, attempt }: Job<Note>): Promise<void> => {
    run.check(Date.now() >= value.dueAt, () => `the job of ${value.id} runs early`);
    if (attempt > 1) run.count("laterAttempts");
    else if (value.firstAttempt === "throws") throw new Error("the first attempt throws");
    else if (value.firstAttempt === "hangs") await new Promise(() => undefined);
    else if (value.firstAttempt === "is slow") await sleep(4000);
    done.jobs.add(value.id);
  };
  const queues = Array.from({ length: QUEUES }, () => defineJob({ ...options, run: handle }));
  const ticksEnd = Date.now() + TICKS_MILLISECONDS;
  const nextRun = (after: Date): Date | null => {
    const tick = (Math.floor(after.getTime() / TICK_MILLISECONDS) + 1) * TICK_MILLISECONDS;
    return tick < ticksEnd ? new Date(tick) : null;
  };
  const pay = async (tx: FunctionTx, payment: Payment): Promise<number> => {
    const { id, accounts, amount, delaySeconds } = payment;
    const paid = tx.as(json<number[]>(), "paid/");
    const draws = (await paid.get(id)) ?? [];
    if (payment.isGuarded && draws.length > 0) throw new Error(`${id} is paid already`);
    await transfer(tx, ...accounts, amount);
    const draw = Math.random();
    paid.put(id, [...draws, draw]);
    const note = { ...payment, dueAt: Date.now() + 1000 * (delaySeconds ?? 0) };
    const job = queues[payment.queue];
    // The first release adds the second one's jobs, as a Worker does in a gradual deploy.
    if (job === undefined) tx.as(json(), "late/").put(readyKey({ ...NEW_JOB, id }), note);
    else tx.addJob(job, note, { delaySeconds });
    return draw;
  };
  const first = defineFunctions({
    ...Object.fromEntries(queues.map((job, number) => [`queue${number}`, job])),
    pay,
    ticks: defineSchedule({
      ...options,
      times: { nextRun },
      missed: "all",
      run: ({ time }) => void done.ticks.add(time.getTime()),
    }),
  });
  const late = defineJob({ ...options, run: handle });
  return { first, second: defineFunctions({ ...first.definitions, late }), done, ticksEnd };
}

async function play(run: Run): Promise<void> {
  const { prng, faults, platform } = run;
  const { first, second, done, ticksEnd } = appOf(run);
  const name = prng.chance(0.3) ? "acme" : undefined;
  const hasLateHandler = prng.chance(0.3);
  /** What each call has returned; "failed" if it had no effect, and "unknown" if it may have had one. */
  const outcomes = new Map<string, number | "failed" | "unknown">();

  async function call(fixed?: Partial<Payment>): Promise<void> {
    const from = prng.below(ACCOUNTS.length);
    const payment: Payment = {
      id: `payment${outcomes.size}`,
      accounts: [ACCOUNTS[from] as string, ACCOUNTS[(from + 1) % ACCOUNTS.length] as string],
      amount: prng.between(1, 60),
      isGuarded: prng.chance(0.5),
      queue: prng.below(hasLateHandler ? QUEUES + 1 : QUEUES),
      delaySeconds: undefined,
      firstAttempt: prng.pick(["succeeds", "succeeds", "throws", "hangs", "is slow"] as const),
    };
    const { id, queue } = payment;
    const delaySeconds = queue < QUEUES ? prng.pick([undefined, undefined, 2, 45]) : undefined;
    outcomes.set(id, "unknown");
    try {
      const result = await run
        .edge()
        .withStore(name, (store) =>
          functionsOf<typeof first>(store).pay({ ...payment, delaySeconds, ...fixed }),
        );
      outcomes.set(id, result);
      run.count("acknowledged");
    } catch (error) {
      if (error instanceof RpcError && error.outcome === "none") outcomes.set(id, "failed");
      run.count("failedCalls");
    }
    run.world.note(`${id}: ${outcomes.get(id)}`);
  }

  platform.objectClass = worker.withFunctions(first);
  platform.deploy({ QUORATE_VOTERS: String(prng.pick([1, 1, 3])) });
  faults.isFavored = ({ label }) => label === "fetch jobs";
  await run.eventually("a write", () => run.edge().withStore(name, (store) => store.put("a", "")));
  await run.withFaults(
    Array.from({ length: run.options.clients ?? 3 }, () => async () => {
      while (faults.isActive) {
        await call();
        await run.pause(prng.pick([50, 5000]));
      }
    }),
  );

  await sleep(SETTLE_MILLISECONDS / 2);
  // An idle store gets a delayed job and restarts, so only its stored time can bring that job back.
  await call({ queue: 0, delaySeconds: 45, firstAttempt: "succeeds" });
  platform.deploy();
  await sleep(SETTLE_MILLISECONDS / 4);
  if (hasLateHandler) {
    platform.objectClass = worker.withFunctions(second);
    platform.deploy();
    await sleep(SETTLE_MILLISECONDS);
  }
  const { onCall } = platform;
  platform.onCall = ({ label }) =>
    run.check(label !== "fetch jobs", () => "the store never sleeps");
  await sleep(SETTLE_MILLISECONDS / 2);
  // The read below ends the idle time, and a voter that it wakes may look for due jobs.
  platform.onCall = onCall;
  const ran = new Set(done.jobs);
  const ticks = [...done.ticks].sort((one, other) => one - other);

  const { entries } = await run.eventually("a read", () =>
    run.edge().withStore(name, (store) => store.list({ all: true })),
  );
  const stored = new Map(entries.map(({ key, value }) => [key, value]));
  for (const [id, outcome] of outcomes) {
    const draws = JSON.parse(stored.get(`paid/${id}`) ?? "[]") as number[];
    const expected =
      outcome === "unknown" ? draws.slice(0, 1) : outcome === "failed" ? [] : [outcome];
    run.check(
      draws.join() === expected.join(),
      () => `${id}: ${outcome}, but it drew [${draws.join()}]`,
    );
    run.check(ran.has(id) === draws.length > 0, () => `the job of ${id} ran: ${ran.has(id)}`);
  }
  const balances = ACCOUNTS.map((each) =>
    Number(stored.get(`accounts/${each}`) ?? OPENING_BALANCE),
  );
  const isConserved =
    balances.reduce((sum, each) => sum + each) === ACCOUNTS.length * OPENING_BALANCE;
  run.check(isConserved && Math.min(...balances) >= 0, () => `balances of ${balances.join()}`);
  const isGapless = ticks.every(
    (tick, at) => tick === (ticks[0] as number) + at * TICK_MILLISECONDS,
  );
  const hasLast = (ticks.at(-1) ?? 0) + TICK_MILLISECONDS >= ticksEnd;
  run.check(isGapless && hasLast, () => `ticks are missing from ${ticks.join()}`);
  const left = [...stored.keys()].filter((key) => /\/(ready|later|held|dead)\//.test(key));
  run.check(left.length === 0, () => `jobs are left: ${left.join()}`);
}
