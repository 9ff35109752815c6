/**
 * Admission control for clients' long reads. Reads in progress share the member's time equally. If more arrive than
 * it can finish, all of them get slower together, until none ends before its timeout. So once their latency climbs,
 * only a window of them continues (`delay-window.ts`), and the others wait (`admission-queue.ts`).
 *
 * A read comes here only after its first portion has shown that it is long. So gets and short ranges never wait.
 */
import { AdmissionQueue, type Queued } from "../../../base/admission-queue.ts";
import { DelayWindow } from "../../../base/delay-window.ts";

/** A read gives up its place after this many steps, or a few huge reads would keep all others waiting. */
const STEPS_MAX = 64;

export interface LongRead extends Queued {
  /** One of these is called, unless the read has ended before. Neither may call the window synchronously. */
  admitted(): void;
  refused(pushbackMilliseconds: number): void;
}

export class ReadWindow {
  readonly #limit = new DelayWindow();
  readonly #running = new Map<LongRead, { readonly startedAt: number; steps: number }>();
  readonly #queue = new AdmissionQueue<LongRead>(this.#running);

  add(read: LongRead): void {
    this.#limit.arrived(read.expiresAt - read.queuedAt);
    this.#queue.add(read);
    this.#admit(read.queuedAt);
  }

  stepped(read: LongRead, now: number): void {
    const place = this.#running.get(read);
    if (place === undefined) return;
    place.steps += 1;
    if (place.steps === STEPS_MAX) this.ended(read, true, now);
  }

  /** Refuses a read that still waits, because its caller has gone. */
  cancelled(read: LongRead, now: number): void {
    if (!this.#queue.delete(read)) return;
    // A caller that has waited for its whole timeout makes the queue shed.
    this.#queue.expires(read, now);
    read.refused(this.#queue.pushback(now));
  }

  ended(read: LongRead, hasSucceeded: boolean, now: number): void {
    const place = this.#running.get(read);
    if (place === undefined) return;
    this.#running.delete(read);
    // A long read waits for nothing but the member's time.
    if (hasSucceeded) this.#limit.responded(place.startedAt, now, Infinity);
    else this.#limit.failed(place.startedAt, this.#running.size, now);
    this.#admit(now);
    // Reads come in no convoys here, so an empty window needs no time to show that a peak is over.
    if (this.#running.size === 0) this.#limit.idle(Infinity);
  }

  #admit(now: number): void {
    const queue = this.#queue;
    if (this.#limit.isDue(now)) {
      const hasQueue = queue.load > this.#limit.size;
      this.#limit.adjust(this.#running.size, hasQueue, now);
    }
    queue.reserveMilliseconds = this.#limit.finishMilliseconds;
    while (queue.size > 0 && this.#running.size < this.#limit.size) {
      const read = queue.shift() as LongRead;
      if (queue.expires(read, now)) {
        read.refused(queue.pushback(now));
      } else {
        this.#running.set(read, { startedAt: now, steps: 0 });
        read.admitted();
      }
    }
  }
}
