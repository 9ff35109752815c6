/**
 * Congestion control for the dials of one isolate to one store. A member works on all its TLS handshakes at once.
 * If it has too many, each of them times out and is repeated, and no client ever connects again.
 *
 * So only a window of dials is in flight. As in TCP Vegas, delay is the signal: the window shrinks by one for each
 * dial that has queued, and grows by one for each that hasn't. So for a member that is only far, it doubles with each
 * round of dials while sockets wait. Each burst starts with the initial window.
 *
 * As in BBR, a delay that remains at the minimum window becomes the member's new baseline. If the member is only short
 * of CPU time, its dials then settle near a second.
 *
 * The other sockets wait in the order of their arrival, and tenants take turns. A client before 0.6.0 adds a spare
 * socket every few seconds and closes it after two, so in a long queue only its first socket is ever dialled.
 *
 * A request may be canceled at any moment, so its place in the queue or the window expires unless it is renewed.
 */
import { AdmissionQueue, type Queued } from "../../../shared/base/admission-queue.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { isRecent } from "../../../shared/base/time/is-recent.ts";
import { runtimeTimer } from "../../../shared/base/time/timers.ts";
import { mayWakeOtherRequests } from "../../../shared/transport/call-admission.ts";

/** At a round trip of 100 ms, the initial window opens 200 sockets a second. */
const WINDOW = { min: 8, initial: 64, max: 1024 };
/** A dial has queued only if it took this much longer than the fastest recent one to its member. */
const QUEUED_MILLISECONDS = 300;
/** The fastest dial may have reused a connection and taken one round trip. A new one takes up to this many. */
const ROUND_TRIPS_MAX = 4;
/** The fastest dial may also have queued itself, so those round trips excuse only half of a dial's timeout. */
const EXCUSED_MILLISECONDS_MAX = LIMITS.clientConnectMilliseconds / 2;
/** The route to a member may get longer, so its fastest dial counts only for this time. */
const FASTEST_KEPT_MILLISECONDS = 60_000;
/** The first round at the minimum window may still be behind the larger one, so only the second sets a baseline. */
const DRAIN_ROUNDS = 1.5;
/** The slot of a canceled request must expire well within the default timeout of the calls that wait. */
const SLOT_MILLISECONDS = 2 * LIMITS.clientConnectMilliseconds;
const RENEW_MILLISECONDS = SLOT_MILLISECONDS / 2;
/** A socket reports its wait whenever that has grown by this factor, which is less than its client allows. */
const REPORT_FACTOR = 2.5;
/** Where one request can't wake another, a socket looks for its slot this often. */
const POLL_MILLISECONDS = 250;
/** A burst is over when no dial has ended for this long. */
const BURST_MILLISECONDS = 10_000;

/** A socket keeps its slot while it tries one member after another. */
export interface DialSlot {
  renewedAt: number;
}

/** A socket that waits for a slot. */
export class QueuedDial implements Queued {
  readonly flow: Queued["flow"];
  readonly queuedAt = Date.now();
  readonly expiresAt = this.queuedAt + LIMITS.clientHandshakeMilliseconds;
  /** It is set when the socket leaves the queue for the window. */
  slot: DialSlot | undefined;
  /** When its request last ran. */
  renewedAt = this.queuedAt;
  hasLeft = false;
  wake = (): void => undefined;

  constructor(flow: Queued["flow"]) {
    this.flow = flow;
  }

  get isWaiting(): boolean {
    return this.slot === undefined && !this.hasLeft;
  }
}

function hasQueued(milliseconds: number, fastest: number): boolean {
  const excused = Math.min(ROUND_TRIPS_MAX * fastest, EXCUSED_MILLISECONDS_MAX);
  return milliseconds > Math.max(excused, fastest + QUEUED_MILLISECONDS);
}

export class DialWindow {
  #size = WINDOW.initial;
  #resizedAt = -Infinity;
  /** When the window was last resized from above its minimum. */
  #wideAt = -Infinity;
  /** The slots are in the order of their admissions and renewals. */
  readonly #slots = new Set<DialSlot>();
  readonly #queue = new AdmissionQueue<QueuedDial>();
  readonly #fastest = new Map<string, { readonly milliseconds: number; readonly at: number }>();

  /** Whether sockets wait for a slot. */
  get hasQueue(): boolean {
    this.#admit();
    return this.#queue.size > 0;
  }

  /** Whether so many sockets dial at once that they may be what slows each other. */
  get isCrowded(): boolean {
    return this.#slots.size >= WINDOW.min;
  }

  /** Returns the socket's slot, or undefined if it must `wait`. Either way, it must `leave`. */
  enter(dial: QueuedDial): DialSlot | undefined {
    const hasRested = !isRecent(this.#resizedAt, BURST_MILLISECONDS, Date.now());
    const isNewBurst = !this.hasQueue && hasRested;
    if (isNewBurst) this.#size = WINDOW.initial;
    this.#queue.add(dial);
    this.#admit();
    return dial.slot;
  }

  /** Resolves to undefined if the socket leaves first, or once its client must have given up. */
  async wait(dial: QueuedDial, report: () => void): Promise<DialSlot | undefined> {
    const mayWake = mayWakeOtherRequests();
    const waitMax = dial.expiresAt - dial.queuedAt;
    let reportAt: number = LIMITS.handshakeProgressMilliseconds;
    let waited = 0;
    while (dial.isWaiting && waited < waitMax) {
      if (waited >= reportAt) {
        report();
        reportAt *= REPORT_FACTOR;
      }
      const dueAt = Math.min(reportAt, waitMax, waited + RENEW_MILLISECONDS);
      const delay = mayWake ? dueAt - waited : POLL_MILLISECONDS;
      let cancelTimer = (): void => undefined;
      await new Promise<void>((resolve) => {
        cancelTimer = runtimeTimer(delay, resolve);
        if (mayWake) dial.wake = resolve;
      });
      // In a Worker, only the request that has set a timer can cancel it.
      cancelTimer();
      waited += delay;
      dial.renewedAt = Date.now();
      // If the isolate has stalled, the request may have passed for a canceled one.
      if (dial.isWaiting && !this.#queue.has(dial)) this.#queue.add(dial);
      this.#admit();
    }
    return dial.slot;
  }

  leave(dial: QueuedDial): void {
    dial.hasLeft = true;
    if (this.#queue.delete(dial)) dial.wake();
    if (dial.slot !== undefined && this.#slots.delete(dial.slot)) this.#admit();
  }

  /** Keeps a slot from expiring, because its dial is still in flight. */
  renew(slot: DialSlot): void {
    slot.renewedAt = Date.now();
    if (this.#slots.delete(slot)) this.#slots.add(slot);
  }

  /** Afterwards, the window is full or the queue is empty. */
  #admit(): void {
    for (const slot of this.#slots) {
      if (isRecent(slot.renewedAt, SLOT_MILLISECONDS, Date.now())) break;
      this.#slots.delete(slot);
      this.#resize(-1);
    }
    while (this.#queue.size > 0 && this.#slots.size < this.#size) {
      const dial = this.#queue.shift() as QueuedDial;
      const { renewedAt } = dial;
      // A canceled request never leaves the queue by itself.
      if (!isRecent(renewedAt, SLOT_MILLISECONDS, Date.now())) continue;
      dial.slot = { renewedAt };
      this.#slots.add(dial.slot);
      dial.wake();
    }
  }

  dialAccepted(memberName: string, milliseconds: number): void {
    if (this.#isBaseline(milliseconds)) this.#fastest.delete(memberName);
    const fastest = this.#record(memberName, milliseconds);
    this.#resize(hasQueued(milliseconds, fastest) ? -1 : 1);
  }

  dialFailed(milliseconds: number): void {
    // A prompt refusal says nothing about a queue.
    if (milliseconds >= QUEUED_MILLISECONDS) this.#resize(-1);
  }

  /** Whether a dial took this long although the window has drained all that it can. */
  #isBaseline(milliseconds: number): boolean {
    // Beyond a lone dial's timeout, the minimum windows of many isolates may be the cause.
    if (milliseconds >= LIMITS.clientConnectMilliseconds) return false;
    return (
      this.#size === WINDOW.min && !isRecent(this.#wideAt, DRAIN_ROUNDS * milliseconds, Date.now())
    );
  }

  /** Records a dial's duration, and returns that of the member's fastest recent dial. */
  #record(memberName: string, milliseconds: number): number {
    for (const [name, { at }] of this.#fastest) {
      if (!isRecent(at, FASTEST_KEPT_MILLISECONDS, Date.now())) this.#fastest.delete(name);
    }
    const fastest = this.#fastest.get(memberName)?.milliseconds ?? Infinity;
    if (milliseconds > fastest) return fastest;
    this.#fastest.set(memberName, { milliseconds, at: Date.now() });
    return milliseconds;
  }

  #resize(change: number): void {
    if (this.#size > WINDOW.min) this.#wideAt = Date.now();
    // While no socket waits, fast dials don't show that a member could take more of them.
    const max = this.#queue.size > 0 ? WINDOW.max : WINDOW.initial;
    this.#size = Math.min(max, Math.max(WINDOW.min, this.#size + change));
    this.#resizedAt = Date.now();
  }
}
