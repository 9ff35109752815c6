/**
 * The queue in which unary calls wait, undecoded, while the event loop has no time for them.
 *
 * A server that handles each call as it reads it has no queue that it could see. Under overload each event-loop
 * iteration reads more than the last, until heartbeats, renewals and responses wait for seconds. And for a small put
 * or get, a refusal by the services costs about half of what the call does.
 *
 * So the window here is a time: each iteration starts calls for a few milliseconds, and only reads the others.
 * Connections take turns, and `admission-queue.ts` says how long a call may wait. `call-throttle.ts` keeps a lasting
 * surplus out of this queue.
 */
import { AdmissionQueue, type Queued } from "../../../shared/base/admission-queue.ts";
import { Tally } from "../../../shared/base/fair-share.ts";

/** It is half of the apply loop's time, so that an iteration starts no more writes than it can finish. */
const WINDOW_MILLISECONDS = 10;
/** The clock is read once for this many calls, so a lone caller hardly pays for the queue. */
const CALLS_PER_CHECK = 32;
/** Beyond this, the oldest calls start at once, and so come under the services' own bounds on memory. */
const BYTES_MAX = 64 * 1024 * 1024;
/** What a waiting call holds beside its request. */
const CALL_BYTES = 512;
/** A write takes about this many iterations from its start to its response. Under a CPU limit, those can be long. */
const ITERATIONS_PER_CALL = 4;
/** One or two pauses say nothing about the next iterations. A duration recurs if three of the last eight reach it. */
const RECURRENCE = { times: 3, iterations: 8 };

/**
 * A waiting call must hold no object or array literal of its own. If most objects of a literal survive a scavenge, V8
 * recompiles its function to allocate them in the old generation, from where they keep all later calls alive too.
 * It doesn't pretenure instances of classes.
 */
export interface QueuedCall extends Queued {
  readonly requestBytes: number;
  start(): void;
  refuse(): void;
}

export class GrpcQueue {
  refusedCount = 0;
  readonly #queue = new AdmissionQueue<QueuedCall>();
  readonly #byFlow = new Tally<Queued["flow"]>();
  #bytes = 0;
  #startedCount = 0;
  /** The end of the current window. It is defined exactly while `#nextIteration` is scheduled. */
  #windowEnd: number | undefined;
  #waitedMilliseconds = 0;
  /** The milliseconds that the last iterations took, oldest first. They are all from after the queue was last empty. */
  #iterations: number[] = [];
  #iterationStart = 0;

  get size(): number {
    return this.#queue.size;
  }

  /** How long the last call to leave the queue has waited; 0 while the queue is empty. */
  get delayMilliseconds(): number {
    return this.size > 0 ? this.#waitedMilliseconds : 0;
  }

  /** Returns true if a new call may start at once. Otherwise it must be added. */
  admits(): boolean {
    if (this.size > 0 || !this.#hasTime()) return false;
    this.#startedCount += 1;
    return true;
  }

  /** Whether any call of this connection waits. */
  holds(flow: Queued["flow"]): boolean {
    return this.#byFlow.of(flow) > 0;
  }

  add(call: QueuedCall): void {
    if (this.size === 0) {
      this.#iterations = [];
      this.#iterationStart = call.queuedAt;
      this.#queue.finishMilliseconds = 0;
      this.#waitedMilliseconds = 0;
    }
    this.#queue.add(call);
    this.#count(call, 1);
    while (this.#bytes > BYTES_MAX) this.#startNext(call.queuedAt);
  }

  /** Drops a call that has ended while it waited. */
  delete(call: QueuedCall): void {
    if (!this.#queue.delete(call)) return;
    this.#count(call, -1);
    if (this.#queue.expires(call, performance.now())) this.refusedCount += 1;
  }

  #count({ flow, requestBytes }: QueuedCall, change: number): void {
    this.#byFlow.add(flow, change);
    this.#bytes += change * (CALL_BYTES + requestBytes);
  }

  #hasTime(): boolean {
    if (this.#startedCount % CALLS_PER_CHECK !== 0) return true;
    const now = performance.now();
    if (this.#windowEnd === undefined) this.#openWindow(now);
    return now < (this.#windowEnd as number);
  }

  #openWindow(now: number): void {
    this.#windowEnd = now + WINDOW_MILLISECONDS;
    setImmediate(this.#nextIteration);
  }

  readonly #nextIteration = (): void => {
    this.#windowEnd = undefined;
    if (this.size === 0) return;
    const now = performance.now();
    this.#measure(now);
    this.#openWindow(now);
    do this.#startNext(now);
    while (this.size > 0 && this.#hasTime());
  };

  /** Expects a call to take as long as the last iterations did. Each counts only as far as its duration recurs. */
  #measure(now: number): void {
    const iterations = this.#iterations;
    iterations.push(now - this.#iterationStart);
    if (iterations.length > RECURRENCE.iterations) iterations.shift();
    this.#iterationStart = now;
    const recurring = iterations.toSorted((a, b) => a - b).at(-RECURRENCE.times) ?? 0;
    this.#queue.finishMilliseconds = iterations
      .slice(-ITERATIONS_PER_CALL)
      .reduce((sum, milliseconds) => sum + Math.min(milliseconds, recurring), 0);
  }

  /** Starts the next call that can still finish, and refuses those before it. */
  #startNext(now: number): void {
    for (let call = this.#queue.shift(); call !== undefined; call = this.#queue.shift()) {
      this.#count(call, -1);
      this.#waitedMilliseconds = now - call.queuedAt;
      if (!this.#queue.expires(call, now)) {
        this.#startedCount += 1;
        return call.start();
      }
      this.refusedCount += 1;
      call.refuse();
    }
  }
}
