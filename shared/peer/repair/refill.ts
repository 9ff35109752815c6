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
import type { Host } from "../host.ts";
import { electionMillisecondsOf, type PeerConfig } from "../peer.ts";
import { sleepTraits } from "../sleep-traits.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { RefillStep } from "./storage-state.ts";
import { TermChange } from "./term-change.ts";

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
  readonly #termChange: TermChange;
  readonly #others: () => readonly NodeId[];
  readonly #electionMilliseconds: number;
  #probedAt = -Infinity;
  /** An applied index of a term after T. */
  #goal: number | undefined;

  constructor(parts: MemberParts, repair: Repair, others: () => readonly NodeId[]) {
    this.repair = repair;
    this.#parts = parts;
    this.#termChange = new TermChange(parts.host, parts.config, others);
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
    this.#termChange.ask(from, term);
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

  /** Sleeping members send nothing unasked, and Raft may know no members to probe. */
  #wakeOthers(now: number): void {
    const { host, consensus } = this.#parts;
    if (!sleepTraits(host).electsOnDemand || consensus.leadership.leader !== undefined) return;
    if (now - this.#probedAt < this.#electionMilliseconds / 2) return;
    this.#probedAt = now;
    consensus.with((raft) => this.#others().forEach((id) => raft.probe(id)));
  }
}
