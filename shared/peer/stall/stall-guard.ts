/**
 * The owner of a member's reaction to a slow or hung disk. It gathers the facts about its own disk and the
 * others', and does what `stall-rules.ts` decides. Damage is the subject of `../repair`, which leaves
 * only the hand-over of a halted leader to this class.
 */
import { AdvisedError } from "../../api/advised-error.ts";
import type { RpcError } from "../../api/errors.ts";
import { doubledDelay } from "../../base/time/backoff.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import type { PeerReply } from "../../wire/peer-call.ts";
import type { Consensus } from "../consensus/consensus.ts";
import { mayRespond } from "../consensus/shutdown-transfer.ts";
import type { Duty } from "../duty.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf, type PeerConfig } from "../peer.ts";
import { STORAGE_PROBLEM } from "../repair/storage-state.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { OtherDisk } from "./other-disk.ts";
import { reactToStall, type StallReaction } from "./stall-rules.ts";
import { WriteDeadlines } from "./write-deadlines.ts";

/** A transfer that fails holds writes back for an election timeout, so the pause after each doubles. */
const RETRY_ELECTIONS = { first: 2, max: 32 } as const;

export interface StallParts {
  readonly host: Host;
  readonly config: PeerConfig;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  /** While damage has halted this member's applying or its snapshots, the others that could do that work. */
  healthier(): readonly NodeId[];
  /** Ends the clients' watch streams, so that they open them at another member. */
  endStreams(error: RpcError): void;
}

export class StallGuard implements Duty {
  /** The age of a write that has missed its deadline, and otherwise 0. */
  milliseconds = 0;
  /** The error for a client's request while the member sends its clients to the others. */
  refusal: RpcError | undefined;
  readonly #parts: StallParts;
  readonly #own: WriteDeadlines;
  /** The other voters. It is empty while no write is in flight, unless this member is a halted leader. */
  #others: readonly OtherDisk[] = [];
  /** For how long this member has been a halted leader while it was awake. */
  #haltedMilliseconds = 0;
  /** The transfers that this member has tried as the leader of `term`. */
  #transfers = { term: 0, count: 0, nextAt: -Infinity };

  constructor(parts: StallParts) {
    this.#parts = parts;
    this.#own = new WriteDeadlines(parts.host, parts.config);
  }

  /** Describes the stall for an operator. Undefined without one. */
  get problem(): string | undefined {
    if (this.milliseconds === 0) return undefined;
    const seconds = (this.milliseconds / 1000).toFixed(1);
    return `${STORAGE_PROBLEM}stalled: a disk write has been pending for ${seconds} s`;
  }

  /** A halted leader needs a few ticks to time the others before it may sleep. */
  get isBusy(): boolean {
    return this.#isHaltedLeader && this.#haltedMilliseconds < this.#own.electionMilliseconds;
  }

  get #isHaltedLeader(): boolean {
    return this.#parts.healthier().length > 0 && this.#parts.consensus.leadership.leads;
  }

  /** Returns whether Raft may see this message. */
  admits(message: Message): boolean {
    return message.type !== "timeoutNow" || !this.#reaction().declinesLeadership;
  }

  /** Serves another member's request for a report. */
  respond(): PeerReply {
    const { volunteers } = this.#reaction();
    return { kind: "diskReport", keepsUp: this.#own.keepsUp, volunteers };
  }

  ticked(now: number): void {
    this.#own.ticked(now);
    const isHalted = this.#isHaltedLeader;
    if (isHalted) this.#haltedMilliseconds += this.#parts.config.tickMilliseconds;
    else this.#haltedMilliseconds = 0;
    this.#observeOthers(isHalted);
    this.#noteStall();
    this.refusal = undefined;
    if (this.milliseconds === 0 && !isHalted) return;
    const { successors, shedsClients } = this.#reaction();
    if (successors.length > 0) this.#handOver(successors, now);
    if (!shedsClients) return;
    this.refusal = new AdvisedError("stopped", `${this.problem}: use another member`);
    this.#parts.endStreams(this.refusal);
  }

  #reaction(): StallReaction {
    const { config, state } = this.#parts;
    const halt = { milliseconds: this.#haltedMilliseconds, healthier: this.#parts.healthier() };
    return reactToStall({
      electionMilliseconds: electionMillisecondsOf(config),
      isVoter: state.members.membership.voters.includes(String(config.memberId)),
      own: this.#own,
      others: this.#others,
      halt: this.#isHaltedLeader ? halt : undefined,
    });
  }

  #observeOthers(isHalted: boolean): void {
    const { host, config, consensus } = this.#parts;
    if (
      !isHalted &&
      host.log.writeInFlight === undefined &&
      host.backend.writeInFlight === undefined
    ) {
      this.#others = [];
      return;
    }
    const { id: self, membership, progress } = consensus.raft.status();
    this.#others = membership.voters
      .filter((id) => id !== self)
      .map((id) => this.#others.find((other) => other.id === id) ?? new OtherDisk(host, id));
    for (const other of this.#others) {
      const match = mayRespond(host, other.id) ? progress.get(other.id)?.match : undefined;
      other.ticked(match, config.tickMilliseconds);
      if (this.#own.isSlow || isHalted) other.ask(this.#own.blocksRequests);
    }
  }

  #noteStall(): void {
    const { host, config } = this.#parts;
    const before = this.milliseconds;
    const milliseconds = this.#own.stalledMilliseconds;
    this.milliseconds = milliseconds;
    if (before > 0 && milliseconds === 0) {
      host.report("info", "the disk works again", { milliseconds: before });
    } else if (before === 0 && milliseconds > 0) {
      const fields = { member: config.memberId.toString(16), milliseconds };
      host.report("warn", "the disk is stalled: a write has missed its deadline", fields);
    }
  }

  #handOver(successors: readonly NodeId[], now: number): void {
    const { host, consensus } = this.#parts;
    const { term } = consensus.leadership;
    if (this.#transfers.term !== term) this.#transfers = { term, count: 0, nextAt: now };
    const { count, nextAt } = this.#transfers;
    if (now < nextAt) return;
    const successor = successors[count % successors.length] as NodeId;
    const pause = doubledDelay(count, RETRY_ELECTIONS) * this.#own.electionMilliseconds;
    this.#transfers = { term, count: count + 1, nextAt: now + pause };
    const cause = this.#isHaltedLeader ? "its database is damaged" : "its disk is stalled";
    host.report("warn", `hands the leadership over, because ${cause}`, {
      to: BigInt(successor).toString(16),
    });
    consensus.with((raft) => raft.transferLeader(successor));
  }
}
