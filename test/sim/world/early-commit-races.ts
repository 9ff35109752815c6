/** The races of early commits, in which a follower knows of a commit before its leader, or believes so. */
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import type { MessageType } from "../../../shared/raft/types.ts";
import { renew } from "../workloads/lease-clients.ts";
import { demand } from "./disk-races.ts";
import type { Race, Stage } from "./races.ts";
import type { ClusterOptions, SimMember } from "./sim-cluster.ts";

const CLUSTER: Partial<ClusterOptions> = {
  size: 3,
  electionTicks: 10,
  compactLogEvery: 1000,
  flushMilliseconds: 2,
  leaseReads: false,
  isDistant: true,
};
/** A call that nothing holds up has ended by then. */
const CALL_MILLISECONDS = 300;
const HANG_MILLISECONDS = 3000;

export const EARLY_COMMIT_RACES = {
  /** The leader serves a read before it has heard that a follower has committed a write. */
  earlyCommitReadAtLeader: {
    cluster: CLUSTER,
    async play(stage, leader) {
      await commitUnnoticed(stage, leader);
      await attempt(stage, () => stage.read(leader));
    },
  },

  /** The other follower serves that read, and lacks the write. */
  earlyCommitReadAtFollower: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const writer = await commitUnnoticed(stage, leader);
      await attempt(stage, () => stage.read(stage.anyExcept(leader, writer)));
    },
  },

  /** The leader serves that read under its leader lease. */
  earlyCommitLeaseRead: {
    cluster: { ...CLUSTER, leaseReads: true },
    async play(stage, leader) {
      const writer = hideProgress(stage, leader);
      await attempt(stage, () => stage.put(writer));
      await attempt(stage, () => stage.read(leader));
    },
  },

  /** The leader gets renewals of a lease whose grant, and then revocation, only a follower has committed. */
  earlyCommitRenewal: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const { cluster, clients } = stage;
      for (const kind of ["grant", "revoke"] as const) {
        const writer = hideProgress(stage, leader);
        await clients.ask(writer, { kind, lease: 1n }, { ttlSeconds: 60 });
        cluster.world.schedule(CALL_MILLISECONDS, () => cluster.network.heal());
        const ttlSeconds = await renew(cluster, leader, 1n);
        const expected = kind === "grant" ? 60 : 0;
        await demand(stage, `a TTL of ${expected}`, 0, () => ttlSeconds === expected);
        await stage.sleep(1000, 1100);
      }
    },
  },

  /** The follower crashes, forgets its commit index, and then replies to the leader's query. */
  earlyCommitRestart: {
    cluster: CLUSTER,
    async play(stage, leader) {
      stage.restart(await commitUnnoticed(stage, leader));
      await readByReports(stage, leader);
    },
  },

  /** The follower loses its log, and is then queried. */
  earlyCommitLostLog: {
    cluster: { ...CLUSTER, hasBadDisks: true },
    async play(stage, leader) {
      const writer = await commitUnnoticed(stage, leader);
      writer.peer?.storageFailed(new StorageDamage("staged", { extent: "log" }));
      stage.restart(writer);
      await readByReports(stage, leader);
    },
  },

  /** The followers' disks hang while an announcement is open. All members must go on serving reads. */
  earlyCommitHungFollowers: {
    cluster: CLUSTER,
    async play(stage, leader) {
      for (const { disk } of stage.allExcept(leader)) disk.hang(HANG_MILLISECONDS);
      await attempt(stage, () => stage.put(stage.anyExcept(leader)));
      for (const member of stage.cluster.members) {
        const isServed = await attempt(stage, () => stage.read(member));
        await demand(stage, "a read despite the hung disks", 0, () => isServed);
      }
    },
  },

  /** A write is durable only at the follower, which the next election leaves out. */
  earlyCommitUnflushedLeader: {
    cluster: CLUSTER,
    async play(stage, leader) {
      await writeToOneDisk(stage, leader, "leader");
    },
  },

  /** A write is durable only at the leader, which the next election leaves out. */
  earlyCommitUnflushedFollower: {
    cluster: CLUSTER,
    async play(stage, leader) {
      await writeToOneDisk(stage, leader, "follower");
    },
  },

  /** Two of five voters have a write, and the other three elect a leader. */
  earlyCommitOfFive: {
    cluster: { ...CLUSTER, size: 5 },
    async play(stage, leader) {
      const writer = hideProgress(stage, leader);
      await attempt(stage, () => stage.put(writer));
      stage.cluster.crash(leader);
      stage.cluster.crash(writer);
      await readInNextTerm(stage);
    },
  },

  /** A follower has an announcement of entries that are lost, and the next leader reuses their indexes. */
  earlyCommitOldAnnouncement: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const { cluster } = stage;
      const writer = stage.anyExcept(leader);
      lose(stage, "append");
      stage.spawn(12, () => stage.put(leader));
      await attempt(stage, () => stage.put(writer));
      cluster.crash(leader);
      cluster.network.loses = ({ type, from }) => type === "preVote" && from === `${writer.id}`;
      const second = await stage.leaderExcept(leader);
      await stage.put(second);
      cluster.start(leader);
      await stage.sleep(1000, 1100);
      await writeToOneDisk(stage, second, "leader", writer);
    },
  },

  /** A deposed leader forwards a write while it still has entries of its own term at the same index. */
  earlyCommitDivergentLog: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const { network } = stage.cluster;
      stage.partition(leader);
      stage.spawn(8, () => stage.put(leader));
      await stage.put(await stage.leaderExcept(leader));
      network.heal();
      lose(stage, "append");
      await stage.sleep(400, 500);
      await attempt(stage, () => stage.put(leader));
    },
  },
} satisfies Record<string, Race>;

function lose(stage: Stage, ...types: MessageType[]): void {
  stage.cluster.network.loses = ({ type }) => types.includes(type);
}

/** Lets only one follower get entries, and keeps the leader from learning that it has them. Returns that follower. */
function hideProgress(
  stage: Stage,
  leader: SimMember,
  writer = stage.anyExcept(leader),
): SimMember {
  stage.cluster.network.loses = ({ type, to }) =>
    type === "append" ? to !== `${writer.id}` : type === "appendReply" || type === "durableReply";
  return writer;
}

/** Starts a call, and returns whether it has ended promptly. */
async function attempt(stage: Stage, call: () => Promise<void>): Promise<boolean> {
  const { world } = stage.cluster;
  const deadline = world.now + CALL_MILLISECONDS;
  let hasEnded = false;
  stage.spawn(1, async () => {
    await call();
    hasEnded = true;
  });
  await stage.until(() => hasEnded || world.now >= deadline);
  return hasEnded;
}

/** Returns a follower that has acknowledged a write which the leader hasn't committed. */
async function commitUnnoticed(stage: Stage, leader: SimMember): Promise<SimMember> {
  const writer = hideProgress(stage, leader);
  const isAcknowledged = await attempt(stage, () => stage.put(writer));
  await demand(stage, "an early commit", 0, () => isAcknowledged);
  return writer;
}

/** Reads at a leader that can learn of a commit only by its queries. */
async function readByReports(stage: Stage, leader: SimMember): Promise<void> {
  lose(stage, "append", "appendReply", "transferLeader");
  stage.spawn(1, () => stage.read(leader));
  await stage.sleep(1000, 1500);
}

/** Writes while the leader's or the writer's disk hangs. Both crash, and only the one that hung returns. */
async function writeToOneDisk(
  stage: Stage,
  leader: SimMember,
  hangsAt: "leader" | "follower",
  writer = stage.anyExcept(leader),
): Promise<void> {
  const hung = hangsAt === "leader" ? leader : writer;
  hideProgress(stage, leader, writer);
  hung.disk.hang(HANG_MILLISECONDS);
  await attempt(stage, () => stage.put(writer));
  stage.cluster.crash(leader);
  stage.cluster.crash(writer);
  stage.cluster.start(hung);
  await readInNextTerm(stage);
}

async function readInNextTerm(stage: Stage): Promise<void> {
  stage.cluster.network.heal();
  await stage.read(await stage.leaderExcept());
}
