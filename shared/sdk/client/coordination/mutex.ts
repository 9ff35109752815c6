/** Distributed locks: a mutex, a read-write lock and a semaphore. */
import { RpcError } from "../../../api/errors.ts";
import { toBinaryString } from "../../../base/bytes.ts";
import { refuse, textFrom } from "../../../api/arguments.ts";
import type { AnyStore } from "./session.ts";
import { WaitQueue, runHolding } from "./wait-queue.ts";
import type { Holding, LockOptions } from "./wait-queue.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { Opaque } from "../data/opaque.ts";

/**
 * A fair lock with one holder at a time, compatible with etcd's `concurrency.Mutex` and `etcdctl
 * lock`.
 *
 * @example
 * ```ts
 * const mutex = new Mutex(store, "jobs/nightly");
 * await mutex.run(({ token, signal }) => work({ fencingToken: token, signal }));
 * ```
 */
export class Mutex extends Opaque {
  readonly #line: WaitQueue;

  constructor(store: AnyStore, name: string, options: LockOptions = {}) {
    super();
    this.#line = new WaitQueue(store, name, options, { lock: "mutex" });
  }

  /**
   * Waits for the lock. Release it with `release()` or `await using`.
   *
   * @throws {RpcError} If the wait is cancelled or times out, or the lease is lost.
   */
  lock(options: WaitOptions = {}): Promise<Holding> {
    return this.#line.acquire(options);
  }

  /**
   * Acquires the lock, runs `work`, and releases it. `work` gets the fencing token and a signal
   * that aborts if the lock is lost. `options` limit the wait, not the work.
   *
   * @throws {RpcError} `aborted`, after `work` has ended, if the lock was lost while it ran.
   */
  async run<Result>(
    work: (lock: Holding) => Result | Promise<Result>,
    options: WaitOptions = {},
  ): Promise<Result> {
    return runHolding(await this.lock(options), work);
  }

  /** Acquires the lock without waiting. Returns undefined if somebody holds it or waits for it. */
  tryLock(options: WaitOptions = {}): Promise<Holding | undefined> {
    return this.#line.bounded(options, (wait) => this.#tryLock(wait));
  }

  /**
   * Trying a lock that is held takes three writes, where a read would do. So a client reads first
   * if its last try has failed.
   */
  async #tryLock(options: WaitOptions): Promise<Holding | undefined> {
    const { store, prefix } = this.#line;
    const name = `held ${toBinaryString(store.view.space.encode(prefix))}`;
    const wasHeld = store.scope.core.cache?.memo<boolean>(name);
    if (wasHeld?.value && (await this.#line.first(options)).entries.length > 0) return undefined;
    const holding = await this.#line.acquireIfFree(options).catch((error: unknown) => {
      if (error instanceof RpcError && error.status === "alreadyExists") return undefined;
      throw error;
    });
    wasHeld?.store(holding === undefined, 0);
    return holding;
  }
}

/**
 * A lock for many readers or one writer. It is granted in order of arrival, so neither side
 * starves.
 *
 * @example
 * ```ts
 * await using lock = await new ReadWriteLock(store, "catalog").read();
 * ```
 */
export class ReadWriteLock extends Opaque {
  readonly #readers: WaitQueue;
  readonly #writers: WaitQueue;

  constructor(store: AnyStore, name: string, options: LockOptions = {}) {
    super();
    textFrom(name, "a name");
    this.#readers = new WaitQueue(store, `${name}/read`, options, { lock: "read" });
    this.#writers = new WaitQueue(store, `${name}/write`, options, { lock: "write" });
  }

  /** Acquires a shared lock, after all writers that arrived earlier. */
  read(options: WaitOptions = {}): Promise<Holding> {
    return this.#readers.acquire(options, { rivals: [this.#writers.prefix] });
  }

  /** Acquires the exclusive lock, after all readers and writers that arrived earlier. */
  write(options: WaitOptions = {}): Promise<Holding> {
    return this.#writers.acquire(options, { rivals: [this.#writers.prefix, this.#readers.prefix] });
  }
}

/**
 * A lock with up to `permits` holders at a time.
 *
 * @example
 * ```ts
 * await using permit = await new Semaphore(store, "uploads", { permits: 3 }).acquire();
 * ```
 */
export class Semaphore extends Opaque {
  readonly #line: WaitQueue;
  readonly #permits: number;

  constructor(
    store: AnyStore,
    name: string,
    options: LockOptions & {
      /** How many may hold it at a time. All users of a name must agree. */
      readonly permits: number;
    },
  ) {
    super();
    const { permits, ...hold } = options;
    if (!Number.isSafeInteger(permits) || permits < 1) {
      refuse("permits", "an integer of at least 1", permits);
    }
    this.#line = new WaitQueue(store, name, hold, { lock: "semaphore", permits });
    this.#permits = permits;
  }

  /**
   * Waits for a permit.
   *
   * @throws {RpcError} If the wait is cancelled or times out, or the lease is lost.
   */
  acquire(options: WaitOptions = {}): Promise<Holding> {
    return this.#line.bounded(options, async (wait) => {
      const { prefix } = this.#line;
      const waiter = await this.#line.join(wait, { rivals: [prefix] });
      await waiter.among({ prefix, permits: this.#permits }, wait);
      return waiter;
    });
  }
}
