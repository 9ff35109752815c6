/**
 * Congestion control for the dials of one isolate to one store. A member works on all its TLS handshakes at once.
 * If it has too many, each of them times out and is repeated, and no client ever connects again.
 *
 * So only a window of dials is in flight. As in TCP Vegas, delay is the signal: the window shrinks by one for each
 * dial that has queued, and grows by one for each that hasn't. So for a member that is only far, it doubles with each
 * round of dials while sockets wait. Each burst starts with the initial window.
 *
 * A request may be canceled at any moment, so its place in the window also expires.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { isRecent } from "./is-recent.ts";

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
/** The place of a canceled request must expire well within the default timeout of the calls that wait. */
const PLACE_MILLISECONDS = 2 * LIMITS.clientConnectMilliseconds;
/** The sockets of a long queue ask for a place more often than this. */
const QUEUE_MILLISECONDS = 1000;
/** A burst is over when no dial has ended for this long. */
const BURST_MILLISECONDS = 10_000;

/** A socket keeps its place while it tries one member after another. */
export interface Place {
  dialedAt: number;
}

function hasQueued(milliseconds: number, fastest: number): boolean {
  const excused = Math.min(ROUND_TRIPS_MAX * fastest, EXCUSED_MILLISECONDS_MAX);
  return milliseconds > Math.max(excused, fastest + QUEUED_MILLISECONDS);
}

export class DialWindow {
  #size = WINDOW.initial;
  #resizedAt = -Infinity;
  /** The places are in the order of their last dials. */
  readonly #places = new Set<Place>();
  #refusedAt = -Infinity;
  readonly #fastest = new Map<string, { readonly milliseconds: number; readonly at: number }>();

  /** Whether sockets wait for a place. */
  get hasQueue(): boolean {
    return isRecent(this.#refusedAt, QUEUE_MILLISECONDS);
  }

  /** Returns undefined if the window is full. */
  enter(): Place | undefined {
    for (const place of this.#places) {
      if (isRecent(place.dialedAt, PLACE_MILLISECONDS)) break;
      this.#places.delete(place);
    }
    if (!isRecent(this.#resizedAt, BURST_MILLISECONDS)) this.#size = WINDOW.initial;
    if (this.#places.size >= this.#size) {
      this.#refusedAt = Date.now();
      return undefined;
    }
    const place = { dialedAt: Date.now() };
    this.#places.add(place);
    return place;
  }

  leave(place: Place): void {
    this.#places.delete(place);
  }

  /** Runs a dial, and adjusts the window by its duration. */
  async timed(place: Place, memberName: string, dial: () => Promise<void>): Promise<void> {
    place.dialedAt = Date.now();
    if (this.#places.delete(place)) this.#places.add(place);
    try {
      await dial();
    } catch (error) {
      // A prompt refusal says nothing about a queue.
      if (!isRecent(place.dialedAt, QUEUED_MILLISECONDS)) this.#resize(-1);
      throw error;
    }
    const milliseconds = Date.now() - place.dialedAt;
    const fastest = this.#record(memberName, milliseconds);
    this.#resize(hasQueued(milliseconds, fastest) ? -1 : 1);
  }

  /** Records a dial's duration, and returns that of the member's fastest recent dial. */
  #record(memberName: string, milliseconds: number): number {
    for (const [name, { at }] of this.#fastest) {
      if (!isRecent(at, FASTEST_KEPT_MILLISECONDS)) this.#fastest.delete(name);
    }
    const fastest = this.#fastest.get(memberName)?.milliseconds ?? Infinity;
    if (milliseconds > fastest) return fastest;
    this.#fastest.set(memberName, { milliseconds, at: Date.now() });
    return milliseconds;
  }

  #resize(change: number): void {
    // While no socket waits, fast dials don't show that a member could take more of them.
    const max = this.hasQueue ? WINDOW.max : WINDOW.initial;
    this.#size = Math.min(max, Math.max(WINDOW.min, this.#size + change));
    this.#resizedAt = Date.now();
  }
}
