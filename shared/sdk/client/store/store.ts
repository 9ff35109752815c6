/** The `Store` that apps use: keys and values, transactions, watches and leases. */
import { RpcError } from "../../../api/errors.ts";
import { keyAfter } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import type { Op, RangeOp } from "../../../wire/command.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import type { LinkResponseOf, LinkMethod, LinkRequestOf, Member } from "../../../wire/link.ts";
import { bytesFrom, checkObject, checkOptions, invalid, refuse } from "../../../api/arguments.ts";
import type { Deleted, Listing, ReadOptions, Written } from "../data/basic-store.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions, Caller } from "../../../transport/caller.ts";
import type { Connection } from "../../../transport/connection.ts";
import { readLevel } from "../data/consistency.ts";
import type { LoadOptions } from "./cache/bounded-read.ts";
import { rangeToCache } from "./cache/client-cache.ts";
import { readCached } from "./cached-read.ts";
import type { ClientCore } from "./core.ts";
import { fitting } from "../../../transport/shrink-page.ts";
import type { Key, Selector } from "../data/keys.ts";
import type { Lease, LeaseOptions } from "./lease.ts";
import { deleteOp, putOp, rangeOp, remove, resultsOf, txnOp, viewOf } from "../data/operations.ts";
import type {
  AnyOperation,
  AnyTransaction,
  ExpiryOptions,
  OperationResult,
  PutOptions,
  RangeOptions,
  RemoveOptions,
  Transaction,
  View,
} from "../data/operations.ts";
import { getMany, putMany } from "./many-keys.ts";
import type { GetManyOptions } from "./many-keys.ts";
import { create, getAndDelete, increment, replace, secondsLeft, update } from "./one-key.ts";
import type { IncrementOptions, Seen } from "./one-key.ts";
import { listPage } from "./pages.ts";
import type { Page, PageOptions } from "./pages.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { Credentials } from "../../../transport/token.ts";
import { TxnBuilder } from "../data/txn.ts";
import type { TxnResult } from "../data/txn.ts";
import { Entry } from "../data/values.ts";
import type { Codec } from "../data/values.ts";
import { ViewOperations } from "../data/view-operations.ts";
import { Watch, checkWatchOptions } from "./watch.ts";
import type { WatchOptions } from "./watch.ts";
import { Opaque } from "../data/opaque.ts";
import { sortOf } from "../data/order.ts";
import { LIST_ATTEMPTS_MAX, SHAPED_PAGE_KEYS } from "./store-tuning.ts";

export type { Listing, ReadOptions };

/** A member's status: its version, leader, Raft indexes and database size. */
export interface Status extends LinkResponseOf<"status"> {}

/**
 * A client of the cluster, as `connect` returns it. A store is a view with a namespace and a codec:
 * `namespace` and `as` return other views over the same connection.
 *
 * Every method fails with an `RpcError`: `invalidArgument` for bad input, `unavailable` or
 * `deadlineExceeded` if the cluster does not respond in time, `unauthenticated` or
 * `permissionDenied` if it denies access. The error's `outcome` says whether a write may have been
 * applied, and `retryable` whether it is safe to try again.
 */
export class Store<Value> extends Opaque implements AsyncDisposable {
  readonly #core: ClientCore;
  readonly #view: View<Value>;
  /** The options of calls that don't set their own. */
  readonly #defaults: CallOptions;

  constructor(core: ClientCore, view: View<Value>, defaults: CallOptions = {}) {
    super();
    this.#core = core;
    this.#view = { ...view, storeName: core.endpoints.storeName };
    this.#defaults = defaults;
  }

  /** Whether a member is reachable (`state`), and callbacks for changes (`listeners`). */
  get connection(): Connection {
    return this.#core.endpoints;
  }

  /**
   * The highest revision that this client has seen, as a string. A client that passes it to
   * `observe` sees at least as much in reads with `consistency: "session"`. A named store's token
   * also identifies that store.
   */
  get sessionToken(): string {
    return this.#core.session.token;
  }

  /**
   * Makes session reads see at least what the token's client had seen. If the token is from another
   * named store, the next session read fails with `failedPrecondition`, and the token is dropped.
   *
   * @example
   * ```ts
   * store.observe(request.headers.get("x-session") ?? "0");
   * await store.get("cart", { consistency: "session" });
   * ```
   * @throws {RpcError} `invalidArgument` if the string is not a session token.
   */
  observe(sessionToken: string): void {
    this.#core.session.join(sessionToken);
  }

  /**
   * Returns a view of the keys that start with `prefix`. The view adds the prefix to requests and
   * removes it from responses.
   *
   * @example
   * ```ts
   * await store.namespace("users/").put("ada", "Ada"); // writes "users/ada"
   * ```
   */
  namespace(prefix: Key): Store<Value> {
    const { space, codec } = this.#view;
    return new Store(this.#core, { space: space.within(prefix), codec }, this.#defaults);
  }

  /**
   * Returns a view whose calls, watches and lease grants default to these options.
   * @deprecated Only the SDK uses this. @hidden
   */
  withDefaults(options: CallOptions): Store<Value> {
    if (Object.values(pickCallOptions(options)).every((value) => value === undefined)) return this;
    return new Store(this.#core, this.#view, this.#filled(pickCallOptions(options)));
  }

  /**
   * The options that `withDefaults` has set.
   * @deprecated Only the SDK uses this. @hidden
   */
  get defaults(): CallOptions {
    return this.#defaults;
  }

  /**
   * The client's transport, namespace and shared state, for the SDK's own modules.
   * @deprecated Only the SDK uses this. @hidden
   */
  get scope(): { readonly client: Caller; readonly prefix: Bytes; readonly core: ClientCore } {
    return { client: this.#core.caller, prefix: this.#view.space.prefix, core: this.#core };
  }

  /**
   * The namespace and codec, as bound operations carry them.
   * @deprecated Only the SDK uses this. @hidden
   */
  get view(): View<Value> {
    return this.#view;
  }

  /**
   * Returns another view of the same store, over this connection and with its defaults.
   * @deprecated Only the SDK uses this. @hidden
   */
  withView<Other>(view: View<Other>): Store<Other> {
    viewOf(this.#view, { view });
    return new Store(this.#core, view, this.#defaults);
  }

  /**
   * Builds operations and conditions that keep this view's namespace and codec in a transaction of
   * any other view of the store.
   *
   * @example
   * ```ts
   * await bookings.txn({ do: [put(slot, booking), customers.op.put(id, customer)] });
   * ```
   */
  get op(): ViewOperations<Value> {
    return new ViewOperations(this.#view);
  }

  /** The codec that this view applies to values. */
  get codec(): Codec<Value> {
    return this.#view.codec;
  }

  /**
   * Returns a view of the same keys with another codec.
   *
   * @example
   * ```ts
   * await store.as(json<{ retries: number }>()).put("config", { retries: 3 });
   * ```
   */
  as<Other>(codec: Codec<Other>): Store<Other> {
    return new Store(this.#core, { space: this.#view.space, codec }, this.#defaults);
  }

  /**
   * Reads one key. Returns undefined if it does not exist.
   *
   * @example
   * ```ts
   * const name = (await store.get("users/ada"))?.value;
   * ```
   * @throws {RpcError} `compacted` or `futureRev` if `options.revision` is not available.
   */
  async get(key: Key, options: ReadOptions = {}): Promise<Entry<Value> | undefined> {
    const fixed = { limit: 1, countOnly: false };
    const { entries } = await this.#range(bytesFrom(key, "a key"), options, fixed);
    return entries[0];
  }

  /**
   * Reads the entries of a range at one revision. In key order, a large result is fetched in
   * several requests.
   *
   * @example
   * ```ts
   * const { entries, revision } = await store.list({ prefix: "users/" });
   * ```
   * @throws {RpcError} `compacted` or `futureRev` if `options.revision` is not available. A listing
   *   that a compaction interrupts starts again, and fails as `compacted` the fifth time.
   */
  async list(selector: Selector, options: ReadOptions = {}): Promise<Listing<Value>> {
    const pages = await this.#allPages(selector, options);
    const first = pages[0] as Listing<Value>;
    const entries = pages.length === 1 ? first.entries : pages.flatMap((page) => page.entries);
    const count = Math.max(first.count, entries.length);
    return { ...first, more: (pages.at(-1) as Listing<Value>).more, entries, count };
  }

  /**
   * Iterates over a range at one revision, holding one page in memory at a time.
   *
   * @example
   * ```ts
   * for await (const { key, value } of store.entries({ prefix: "users/" })) console.log(key, value);
   * ```
   * @throws {RpcError} `compacted` if the revision is compacted before the loop ends.
   */
  async *entries(
    selector: Selector,
    options: ReadOptions = {},
  ): AsyncGenerator<Entry<Value>, void, void> {
    checkObject(options);
    for await (const page of this.pages(selector, {
      ...options,
      skipsCount: true,
      countOnly: false,
    }))
      yield* page.entries;
  }

  /**
   * Counts the keys of a range.
   *
   * @example
   * ```ts
   * const users = await store.count({ prefix: "users/" });
   * ```
   */
  async count(selector: Selector, options: ReadOptions = {}): Promise<number> {
    const { count } = await this.#range(selector, options, { countOnly: true });
    return count;
  }

  /**
   * Writes a key. If the response is lost, the write is retried and still applied only once.
   *
   * @example
   * ```ts
   * await store.put("users/ada", "Ada");
   * await store.put("sessions/42", "ada", { ttl: 3600 }); // expires in an hour
   * ```
   * @throws {ValueError} If the codec rejects the value.
   * @throws {RpcError} `leaseNotFound`, `requestTooLarge`, or `noSpace` if the storage quota is
   *   used up.
   */
  async put(
    key: Key,
    value: Value,
    options: PutOptions & CallOptions = {},
  ): Promise<Written<Value>> {
    const op = putOp(this.#view, key, value, options);
    const { header, previous } = await this.#call({ method: "put", op }, options);
    return { revision: header.revision, previous: previous && this.#entry(previous) };
  }

  /**
   * Deletes a key or a range, and returns how many keys were deleted. A missing key is no error.
   *
   * @example
   * ```ts
   * await store.delete("users/ada");
   * const { deleted } = await store.delete({ prefix: "sessions/" });
   * ```
   * @throws {RpcError} `invalidArgument` for an empty prefix: only `{ all: true }` deletes every
   *   key.
   */
  async delete(
    selector: Selector,
    options: CallOptions & RemoveOptions = {},
  ): Promise<Deleted<Value>> {
    const op = deleteOp(this.#view, remove(selector, options));
    const response = await this.#call({ method: "deleteRange", op }, options);
    const previous = response.previous.map((kv) => this.#entry(kv));
    return { deleted: response.deleted, revision: response.header.revision, previous };
  }

  /**
   * Writes a key only if it does not exist yet.
   *
   * @example
   * ```ts
   * await store.create("users/ada", "Ada");
   * ```
   * @throws {ConflictError} If the key exists. Nothing was written.
   */
  create(key: Key, value: Value, options?: ExpiryOptions & CallOptions): Promise<Written<Value>> {
    return create(this, key, value, options);
  }

  /**
   * Writes a key only if it has not changed since `seen` was read: a compare-and-swap. The key
   * keeps its TTL or lease, unless the options set one.
   *
   * @example
   * ```ts
   * const entry = await store.get("users/ada");
   * if (entry) await store.replace(entry, "Ada Lovelace");
   * ```
   * @throws {ConflictError} If the key was changed or deleted. Nothing was written.
   */
  replace(seen: Seen, value: Value, options?: PutOptions & CallOptions): Promise<Written<Value>> {
    return replace(this, seen, value, options);
  }

  /**
   * Atomically replaces a value with the result of `change`, which gets undefined for a missing key
   * and can return undefined to write nothing. After a concurrent write `change` runs again, so it
   * must have no side effects. The key keeps its TTL or lease, unless the options set one.
   *
   * @example
   * ```ts
   * await store.update("greeting", (text = "") => `${text}!`);
   * ```
   * @throws {RpcError} `tooManyConflicts`, which is retryable, after 100 conflicts. Nothing was written.
   */
  update(
    key: string,
    change: (value: Value | undefined) => Value | undefined | Promise<Value | undefined>,
    options?: ExpiryOptions & WaitOptions,
  ): Promise<{ readonly value: Value | undefined; readonly revision: number }> {
    return update(this, key, change, options);
  }

  /**
   * Atomically adds `by` to the integer that a key holds as text, and returns the sum. A missing
   * key counts as 0. Each call counts once, even if it is retried.
   *
   * @example
   * ```ts
   * const visits = await store.increment("visits", 1, { ttl: 60 });
   * ```
   * @throws {RpcError} `notANumber` if the value is not an integer, or `sumTooLarge` beyond 64
   *   bits. Nothing was added.
   */
  increment(key: Key, by?: number, options?: IncrementOptions): Promise<number>;
  /** Adds a bigint and returns one, for sums above 2^53. */
  increment(key: Key, by: bigint, options?: IncrementOptions): Promise<bigint>;
  increment(key: Key, by?: number | bigint, options?: IncrementOptions): Promise<number | bigint> {
    return typeof by === "bigint"
      ? increment(this, key, by, options)
      : increment(this, key, by, options);
  }

  /**
   * Deletes a key and returns its entry, or undefined if it did not exist. Among concurrent
   * callers, exactly one gets the entry.
   *
   * @example
   * ```ts
   * const code = await store.getAndDelete("login-codes/4711");
   * ```
   * @throws {RpcError} With outcome `unknown` if the response was lost and the value is larger than
   *   4 KB, since the cluster cannot replay it.
   */
  getAndDelete(key: Key, options?: CallOptions): Promise<Entry<Value> | undefined> {
    return getAndDelete(this, key, options);
  }

  /**
   * Returns the whole seconds until a key expires by its TTL or lease: Infinity if it never
   * expires, and undefined if it does not exist.
   *
   * @example
   * ```ts
   * const retryAfter = await store.secondsLeft("rate-limits/ada");
   * ```
   * @throws {RpcError} `permissionDenied` if the caller may not read the key.
   */
  secondsLeft(key: Key, options?: CallOptions): Promise<number | undefined> {
    return secondsLeft(this, key, options);
  }

  /**
   * Reads any number of keys at one revision. The result is in the order of `keys`, with undefined
   * for a missing key.
   *
   * @example
   * ```ts
   * const [ada, grace] = await store.getMany(["users/ada", "users/grace"]);
   * ```
   * @throws {RpcError} `compacted` or `futureRev` if `options.revision` is not available.
   */
  getMany(keys: readonly Key[], options?: GetManyOptions): Promise<(Entry<Value> | undefined)[]> {
    return getMany(this, keys, options);
  }

  /**
   * Writes any number of entries, in order. Up to 128 entries and 1 MiB are one transaction; a
   * longer list takes several, so readers can see a part of it. All keys and values are validated
   * before the first write.
   *
   * @example
   * ```ts
   * await store.putMany(Object.entries({ "config/color": "blue", "config/size": "10" }));
   * ```
   * @throws {PartlyWrittenError} If a transaction after the first fails.
   */
  putMany(
    entries: Iterable<readonly [key: Key, value: Value]>,
    options?: ExpiryOptions & CallOptions,
  ): Promise<{ readonly revision: number }> {
    return putMany(this, entries, options);
  }

  /**
   * Reads one page of a range. Its `cursor` is a URL-safe string that leads to the next page, at
   * the same revision.
   *
   * @example
   * ```ts
   * const first = await store.listPage({ prefix: "users/" }, { limit: 50 });
   * const next = await store.listPage({ prefix: "users/" }, { limit: 50, cursor: first.cursor });
   * ```
   * @throws {RpcError} `compacted` if the cursor's revision is no longer kept: start again.
   */
  listPage(selector: Selector, options?: PageOptions): Promise<Page<Value>> {
    return listPage(this, selector, options);
  }

  /**
   * Starts a transaction builder. Nothing is sent before its `commit()`.
   *
   * @deprecated Use `store.txn({ if, do, else })`. No linter notices a missing `commit()`.
   */
  txn(): TxnBuilder<Value>;
  /**
   * Commits a transaction atomically. A failed condition is no error: check `succeeded`.
   *
   * @example
   * ```ts
   * const { succeeded } = await store.txn({ if: [key("a").isMissing()], do: [put("a", "1")] });
   * ```
   * @throws {RpcError} `tooManyOps` above 128 operations, or `duplicateKey` if it writes a key
   *   twice.
   */
  txn<
    const Do extends readonly AnyOperation<Value>[] = readonly [],
    const Else extends readonly AnyOperation<Value>[] = readonly [],
  >(
    transaction: Transaction<Value, Do, Else>,
    options?: CallOptions,
  ): Promise<TxnResult<Value, Do, Else>>;
  txn(
    transaction?: AnyTransaction<Value>,
    options: CallOptions = {},
  ): TxnBuilder<Value> | Promise<unknown> {
    if (transaction === undefined) return new TxnBuilder((built, how) => this.#commit(built, how));
    return this.#commit(transaction, options);
  }

  /**
   * Watches a key or a range, from now on or from `fromRevision`. The watch reconnects by itself
   * and misses no event.
   *
   * @example
   * ```ts
   * for await (const { type, key } of store.watch({ prefix: "config/" })) console.log(type, key);
   * ```
   * @throws {CompactedError} From the loop, if the watch needs revisions that were compacted.
   */
  watch(selector: Selector, options: WatchOptions = {}): Watch<Value> {
    checkWatchOptions(options);
    return new Watch(
      this.#core,
      this.#view,
      this.#view.space.range(selector),
      this.#filled(options),
    );
  }

  /**
   * Grants a lease and keeps it alive until it is closed, revoked or lost. A number is short for `{
   * ttl }`.
   *
   * @example
   * ```ts
   * await using lease = await store.lease({ ttl: 10 }); // revoked at the end of the scope
   * await store.put("workers/me", "up", { lease });
   * ```
   * @throws {RpcError} `leaseExist` if `id` is taken.
   */
  async lease(options: number | LeaseOptions): Promise<Lease> {
    const asked = typeof options === "number" ? { ttl: options } : options;
    checkOptions(asked, ["ttl", "id"]);
    return this.#core.leases.grant(this.#filled(asked));
  }

  /**
   * Discards the history before `revision`. With `physical`, it waits until the space is free.
   *
   * @throws {RpcError} `compacted` if that history is already gone, or `futureRev`.
   */
  async compact(
    revision: number,
    options: CallOptions & {
      /** Waits until the space is free. */
      physical?: boolean;
    } = {},
  ): Promise<void> {
    checkOptions({ revision, ...options }, ["revision", "physical"]);
    const physical = options.physical ?? false;
    await this.#core.caller.call({ method: "compact", revision, physical }, this.#filled(options));
  }

  /** Lists the members of the cluster. */
  async members(options: CallOptions = {}): Promise<readonly Member[]> {
    checkOptions(options, []);
    const request = { method: "memberList", linearizable: true } as const;
    return (await this.#core.caller.call(request, this.#filled(options))).members;
  }

  /** Returns the status of the member that the client is connected to. */
  async status(options: CallOptions = {}): Promise<Status> {
    checkOptions(options, []);
    return this.#core.caller.call({ method: "status" }, this.#filled(options));
  }

  /**
   * Changes the user of the client and all its views. Without `credentials` it calls the `token`
   * function again; with `{}` it signs out. It opens no connection, so the next call reports wrong
   * credentials.
   *
   * Everything that the previous user started ends as with `close`: calls in flight, watches, live
   * values, leases, locks, job workers, replicas and outboxes. React's hooks drop their data and
   * read again as the new user.
   *
   * @example
   * ```ts
   * store.signIn({ token: await logIn(name, password) });
   * ```
   * @throws {RpcError} `canceled` if the client is closed.
   */
  signIn(credentials?: Credentials): void {
    if (credentials !== undefined) checkOptions(credentials, ["token", "user", "password"]);
    if (this.#core.signIn === undefined) throw invalid("this store's credentials are fixed");
    this.#core.signIn(credentials);
  }

  /**
   * Counts calls of `close` and `signIn`. Background loops stop when it changes.
   * @deprecated Only the SDK uses this. @hidden
   */
  get closings(): number {
    return this.#core.leases.closings;
  }

  /**
   * Closes the connection of all views, and stops renewing leases, so their signals abort. Watches
   * and live values end without an error. Calls in flight and later calls fail as `canceled`,
   * except that a POST that was already sent still completes.
   */
  close(): void {
    this.#core.leases.close();
    this.#core.caller.close();
    this.#core.onClose?.();
  }

  /** Closes the client at the end of an `await using` scope. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  async #commit(
    transaction: AnyTransaction<Value>,
    options: CallOptions,
  ): Promise<TxnResult<Value>> {
    checkOptions(options, []);
    const op = txnOp(this.#view, transaction);
    const request = { method: "txn", op, serializable: false } as const;
    // The caller may reuse its arrays while the request is in flight.
    const sent = { do: transaction.do?.slice(), else: transaction.else?.slice() };
    const response = await this.#call(request, options);
    const results = resultsOf(this.#view, sent, response) as OperationResult<Value>[];
    return { succeeded: response.succeeded, results, revision: response.header.revision };
  }

  #filled<Options extends CallOptions>(options: Options): Options {
    const { signal, timeoutMilliseconds, traceparent } = this.#defaults;
    if ((signal ?? timeoutMilliseconds ?? traceparent) === undefined) return options;
    return {
      ...options,
      signal: options.signal ?? signal,
      timeoutMilliseconds: options.timeoutMilliseconds ?? timeoutMilliseconds,
      traceparent: options.traceparent ?? traceparent,
    };
  }

  /** Makes a call and records the response's revision for session reads. */
  async #call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions,
  ): Promise<LinkResponseOf<Method>> {
    const { caller, cache = this.#core.originCache, session } = this.#core;
    let revision: number | undefined;
    try {
      const response = await caller.call(request, this.#filled(options));
      revision = response.header.revision;
      session.saw(revision);
      return response;
    } finally {
      // A write that fails may still have been applied.
      if ("op" in request) cache?.wrote(request.op as Op, revision);
    }
  }

  async #range(
    selector: Selector,
    options: ReadOptions,
    fixed?: RangeOptions,
  ): Promise<Listing<Value>> {
    checkObject(options);
    const { limitBytes, isPage = false, skipsCount, ...shape } = options;
    if (limitBytes !== undefined && !(Number.isSafeInteger(limitBytes) && limitBytes > 0)) {
      refuse("limitBytes", "a positive integer", limitBytes);
    }
    const size = limitBytes === undefined ? undefined : { limitBytes, isPage };
    const op = { ...rangeOp(this.#view, selector, shape, fixed), ...size, skipsCount };
    return this.#listing(await this.#read(op, options));
  }

  /** Reads at the requested consistency. A member whose state is too stale asks the leader. */
  #read(op: RangeOp, options: ReadOptions): Promise<LinkResponseOf<"range">> {
    const { session } = this.#core;
    const consistency = options.serializable ? "serializable" : options.consistency;
    const level = (asked = consistency) => readLevel(asked ?? "linearizable", session);
    const load = (other?: LoadOptions) =>
      this.#call(
        { method: "range", op, ...level(other?.consistency) },
        other ? { ...options, ...other } : options,
      );
    if (consistency === "session") return session.guard(load);
    const maxAgeMilliseconds = level().fresh?.maxAgeMilliseconds;
    if (maxAgeMilliseconds === undefined) return load();
    // A caller that sets `limitBytes` may go on beyond its limit, at this revision.
    const range = rangeToCache(op, options.limitBytes ? undefined : options.limit);
    return readCached(this.#core, { ...range, maxAgeMilliseconds, load }, this.#filled(options));
  }

  /**
   * Yields pages at the first page's revision, or one response if the read can't be split.
   * `pageKeys` returns a page's limit in a plain listing, given the page before it.
   * @deprecated Only the SDK uses this. @hidden
   */
  async *pages(
    selector: Selector,
    options: ReadOptions,
    pageKeys: (previous?: readonly KeyValue[]) => number = doubledPage,
  ): AsyncGenerator<Listing<Value>, void, void> {
    checkObject(options);
    const wanted = options.limit;
    const sort = sortOf(options);
    // Only in key order does a page's last entry say where the next page begins.
    const isSplittable = wanted !== 1 && (!sort || sort.by === "key") && !options.countOnly;
    if (!isSplittable || options.limitBytes !== undefined) {
      yield await this.#range(selector, options);
      return;
    }
    // Without a limit or a filter, the pages' entries are the count.
    const { skipsCount = !(wanted || options.created || options.modified), ...shape } = options;
    let op = { ...rangeOp(this.#view, selector, shape), skipsCount };
    const limitBytes = LIMITS.clientPageBytes;
    let keysLeft = wanted || Infinity;
    let how = options;
    let first: number | undefined;
    let previous: readonly KeyValue[] | undefined;
    for (;;) {
      const limit = Math.min(keysLeft, wanted || sort ? SHAPED_PAGE_KEYS : pageKeys(previous));
      const response = await fitting(limit, (keys) =>
        this.#read({ ...op, limit: keys, limitBytes, isPage: true }, how),
      );
      first ??= response.header.revision;
      yield { ...this.#listing(response), revision: first };
      previous = response.kvs;
      keysLeft -= previous.length;
      const last = previous.at(-1)?.key;
      if (!response.more || !last || keysLeft < 1) return;
      const rest = op.sortOrder === "descend" ? { rangeEnd: last } : { key: keyAfter(last) };
      op = { ...op, ...rest, revision: op.revision || first, skipsCount: true };
      // Another member may serve the next page, and it must have reached this revision.
      how = { ...options, consistency: "session", serializable: false };
    }
  }

  async #allPages(selector: Selector, options: ReadOptions): Promise<Listing<Value>[]> {
    for (let attempt = 1; ; attempt += 1) {
      const pages: Listing<Value>[] = [];
      try {
        for await (const page of this.pages(selector, options)) pages.push(page);
        return pages;
      } catch (error) {
        const isCompacted = error instanceof RpcError && error.code === "compacted";
        if (!isCompacted || options.revision || attempt === LIST_ATTEMPTS_MAX) throw error;
      }
    }
  }

  #listing({ kvs, count, more, header }: LinkResponseOf<"range">): Listing<Value> {
    return { entries: kvs.map((kv) => this.#entry(kv)), count, more, revision: header.revision };
  }

  #entry(kv: KeyValue): Entry<Value> {
    return new Entry(kv, this.#view.space, this.#view.codec);
  }
}

/** A page that was shrunk to fit its response grows back step by step. */
function doubledPage(previous?: readonly KeyValue[]): number {
  return Math.min(2 * (previous?.length ?? Infinity), LIMITS.clientPageKeys);
}
