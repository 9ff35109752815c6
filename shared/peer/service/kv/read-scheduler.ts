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
import { type Budgets, NODE_BUDGETS } from "../../budgets.ts";
import type { Host } from "../../host.ts";
import type { Connection } from "../../services.ts";
import { ReadWindow } from "./read-window.ts";
import { hasTimeToWait, type ReadTimes, type UnsentResults } from "./unsent-results.ts";

/**
 * The approximate duration of one step of a long read. A put takes several event-loop iterations,
 * and may wait for a step in each. Much shorter steps would starve long reads on a busy member.
 */
export const READ_STEP_MILLISECONDS = 2;

type Step = () => void;

/** An event-loop iteration between two such steps costs a few percent of their time. */
const STEP_MILLISECONDS_MIN = 0.25;
/** A read is large once it holds this share of the budget. */
const LARGE_SHARE = 1 / 64;

export class ReadScheduler implements Pick<Host, "defer" | "now"> {
  /** A client's read passes this window before it takes turns here. */
  readonly window = new ReadWindow();
  readonly #host: Pick<Host, "defer" | "now">;
  readonly #bytesMax: number;
  readonly #unsent: UnsentResults | undefined;
  /** Holds at most one step for each read in progress. */
  readonly #waiting: Step[] = [];
  /** The bytes that each large read holds, oldest first. The oldest is never paused. */
  readonly #large = new Map<Step, { readonly heldBytes: number; readonly times: ReadTimes }>();
  #largeBytes = 0;
  readonly #paused = new Set<Step>();
  /** When the previous step ended. */
  #steppedAt = -Infinity;

  constructor(
    host: Pick<Host, "defer" | "now">,
    budgets: Budgets = NODE_BUDGETS,
    unsent?: UnsentResults,
  ) {
    this.#unsent = unsent;
    this.#host = host;
    this.#bytesMax = budgets.readsBytes;
  }

  now(): number {
    return this.#host.now();
  }

  /** Returns the time at which a step that begins now should end. */
  stepDeadline(): number {
    const now = this.now();
    const share = Math.max(now - this.#steppedAt, STEP_MILLISECONDS_MIN);
    return now + Math.min(share, READ_STEP_MILLISECONDS);
  }

  defer(step: Step): void {
    this.#waiting.push(step);
    if (this.#waiting.length === 1) this.#host.defer(() => this.#run());
  }

  /**
   * Schedules a read's next step, which must be the same function each time; `ended` must follow
   * the last one. A large read may be paused until it is the oldest.
   */
  deferRead(step: Step, heldBytes: number, times: ReadTimes): void {
    if (heldBytes > this.#bytesMax * LARGE_SHARE) {
      this.#largeBytes += heldBytes - (this.#large.get(step)?.heldBytes ?? 0);
      this.#large.set(step, { heldBytes, times });
      if (this.#unsent !== undefined && heldBytes > this.#bytesMax) {
        return this.#unsent.whenSent(
          () => this.defer(step),
          () => this.#mayWait(step),
        );
      }
    }
    this.defer(step);
  }

  /** Reports that a read has released its memory, or will at its next step, which is never paused. */
  ended(step: Step, receiver?: Connection): void {
    if (this.#large.has(step) && receiver !== undefined) this.#unsent?.add(receiver);
    this.#largeBytes -= this.#large.get(step)?.heldBytes ?? 0;
    this.#large.delete(step);
    this.#wake(step);
    if (this.#oldest !== undefined) this.#wake(this.#oldest);
  }

  /** The other large reads are paused while a huge one waits, so their timeouts count too. A cancelled read ends. */
  #mayWait(step: Step): boolean {
    const now = this.now();
    const reads = [...this.#large.values()];
    return this.#large.has(step) && reads.every(({ times }) => hasTimeToWait(times, now));
  }

  #wake(step: Step): void {
    if (this.#paused.delete(step)) this.defer(step);
  }

  #mustPause(step: Step): boolean {
    return this.#largeBytes > this.#bytesMax && this.#large.has(step) && step !== this.#oldest;
  }

  get #oldest(): Step | undefined {
    return this.#large.keys().next().value;
  }

  /** Resolves when the next step may begin. */
  next(): Promise<void> {
    return new Promise((resolve) => this.defer(resolve));
  }

  #run(): void {
    let step = this.#waiting.shift();
    for (; step !== undefined && this.#mustPause(step); step = this.#waiting.shift()) {
      this.#paused.add(step);
    }
    if (this.#waiting.length > 0) this.#host.defer(() => this.#run());
    step?.();
    this.#steppedAt = this.now();
  }
}
