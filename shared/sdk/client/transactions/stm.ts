/**
 * Software transactional memory: a function runs on a snapshot of the store, and its writes are
 * committed in one transaction if nothing that it read has changed. Otherwise it runs again.
 */
import { fromBinaryString, startsWith, textOf } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import { checkOptions, refuse, textFrom } from "../../../api/arguments.ts";
import type { BasicStore, Listing } from "../data/basic-store.ts";
import type { Selector } from "../data/keys.ts";
import { put, remove, viewOf } from "../data/operations.ts";
import type { PutOperation, PutOptions, RemoveOperation, View } from "../data/operations.ts";
import { Entry } from "../data/values.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { RunHost } from "./run-host.ts";
import { countRange, readRange } from "./stm-range.ts";
import { runUntilCommitted } from "./stm-retry.ts";
import { RunState, added, isIncrement, withIncrement } from "./stm-state.ts";
import type { Buffered, Write } from "./stm-state.ts";
import { proceeds, workOf } from "./stm-work.ts";
import { isDescending } from "../data/order.ts";
import type { OrderOptions } from "../data/order.ts";
import { ViewOperations } from "../data/view-operations.ts";

/** The order and the limit of `StmRun.list`, and of a collection's query. */
export interface ListOptions extends OrderOptions<"key"> {
  /** The maximum number of entries to return. */
  readonly limit?: number | undefined;
}

/** One run of an `atomically` function in one view: snapshot reads and buffered writes. */
export class StmRun<Value> {
  readonly #store: BasicStore<Value>;
  readonly #view: View<Value>;
  #state: RunState;
  /** False in a view for a recipe's own reads, whose promises never reach the app. */
  #isTracked = true;
  /** The entries that this view has returned, so that a value is decoded once. */
  readonly #entries = new Map<string, Entry<Value>>();

  constructor(store: BasicStore<Value>, signal: AbortSignal | undefined, traceparent?: string) {
    this.#store = store;
    this.#view = store.view;
    this.#state = new RunState(store, { signal, traceparent });
  }

  /**
   * Returns the same run in another view of the store: its reads see the same snapshot, and its
   * writes are in the same commit.
   *
   * @example
   * ```ts
   * await atomically(bookings, async (tx) => {
   *   if (await tx.in(customers).get(id)) tx.put(slot, { customer: id });
   * });
   * ```
   * @throws {RpcError} `invalidArgument` for a view of another named store.
   */
  in<Other>(store: BasicStore<Other>): StmRun<Other> {
    const { view } = Object(store) as Partial<typeof store>;
    if (view === undefined) refuse("a view", "a Store", store);
    return StmRun.over(this.#state, this.#store.withView(view));
  }

  /**
   * Returns a view of a run.
   * @deprecated Only the SDK uses this. @hidden
   */
  static over<Value>(state: RunState, store: BasicStore<Value>): StmRun<Value> {
    const run = new StmRun(store, undefined);
    run.#state = state;
    return run;
  }

  /**
   * Returns the same view for a recipe, which may leave a read unawaited.
   * @deprecated Only the SDK uses this. @hidden
   */
  static untracked<Value>({ state, store }: StmRun<Value>): StmRun<Value> {
    const run = StmRun.over(state, store);
    run.#isTracked = false;
    return run;
  }

  #tracked<Result>(read: () => Promise<Result>): Promise<Result> {
    return this.#isTracked ? workOf(this.#state).track("read", read) : read();
  }

  /**
   * Returns a key's value, including this run's own writes; undefined if the key does not exist.
   */
  get(key: string): Promise<Value | undefined> {
    return this.#tracked(() => this.#get(key));
  }

  async #get(key: string): Promise<Value | undefined> {
    const name = this.#nameOf(key);
    const written = this.#state.written.get(name);
    const needsStored = written === undefined || isIncrement(written);
    return this.#valueOf(key, written, needsStored ? await this.#state.stored(name) : undefined);
  }

  /**
   * Like `get`, without a pause, for a key whose `get` has resolved.
   * @deprecated Only the SDK uses this. @hidden
   */
  known(key: string): Value | undefined {
    const name = this.#nameOf(key);
    return this.#valueOf(key, this.#state.written.get(name), this.#state.read.get(name));
  }

  /** Returns what a key holds after this run's write of it, if there is one. */
  #valueOf(key: string, written?: Buffered, stored?: KeyValue): Value | undefined {
    if (written === undefined) return this.#entryOf(key, stored)?.value;
    if (written.kind === "remove") return undefined;
    this.#state.handOut(written.value);
    const value = isIncrement(written)
      ? added(stored?.value, written.value)
      : written.value.slice();
    return this.#view.codec.decode(value);
  }

  /** Returns a key's entry in the snapshot, ignoring this run's writes. */
  entry(key: string): Promise<Entry<Value> | undefined> {
    return this.#tracked(() => this.#entry(key));
  }

  async #entry(key: string): Promise<Entry<Value> | undefined> {
    return this.#entryOf(key, await this.#state.stored(this.#nameOf(key)));
  }

  #entryOf(key: string, kv: KeyValue | undefined): Entry<Value> | undefined {
    if (kv === undefined) return undefined;
    const known = this.#entries.get(key);
    // An entry decodes its value once. A recipe takes the bytes, and decodes them each time.
    if (known === undefined || !this.#isTracked) this.#state.handOut(kv.value);
    if (known !== undefined) return known;
    const entry = new Entry(kv, this.#view.space, this.#view.codec);
    this.#entries.set(key, entry);
    return entry;
  }

  /**
   * Reads a range, including this run's own writes, whose revisions are 0. The run conflicts if a
   * key enters, leaves or changes in the part that it has read: with a limit, up to one key beyond
   * it.
   *
   * @example
   * ```ts
   * await atomically(seats, async (tx) => {
   *   const { entries } = await tx.list({ prefix: "row-1/" });
   *   if (entries.length < 10) tx.put(`row-1/${guest}`, "booked");
   * });
   * ```
   */
  list(
    selector: Selector,
    options: ListOptions = {},
  ): Promise<Pick<Listing<Value>, "entries" | "more">> {
    return this.#tracked(() => this.#list(selector, options));
  }

  async #list(
    selector: Selector,
    options: ListOptions,
  ): Promise<Pick<Listing<Value>, "entries" | "more">> {
    this.#state.access();
    checkOptions(options, ["limit", "reverse", "sort"], []);
    const shape = { limit: options.limit ?? Infinity, reverse: isDescending(options) };
    if (shape.limit < 1) refuse("limit", "at least 1", shape.limit);
    const { space, codec } = this.#view;
    const { kvs, more } = await readRange(this.#state, space.range(selector), shape);
    return { entries: kvs.map((kv) => new Entry(kv, space, codec)), more };
  }

  /**
   * Counts the keys of a range without reading their values, including this run's own writes. The
   * run conflicts if a key enters or leaves the range.
   */
  count(selector: Selector): Promise<number> {
    return this.#tracked(() => this.#count(selector));
  }

  async #count(selector: Selector): Promise<number> {
    this.#state.access();
    return countRange(this.#state, this.#view.space.range(selector));
  }

  /** Buffers a put until the commit. It encodes the value at once. */
  put(key: string, value: Value, options: PutOptions = {}): void {
    this.do(put(textFrom(key, "a key"), value, options));
  }

  /**
   * Buffers an addition to a counter until the commit, like `Store.increment`. It doesn't read the key, so
   * it never conflicts and returns no sum. A later `get` returns the sum, and can conflict like any read.
   *
   * @example
   * ```ts
   * await atomically(store, (tx) => tx.increment("visits"));
   * ```
   */
  increment(key: string, by: number | bigint = 1, options: Pick<PutOptions, "ttl"> = {}): void {
    this.do(new ViewOperations(this.#view).increment(textFrom(key, "a key"), by, options));
  }

  /** Buffers a delete until the commit. */
  delete(key: string): void {
    this.do(remove(textFrom(key, "a key")));
  }

  /**
   * Buffers puts and deletes of single keys until the commit, each in its own view if it has one.
   * An increment whose key the run doesn't read never conflicts.
   *
   * @example
   * ```ts
   * await atomically(bookings, (tx) => tx.do(mails.job(mail), counters.op.increment("mails")));
   * ```
   */
  do(...operations: readonly (PutOperation<Value> | RemoveOperation | Write)[]): void {
    for (const operation of operations) {
      const { kind } = Object(operation) as typeof operation;
      if (kind !== "put" && kind !== "remove") {
        refuse("an operation of atomically", "a put or a delete", operation);
      }
      const write = { ...operation, view: viewOf(this.#view, operation) };
      const { host } = this.#state;
      workOf(this.#state).countWrite();
      const isBuffered = proceeds(host.meter, () => this.#state.write(write, withIncrement));
      if (!isBuffered) host.onDroppedWrite?.();
    }
  }

  #nameOf(key: string): string {
    return this.#state.nameOf(this.#view, textFrom(key, "a key"));
  }

  /**
   * Commits the writes. Returns undefined on a conflict.
   * @deprecated Only the SDK uses this. @hidden
   */
  async commit(): Promise<{ readonly revision: number } | undefined> {
    await workOf(this.#state).check();
    return this.#state.commit();
  }

  /**
   * What all views of this run have read and written.
   * @deprecated Only the SDK uses this. @hidden
   */
  get state(): RunState {
    return this.#state;
  }

  /**
   * The view of the store in which this run works.
   * @deprecated Only the SDK uses this. @hidden
   */
  get store(): BasicStore<Value> {
    return this.#store;
  }

  /** The keys of this view that the run writes. */
  get written(): readonly string[] {
    return this.#keysOf([...this.#state.written.keys()]);
  }

  /** The keys of this view that the run reads or writes. */
  get touched(): readonly string[] {
    return this.#keysOf(this.#state.touched);
  }

  #keysOf(names: readonly string[]): string[] {
    const { space } = this.#view;
    const keys = names.map(fromBinaryString).filter((key) => startsWith(key, space.prefix));
    return keys.map((key) => textOf(space.decode(key)));
  }

  /** The snapshot's revision; undefined before the first read. */
  get revision(): number | undefined {
    return this.#state.snapshot.revision;
  }
}

/**
 * Runs `body` as one serializable transaction, and returns the result of the run that committed.
 * All reads of a run see one revision. After a conflict `body` runs again, so it must have no other
 * side effects.
 *
 * Reads that start together, as in `Promise.all`, share a request. A commit that conflicts returns
 * the new values, so the retry takes one round trip. Runs that conflict queue up within a process,
 * and back off at random between processes.
 *
 * @example
 * ```ts
 * await atomically(store.as(json<number>()), async (tx) => {
 *   tx.put("alice", ((await tx.get("alice")) ?? 0) - 10);
 *   tx.put("bob", ((await tx.get("bob")) ?? 0) + 10);
 * });
 * ```
 * @throws {RpcError} `tooManyConflicts`, which is retryable, after 100 conflicts. An error of `body` is
 *   passed on. `notAwaited` if `body` has not awaited its reads and writes.
 */
export async function atomically<Value, Result>(
  store: BasicStore<Value>,
  body: (run: StmRun<Value>) => Result | Promise<Result>,
  options: WaitOptions = {},
): Promise<{ readonly result: Result; readonly revision: number }> {
  if (!("withView" in Object(store))) refuse("a store", "a Store", store);
  if (typeof body !== "function") refuse("a transaction", "a function of tx", body);
  return hostedRun(store, body, options, {});
}

/** `atomically` for the host of an app's functions. */
export function hostedRun<Value, Result>(
  store: BasicStore<Value>,
  body: (run: StmRun<Value>) => Result | Promise<Result>,
  options: WaitOptions,
  host: RunHost,
): Promise<{ readonly result: Result; readonly revision: number }> {
  const checkedBody = async (state: RunState): Promise<Result> => {
    const result = await body(StmRun.over(state, store));
    await workOf(state).check();
    return result;
  };
  return runUntilCommitted(store, checkedBody, options, host);
}
