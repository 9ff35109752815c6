/** Barriers, at which processes wait for a signal or for each other. */
import { RpcError } from "../../../api/errors.ts";
import { refuse, textFrom } from "../../../api/arguments.ts";
import { key as keyIs, put, remove } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import { cleanUp } from "../store/clean-up.ts";
import { text } from "../data/values.ts";
import type { AnyStore } from "./session.ts";
import { joinSignals, throwIfAborted, boundedWait } from "../../../transport/signals.ts";
import { WaitQueue, untilNoneBefore, untilChanged, untilDeleted } from "./wait-queue.ts";
import type { LockOptions, Waiter } from "./wait-queue.ts";
import type { WaitOptions } from "../../../transport/signals.ts";

/**
 * A barrier that is closed while its key exists. Opening it releases all waiters.
 *
 * @example
 * ```ts
 * const migration = new Barrier(store, "migration");
 * await migration.close(); // in the process that migrates, followed by open()
 * await migration.wait(); // in all others
 * ```
 */
export class Barrier {
  readonly #store: Store<string>;
  readonly #key: string;

  constructor(store: AnyStore, key: string) {
    this.#store = store.as(text);
    this.#key = textFrom(key, "a key");
  }

  /**
   * Closes the barrier.
   *
   * @throws {RpcError} `alreadyExists` if it is already closed.
   */
  async close(options: WaitOptions = {}): Promise<void> {
    const create = { if: [keyIs(this.#key).isMissing()], do: [put(this.#key, "")] };
    const { succeeded } = await this.#store.txn(create, options);
    if (!succeeded)
      throw new RpcError("alreadyExists", `${this.#key} is already closed`, { code: "lockHeld" });
  }

  /** Opens the barrier. Opening an open barrier does nothing. */
  async open(options: WaitOptions = {}): Promise<void> {
    await this.#store.delete(this.#key, options);
  }

  /**
   * Resolves once the barrier is open, or immediately if it is.
   *
   * @throws {RpcError} `unavailable` if an outage outlasts the client's timeout, unless the wait has
   *   its own `timeoutMilliseconds`.
   */
  wait(options: WaitOptions = {}): Promise<void> {
    return boundedWait(options, (signal) => this.#untilOpen({ ...options, signal }));
  }

  async #untilOpen({ signal, traceparent, timeoutMilliseconds }: WaitOptions): Promise<void> {
    const isUnbounded = timeoutMilliseconds === undefined;
    const store = this.#store.withDefaults({ traceparent });
    for (;;) {
      throwIfAborted(signal);
      const { entries, revision } = await store.list(this.#key, { limit: 1, signal });
      if (entries.length === 0) return;
      await untilDeleted(store, this.#key, { from: revision + 1, signal, isUnbounded });
    }
  }
}

/**
 * A section that `count` participants enter together and leave together. A participant that dies
 * inside counts as having left once its lease expires.
 *
 * @example
 * ```ts
 * const step = new DoubleBarrier(store, "step-1", { count: 3 });
 * await step.enter();
 * await compute();
 * await step.leave();
 * ```
 */
export class DoubleBarrier {
  readonly #store: Store<string>;
  /** The participants that have entered. */
  readonly #waiters: WaitQueue;
  readonly #ready: string;
  readonly #count: number;
  #inside: Waiter | undefined;
  /** The revision at which this participant was let in. Its whole group had entered by then. */
  #since = 0;

  constructor(
    store: AnyStore,
    name: string,
    options: LockOptions & {
      /** The number of participants. */
      readonly count: number;
    },
  ) {
    const { count, ...hold } = options;
    this.#waiters = new WaitQueue(store, `${textFrom(name, "a name")}/waiters`, hold, {
      lock: "barrier",
    });
    this.#store = this.#waiters.store;
    this.#ready = `${name}/ready`;
    if (!Number.isSafeInteger(count)) refuse("the count of a barrier", "an integer", count);
    this.#count = count;
  }

  /**
   * Resolves once `count` participants have arrived. Each participant needs its own object.
   *
   * @throws {RpcError} `failedPrecondition` if this object has already entered.
   */
  enter(options: WaitOptions = {}): Promise<void> {
    return this.#waiters.bounded(options, (wait) => this.#enter(wait));
  }

  async #enter(options: WaitOptions): Promise<void> {
    if (this.#inside !== undefined)
      throw new RpcError("failedPrecondition", "this participant has already entered", {
        code: "invalidState",
      });
    // All previous participants may have died inside, leaving the ready key behind.
    await this.#clear(options);
    const waiter = await this.#waiters.join(options);
    this.#inside = waiter;
    // A participant whose lease is lost no longer counts, and would wait forever.
    const { signal, off } = joinSignals(options.signal, waiter.signal);
    try {
      this.#since = await this.#untilReady({ ...options, signal });
    } catch (error) {
      // A participant that gives up must not count as arrived.
      this.#inside = undefined;
      const { aborted } = signal;
      await waiter.release().catch(() => undefined);
      if (aborted) throwIfAborted(signal);
      throw error;
    } finally {
      off();
    }
  }

  /** Resolves with a revision at which all participants had arrived. */
  async #untilReady({ signal, traceparent }: WaitOptions): Promise<number> {
    const store = this.#store.withDefaults({ traceparent });
    const ready = this.#ready;
    const waiters = this.#waiters.prefix;
    for (;;) {
      throwIfAborted(signal);
      const { succeeded, results, revision } = await store.txn(
        {
          if: [keyIs(ready).exists()],
          else: [{ kind: "get", selector: { prefix: waiters }, options: { countOnly: true } }],
        },
        { signal },
      );
      if (succeeded) return revision;
      if (results[0].count >= this.#count) {
        return (await store.put(ready, "", { signal })).revision;
      }
      await untilChanged(store, ready, { from: revision + 1, only: "put", signal });
    }
  }

  /**
   * Resolves once all participants have left.
   *
   * @throws {RpcError} `failedPrecondition` if this object has not entered.
   */
  leave(options: WaitOptions = {}): Promise<void> {
    return this.#waiters.bounded(options, (wait) =>
      this.#leave(wait, options.timeoutMilliseconds === undefined),
    );
  }

  async #leave(options: WaitOptions, isUnbounded: boolean): Promise<void> {
    const { signal, traceparent } = options;
    const inside = this.#inside;
    if (inside === undefined)
      throw new RpcError("failedPrecondition", "this participant has not entered", {
        code: "invalidState",
      });
    this.#inside = undefined;
    await inside.release();
    // Wait only for this group: others may already have entered the next round.
    const line = { prefix: this.#waiters.prefix, revision: this.#since, signal, isUnbounded };
    await untilNoneBefore(this.#store.withDefaults({ traceparent }), line);
    await this.#clear(options);
  }

  /** Deletes the ready key once nobody is inside, so that the barrier can be reused. */
  async #clear(options: WaitOptions): Promise<void> {
    const isEmpty = keyIs({ prefix: this.#waiters.prefix }).isMissing();
    await cleanUp(() => this.#store.txn({ if: [isEmpty], do: [remove(this.#ready)] }, options));
  }
}
