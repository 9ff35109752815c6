/**
 * Applies puts, deletes, ranges and transactions to the store and to lease attachments. It runs on
 * every member inside `Backend.apply`, so the outcome depends only on the entry and the replicated
 * state. A rejected operation has no effect at all: a transaction is decided and checked before its
 * first write. Deletes and transactions run in steps (`stepped-write.ts`).
 */
import type { TableCode } from "../../api/errors.ts";
import { assert } from "../../base/assert.ts";
import { EMPTY } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { BatchWriter } from "../../backend/backend.ts";
import type { Lessor } from "../../lease/lessor.ts";
import { isPlainGet, readPlainGet } from "../../mvcc/plain-get.ts";
import { type Steps, inOneStep } from "../../mvcc/step-meter.ts";
import type { MvccStore, WriteTransaction } from "../../mvcc/store.ts";
import type { KeyState, KeyValue, RangeQuery } from "../../mvcc/types.ts";
import type { Command, DeleteRangeOp, Op, PutOp, TxnOp } from "../../wire/command.ts";
import { computedValue, isComputed } from "../../wire/merge.ts";
import type { OpResult } from "../services.ts";
import { chosenOps, decidePath, followBranches, listBranches } from "./compares.ts";
import type { TxnPath } from "./compares.ts";
import type { OperationCounts } from "./operation-counts.ts";
import type { PrefixQuotas } from "./prefix-quotas.ts";
import type { SteppedWrite } from "./stepped-write.ts";

export interface Refused {
  readonly kind: "refused";
  readonly code: TableCode;
  /** With `writeForgotten`: the write was applied, but only this revision was kept of its outcome. */
  readonly appliedAt?: number;
}

/** A command's final outcome. `revision` is the store's afterwards. */
export type CommandOutcome =
  | Refused
  | {
      readonly kind: "applied";
      readonly revision: number;
      readonly result: OpResult | undefined;
      /** The result was too large to gather, or nobody needed it; see `results.ts`. */
      readonly isResultDropped?: true;
    };

/** A command that had no effect, and must be proposed again once it is free; see `read-leases.ts`. */
export interface HeldBack {
  readonly kind: "heldBack";
  readonly command: Command;
  isFree(): boolean;
}

export type ApplyResult = CommandOutcome | HeldBack;

export function refused(code: TableCode): Refused {
  return { kind: "refused", code };
}

/** What operations work on. */
export interface WriteContext {
  readonly txn: WriteTransaction;
  readonly lessor: Lessor;
  readonly writer: BatchWriter;
  readonly counts: OperationCounts;
  readonly quotas: PrefixQuotas;
  /** This member's clock, which only starts local countdowns. */
  readonly now: number;
}

/** The store's revision as of the operations so far. */
function revisionOf(txn: WriteTransaction): number {
  return txn.changed ? txn.revision : txn.revision - 1;
}

export function applyPut(op: PutOp, context: WriteContext): OpResult | Refused {
  const leaseRefusal = refusedLease(op, context.lessor);
  if (leaseRefusal !== undefined) return refused(leaseRefusal);
  const previous = previousOf(op, context);
  if ((op.ignoreValue || op.ignoreLease) && previous === undefined) return refused("keyNotFound");
  const value = computedValue(op, wholeIn(previous)?.value);
  if (typeof value === "string") return refused(value);
  const { quotas } = context;
  const code = quotas.follows(op.key)
    ? inOneStep(quotas.refusal([op], { get: () => wholeIn(previous) }))
    : undefined;
  return code === undefined ? putChecked(op, previous, context) : refused(code);
}

function* checkQuotas(
  operations: readonly Leaf[],
  { quotas, txn, meter }: SteppedWrite,
): Steps<Refused | undefined> {
  const code = yield* quotas.refusal(operations, txn, meter);
  return code === undefined ? undefined : refused(code);
}

/** Returns the key's current state, with the value only if the put needs it. */
function previousOf(op: PutOp, { txn, quotas }: WriteContext): KeyValue | KeyState | undefined {
  const needsValue = op.previousKv || op.ignoreValue || isComputed(op) || quotas.follows(op.key);
  return needsValue ? txn.get(op.key) : txn.stateOf(op.key);
}

function wholeIn(previous: KeyValue | KeyState | undefined): KeyValue | undefined {
  return previous !== undefined && "value" in previous ? previous : undefined;
}

/** Returns the error if the key can't have the lease that the put names. */
function refusedLease(op: PutOp, lessor: Lessor): TableCode | undefined {
  if (op.lease === 0n) return undefined;
  const lease = lessor.lookup(op.lease);
  if (op.ttlSeconds === undefined) return lease === undefined ? "leaseNotFound" : undefined;
  // A client may have chosen the very id that a member drew for its shared lease.
  return lease === undefined || lease.isShared === true ? undefined : "leaseExist";
}

function putChecked(
  op: PutOp,
  previous: KeyValue | KeyState | undefined,
  context: WriteContext,
): OpResult & { kind: "put" } {
  const { txn, lessor, writer } = context;
  const { key, ttlSeconds, expiresAt } = op;
  const previousKv = wholeIn(previous);
  const value = valueOf(op, previousKv?.value);
  const before = previous?.lease ?? 0n;
  const keepsLease = op.ignoreLease || (op.adds === true && previous !== undefined);
  const lease = keepsLease ? before : op.lease;
  txn.put(key, value, lease, previous ?? "none");
  context.counts.puts += 1;
  context.counts.putBytes += key.length + value.length;
  if (ttlSeconds !== undefined && !keepsLease) {
    const joining = { key, previous: before, lease: { id: lease, ttlSeconds, expiresAt } };
    lessor.join({ ...joining, revision: txn.revision }, writer, context.now);
  } else if (before !== lease) lessor.reattach(key, before, lease, writer);
  return {
    kind: "put",
    revision: txn.revision,
    previous: op.previousKv ? previousKv : undefined,
  };
}

function valueOf(op: PutOp, previous: Bytes | undefined): Bytes {
  if (op.ignoreValue) return previous ?? EMPTY;
  const value = computedValue(op, previous);
  assert(typeof value !== "string", "the value was checked before the write");
  return value;
}

/** Returns undefined if the results were dropped. */
export function* applyDeleteRange(
  op: DeleteRangeOp,
  write: SteppedWrite,
): Steps<OpResult | undefined> {
  yield* runOperations([op], write);
  return write.results.list?.[0];
}

/** Returns undefined if the results were dropped. */
export function* applyTxn(op: TxnOp, write: SteppedWrite): Steps<OpResult | Refused | undefined> {
  // After a restart the compares can't be evaluated again: they would see the earlier steps' writes.
  const path =
    write.branches === undefined
      ? yield* decidePath(op, write.txn, write.meter)
      : followBranches(op, write.branches.values());
  const operations = flatten(path);
  if (write.branches === undefined) {
    let refusal = yield* checkPath(path, write);
    if (operations.some((each) => each.kind === "put" && write.quotas.follows(each.key))) {
      refusal ??= yield* checkQuotas(operations, write);
    }
    if (refusal !== undefined) {
      write.publish();
      return refusal;
    }
    write.branches = listBranches(path);
  }
  yield* runOperations(operations, write);
  write.counts.transaction(operations.length);
  const { list } = write.results;
  return list && nestResults(path, list.values());
}

/**
 * Returns the error if a transaction's range can't be read at its revision. As in etcd's
 * transactions, a negative revision is compared with the compacted one too.
 */
export function refusedRevision(
  { revision }: RangeQuery,
  store: Pick<MvccStore, "revision" | "compactRevision">,
): TableCode | undefined {
  if (revision === 0) return undefined;
  if (revision > store.revision) return "futureRev";
  return revision < store.compactRevision ? "compacted" : undefined;
}

/** Validates the chosen path against the state before it, so that it can't fail halfway. */
function* checkPath(path: TxnPath, write: SteppedWrite): Steps<Refused | undefined> {
  for (const op of chosenOps(path)) {
    if (write.meter.isSpent) yield;
    let code: TableCode | undefined;
    if (op.kind === "range") code = refusedRevision(op, write.store);
    else if (op.kind === "put") code = refusedPut(op, write);
    if (code !== undefined) return refused(code);
  }
  for (const nested of path.nested) {
    const refusal = yield* checkPath(nested, write);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

function refusedPut(op: PutOp, { txn, lessor, meter }: SteppedWrite): TableCode | undefined {
  const mustExist = op.ignoreValue || op.ignoreLease;
  if (!mustExist && !isComputed(op)) return refusedLease(op, lessor);
  const previous = isComputed(op) ? txn.get(op.key) : txn.stateOf(op.key);
  const value = wholeIn(previous)?.value;
  meter.spend(1, value?.length ?? 0);
  if (mustExist && previous === undefined) return "keyNotFound";
  const computed = computedValue(op, value);
  return refusedLease(op, lessor) ?? (typeof computed === "string" ? computed : undefined);
}

/** An operation other than a transaction. */
type Leaf = Exclude<Op, TxnOp>;

/** Lists the operations of a path in the order in which they run. */
function flatten(path: TxnPath, leaves: Leaf[] = []): Leaf[] {
  let nested = 0;
  for (const op of chosenOps(path)) {
    if (op.kind !== "txn") leaves.push(op);
    else flatten(path.nested[nested++] as TxnPath, leaves);
  }
  return leaves;
}

/** Gives the results of `flatten`'s operations the shape of their transaction. */
function nestResults(path: TxnPath, flat: Iterator<OpResult, undefined>): OpResult {
  let nested = 0;
  const results = chosenOps(path).map((op) => {
    if (op.kind === "txn") return nestResults(path.nested[nested++] as TxnPath, flat);
    const { value } = flat.next();
    assert(value !== undefined, "each operation has its result");
    return value;
  });
  return { kind: "txn", succeeded: path.succeeded, results };
}

/** Runs the operations from the write's position on, and publishes their revision. */
function* runOperations(operations: readonly Leaf[], write: SteppedWrite): Steps<void> {
  const { meter, results, counts, txn } = write;
  for (; write.position < operations.length; write.position += 1) {
    if (meter.isSpent) yield;
    const op = operations[write.position] as Leaf;
    if (op.kind === "put") {
      const previous = previousOf(op, write);
      meter.spend(1, op.key.length + op.value.length + (wholeIn(previous)?.value.length ?? 0));
      results.add(putChecked(op, previous, write));
    } else if (op.kind === "deleteRange") {
      yield* deleteKeys(op, write);
      counts.deletes += 1;
    } else {
      counts.ranges += 1;
      if (results.list === undefined) continue;
      const reading = { meter, fits: results.fits };
      const result = isPlainGet(op)
        ? readPlainGet(txn, op, reading)
        : yield* txn.readRange(op, reading);
      if (result === undefined) results.drop();
      else results.add({ kind: "range", revision: revisionOf(txn), result });
    }
  }
  write.publish();
}

/** A delete's result while it grows. */
interface Deleted {
  readonly kind: "deleteRange";
  revision: number;
  deleted: number;
  readonly previous: KeyValue[];
}

function* deleteKeys(op: DeleteRangeOp, write: SteppedWrite): Steps<void> {
  const { meter, results, lessor, txn } = write;
  if (write.from.length === 0) {
    results.add({ kind: "deleteRange", revision: revisionOf(txn), deleted: 0, previous: [] });
  }
  const removed = (kv: KeyValue): void => {
    if (kv.lease !== 0n) lessor.reattach(kv.key, kv.lease, 0n, write.writer);
    const result = results.list?.[write.position] as Deleted | undefined;
    if (result === undefined) return;
    result.revision = txn.revision;
    result.deleted += 1;
    if (!op.previousKv) return;
    result.previous.push(kv);
    results.count(kv);
  };
  if (op.rangeEnd.length === 0) {
    const kv = txn.delete(op.key);
    meter.spend(1, op.key.length + (kv?.value.length ?? 0));
    if (kv !== undefined) removed(kv);
    return;
  }
  for (;;) {
    const key = write.from.length > 0 ? write.from : op.key;
    write.from = txn.deleteRange({ key, rangeEnd: op.rangeEnd }, meter, removed) ?? EMPTY;
    if (write.from.length === 0) return;
    yield;
  }
}
