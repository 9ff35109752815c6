/** Estimates a connection's round trip from its pings. It follows a longer route, and ignores delays by load. */

/** The estimate is the fastest of this many pings, so that a pause of either member doesn't raise it. */
const PINGS_KEPT = 3;

export class RoundTripEstimate {
  /** Undefined until a ping has returned. */
  milliseconds: number | undefined;
  #pings: readonly number[] = [];

  /** A ping during which this process was mostly busy may have been queued, so it can't raise the estimate. */
  add(ping: { readonly milliseconds: number; readonly idleMilliseconds: number }): void {
    const wasBusy = ping.idleMilliseconds < ping.milliseconds / 2;
    if (wasBusy && ping.milliseconds > (this.milliseconds ?? Infinity)) return;
    this.#pings = [...this.#pings, ping.milliseconds].slice(-PINGS_KEPT);
    this.milliseconds = Math.min(...this.#pings);
  }
}
