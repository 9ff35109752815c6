/**
 * The response to a group of calls (`call-group.ts`), which leaves in parts. A part leaves once all
 * calls have their outcomes, or shortly after the first of them has. So calls that commit together
 * return together, and nobody waits for a function, a long listing or a write behind a read lease.
 */
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { packOutcomes } from "../../cluster/call-group.ts";
import type { GroupPart, CallOutcome, PlacedOutcome, VoterNews } from "../../cluster/call-group.ts";

/** A part holds no more, unless it is a single outcome. Small outcomes go first. */
const PART_BYTES_MAX = 1024 * 1024;
/** A caller that doesn't fetch the next part within this time is gone. */
const ABANDONED_MILLISECONDS = 10_000;

export interface ResponseOptions {
  readonly after: Schedule;
  /** How long an outcome waits for the others. */
  readonly graceMilliseconds: number;
  news(): VoterNews;
}

export class GroupResponse {
  /** The bytes of the outcomes that haven't left. */
  unsentBytes = 0;
  readonly #options: ResponseOptions;
  /** The number of calls without an outcome. */
  #pending: number;
  #ready: PlacedOutcome[] = [];
  /** Set while the caller waits for a part. */
  #respond: ((part: GroupPart) => void) | undefined;
  #cancelTimer: (() => void) | undefined;
  #isAbandoned = false;

  constructor(calls: number, options: ResponseOptions) {
    this.#pending = calls;
    this.#options = options;
  }

  /** Must be called once for each position. */
  settle(position: number, outcome: CallOutcome): void {
    this.#pending -= 1;
    if (this.#isAbandoned) return;
    this.#ready.push([position, outcome]);
    this.unsentBytes += sizeOf(outcome);
    if (this.#respond === undefined) return;
    if (this.#pending === 0) this.#send();
    else if (this.#ready.length === 1) this.#after(this.#options.graceMilliseconds, this.#send);
  }

  /** Returns the first part, which leaves within the given time even if it is empty. */
  first(withinMilliseconds: number | undefined): Promise<GroupPart> {
    const part = this.#next();
    const isWaiting = this.#respond !== undefined && withinMilliseconds !== undefined;
    if (isWaiting) this.#after(withinMilliseconds, this.#send);
    return part;
  }

  readonly #next = (): Promise<GroupPart> =>
    new Promise((resolve, reject) => {
      if (this.#isAbandoned) return reject(new Error("the response was not read in time"));
      this.#cancelTimer?.();
      this.#respond = resolve;
      if (this.#pending === 0 || this.#ready.length > 0) this.#send();
    });

  readonly #send = (): void => {
    const respond = this.#respond;
    this.#respond = undefined;
    this.#cancelTimer?.();
    const part = { ...this.#options.news(), outcomes: packOutcomes(this.#take()) };
    if (this.#pending + this.#ready.length === 0) return respond?.(part);
    this.#after(ABANDONED_MILLISECONDS, () => {
      this.#isAbandoned = true;
      this.#ready = [];
      this.unsentBytes = 0;
    });
    respond?.({ ...part, rest: this.#next });
  };

  #take(): PlacedOutcome[] {
    const ready = this.#ready;
    if (this.unsentBytes > PART_BYTES_MAX) ready.sort(([, a], [, b]) => sizeOf(a) - sizeOf(b));
    let count = 0;
    let bytes = 0;
    for (const [, outcome] of ready) {
      if (count > 0 && bytes + sizeOf(outcome) > PART_BYTES_MAX) break;
      count += 1;
      bytes += sizeOf(outcome);
    }
    this.unsentBytes -= bytes;
    return ready.splice(0, count);
  }

  #after(milliseconds: number, run: () => void): void {
    this.#cancelTimer?.();
    this.#cancelTimer = this.#options.after(milliseconds, run);
  }
}

function sizeOf(outcome: CallOutcome): number {
  return outcome instanceof Uint8Array ? outcome.length : 0;
}
