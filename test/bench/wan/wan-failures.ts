/**
 * Benchmark of what a member's failure costs its clients, in a cluster over three regions.
 *
 *     npm run bench -- wan-failures [--kills 3] [--write]
 *
 * The clients have default settings, and are in the region of the member that fails, which they
 * list first. They call the members directly, through the Worker, and through the edge on Node.
 *
 * 1. A follower falls silent: its proxies pass no more bytes, and close no connection.
 * 2. The leader is killed. Clients keep short leases, beside plain HTTP loops. A client must give
 *    up a lease that it couldn't renew for a whole TTL; a loop goes on until the store reports the
 *    lease as expired. So the table also counts the loops that had such a gap.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Mutex, connect, type Store } from "../../../node-runner/client.ts";
import { jsonOf, startWorkerd } from "../../edge/edge.ts";
import { Child } from "../../support/processes/child.ts";
import { BUNDLED, startQuorate } from "../../support/processes/cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { RegionalCluster, type Region } from "../../support/processes/regions.ts";
import { loadLine, machineLine } from "../report.ts";
import { writeSection } from "../results-file.ts";
import { HttpProtocol } from "./wan-protocols.ts";
import { markdownTable } from "./wan-report.ts";

const HOME: Region = "eu";
const ORDER: readonly Region[] = [HOME, "us", "ap"];
const LOCKS = 12;
const LEASES = 8;
const TTL_SECONDS = 5;
/** Holders start this far apart, so that the failure meets every phase of their renewals. */
const STAGGER_MILLISECONDS = 280;
const PACE_MILLISECONDS = 100;
const LOOP_TIMEOUT_MILLISECONDS = 2000;
/** The time before a failure, and how long each failure is observed. */
const CALM_MILLISECONDS = 3000;
const SILENCE_MILLISECONDS = 45_000;
const KILL_MILLISECONDS = 12_000;

interface Route {
  readonly name: string;
  /** The edge's URL; undefined if clients call the members. */
  readonly edge: string | undefined;
  readonly members: readonly string[];
}

/** One failure. It strikes once every holder has its lock or lease, and is observed for a fixed time. */
class Trial {
  isOver = false;
  readonly ended: Promise<void>;
  readonly #allHold = Promise.withResolvers<void>();
  #holdersMissing: number;

  constructor(plan: { holders: number; milliseconds: number; strike(): void }) {
    this.#holdersMissing = plan.holders;
    this.ended = this.#allHold.promise.then(async () => {
      await sleep(CALM_MILLISECONDS);
      console.log("the member fails");
      plan.strike();
      await sleep(plan.milliseconds);
      this.isOver = true;
    });
  }

  noteHolder(): void {
    this.#holdersMissing -= 1;
    if (this.#holdersMissing === 0) this.#allHold.resolve();
  }
}

/** Records the longest time without progress, from the first progress on. */
class Gaps {
  #last: number | undefined;
  #longest = 0;

  note(): void {
    const now = performance.now();
    this.#longest = Math.max(this.#longest, now - (this.#last ?? now));
    this.#last = now;
  }

  /** Returns the longest gap in seconds. The time since the last progress is a gap too. */
  end(): number {
    if (this.#last === undefined) throw new Error("there was no progress at all");
    this.note();
    return this.#longest / 1000;
  }
}

function clientOf({ edge, members }: Route): Store<string> {
  return connect(edge === undefined ? { endpoints: members } : { edge });
}

function staggered<Result>(
  length: number,
  run: (position: number) => Promise<Result>,
): Promise<Result[]> {
  const start = async (_: unknown, position: number): Promise<Result> => {
    await sleep(position * STAGGER_MILLISECONDS);
    return run(position);
  };
  return Promise.all(Array.from({ length }, start));
}

function share(outcomes: readonly boolean[]): string {
  return `${outcomes.filter(Boolean).length} of ${outcomes.length}`;
}

/** Holds a lock or a lease on a socket of its own, and returns whether it was lost. */
async function isLost(
  route: Route,
  trial: Trial,
  take: (store: Store<string>) => Promise<{ readonly signal: AbortSignal }>,
): Promise<boolean> {
  await using store = clientOf(route);
  const held = await take(store);
  trial.noteHolder();
  await trial.ended;
  return held.signal.aborted;
}

/** Writes in a loop, and returns the longest pause and the failed calls. */
async function writePause(trial: Trial, write: () => Promise<unknown>): Promise<string> {
  const gaps = new Gaps();
  let failed = 0;
  while (!trial.isOver) {
    try {
      await write();
      gaps.note();
    } catch (error) {
      failed += 1;
      console.log(`a write failed: ${String(error)}`);
    }
    await sleep(PACE_MILLISECONDS);
  }
  return `${gaps.end().toFixed(1)} s; ${failed}`;
}

/** Returns the longest time without an event. */
async function watchSilence(trial: Trial, events: AsyncIterable<unknown>): Promise<string> {
  const gaps = new Gaps();
  const read = async (): Promise<void> => {
    for await (const _ of events) gaps.note();
    throw new Error("a watch has ended");
  };
  await Promise.race([read(), trial.ended]);
  return `${gaps.end().toFixed(1)} s`;
}

async function socketRow(route: Route, trial: Trial): Promise<string[]> {
  await using writer = clientOf(route);
  await using watcher = clientOf(route);
  const lock = (position: number): Promise<boolean> =>
    isLost(route, trial, (store) => new Mutex(store, `${route.name} ${position}`).lock());
  const cells = await Promise.all([
    staggered(LOCKS, lock).then(share),
    writePause(trial, () => writer.put("written", "")),
    watchSilence(trial, watcher.watch("tick")),
  ]);
  return [`${route.name}, socket`, ...cells];
}

async function httpRow({ name, edge = "" }: Route, trial: Trial): Promise<string[]> {
  const http = new HttpProtocol(name, edge);
  const events = await http.watch("tick");
  const cells = await Promise.all([
    writePause(trial, () => http.put("written", "")),
    watchSilence(trial, events),
  ]);
  http.close();
  return [`${name}, HTTP`, "", ...cells];
}

async function silentFollower(cluster: RegionalCluster, routes: readonly Route[]): Promise<string> {
  await cluster.moveLeader("us");
  const trial = new Trial({
    holders: LOCKS * routes.length,
    milliseconds: SILENCE_MILLISECONDS,
    strike: () => cluster.silence(HOME),
  });
  // The leader's own client writes the key that all watches follow.
  await using ticker = connect({ endpoints: cluster.urls("us", ["us"]) });
  const ticks = writePause(trial, () => ticker.put("tick", ""));
  const rows = await Promise.all([
    ...routes.map((route) => socketRow(route, trial)),
    ...routes.filter(({ edge }) => edge !== undefined).map((route) => httpRow(route, trial)),
  ]);
  rows.push(["control: a client of the leader", "", await ticks, ""]);
  const head = [
    "a follower falls silent",
    "locks lost",
    "writes pause; calls fail",
    "watches are silent",
  ];
  return markdownTable(head, rows);
}

/** Renews once over HTTP, and returns whether the lease exists. Each failure selects the next member. */
async function renew({ edge, members }: Route, id: string, failures: number): Promise<boolean> {
  const init = { method: "POST", signal: AbortSignal.timeout(LOOP_TIMEOUT_MILLISECONDS) };
  if (edge !== undefined) {
    const response = await fetch(`${edge}/lease/${id}/keepalive`, init);
    if (response.status === 404) return false;
    return (await jsonOf<{ ttl: number }>(response)).ttl > 0;
  }
  const url = `${members[failures % members.length]}/v3/lease/keepalive`;
  const response = await fetch(url, { ...init, body: JSON.stringify({ ID: id }) });
  const { result } = await jsonOf<{ result?: { TTL?: string } }>(response);
  if (result === undefined) throw new Error("the renewal failed");
  return Number(result.TTL) > 0;
}

type LoopOutcome = "kept" | "gap" | "expired";

async function plainLoop(route: Route, trial: Trial): Promise<LoopOutcome> {
  const grant = { method: "POST", body: JSON.stringify({ TTL: TTL_SECONDS }) };
  const { ID } = await jsonOf<{ ID: string }>(
    await fetch(`${route.members[0]}/v3/lease/grant`, grant),
  );
  const gaps = new Gaps();
  let failures = 0;
  while (!trial.isOver) {
    try {
      if (!(await renew(route, ID, failures))) return "expired";
      gaps.note();
      await sleep((TTL_SECONDS * 1000) / 3);
    } catch {
      failures += 1;
      await sleep(PACE_MILLISECONDS);
    }
  }
  return gaps.end() > TTL_SECONDS ? "gap" : "kept";
}

interface LeaseOutcomes {
  readonly route: string;
  readonly givenUp: readonly boolean[];
  readonly loops: readonly LoopOutcome[];
}

async function killedLeader(
  cluster: RegionalCluster,
  routes: readonly Route[],
): Promise<LeaseOutcomes[]> {
  await cluster.moveLeader(HOME);
  const trial = new Trial({
    holders: LEASES * routes.length,
    milliseconds: KILL_MILLISECONDS,
    strike: () => cluster.member(HOME).child.kill("SIGKILL"),
  });
  const observe = async (route: Route): Promise<LeaseOutcomes> => {
    const [givenUp, loops] = await Promise.all([
      staggered(LEASES, () => isLost(route, trial, (store) => store.lease(TTL_SECONDS))),
      staggered(LEASES, () => plainLoop(route, trial)),
    ]);
    return { route: route.name, givenUp, loops };
  };
  return Promise.all(routes.map(observe));
}

function leaseTable(outcomes: readonly LeaseOutcomes[]): string {
  const names = new Set(outcomes.map(({ route }) => route));
  const rows = [...names].map((name) => {
    const own = outcomes.filter(({ route }) => route === name);
    const loops = own.flatMap((each) => each.loops);
    return [
      name,
      share(own.flatMap((each) => each.givenUp)),
      share(loops.map((loop) => loop === "expired")),
      share(loops.map((loop) => loop === "gap")),
    ];
  });
  const head = [
    `the leader is killed: leases of ${TTL_SECONDS} s`,
    "the client gives up",
    "an HTTP loop loses",
    "that loop has a gap of a TTL",
  ];
  return markdownTable(head, rows);
}

/** Runs a scenario on a new cluster with new edges. */
async function run<Result>(
  scenario: (cluster: RegionalCluster, routes: readonly Route[]) => Promise<Result>,
): Promise<Result> {
  await using cleanups = new AsyncDisposableStack();
  const cluster = await RegionalCluster.start(startQuorate);
  cleanups.defer(() => cluster.stop());
  const members = cluster.urls(HOME, ORDER);
  const worker = await startWorkerd(members);
  cleanups.defer(() => worker.stop());
  const [port] = await freePorts(1);
  const onNode = await Child.start({
    command: BUNDLED.command,
    args: [...BUNDLED.args, "edge", `--port=${port}`],
    env: { QUORATE_PEERS: members.join(",") },
    readyText: "the edge listens",
  });
  cleanups.defer(() => onNode.stop());
  return await scenario(cluster, [
    { name: "direct", edge: undefined, members },
    { name: "Worker", edge: worker.url, members },
    { name: "edge on Node", edge: `http://127.0.0.1:${port}`, members },
  ]);
}

const { values } = parseArgs({
  options: { kills: { type: "string", default: "3" }, write: { type: "boolean", default: false } },
});
console.log(`${machineLine()}; ${loadLine()}`);
const silence = await run(silentFollower);
console.log(`\n${silence}`);
const outcomes: LeaseOutcomes[] = [];
for (let kill = 0; kill < Number(values.kills); kill += 1)
  outcomes.push(...(await run(killedLeader)));
const leases = leaseTable(outcomes);
console.log(`\n${leases}`);
if (values.write) writeSection("npm run bench -- wan-failures --write", `${silence}\n\n${leases}`);
