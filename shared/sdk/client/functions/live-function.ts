/** `LiveFunction`: the result of a read-only function, kept up to date. `shared/live` is its server. */
import type { Bytes } from "../../../base/bytes.ts";
import { cancelable } from "../store/cancelable-iterator.ts";
import { LiveRange } from "../live/live.ts";
import type { Entry } from "../data/values.ts";
import { OUTCOME, queryOfCall } from "./live-feed.ts";
import { FunctionError, decodeOutcome } from "./outcome.ts";

/** What a live function has last returned, or thrown. */
export interface LiveResult<Value> {
  /** Undefined before the first run, and while there is an error. */
  readonly value: Value | undefined;
  /** What the function has thrown. It stays live, so a later run may succeed. */
  readonly error: FunctionError | undefined;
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
export class LiveFunction<Value, Args extends unknown[] = never[]> implements AsyncIterable<
  LiveResult<Value>
> {
  /** Resolves after the first run, even if that has thrown. Rejects like `LiveRange.ready`. */
  readonly ready: Promise<void>;
  readonly #range: LiveRange<Bytes>;

  /** `method` is a method of `functionsOf`, whose `signal` also closes the live function. */
  constructor(method: (...args: Args) => Promise<Value>, ...args: Args) {
    const query = queryOfCall(method, args);
    this.#range = new LiveRange(query, { signal: query.store.defaults.signal });
    this.ready = this.#range.ready;
  }

  /** The latest result. It is the same object until the result changes. */
  get current(): LiveResult<Value> {
    return resultIn(this.#range.current);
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
    return this.#range.subscribe((entries) => listener(resultIn(entries)), failed);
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
