/**
 * Clients' writes that wait for room in the member's window (`proposal-window.ts`). None has reached Raft, so a
 * refusal or a cancellation here is certain to leave no effect. `admission-queue.ts` says how long a write may wait.
 *
 * Releases and an operator's commands wait only for the writes of their own connection. The member's own proposals
 * never wait, and renewals, reads and Raft's messages are no proposals.
 */
import { AdmissionQueue, type Queued } from "../../base/admission-queue.ts";
import { FINISH_FACTOR } from "../../base/admission-tuning.ts";
import { isWithinShare, Tally } from "../../base/fair-share.ts";
import type { Command } from "../../wire/command.ts";
import { isRelease } from "../../wire/is-release.ts";
import type { PeerCounts } from "../peer.ts";

/** A small write holds about 2 KB while it waits. `Budgets.proposalBytes` bounds the large ones. */
const WRITES_MAX = 65_536;
/** The releases in flight that have passed the queue. The bound keeps a flood of deletes out of the log. */
const RELEASES_MAX = 64;

export interface QueuedWrite extends Queued {
  readonly connection: object | undefined;
}

interface TimedWrite {
  readonly write: QueuedWrite;
  /** When it left the queue, and the queue's size and refusals at that time. */
  readonly since: number;
  readonly size: number;
  readonly refusedCount: number;
  hasEnded: boolean;
}

export type WriteQueueCounts = Pick<
  PeerCounts,
  "writesQueued" | "writesRefused" | "writeQueueMilliseconds"
>;

export class WriteQueue<Write extends QueuedWrite> {
  readonly #queue = new AdmissionQueue<Write>();
  readonly #byConnection = new Tally<QueuedWrite["connection"]>();
  readonly #byFlow = new Tally<Queued["flow"]>();
  readonly #passed = new Set<Write>();
  #waitedMilliseconds = 0;
  #refusedCount = 0;
  /** One write at a time is timed from the queue to its end. Under a saturated leader, that takes seconds. */
  #timed: TimedWrite | undefined;
  #tookMilliseconds = 0;

  get size(): number {
    return this.#queue.size;
  }

  /** How long the last write to leave has waited; 0 while the queue is empty. */
  get waited(): number {
    return this.size > 0 ? this.#waitedMilliseconds : 0;
  }

  get counts(): WriteQueueCounts {
    return {
      writesQueued: this.size,
      writeQueueMilliseconds: this.waited,
      writesRefused: this.#refusedCount,
    };
  }

  /** Whether a client's command may pass the queue. If so, its write must be given to `pass`. */
  mayPass(command: Command, connection: QueuedWrite["connection"]): boolean {
    // A link's writes are proposed in the order of their frames.
    if (this.#byConnection.of(connection) > 0) return false;
    const hasRoomForRelease = this.#passed.size < RELEASES_MAX;
    switch (command.kind) {
      case "leaseRevoke":
        return hasRoomForRelease;
      case "deleteRange":
      case "txn":
        return hasRoomForRelease && isRelease(command);
      case "put":
      case "leaseGrant":
        return false;
      default:
        return true;
    }
  }

  /** Returns true, and counts a refusal, if a new write of this flow is not worth queueing. */
  refuses(flow: Queued["flow"]): boolean {
    if (isWithinShare(this.#byFlow.of(flow), { total: this.size, max: WRITES_MAX })) return false;
    this.#refusedCount += 1;
    return true;
  }

  pass(write: Write): void {
    this.#passed.add(write);
  }

  has(write: Write): boolean {
    return this.#queue.has(write);
  }

  add(write: Write): void {
    if (this.size === 0) {
      this.#waitedMilliseconds = 0;
      if (this.#timed?.hasEnded !== false) this.#forgetTimes();
    }
    this.#queue.add(write);
    this.#count(write, 1);
  }

  /** Forgets a write that has ended. */
  delete(write: Write): void {
    if (this.#timed?.write === write) this.#timed.hasEnded = true;
    if (this.#passed.size > 0) this.#passed.delete(write);
    if (this.#queue.delete(write)) this.#count(write, -1);
  }

  shift(now: number): Write | undefined {
    const write = this.#queue.shift();
    if (write === undefined) return undefined;
    this.#count(write, -1);
    this.#waitedMilliseconds = now - write.queuedAt;
    return write;
  }

  /** Returns true, and counts a refusal, if the write has waited too long. */
  expires(write: Write, now: number): boolean {
    if (this.#timed?.hasEnded === true) this.#updateMargin(this.#timed, now);
    if (!this.#queue.expires(write, now)) {
      if (this.#timed === undefined && !this.has(write)) {
        const refusedCount = this.#refusedCount;
        this.#timed = { write, since: now, size: this.size, refusedCount, hasEnded: false };
      }
      return false;
    }
    this.#waitedMilliseconds = now - write.queuedAt;
    this.#refusedCount += 1;
    return true;
  }

  pushback(now: number): number {
    return this.#queue.pushback(now);
  }

  #count({ connection, flow }: Write, change: number): void {
    this.#byConnection.add(connection, change);
    this.#byFlow.add(flow, change);
  }

  #updateMargin({ since, size, refusedCount }: TimedWrite, now: number): void {
    // An election or a pause delays only one timed write, so the shorter of two times counts.
    const milliseconds = Math.min(this.#tookMilliseconds, now - since);
    // A queue that shrinks without refusals holds a burst. A reserve would refuse its end, and make room for nobody.
    const isDraining = this.size < size && this.#refusedCount === refusedCount;
    this.#queue.finishMilliseconds = milliseconds;
    this.#queue.reserveMilliseconds = isDraining ? 0 : FINISH_FACTOR * milliseconds;
    this.#tookMilliseconds = now - since;
    this.#timed = undefined;
  }

  #forgetTimes(): void {
    this.#queue.finishMilliseconds = 0;
    this.#queue.reserveMilliseconds = 0;
    this.#tookMilliseconds = 0;
    this.#timed = undefined;
  }
}
