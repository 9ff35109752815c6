/**
 * Helpers that the recipes share: abort signals, deadlines, error classification and unique names.
 */
import { RpcError } from "../api/errors.ts";
import { hexOf } from "../base/bytes.ts";
import { checkOptions } from "../api/arguments.ts";
import { limit } from "../base/time/timers.ts";
import { defaultPlatform } from "./platform.ts";

/** Options of calls that wait for something, such as a lock or an item. */
export interface WaitOptions {
  /** Cancels the wait, which then fails as `canceled`. */
  readonly signal?: AbortSignal | undefined;
  /** Time until the whole wait fails as `deadlineExceeded`. By default it has no limit. */
  readonly timeoutMilliseconds?: number | undefined;
  /** A W3C `traceparent` header. The spans of the wait's requests become part of that trace. */
  readonly traceparent?: string | undefined;
}

/** Runs a wait with a signal that aborts when `options.signal` does, or at the timeout. */
export async function boundedWait<Result>(
  options: WaitOptions,
  wait: (signal: AbortSignal | undefined) => Promise<Result>,
): Promise<Result> {
  checkOptions(options, []);
  const milliseconds = options.timeoutMilliseconds ?? undefined;
  if (milliseconds === undefined) return wait(options.signal);
  const timeout = new AbortController();
  const cancel = limit({ milliseconds }, () => timeout.abort());
  const { signal, off } = joinSignals(options.signal, timeout.signal);
  try {
    return await wait(signal);
  } catch (cause) {
    if (!timeout.signal.aborted || !(cause instanceof RpcError) || cause.code !== "canceled") {
      throw cause;
    }
    const text = `the wait timed out: ${milliseconds} ms`;
    throw new RpcError("deadlineExceeded", text, {
      code: "deadlineExceeded",
      outcome: cause.outcome,
      cause,
    });
  } finally {
    cancel();
    off();
  }
}

/**
 * Returns a signal that aborts with the first of `signals`, and with its reason. `off` removes the
 * listeners.
 */
export function joinSignals(...signals: readonly (AbortSignal | undefined)[]): {
  readonly signal: AbortSignal;
  readonly off: () => void;
} {
  const joined = new AbortController();
  const abort = (): void => joined.abort(signals.find((each) => each?.aborted)?.reason);
  for (const signal of signals) {
    if (signal?.aborted === true) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  }
  return {
    signal: joined.signal,
    off: () => {
      for (const signal of signals) signal?.removeEventListener("abort", abort);
    },
  };
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw abortError(signal);
}

/** Returns an aborted signal's reason if that is an `RpcError`, and otherwise `canceled`. */
export function abortError({ reason }: AbortSignal): RpcError {
  if (reason instanceof RpcError) return reason;
  return new RpcError("canceled", "the wait was cancelled", { code: "canceled", cause: reason });
}

/** Whether the error is transient, so that a background loop should retry. */
export function isTransient(error: unknown): error is RpcError {
  return error instanceof RpcError && (error.retryable || error.status === "deadlineExceeded");
}

/** Whether the error means that no member was reachable. */
export function isOutage(error: unknown): boolean {
  const { status } = error instanceof RpcError ? error : {};
  return status === "unavailable" || status === "deadlineExceeded";
}

/** Whether the store was unreachable or overloaded, and so says nothing about the request. */
export function isUnserved(error: unknown): boolean {
  // As in etcd, the status of an overloaded member's refusal is `unknown`.
  const isOverload = error instanceof RpcError && error.code === "requestTooManyRequests";
  return isOverload || isOutage(error) || isTransient(error);
}

/**
 * Awaits the cleanup of an `await using` scope. An outage must not mask the scope's own result, so
 * it is ignored: whatever could not be released expires with its lease.
 */
export async function atScopeEnd(ending: Promise<void>): Promise<void> {
  try {
    await ending;
  } catch (error) {
    if (!isOutage(error)) throw error;
  }
}

const NAME_BYTES = 12;

/** Returns a random, globally unique name. */
export function uniqueName(): string {
  return hexOf(defaultPlatform().randomBytes(NAME_BYTES));
}

/** Whether the store's quota or a prefix's has refused a write. */
export function isFull(error: unknown): boolean {
  return error instanceof RpcError && (error.code === "noSpace" || error.code === "quotaExceeded");
}
