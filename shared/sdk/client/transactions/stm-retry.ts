/**
 * The retry loop of `atomically` and `update`. Runs that conflict queue up within a process, and
 * back off at random between processes. `queuesOf` has the exceptions.
 */
import { RpcError } from "../../../api/errors.ts";
import { isWorkerd } from "../../../base/is-workerd.ts";
import { pause, within } from "../../../base/time/timers.ts";
import type { Schedule } from "../../../base/time/timers.ts";
import { backoff } from "../../../transport/retry-loop.ts";
import type { BasicStore } from "../data/basic-store.ts";
import { boundedWait, throwIfAborted } from "../../../transport/signals.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { RunHost, RunQueues } from "./run-host.ts";
import type { Snapshot } from "./stm-snapshot.ts";
import { RunState } from "./stm-state.ts";
import { IMMEDIATE_RETRIES, STM_TURN_MILLISECONDS } from "./stm-tuning.ts";

/** Attempts of one `atomically` that may conflict before it gives up. */
export const STM_ATTEMPTS_MAX = 100;

export function runUntilCommitted<Result>(
  store: BasicStore<unknown>,
  body: (state: RunState) => Result | Promise<Result>,
  options: WaitOptions,
  host: RunHost = {},
): Promise<{ readonly result: Result; readonly revision: number }> {
  const { inTurn } = store.scope.client;
  const run = (signal: AbortSignal | undefined) =>
    retry(store, body, { signal, traceparent: options.traceparent }, host);
  return boundedWait(options, inTurn ? (signal) => inTurn({ ...options, signal }, run) : run);
}

async function retry<Result>(
  store: BasicStore<unknown>,
  body: (state: RunState) => Result | Promise<Result>,
  call: WaitOptions,
  host: RunHost,
): Promise<{ readonly result: Result; readonly revision: number }> {
  const { signal } = call;
  const { schedule } = host;
  const lines = queuesOf(store, host);
  let leave: (() => void) | undefined;
  let snapshot: Snapshot | undefined;
  try {
    for (let attempt = 0; attempt < STM_ATTEMPTS_MAX; attempt += 1) {
      throwIfAborted(signal);
      const state: RunState = new RunState(store, call, host, snapshot);
      try {
        const result = await body(state);
        // A first run must not overtake runs that are queued for one of its keys.
        const isNew = attempt === 0 && [...state.written.keys()].some((key) => lines?.has(key));
        const committed = isNew ? undefined : await state.commit();
        if (committed !== undefined) return { result, revision: committed.revision };
      } catch (error) {
        // The snapshot was compacted during the run; the next run takes a newer one.
        if (!(error instanceof RpcError) || error.code !== "compacted") throw error;
      }
      throwIfAborted(signal);
      snapshot = state.reread;
      if (leave === undefined && lines) {
        if (state.touched.some((key) => lines.has(key))) snapshot = undefined;
        leave = await joinQueues(lines, state.touched, signal, schedule);
      } else if (snapshot?.revision === undefined || attempt >= IMMEDIATE_RETRIES) {
        snapshot = undefined;
        await pause(backoff(attempt + 1, Math.random()) * Math.random(), signal, schedule);
      }
      snapshot ??= state.snapshot.next();
    }
  } finally {
    leave?.();
  }
  const times = STM_ATTEMPTS_MAX;
  const text = `the transaction conflicted ${times} times: nothing was written, try again later`;
  throw new RpcError("aborted", text, { code: "tooManyConflicts" });
}

const processQueues: RunQueues = new Map();

/** Returns the queues that a run joins after a conflict, if it joins any. */
function queuesOf(store: BasicStore<unknown>, host: RunHost): RunQueues | undefined {
  // In a Worker, a request must not wait for another. An ordered transaction makes no request
  // while it waits in a queue, so it would lose its turn to a later write.
  const isUnqueued = host.isUnqueued || isWorkerd() || store.scope.client.inTurn;
  return host.queues ?? (isUnqueued ? undefined : processQueues);
}

/** Resolves at the front of the queues for these keys, with a function that leaves them. */
async function joinQueues(
  lines: RunQueues,
  keys: readonly string[],
  signal: AbortSignal | undefined,
  schedule: Schedule | undefined,
): Promise<() => void> {
  const before = keys.flatMap((key) => lines.get(key) ?? []);
  let leave = (): void => undefined;
  const left = new Promise<void>((resolve) => {
    leave = resolve;
  });
  const place = Promise.all([...before, left]);
  for (const key of keys) lines.set(key, place);
  void place.then(() => {
    for (const key of keys) if (lines.get(key) === place) lines.delete(key);
  });
  // An earlier run may never finish, so the wait is bounded.
  const bounds = { milliseconds: STM_TURN_MILLISECONDS, signal, schedule };
  await within(Promise.all(before), bounds, () => new Error("over")).catch(() => undefined);
  return leave;
}
