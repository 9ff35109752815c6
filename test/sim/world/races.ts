/**
 * Races that random faults produce less than once in a hundred runs. Each takes the nemesis' place in
 * a short run, and stages its faults in order. The seed still draws the members and the timing, and
 * the ordinary checkers evaluate the result.
 */
import type { RaceName } from "../runner/command-line.ts";
import type { Clients } from "../workloads/clients.ts";
import type { TtlClients } from "../workloads/ttl-clients.ts";
import type { ClusterOptions, SimCluster, SimMember } from "./sim-cluster.ts";
import { PERFECT } from "./sim-network.ts";
import { DAMAGE_RACES } from "./damage-races.ts";
import { DISK_RACES } from "./disk-races.ts";
import { EARLY_COMMIT_RACES } from "./early-commit-races.ts";

const POLL_MILLISECONDS = 5;
/** By then all members of a new cluster follow their leader. */
const SETTLE_MILLISECONDS = 1000;

/** Nothing is truncated, so members catch up by entries. */
const PLAIN: Partial<ClusterOptions> = { size: 3, electionTicks: 10, compactLogEvery: 1000 };

export interface Race {
  readonly cluster: Partial<ClusterOptions>;
  play(stage: Stage, leader: SimMember): Promise<void>;
}

export const RACES: Readonly<Record<RaceName, Race>> = {
  ...DAMAGE_RACES,
  ...DISK_RACES,
  ...EARLY_COMMIT_RACES,

  /** A member crashes when its log's truncation is durable, and its database's flush may not be. */
  crashAfterTruncation: {
    cluster: { ...PLAIN, compactLogEvery: 10, catchUpEntries: 0, flushMilliseconds: 30 },
    async play(stage) {
      stage.spawn(5, () => stage.clients.run());
      for (let round = 0; round < 8; round += 1) {
        const member = stage.anyExcept();
        const firstIndex = member.log?.firstIndex;
        await stage.until(() => member.log?.firstIndex !== firstIndex);
        await stage.sleep(10, 60);
        stage.restart(member);
      }
    },
  },

  /** A deposed leader returns two terms later, with uncommitted entries where the others have theirs. */
  divergentLog: {
    cluster: PLAIN,
    async play(stage, leader) {
      stage.partition(leader);
      stage.spawn(8, () => stage.put(leader));
      const second = await stage.leaderExcept(leader);
      await stage.put(second);
      stage.restart(second);
      await stage.leaderExcept(leader);
    },
  },

  /** A forwarded proposal arrives after its sender has proposed it again in a later term. */
  lateProposal: {
    cluster: PLAIN,
    async play(stage, leader) {
      const follower = stage.anyExcept(leader);
      stage.delay([follower], [leader], 4000);
      stage.spawn(1, () => stage.put(follower));
      await stage.sleep(5, 50);
      stage.cluster.network.heal();
      stage.restart(leader);
      await stage.sleep(4000, 4500);
    },
  },

  /** A leader and one of its four followers miss an election, and then the follower serves a read. */
  minorityRead: {
    cluster: { ...PLAIN, size: 5 },
    async play(stage, leader) {
      const follower = stage.anyExcept(leader);
      stage.partition(leader, follower);
      leader.process?.pause();
      follower.process?.pause();
      await stage.put(await stage.leaderExcept(leader));
      leader.process?.resume();
      follower.process?.resume();
      await stage.read(follower);
    },
  },

  /** A write commits between two reads at a follower, while the first one's read index is in flight. */
  overlappingReads: {
    cluster: PLAIN,
    async play(stage, leader) {
      const follower = stage.anyExcept(leader);
      stage.delay([leader], [follower], 200);
      stage.spawn(1, () => stage.read(follower));
      await stage.sleep(5, 50);
      await stage.put(leader);
      await stage.read(follower);
    },
  },

  /** A leader with a lease still gets responses to its heartbeats shortly before it is deposed. */
  lateHeartbeatResponses: {
    cluster: { ...PLAIN, leaseReads: true },
    async play(stage, leader) {
      const followers = stage.allExcept(leader);
      stage.delay(followers, [leader], 800);
      await stage.sleep(1000, 2000);
      stage.cut([leader], followers);
      await stage.put(await stage.leaderExcept(leader));
      await stage.read(leader);
    },
  },

  /** The disks stall, so a put that joins a shared lease is not yet applied when that lease comes due. */
  putDuringExpiry: {
    cluster: PLAIN,
    async play(stage) {
      stage.spawn(8, () => stage.ttl.run());
      for (let round = 0; round < 3; round += 1) {
        stage.setFlushMillisecondsMax(2);
        await stage.sleep(300, 800);
        stage.setFlushMillisecondsMax(2000);
        await stage.sleep(1000, 1500);
      }
    },
  },
};

/** The steps from which races are made. */
export class Stage {
  readonly cluster: SimCluster;
  readonly clients: Clients;
  readonly ttl: TtlClients;
  /** Whether the race has taken its last step. */
  isOver = false;
  #puts = 0;

  constructor(cluster: SimCluster, clients: Clients, ttl: TtlClients) {
    this.cluster = cluster;
    this.clients = clients;
    this.ttl = ttl;
  }

  async play(race: Race): Promise<void> {
    this.cluster.network.quality = PERFECT;
    await this.put(await this.leaderExcept());
    await this.#wait(SETTLE_MILLISECONDS);
    await race.play(this, await this.leaderExcept());
    this.isOver = true;
  }

  spawn(count: number, task: () => Promise<void>): void {
    for (let started = 0; started < count; started += 1) {
      task().catch((error: unknown) => this.cluster.world.fail(String(error), error));
    }
  }

  sleep(millisecondsMin: number, millisecondsMax: number): Promise<void> {
    return this.#wait(this.cluster.world.prng.between(millisecondsMin, millisecondsMax));
  }

  async until(isReached: () => boolean): Promise<void> {
    while (!isReached()) await this.#wait(POLL_MILLISECONDS);
  }

  allExcept(...excluded: SimMember[]): SimMember[] {
    return this.cluster.members.filter((member) => !excluded.includes(member));
  }

  anyExcept(...excluded: SimMember[]): SimMember {
    return this.cluster.world.prng.pick(this.allExcept(...excluded));
  }

  async leaderExcept(...excluded: SimMember[]): Promise<SimMember> {
    const find = () =>
      this.allExcept(...excluded).find(({ peer }) => peer?.raftStatus().role === "leader");
    await this.until(() => find() !== undefined);
    return find() as SimMember;
  }

  async put(member: SimMember): Promise<void> {
    this.#puts += 1;
    await this.clients.ask(member, { kind: "put", key: "a", value: `r${this.#puts}`, lease: 0n });
    // The checker takes a request that begins at the same instant for a concurrent one.
    await this.#wait(1);
  }

  async read(member: SimMember): Promise<void> {
    const span = { key: "a", end: undefined, serializable: false, atRevision: 0 };
    await this.clients.ask(member, { kind: "range", ...span });
  }

  restart(member: SimMember): void {
    this.cluster.crash(member);
    this.cluster.start(member);
  }

  setFlushMillisecondsMax(milliseconds: number): void {
    for (const { disk } of this.cluster.members) disk.flushMillisecondsMax = milliseconds;
  }

  partition(...side: SimMember[]): void {
    this.cut(side, this.allExcept(...side));
    this.cut(this.allExcept(...side), side);
  }

  cut(senders: readonly SimMember[], receivers: readonly SimMember[]): void {
    for (const from of senders) {
      for (const to of receivers) this.cluster.network.cut(`${from.id}`, `${to.id}`);
    }
  }

  delay(
    senders: readonly SimMember[],
    receivers: readonly SimMember[],
    milliseconds: number,
  ): void {
    for (const from of senders) {
      for (const to of receivers) this.cluster.network.slow(`${from.id}`, `${to.id}`, milliseconds);
    }
  }

  /** Never resolves once the run has begun to heal, so an unfinished race injects no more faults. */
  #wait(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      this.cluster.world.schedule(milliseconds, () => {
        if (this.clients.isRunning) resolve();
      });
    });
  }
}
