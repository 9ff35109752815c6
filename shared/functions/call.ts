/**
 * One call of a function. It is `atomically` over a `RunPort`, so the log gets an ordinary transaction,
 * and never code. A *run* is one execution of the function, and a conflict causes another. A *copy* is
 * one arrival of the call, and a client's retry causes another. So does the scheduler, if it has no
 * memory for a run.
 *
 * **A call has one outcome.** Its commit carries the call's idempotency key, and the result as a
 * receipt (`TxnOp.receipt`). A conflict leaves the key unused. The first commit uses it, and every
 * later one, of any copy of the call, gets that receipt back and writes nothing.
 *
 * A run that throws or only reads commits its receipt too. Otherwise this could happen:
 *
 * 1. The first copy of a transfer commits, and its response is lost.
 * 2. The client retries. The second copy finds the account empty, and throws.
 * 3. The caller is told "insufficient funds", although its transfer was made.
 */
import { RpcError } from "../api/errors.ts";
import { assert } from "../base/assert.ts";
import { equalBytes } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import type { RangeResult } from "../base/key-value.ts";
import { pause, within } from "../base/time/timers.ts";
import type { TxnOp } from "../wire/command.ts";
import { isLinkWrite } from "../wire/link.ts";
import type { LinkResponse, LinkResponseOf, LinkHeader } from "../wire/link.ts";
import type { LinkRequest, LinkRequestOf } from "../wire/link.ts";
import { RECEIPT_BYTES_MAX, receiptIn } from "../wire/receipt.ts";
import { invalid, refuse } from "../api/arguments.ts";
import { encodeArguments } from "../sdk/client/functions/encode-arguments.ts";
import type { Caller } from "../transport/caller.ts";
import { Connection } from "../transport/connection.ts";
import { SessionMark } from "../sdk/client/data/consistency.ts";
import { KeySpace } from "../sdk/client/data/keys.ts";
import { JobQueue } from "../sdk/client/jobs/job-queue.ts";
import { hostedRun } from "../sdk/client/transactions/stm.ts";
import type { StmRun } from "../sdk/client/transactions/stm.ts";
import { proceeds } from "../sdk/client/transactions/stm-work.ts";
import type { RunQueues } from "../sdk/client/transactions/run-host.ts";
import { IndexPendingError } from "../sdk/client/collections/declaration.ts";
import { Store } from "../sdk/client/store/store.ts";
import { json, text } from "../sdk/client/data/values.ts";
import type {
  FunctionDefinition,
  FunctionTx,
  JobDefinition,
  SharedTx,
} from "../sdk/client/functions/definitions.ts";
import { VALUE_BYTES_MAX, argumentsOf } from "./arguments.ts";
import type { ErrorLog } from "./error-log.ts";
import { encodeError, encodeResult, isAccident } from "../sdk/client/functions/outcome.ts";
import type { RunCounts } from "./run-counts.ts";
import { OutgrownError, callIsOver, limitError } from "./run-memory.ts";
import type { RunMemory } from "./run-memory.ts";
import { noMemoryInTime } from "./scheduler.ts";
import { scheduleOf, wallClockNow } from "./timers.ts";
import type { HostTimers, RunWatch } from "./timers.ts";

/** How one call of a function reaches the store. */
export interface RunPort {
  /** The time that is left for the call. */
  readonly timeoutMilliseconds: number | undefined;
  /** Whose permissions its reads have, if a host's ports differ in that. Only equal ones share runs. */
  readonly credentials?: unknown;
  /** Sends a read, or a commit, which gets the call's idempotency key. */
  call(request: LinkRequest, timeoutMilliseconds: number): Promise<LinkResponse>;
}

/** What a host gives to all its calls. */
export interface CallHost {
  readonly timers: HostTimers;
  readonly storeName?: string | undefined;
  /** Where conflicting runs wait for each other. Without them they do what `atomically` does. */
  readonly queues?: RunQueues | undefined;
  /** Keeps the last errors of each function. */
  readonly errors?: ErrorLog | undefined;
  readonly counts?: RunCounts | undefined;
  /** Receives each error that a function throws. `summary` names the function, and any id that its caller got. */
  readonly onError?: ((summary: string, error: unknown) => void) | undefined;
}

/** What a function has passed to `tx.share`. */
export interface SharedPart {
  readonly run: (tx: SharedTx, ...args: never[]) => unknown;
  /** A JSON array. */
  readonly args: Bytes;
}

export interface CallParts {
  readonly request: LinkRequestOf<"run">;
  readonly port: RunPort;
  readonly memory: RunMemory;
  /** By the host's monotonic clock. */
  readonly deadline: number;
  /** Whether it has spent some of its time waiting for memory. */
  readonly hasWaited: boolean;
  /** Runs in place of the function, whose check has passed. */
  readonly part?: SharedPart | undefined;
  /** Offers the host a live run's shared part. If it returns false, the part runs within this call. */
  readonly handOver?: ((part: SharedPart) => boolean) | undefined;
  /** Called when the function reads `tx.caller`. */
  readonly onCaller?: (() => void) | undefined;
}

export interface Declared {
  readonly functions: ReadonlyMap<string, FunctionDefinition<never, unknown>>;
  /** The definitions of jobs, by the names of their queues. */
  readonly queues: ReadonlyMap<string, unknown>;
}

/** The default time limit of one run: half of a client's default timeout. */
const RUN_MILLISECONDS = 5000;
/** One run's uses of its transaction. This ends a loop that never yields to a timer. */
const ACCESSES_MAX = 100_000;
/** The pauses of a call that waits for the store to build an index, as the first after a deploy does. */
const INDEX_PAUSES_MILLISECONDS = [100, 200, 400, 800, 1000, 1000, 1000];

/** A request that has failed with one of these may succeed later. */
const TRANSIENT_STATUSES = ["unavailable", "deadlineExceeded", "canceled"];
const TRANSIENT_CODES = ["requestTooManyRequests", "authOldRevision", "leaseExist"];

/** The arguments of a shared part stay with each subscription, and are sent with each run. */
const SHARED_ARGUMENT_BYTES_MAX = 16 * 1024;

/** The value of `tx.share`'s promise. The result exists only after the function has returned. */
const HANDED_OVER: unknown = /* @__PURE__ */ new Proxy(
  {},
  {
    get(_target, name) {
      if (name !== "then") throw misusedShare();
    },
  },
);

const NOTHING: TxnOp = { kind: "txn", compares: [], success: [], failure: [] };

interface FailedRun {
  readonly error: unknown;
  readonly summary: string;
  /** What the caller gets in place of the message. */
  readonly id?: string;
  readonly outcome: Bytes;
}

/**
 * One copy of a call, with all its runs. Its invariants:
 *
 * - Once it has a receipt, it neither runs nor commits again.
 * - A read-only function never commits. Any other responds only with a receipt.
 * - A receipt has at most `RECEIPT_BYTES_MAX` bytes.
 */
export class Call {
  /** Whether the last run has failed, so that the outcome is its error. */
  hasFailed = false;
  readonly #sharing: Pick<CallParts, "part" | "handOver" | "onCaller">;
  readonly #request: LinkRequestOf<"run">;
  readonly #port: RunPort;
  readonly #memory: RunMemory;
  readonly #declared: Declared;
  readonly #options: CallHost;
  readonly #definition: FunctionDefinition<never, unknown> | undefined;
  readonly #store: Store<string>;
  readonly #deadline: number;
  readonly #hasWaited: boolean;
  /** The newest header among the store's responses. */
  #header: LinkHeader = { revision: 0, raftTerm: 0 };
  /** The outcome of the last run. */
  #result: Bytes = encodeResult(undefined);
  /** The outcome that the store has recorded, which may be that of another copy. */
  #receipt: Bytes | undefined;
  /** The current run's uses of its transaction. */
  #accesses = 0;
  /** Why the store can't be used. The caller gets it in place of an outcome, and may retry. */
  #outage: unknown;
  /** Whether the last run has ended. Code that it has left behind may no longer use `tx`. */
  #isOver = false;
  /** The host's watch of the latest run. */
  #watch: RunWatch | undefined;

  constructor(parts: CallParts, declared: Declared, options: CallHost) {
    this.#request = parts.request;
    this.#port = parts.port;
    this.#memory = parts.memory;
    this.#deadline = parts.deadline;
    this.#hasWaited = parts.hasWaited;
    this.#sharing = parts;
    this.#declared = declared;
    this.#options = options;
    this.#definition = declared.functions.get(parts.request.name);
    this.#store = storeOver((inner) => this.#call(inner), options.storeName);
  }

  /** Throws `OutgrownError` if the scheduler has abandoned a run. */
  async perform(): Promise<LinkResponseOf<"run">> {
    assert(!this.#isOver, "a call is performed once");
    let failure: FailedRun | undefined;
    try {
      await this.#runWhenIndexesAreReady();
    } catch (error) {
      if (this.#outage !== undefined) throw this.#outage;
      // A stopped run may have thrown something else, having missed a write of its own.
      if (this.#memory.error instanceof OutgrownError) throw this.#memory.error;
      failure = describeFailure(this.#request, this.#memory.error ?? error);
      this.#result = failure.outcome;
      this.hasFailed = true;
    } finally {
      this.#isOver = true;
    }
    if (this.#receipt === undefined && !this.#isReadOnly) {
      await this.#commit(NOTHING);
    }
    const outcome = this.#receipt ?? this.#result;
    // The error of a retry is void if an earlier copy of the call has committed.
    if (failure !== undefined && equalBytes(outcome, this.#result)) {
      this.#report(failure);
    }
    return { method: "run", header: this.#header, outcome };
  }

  get #isReadOnly(): boolean {
    return this.#definition?.readOnly === true || this.#request.liveAt !== undefined;
  }

  get #millisecondsLeft(): number {
    return Math.max(1, Math.ceil(this.#deadline - this.#options.timers.now()));
  }

  #report({ summary, error, id }: FailedRun): void {
    if (this.#definition?.isBuiltIn === true) return;
    const { name, caller } = this.#request;
    const { onError, errors, counts, timers } = this.#options;
    onError?.(summary, error);
    if (this.#definition === undefined) return;
    counts?.add(name, { errors: 1 });
    errors?.add(name, error, { time: timers.wallClock(), caller: caller?.subject, id });
  }

  async #runWhenIndexesAreReady(): Promise<void> {
    for (const milliseconds of INDEX_PAUSES_MILLISECONDS) {
      try {
        return await this.#runUntilCommitted();
      } catch (error) {
        // A live run stays at its revision, and runs again when the catalog changes.
        const isLive = this.#request.liveAt !== undefined;
        const mayWait = !isLive && this.#millisecondsLeft > 2 * milliseconds;
        if (!(error instanceof IndexPendingError && mayWait)) throw error;
      }
      await pause(milliseconds, undefined, scheduleOf(this.#options.timers));
    }
    return this.#runUntilCommitted();
  }

  async #runUntilCommitted(): Promise<void> {
    const definition = this.#definition;
    if (definition === undefined) {
      const text = `the function ${JSON.stringify(this.#request.name)} is not declared: check its name, and that its release is deployed`;
      throw new RpcError("unimplemented", text, { code: "notDeclared" });
    }
    if (this.#request.liveAt !== undefined && definition.readOnly !== true) {
      const remedy = "declare it with defineFunction({ readOnly: true, run })";
      throw invalid(`the function ${this.#request.name} may write, so it can't be live: ${remedy}`);
    }
    const { queues, timers } = this.#options;
    const timeout = new AbortController();
    const cancelTimer = timers.after(this.#millisecondsLeft, () => {
      const text = `the call of ${this.#request.name} timed out`;
      timeout.abort(new RpcError("deadlineExceeded", text, { code: "deadlineExceeded" }));
    });
    await hostedRun(
      this.#store,
      (run) => this.#runOnce(definition, run),
      { signal: timeout.signal },
      {
        queues,
        schedule: (milliseconds, run) => this.#pauseRun(milliseconds, run),
        onAccess: () => this.#countAccess(),
        onDroppedWrite: () => this.#countUse(),
        meter: this.#memory,
        wallClock: () => wallClockNow(timers, this.#watch),
      },
    ).finally(cancelTimer);
    // Code that the function didn't await may have stopped the run, and lost its only write.
    if (this.#receipt === undefined) this.#memory.throwIfStopped();
  }

  /** Sets a timer for `atomically`. The watch must not take it for one of the function's own. */
  #pauseRun(milliseconds: number, resume: () => void): () => void {
    const endWait = this.#watch?.beginWait();
    const cancel = this.#options.timers.after(milliseconds, () => {
      endWait?.();
      resume();
    });
    return () => {
      endWait?.();
      cancel();
    };
  }

  async #runOnce(
    definition: FunctionDefinition<never, unknown>,
    run: StmRun<string>,
  ): Promise<void> {
    assert(this.#receipt === undefined, "no run follows a commit");
    this.#accesses = 0;
    this.#memory.beginRun(definition.timeoutMilliseconds ?? RUN_MILLISECONDS);
    const { timers, counts } = this.#options;
    const beganAt = timers.now();
    let value: unknown;
    let hasReturned = false;
    this.#watch = timers.watchRun?.();
    try {
      value = await this.#invokeInTime(definition, run);
      hasReturned = true;
    } finally {
      this.#watch?.end(hasReturned);
      counts?.add(this.#request.name, { runs: 1, milliseconds: timers.now() - beganAt });
    }
    const result = encodeResult(value);
    // The function may have caught the error of a read, and decided without its value.
    if (this.#outage !== undefined) throw this.#outage;
    this.#checkSize(result);
    this.#memory.chargeResult(result.length);
    this.#result = result;
  }

  /** Returns the function's value, or rejects at its time limit. */
  #invokeInTime(
    definition: FunctionDefinition<never, unknown>,
    run: StmRun<string>,
  ): Promise<unknown> {
    const { timeoutMilliseconds = RUN_MILLISECONDS } = definition;
    const milliseconds = Math.min(timeoutMilliseconds, this.#millisecondsLeft);
    const timeout = new AbortController();
    const { part } = this.#sharing;
    const running = this.#memory.unlessStopped(
      part === undefined
        ? this.#invoke(definition, run, timeout.signal)
        : this.#invokePart(part, run, timeout.signal),
    );
    return within(running, { milliseconds, schedule: scheduleOf(this.#options.timers) }, () => {
      const text = `the function ${this.#request.name} timed out after ${milliseconds} ms: leave slow work to a job`;
      const error = new RpcError("deadlineExceeded", text, { code: "functionTimedOut" });
      timeout.abort(error);
      // As a live function's outcome, a timeout would stay until the data changes.
      if (this.#request.liveAt !== undefined) this.#outage = error;
      // A function that the wait for memory has left too little time has not failed, and may be retried.
      if (this.#hasWaited && milliseconds < timeoutMilliseconds) this.#outage = noMemoryInTime();
      return error;
    });
  }

  async #invoke(
    definition: FunctionDefinition<never, unknown>,
    run: StmRun<string>,
    signal: AbortSignal,
  ): Promise<unknown> {
    let part: SharedPart | undefined;
    const tx = this.#transactionOf(run, signal, {
      caller: () => {
        this.#sharing.onCaller?.();
        return this.#request.caller;
      },
      share: (shared, ...args) => {
        if (part !== undefined) throw misusedShare();
        part = this.#partOf(shared, args);
        return Promise.resolve(HANDED_OVER as never);
      },
    });
    // Each run decodes its own arguments, since an earlier one may have changed its objects.
    const args = await argumentsOf(this.#request, definition, this.#memory);
    const value = await definition.run(tx, ...(args as never[]));
    if (part === undefined) return value;
    if (value !== HANDED_OVER) throw misusedShare();
    if (this.#sharing.handOver?.(part) === true) return undefined;
    return this.#invokePart(part, run.in(this.#store), signal);
  }

  #partOf(run: unknown, given: readonly unknown[]): SharedPart {
    const { name } = this.#request;
    if (!this.#isReadOnly) throw invalid(`the function ${name} must be readOnly to use tx.share`);
    if (typeof run !== "function") refuse("what tx.share runs", "a plain function", run);
    const args = encodeArguments(given);
    if (args.length <= SHARED_ARGUMENT_BYTES_MAX) return { run: run as SharedPart["run"], args };
    const limit = `at most ${SHARED_ARGUMENT_BYTES_MAX} bytes, these ${args.length}`;
    throw invalid(`the arguments of tx.share have ${limit}: pass IDs`);
  }

  async #invokePart(part: SharedPart, run: StmRun<string>, signal: AbortSignal): Promise<unknown> {
    // An undefined caller would pass for the holder of the edge's secret.
    const missing = (name: string) => (): never => {
      throw invalid(`what tx.share runs has no tx.${name}: use it in ${this.#request.name} itself`);
    };
    const own = { caller: missing("caller"), share: missing("share") };
    const args = json<never[]>().decode(part.args);
    return part.run(this.#transactionOf(run, signal, own), ...args);
  }

  #checkSize({ length }: Bytes): void {
    const bytesMax = this.#isReadOnly ? VALUE_BYTES_MAX : RECEIPT_BYTES_MAX;
    if (length <= bytesMax) return;
    const { name } = this.#request;
    const remedy = this.#isReadOnly ? "return a page" : "return keys, or declare it readOnly";
    throw invalid(`the result of ${name} has ${length} bytes, at most ${bytesMax}: ${remedy}`);
  }

  #transactionOf(
    run: StmRun<string>,
    signal: AbortSignal,
    own: { readonly caller: () => FunctionTx["caller"]; readonly share: FunctionTx["share"] },
  ): FunctionTx {
    const store = this.#store;
    const more: Omit<FunctionTx, keyof StmRun<string> | "caller"> = {
      share: own.share,
      storeName: this.#options.storeName,
      signal,
      as: (codec, ...given) => {
        // A missing value, such as the tenant of a caller who has none, must not select the whole store.
        if (given.length > 0 && given[0] === undefined && isRestricted(this.#request)) {
          throw invalid('the namespace is undefined: pass "" for the whole store');
        }
        const [namespace = ""] = given;
        return run.in(store.as(codec).namespace(namespace));
      },
      addJob: (job, value, options) => {
        const queue = this.#queueOf(job);
        const charge = (): void => {
          if (job.codec?.schema !== undefined) this.#memory.chargeValidation(value);
        };
        if (proceeds(this.#memory, charge)) run.do(queue.job(value, options));
        else this.#countUse();
      },
    };
    // Middleware may replace the caller, for example with one that an admin impersonates.
    const plain = { writable: true, enumerable: true, configurable: true };
    const set = (value: unknown) => Object.defineProperty(run, "caller", { ...plain, value });
    const caller = { get: own.caller, set, enumerable: true, configurable: true };
    return Object.defineProperty(Object.assign(run, more), "caller", caller) as FunctionTx;
  }

  #queueOf<Value>(job: JobDefinition<Value, never>): JobQueue<Value> {
    for (const [name, declared] of this.#declared.queues) {
      if (declared !== job || job.kind !== "job") continue;
      const store = this.#store.as(job.codec ?? json<Value>());
      return new JobQueue(store, name);
    }
    throw invalid("addJob needs a result of defineJob that was also passed to defineFunctions");
  }

  #countAccess(): void {
    if (this.#isOver) throw callIsOver();
    this.#countUse();
  }

  #countUse(): void {
    this.#accesses += 1;
    if (this.#accesses <= ACCESSES_MAX) return;
    throw limitError(this.#request.name, `${ACCESSES_MAX} reads and writes`);
  }

  /** Serves a request of `atomically`. */
  async #call(request: LinkRequest): Promise<LinkResponse> {
    if (request.method === "leaseTimeToLive") return this.#askTtl(request);
    assert(request.method === "range" || request.method === "txn", "a run reads and commits");
    if (request.method === "txn" && isLinkWrite(request)) {
      const corrected = this.#watch?.corrected();
      if (corrected !== undefined) await corrected;
      this.#memory.throwIfStopped();
      if (!this.#isReadOnly) return this.#commit(request.op);
      throw invalid(`the function ${this.#request.name} is readOnly, and must not write`);
    }
    this.#countAccess();
    const send = (resultBytesMax: number) => this.#send({ ...request, resultBytesMax });
    const reading = this.#memory.read(send, rangeResultsIn);
    return this.#watch === undefined ? reading : reading.finally(this.#watch.beginWait());
  }

  /** A rate limiter asks for its key's TTL (`clock-skew.ts`). Without keys, the response is small. */
  #askTtl(request: LinkRequestOf<"leaseTimeToLive">): Promise<LinkResponse> {
    this.#countAccess();
    const asking = this.#send({ ...request, keys: false });
    return this.#watch === undefined ? asking : asking.finally(this.#watch.beginWait());
  }

  async #commit(op: TxnOp): Promise<LinkResponse> {
    assert(!this.#isReadOnly, "a read-only function never commits");
    assert(this.#receipt === undefined, "a call commits once");
    assert(this.#result.length <= RECEIPT_BYTES_MAX, "an outcome fits a receipt");
    // The function's own timers may have held the clock back, and its TTLs must count from now.
    this.#options.timers.inputArrived?.();
    const txn = { ...op, receipt: this.#result };
    const response = await this.#send({ method: "txn", op: txn, serializable: false });
    if (response.method !== "txn" || !response.succeeded) return response;
    this.#receipt = receiptIn(response.results);
    if (this.#receipt !== undefined) return { ...response, results: [] };
    this.#outage = invalid("the call's idempotency key was used for another write");
    throw this.#outage;
  }

  async #send(request: LinkRequest): Promise<LinkResponse> {
    try {
      const response = await this.#port.call(request, this.#millisecondsLeft);
      if (response.header.revision >= this.#header.revision) this.#header = response.header;
      return response;
    } catch (error) {
      if (!isRejection(error)) {
        this.#outage = error;
        throw error;
      }
      if (error.code !== "notCapable") throw error;
      this.#outage = await this.#awaitingUpgrade(error);
      throw this.#outage;
    }
  }

  /** A sleeping store raises its cluster version only when it wakes, which any read makes it do. */
  async #awaitingUpgrade(cause: RpcError): Promise<RpcError> {
    const wake = { method: "memberList", linearizable: true } as const;
    await this.#port.call(wake, this.#millisecondsLeft).catch(() => undefined);
    const text = "functions need release 0.2.0 on all members: finish the upgrade";
    return new RpcError("unavailable", text, { code: cause.code, cause });
  }
}

function misusedShare(): RpcError {
  const text = "the result of tx.share can only be returned: write return tx.share(run, ...args)";
  return new RpcError("failedPrecondition", text, { code: "invalidState" });
}

/** Whether the caller's token is no administrator's. It gets an unexpected exception's id in place of the message. */
export function isRestricted({ caller }: LinkRequestOf<"run">): boolean {
  return caller !== undefined && !caller.isAdmin;
}

function describeFailure(request: LinkRequestOf<"run">, error: unknown): FailedRun {
  const failed = `the function ${request.name} failed`;
  if (!isRestricted(request) || !isAccident(error)) {
    return { error, summary: failed, outcome: encodeError(error) };
  }
  const id = Math.random().toString(16).slice(2, 12);
  const summary = `${failed} (error ${id})`;
  return { error, summary, id, outcome: encodeError(error, `${summary}: see the server's log`) };
}

/** Whether the store has rejected a request for good, so that this is the function's outcome. */
function isRejection(error: unknown): error is RpcError {
  if (!(error instanceof RpcError) || error.outcome !== "none") return false;
  if (TRANSIENT_STATUSES.includes(error.status)) return false;
  return !TRANSIENT_CODES.includes(error.code ?? "");
}

/** Returns the results of a run's read, which is one range or a transaction of ranges. */
export function rangeResultsIn(response: LinkResponse): readonly RangeResult[] {
  if (response.method === "range") return [response];
  assert(response.method === "txn", "a run reads by ranges and transactions");
  return response.results.flatMap((each) => (each.kind === "range" ? [each.result] : []));
}

/** Returns a store that only reads and commits, which is all that `atomically` does. */
function storeOver(
  call: (request: LinkRequest) => Promise<LinkResponse>,
  storeName: string | undefined,
): Store<string> {
  const unused = (): Promise<never> => Promise.reject(invalid("a function only reads and writes"));
  const close = (): void => undefined;
  const core = {
    caller: { call: call as Caller["call"], watch: unused, close },
    leases: { grant: unused, close, closings: 0 },
    session: new SessionMark(),
    endpoints: Object.assign(new Connection(), { storeName }),
  };
  return new Store(core, { space: new KeySpace(), codec: text });
}
