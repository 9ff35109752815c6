/**
 * Reads ranges of any size without blocking the event loop. A point read runs at once. Other reads
 * use a cursor at a pinned revision, and the host serves other input between its steps.
 */
import { rpcError } from "../../../api/errors.ts";
import { overloadError } from "../../../api/limit-error.ts";
import { LIMITS } from "../../../base/limits.ts";
import { isPlainGet, resultOfGet } from "../../../mvcc/plain-get.ts";
import type { Cursor, KeyValueTaker, MvccStore, StepBudget } from "../../../mvcc/store.ts";
import type { RangeQuery, RangeResult } from "../../../mvcc/types.ts";
import type { CallContext } from "../../services.ts";
import type { ReadBounds } from "./read-bounds.ts";
import type { ReadScheduler } from "./read-scheduler.ts";
import type { LongRead } from "./read-window.ts";

/** The state of a member or a replica, as a read needs it. */
export interface ReadableState {
  readonly store: Pick<MvccStore, "get" | "range" | "openRange">;
  /** Changes when a snapshot replaces the state. */
  readonly replacements: number;
}

/**
 * Tracks whether the caller of a read has cancelled. Create it when the call begins, or a
 * cancellation may be missed.
 */
export class RangeCaller {
  readonly call: CallContext;
  hasLeft = false;
  /** What its read held after the step that ran at once. */
  firstStepBytes = 0;
  /** The functions that wake its reads, which may be paused. */
  readonly paused = new Set<() => void>();
  /** Absent if its results may have any size. */
  readonly bounds: ReadBounds | undefined;

  constructor(call: CallContext, bounds?: ReadBounds) {
    this.call = call;
    this.bounds = bounds;
    call.onCancel(() => {
      this.hasLeft = true;
      for (const wake of this.paused) wake();
    });
  }
}

/** A step reads at most this many portions, and ends earlier if its time is up. */
const PORTIONS_MAX = 10;
export const PORTION = {
  rows: LIMITS.stepRowsMax / PORTIONS_MAX,
  bytes: LIMITS.stepBytesMax / PORTIONS_MAX,
} as const;

/**
 * Returns the result directly if it is cheap or fits in one portion, and a promise otherwise.
 * Throws `RpcError` for an unavailable revision, or past the caller's bounds. For `taker`, see `MvccStore.openRange`.
 */
export function readRange(
  query: RangeQuery,
  state: ReadableState,
  turns: ReadScheduler,
  caller?: RangeCaller,
  taker?: KeyValueTaker,
): RangeResult | Promise<RangeResult> {
  const { store } = state;
  if (isPlainGet(query)) return resultOfGet(store.get(query.key));
  if (query.rangeEnd.length === 0) {
    const result = store.range(query);
    if ("code" in result) throw rpcError(result.code);
    return result;
  }
  const cursor = store.openRange(query, taker);
  if ("code" in cursor) throw rpcError(cursor.code);
  const bounds = caller?.bounds;
  const bounded = bounds ? new BoundedRange(cursor, bounds, taker !== undefined) : cursor;
  return runCursor(bounded, state, turns, caller);
}

/** A range that fails as soon as it exceeds its bounds. */
class BoundedRange implements Required<Cursor<RangeResult>> {
  readonly #cursor: Cursor<RangeResult>;
  readonly #bounds: ReadBounds;
  readonly #isEncoded: boolean;

  constructor(cursor: Cursor<RangeResult>, bounds: ReadBounds, isEncoded: boolean) {
    this.#cursor = cursor;
    this.#bounds = bounds;
    this.#isEncoded = isEncoded;
  }

  get heldBytes(): number {
    return this.#cursor.heldBytes ?? 0;
  }

  get gathered(): Cursor<RangeResult>["gathered"] {
    return this.#cursor.gathered;
  }

  advance(budget: StepBudget): boolean {
    const isDone = this.#cursor.advance(budget);
    const { gathered } = this.#cursor;
    if (gathered !== undefined) this.#bounds.check(gathered, this.#isEncoded);
    return isDone;
  }

  result(): RangeResult {
    return this.#cursor.result();
  }

  close(): void {
    this.#cursor.close();
  }
}

/** Returns what `readRange` has read at once. `caller` is undefined for a point read. */
export function firstStepBytes(
  found: ReturnType<typeof readRange>,
  caller: RangeCaller | undefined,
): number {
  if (caller !== undefined) return caller.firstStepBytes;
  return found instanceof Promise ? 0 : (found.kvs[0]?.value.length ?? 0);
}

/**
 * Runs a cursor to its end and closes it. Fails if a snapshot replaces the state meanwhile, or if
 * the caller cancels. With a caller, it may also be refused under overload.
 */
export function runCursor<Result>(
  cursor: Cursor<Result>,
  state: ReadableState,
  turns: ReadScheduler,
  caller?: RangeCaller,
): Result | Promise<Result> {
  let isDone: boolean;
  try {
    isDone = cursor.advance(PORTION);
  } catch (error) {
    cursor.close();
    throw error;
  }
  if (caller !== undefined) caller.firstStepBytes = cursor.heldBytes ?? 0;
  if (isDone) return finish(cursor);
  return runSteps(cursor, state, turns, caller);
}

function runSteps<Result>(
  cursor: Cursor<Result>,
  state: ReadableState,
  turns: ReadScheduler,
  caller: RangeCaller | undefined,
): Promise<Result> {
  const { replacements } = state;
  const { window } = turns;
  return new Promise((resolve, reject) => {
    const fail = (error: unknown): void => {
      caller?.paused.delete(wake);
      cursor.close();
      reject(error);
    };
    const step = (): void => {
      try {
        if (state.replacements !== replacements) throw rpcError("leaderChanged");
        if (caller?.hasLeft === true) throw rpcError("canceled");
        if (!doStep(cursor, turns)) {
          window.stepped(read, turns.now());
          return turns.deferRead(step, cursor.heldBytes ?? 0, read);
        }
        resolve(finish(cursor));
        caller?.paused.delete(wake);
        window.ended(read, true, turns.now());
      } catch (error) {
        fail(error);
        window.ended(read, false, turns.now());
      }
      turns.ended(step, caller?.call.connection);
    };
    const wake = (): void => {
      window.cancelled(read, turns.now());
      turns.ended(step);
    };
    const queuedAt = turns.now();
    const read: LongRead = {
      flow: caller?.call.connection,
      queuedAt,
      expiresAt: queuedAt + (caller?.call.timeoutMilliseconds ?? Infinity),
      admitted: () => turns.deferRead(step, cursor.heldBytes ?? 0, read),
      refused: (pushback) =>
        fail(caller?.hasLeft === true ? rpcError("canceled") : overloadError(pushback)),
    };
    caller?.paused.add(wake);
    if (caller === undefined) read.admitted();
    else window.add(read);
  });
}

/**
 * Returns true when the cursor is at its end. On Workers the clock doesn't advance here, so the
 * portion count ends the step, or the bytes: one portion may be a value of any size.
 */
function doStep(cursor: Cursor<unknown>, turns: ReadScheduler): boolean {
  const end = turns.stepDeadline();
  const bytesMax = (cursor.heldBytes ?? 0) + LIMITS.stepBytesMax;
  for (let portions = 0; portions < PORTIONS_MAX; portions += 1) {
    if (cursor.advance(PORTION)) return true;
    if (turns.now() >= end || (cursor.heldBytes ?? 0) >= bytesMax) return false;
  }
  return false;
}

function finish<Result>(cursor: Cursor<Result>): Result {
  const result = cursor.result();
  cursor.close();
  return result;
}
