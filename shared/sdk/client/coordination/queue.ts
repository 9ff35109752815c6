/**
 * Distributed queues with at-most-once delivery. A dequeued item is deleted, so it is lost if its
 * consumer dies, and may be lost if a dequeue fails with outcome `unknown`.
 *
 * An item is a key directly below the queue's name. Deeper keys are ignored, such as the items of
 * the queue "mail/urgent" below "mail".
 */
import { checkOptions, refuse, textFrom } from "../../../api/arguments.ts";
import type { RpcError } from "../../../api/errors.ts";
import { toBinaryString } from "../../../base/bytes.ts";
import { key as keyIs, nested, remove } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import type { Entry } from "../data/values.ts";
import { throwIfAborted, uniqueName, boundedWait } from "../../../transport/signals.ts";
import { Contention, DequeueBackoff, type BackoffHooks } from "./queue-contention.ts";
import { headOf, type Head, type HeadRead } from "./queue-head.ts";
import { firstMatching, untilChanged } from "./wait-queue.ts";
import type { WaitOptions } from "../../../transport/signals.ts";

/** A dequeued item: its value, its key, and the revision at which it was enqueued. */
export interface QueueItem<Value> {
  readonly value: Value;
  readonly key: string;
  readonly revision: number;
}

/** The base of both queues. A subclass decides which item is next. */
abstract class Items<Value> {
  protected readonly store: Store<Value>;
  protected readonly prefix: string;
  readonly #ownContention = new Contention();

  constructor(store: Store<Value>, name: string) {
    this.store = store;
    this.prefix = `${textFrom(name, "a name")}/`;
  }

  /**
   * Removes and returns the next item, waiting for one if the queue is empty.
   *
   * @throws {RpcError} `unavailable` if an outage outlasts the client's timeout, unless the wait has
   *   its own `timeoutMilliseconds`.
   */
  dequeue(options: WaitOptions = {}): Promise<QueueItem<Value>> {
    return boundedWait(options, (signal) => this.#untilItem({ ...options, signal }));
  }

  #traced({ traceparent }: WaitOptions): Store<Value> {
    return this.store.withDefaults({ traceparent });
  }

  async #untilItem(options: WaitOptions): Promise<QueueItem<Value>> {
    const { signal, timeoutMilliseconds } = options;
    const store = this.#traced(options);
    const deadline = performance.now() + (timeoutMilliseconds ?? Infinity);
    const hooks: BackoffHooks<Value> = {
      backOff: () =>
        this.#contention().backOff(deadline - performance.now(), signal ?? store.defaults.signal),
      isOvertaken: (item, head) => this.isOvertaken?.(store, item, head, signal),
    };
    for (;;) {
      const { item, revision } = await this.#take(store, signal, new DequeueBackoff(hooks));
      if (item !== undefined) return item;
      const { prefix } = this;
      await untilChanged(
        store,
        { prefix },
        { from: revision + 1, only: "put", signal, isUnbounded: timeoutMilliseconds === undefined },
      );
    }
  }

  /** Removes and returns the next item, or undefined if the queue is empty. */
  async tryDequeue(options: WaitOptions = {}): Promise<QueueItem<Value> | undefined> {
    return (await boundedWait(options, (signal) => this.#take(this.#traced(options), signal))).item;
  }

  /** Returns the next item, and as many of the following ones as `batch` allows. */
  protected abstract next(
    store: Store<Value>,
    signal: AbortSignal | undefined,
    batch?: Batch,
  ): Promise<Found<Value>>;

  /**
   * Whether `item` is still there behind `head`, so that no rival has taken it.
   * @internal
   */
  protected isOvertaken?(
    store: Store<Value>,
    item: Entry<Value>,
    head: Entry<Value>,
    signal: AbortSignal | undefined,
  ): Promise<boolean>;

  protected async put(place: string, value: Value, options: WaitOptions): Promise<void> {
    checkOptions(options, []);
    const key = `${this.prefix}${place}${uniqueName()}`;
    await this.store.put(key, value, options);
  }

  /** Takes the next item. If there is none, `revision` is one at which the queue was empty. */
  async #take(
    store: Store<Value>,
    signal: AbortSignal | undefined,
    backoff?: DequeueBackoff<Value>,
  ): Promise<{ readonly item: QueueItem<Value> | undefined; readonly revision: number }> {
    const contention = this.#contention();
    for (;;) {
      throwIfAborted(signal);
      const { candidates: limit, mayBatch } = contention;
      try {
        const { entry, head, revision } = await this.next(store, signal, { limit, mayBatch });
        if (entry === undefined) return { item: undefined, revision };
        const hasWaited = await backoff?.offerToRivals(entry, revision);
        if (hasWaited) continue;
        const candidates = head?.entries ?? [entry];
        const sentAt = performance.now();
        const position = await removeFirst(store, candidates, signal);
        contention.raced(candidates, position, performance.now() - sentAt);
        const taken = candidates[position];
        if (taken === undefined) continue;
        head?.skip?.(position + 1);
        return {
          item: { value: taken.value, key: taken.key, revision: taken.modRevision },
          revision,
        };
      } catch (error) {
        if (!mayBatch || !BATCH_REFUSALS.includes((error as RpcError).code)) throw error;
        contention.mayBatch = false;
      }
    }
  }

  /** An app may create a queue for each dequeue, so the client's cache keeps what they learn. */
  #contention(): Contention {
    const { scope, view } = this.store;
    const name = `queue contention ${toBinaryString(view.space.range(this.prefix).key)}`;
    const slot = scope.core.cache?.memo<Contention>(name);
    if (slot?.value === undefined) slot?.store(this.#ownContention, 0);
    return slot?.value ?? this.#ownContention;
  }
}

const BATCH_REFUSALS: readonly RpcError["code"][] = [
  "tooManyOps",
  "requestTooLarge",
  "responseTooLarge",
];

/** Removes the first candidate that still exists, unless it has changed. Returns its position, or -1. */
async function removeFirst<Value>(
  store: Store<Value>,
  candidates: readonly Entry<Value>[],
  signal: AbortSignal | undefined,
): Promise<number> {
  const areGone = candidates.map(({ keyBytes }) => keyIs(keyBytes).isMissing());
  const removals = candidates.map(({ keyBytes, modRevision }, position) => ({
    if: [keyIs(keyBytes).modRevision.equals(modRevision), ...areGone.slice(0, position)],
    do: [remove(keyBytes)],
  }));
  // The store evaluates all conditions before any write, so at most one removal applies.
  const others = removals.slice(1).map((removal) => nested<Value>(removal));
  const { succeeded, results } = await store.txn({ ...removals[0], else: others }, { signal });
  return [succeeded, ...results.map((each) => each.kind === "txn" && each.succeeded)].indexOf(true);
}

/**
 * A FIFO queue, ordered by revision. An item is lost if its consumer dies; `JobQueue` retries
 * instead.
 *
 * @example
 * ```ts
 * const mail = new Queue(store, "mail");
 * await mail.enqueue("hello");
 * const { value } = await mail.dequeue();
 * ```
 */
export class Queue<Value> extends Items<Value> {
  /** Appends an item. */
  enqueue(value: Value, options: WaitOptions = {}): Promise<void> {
    return this.put("", value, options);
  }

  protected override next(
    store: Store<Value>,
    signal: AbortSignal | undefined,
    batch?: Batch,
  ): Promise<Found<Value>> {
    return oldestIn(store, this.prefix, signal, batch);
  }
}

const PRIORITY_MAX = 99_999;
const PRIORITY_DIGITS = 5;

/**
 * A queue that returns the lowest priority number first, and equal priorities in FIFO order.
 *
 * @example
 * ```ts
 * await new PriorityQueue(store, "mail").enqueue("password reset", 0);
 * ```
 */
export class PriorityQueue<Value> extends Items<Value> {
  /** Adds an item. `priority` is an integer from 0 to 99999. */
  async enqueue(value: Value, priority: number, options: WaitOptions = {}): Promise<void> {
    if (!Number.isInteger(priority) || priority < 0 || priority > PRIORITY_MAX) {
      refuse("a priority", `an integer from 0 to ${PRIORITY_MAX}`, priority);
    }
    await this.put(`${String(priority).padStart(PRIORITY_DIGITS, "0")}/`, value, options);
  }

  protected override async next(
    store: Store<Value>,
    signal: AbortSignal | undefined,
    batch?: Batch,
  ): Promise<Found<Value>> {
    const { prefix } = this;
    // An item's key starts with its priority. The pattern is local, because esbuild can't tree-shake it as a constant.
    const form = new RegExp(`^\\d{${PRIORITY_DIGITS}}/[^/]+$`);
    const read = { limit: 1, keysOnly: true, signal };
    for (;;) {
      const { entries, revision } = await firstMatching(store, { prefix, form }, read);
      const [first] = entries;
      if (first === undefined) return { entry: undefined, revision };
      const oldest = await oldestIn(store, this.#prefixOf(first), signal, batch);
      // Other consumers may have emptied this priority; then try the next one.
      if (oldest.entry !== undefined) return oldest;
    }
  }

  /** @internal */
  protected override async isOvertaken(
    store: Store<Value>,
    item: Entry<Value>,
    head: Entry<Value>,
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    if (this.#prefixOf(head) >= this.#prefixOf(item)) return false;
    return (await store.get(item.keyBytes, { signal })) !== undefined;
  }

  /** Returns the prefix of all items with this item's priority. */
  #prefixOf({ key }: { readonly key: string }): string {
    return key.slice(0, this.prefix.length + PRIORITY_DIGITS + 1);
  }
}

type Batch = Omit<HeadRead, "signal">;

interface Found<Value> {
  readonly entry: Entry<Value> | undefined;
  readonly revision: number;
  /** @internal The entry with those that follow it. */
  readonly head?: Head<Value>;
}

/** Returns the oldest item directly below a prefix. */
async function oldestIn<Value>(
  store: Store<Value>,
  prefix: string,
  signal: AbortSignal | undefined,
  batch: Batch = { limit: 1, mayBatch: false },
): Promise<Found<Value>> {
  const head = await headOf(store, prefix, { ...batch, signal });
  return { entry: head.entries[0], revision: head.revision, head };
}
