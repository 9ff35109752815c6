/**
 * What the clients of one list of endpoints have learnt about it: its cluster, and the endpoint that they have
 * failed over to. A client that is made for one request would otherwise wait for a silent endpoint each time.
 * It is plain data, which any Worker request may use.
 */
import { Census } from "./census.ts";
import { FAILBACK_MILLISECONDS, SILENCE_MILLISECONDS } from "./call-tuning.ts";

export class RingMemory {
  readonly census: Census;
  readonly #now: () => number;
  #position = 0;
  /** A client has left `#position`. The others follow only to an endpoint that responds, as the next may be worse. */
  #isSuspect = false;
  #failbackAt = 0;
  /** When `#position` counts as silent for the new clients that wait for it. They may give up before a failover. */
  #silentAt = Infinity;

  constructor(names: readonly string[], now: () => number, clusterId?: bigint) {
    this.census = new Census(names, now, clusterId);
    this.#now = now;
  }

  /** Returns the position in the list at which a client makes its first attempt. */
  start(): number {
    const now = this.#now();
    if (now < Math.min(this.#failbackAt, this.#silentAt)) {
      this.#silentAt = Math.min(this.#silentAt, now + SILENCE_MILLISECONDS);
      return this.#position;
    }
    this.#failbackAt = now + FAILBACK_MILLISECONDS;
    this.#silentAt = Infinity;
    return 0;
  }

  /** A client that leaves an endpoint which the others have left already doesn't move them. */
  left(position: number): void {
    if (position === this.#position) this.#isSuspect = true;
  }

  responded(position: number): void {
    if (position > this.#position) {
      if (!this.#isSuspect) return;
      this.#failbackAt = this.#now() + FAILBACK_MILLISECONDS;
    }
    this.#position = position;
    this.#isSuspect = false;
    this.#silentAt = Infinity;
  }
}
