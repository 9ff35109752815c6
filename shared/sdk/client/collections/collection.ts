/**
 * Collections: records under a prefix, with indexes of their fields or of computed keys. All of it runs
 * in the client, on ordinary keys (`layout.ts`) and transactions, so it works in every mode.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { checkOptions, refuse } from "../../../api/arguments.ts";
import type { Caller } from "../../../transport/caller.ts";
import type { ExpiryOptions } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import { bytes, encodeValue } from "../data/values.ts";
import { MemberClock } from "../jobs/member-clock.ts";
import { boundedWait } from "../../../transport/signals.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { atomically } from "../transactions/stm.ts";
import type { ListOptions, StmRun } from "../transactions/stm.ts";
import { build, dropIndex } from "./build.ts";
import type { BuildOptions, BuildResult } from "./build.ts";
import { check } from "./check.ts";
import type { CheckResult, ProgressOptions } from "./check.ts";
import { Declaration } from "./declaration.ts";
import type { CollectionOptions } from "./declaration.ts";
import { RECORDS, checkId, checkIndexName } from "./layout.ts";
import { Places } from "./places.ts";
import { Query, planOf } from "./query.ts";
import type { QueryOptions, RecordReadOptions } from "./query.ts";
import { TxRecords, recordAt } from "./tx-records.ts";
import type { QueriesOf, Untyped } from "./typed-query.ts";
import { hostClockOf } from "./writer.ts";
import type { Clock } from "./writer.ts";
import { Opaque } from "../data/opaque.ts";

/**
 * Declares a collection. It needs no store, so one module can serve a Worker and its pages.
 *
 * @example
 * ```ts
 * const tasks = collection("tasks/", {
 *   codec: json<{ owner: string; due: number; slug: string }>(),
 *   indexes: {
 *     byOwner: { fields: ["owner", "due"] },
 *     bySlug: { key: (task) => task.slug.toLowerCase(), version: 1, unique: true },
 *   },
 * });
 * await tasks.in(store).put("1", { owner: "ada", due: 20, slug: "milk" });
 * const { entries } = await tasks.in(store).query("byOwner", { equals: "ada", limit: 10 }).list();
 * ```
 */
export function collection<Value, Index extends string = never, Indexes = unknown>(
  prefix: string,
  options: CollectionOptions<Value, Index, Indexes> = {},
): Collection<Value, Index, QueriesOf<Indexes, Value>> {
  return new Collection(new Declaration(prefix, options));
}

/** A collection with its namespaces, as `Collection.inEach` returns it for `defineFunctions`. */
export interface CollectionDefinition {
  readonly kind: "collection";
  /** @deprecated Only the SDK uses this. @hidden */
  readonly declared: Declaration<unknown>;
  /** @deprecated Only the SDK uses this. @hidden */
  readonly places: Places;
}

/** A declared collection, as `collection` returns it. */
export class Collection<
  Value,
  Index extends string = string,
  Queries = Record<string, QueryOptions>,
> extends Opaque {
  /** The prefix of all its keys, within the namespace of the store or transaction. */
  readonly prefix: string;
  readonly #declared: Declaration<Value>;

  /** @deprecated Only the SDK uses this. @hidden */
  constructor(declared: Declaration<Value>) {
    super();
    this.prefix = declared.prefix;
    this.#declared = declared;
  }

  /**
   * Declares the collection to `defineFunctions` in all namespaces that match a pattern. Each star
   * matches one name, and must be followed by a slash.
   */
  inEach(namespaces: string): CollectionDefinition {
    const declared = this.#declared as Declaration<unknown>;
    return { kind: "collection", declared, places: new Places(namespaces, this.prefix) };
  }

  /** Returns the collection in a store, where each write is a transaction. */
  in<Any>(store: Store<Any>): Records<Value, Index, Queries>;
  /** Returns it in a run of `atomically` or of a function, with which its writes commit. */
  in<Any>(tx: StmRun<Any>): TxRecords<Value, Index, Queries>;
  in(
    where: Store<unknown> | StmRun<unknown>,
  ): Records<Value, Index, Queries> | TxRecords<Value, Index, Queries> {
    if ("namespace" in Object(where)) return this.#inStore(where as Store<unknown>);
    if ("state" in Object(where)) return this.#inRun(where as StmRun<unknown>);
    return refuse("a collection's place", "a Store or a tx", where);
  }

  #inStore(store: Store<unknown>): Records<Value, Index, Queries> {
    const keys = store.namespace(this.prefix).as(bytes);
    this.#declared.checkPlace(keys.view);
    return new Records(this.#declared, keys);
  }

  #inRun(run: StmRun<unknown>): TxRecords<Value, Index, Queries> {
    const { view } = run.store;
    const space = view.space.within(this.prefix);
    const keys = run.store.withView({ ...view, space, codec: bytes });
    this.#declared.checkPlace(keys.view);
    // A function can't ask the members for the time. Its host is a server, whose clock is good enough.
    const isInFunction = run.state.host.wallClock !== undefined;
    const canAskMembers = "status" in keys && !isInFunction;
    const clock = canAskMembers ? clockOf(keys as Store<Bytes>, run.state.call) : hostClockOf(run);
    return new TxRecords(this.#declared, run.in(keys), clock);
  }
}

/** The members' clock, for each connection that has needed it. */
const clocks = new WeakMap<Caller, MemberClock>();

/** Returns the members' clock. */
export function clockOf(store: Store<Bytes>, options: WaitOptions): Clock {
  return async () => {
    const { client } = store.scope;
    const clock = clocks.get(client) ?? new MemberClock(store);
    clocks.set(client, clock);
    await clock.ask(options);
    return clock.now();
  };
}

/**
 * A collection in a store. Besides the errors of a `Store`, a write fails with a `ValueError` if the
 * codec or an index rejects the record, with a `UniqueError`, and as `failedPrecondition` if the
 * store has an index that the collection doesn't declare. Then it has written nothing.
 */
export class Records<
  Value,
  Index extends string = string,
  Queries = Record<string, QueryOptions>,
> extends Opaque {
  readonly #declared: Declaration<Value>;
  /** The store, in the collection's namespace. */
  readonly #keys: Store<Bytes>;

  /** @deprecated Only the SDK uses this. @hidden */
  constructor(declared: Declaration<Value>, keys: Store<Bytes>) {
    super();
    this.#declared = declared;
    this.#keys = keys;
  }

  /** Reads a record; undefined if it does not exist. */
  async get(id: string, options: RecordReadOptions = {}): Promise<Value | undefined> {
    checkOptions(options, []);
    const entry = await this.#keys.get(RECORDS + checkId(id), options);
    return recordAt(this.#declared, id, entry?.bytes);
  }

  /** Writes a record. Without `ttl` or `lease` it never expires. */
  async put(id: string, record: Value, options: ExpiryOptions & WaitOptions = {}): Promise<void> {
    const stored = encodeValue(this.#declared.codec, record);
    return this.#write(options, (records, expiry) => records.putEncoded(id, () => stored, expiry));
  }

  /**
   * Writes a record only if its ID is new.
   *
   * @throws {ConflictError} If the record exists.
   */
  async create(
    id: string,
    record: Value,
    options: ExpiryOptions & WaitOptions = {},
  ): Promise<void> {
    const stored = encodeValue(this.#declared.codec, record);
    return this.#write(options, (records, expiry) =>
      records.createEncoded(id, () => stored, expiry),
    );
  }

  /**
   * Replaces a record with the result of `change`, and returns the record. `change` gets undefined
   * for a missing record, and can return undefined to write nothing. It must be synchronous, and
   * runs again after a concurrent write. The record keeps its TTL or lease, unless the options set
   * one.
   */
  update(
    id: string,
    change: (record: Value | undefined) => Value | undefined,
    options: ExpiryOptions & WaitOptions = {},
  ): Promise<Value | undefined> {
    return this.#write(options, (records, expiry) => records.update(id, change, expiry));
  }

  /** Deletes a record, and returns whether it existed. */
  async delete(id: string, options: WaitOptions = {}): Promise<boolean> {
    checkOptions(options, []);
    return this.#write(options, (records) => records.delete(id));
  }

  /**
   * Returns a query of an index. Records with equal keys are ordered by ID.
   *
   * @example
   * ```ts
   * // `gt: null` leaves out the tasks without a due date.
   * const overdue = tasks.in(store).query("byOwner", { equals: "ada", gt: null, lt: Date.now() });
   * const { entries, cursor } = await overdue.list();
   * ```
   */
  query<Name extends Index = Index, Options extends QueryOptions = never>(
    index: Name,
    options?: Queries[Name & keyof Queries] | Untyped<Options>,
  ): Query<Value> {
    const { name } = this.#declared.index(index);
    const plan = planOf(this.#declared, name, options as QueryOptions);
    return new Query(this.#keys, plan);
  }

  /** Returns a query of all records, ordered by ID. */
  all(options: ListOptions = {}): Query<Value> {
    return new Query(this.#keys, planOf(this.#declared, undefined, options));
  }

  /**
   * Completes new indexes, and repairs the entries that a changed declaration or a write around the
   * collection has left wrong. Writes go on meanwhile. After an error or a crash, the next call
   * resumes. A store does this by itself for a collection in `defineFunctions`.
   *
   * @throws {UniqueError} If two records have one key. Change or delete one, and call it again.
   * @throws {ValueError} If a record can't be indexed.
   */
  async build(options: BuildOptions = {}): Promise<BuildResult> {
    checkOptions(options, ["onProgress", "full"]);
    const { full, ...rest } = options;
    const keys = this.#keys;
    return this.#inSteps(rest, ({ onProgress, ...wait }) => {
      const site = { declared: this.#declared, keys, clock: clockOf(keys, wait), wait };
      return build(site, { full, onProgress });
    });
  }

  /** Deletes an index, which need not be declared any more. Returns whether it existed. */
  async dropIndex(name: string, options: WaitOptions = {}): Promise<boolean> {
    checkOptions(options, []);
    const { traceparent } = options;
    checkIndexName(name);
    return boundedWait(options, (signal) => dropIndex(this.#keys, name, { signal, traceparent }));
  }

  /** Compares the indexes with the records, while writes go on. It only reads. */
  async check(options: ProgressOptions = {}): Promise<CheckResult> {
    return this.#inSteps(options, (how) => check(this.#declared, this.#keys, how));
  }

  /** Applies the timeout to all steps together. */
  #inSteps<Result>(
    options: ProgressOptions,
    work: (options: ProgressOptions) => Promise<Result>,
  ): Promise<Result> {
    checkOptions(options, ["onProgress"]);
    const { onProgress, ...wait } = options;
    return boundedWait(wait, (signal) =>
      work({ onProgress, signal, traceparent: wait.traceparent }),
    );
  }

  async #write<Result>(
    options: ExpiryOptions & WaitOptions,
    write: (records: TxRecords<Value, Index>, expiry: ExpiryOptions) => Promise<Result>,
  ): Promise<Result> {
    checkOptions(options, ["ttl", "lease"]);
    const { ttl, lease, ...wait } = options;
    const clock = clockOf(this.#keys, wait);
    const body = (run: StmRun<Bytes>): Promise<Result> => {
      const records = new TxRecords<Value, Index>(this.#declared, run, clock);
      return write(records, { ttl, lease });
    };
    const { result } = await atomically(this.#keys, body, wait);
    return result;
  }
}
