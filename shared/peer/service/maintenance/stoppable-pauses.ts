/**
 * Pauses that all end when their member stops. An `AbortSignal` can't do this job: a test may start a member in one
 * Worker request and stop it in another, and an older workerd lets only the request that made a signal use it.
 */
import type { Host } from "../../host.ts";

export class StoppablePauses {
  readonly #host: Pick<Host, "schedule">;
  /** The functions that end the current pauses. */
  readonly #ends = new Set<() => void>();
  #isStopped = false;

  constructor(host: Pick<Host, "schedule">) {
    this.#host = host;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Resolves after this time, or as soon as the member has stopped. */
  pause(milliseconds: number): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        this.#ends.delete(end);
        resolve();
      };
      const cancel = this.#host.schedule(milliseconds, end);
      this.#ends.add(end);
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const end of this.#ends) end();
  }
}
