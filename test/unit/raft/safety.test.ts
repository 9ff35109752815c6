/**
 * raft: the safety properties of thesis figure 3.2 on random schedules: loss, repetition, any
 * order, partitions, slow and lost flushes, crashes, compaction, membership changes. A run is
 * replayed by its seed: RAFT_SEED=<seed> npx vitest run test/unit/raft/safety.test.ts
 */
import { expect, test } from "vitest";
import { assert } from "../../../shared/base/assert.ts";
import { EMPTY, textOf } from "../../../shared/base/bytes.ts";
import { Prng } from "../../../shared/base/prng.ts";
import type { Message, NodeId, Ready } from "../../../shared/raft/types.ts";
import { Cluster, command, encodeChange, type Host } from "./cluster.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

/** RAFT_SECONDS searches longer. */
const BUDGET_MILLISECONDS = Number(process.env["RAFT_SECONDS"] ?? 3) * 1000;
const STEPS = 600;

/** Records what any node has observed, and checks every later observation against it. */
class Witness {
  readonly #leaders = new Map<number, NodeId>();
  /** The term and command that was applied at an index, by the first node. */
  readonly applied = new Map<number, string>();
  /** Commands whose commit was seen by a leader when a read was asked: context -> index. */
  readonly #readsAsked = new Map<string, number>();
  highestCommit = 0;
  reads = 0;

  observe(host: Host, ready: Ready): void {
    const { role, term, commit } = host.raft.status();
    if (role === "leader") {
      const known = this.#leaders.get(term) ?? host.id;
      assert(known === host.id, `election safety: ${known} and ${host.id} lead term ${term}`);
      this.#leaders.set(term, known);
    }
    for (const { index, term, data } of ready.committed) {
      const text = `${term} ${textOf(data)}`;
      const known = this.applied.get(index) ?? text;
      assert(known === text, `state machine safety: ${index} is ${known} and ${text}`);
      this.applied.set(index, known);
    }
    this.highestCommit = Math.max(this.highestCommit, commit);
    for (const { context, index } of ready.readStates) {
      const asked = this.#readsAsked.get(`${host.id} ${context}`);
      assert(asked !== undefined, `read ${context} of ${host.id} was never asked`);
      assert(index >= asked, `read ${context}: ${index}, but ${asked} was committed before`);
      this.reads += 1;
    }
  }

  readAsked(host: Host, context: number): void {
    this.#readsAsked.set(`${host.id} ${context}`, this.highestCommit);
  }

  /** Log matching: logs that agree in a term at an index agree in everything below. */
  assertLogsMatch(hosts: readonly Host[]): void {
    for (const a of hosts) {
      for (const b of hosts) {
        if (a === b) continue;
        const low = Math.max(a.store.firstIndex, b.store.firstIndex);
        let matched = false;
        for (let i = Math.min(a.store.lastIndex, b.store.lastIndex); i >= low; i -= 1) {
          const same = a.store.termOf(i) === b.store.termOf(i);
          assert(
            same || !matched,
            `log matching: ${a.id} and ${b.id} differ below a match at ${i}`,
          );
          matched ||= same;
        }
      }
    }
  }
}

class Chaos {
  readonly witness = new Witness();
  readonly cluster: Cluster;
  readonly #prng: Prng;
  readonly #withMembership: boolean;
  /** Some runs crash often, some flush rarely: together they lose most of what was written. */
  readonly #crashChance: number;
  readonly #flushChance: number;
  readonly #lossChance: number;
  #partition = new Set<NodeId>();
  #nextCommand = 0;
  #nextRead = 0;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
    this.#withMembership = this.#prng.chance(0.4);
    this.#crashChance = this.#prng.pick([0.005, 0.03, 0.08]);
    this.#flushChance = this.#prng.pick([0.1, 0.5, 0.9]);
    this.#lossChance = this.#prng.pick([0.02, 0.1, 0.3]);
    this.cluster = new Cluster({
      voters: this.#prng.pick([1, 2, 3, 3, 3, 5]),
      learners: this.#prng.below(2),
      seed,
      tuning: {
        electionTicks: 5,
        preVote: this.#prng.chance(0.7),
        checkQuorum: this.#prng.chance(0.7),
        appendBytesMax: this.#prng.pick([1, 20, 1000]),
        appendsInFlightMax: this.#prng.pick([1, 3, 100]),
        committedBytesMax: this.#prng.pick([1, 30, 10_000]),
      },
    });
    this.cluster.observe = (host, ready) => this.witness.observe(host, ready);
  }

  run(): void {
    for (let step = 0; step < STEPS; step += 1) {
      this.#disturb();
      const host = this.#prng.pick([...this.cluster.hosts.values()]);
      this.#act(host);
      for (let count = this.#prng.below(6); count > 0; count -= 1) this.#deliverOne();
    }
    this.witness.assertLogsMatch([...this.cluster.hosts.values()]);
    this.#healAndConverge();
  }

  #act(host: Host): void {
    if (this.#prng.chance(0.4)) host.raft.tick();
    if (this.#prng.chance(0.3)) {
      this.#nextCommand += 1;
      host.raft.propose([command(`c${this.#nextCommand}`)]);
    }
    if (this.#prng.chance(0.15)) {
      this.#nextRead += 1;
      this.witness.readAsked(host, this.#nextRead);
      host.raft.readIndex(this.#nextRead);
    }
    if (this.#prng.chance(0.01)) host.raft.transferLeader(this.#anyId());
    if (this.#withMembership && this.#prng.chance(0.02)) this.#proposeMembership(host);
    if (this.#prng.chance(0.7) && host.raft.hasReady()) host.process();
    if (this.#prng.chance(this.#flushChance)) host.flush(this.#prng.between(1, 4));
  }

  #disturb(): void {
    if (this.#prng.chance(this.#crashChance)) {
      this.#prng.pick([...this.cluster.hosts.values()]).restart();
    }
    if (this.#prng.chance(0.02)) this.#partition.clear();
    if (this.#prng.chance(0.01)) this.#partition.add(this.#anyId());
    if (this.#prng.chance(0.03)) {
      const host = this.#prng.pick([...this.cluster.hosts.values()]);
      // Only what is durable here may be cut: the image replaces it after a restart.
      if (host.store.pendingWrites === 0 && host.appliedIndex >= host.store.firstIndex) {
        host.compact(host.appliedIndex);
      }
    }
  }

  #deliverOne(): void {
    const { parcels } = this.cluster;
    if (parcels.length === 0) return;
    const position = this.#prng.chance(0.6) ? 0 : this.#prng.below(parcels.length);
    const parcel = parcels[position];
    assert(parcel !== undefined, "a parcel");
    const { message } = parcel;
    if (!this.#prng.chance(0.05)) parcels.splice(position, 1);
    const cut = this.#partition.has(message.from) !== this.#partition.has(message.to);
    if (cut || this.#prng.chance(this.#lossChance)) this.#lost(message);
    else this.cluster.hosts.get(message.to)?.receive(parcel);
  }

  #lost(message: Message): void {
    const { raft } = this.cluster.host(message.from);
    if (message.type === "snapshot") raft.reportSnapshot(message.to, "failed");
    else if (this.#prng.chance(0.3)) raft.reportUnreachable(message.to);
  }

  #proposeMembership(host: Host): void {
    const action = this.#prng.pick(["addVoter", "addLearner", "remove"]);
    const other = this.#prng.chance(0.3) ? ` addVoter:${this.#anyId()}` : "";
    const mode = this.#prng.chance(0.2) ? " explicit" : "";
    const leave = this.#prng.chance(0.2);
    const data = leave ? EMPTY : encodeChange(`${action}:${this.#anyId()}${other}${mode}`);
    host.raft.propose([{ kind: "membership", data }]);
  }

  #anyId(): NodeId {
    return this.#prng.pick([...this.cluster.hosts.keys()]);
  }

  /** All faults end: the cluster must elect a leader, commit, and agree. */
  #healAndConverge(): void {
    const hosts = [...this.cluster.hosts.values()];
    // An earlier message may be lost for good, so report the snapshots that leaders still wait for.
    for (const { message } of this.cluster.parcels) this.#lost(message);
    this.cluster.parcels = [];
    for (let round = 0; round < 200; round += 1) {
      for (const host of hosts) {
        host.raft.tick();
        for (const [id, { state }] of host.raft.status().progress) {
          if (state === "snapshot") host.raft.reportSnapshot(id, "failed");
        }
      }
      this.cluster.settle();
      if (round > 50 && this.#commitsOne()) break;
    }
    const leader = this.cluster.leader();
    assert(leader !== undefined, "a healed cluster has a leader");
    assert(leader.appliedIndex >= this.witness.highestCommit, "committed entries are never lost");
    for (const host of hosts) {
      if (!isMember(leader, host.id)) continue;
      expect(host.commands).toEqual(leader.commands);
    }
  }

  #commitsOne(): boolean {
    const leader = this.cluster.leader();
    if (leader === undefined) return false;
    const before = leader.appliedIndex;
    if (leader.raft.propose([command("last")]) !== undefined) return false;
    this.cluster.settle();
    return leader.appliedIndex > before;
  }
}

function isMember(leader: Host, id: NodeId): boolean {
  const { voters, learners, votersOutgoing } = leader.raft.status().membership;
  return [...voters, ...learners, ...votersOutgoing].includes(id);
}

function runSeed(seed: number): Chaos {
  const chaos = new Chaos(seed);
  try {
    chaos.run();
  } catch (error) {
    const replay = `RAFT_SEED=${seed} npx vitest run test/unit/raft/safety.test.ts`;
    throw new Error(`seed ${seed}; replay: ${replay}`, { cause: error });
  }
  return chaos;
}

test(
  "safety holds and the cluster heals under loss, disorder, crashes and membership changes",
  { timeout: BUDGET_MILLISECONDS + 60_000 },
  () => {
    const given = process.env["RAFT_SEED"];
    if (given !== undefined) {
      runSeed(Number(given));
      return;
    }
    const first = freshSeed() * 1000;
    const end = Date.now() + BUDGET_MILLISECONDS;
    let [runs, applied, reads] = [0, 0, 0];
    for (; runs < 10 || Date.now() < end; runs += 1) {
      const { witness } = runSeed((first + runs) >>> 0);
      applied += witness.applied.size;
      reads += witness.reads;
    }
    console.log(
      `raft safety: seeds from ${first}, ${runs} runs, ${applied} entries, ${reads} reads`,
    );
    expect(applied).toBeGreaterThan(runs);
    expect(reads).toBeGreaterThan(runs);
  },
);

test("a node that has backed off still campaigns beside a stale candidate without pre-vote", () => {
  expect(runSeed(212_520_071).cluster.leader()).toBeDefined();
});
