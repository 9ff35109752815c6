/**
 * Virtual time: the event queue and the only source of randomness of a simulation. All promises
 * settle between two events, so a run depends only on its seed. The trace is a running checksum of
 * the events, and two runs of one seed must produce the same.
 */
import { assert } from "../../../base/assert.ts";
import { utf8 } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { Heap } from "../../../base/heap.ts";
import { Prng } from "../../../base/prng.ts";
import { defer } from "../real-clock.ts";

interface Scheduled {
  readonly time: number;
  run: (() => void) | undefined;
}

/** Events of the same microsecond run in the order in which they were scheduled. */
const EVENTS_PER_MICROSECOND = 1_000_000;

export class World {
  readonly prng: Prng;
  /** Milliseconds since the start, with microsecond resolution. */
  now = 0;
  events = 0;
  /** The first failure, which ends the run. */
  failure: string | undefined;
  /** The thrown error, if the failure was one. */
  cause: unknown;
  readonly #queue = new Heap<Scheduled>();
  readonly #print: ((line: string) => void) | undefined;
  #scheduled = 0;
  #trace = 0;

  constructor(seed: number, print?: (line: string) => void) {
    this.prng = new Prng(seed);
    this.#print = print;
  }

  /** The checksum of all events so far. */
  get trace(): number {
    return this.#trace;
  }

  /** Schedules `run` after a delay, and returns a function that cancels it. */
  schedule(milliseconds: number, run: () => void): () => void {
    const microseconds = Math.round((this.now + Math.max(0, milliseconds)) * 1000);
    // `run` may have stopped between two microseconds, and rounding must not move an event before that.
    const event: Scheduled = { time: Math.max(this.now, microseconds / 1000), run };
    this.#scheduled += 1;
    const place = this.#scheduled % EVENTS_PER_MICROSECOND;
    this.#queue.push(microseconds * EVENTS_PER_MICROSECOND + place, event);
    return () => {
      event.run = undefined;
    };
  }

  sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      this.schedule(milliseconds, resolve);
    });
  }

  /** Adds an event to the trace. */
  note(what: string): void {
    const line = `${this.now.toFixed(3)} ${what}`;
    this.#trace = crc32c(utf8(line), { previous: this.#trace });
    this.#print?.(line);
  }

  /** Records a violation, which ends the run. */
  fail(what: string, cause?: unknown): void {
    this.note(`FAILURE ${what}`);
    if (this.failure !== undefined) return;
    this.failure = `at ${this.now.toFixed(3)} ms: ${what}`;
    this.cause = cause;
  }

  /** Runs events until `time`, until `done` returns true, or until a failure. */
  async run(time: number, done: () => boolean = () => false): Promise<void> {
    await settled();
    while (this.failure === undefined && !done()) {
      const next = this.#queue.peek();
      if (next === undefined || next.time > time) {
        this.now = Math.max(this.now, time);
        return;
      }
      this.#queue.pop();
      const { run } = next;
      if (run === undefined) continue;
      assert(next.time >= this.now, "time goes on");
      this.now = next.time;
      this.events += 1;
      run();
      await settled();
    }
  }
}

/** Waits for one iteration of the real event loop, by which all microtasks have run. */
function settled(): Promise<void> {
  return new Promise(defer);
}
