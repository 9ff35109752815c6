/**
 * Injects the faults of the safety phase: crashes, pauses, partitions, and network, disk and clock
 * faults, in any combination. A strike is one injected fault. Strikes are numbered and each has its
 * own PRNG, so that omitting some (`only`) doesn't change the others and a failing run can be
 * minimized.
 */
import { WALL_CLOCK_SKEW_MILLISECONDS } from "../../../shared/lease/lessor.ts";
import type { Prng } from "../../../shared/base/prng.ts";
import type { Message, MessageType } from "../../../shared/raft/types.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { DiskPoint } from "./sim-backend.ts";
import type { SimCluster, SimMember } from "./sim-cluster.ts";
import { PERFECT } from "./sim-network.ts";
import type { NetworkQuality } from "./sim-network.ts";
import type { Operators } from "../workloads/operators.ts";
import { DAMAGE_KINDS } from "./damage.ts";

const BETWEEN_MILLISECONDS = { low: 100, high: 2500 } as const;
const DOWN_MILLISECONDS = { low: 50, high: 2500 } as const;
/** Long enough to elect a successor, short enough for leases to survive. */
const LEADER_AWAY_MILLISECONDS = { low: 1000, high: 5000 } as const;
/** Below the election timeout, so that the leader stays. */
const LATE_MILLISECONDS = { low: 400, high: 900 } as const;
const CUT_MILLISECONDS = { low: 500, high: 5000 } as const;
/** Probability that the network is faulty from the start. */
const BAD_FROM_THE_START = 0.4;
const CONTESTED_DELAY_MILLISECONDS = 300;
const DAY_MILLISECONDS = 86_400_000;

/**
 * The most revealing crash points: right after a promise was made, or in the middle of an
 * operation.
 */
const MESSAGE_AMBUSHES: readonly MessageType[] = [
  "vote",
  "voteReply",
  "voteReply",
  "append",
  "appendReply",
  "propose",
  "readIndexReply",
];
const DISK_AMBUSHES: readonly DiskPoint[] = ["beforeSwitch", "switched", "flushing", "flushed"];

type Ambush = MessageType | DiskPoint;

interface Fault {
  readonly name: string;
  /** Relative frequency. */
  readonly weight: number;
  readonly strike: (prng: Prng, member: SimMember) => void;
}

export interface Strike {
  readonly number: number;
  readonly name: string;
}

export interface NemesisParts {
  readonly cluster: SimCluster;
  /** Without operators the membership never changes. */
  readonly operators: Operators | undefined;
  /** Replaces members that have lost their data. */
  readonly replacer: Operators;
  /** Enables joint membership changes. */
  readonly changesSeveral: boolean;
  /** Disks are replaced by empty ones, and their members replaced once they detect it. */
  readonly losesDisks: boolean;
  /** Disks are damaged, or hang. */
  readonly hasBadDisks?: boolean;
  /** Enables leadership transfers. */
  readonly movesLeader: boolean;
  /** The only faults are those that contest elections: leaders crash, and so do voters after a vote. */
  readonly contestsElections?: boolean;
  /** Wall clocks stay within the skew that stored expiries and alarms allow. */
  readonly keepsWallClocks: boolean;
  /** If set, only the strikes with these numbers are injected. */
  readonly only: ReadonlySet<number> | undefined;
}

export class Nemesis {
  /** The strikes injected so far. */
  readonly strikes: Strike[] = [];
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #only: ReadonlySet<number> | undefined;
  readonly #faults: readonly Fault[];
  readonly #keepsWallClocks: boolean;
  #running = true;
  /** The next member to reach this point crashes. */
  #ambush: Ambush | undefined;
  /** The next leader that sends TimeoutNow receives nothing afterwards. */
  #deafens = false;

  constructor(parts: NemesisParts) {
    const { cluster, changesSeveral, losesDisks, movesLeader, only } = parts;
    // Otherwise a pending membership change could leave the rest without a quorum.
    const operators = losesDisks ? undefined : parts.operators;
    this.#cluster = cluster;
    this.#keepsWallClocks = parts.keepsWallClocks;
    this.#prng = cluster.world.prng.fork();
    this.#only = only;
    const changes = operators === undefined ? [] : this.#memberChanges(operators);
    const joint = operators === undefined || !changesSeveral ? [] : this.#jointChanges(operators);
    const moves = movesLeader ? this.#leaderMoves() : [];
    const losses = losesDisks ? this.#losses() : [];
    const usual = [...this.#allFaults(), ...changes, ...joint, ...moves, ...losses];
    const faults = parts.hasBadDisks === true ? this.#withBadDisks(usual) : usual;
    this.#faults = parts.contestsElections === true ? this.#electionFaults() : faults;
    cluster.sent = (message) => {
      if (parts.contestsElections === true && this.#running) this.#ambush = "voteReply";
      this.#sent(message);
    };
    cluster.reached = (member, point) => this.#reached(member, point);
    if (this.#prng.chance(BAD_FROM_THE_START)) cluster.network.quality = anyQuality(this.#prng);
    cluster.broken = (member) => this.#startLater(this.#prng, member);
    const replaced = new Set<SimMember>();
    cluster.lost = (member) => {
      // Restart it as a supervisor would, whatever its log says.
      this.#startLater(this.#prng, member);
      if (replaced.has(member)) return;
      replaced.add(member);
      const { replacer } = parts;
      this.#operation((prng) => replacer.replaceLost(prng, member))(this.#prng.fork(), member);
    };
  }

  async run(): Promise<void> {
    const { world } = this.#cluster;
    for (let number = 1; this.#running; number += 1) {
      const prng = this.#prng.fork();
      await world.sleep(prng.between(BETWEEN_MILLISECONDS.low, BETWEEN_MILLISECONDS.high));
      if (this.#running && (this.#only?.has(number) ?? true)) this.#strike(number, prng);
    }
  }

  /** Ends all faults and restarts every member. */
  heal(): void {
    this.#running = false;
    this.#ambush = undefined;
    this.#deafens = false;
    const { network, members } = this.#cluster;
    network.heal();
    network.quality = PERFECT;
    for (const member of members.slice()) {
      member.disk.repair();
      member.process?.resume();
      this.#cluster.start(member);
    }
  }

  #allFaults(): readonly Fault[] {
    const { network, members } = this.#cluster;
    return [
      { name: "stop", weight: 5, strike: (prng, member) => this.#stop(prng, member) },
      { name: "crash", weight: 18, strike: (prng, member) => this.#crash(prng, member) },
      {
        name: "crash all",
        weight: 7,
        strike: (prng) => {
          for (const each of members.slice()) this.#crash(prng, each);
        },
      },
      {
        name: "pause",
        weight: 8,
        strike: (prng, member) => this.#pause(prng, member, DOWN_MILLISECONDS),
      },
      {
        name: "pause the leader",
        weight: 5,
        strike: (prng, member) =>
          this.#pause(prng, this.#leader() ?? member, LEADER_AWAY_MILLISECONDS),
      },
      {
        name: "isolate the leader",
        weight: 10,
        strike: (prng, member) => this.#isolate(prng, this.#leader() ?? member),
      },
      { name: "split", weight: 8, strike: (prng) => this.#split(prng, { bridge: false }) },
      { name: "bridge", weight: 3, strike: (prng) => this.#split(prng, { bridge: true }) },
      { name: "one way", weight: 8, strike: (prng) => this.#cutOneWay(prng) },
      {
        name: "ambush",
        weight: 14,
        strike: (prng) => {
          const disk = prng.chance(0.3);
          this.#ambush = disk ? prng.pick(DISK_AMBUSHES) : prng.pick(MESSAGE_AMBUSHES);
        },
      },
      {
        name: "network",
        weight: 12,
        strike: (prng) => {
          network.quality = anyQuality(prng);
        },
      },
      {
        name: "slow disk",
        weight: 6,
        strike: (prng, member) => {
          member.disk.flushMillisecondsMax = prng.pick([2, 20, 100, 300]);
        },
      },
      { name: "failed flush", weight: 4, strike: (_, member) => member.disk.failNextFlush() },
      { name: "full disk", weight: 3, strike: (prng, member) => this.#fillDisk(prng, member) },
      { name: "rot", weight: 3, strike: (prng, member) => this.#rot(prng, member) },
      {
        name: "wall clock",
        weight: 3,
        strike: (prng, { process }) => {
          if (process === undefined) return;
          const most = this.#keepsWallClocks
            ? Math.floor(WALL_CLOCK_SKEW_MILLISECONDS / 2)
            : DAY_MILLISECONDS;
          process.wallErrorMilliseconds = prng.between(-most, most);
        },
      },
    ];
  }

  /** Slow messages let two candidates into one term, and reach a voter after its restart. */
  #electionFaults(): readonly Fault[] {
    const strike: Fault["strike"] = (prng, member) => {
      this.#cluster.network.quality = {
        ...PERFECT,
        delayMillisecondsMax: CONTESTED_DELAY_MILLISECONDS,
      };
      this.#crash(prng, this.#leader() ?? member);
    };
    return [{ name: "crash the leader", weight: 1, strike }];
  }

  readonly #operation = (
    run: (prng: Prng, member: SimMember) => Promise<unknown>,
  ): Fault["strike"] => {
    const { world } = this.#cluster;
    return (prng, member) => {
      run(prng, member).catch((error: unknown) => world.fail(`operator: ${String(error)}`));
    };
  };

  #memberChanges(operators: Operators): readonly Fault[] {
    const change = this.#operation;
    return [
      { name: "grow", weight: 8, strike: change((prng) => operators.grow(prng)) },
      {
        name: "add a voter",
        weight: 3,
        strike: change((prng) => operators.add(prng, { isLearner: false })),
      },
      {
        name: "add a learner",
        weight: 3,
        strike: change((prng) => operators.add(prng, { isLearner: true })),
      },
      {
        name: "promote",
        weight: 4,
        strike: change((prng, member) => operators.promote(prng, this.#learner() ?? member)),
      },
      {
        name: "remove",
        weight: 6,
        strike: change((prng, member) => operators.remove(prng, member)),
      },
      {
        name: "remove the leader",
        weight: 6,
        strike: change((prng, member) => operators.remove(prng, this.#leader() ?? member)),
      },
      {
        name: "replace",
        weight: 6,
        strike: change((prng, member) => operators.replace(prng, member)),
      },
    ];
  }

  /** Changes that use joint consensus. */
  #jointChanges(operators: Operators): readonly Fault[] {
    const { members } = this.#cluster;
    return [
      {
        name: "swap a member for a learner at once",
        weight: 30,
        strike: this.#operation((prng, member) => operators.swap(prng, member)),
      },
      {
        name: "several changes at once",
        weight: 25,
        strike: this.#operation((prng, member) => {
          const [promote, other] = [this.#learner(), prng.pick(members)];
          const leaving = prng.chance(0.3) ? (this.#leader() ?? member) : member;
          const remove = [leaving, ...(prng.chance(0.3) ? [other] : [])];
          return operators.changeSeveral(prng, {
            promote: prng.chance(0.7) ? promote : undefined,
            remove: [...new Set(remove)].filter((each) => each !== promote),
            add: prng.pick(["voter", "learner", undefined]),
          });
        }),
      },
    ];
  }

  /** No member is removed in these runs, since that could leave the healthy ones without a majority. */
  #withBadDisks(usual: readonly Fault[]): readonly Fault[] {
    const cluster = this.#cluster;
    const atMinority = (name: string, weight: number, strike: Fault["strike"]): Fault => ({
      name,
      weight,
      strike: (prng, drawnMember) => {
        const member = prng.chance(0.3) ? (this.#leader() ?? drawnMember) : drawnMember;
        if (cluster.toleratesDamageAt(member)) strike(prng, member);
      },
    });
    return [
      ...usual.filter(({ name }) => !/^(rot|remove|replace|swap|several)/.test(name)),
      atMinority("hung disk", 15, (prng, { disk }) =>
        disk.hang(prng.between(1000, 9000), prng.pick(["all", "database"])),
      ),
      ...DAMAGE_KINDS.flatMap((kind) => [
        {
          name: `${kind} in the database`,
          weight: 15,
          strike: (prng: Prng, member: SimMember): void => {
            if (cluster.hasDonorFor(member)) member.disk.damageRows(prng, kind);
          },
        },
        atMinority(`${kind} in the log`, 12, (prng, member) => {
          cluster.damageLog(member, kind, prng.pick(["at the end", "anywhere"]));
          this.#startLater(prng, member);
        }),
      ]),
    ];
  }

  #losses(): readonly Fault[] {
    return [
      { name: "lose a disk", weight: 25, strike: (prng, member) => this.#loseDisk(prng, member) },
    ];
  }

  /**
   * Loses one disk at a time, and only if the cluster can tolerate it. While other members are
   * blank too, a loss can't be told from a first start.
   */
  #loseDisk(prng: Prng, member: SimMember): void {
    const { members } = this.#cluster;
    const voters = this.#leader()?.peer?.raftStatus().membership.voters ?? [];
    const isBlank = ({ disk, hasLostDisk }: SimMember): boolean => !disk.takesPart || hasLostDisk;
    if (voters.length < 3 || members.some(isBlank)) return;
    this.#cluster.swapDisk(member);
    this.#startLater(prng, member);
  }

  /** The worst cases for the leader lease. */
  #leaderMoves(): readonly Fault[] {
    return [
      { name: "move the leader", weight: 8, strike: (_, member) => this.#moveLeader(member) },
      {
        name: "move the leader, who is deaf",
        weight: 20,
        strike: (prng, member) => {
          this.#deafens = true;
          this.#healLater(prng);
          this.#moveLeader(member);
        },
      },
      {
        name: "late answers",
        weight: 20,
        strike: (prng, member) => this.#answerLate(prng, member),
      },
    ];
  }

  #learner(): SimMember | undefined {
    const { members } = this.#cluster;
    return members.find(({ peer }) => peer?.services.cluster.isLearner() === true);
  }

  #moveLeader({ id }: SimMember): void {
    const leader = this.#leader();
    leader?.process?.enter(() => {
      // Fails if the target can't lead, or on a timeout.
      leader.peer?.services.maintenance.moveLeader(id, OWN_CALL).catch(() => undefined);
    });
  }

  /** Delays the responses to the leader, then cuts off its outgoing messages. */
  #answerLate(prng: Prng, member: SimMember): void {
    const { network, members, world } = this.#cluster;
    const leader = this.#leader() ?? member;
    const late = prng.between(LATE_MILLISECONDS.low, LATE_MILLISECONDS.high);
    const others = members.filter((other) => other !== leader);
    for (const { id } of others) network.slow(id.toString(), leader.id.toString(), late);
    world.schedule(2 * late, () => {
      for (const { id } of others) network.cut(leader.id.toString(), id.toString());
      this.#healLater(prng);
    });
  }

  #strike(number: number, prng: Prng): void {
    const { world, members } = this.#cluster;
    const member = prng.pick(members);
    const fault = drawn(prng, this.#faults);
    world.note(`strike ${number}: ${fault.name} (${member.name})`);
    this.strikes.push({ number, name: fault.name });
    fault.strike(prng, member);
  }

  #crash(prng: Prng, member: SimMember): void {
    this.#cluster.crash(member);
    this.#startLater(prng, member);
  }

  #startLater(prng: Prng, member: SimMember): void {
    const down = prng.between(DOWN_MILLISECONDS.low, DOWN_MILLISECONDS.high);
    this.#cluster.world.schedule(down, () => this.#cluster.start(member));
  }

  #sent(message: Message): void {
    if (message.type === "timeoutNow" && this.#deafens) {
      this.#deafens = false;
      const { members, network } = this.#cluster;
      for (const { id } of members) network.cut(id.toString(), message.from);
    }
    if (message.type !== this.#ambush) return;
    if ("reject" in message && message.reject) return;
    const member = this.#cluster.members.find(({ id }) => id.toString() === message.from);
    if (member !== undefined) this.#spring(member);
  }

  #reached(member: SimMember, point: DiskPoint): void {
    if (point === this.#ambush) this.#spring(member);
  }

  #spring(member: SimMember): void {
    this.#ambush = undefined;
    const { world } = this.#cluster;
    const { process } = member;
    // Crash after the current event, which is atomic.
    world.schedule(this.#prng.below(3), () => {
      if (member.process !== process) return;
      this.#cluster.crash(member);
      world.schedule(this.#prng.between(1, 200), () => this.#cluster.start(member));
    });
  }

  /** A graceful stop, as on a signal, followed by the machine going down. */
  #stop(prng: Prng, member: SimMember): void {
    const { process, peer } = member;
    const { world } = this.#cluster;
    const crash = (): void => {
      if (member.process === process) this.#crash(prng, member);
    };
    process?.enter(() => {
      if (peer !== undefined) this.#cluster.stoppingPeers.add(peer);
      peer?.stop().then(crash, (error: unknown) => world.fail(`stop: ${String(error)}`));
    });
  }

  #pause(prng: Prng, member: SimMember, range: { low: number; high: number }): void {
    const { process } = member;
    if (process === undefined || process.paused) return;
    process.pause();
    const pause = prng.between(range.low, range.high);
    this.#cluster.world.schedule(pause, () => process.resume());
  }

  /** Space comes back after a while. */
  #fillDisk(prng: Prng, { disk }: SimMember): void {
    disk.setFull(true);
    const full = prng.between(DOWN_MILLISECONDS.low, 2 * DOWN_MILLISECONDS.high);
    this.#cluster.world.schedule(full, () => disk.setFull(false));
  }

  /** Corrupts one member at a time: with two of three refusing to start, there would be no progress. */
  #rot(prng: Prng, member: SimMember): void {
    const { members } = this.#cluster;
    if (members.some(({ disk }) => disk.isRotten)) return;
    this.#cluster.crash(member);
    if (member.disk.rot(prng)) this.#cluster.world.note(`${member.name} rots`);
    this.#startLater(prng, member);
  }

  /** Partitions end after a while, all together. */
  #healLater(prng: Prng): void {
    const { world, network } = this.#cluster;
    const cut = prng.between(CUT_MILLISECONDS.low, CUT_MILLISECONDS.high);
    world.schedule(cut, () => network.heal());
  }

  #leader(): SimMember | undefined {
    return this.#cluster.members.find(({ peer }) => peer?.raftStatus().role === "leader");
  }

  #isolate(prng: Prng, member: SimMember): void {
    this.#healLater(prng);
    for (const other of this.#cluster.members) this.#cut(member, other);
  }

  /** Splits the members into two sides. A bridge member reaches both. */
  #split(prng: Prng, options: { bridge: boolean }): void {
    const { members, world } = this.#cluster;
    this.#healLater(prng);
    const left = members.filter(() => prng.chance(0.5));
    const bridge = options.bridge ? prng.pick(members) : undefined;
    world.note(`split ${left.map(({ name }) => name).join()}, bridge ${bridge?.name ?? "none"}`);
    for (const a of left) {
      for (const b of members) {
        if (!left.includes(b) && a !== bridge && b !== bridge) this.#cut(a, b);
      }
    }
  }

  #cut(a: SimMember, b: SimMember): void {
    const { network } = this.#cluster;
    network.cut(a.id.toString(), b.id.toString());
    network.cut(b.id.toString(), a.id.toString());
  }

  /** Cuts random single directions. */
  #cutOneWay(prng: Prng): void {
    const { network, members, world } = this.#cluster;
    this.#healLater(prng);
    for (let cuts = prng.between(1, members.length); cuts > 0; cuts -= 1) {
      const [from, to] = [prng.pick(members), prng.pick(members)];
      world.note(`cut ${from.name}>${to.name}`);
      network.cut(from.id.toString(), to.id.toString());
    }
  }
}

function drawn(prng: Prng, faults: readonly Fault[]): Fault {
  let dice = prng.below(faults.reduce((sum, { weight }) => sum + weight, 0));
  for (const fault of faults) {
    if (dice < fault.weight) return fault;
    dice -= fault.weight;
  }
  throw new Error("the dice fall within the weights");
}

function anyQuality(prng: Prng): NetworkQuality {
  return {
    loss: prng.pick([0, 0.02, 0.2]),
    duplicate: prng.pick([0, 0.1]),
    delayMillisecondsMax: prng.pick([5, 50, 400]),
    slow: prng.pick([0, 0.1, 0.5]),
  };
}
