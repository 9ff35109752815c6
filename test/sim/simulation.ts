/**
 * One simulation: a cluster and its clients go through a safety phase with faults, then a liveness
 * phase after all faults are healed. Every member must then answer a write and a linearizable read,
 * and all must reach the same revision and hash. Finally the histories are checked.
 */
import { OWN_CALL } from "../../shared/peer/services.ts";
import { runBackup } from "./backup/scenarios.ts";
import { checkLinearizable } from "../../node-runner/cli/commands/diagnostics/consistency/linearizability.ts";
import type { Protocol, RaceName } from "./runner/command-line.ts";
import { checkCompactions } from "./checkers/compactions.ts";
import { Clients } from "./workloads/clients.ts";
import { TtlClients } from "./workloads/ttl-clients.ts";
import { LeaseClients } from "./workloads/lease-clients.ts";
import { runLeasedReads } from "./workloads/leased-reads.ts";
import { LockClients } from "./workloads/lock-clients.ts";
import { runMemberSet } from "./member-set/scenarios.ts";
import { Nemesis } from "./world/nemesis.ts";
import type { Strike } from "./world/nemesis.ts";
import { RACES, Stage, type Race } from "./world/races.ts";
import { runSlowDisks } from "./world/slow-disks.ts";
import { EventHistory } from "./checkers/observers.ts";
import { Operators } from "./workloads/operators.ts";
import { runShrink } from "./workloads/shrink.ts";
import { SimCluster } from "./world/sim-cluster.ts";
import type { SimMember } from "./world/sim-cluster.ts";
import { runSleepingStore } from "./sleep/sleeping-store.ts";
import { runMerges } from "./workloads/merge-clients.ts";
import { StepFaults } from "./workloads/steps.ts";
import { UserClients } from "./workloads/user-clients.ts";
import { WatchClient } from "./workloads/watch-clients.ts";
import { World } from "../../shared/sdk/testing/simulation/virtual-time.ts";

/** The seed determines a run. The other options shrink it (`minimize.ts`) or select features. */
export interface SimulationOptions {
  readonly seed: number;
  /** Virtual milliseconds of faults. */
  readonly time?: number;
  readonly clients?: number;
  readonly leases?: number;
  readonly locks?: number;
  readonly watchers?: number;
  /** 1: reads under the leader lease and leadership transfers. By default in a quarter of the seeds. */
  readonly leaderLease?: number;
  /** 1: three distant voters, so followers commit early. By default a third of the seeds has distances, at any size. */
  readonly distant?: number;
  /** 1: membership changes, including joint ones. By default in three eighths of the seeds. */
  readonly jointChanges?: number;
  /** 1: disks are replaced by empty ones. By default in a quarter of the seeds. */
  readonly lostDisks?: number;
  /** 1: disks hang, and a minority's logs and all databases but one are damaged (`world/damage.ts`). */
  readonly badDisks?: number;
  /** 1: users with changing permissions. By default in an eighth of the seeds. */
  readonly users?: number;
  /** 1: keys with a TTL, and counters. By default in a quarter of the seeds. */
  readonly ttl?: number;
  /** 1: clients also merge numbers into keys (`merge-clients.ts`). */
  readonly merges?: number;
  /** 1: runs the read lease scenario instead (`leased-reads.ts`). */
  readonly readLeases?: number;
  /** 1: members tick only while they have work. */
  readonly onDemand?: number;
  /** 1: runs a store that sleeps and is evicted instead (`sleep/sleeping-store.ts`). */
  readonly sleep?: number;
  /** 1: writes are applied in steps of a few rows, with faults between them (`steps.ts`). */
  readonly steps?: number;
  /** 1: five members, whose elections are contested and whose voters crash after each vote. */
  readonly elections?: number;
  /** Stages this race, in place of random faults and the usual clients (`races.ts`). */
  readonly race?: RaceName;
  /** 1: runs a shrink to one voter instead (`shrink.ts`). */
  readonly shrink?: number;
  /** 1: slow and hung disks, beside doing nothing about them. */
  readonly slowDisks?: number;
  /** Runs this scenario of continuous backup instead (`backup/scenarios.ts`). */
  readonly backup?: number;
  /** Runs this scenario of a member set's start instead (`member-set/scenarios.ts`). */
  readonly memberSet?: number;
  /** Runs the Worker on a simulated platform instead, and exercises this protocol (`serverless/`). */
  readonly serverless?: Protocol;
  /** If set, only the strikes (injected faults) with these numbers happen. */
  readonly strikes?: readonly number[];
}

export interface SimulationResult {
  readonly seed: number;
  readonly failure: string | undefined;
  /** A checksum of the whole trace. */
  readonly trace: number;
  /** When it ended, in virtual milliseconds. */
  readonly ended: number;
  readonly strikes: readonly Strike[];
  readonly figures: Readonly<Record<string, number>>;
}

const SAFETY_MILLISECONDS = 20_000;
/** Enough for elections, a snapshot and every client's retries. */
const PROGRESS_MILLISECONDS = 40_000;
/** The share of runs with membership changes. */
const MEMBER_CHANGES = 0.5;
/** Seeds modulo 8 of the runs with joint changes. */
const JOINT_SEEDS: ReadonlySet<number> = new Set([1, 2, 4]);
/** Seeds modulo 8 of the runs that lose disks. */
const LOST_DISK_SEEDS: ReadonlySet<number> = new Set([3, 6]);
/** Seed modulo 8 of the runs with users. */
const USER_SEED = 2;
/** Seeds modulo 8 of the runs with TTL keys. */
const TTL_SEEDS: ReadonlySet<number> = new Set([0, 7]);
const SLOW_DISKS_MILLISECONDS = 60_000;
const CHECK_MILLISECONDS = 20;
const CLIENTS = 5;
const LEASE_CLIENTS = 2;
const LOCK_CLIENTS = 2;
const WATCH_CLIENTS = 3;
/** A race starts the clients that it needs. */
const RACE_DEFAULTS = { clients: 0, leases: 0, locks: 0, watchers: 0, users: 0, ttl: 0 };

/** `print` receives the trace line by line. */
export async function simulate(
  options: SimulationOptions,
  print?: (line: string) => void,
): Promise<SimulationResult> {
  if (options.readLeases === 1) return runLeasedReads(options.seed, print);
  if (options.backup) return runBackup({ seed: options.seed, scenario: options.backup }, print);
  if (options.shrink === 1) return runShrink(options.seed, print);
  if (options.memberSet)
    return runMemberSet({ seed: options.seed, scenario: options.memberSet }, print);
  if (options.slowDisks === 1) {
    const staged = { ...RACE_DEFAULTS, ttl: 1, time: SLOW_DISKS_MILLISECONDS, ...options };
    return runSlowDisks(options.seed, (race) => runCluster(staged, print, race));
  }
  if (options.sleep === 1) return runSleepingStore(options.seed, print);
  if (options.serverless !== undefined) {
    // The other runs don't pay for loading the Worker.
    const { runProtocol } = await import("./serverless/protocols.ts");
    return runProtocol(options.serverless, options, print);
  }
  return runCluster(options.race === undefined ? options : { ...RACE_DEFAULTS, ...options }, print);
}

async function runCluster(
  options: SimulationOptions,
  print?: (line: string) => void,
  race: Race | undefined = options.race && RACES[options.race],
): Promise<SimulationResult> {
  const world = new World(options.seed, print);
  const { prng } = world;
  // Derived from the seed, not drawn, so that the run's random numbers don't depend on these
  // options.
  const isDistant = (options.distant ?? Number(race === undefined && options.seed % 3 === 0)) > 0;
  const forcesEarlyCommits = options.distant === 1;
  const isLeaseSeed = options.seed % 4 === 1;
  const leaderLease = (options.leaderLease ?? Number(isLeaseSeed && !forcesEarlyCommits)) > 0;
  const changesSeveral = (options.jointChanges ?? Number(JOINT_SEEDS.has(options.seed % 8))) > 0;
  const losesDisks = (options.lostDisks ?? Number(LOST_DISK_SEEDS.has(options.seed % 8))) > 0;
  const hasUsers = (options.users ?? Number(options.seed % 8 === USER_SEED)) > 0;
  const hasTtl =
    (options.ttl ?? Number(options.badDisks === 1 || TTL_SEEDS.has(options.seed % 8))) > 0;
  const onDemand = options.onDemand === 1;
  const contestsElections = options.elections === 1;
  const hasBadDisks = options.badDisks === 1;
  const cluster = new SimCluster(world, {
    size: contestsElections ? 5 : prng.pick([hasBadDisks ? 2 : 1, 3, 3, 3, 5]),
    electionTicks: prng.pick([10, 10, 2]),
    compactLogEvery: prng.pick([10, 20, 100, 1000]),
    catchUpEntries: prng.pick([0, 5, 50]),
    flushMilliseconds: prng.pick([2, 2, 30]),
    segmentBytes: prng.pick([4096, 16_384, 65_536]),
    backendOrder: prng.pick(["behind the log", "ahead of the log"]),
    strictReconfigCheck: prng.chance(0.7),
    leaseReads: leaderLease,
    isDistant,
    onDemand,
    hasBadDisks,
    ...(forcesEarlyCommits && { size: 3 }),
    ...race?.cluster,
  });
  const stepFaults = options.steps === 1 ? new StepFaults(cluster) : undefined;
  cluster.stepFaults = stepFaults;
  const history = new EventHistory(world);
  const clients = new Clients(cluster);
  const leases = new LeaseClients(cluster, clients);
  const locks = new LockClients(cluster, clients);
  const watchers = times(options.watchers ?? WATCH_CLIENTS, (at) => new WatchClient(cluster, at));
  const users = new UserClients(cluster, clients);
  const ttl = new TtlClients(cluster, clients);
  const only = options.strikes === undefined ? undefined : new Set(options.strikes);
  const operators = new Operators(cluster);
  const nemesis = new Nemesis({
    cluster,
    only,
    operators: prng.chance(MEMBER_CHANGES) || changesSeveral ? operators : undefined,
    replacer: operators,
    changesSeveral,
    losesDisks: losesDisks && !hasBadDisks,
    hasBadDisks,
    movesLeader: leaderLease || (forcesEarlyCommits && isLeaseSeed),
    contestsElections,
    keepsWallClocks: hasTtl || onDemand,
  });
  history.seen = (events) => {
    leases.seen(events);
    ttl.seen(events, history.mayLag(cluster));
  };
  cluster.started = ({ name }, peer) => history.observe(cluster, name, peer);
  for (const member of cluster.members) cluster.start(member);
  const stage = new Stage(cluster, clients, ttl);
  const tasks = [
    race === undefined ? nemesis.run() : stage.play(race),
    ...times(options.clients ?? CLIENTS, () => clients.run()),
    ...times(options.leases ?? LEASE_CLIENTS, (at) => leases.run(String(at))),
    ...times(options.locks ?? LOCK_CLIENTS, (at) => locks.run(`holder ${at}`)),
    ...watchers.map((watcher) => watcher.run()),
    ...(hasUsers ? [users.administrate(), users.run(), users.run()] : []),
    ...(hasTtl ? [ttl.run(), ttl.run()] : []),
    ...times(options.merges === 1 ? 2 : 0, () => runMerges(cluster, clients)),
    ...(stepFaults === undefined ? [] : [stepFaults.run(clients)]),
  ];
  for (const task of tasks) task.catch((error: unknown) => world.fail(textOfError(error)));
  repeatedly(world, () => cluster.check());

  let isOrphaned = false;
  await world.run(options.time ?? SAFETY_MILLISECONDS, () => stage.isOver);
  if (world.failure === undefined) {
    world.note("healing");
    nemesis.heal();
    stepFaults?.stop();
    clients.stop();
    leases.stop();
    locks.stop();
    users.stop();
    ttl.stop();
    for (const watcher of watchers) watcher.stop();
    isOrphaned = await demandProgress(cluster, { clients, operators, ttl });
  }
  const searchSteps = checkHistories(world, { clients, locks, users, ttl, history, watchers });
  return summary(options.seed, {
    world,
    cluster,
    nemesis,
    operators,
    clients,
    locks,
    users,
    ttl,
    history,
    searchSteps,
    isOrphaned,
    stage,
  });
}

function times<Item>(count: number, make: (place: number) => Item): Item[] {
  return Array.from({ length: count }, (_, place) => make(place));
}

function repeatedly(world: World, run: () => void): void {
  world.schedule(CHECK_MILLISECONDS, () => {
    run();
    repeatedly(world, run);
  });
}

/**
 * The liveness phase, for all remaining members. Returns true if the cluster is stuck as
 * `isOrphaned` or `hasNoDonor` describes.
 */
async function demandProgress(
  cluster: SimCluster,
  parts: { clients: Clients; operators: Operators; ttl: TtlClients },
): Promise<boolean> {
  const { world } = cluster;
  const { clients, operators, ttl } = parts;
  const until = world.now + PROGRESS_MILLISECONDS;
  let done = false;
  let missing = "no list of the members";
  const demand = async (): Promise<void> => {
    for (;;) {
      const members = await operators.settle(world.prng);
      if (members === undefined) continue;
      const silent = await firstSilent(members, clients);
      if (silent !== undefined) {
        missing = `no answer from ${silent.name}`;
        continue;
      }
      missing = "values that should have ended are there";
      await ttl.settled();
      missing = "the members differ";
      const again = await operators.settle(world.prng);
      if (again?.length !== members.length) continue;
      if (!members.every((member) => again.includes(member))) continue;
      if (await converged(world, members)) break;
      // A distant member hasn't seen the last write yet, and the next round would write again.
      await world.sleep(200);
      if (await converged(world, members)) break;
    }
    done = true;
  };
  demand().catch((error: unknown) => world.fail(textOfError(error)));
  await world.run(until, () => done);
  if (!done && (cluster.isOrphaned || cluster.hasNoDonor)) return true;
  if (!done) world.fail(`no progress after everything had healed: ${missing}`);
  return false;
}

async function firstSilent(
  members: readonly SimMember[],
  clients: Clients,
): Promise<SimMember | undefined> {
  for (const member of members) if (!(await answers(member, clients))) return member;
  return undefined;
}

/**
 * Whether a write and a linearizable read succeed. It tries once, so that the member list is read again
 * soon: a member that has left never responds, and the quorum may need a new one that hasn't been started.
 */
async function answers(member: SimMember, clients: Clients): Promise<boolean> {
  const key = `final/${member.name}`;
  const put = await clients.ask(member, { kind: "put", key, value: "x", lease: 0n });
  const span = { key: "a", end: "z", serializable: false, atRevision: 0 };
  const read = await clients.ask(member, { kind: "range", ...span });
  if (typeof put.outcome === "object" && typeof read.outcome === "object") return true;
  await clients.rest();
  return false;
}

/**
 * True if all members are healthy, have the same revision and hash and no joint change is pending. Different
 * hashes at one revision fail the run.
 */
async function converged(world: World, members: readonly SimMember[]): Promise<boolean> {
  const hashes = new Map<string, { name: string; hash: number }>();
  for (const { peer, name } of members) {
    if (peer === undefined || peer.raftStatus().membership.autoLeave) return false;
    const { maintenance } = peer.services;
    const isHealthy = (): boolean =>
      peer.counts().storage.kind === "healthy" && peer.counts().stalledMilliseconds === 0;
    // The hash may meet damage that nothing has read yet.
    const hashed = await maintenance.hashKv(0, OWN_CALL).catch((error: unknown) => {
      if (isHealthy()) throw error;
    });
    if (hashed === undefined || !isHealthy()) return false;
    const { hashRevision, compactRevision, hash } = hashed;
    // A compaction changes the hash, but not the revision.
    const position = `${hashRevision} ${compactRevision}`;
    const other = hashes.get(position);
    if (other !== undefined && other.hash !== hash) {
      world.fail(`${other.name} and ${name} differ at revision ${hashRevision}`);
    }
    hashes.set(position, { name, hash });
  }
  return hashes.size === 1;
}

function checkHistories(
  world: World,
  parts: {
    clients: Clients;
    locks: LockClients;
    users: UserClients;
    ttl: TtlClients;
    history: EventHistory;
    watchers: readonly WatchClient[];
  },
): number {
  if (world.failure !== undefined) return 0;
  const { clients, locks, users, ttl, history, watchers } = parts;
  locks.check(history);
  users.check(history);
  const compacted = checkCompactions(clients.operations);
  if (compacted !== undefined) world.fail(compacted);
  for (const watcher of watchers) watcher.check(history);
  const operations = [...clients.operations, ...ttl.ends(history)];
  const verdict = checkLinearizable(operations, { events: history.events });
  if (verdict.ok) return verdict.steps;
  world.fail(`not linearizable: ${verdict.reason}`);
  return 0;
}

function summary(
  seed: number,
  parts: {
    world: World;
    cluster: SimCluster;
    nemesis: Nemesis;
    operators: Operators;
    clients: Clients;
    locks: LockClients;
    users: UserClients;
    ttl: TtlClients;
    history: EventHistory;
    searchSteps: number;
    isOrphaned: boolean;
    stage: Stage;
  },
): SimulationResult {
  const { world, cluster, nemesis, operators, clients, locks, users, history, searchSteps } = parts;
  const { operations } = clients;
  return {
    seed,
    failure: world.failure,
    trace: world.trace,
    ended: world.now,
    strikes: nemesis.strikes,
    figures: {
      members: cluster.members.length,
      operations: operations.length,
      acknowledged: operations.filter(({ outcome }) => typeof outcome === "object").length,
      unknown: operations.filter(({ outcome }) => outcome === "unknown").length,
      revisions: history.events.size,
      starts: cluster.starts,
      refusals: cluster.refusals,
      diskFaults: cluster.diskFaults,
      locks: locks.taken,
      fenced: locks.fenced,
      allowed: users.allowed,
      denied: users.denied,
      ended: parts.ttl.ended,
      merges: operations.filter(
        ({ request, outcome }) => request.kind === "merge" && typeof outcome === "object",
      ).length,
      memberChanges: operators.changes,
      jointChanges: operators.jointChanges,
      removals: cluster.removals,
      repairs: cluster.repairs,
      losses: cluster.losses,
      snapshots: cluster.network.snapshots,
      resumed: cluster.resumed,
      events: world.events,
      searchSteps,
      orphaned: Number(parts.isOrphaned),
      finishedRaces: Number(parts.stage.isOver),
      leaseReads: cluster.leaseReads,
      earlyCommits: cluster.earlyCommits,
      steps: cluster.stepFaults?.steps ?? 0,
      stepCrashes: cluster.stepFaults?.crashes ?? 0,
    },
  };
}

function textOfError(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
