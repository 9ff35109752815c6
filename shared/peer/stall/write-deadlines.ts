/**
 * Times the writes of this member's log and database, and gives each a deadline.
 *
 * Time is counted in ticks, so that a paused process doesn't blame its disk.
 */
import type { Host } from "../host.ts";
import { electionMillisecondsOf, type PeerConfig, requestMillisecondsOf } from "../peer.ts";
import type { OwnDisk } from "./stall-rules.ts";

/** The deadlines in election timeouts. A commit of the database writes far more than one of the log. */
const DEADLINE_ELECTIONS = { log: 2, backend: 4 } as const;
/** A short election timeout makes no disk faster, so the deadlines assume at least this one. */
const ELECTION_MILLISECONDS_MIN = 500;
/** A write that takes this share of its deadline is slow. */
const SLOW_SHARE = 3 / 4;
/** Election timeouts for which a write that has ended still counts. */
const RECENT_ELECTIONS = 10;

/** Times the writes of one store. */
class WriteTimer {
  /** How long the current write has been in flight; 0 without one. */
  milliseconds = 0;
  readonly #deadline: number;
  #write: number | undefined;
  /** The duration of the write before; 0 once it is outdated. */
  #previousMilliseconds = 0;

  constructor(deadlineMilliseconds: number) {
    this.#deadline = deadlineMilliseconds;
  }

  get shareOfDeadline(): number {
    return this.milliseconds / this.#deadline;
  }

  get latestMilliseconds(): number {
    return Math.max(this.milliseconds, this.#previousMilliseconds);
  }

  ticked(write: number | undefined, tickMilliseconds: number, isPreviousOutdated: boolean): void {
    if (write !== this.#write) {
      if (this.#write !== undefined) this.#previousMilliseconds = this.milliseconds;
      this.milliseconds = 0;
      this.#write = write;
    } else if (write !== undefined) this.milliseconds += tickMilliseconds;
    else if (isPreviousOutdated) this.#previousMilliseconds = 0;
  }
}

export class WriteDeadlines implements OwnDisk {
  /** The election timeout that the deadlines assume. */
  readonly electionMilliseconds: number;
  readonly #host: Host;
  readonly #tickMilliseconds: number;
  readonly #requestMilliseconds: number;
  readonly #log: WriteTimer;
  readonly #backend: WriteTimer;
  #slowAt = -Infinity;
  #lastIndex = 0;
  #appendedAt = -Infinity;

  constructor(host: Host, config: PeerConfig) {
    this.#host = host;
    this.#tickMilliseconds = config.tickMilliseconds;
    this.#requestMilliseconds = requestMillisecondsOf(electionMillisecondsOf(config));
    const election = Math.max(electionMillisecondsOf(config), ELECTION_MILLISECONDS_MIN);
    this.electionMilliseconds = election;
    this.#log = new WriteTimer(DEADLINE_ELECTIONS.log * election);
    this.#backend = new WriteTimer(DEADLINE_ELECTIONS.backend * election);
  }

  /** The age of the oldest write in flight if one has missed its deadline, and otherwise 0. */
  get stalledMilliseconds(): number {
    if (!this.isLogStalled && !this.isDatabaseStalled) return 0;
    return Math.max(this.#log.milliseconds, this.#backend.milliseconds);
  }

  get isLogStalled(): boolean {
    return this.#log.shareOfDeadline >= 1;
  }

  get isDatabaseStalled(): boolean {
    return this.#backend.shareOfDeadline >= 1;
  }

  get blocksRequests(): boolean {
    // The database's writes are buffered, so they hold nothing up until the buffer is full.
    const backend = this.#host.backend.congested ? this.#backend.milliseconds : 0;
    return Math.max(this.#log.milliseconds, backend) >= this.#requestMilliseconds;
  }

  /** True if a request can finish in time, although it waits for the write in flight and for its own. */
  get keepsUp(): boolean {
    const longest = Math.max(this.#log.latestMilliseconds, this.#backend.latestMilliseconds);
    return 2 * longest < this.#requestMilliseconds;
  }

  /** True while a write is close to its deadline, or past it. */
  get isSlow(): boolean {
    return Math.max(this.#log.shareOfDeadline, this.#backend.shareOfDeadline) >= SLOW_SHARE;
  }

  get wasSlow(): boolean {
    return this.#host.now() - this.#slowAt < RECENT_ELECTIONS * this.electionMilliseconds;
  }

  get flushMilliseconds(): number {
    return this.#log.latestMilliseconds;
  }

  get commitMilliseconds(): number {
    return this.#backend.milliseconds;
  }

  ticked(now: number): void {
    const { log, backend } = this.#host;
    // A quick write begins and ends between two ticks, so that only the log's growth shows it.
    const hasGrown = log.lastIndex !== this.#lastIndex;
    this.#lastIndex = log.lastIndex;
    if (hasGrown) this.#appendedAt = now;
    const isIdle = now - this.#appendedAt >= RECENT_ELECTIONS * this.electionMilliseconds;
    this.#log.ticked(log.writeInFlight, this.#tickMilliseconds, hasGrown || isIdle);
    this.#backend.ticked(backend.writeInFlight, this.#tickMilliseconds, hasGrown || isIdle);
    if (this.isSlow) this.#slowAt = now;
  }
}
