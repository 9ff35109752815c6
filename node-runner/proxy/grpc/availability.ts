/**
 * Tracks whether the store is available. A failed call or a broken watch only raises a suspicion,
 * which a probe settles. Probes repeat until one succeeds. Without a suspicion there are none, so an
 * idle store sleeps.
 */
import type { RpcError } from "../../../shared/api/errors.ts";
import { pause } from "../../../shared/base/time/timers.ts";

/** The pause between probes. One that the edge refuses ends at once, and is a billed request. */
const PROBE_INTERVAL_MILLISECONDS = 1000;

/** Resolves to the reason why the store is unavailable, or to undefined. It never rejects. */
type Probe = () => Promise<RpcError | undefined>;

export class Availability {
  /** Called when an outage begins, with its reason, and with undefined when it ends. */
  readonly listeners = new Set<(problem: RpcError | undefined) => void>();
  /** The outages so far. */
  outages = 0;
  readonly #probe: Probe;
  /** The probe in flight, which all checks share. */
  #probing: Promise<RpcError | undefined> | undefined;
  /** When the outage's first probe began; undefined without an outage. */
  #outageSince: number | undefined;
  #isRepeatPending = false;
  #isStopped = false;

  constructor(probe: Probe) {
    this.#probe = probe;
  }

  get isAvailable(): boolean {
    return this.#outageSince === undefined;
  }

  /** The length of the current outage, or 0. */
  get outageMilliseconds(): number {
    return this.#outageSince === undefined ? 0 : performance.now() - this.#outageSince;
  }

  /** Probes the store, and resolves as a `Probe` does. */
  check(): Promise<RpcError | undefined> {
    this.#probing ??= this.#probeOnce();
    return this.#probing;
  }

  suspect(): void {
    if (this.#outageSince === undefined && !this.#isStopped) void this.check();
  }

  stop(): void {
    this.#isStopped = true;
    this.listeners.clear();
  }

  async #probeOnce(): Promise<RpcError | undefined> {
    const startedAt = performance.now();
    const problem = await this.#probe();
    this.#probing = undefined;
    const wasAvailable = this.#outageSince === undefined;
    const isAvailable = problem === undefined;
    if (isAvailable !== wasAvailable) {
      this.#outageSince = isAvailable ? undefined : startedAt;
      if (!isAvailable) this.outages += 1;
      for (const listener of this.listeners) listener(problem);
    }
    if (!isAvailable) void this.#repeat();
    return problem;
  }

  async #repeat(): Promise<void> {
    if (this.#isRepeatPending) return;
    this.#isRepeatPending = true;
    await pause(PROBE_INTERVAL_MILLISECONDS, undefined);
    this.#isRepeatPending = false;
    if (!this.#isStopped) void this.check();
  }
}
