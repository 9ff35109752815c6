/**
 * Distributed queues with at-most-once delivery. A dequeued item is deleted, so it is lost if its
 * consumer dies, and may be lost if a dequeue fails with outcome `unknown`.
 *
 * An item is a key directly below the queue's name. Deeper keys are ignored, such as the items of
 * the queue "mail/urgent" below "mail".
 */
import { checkOptions, refuse, textFrom } from "../../../api/arguments.ts";
import { key as keyIs, remove } from "../data/operations.ts";
import type { ReadOptions, Store } from "../store/store.ts";
import type { Entry } from "../data/values.ts";
import { throwIfAborted, uniqueName, boundedWait } from "../../../transport/signals.ts";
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
    for (;;) {
      const { item, revision } = await this.#take(store, signal);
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

  protected abstract next(
    store: Store<Value>,
    signal: AbortSignal | undefined,
  ): Promise<Found<Value>>;

  protected async put(place: string, value: Value, options: WaitOptions): Promise<void> {
    checkOptions(options, []);
    const key = `${this.prefix}${place}${uniqueName()}`;
    await this.store.put(key, value, options);
  }

  /** Takes the next item. If there is none, `revision` is one at which the queue was empty. */
  async #take(
    store: Store<Value>,
    signal: AbortSignal | undefined,
  ): Promise<{ readonly item: QueueItem<Value> | undefined; readonly revision: number }> {
    for (;;) {
      throwIfAborted(signal);
      const { entry, revision } = await this.next(store, signal);
      if (entry === undefined) return { item: undefined, revision };
      const { key, keyBytes, modRevision } = entry;
      const { succeeded } = await store.txn(
        { if: [keyIs(keyBytes).modRevision.equals(modRevision)], do: [remove(keyBytes)] },
        { signal },
      );
      // If the transaction failed, another consumer took the item first.
      if (succeeded) return { item: { value: entry.value, key, revision: modRevision }, revision };
    }
  }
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
  ): Promise<Found<Value>> {
    return oldestIn(store, this.prefix, signal);
  }
}

const PRIORITY_MAX = 99_999;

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
    await this.put(`${String(priority).padStart(5, "0")}/`, value, options);
  }

  protected override async next(
    store: Store<Value>,
    signal: AbortSignal | undefined,
  ): Promise<Found<Value>> {
    const { prefix } = this;
    const read = { keysOnly: true, signal };
    for (;;) {
      const { entry: first, revision } = await firstItem(store, prefix, RANKED, read);
      if (first === undefined) return { entry: undefined, revision };
      const oldest = await oldestIn(store, first.key.slice(0, prefix.length + 6), signal);
      // Other consumers may have emptied this priority; then try the next one.
      if (oldest.entry !== undefined) return oldest;
    }
  }
}

interface Found<Value> {
  readonly entry: Entry<Value> | undefined;
  readonly revision: number;
}

/** Returns the oldest item directly below a prefix. */
async function oldestIn<Value>(
  store: Store<Value>,
  prefix: string,
  signal: AbortSignal | undefined,
): Promise<Found<Value>> {
  const sort = { by: "create", order: "ascend" } as const;
  for (;;) {
    const { entries, more, revision } = await store.list(
      { prefix },
      { sort, limit: 1, skipsCount: true, signal },
    );
    const [entry] = entries;
    if (entry === undefined || ITEM.test(entry.key.slice(prefix.length)))
      return { entry, revision };
    if (!more) return { entry: undefined, revision };
    const found = await firstItem(store, prefix, ITEM, { sort, keysOnly: true, signal });
    if (found.entry === undefined) return found;
    const whole = await store.get(found.entry.keyBytes, { signal });
    // If it is gone, another consumer has taken it.
    if (whole !== undefined) return { entry: whole, revision: found.revision };
  }
}

const ITEM = /^[^/]+$/;
/** An item of a priority queue, which is prefixed by its priority. */
const RANKED = /^\d{5}\/[^/]+$/;

/** Returns the first item in the requested order. */
async function firstItem<Value>(
  store: Store<Value>,
  prefix: string,
  form: RegExp,
  read: ReadOptions,
): Promise<Found<Value>> {
  const { entries, revision } = await firstMatching(store, { prefix, form }, { ...read, limit: 1 });
  return { entry: entries[0], revision };
}
