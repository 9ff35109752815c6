/**
 * A collection in a transaction. Its writes take turns, since each decides by what the others have
 * buffered: two concurrent puts must not both find a unique key free. Their reads still start
 * together.
 */
import { utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { checkOptions, kindOf, refuse } from "../../../api/arguments.ts";
import { KeySpace } from "../data/keys.ts";
import type { ExpiryOptions } from "../data/operations.ts";
import { Entry } from "../data/values.ts";
import { ConflictError } from "../store/one-key.ts";
import { StmRun } from "../transactions/stm.ts";
import type { ListOptions } from "../transactions/stm.ts";
import { workOf } from "../transactions/stm-work.ts";
import type { Declaration } from "./declaration.ts";
import { RECORDS, checkId } from "./layout.ts";
import { TxQuery, planOf } from "./query.ts";
import type { QueryOptions } from "./query.ts";
import type { Untyped } from "./typed-query.ts";
import { CollectionWriter } from "./writer.ts";
import type { Clock } from "./writer.ts";

/** Decodes a record. It does so through an `Entry`, so that an error names the record. */
export function recordAt<Value>(
  { codec }: Declaration<Value>,
  id: string,
  value: Bytes | undefined,
): Value | undefined {
  if (value === undefined) return undefined;
  const kv = { key: utf8(id), createRevision: 0, modRevision: 0, version: 0, lease: 0n };
  return new Entry({ ...kv, value }, new KeySpace(), codec).value;
}

/**
 * A collection in a run of `atomically` or of a function. Its methods are those of `Records`, and
 * see the run's earlier writes. Each must be awaited. A write that fails has buffered nothing.
 */
export class TxRecords<
  Value,
  Index extends string = string,
  Queries = Record<string, QueryOptions>,
> {
  readonly #declared: Declaration<Value>;
  /** The run, in the collection's namespace. */
  readonly #run: StmRun<Bytes>;
  readonly #writer: CollectionWriter<Value>;

  /** @deprecated Only the SDK uses this. @hidden */
  constructor(declared: Declaration<Value>, run: StmRun<Bytes>, clock: Clock) {
    this.#declared = declared;
    this.#run = StmRun.untracked(run);
    this.#writer = new CollectionWriter(declared, run, clock);
  }

  /** Reads a record; undefined if it does not exist. */
  get(id: string): Promise<Value | undefined> {
    return workOf(this.#run.state).track("read", () => this.#get(id));
  }

  async #get(id: string): Promise<Value | undefined> {
    const stored = await this.#run.get(RECORDS + checkId(id));
    return recordAt(this.#declared, id, stored);
  }

  /** Writes a record. Without `ttl` or `lease` it never expires. */
  put(id: string, record: Value, options: ExpiryOptions = {}): Promise<void> {
    return this.putEncoded(id, () => this.#run.state.encode(this.#declared.codec, record), options);
  }

  /**
   * `put` for a caller that may have encoded the record before this run.
   * @deprecated Only the SDK uses this. @hidden
   */
  putEncoded(id: string, encode: () => Bytes, options: ExpiryOptions): Promise<void> {
    return this.#inTurn(id, options, () => {
      const stored = encode();
      this.#writer.prefetch(id, stored);
      return this.#holding(stored, () => this.#writer.put(id, stored, options));
    });
  }

  /**
   * Writes a record only if its ID is new.
   *
   * @throws {ConflictError} If the record exists.
   */
  create(id: string, record: Value, options: ExpiryOptions = {}): Promise<void> {
    return this.createEncoded(
      id,
      () => this.#run.state.encode(this.#declared.codec, record),
      options,
    );
  }

  /**
   * The same for `create`.
   * @deprecated Only the SDK uses this. @hidden
   */
  createEncoded(id: string, encode: () => Bytes, options: ExpiryOptions): Promise<void> {
    return this.#inTurn(id, options, () => {
      const stored = encode();
      this.#prefetch(id, stored);
      return this.#holding(stored, async () => {
        if (!(await this.#exists(id))) return this.#writer.put(id, stored, options);
        const committed = await this.#run.entry(RECORDS + id);
        throw new ConflictError(0, committed?.modRevision ?? 0);
      });
    });
  }

  /** Charges an encoded record while its write waits for its turn, since thousands may wait at once. */
  #holding({ length }: Bytes, write: () => Promise<void>): () => Promise<void> {
    const { meter } = this.#run.state.host;
    meter?.begin("record", length);
    return () => {
      meter?.end("record", length);
      return write();
    };
  }

  /** Replaces a record with the result of `change`, as `Records.update` does. */
  update(
    id: string,
    change: (record: Value | undefined) => Value | undefined,
    options: ExpiryOptions = {},
  ): Promise<Value | undefined> {
    return this.#inTurn(id, options, () => {
      if (typeof change !== "function") refuse("change", "a function of the record", change);
      this.#prefetch(id);
      return async () => {
        const before = await this.#get(id);
        const record = change(before);
        // `change` may have modified its argument.
        if (record === undefined) return this.#get(id);
        if (kindOf(record) === "Promise") refuse("the result of change", "the record", record);
        const stored = this.#run.state.encode(this.#declared.codec, record);
        const setsExpiry = (options.ttl ?? options.lease) !== undefined;
        const keepsExpiry = before !== undefined && !setsExpiry;
        await this.#writer.put(id, stored, keepsExpiry ? "keep" : options);
        return recordAt(this.#declared, id, stored);
      };
    });
  }

  /** Deletes a record, and returns whether it existed. */
  delete(id: string): Promise<boolean> {
    return this.#inTurn(id, {}, () => {
      this.#prefetch(id);
      return () => this.#writer.delete(id);
    });
  }

  /** Returns a query of an index. Records with equal keys are ordered by ID. */
  query<Name extends Index = Index, Options extends QueryOptions = never>(
    index: Name,
    options?: Queries[Name & keyof Queries] | Untyped<Options>,
  ): TxQuery<Value> {
    const { name } = this.#declared.index(index);
    return new TxQuery(this.#run, planOf(this.#declared, name, options as QueryOptions));
  }

  /** Returns a query of all records, ordered by ID. */
  all(options: ListOptions = {}): TxQuery<Value> {
    return new TxQuery(this.#run, planOf(this.#declared, undefined, options));
  }

  async #exists(id: string): Promise<boolean> {
    return (await this.#run.get(RECORDS + id)) !== undefined;
  }

  /** Starts the reads of a write that also needs the record. */
  #prefetch(id: string, stored?: Bytes): void {
    this.#exists(id).catch(() => undefined);
    this.#writer.prefetch(id, stored);
  }

  /** Calls `prepare` at once, and the write that it returns after the run's earlier writes. */
  #inTurn<Result>(
    id: string,
    options: ExpiryOptions,
    prepare: () => () => Promise<Result>,
  ): Promise<Result> {
    const work = workOf(this.#run.state);
    const perform = async (): Promise<Result> => {
      const earlier = Promise.allSettled([work.lastWrite]);
      let write: () => Promise<Result>;
      try {
        checkId(id);
        checkOptions(options, ["ttl", "lease"], []);
        write = prepare();
      } finally {
        // A write that is invalid must hold its place too, since the next waits only for it.
        await earlier;
      }
      return write();
    };
    return work.track("write", () => {
      const writing = perform();
      work.lastWrite = writing;
      return writing;
    });
  }
}
