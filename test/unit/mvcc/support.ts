/**
 * Helpers for the mvcc tests: keys and values as text, a store with its backend, and queries with
 * etcd's defaults.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { StepMeter, type Steps } from "../../../shared/mvcc/step-meter.ts";
import type { Backend, BackendReader, BatchWriter } from "../../../shared/backend/backend.ts";
import { EMPTY, textOf, utf8 } from "../../../shared/base/bytes.ts";
import { createStore } from "../../../shared/mvcc/mvcc-store.ts";
import type {
  KeyValueTaker,
  MvccStore,
  StepBudget,
  WriteTransaction,
} from "../../../shared/mvcc/store.ts";
import { OPEN_END, wholeRange } from "../../../shared/mvcc/types.ts";
import type {
  KeyValue,
  MvccRefusal,
  RangeQuery,
  RangeResult,
  RevisionEvents,
} from "../../../shared/mvcc/types.ts";
import { LendingBackend } from "../../support/disks/lent-rows.ts";

const SMALL_STEP: StepBudget = { rows: 3, bytes: 1000 };

export function query(key: string, rangeEnd = "", options: Partial<RangeQuery> = {}): RangeQuery {
  return { ...wholeRange(utf8(key), utf8(rangeEnd)), ...options };
}

/** `key=value create/mod/version` and the lease, if any. */
export function kvText(kv: KeyValue | undefined): string | undefined {
  if (kv === undefined) return undefined;
  const lease = kv.lease === 0n ? "" : ` lease ${kv.lease}`;
  const { createRevision, modRevision, version } = kv;
  return `${textOf(kv.key)}=${textOf(kv.value)} ${createRevision}/${modRevision}/${version}${lease}`;
}

export function asResult(answer: RangeResult | MvccRefusal): RangeResult {
  if ("code" in answer) throw new Error(`refused: ${answer.code}`);
  return answer;
}

/** Keeps copies, as encoders do. */
export class Keeping implements KeyValueTaker {
  readonly kvs: KeyValue[] = [];

  take(kv: KeyValue): void {
    this.kvs.push({ ...kv, key: kv.key.slice(), value: kv.value.slice() });
  }
}

/** A backend that counts the rows that its readers have visited. */
export class CountedBackend extends LendingBackend {
  rows = 0;

  override scan(...[table, options, visit]: Parameters<BackendReader["scan"]>): void {
    super.scan(table, options, (row, value) => {
      this.rows += 1;
      return visit(row, value);
    });
  }
}

/** Counts the lookups of keys. */
export class SearchedBackend extends LendingBackend {
  searches = 0;

  override get(...[table, key]: Parameters<BackendReader["get"]>): Uint8Array | undefined {
    if (table === "key") this.searches += 1;
    return super.get(table, key);
  }

  override scan(...[table, options, visit]: Parameters<BackendReader["scan"]>): void {
    if (table === "key") this.searches += 1;
    super.scan(table, options, visit);
  }
}

/** A store on a backend, with each write as a transaction of its own. */
export class TestStore {
  readonly backend: Backend;
  readonly store: MvccStore;
  /** False: events stay in `unnotified` until `notify`. */
  notifies = true;
  unnotified: RevisionEvents[] = [];
  #index: number;

  constructor(backend: Backend = new LendingBackend()) {
    this.backend = backend;
    this.store = createStore(backend);
    this.#index = backend.visibleIndex;
  }

  apply(fill: (writer: BatchWriter) => void): void {
    this.#index += 1;
    this.backend.apply(this.#index, fill);
  }

  write(run: (transaction: WriteTransaction) => void): RevisionEvents | undefined {
    let events: RevisionEvents | undefined;
    this.apply((writer) => {
      const transaction = this.store.begin(writer);
      run(transaction);
      events = transaction.end();
    });
    if (events !== undefined) this.unnotified.push(events);
    if (this.notifies) this.notify();
    return events;
  }

  notify(): void {
    const revisions = this.unnotified;
    this.unnotified = [];
    this.store.watches.notify(revisions);
  }

  put(key: string, value: string, lease = 0n): void {
    this.write((transaction) => transaction.put(utf8(key), utf8(value), lease));
  }

  delete(key: string): void {
    this.write((transaction) => transaction.delete(utf8(key)));
  }

  compact(revision: number): MvccRefusal | undefined {
    let refusal: MvccRefusal | undefined;
    this.apply((writer) => {
      refusal = this.store.compact(revision, writer);
    });
    return refusal;
  }

  /** Finishes the pending removal, in steps. */
  finishCompaction(budget: StepBudget = SMALL_STEP): void {
    while (this.stepCompaction(budget));
  }

  /** Runs one step, and returns true if more remain. */
  stepCompaction(budget: StepBudget = SMALL_STEP): boolean {
    const compaction = this.store.compaction();
    if (compaction === undefined) return false;
    let done = false;
    this.apply((writer) => {
      done = compaction.step(writer, budget);
    });
    return !done;
  }

  compactFully(revision: number): void {
    const refusal = this.compact(revision);
    if (refusal !== undefined) throw new Error(`refused: ${refusal.code}`);
    this.finishCompaction();
  }

  texts(key: string, rangeEnd = "", options: Partial<RangeQuery> = {}): (string | undefined)[] {
    return asResult(this.store.range(query(key, rangeEnd, options))).kvs.map(kvText);
  }

  hash(revision = 0, budget: StepBudget = SMALL_STEP): number {
    const cursor = this.store.openHash(revision);
    if ("code" in cursor) throw new Error(`refused: ${cursor.code}`);
    while (!cursor.advance(budget));
    const { hash } = cursor.result();
    cursor.close();
    return hash;
  }
}

export { EMPTY, OPEN_END, textOf, utf8 };

/** Deletes a range within one apply, a step's budget at a time. */
export function deleteAll(
  txn: WriteTransaction,
  [start, end]: readonly [string, string],
  each: (kv: KeyValue) => void = () => {},
): void {
  const meter = new StepMeter();
  for (let key: Uint8Array | undefined = utf8(start); key !== undefined;) {
    meter.refill({ rows: LIMITS.stepRowsMax, bytes: LIMITS.stepBytesMax });
    key = txn.deleteRange({ key, rangeEnd: utf8(end) }, meter, each);
  }
}

/** Runs work to its end, one row a step. */
export function inSteps<Result>(work: (meter: StepMeter) => Steps<Result>): Result {
  const meter = new StepMeter();
  const steps = work(meter);
  for (;;) {
    meter.refill({ rows: 1, bytes: Infinity });
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Reads a range inside a transaction. */
export function rangeIn(txn: WriteTransaction, asked: RangeQuery): RangeResult {
  const result = inSteps((meter) => txn.readRange(asked, { meter, fits: () => true }));
  if (result === undefined) throw new Error("a range that fits was abandoned");
  return result;
}
