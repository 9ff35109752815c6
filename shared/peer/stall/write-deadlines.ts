/**
 * Gives each disk write a deadline, and has a leader that misses one hand over.
 *
 * If all disks are slow, a hand-over helps nobody. Two rules keep the leadership from going round in
 * circles. The leader hands over only if a majority of the others has stored what it waits for. And a
 * member whose own disk was slow lately declines.
 *
 * Time is counted in ticks, so that a paused process doesn't blame its disk.
 */
import type { NodeId } from "../../raft/types.ts";
import { mayRespond } from "../consensus/shutdown-transfer.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { PeerConfig } from "../peer.ts";
import type { RpcError } from "../../api/errors.ts";
import type { Consensus } from "../consensus/consensus.ts";
import type { Host } from "../host.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { doubledDelay } from "../../base/time/backoff.ts";

/** The deadlines in election timeouts. A commit of the database writes far more than one of the log. */
const DEADLINE_ELECTIONS = { log: 2, backend: 4 } as const;
/** A short election timeout makes no disk faster, so the deadlines assume at least this one. */
const ELECTION_MILLISECONDS_MIN = 500;
/** A write that takes this share of its deadline is slow. */
const SLOW_SHARE = 3 / 4;
/** Election timeouts for which a member declines the leadership after a slow write. */
const DECLINE_ELECTIONS = 10;
/** A transfer that fails holds writes back for an election timeout, so the pause after each doubles. */
const RETRY_ELECTIONS = { first: 2, max: 32 } as const;

export interface StallParts {
  readonly host: Host;
  readonly config: PeerConfig;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  /** Ends the clients' watch streams, so that they open them at another member. */
  endStreams(error: RpcError): void;
}

/** Times the writes of one store. */
class WriteTimer {
  /** How long the current write has been in flight; 0 without one. */
  milliseconds = 0;
  readonly #deadline: number;
  #write: number | undefined;

  constructor(deadlineMilliseconds: number) {
    this.#deadline = deadlineMilliseconds;
  }

  get shareOfDeadline(): number {
    return this.milliseconds / this.#deadline;
  }

  ticked(write: number | undefined, tickMilliseconds: number): void {
    const isSame = write !== undefined && write === this.#write;
    this.milliseconds = isSame ? this.milliseconds + tickMilliseconds : 0;
    this.#write = write;
  }
}

export class WriteDeadlines {
  readonly #parts: StallParts;
  readonly #electionMilliseconds: number;
  readonly #log: WriteTimer;
  readonly #backend: WriteTimer;
  /** Raft's last index when the log's current write was first seen. */
  #awaitedIndex = 0;
  #slowAt = -Infinity;
  /** The transfers that this member has tried as the leader of `term`. */
  #transfers = { term: 0, count: 0, nextAt: -Infinity };

  constructor(parts: StallParts) {
    this.#parts = parts;
    const election = Math.max(electionMillisecondsOf(parts.config), ELECTION_MILLISECONDS_MIN);
    this.#electionMilliseconds = election;
    this.#log = new WriteTimer(DEADLINE_ELECTIONS.log * election);
    this.#backend = new WriteTimer(DEADLINE_ELECTIONS.backend * election);
  }

  /** The age of the oldest write in flight if one has missed its deadline, and otherwise 0. */
  get stalledMilliseconds(): number {
    if (this.#shareOfDeadline < 1) return 0;
    return Math.max(this.#log.milliseconds, this.#backend.milliseconds);
  }

  /** True if the disk has held requests up for longer than they wait. */
  get blocksRequests(): boolean {
    const { host, consensus } = this.#parts;
    // The database's writes are buffered, so they hold nothing up until the buffer is full.
    const backend = host.backend.congested ? this.#backend.milliseconds : 0;
    return Math.max(this.#log.milliseconds, backend) >= consensus.requestMilliseconds;
  }

  get declinesLeadership(): boolean {
    return this.#parts.host.now() - this.#slowAt < DECLINE_ELECTIONS * this.#electionMilliseconds;
  }

  ticked(now: number): void {
    const { host, config, consensus } = this.#parts;
    this.#log.ticked(host.log.writeInFlight, config.tickMilliseconds);
    this.#backend.ticked(host.backend.writeInFlight, config.tickMilliseconds);
    if (this.#log.milliseconds === 0) this.#awaitedIndex = consensus.raft.lastIndex;
    if (this.#shareOfDeadline >= SLOW_SHARE) this.#slowAt = now;
    if (this.#shareOfDeadline >= 1 && consensus.leadership.leads) this.#handOver(now);
  }

  get #shareOfDeadline(): number {
    return Math.max(this.#log.shareOfDeadline, this.#backend.shareOfDeadline);
  }

  #handOver(now: number): void {
    const { host, consensus } = this.#parts;
    const { term } = consensus.leadership;
    if (this.#transfers.term !== term) this.#transfers = { term, count: 0, nextAt: now };
    const { count, nextAt } = this.#transfers;
    const successors = now < nextAt ? [] : this.#successors();
    if (successors.length === 0) return;
    const successor = successors[count % successors.length] as NodeId;
    const elections = doubledDelay(count, RETRY_ELECTIONS);
    this.#transfers = {
      term,
      count: count + 1,
      nextAt: now + elections * this.#electionMilliseconds,
    };
    host.report("warn", "hands the leadership over, because its disk is stalled", {
      to: BigInt(successor).toString(16),
    });
    consensus.with((raft) => raft.transferLeader(successor));
  }

  /** Returns none unless they can elect one of them, since this member can't store a vote. */
  #successors(): readonly NodeId[] {
    const { host, consensus } = this.#parts;
    const { id: self, commit, membership, progress } = consensus.raft.status();
    const index = this.#log.shareOfDeadline >= 1 ? this.#awaitedIndex : commit;
    const hasStored = (id: NodeId): boolean => (progress.get(id)?.match ?? 0) >= index;
    const others = membership.voters.filter((id) => id !== self && mayRespond(host, id));
    const able = others.filter(hasStored);
    return able.length > membership.voters.length / 2 ? able : [];
  }
}
