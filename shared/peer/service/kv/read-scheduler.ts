/**
 * Schedules long reads round-robin, one step per event-loop iteration. So other work waits for at
 * most one step, however many long reads there are. A step lasts about as long as the other work
 * since the previous one: short steps keep a quiet member responsive, and long ones keep reads from
 * starving on a busy member.
 *
 * Many clients may start large reads at once, as after they have all lost their watches. Such a
 * read holds its results in memory until it has read its last key. Past a memory limit, only the
 * oldest one continues, then the next. The last one finishes as early as it would round-robin, and
 * the others earlier. Small reads never pause.
 */
import { LIMITS } from "../../../base/limits.ts";
import type { Host } from "../../host.ts";

type Step = () => void;

/** An event-loop iteration between two such steps costs a few percent of their time. */
const STEP_MILLISECONDS_MIN = 0.25;

export class ReadScheduler implements Pick<Host, "defer" | "now"> {
  readonly #host: Pick<Host, "defer" | "now">;
  /** Holds at most one step for each read in progress. */
  readonly #waiting: Step[] = [];
  /** The bytes that each large read holds, oldest first. The oldest is never paused. */
  readonly #large = new Map<Step, number>();
  #largeBytes = 0;
  readonly #paused = new Set<Step>();
  /** When the previous step ended. */
  #steppedAt = -Infinity;

  constructor(host: Pick<Host, "defer" | "now">) {
    this.#host = host;
  }

  now(): number {
    return this.#host.now();
  }

  /** Returns the time at which a step that begins now should end. */
  stepDeadline(): number {
    const now = this.now();
    const share = Math.max(now - this.#steppedAt, STEP_MILLISECONDS_MIN);
    return now + Math.min(share, LIMITS.readStepMilliseconds);
  }

  defer(step: Step): void {
    this.#waiting.push(step);
    if (this.#waiting.length === 1) this.#host.defer(() => this.#run());
  }

  /**
   * Schedules a read's next step, which must be the same function each time; `ended` must follow
   * the last one. Returns false if the read is paused until it is the oldest, or until `wake`.
   */
  deferRead(step: Step, heldBytes: number): boolean {
    if (heldBytes > LIMITS.stepBytesMax) {
      this.#largeBytes += heldBytes - (this.#large.get(step) ?? 0);
      this.#large.set(step, heldBytes);
      if (this.#largeBytes > LIMITS.readsHeldBytesMax && step !== this.#oldest) {
        this.#paused.add(step);
        return false;
      }
    }
    this.defer(step);
    return true;
  }

  /** Resumes a paused read, if only so that it can fail. */
  wake(step: Step): void {
    if (this.#paused.delete(step)) this.defer(step);
  }

  /** Reports that a read has released its memory. */
  ended(step: Step): void {
    this.#largeBytes -= this.#large.get(step) ?? 0;
    this.#large.delete(step);
    if (this.#oldest !== undefined) this.wake(this.#oldest);
  }

  get #oldest(): Step | undefined {
    return this.#large.keys().next().value;
  }

  /** Resolves when the next step may begin. */
  next(): Promise<void> {
    return new Promise((resolve) => this.defer(resolve));
  }

  #run(): void {
    const step = this.#waiting.shift();
    if (this.#waiting.length > 0) this.#host.defer(() => this.#run());
    step?.();
    this.#steppedAt = this.now();
  }
}
