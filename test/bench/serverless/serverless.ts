/**
 * `npm run bench -- --workload serverless`: the store in Durable Objects beside a plain SQLite Durable Object, both
 * called through HTTP in local workerd, as `npm start` runs it.
 *
 * Timed rows run the production bundle. The subjects take short turns so that a busy machine slows all of them alike.
 * Calls and rows are counted in separate processes (`test/worker/platform`).
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { median } from "../comparison/compare.ts";
import { machineLine } from "../report.ts";
import { serverlessTable, subjectName } from "./serverless-report.ts";
import type { Figures, Idle, Row } from "./serverless-report.ts";
import { BenchWorker, KEYS, VALUE_BYTES } from "./serverless-worker.ts";
import type { Subject } from "./serverless-worker.ts";

export interface ServerlessOptions {
  readonly quick: boolean;
  readonly rows: readonly Row[];
  readonly voters: readonly number[];
  /** A folder for CPU profiles. */
  readonly profile: string | undefined;
}

const CALLERS = 20;
const REQUESTS_PER_TURN = 200;
const PROFILED_REQUESTS = 1000;
/** A store stops its timers within this time after its last request. */
const SETTLE_SECONDS = 8;

/** `idleSeconds` exceeds the 10 seconds after which workerd evicts an idle object. */
const FULL = { warmUp: 2000, turns: 30, restarts: 15, idleSeconds: 60 };
const QUICK = { warmUp: 200, turns: 1, restarts: 1, idleSeconds: 11 };
type Plan = typeof FULL;

interface Running {
  readonly worker: BenchWorker;
  readonly figures: Figures;
}

async function startAll(
  all: readonly Figures[],
  subject: Omit<Subject, "voters">,
  stack: AsyncDisposableStack,
): Promise<Running[]> {
  const running: Running[] = [];
  for (const figures of all) {
    const worker = stack.use(await BenchWorker.start({ ...subject, voters: figures.voters }));
    running.push({ worker, figures });
  }
  return running;
}

async function firstResponseMilliseconds(worker: BenchWorker): Promise<number> {
  return 1000 * (await worker.load("get", { requests: 1, callers: 1 })).seconds;
}

/** An object was evicted if the next request runs its constructor again. */
async function measureIdle(worker: BenchWorker, seconds: number): Promise<Idle> {
  await sleep(1000 * SETTLE_SECONDS);
  const before = await worker.totals();
  await sleep(1000 * seconds);
  const { calls, rows, starts } = await worker.totals();
  const milliseconds = await firstResponseMilliseconds(worker);
  const wasEvicted = (await worker.totals()).starts > starts;
  return {
    calls: (calls - before.calls) / seconds,
    rows: (rows - before.rows) / seconds,
    wakeMilliseconds: wasEvicted ? milliseconds : undefined,
  };
}

async function measureRestarts(running: readonly Running[], restarts: number): Promise<void> {
  const runs = running.map((each) => ({ ...each, times: [] as number[] }));
  for (let restart = 1; restart <= restarts; restart += 1) {
    console.log(`  restart ${restart} of ${restarts}`);
    for (const { worker, times } of runs) {
      await worker.restart();
      times.push(await firstResponseMilliseconds(worker));
    }
  }
  for (const { figures, times } of runs) figures.restartMilliseconds = median(times);
}

/** Sets each subject's speed to the mean over all turns. One turn is too short for the kernel's CPU clock. */
async function measureSpeed(
  running: readonly Running[],
  callers: number,
  turns: number,
): Promise<void> {
  const requests = REQUESTS_PER_TURN;
  const runs = running.map((each) => ({ ...each, put: [] as Run[], get: [] as Run[] }));
  for (let turn = 0; turn < turns; turn += 1) {
    console.log(`  ${callers} caller(s), turn ${turn + 1} of ${turns}`);
    for (const operation of ["put", "get"] as const) {
      for (const each of turn % 2 === 0 ? runs : runs.toReversed()) {
        each[operation].push(await each.worker.load(operation, { requests, callers }));
      }
    }
  }
  const perRequest = (of: readonly Run[], field: keyof Run): number =>
    of.reduce((sum, run) => sum + run[field], 0) / (turns * requests);
  const speedOf = (of: readonly Run[]) => ({
    cpuMicroseconds: 1e6 * perRequest(of, "cpuSeconds"),
    perSecond: 1 / perRequest(of, "seconds"),
  });
  for (const { figures, put, get } of runs) {
    figures[callers === 1 ? "alone" : "concurrent"] = { put: speedOf(put), get: speedOf(get) };
  }
}

type Run = Awaited<ReturnType<BenchWorker["load"]>>;

async function writeProfiles(
  running: readonly Running[],
  { folder, callers, requests }: { folder: string; callers: number; requests: number },
): Promise<void> {
  mkdirSync(folder, { recursive: true });
  for (const { worker, figures } of running) {
    for (const operation of ["put", "get"] as const) {
      const name = `${subjectName(figures)} ${operation} ${callers}`.replaceAll(" ", "-");
      const file = join(folder, `${name}.cpuprofile`);
      await worker.profile(file, () => worker.load(operation, { requests, callers }));
      console.log(`  wrote ${file}`);
    }
  }
}

async function measureTimed(
  all: readonly Figures[],
  { rows, profile }: ServerlessOptions,
  plan: Plan,
): Promise<void> {
  const loads = [...(rows.includes("cpu") ? [1] : []), ...(rows.includes("rate") ? [CALLERS] : [])];
  if (loads.length === 0 && !rows.includes("restart")) return;
  await using stack = new AsyncDisposableStack();
  const running = await startAll(all, { metered: false, inspected: profile !== undefined }, stack);
  for (const { worker } of loads.length > 0 ? running : []) {
    await worker.load("put", { requests: plan.warmUp, callers: CALLERS });
    await worker.load("get", { requests: plan.warmUp, callers: CALLERS });
  }
  for (const callers of loads) {
    await measureSpeed(running, callers, plan.turns);
    if (profile === undefined) continue;
    await writeProfiles(running, { folder: profile, callers, requests: PROFILED_REQUESTS });
  }
  if (rows.includes("restart")) await measureRestarts(running, plan.restarts);
}

/** Returns the table, after a line that gives the method. */
export async function measureServerless(options: ServerlessOptions): Promise<string> {
  const { rows, quick } = options;
  const plan = quick ? QUICK : FULL;
  const all: Figures[] = [undefined, ...options.voters].map((voters) => ({ voters }));
  await using stack = new AsyncDisposableStack();
  const counted = rows.includes("idle") ? await startAll(all, { metered: true }, stack) : [];
  const idle = async (): Promise<void> => {
    if (!rows.includes("idle")) return;
    console.log(`  idle for ${SETTLE_SECONDS + plan.idleSeconds} s`);
    await Promise.all(
      counted.map(async ({ worker, figures }, position) => {
        // The subjects wake one after another, so that they don't compete for a processor.
        await sleep(500 * position);
        figures.idle = await measureIdle(worker, plan.idleSeconds);
      }),
    );
  };
  if (quick) {
    await Promise.all([idle(), measureTimed(all, options, plan)]);
  } else {
    await idle();
    await stack.disposeAsync();
    await measureTimed(all, options, plan);
  }
  const method =
    `Local workerd, through the HTTP API, ${KEYS} keys with values of ${VALUE_BYTES} bytes. ` +
    `CPU and rates are means of ${plan.turns} turn(s) of ${REQUESTS_PER_TURN} requests. ` +
    `A restart is the median of ${plan.restarts}.`;
  return `${machineLine()}. ${method}\n\n${serverlessTable(all, CALLERS)}`;
}
