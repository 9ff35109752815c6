/** Estimates a connection's round trip from its pings. It follows a longer route, and ignores delays by load. */

/** The estimate is the fastest of this many pings, so that a busy phase of the other member doesn't raise it. */
export const PINGS_KEPT = 30;
/** A connection's first pings are often slow, because one of its members is starting or catching up. */
const PINGS_MIN = 3;

export class RoundTripEstimate {
  /** Undefined until `PINGS_MIN` pings have returned. */
  milliseconds: number | undefined;
  #pings: readonly number[] = [];

  /** A ping during which this process was mostly busy may have been queued, so it can't raise the estimate. */
  add(ping: { readonly milliseconds: number; readonly idleMilliseconds: number }): void {
    const wasBusy = ping.idleMilliseconds < ping.milliseconds / 2;
    if (wasBusy && ping.milliseconds > (this.milliseconds ?? Infinity)) return;
    this.#pings = [...this.#pings, ping.milliseconds].slice(-PINGS_KEPT);
    if (this.#pings.length >= PINGS_MIN) this.milliseconds = Math.min(...this.#pings);
  }
}
