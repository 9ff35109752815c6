/**
 * Brings a member back that has set its log aside, and so has forgotten what it acknowledged. Let T be its
 * last term before that. The rule: **it follows only leaders of terms after T, and abstains from elections
 * until it durably holds a committed entry of such a term.**
 *
 * No write is lost. A leader after T is elected without this member, by a majority that remembers. That
 * majority shares a member with every quorum that this one was part of, so the leader has all that such
 * a quorum has committed or will commit. Its own entries follow those, so whoever holds one has them all.
 *
 * A new leader also assumes nothing about this member's log, and sends it entries or a snapshot as to any
 * other. So a repair needs no message of its own, and works with leaders of 0.4.0. Its price is one change
 * of the leader, which this member asks for.
 */
import type { Message, NodeId } from "../../raft/types.ts";
import type { Repair } from "../admission/disk-record.ts";
import type { Consensus } from "../consensus/consensus.ts";
import { mayRespond } from "../consensus/shutdown-transfer.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf, type PeerConfig } from "../peer.ts";
import { sleepTraits } from "../sleep-traits.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { RefillStep } from "./storage-state.ts";

/** Election timeouts for which the leader of T is asked to hand over, before its term is ended for it. */
const TRANSFER_ELECTIONS = 3;

/** The parts of a running member that its repair works with. */
export interface MemberParts {
  readonly host: Host;
  readonly config: PeerConfig;
  readonly state: StateMachine;
  readonly consensus: Consensus;
}

export class Refill {
  readonly repair: Repair;
  readonly #parts: MemberParts;
  readonly #self: NodeId;
  readonly #others: () => readonly NodeId[];
  readonly #electionMilliseconds: number;
  /** When the leader of T was first heard from. */
  #oldLeaderSince: number | undefined;
  #askedAt = -Infinity;
  #transfers = 0;
  #probedAt = -Infinity;
  /** An applied index of a term after T. */
  #goal: number | undefined;

  constructor(parts: MemberParts, repair: Repair, others: () => readonly NodeId[]) {
    this.repair = repair;
    this.#parts = parts;
    this.#self = String(parts.config.memberId);
    this.#others = others;
    this.#electionMilliseconds = electionMillisecondsOf(parts.config);
  }

  get step(): RefillStep {
    const { consensus, state } = this.#parts;
    if (consensus.leadership.leader === undefined) return "waiting for a leader";
    return state.appliedIndex === 0 ? "receiving a snapshot" : "catching up";
  }

  /** Returns whether Raft may see this message. Raft itself rejects the leaders of terms before T. */
  admits({ type, term, from }: Message): boolean {
    const isFromLeader = type === "append" || type === "heartbeat";
    if (!isFromLeader || term !== this.repair.term) return true;
    this.#askForNewTerm(from);
    return false;
  }

  /** Does the work of one tick. Returns true once the member may vote and serve again. */
  advance(now: number): boolean {
    const { state } = this.#parts;
    this.#wakeOthers(now);
    if (state.appliedTerm <= this.repair.term) return false;
    this.#goal ??= state.appliedIndex;
    state.backend.flush();
    return state.backend.durableIndex >= this.#goal;
  }

  /** A transfer costs clients almost nothing, whereas a deposed leader costs them an election timeout. */
  #askForNewTerm(leader: NodeId): void {
    const { host } = this.#parts;
    const { term } = this.repair;
    const now = host.now();
    if (now - this.#askedAt < this.#electionMilliseconds) return;
    this.#oldLeaderSince ??= now;
    const envelope = { from: this.#self, to: leader };
    if (now - this.#oldLeaderSince >= TRANSFER_ELECTIONS * this.#electionMilliseconds) {
      this.#askedAt = now;
      host.transport.send(leader, [
        { ...envelope, type: "heartbeatReply", term: term + 1, round: 0 },
      ]);
      return;
    }
    const candidates = this.#others().filter((id) => id !== leader && mayRespond(host, id));
    if (candidates.length === 0) return;
    const transferee = candidates[this.#transfers % candidates.length] as NodeId;
    this.#transfers += 1;
    this.#askedAt = now;
    host.transport.send(leader, [{ ...envelope, type: "transferLeader", term, transferee }]);
  }

  /** Sleeping members send nothing unasked, and Raft may know no members to probe. */
  #wakeOthers(now: number): void {
    const { host, consensus } = this.#parts;
    if (!sleepTraits(host).electsOnDemand || consensus.leadership.leader !== undefined) return;
    if (now - this.#probedAt < this.#electionMilliseconds / 2) return;
    this.#probedAt = now;
    consensus.with((raft) => this.#others().forEach((id) => raft.probe(id)));
  }
}
