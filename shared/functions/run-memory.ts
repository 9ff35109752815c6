/**
 * What the runs of one `Call` hold in memory, charged to the call's ticket before it is allocated.
 * JavaScript can't measure memory, so the charges are estimates, which `function-memory.test.ts` compares
 * with the real heap in workerd. What the app's own code builds is not charged.
 *
 * A run's encoding and decoding is charged too, because a loop can repeat it without taking more memory.
 */
import { RpcError } from "../api/errors.ts";
import { deferred } from "../base/deferred.ts";
import type { RangeResult } from "../base/key-value.ts";
import type { Pending, RunMeter } from "../sdk/client/transactions/run-host.ts";
import { isResponseTooLarge } from "../transport/shrink-page.ts";
import { countDecodedValues } from "./arguments.ts";
import type { ArgumentSize } from "./arguments.ts";
import { LARGE_RUNS_BYTES_MAX, RUN_BYTES_MAX } from "./scheduler.ts";
import type { Scheduler, Ticket } from "./scheduler.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/** The keys and values that one run reads, which stay in memory until it ends. */
const READ_BYTES_MAX = 8 * MIB;
/**
 * The keys and values that one run encodes and decodes, counted each time. The time limit can't stop
 * that work, because it never yields to a timer. So a run gets about as much as it could do within that
 * limit, up to Cloudflare's default limit of CPU time.
 */
const WORK = { bytesPerSecond: 256 * MIB, secondsMin: 2, secondsMax: 30 };
/** The issues of this many values are garbage before another run can build its own, and aren't charged. */
const UNCHARGED_VALUES_MAX = 50_000;
/** A result with more memory than this has more than `READ_BYTES_MAX`, or too many keys for a run. */
const RESULT_BYTES_MAX = 12 * MIB;
/** Every read may return this much. If a result is larger, the read is repeated with the factor. */
const RESULT_BYTES_MIN = 8 * KIB;
const RESULT_FACTOR = 8;
/** A result is charged about twice its size, so this share of the charge holds a slightly larger one. */
const NEXT_RESULT_SHARE = 0.6;
/** The estimates, in bytes. */
const COSTS = {
  /** A run that does nothing. */
  run: 6 * KIB,
  /** Each number, string, array and object in the arguments. */
  argumentValue: 64,
  /** The issue that a schema builds for each value that it rejects. */
  validatedValue: 400,
  /** Each get or page, apart from its result. */
  read: 450,
  /** Each entry that a read returns. */
  entry: 500,
  /** Each buffered write, with its part of the commit. */
  write: 1350,
  /** The copies of a byte of a key or a value: as it is stored, decoded, and in the commit. */
  argumentByte: 3,
  keyByte: 4,
  readByte: 2,
  writtenByte: 3,
};

/** The same for the promises of what a run waits for. */
const PENDING_COSTS: Readonly<Record<Pending, number>> = {
  read: 1200,
  write: 3000,
  key: 100,
  page: 3000,
  // Its promises are those of a "write".
  record: 0,
};

const TOO_LARGE = Symbol("too large");

/** The run needs more memory than is free now. It has had no effect, and waits for `restartBytes`. */
export class OutgrownError extends Error {
  readonly restartBytes: number;

  /**
   * The run would have grown further, so it restarts with four times what it needed. A reservation of
   * over half the pool waits for nearly all other large runs, so above that it grows more slowly.
   */
  constructor(neededBytes: number) {
    super("the function is out of memory for now, and will run again");
    const ample = Math.max(LARGE_RUNS_BYTES_MAX / 2, Math.ceil(1.5 * neededBytes));
    this.restartBytes = Math.min(4 * neededBytes, ample, RUN_BYTES_MAX);
  }
}

/** Returns what a run reserves to start with these arguments. */
export function startBytesOf(args: ArgumentSize): number {
  const decoded = args.bytes * COSTS.argumentByte + args.values * COSTS.argumentValue;
  return Math.min(COSTS.run + decoded, RUN_BYTES_MAX);
}

/** Its invariant: until it has an `error`, the ticket holds `#used + #inFlight`, or the most that a run may. */
export class RunMemory implements RunMeter {
  /** Why the run was stopped. Every later charge of memory throws it. */
  error: OutgrownError | RpcError | undefined;
  readonly #stopped = deferred<Error>();
  readonly #scheduler: Scheduler;
  readonly #ticket: Ticket;
  readonly #name: string;
  readonly #args: ArgumentSize;
  #used = 0;
  /** The most that the results of the reads in flight may have. */
  #inFlight = 0;
  #readBytes = 0;
  #isOverReadLimit = false;
  #workBytes = 0;
  #workBytesMax = 0;
  /** The size of the largest value whose validation was charged. */
  #validatedValues = 0;
  /** The reservation that it keeps between reads. */
  #keptBytes: number;
  /** The size to reserve for the next result, which is probably like the last one. */
  #resultBytes = RESULT_BYTES_MIN;
  #isOver = false;

  /** The ticket must be running, with at least `startBytesOf(args)`. `name` is the function's. */
  constructor(scheduler: Scheduler, ticket: Ticket, name: string, args: ArgumentSize) {
    this.#scheduler = scheduler;
    this.#ticket = ticket;
    this.#name = name;
    this.#args = args;
    this.#keptBytes = ticket.bytes;
  }

  get isStopped(): boolean {
    return this.error !== undefined;
  }

  throwIfStopped(): void {
    if (this.error !== undefined) throw this.error;
  }

  /** Settles like the function's promise, or rejects once the run is stopped. */
  unlessStopped<Result>(running: Promise<Result>): Promise<Result> {
    return Promise.race([running, this.#stopped.promise.then((error) => Promise.reject(error))]);
  }

  /** A run after a conflict takes over the reservation of the one before. */
  beginRun(timeoutMilliseconds: number): void {
    const seconds = Math.min(
      Math.max(timeoutMilliseconds / 1000, WORK.secondsMin),
      WORK.secondsMax,
    );
    this.#workBytesMax = Math.ceil(seconds * WORK.bytesPerSecond);
    this.#used = startBytesOf(this.#args);
    this.#validatedValues = 0;
    this.#readBytes = 0;
    this.#isOverReadLimit = false;
    this.#workBytes = 0;
  }

  /** Releases the reservation. A read that is still in flight then leaves the ticket alone. */
  release(): void {
    this.#isOver = true;
    this.#scheduler.release(this.#ticket);
  }

  begin(pending: Pending, bytes = 0): void {
    this.#charge(PENDING_COSTS[pending] + bytes);
  }

  end(pending: Pending, bytes = 0): void {
    this.#used -= PENDING_COSTS[pending] + bytes;
  }

  chargeRead(keyBytes: number): void {
    this.#charge(COSTS.read + keyBytes * COSTS.keyByte);
  }

  chargeWrite({ keys, bytes }: { readonly keys: number; readonly bytes: number }): void {
    this.#charge(keys * COSTS.write + bytes * COSTS.writtenByte);
  }

  /** Only what a caller has sent is charged, so a call with ordinary arguments skips the count. */
  chargeValidation(value: unknown): void {
    if (this.#args.values <= UNCHARGED_VALUES_MAX) return;
    const values = countDecodedValues(value, this.#args.values);
    if (values <= Math.max(UNCHARGED_VALUES_MAX, this.#validatedValues)) return;
    this.#charge((values - this.#validatedValues) * COSTS.validatedValue);
    this.#validatedValues = values;
  }

  chargeWork(bytes: number): void {
    this.#workBytes += bytes;
    if (this.#workBytes <= this.#workBytesMax) return;
    this.throwIfStopped();
    const limit = `${this.#workBytesMax} bytes of encoding and decoding`;
    const remedy = "read and write each key once, and keep its value in a variable meanwhile";
    this.#stop(limitError(this.#name, limit, remedy));
  }

  chargeResult(bytes: number): void {
    this.#charge(bytes);
  }

  /**
   * Performs a read. Its size is not known in advance, so `send` gets a size that is reserved, and the
   * member refuses a larger result. A member of 0.3.0 doesn't, so its result is charged on arrival.
   */
  async read<Response>(
    send: (resultBytesMax: number) => Promise<Response>,
    resultsOf: (response: Response) => readonly RangeResult[],
  ): Promise<Response> {
    for (let leastBytes = this.#resultBytes; ;) {
      this.#checkReadLimit();
      const mostBytes = Math.min(RESULT_BYTES_MAX, RUN_BYTES_MAX - this.#used);
      const bytes = this.#reserveResult(Math.min(leastBytes, mostBytes), mostBytes);
      try {
        const response = await this.#receive(send, bytes);
        if (response !== TOO_LARGE) {
          this.#chargeEntries(resultsOf(response));
          return response;
        }
      } finally {
        this.#returnBorrowed();
      }
      if (bytes === RESULT_BYTES_MAX) this.#isOverReadLimit = true;
      else if (bytes === mostBytes) this.#stop(this.#memoryError());
      leastBytes = bytes * RESULT_FACTOR;
    }
  }

  async #receive<Response>(
    send: (resultBytesMax: number) => Promise<Response>,
    bytes: number,
  ): Promise<Response | typeof TOO_LARGE> {
    this.#inFlight += bytes;
    try {
      return await send(bytes);
    } catch (error) {
      if (isResponseTooLarge(error)) return TOO_LARGE;
      throw error;
    } finally {
      this.#inFlight -= bytes;
    }
  }

  /** Returns how much the result may have: at least `leastBytes`, and more while memory is plentiful. */
  #reserveResult(leastBytes: number, mostBytes: number): number {
    const needed = this.#used + this.#inFlight;
    this.#cover(needed + leastBytes);
    const missing = needed + 2 * mostBytes - this.#ticket.bytes;
    if (missing > 0) this.#scheduler.borrow(this.#ticket, missing);
    // The other half is for the result's decoding, and for what the run charges meanwhile.
    const half = Math.floor((this.#ticket.bytes - needed) / 2);
    return Math.min(Math.max(leastBytes, half), mostBytes);
  }

  #returnBorrowed(): void {
    const bytes = Math.max(this.#keptBytes, this.#used + this.#inFlight);
    if (!this.#isOver && bytes < this.#ticket.bytes) this.#scheduler.resize(this.#ticket, bytes);
  }

  #chargeEntries(results: readonly RangeResult[]): void {
    let bytes = 0;
    for (const { kvs } of results) {
      for (const { key, value } of kvs) {
        this.#readBytes += key.length + value.length;
        bytes += COSTS.entry + key.length * COSTS.keyByte + value.length * COSTS.readByte;
      }
    }
    this.#isOverReadLimit = this.#readBytes > READ_BYTES_MAX;
    this.#checkReadLimit();
    this.#charge(bytes);
    this.#resultBytes = Math.max(RESULT_BYTES_MIN, Math.ceil(NEXT_RESULT_SHARE * bytes));
  }

  /** The function may catch this error, but can't read on. */
  #checkReadLimit(): void {
    if (this.#isOverReadLimit) throw limitError(this.#name, `${READ_BYTES_MAX} bytes read`);
  }

  #charge(bytes: number): void {
    this.#used += bytes;
    this.#cover(this.#used + this.#inFlight);
    this.#keptBytes = Math.max(this.#keptBytes, this.#used);
  }

  /** Grows the reservation to `bytes`, or ends the run. */
  #cover(bytes: number): void {
    this.throwIfStopped();
    if (this.#isOver) throw callIsOver();
    if (bytes <= this.#ticket.bytes) return;
    if (this.#used > RUN_BYTES_MAX) this.#stop(this.#memoryError());
    const wanted = Math.min(bytes, RUN_BYTES_MAX);
    if (!this.#scheduler.resize(this.#ticket, wanted)) this.#stop(new OutgrownError(wanted));
  }

  #memoryError(): RpcError {
    return limitError(this.#name, `${RUN_BYTES_MAX} bytes of memory`);
  }

  #stop(error: OutgrownError | RpcError): never {
    this.error = error;
    this.#stopped.resolve(error);
    throw error;
  }
}

export function limitError(
  name: string,
  limit: string,
  remedy = "split its work, or leave it to a job",
): RpcError {
  return new RpcError("outOfRange", `a run of ${name} may take at most ${limit}: ${remedy}`, {
    code: "runTooLarge",
  });
}

export function callIsOver(): RpcError {
  const text = "the function's call is over: it has timed out, or didn't await all that it does";
  return new RpcError("failedPrecondition", text, { code: "notAwaited" });
}
