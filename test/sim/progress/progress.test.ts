/**
 * Checks progress and cost far from the store: a call with enough time succeeds whatever its neighbours do,
 * nothing released stays held, and each use costs what the manual says. `PROGRESS_SEEDS` sets the number of
 * seeds, and `SEED` the first.
 */
import { expect, test } from "vitest";
import type { RpcError } from "../../../shared/api/errors.ts";
import { pause, within } from "../../../shared/base/time/timers.ts";
import {
  JobQueue,
  LiveValue,
  Mutex,
  openSession,
  RateLimiter,
} from "../../../shared/sdk/client/index.ts";
import type { CallOptions, Session } from "../../../shared/sdk/client/index.ts";
import { HEDGE_UNKNOWN_MILLISECONDS } from "../../../worker/upstream/members/hedge.ts";
import { freshSeed } from "../../support/fresh-seed.ts";
import {
  JITTER_MILLISECONDS,
  PATHS,
  withFarClient,
  type FarClient,
  type Shape,
} from "./far-client.ts";
import { HELD, statedCosts, USES } from "./uses.ts";

/** Fifteen consecutive seeds have each path with each number of members. */
const SEEDS = Number(process.env["PROGRESS_SEEDS"] ?? 15);
/** Waits have no timeout of their own. */
const USE_MILLISECONDS_MAX = 120_000;
const COSTS = statedCosts();

function shapeOf(seed: number): Shape {
  const pick = <Each>(all: readonly Each[]): Each => all[seed % all.length] as Each;
  return {
    seed,
    path: pick(PATHS),
    members: pick([1, 3, 5]),
    roundTrip: pick([20, 60, 100, 150, 250, 400, 600]),
  };
}

/** In virtual time, `Math.random` follows the seed. */
function upTo(most: number): number {
  return Math.ceil(Math.random() * most);
}

function impatience({ roundTrip }: Shape): CallOptions {
  const milliseconds = upTo(upTo(2) === 1 ? 1000 : 2 * roundTrip);
  if (upTo(2) === 1) return { timeoutMilliseconds: milliseconds };
  const controller = new AbortController();
  setTimeout(() => controller.abort(), milliseconds);
  return { signal: controller.signal };
}

async function checkCosts(far: FarClient, session: Session): Promise<void> {
  const { store, costOf, path } = far;
  // The manual says that an edge may send a slow read to a second member.
  const hasEdge = path !== "socket" && path !== "post";
  const copies = hasEdge && far.members > 1 && far.roundTrip > HEDGE_UNKNOWN_MILLISECONDS ? 2 : 1;
  for (const [name, use] of Object.entries(USES)) {
    const { trips, calls } = await costOf(() => use(store, `cost ${name}`, session));
    expect(trips, `the trips of ${name}`).toBeLessThanOrEqual(COSTS.get(name)?.trips ?? 0);
    expect(calls, `the calls of ${name}`).toBeLessThanOrEqual(
      copies * (COSTS.get(name)?.calls ?? 0),
    );
  }
}

/** At a healthy store, little more than one round trip is enough, also after a neighbour has given up. */
async function checkShortTimeouts(far: FarClient): Promise<void> {
  const { store, roundTrip } = far;
  const enough = { timeoutMilliseconds: 1.5 * roundTrip + 2 * JITTER_MILLISECONDS };
  for (let round = 0; round < 3; round += 1) {
    await Promise.allSettled([store.put("short", "v", impatience(far))]);
    await expect(
      Promise.all([store.put("short", "v", enough), store.get("short", enough)]),
      "short calls",
    ).resolves.toBeDefined();
  }
}

function strike({ cluster, site, silence, members }: FarClient): void {
  const victim = upTo(2) === 1 ? 0 : upTo(members) - 1;
  const faults = [
    () => site.links.reset(),
    () => site.links.silence(upTo(4000)),
    () => silence(victim, members === 1 ? upTo(4000) : 600_000),
    () => cluster.member(victim).kill(),
  ];
  faults[upTo(members === 1 ? 3 : 4) - 1]?.();
}

async function runJob({ store }: FarClient): Promise<void> {
  const jobs = new JobQueue(store, "jobs");
  await jobs.add("v");
  await jobs.work(() => store.put("job", "done"), { untilEmpty: true, ttl: 60 }).done;
  const live = new LiveValue(store, "job");
  await live.ready;
  expect(live.current).toBe("done");
  live.close();
}

async function exceedLimit({ store }: FarClient): Promise<void> {
  const limiter = new RateLimiter(store, "excess", { limit: 4, windowMilliseconds: 86_400_000 });
  const results = await Promise.all(Array.from({ length: 12 }, () => limiter.take("ada")));
  expect(results.filter(({ allowed }) => allowed)).toHaveLength(4);
}

async function checkFailover(far: FarClient, session: Session): Promise<void> {
  const { store, roundTrip, path } = far;
  const failures: string[] = [];
  const running: Promise<unknown>[] = [];
  const start = (name: string, work: () => unknown): void => {
    const ended = within(pause(upTo(4 * roundTrip)).then(work), {
      milliseconds: USE_MILLISECONDS_MAX,
    });
    running.push(ended.catch((error: unknown) => failures.push(`${name}: ${String(error)}`)));
  };
  /** The results of the increments that have succeeded, at the positions of their calls. */
  const counts: number[] = [];
  let increments = 0;
  let unknown = 0;
  const increment = async (options?: CallOptions): Promise<void> => {
    const position = increments;
    increments += 1;
    counts[position] = await store.increment("count", 1, options);
  };
  const gaveUp = ({ outcome }: RpcError): void => {
    if (outcome === "unknown") unknown += 1;
  };
  start("the fault", () => strike(far));
  start("a job", () => runJob(far));
  start("excess load", () => exceedLimit(far));
  for (const [name, use] of Object.entries(USES)) start(name, () => use(store, name, session));
  for (let each = 0; each < 8; each += 1) {
    start("a patient increment", () => increment());
    start("an impatient increment", () => increment(impatience(far)).catch(gaveUp));
  }
  for (let each = 0; each < 2; each += 1) {
    start("a contested lock", () =>
      new Mutex(store, `${HELD}contested`, { ttl: 60 }).run(() => pause(10)),
    );
  }
  await Promise.all(running);
  if (failures.length > 0) throw new Error(failures.join("; "));
  expect((await store.list({ prefix: HELD })).entries.map(({ key }) => key)).toEqual([]);
  const known = Object.values(counts);
  const total = Number((await store.get("count"))?.value);
  expect(total).toBeGreaterThanOrEqual(known.length);
  expect(total).toBeLessThanOrEqual(known.length + unknown);
  if (path.endsWith("socket")) expect(known).toEqual(known.toSorted((a, b) => a - b));
}

test("the manual's table lists the uses", () => {
  expect([...COSTS.keys()]).toEqual(Object.keys(USES));
});

test.each(Array.from({ length: SEEDS }, (_, index) => shapeOf(freshSeed() + index)))(
  "seed $seed: $members members, $roundTrip ms away by $path",
  (shape) =>
    withFarClient(shape, async (far) => {
      const session = await openSession(far.store, { ttl: 600 });
      // A collection's first write creates its catalog.
      await USES["a collection's put"]?.(far.store, "first", session);
      await checkCosts(far, session);
      await checkShortTimeouts(far);
      await checkFailover(far, session);
    }),
);
