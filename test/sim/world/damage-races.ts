/**
 * Damaged databases, compared with doing nothing about them. Beyond the ordinary checkers, these races demand that
 * intact keys stay readable while a majority has its logs, that writes go on while one database is whole too, and
 * that elections are bounded. Keys with a TTL expire meanwhile.
 */
import { assert } from "../../../shared/base/assert.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import type { PeerTransport } from "../../../shared/peer/host.ts";
import { DEFAULT_UPKEEP } from "../../../shared/peer/peer.ts";
import { DAMAGE_KINDS } from "./damage.ts";
import { demand } from "./disk-races.ts";
import type { Race, Stage } from "./races.ts";
import type { ClusterOptions, SimMember } from "./sim-cluster.ts";

type Request = Parameters<Stage["clients"]["ask"]>[1];

/** A leader that restarts, and then a split vote, take up to two timeouts of two seconds each. */
const OUTAGE_MILLISECONDS_MAX = 6000;
const REPAIR_MILLISECONDS_MAX = 12_000;
/** A damaged leader hands over or restarts, and the vote that follows may be split. */
const TERMS_PER_DAMAGE_MAX = 3;
/** These keys sort after the range that other clients read and delete. */
const INTACT = "z/intact";
const SPOILED = "z/spoiled";
const ALSO_SPOILED = "z/spoiled too";

function clusterOf(size: number): Partial<ClusterOptions> {
  return { size, electionTicks: 10, catchUpEntries: 50, hasBadDisks: true };
}

export const DAMAGE_RACES = {
  damagedOneOfTwo: {
    cluster: clusterOf(2),
    play: (stage) => damageAtRandom(stage, { damaged: 1, down: 0 }),
  },
  damagedTwoOfThree: {
    cluster: clusterOf(3),
    play: (stage) => damageAtRandom(stage, { damaged: 2, down: 0 }),
  },
  damagedWhileOneIsDown: {
    cluster: clusterOf(3),
    play: (stage) => damageAtRandom(stage, { damaged: 1, down: 1 }),
  },

  /** The other members know no request for a copy, as those up to 0.5.0. One of them may be down. */
  damagedAmongOlder: {
    cluster: clusterOf(3),
    async play(stage, leader) {
      await prepare(stage, leader);
      const damaged = stage.anyExcept();
      for (const member of stage.allExcept(damaged)) replyAsOlder(stage, member);
      if (stage.cluster.world.prng.chance(0.5))
        stage.cluster.crash(stage.anyExcept(damaged, leader));
      damaged.disk.damageKey(SPOILED);
      await demandFailure(stage, damaged, get(SPOILED));
      // Provoking an older leader's snapshot takes a term of its own (`ProvokedCopy`).
      await demandRepair(stage, [damaged], 1);
    },
  },

  /** A member starts without its database, and gets no copy for now. The quorum needs its vote and its log. */
  votesWithoutDatabase: {
    cluster: clusterOf(3),
    async play(stage, leader) {
      await prepare(stage, leader);
      const damaged = stage.anyExcept(leader);
      stage.cluster.crash(stage.anyExcept(leader, damaged));
      damaged.peer?.storageFailed(new StorageDamage("staged", { extent: "structure" }));
      await stage.sleep(5, 10);
      // Without a copy, a member that has no database can't lead. So the leader must not lose its log's tail.
      await stage.until(() => leader.log?.durableIndex === leader.log?.lastIndex);
      stage.restart(leader);
      const { transport } = endpointOf(stage, leader);
      const send = transport.sendSnapshot.bind(transport);
      transport.sendSnapshot = () => Promise.reject(new Error("staged"));
      await demandService(stage);
      transport.sendSnapshot = send;
      await demandRepair(stage, [damaged]);
    },
  },

  /** Every copy fails, so the member must go back to serving what it has. */
  copyFails: {
    cluster: clusterOf(2),
    async play(stage, leader) {
      await prepare(stage, leader);
      const damaged = stage.anyExcept(leader);
      endpointOf(stage, leader).transport.sendSnapshot = () => Promise.reject(new Error("staged"));
      damaged.disk.damageKey(SPOILED);
      await demandFailure(stage, damaged, get(SPOILED));
      await stage.sleep(1000, 3000);
      await demandService(stage, [damaged]);
      stage.restart(leader);
    },
  },

  /** Only the damaged member's log can win, and its hand-over is declined. Its copy holds its own opening entry. */
  leaderGetsCopy: {
    cluster: clusterOf(2),
    async play(stage, leader) {
      await prepare(stage, leader);
      const donor = stage.anyExcept(leader);
      stage.cluster.crash(donor);
      stage.spawn(1, () => stage.put(leader));
      await stage.sleep(200, 300);
      leader.peer?.storageFailed(new StorageDamage("staged", { extent: "content" }));
      await stage.sleep(3000, 4000);
      stage.cluster.start(donor);
      const { transport } = endpointOf(stage, donor);
      const { inbox } = transport;
      const declining: typeof inbox = {
        ...inbox,
        messages: (from, messages) =>
          inbox.messages(
            from,
            messages.filter(({ type }) => type !== "timeoutNow"),
          ),
      };
      transport.inbox = {
        ...declining,
        call: (from, call) =>
          call.kind === "database" ? Promise.reject(new Error("staged")) : inbox.call(from, call),
      };
      await stage.leaderExcept();
      await stage.sleep(300, 500);
      transport.inbox = declining;
      await demandRepair(stage, [leader]);
    },
  },

  /** A compaction, a write and an expiry meet damage in the only copy, in any order and across restarts. */
  damagedSoleMember: {
    cluster: clusterOf(1),
    async play(stage, member) {
      const { cluster, clients } = stage;
      const { prng } = cluster.world;
      await prepare(stage, member);
      await clients.ask(member, { kind: "grant", lease: 1n }, { ttlSeconds: 3 });
      await demandSuccess(stage, "a write", { kind: "put", key: SPOILED, value: "v", lease: 1n });
      stage.spawn(2, () => clients.run());
      for (let round = 0; round < 3; round += 1) {
        await restartFlushed(stage, member);
        member.disk.damageKey(SPOILED);
        const upTo = await demandSuccess(stage, "a write", put(INTACT));
        if (prng.chance(0.7)) await clients.ask(member, { kind: "compact", upTo });
        await demandFailure(stage, member, prng.pick([put(SPOILED), get(SPOILED)]));
        await demandService(stage);
      }
      await stage.sleep(5000, 5500);
      const { ended } = stage.ttl;
      await demand(stage, "more expiries", OUTAGE_MILLISECONDS_MAX, () => stage.ttl.ended > ended);
      await demandService(stage);
      await restartFlushed(stage, member);
      member.disk.mendRows();
    },
  },

  /** A sole member meets damage when it replays a write that it has acknowledged, so it must not refuse that. */
  damagedBeforeReplay: {
    cluster: clusterOf(1),
    async play(stage, member) {
      await prepare(stage, member);
      await restartFlushed(stage, member);
      member.disk.holdsFlushes = true;
      await demandSuccess(stage, "a write", put(SPOILED));
      stage.cluster.crash(member);
      member.disk.damageKey(SPOILED);
      stage.cluster.start(member);
      await stage.sleep(500, 1000);
      await demandSuccess(stage, "a read", get(INTACT, { serializable: true }));
      await demandFailure(stage, member, get(INTACT));
      mendAll(stage);
    },
  },

  /** Both databases are damaged in different rows. Each member applies entries until one needs its damaged row. */
  noWholeDatabase: {
    cluster: clusterOf(2),
    async play(stage, first) {
      await prepare(stage, first);
      const { members } = stage.cluster;
      const keyOf = (member: SimMember): string => (member === first ? SPOILED : ALSO_SPOILED);
      for (const member of members) member.disk.damageKey(keyOf(member));
      for (const member of members) await demandFailure(stage, member, get(keyOf(member)));
      await stage.sleep(1500, 2000);
      for (const member of members) await demandService(stage, [member]);
      const leader = await stage.leaderExcept();
      const follower = stage.anyExcept(leader);
      await demandSuccess(stage, "a write", remove(keyOf(leader)), [follower]);
      await demand(stage, "a hand-over", 3000, () => follower.peer?.raftStatus().role === "leader");
      await demandFailure(stage, leader, put(INTACT));
      await demandService(stage, [follower]);
      await demandFailure(stage, follower, { kind: "delete", key: SPOILED, end: "zz" });
      await demandSuccess(stage, "a read", get(INTACT, { serializable: true }));
      mendAll(stage);
    },
  },

  /** A member whose hash was outvoted serves nothing, also after a restart, although nobody can help it. */
  outvotedAndAlone: {
    cluster: clusterOf(3),
    async play(stage, leader) {
      await prepare(stage, leader);
      const outvoted = stage.anyExcept();
      stage.partition(outvoted);
      outvoted.peer?.storageFailed(new StorageDamage("staged", { extent: "content" }));
      await demandFailure(stage, outvoted, get(INTACT, { serializable: true }));
      stage.restart(outvoted);
      await demandFailure(stage, outvoted, get(INTACT, { serializable: true }));
    },
  },

  /** Two members acknowledge a write. One returns from an older copy, notices that, and starts with the third. */
  noticedRollback: {
    cluster: { ...clusterOf(3), compactLogEvery: 1000, onDemand: false },
    async play(stage, leader) {
      const { cluster } = stage;
      const behind = stage.anyExcept(leader);
      const rolledBack = stage.anyExcept(leader, behind);
      cluster.crash(behind);
      cluster.crash(rolledBack);
      const older = rolledBack.disk.copy();
      cluster.start(rolledBack);
      await demandSuccess(stage, "a write", put(INTACT));
      cluster.crash(rolledBack);
      rolledBack.disk = older;
      cluster.start(rolledBack);
      await demand(stage, "a record of the rollback", 1000, () => older.isDamaged);
      cluster.crash(leader);
      await stage.sleep(5, 100);
      stage.restart(rolledBack);
      cluster.start(behind);
      await stage.sleep(4000, 5000);
      await demandFailure(stage, behind, get(INTACT));
    },
  },
} satisfies Record<string, Race>;

async function prepare(stage: Stage, leader: SimMember): Promise<void> {
  stage.spawn(1, () => stage.ttl.run());
  for (const key of [SPOILED, SPOILED, ALSO_SPOILED, INTACT]) {
    await demandSuccess(stage, "a write", put(key), [leader]);
  }
  await stage.sleep(200, 400);
}

/** Damages any table under load. A request, an entry, a compaction, a start or the background check finds it. */
async function damageAtRandom(
  stage: Stage,
  counts: { damaged: number; down: number },
): Promise<void> {
  const { cluster } = stage;
  const { prng } = cluster.world;
  cluster.configure = () => ({ upkeep: { ...DEFAULT_UPKEEP, storageCheckMilliseconds: 2000 } });
  for (const member of cluster.members) stage.restart(member);
  const leader = await stage.leaderExcept();
  stage.spawn(2, () => stage.clients.run());
  await prepare(stage, leader);
  const down = counts.down === 0 ? [] : [stage.anyExcept(leader)];
  for (const member of down) cluster.crash(member);
  const damaged: SimMember[] = [];
  while (damaged.length < counts.damaged) damaged.push(stage.anyExcept(...down, ...damaged));
  for (const member of damaged) {
    member.disk.damageRows(prng, prng.pick(DAMAGE_KINDS));
    if (prng.chance(0.2)) stage.restart(member);
  }
  await demandRepair(stage, damaged);
}

/** Demands service until these members are whole again, and then from each of them. */
async function demandRepair(
  stage: Stage,
  damaged: readonly SimMember[],
  extraTerms = 0,
): Promise<void> {
  const { world, members } = stage.cluster;
  const term = (): number => Math.max(...members.map(({ peer }) => peer?.raftStatus().term ?? 0));
  const termMax = term() + TERMS_PER_DAMAGE_MAX * damaged.length + extraTerms;
  const deadline = world.now + REPAIR_MILLISECONDS_MAX;
  while (damaged.some(({ disk }) => disk.needsRepair)) {
    await demand(stage, "the repair", 0, () => world.now < deadline);
    await demandService(stage);
    await stage.sleep(100, 200);
  }
  for (const member of damaged) await demandService(stage, [member]);
  await demand(stage, "fewer elections", 0, () => term() <= termMax);
}

async function demandService(stage: Stage, members?: readonly SimMember[]): Promise<void> {
  await demandSuccess(stage, "a write", put(INTACT), members);
  await demandSuccess(stage, "a read", get(INTACT), members);
}

/** Tries these members at random, without waiting for an attempt that hangs. Returns the response's revision. */
async function demandSuccess(
  stage: Stage,
  what: string,
  request: Request,
  members: readonly SimMember[] = stage.cluster.members,
): Promise<number> {
  const { world } = stage.cluster;
  const deadline = world.now + OUTAGE_MILLISECONDS_MAX;
  const revisions: number[] = [];
  while (revisions[0] === undefined) {
    await demand(stage, what, 0, () => world.now < deadline);
    const attempt = request.kind === "put" ? { ...request, value: `d${world.now}` } : request;
    stage.spawn(1, async () => {
      const { outcome } = await stage.clients.ask(world.prng.pick(members), attempt);
      if (typeof outcome === "object") revisions.push(outcome.revision);
    });
    await stage.sleep(100, 150);
  }
  return revisions[0];
}

async function demandFailure(stage: Stage, member: SimMember, request: Request): Promise<void> {
  const { outcome } = await stage.clients.ask(member, request);
  await demand(stage, `a refused ${request.kind}`, 0, () => typeof outcome !== "object");
}

/** As after a graceful shutdown, the start replays no entry. */
async function restartFlushed(stage: Stage, member: SimMember): Promise<void> {
  await stage.until(() => member.disk.flushIfApplied(member.log?.lastIndex));
  stage.restart(member);
}

/** Lets the run end with healthy members, as if the damage had been in a cable. */
function mendAll(stage: Stage): void {
  for (const member of stage.cluster.members) {
    member.disk.mendRows();
    stage.restart(member);
  }
}

function endpointOf({ cluster }: Stage, { id }: SimMember): { transport: PeerTransport } {
  const endpoint = cluster.network.endpoint(String(id));
  assert(endpoint !== undefined, "the member runs");
  return endpoint;
}

function replyAsOlder(stage: Stage, member: SimMember): void {
  const { transport } = endpointOf(stage, member);
  const { inbox } = transport;
  const asRead = { kind: "snapshotStaged", term: 0, index: 0 } as const;
  transport.inbox = {
    ...inbox,
    call: (from, call) => inbox.call(from, call.kind === "database" ? asRead : call),
  };
}

function put(key: string): Request {
  return { kind: "put", key, value: "refused", lease: 0n };
}

function remove(key: string): Request {
  return { kind: "delete", key, end: undefined };
}

function get(key: string, { serializable = false } = {}): Request {
  return { kind: "range", key, end: undefined, serializable, atRevision: 0 };
}
