/**
 * Ends an open socket once the census has chosen another cluster than the socket's. A POST is checked by its
 * welcome, but a socket has only one welcome and may live for days.
 *
 * A Worker's request can't close the socket of another, so the census notifies nobody. Each socket calls
 * `check` when it sends or receives. It has a timer only while the choice of the cluster is provisional.
 */
import type { RpcError } from "../api/errors.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import { runtimeTimer } from "../base/time/timers.ts";
import { VOTE_MILLISECONDS } from "./census-tuning.ts";
import type { Standing } from "./census.ts";
import { WORKER_PAUSE_GROWTH } from "./link-tuning.ts";

export class ClusterGuard {
  readonly #standing: Standing;
  readonly #end: (error: RpcError) => void;
  #pauseMilliseconds = VOTE_MILLISECONDS;
  /** It is set from the start of a pause to the end of the count that follows it. */
  #cancelPause: (() => void) | undefined;
  #isStopped = false;

  constructor(standing: Standing, end: (error: RpcError) => void) {
    this.#standing = standing;
    this.#end = end;
  }

  check(): void {
    if (this.#isStopped) return;
    const refusal = this.#standing.refusal();
    if (refusal) {
      this.stop();
      this.#end(refusal);
    } else if (this.#standing.isProvisional()) {
      this.#cancelPause ??= runtimeTimer(this.#pauseMilliseconds, () => void this.#recount());
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPause?.();
  }

  async #recount(): Promise<void> {
    await this.#standing.recount();
    if (isWorkerd()) this.#pauseMilliseconds *= WORKER_PAUSE_GROWTH;
    this.#cancelPause = undefined;
    this.check();
  }
}
