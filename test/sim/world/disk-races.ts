/** The races of damaged and hung disks. Beyond the ordinary checkers, each demands the reaction that is due. */
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { renew } from "../workloads/lease-clients.ts";
import { DAMAGE_KINDS } from "./damage.ts";
import type { Race, Stage } from "./races.ts";
import type { ClusterOptions, SimMember } from "./sim-cluster.ts";
import { errorText } from "../../../shared/api/errors.ts";
import { DEFAULT_UPKEEP } from "../../../shared/peer/peer.ts";

const CLUSTER: Partial<ClusterOptions> = {
  size: 3,
  electionTicks: 10,
  compactLogEvery: 1000,
  hasBadDisks: true,
};

export const DISK_RACES = {
  /** Two members acknowledge a write. One loses its last record, and starts with the third. */
  damagedLastRecord: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const { cluster } = stage;
      const behind = stage.anyExcept(leader);
      const damaged = stage.anyExcept(leader, behind);
      cluster.crash(behind);
      await stage.put(leader);
      cluster.crash(leader);
      cluster.damageLog(damaged, cluster.world.prng.pick(DAMAGE_KINDS), "at the end");
      cluster.start(damaged);
      cluster.start(behind);
      await stage.sleep(500, 1500);
      stage.restart(damaged);
      await stage.sleep(4000, 5000);
      await stage.read(behind);
    },
  },

  /** The power fails everywhere during writes, and one member never returns. */
  powerCut: {
    cluster: { ...CLUSTER, flushMilliseconds: 30 },
    async play(stage) {
      const { cluster } = stage;
      stage.spawn(8, () => stage.clients.run());
      await stage.sleep(300, 1000);
      for (const member of cluster.members) cluster.crash(member);
      for (const member of stage.allExcept(stage.anyExcept())) cluster.start(member);
      const hasLeader = (): boolean => cluster.members.some(leads);
      await demand(stage, "a leader after the power cut", 15_000, hasLeader);
    },
  },

  /** A follower's log is damaged under a leader that believes it to be up to date. */
  damagedFollower: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const follower = stage.anyExcept(leader);
      const term = follower.peer?.raftStatus().term;
      follower.peer?.storageFailed(new StorageDamage("staged", { extent: "log" }));
      stage.restart(follower);
      await demand(
        stage,
        "the term from before the damage",
        0,
        () => follower.peer?.raftStatus().term === term,
      );
      await demandRefusal(stage, follower);
      await demand(stage, "the repair", 2500, () => !follower.disk.isDamaged);
      await stage.read(follower);
    },
  },

  /** Only the comparison of hashes can show that one member has another value. */
  silentDamage: {
    cluster: CLUSTER,
    async play(stage) {
      const { cluster } = stage;
      cluster.configure = () => ({ upkeep: { ...DEFAULT_UPKEEP, storageCheckMilliseconds: 1000 } });
      for (const member of cluster.members) stage.restart(member);
      await stage.put(await stage.leaderExcept());
      await stage.sleep(500, 1000);
      stage.anyExcept().disk.changeValue();
      await demand(stage, "the repair", 10_000, () => cluster.repairs === 1);
    },
  },

  /** The leader's disk hangs under load. */
  hungLeader: {
    cluster: CLUSTER,
    async play(stage, leader) {
      leader.disk.hang(12_000);
      stage.spawn(1, () => stage.put(leader));
      stage.spawn(2, () => stage.clients.run());
      await demand(stage, "another leader", 4000, () => stage.allExcept(leader).some(leads));
      await stage.sleep(6000, 6500);
      await demandRefusal(stage, leader);
    },
  },

  /** The leader can't apply, and with a follower down it can't hand over either. */
  renewalsDuringStall: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const { cluster, clients } = stage;
      const down = stage.anyExcept(leader);
      const renewer = stage.anyExcept(down);
      await clients.ask(leader, { kind: "grant", lease: 1n }, { ttlSeconds: 3 });
      cluster.crash(down);
      leader.disk.hang(9000, "database");
      stage.spawn(1, () => stage.put(leader));
      for (let round = 0; round < 12; round += 1) {
        await stage.sleep(800, 900);
        const ttlSeconds = await renew(cluster, renewer, 1n);
        await demand(stage, "a renewal", 0, () => ttlSeconds === 3);
      }
      await demand(stage, "the same leader", 0, () => leads(leader));
    },
  },

  /** All databases stall at once, so no member would be a better leader. */
  equallySlowDisks: {
    cluster: CLUSTER,
    async play(stage, leader) {
      const term = leader.peer?.raftStatus().term;
      for (const { disk } of stage.cluster.members) disk.hang(10_000, "database");
      await stage.sleep(10_000, 11_000);
      await demand(stage, "the same term", 0, () => leader.peer?.raftStatus().term === term);
    },
  },
} satisfies Record<string, Race>;

function leads({ peer }: SimMember): boolean {
  return peer?.raftStatus().role === "leader";
}

export async function demand(
  stage: Stage,
  what: string,
  milliseconds: number,
  isMet: () => boolean,
): Promise<void> {
  const { world } = stage.cluster;
  const deadline = world.now + milliseconds;
  await stage.until(() => isMet() || world.now >= deadline);
  if (!isMet()) world.fail(`expected ${what}`);
}

async function demandRefusal(stage: Stage, { peer }: SimMember): Promise<void> {
  const read = peer?.services.kv.range(
    wholeRange(utf8("a"), EMPTY),
    { serializable: true },
    OWN_CALL,
  );
  const outcome = await read?.catch((error: Error) => error.message);
  await demand(stage, "a refusal", 0, () => outcome === errorText("stopped"));
}
