/**
 * Joins a client's frames into messages, in their order. All frames of one microtask share a message. While the server
 * is silent, writes also wait for each other, much as under Nagle's algorithm.
 *
 * A message costs a voter several times as much as a further write in it. If a client kept sending single writes while
 * its server pauses, the server would need a multiple of that pause to read them, and renewals would wait behind them.
 * No window prevents that, because a window closes only once responses have got slower.
 *
 * The cancel of a call that has timed out is held even if the server is not silent. Each comes from its own timer, so
 * hundreds of them would otherwise leave as hundreds of messages, behind which the next calls would time out too.
 *
 * A page that is closing runs no more timers, and neither does a Worker's request that has ended. So they hold nothing.
 */
import type { Bytes } from "../base/bytes.ts";
import { isBrowser } from "../base/is-browser.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import { frameBytesMax } from "../base/link-limits.ts";
import type { Schedule } from "../base/time/timers.ts";
import {
  BATCH_HEAD_BYTES_MAX,
  HOLD_MILLISECONDS,
  SILENT_MILLISECONDS_MAX,
  SILENT_MILLISECONDS_MIN,
  UNANSWERED_MESSAGES_MIN,
} from "./link-tuning.ts";

/** When a frame may be held: never, while the server is silent, or always. */
export type Hold = "never" | "inSilence" | "always";

export class LinkOutbox {
  /** A handshake takes at least a round trip. That much silence is due to the distance. */
  handshakeMilliseconds = 0;
  readonly #send: (frames: readonly Bytes[]) => void;
  readonly #now: () => number;
  readonly #schedule: Schedule;
  readonly #frames: Bytes[] = [];
  #bytes = 0;
  /** Defined exactly while `#frames` are held. */
  #cancelHold: (() => void) | undefined;
  /** The messages that could have waited since the server's last message, and the time of the first. */
  #unanswered = 0;
  #unansweredSince = 0;

  constructor(send: (frames: readonly Bytes[]) => void, now: () => number, schedule: Schedule) {
    this.#send = send;
    this.#now = now;
    this.#schedule = schedule;
  }

  /** A frame that may not wait takes the held ones with it. */
  add(frame: Bytes, hold: Hold = "never"): void {
    // A message has the same size limit as a frame.
    if (this.#bytes + frame.length + BATCH_HEAD_BYTES_MAX > frameBytesMax) this.#flush();
    this.#bytes += frame.length;
    const isFirst = this.#frames.push(frame) === 1;
    // Earlier frames that are not held leave in this microtask, and take this one with them.
    if (!isFirst && !this.#cancelHold) return;
    const mayWait = hold === "always" || (hold === "inSilence" && this.#countUnanswered());
    if (mayWait && !isBrowser() && !isWorkerd()) {
      this.#cancelHold ??= this.#schedule(HOLD_MILLISECONDS, () => this.#flush());
    } else {
      queueMicrotask(() => this.#flush());
    }
  }

  /** Reports a message from the server. */
  received(): void {
    this.#unanswered = 0;
    this.release();
  }

  /** Sends the frames that are held, if any. */
  release(): void {
    if (this.#cancelHold) this.#flush();
  }

  #flush(): void {
    this.#cancelHold?.();
    this.#cancelHold = undefined;
    this.#bytes = 0;
    if (this.#frames.length > 0) this.#send(this.#frames.splice(0));
  }

  /** Counts a new message, and returns whether the server is silent. */
  #countUnanswered(): boolean {
    const now = this.#now();
    if (this.#unanswered === 0) this.#unansweredSince = now;
    this.#unanswered += 1;
    const usual = Math.min(
      SILENT_MILLISECONDS_MIN + this.handshakeMilliseconds,
      SILENT_MILLISECONDS_MAX,
    );
    return this.#unanswered > UNANSWERED_MESSAGES_MIN && now - this.#unansweredSince > usual;
  }
}
