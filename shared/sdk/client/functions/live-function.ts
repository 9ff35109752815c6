/** `LiveFunction`: the result of a read-only function, kept up to date. `shared/live` is its server. */
import { checkOptions, kindOf } from "../../../api/arguments.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { cancelable } from "../store/cancelable-iterator.ts";
import { LiveRange } from "../live/live.ts";
import type { Entry } from "../data/values.ts";
import { OUTCOME, queryOfCall } from "./live-feed.ts";
import { FunctionError, decodeOutcome } from "./outcome.ts";
import { Opaque } from "../data/opaque.ts";

/** What a live function has last returned, or thrown. */
export interface LiveResult<Value> {
  /** Undefined before the first run, and while there is an error. */
  readonly value: Value | undefined;
  /** What the function has thrown. It stays live, so a later run may succeed. */
  readonly error: FunctionError | undefined;
}

/** A function with the result that a server got from it. `LiveFunction` takes it in place of the method. */
export interface QueryWithInitial<Args extends unknown[], Value> {
  /** A method of `functionsOf`. */
  readonly query: (...args: Args) => Promise<Value>;
  /** The server's result for the same arguments. It is shown until the first run, and never again. */
  readonly initial?: NoInfer<Value> | undefined;
}

type Entries = ReadonlyMap<string, Entry<unknown>>;

const NO_RESULT = { value: undefined, error: undefined };
/** An outcome is decoded once, so that all its readers get the same object. */
const results = /* @__PURE__ */ new WeakMap<object, LiveResult<unknown>>();

/**
 * Follows the result of a read-only function until it is closed. The function runs again whenever
 * something that it has read changes.
 *
 * @example
 * ```ts
 * const board = new LiveFunction(functionsOf<typeof functions>(store).board, "7");
 * board.subscribe(({ value, error }) => render(error?.message ?? value));
 * ```
 */
export class LiveFunction<Value, Args extends unknown[] = never[]>
  extends Opaque
  implements AsyncIterable<LiveResult<Value>>
{
  /** The server's result, and the state of the range for which it stands. */
  readonly #initial: { readonly entries: Entries; readonly result: LiveResult<Value> } | undefined;
  readonly #range: LiveRange<Bytes>;

  /** `method` is a method of `functionsOf`, whose `signal` also closes the live function. */
  constructor(
    method: ((...args: Args) => Promise<Value>) | QueryWithInitial<Args, Value>,
    ...args: Args
  ) {
    super();
    const given = kindOf(method) === "Object" ? method : { query: method };
    const options = given as QueryWithInitial<Args, Value>;
    checkOptions(options, ["query", "initial"], []);
    const query = queryOfCall(options.query, args);
    const initial = "initial" in options ? { entries: [] } : undefined;
    this.#range = new LiveRange(query, { signal: query.store.defaults.signal, initial });
    const result = { value: options.initial, error: undefined };
    this.#initial = initial && { entries: this.#range.current, result };
  }

  /** Resolves after the first run, even if that has thrown. Rejects like `LiveRange.ready`. */
  get ready(): Promise<void> {
    return this.#range.ready;
  }

  /** The latest result. It is the same object until the result changes. */
  get current(): LiveResult<Value> {
    return this.#resultIn(this.#range.current);
  }

  #resultIn(entries: Entries): LiveResult<Value> {
    return entries === this.#initial?.entries ? this.#initial.result : resultIn(entries);
  }

  /** Stops following the function, and ends all loops and subscriptions. */
  close(): void {
    this.#range.close();
  }

  /** Calls `listener` with the first result and after changes, like `LiveRange.subscribe`. */
  subscribe(
    listener: (result: LiveResult<Value>) => void,
    failed?: (error: unknown) => void,
  ): () => void {
    return this.#range.subscribe((entries) => listener(this.#resultIn(entries)), failed);
  }

  /** Yields the current result, and then each later one. */
  [Symbol.asyncIterator](): AsyncGenerator<LiveResult<Value>, void, void> {
    const states = this.#range[Symbol.asyncIterator]();
    return cancelable(resultsIn<Value>(states), () => void states.return());
  }
}

async function* resultsIn<Value>(
  states: AsyncIterable<Entries>,
): AsyncGenerator<LiveResult<Value>, void, void> {
  for await (const entries of states) yield resultIn(entries);
}

/** Decodes the state of a range that follows a call. */
export function resultIn<Value>(entries: Entries): LiveResult<Value> {
  const outcome = entries.get(OUTCOME)?.bytes;
  if (outcome === undefined) return NO_RESULT;
  const result = results.get(outcome) ?? decodeResult(outcome);
  results.set(outcome, result);
  return result as LiveResult<Value>;
}

function decodeResult(outcome: Bytes): LiveResult<unknown> {
  try {
    return { value: decodeOutcome(outcome), error: undefined };
  } catch (error) {
    if (error instanceof FunctionError) return { value: undefined, error };
    throw error;
  }
}
