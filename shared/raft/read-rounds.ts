/**
 * Batches the leader's linearizable reads into confirmation rounds (thesis section 6.4). A round
 * takes all waiting reads, and is confirmed once a quorum has responded to a heartbeat of this
 * round or a later one. A read never joins a round that has begun: a response to that round may
 * predate the read, and proves nothing about the time since.
 */
import { assert } from "../base/assert.ts";
import type { NodeId } from "./types.ts";

export interface PendingRead {
  /** Who asked: this node or a follower. */
  readonly from: NodeId;
  readonly context: number;
}

interface Round {
  readonly round: number;
  /** The highest index that any member may have committed when the round began. */
  readonly index: number;
  readonly reads: readonly PendingRead[];
  /** All of its reads came by `addFallback`. */
  readonly isFallback: boolean;
}

export class ReadRounds {
  readonly #pendingMax: number;
  #waiting: PendingRead[] = [];
  /** The number of waiting reads that came by `addFallback`. */
  #fallbacks = 0;
  #rounds: Round[] = [];
  #fallbackRounds = 0;
  #newest = 0;

  /** Reads beyond `pendingMax` unconfirmed ones are dropped. */
  constructor(pendingMax: number) {
    this.#pendingMax = pendingMax;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** The unconfirmed rounds that hold the waiting reads back. Fallbacks hold back only other fallbacks. */
  get roundsAhead(): number {
    const isFallback = this.#fallbacks === this.#waiting.length;
    return this.#rounds.length - (isFallback ? 0 : this.#fallbackRounds);
  }

  /** The number of the last round that began; 0 before the first one. */
  get newest(): number {
    return this.#newest;
  }

  /** The number of unconfirmed reads. */
  get #pending(): number {
    return this.#rounds.reduce((sum, { reads }) => sum + reads.length, this.#waiting.length);
  }

  add(read: PendingRead): void {
    if (this.#pending < this.#pendingMax) this.#waiting.push(read);
  }

  /** Adds a read that will probably end without its round (`early-commits.ts`). */
  addFallback(read: PendingRead): void {
    if (this.#pending >= this.#pendingMax) return;
    this.#waiting.push(read);
    this.#fallbacks += 1;
  }

  /** Adds an internal read, regardless of the limit. */
  addFirst(read: PendingRead): void {
    this.#waiting.unshift(read);
  }

  /** Begins a round for all reads that wait; the heartbeats that name it go out after this. */
  begin(index: number): number {
    assert(this.#waiting.length > 0, "a round for no read");
    this.#newest += 1;
    const isFallback = this.#fallbacks === this.#waiting.length;
    this.#rounds.push({ round: this.#newest, index, reads: this.#waiting, isFallback });
    if (isFallback) this.#fallbackRounds += 1;
    this.#fallbacks = 0;
    this.#waiting = [];
    return this.#newest;
  }

  /** Returns the newest round in flight whose index is at most `commit`, or 0. */
  newestCoveredBy(commit: number): number {
    return this.#rounds.findLast(({ index }) => index <= commit)?.round ?? 0;
  }

  /** The rounds up to this one are confirmed: calls `respond` for each of their reads. */
  confirm(round: number, respond: (read: PendingRead, index: number) => void): void {
    assert(round <= this.#newest, "round {} confirmed, {} begun", round, this.#newest);
    let done = 0;
    for (const each of this.#rounds) {
      if (each.round > round) break;
      done += 1;
      if (each.isFallback) this.#fallbackRounds -= 1;
      for (const read of each.reads) respond(read, each.index);
    }
    this.#rounds.splice(0, done);
  }

  /** Drops everything: this node no longer leads, or leads again. */
  reset(): void {
    this.#waiting = [];
    this.#fallbacks = 0;
    this.#rounds = [];
    this.#fallbackRounds = 0;
  }
}
