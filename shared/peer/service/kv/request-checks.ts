/**
 * Validates a key-value request before it is proposed or read, and throws `RpcError`. The order of
 * the checks and their errors are etcd's (v3rpc/key.go). Both branches of a transaction are
 * checked, whichever will run.
 */
import type { TableCode } from "../../../api/errors.ts";
import { RpcError, rpcError } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import { rangesMeet } from "../../../auth/key-ranges.ts";
import type { Bytes } from "../../../base/bytes.ts";
import {
  compareBytes,
  equalBytes,
  fromBinaryString,
  keyAfter,
  toBinaryString,
} from "../../../base/bytes.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Compare, DeleteRangeOp, Op, PutOp, TxnOp } from "../../../wire/command.ts";
import { decodeMerge } from "../../../wire/merge.ts";
import { RECEIPT_BYTES_MAX } from "../../../wire/receipt.ts";
import { checkQuotaPut } from "../quota/quota-requests.ts";
import { wholeNumberOf } from "../../../base/counters.ts";
import { LEASE_TTL_SECONDS_MAX } from "../../../lease/limits.ts";

/** Up to this many keys, comparing all pairs is cheaper than a set of strings. */
const FEW_KEYS = 16;
/** The operations of a commit of a function or of `atomically`: a thousand records that each move in six indexes. */
const COMMIT_OPS_MAX = 16_000;

function demand(condition: boolean, code: TableCode): void {
  if (!condition) throw rpcError(code);
}

export function checkKey(key: Bytes): void {
  demand(key.length > 0, "emptyKey");
}

export function checkPut(op: PutOp): void {
  checkKey(op.key);
  checkQuotaPut(op);
  demand(!op.ignoreValue || op.value.length === 0, "valueProvided");
  demand(!op.ignoreLease || op.lease === 0n, "leaseProvided");
  if (op.ttlSeconds !== undefined) checkTtl(op, op.ttlSeconds);
  if (op.adds === true) {
    demand(!op.ignoreValue && !op.ignoreLease, "valueProvided");
    demand(wholeNumberOf(op.value) !== undefined, "notANumber");
  }
  if (op.merges === true) checkMerge(op);
}

/** The values of special keys are validated and authorized before apply, so none may be computed. */
function checkMerge({ key, value, adds }: PutOp): void {
  if (key[0] !== 0 && adds !== true && decodeMerge(value) !== undefined) return;
  const text = "a merge needs 1 to 1000 valid steps, no addition, and a key that isn't special";
  throw new RpcError("invalidArgument", text, { code: "invalidArgument" });
}

function checkTtl(op: PutOp, ttlSeconds: number): void {
  demand(op.lease === 0n && !op.ignoreLease, "leaseProvided");
  demand(Number.isSafeInteger(ttlSeconds) && ttlSeconds > 0, "ttlInvalid");
  if (ttlSeconds > LEASE_TTL_SECONDS_MAX) {
    throw new LimitError("leaseTtlTooLarge", `at most ${LEASE_TTL_SECONDS_MAX} seconds`);
  }
}

/** A conflict isn't deduplicated, so it must have no effect. */
export function checkReceipt({ failure }: TxnOp, receipt: Bytes): void {
  if (receipt.length <= RECEIPT_BYTES_MAX && failure.every(({ kind }) => kind === "range")) return;
  const text = `a receipt has at most ${RECEIPT_BYTES_MAX} bytes, and its transaction only reads if it fails`;
  throw new RpcError("invalidArgument", text, { code: "invalidArgument" });
}

export function checkDeleteRange(op: DeleteRangeOp): void {
  checkKey(op.key);
}

/**
 * `opsMax` limits the operations of each list. What one level uses is subtracted for its nested
 * transactions. The error names `setting`, if there is one that raises the limit.
 */
export function checkTxn(txn: TxnOp, opsMax: number, setting?: string): void {
  checkLists(txn, { opsMax, setting }, 1);
  if (!areDistinct(txn.success)) writesOf(txn.success);
  if (!areDistinct(txn.failure)) writesOf(txn.failure);
}

/**
 * `checkTxn` for a link, which also carries the commits of `atomically` and of functions. The limits
 * of a request's bytes and items bound what this admits beyond etcd's rule.
 */
export function checkLinkTxn(txn: TxnOp, opsMax: number, setting?: string): void {
  const isLarge = Math.max(txn.compares.length, txn.success.length) > opsMax;
  const isCommit = txn.receipt !== undefined || (isLarge && mayBeLarge(txn, opsMax));
  const limit = isCommit ? Math.max(opsMax, COMMIT_OPS_MAX) : opsMax;
  const isLong = txn.compares.length > limit;
  checkTxn(isLong ? { ...txn, compares: countedCompares(txn) } : txn, limit, setting);
}

/** An operator who has lowered the limit of operations wants it to hold for every client. */
function mayBeLarge(txn: TxnOp, opsMax: number): boolean {
  const { failure } = txn;
  const rereadsLittle = failure.length <= opsMax && failure.every(({ kind }) => kind === "range");
  return opsMax >= LIMITS.txnOpsMax && rereadsLittle && comparesItsWrites(txn);
}

/**
 * Whether a transaction has the form of a commit of `atomically` that has read: it writes single keys,
 * and compares each one that it doesn't only add to.
 */
function comparesItsWrites({ compares, success }: TxnOp): boolean {
  const singles = compares.filter(({ rangeEnd }) => rangeEnd.length === 0);
  const compared = new Set(singles.map(({ key }) => toBinaryString(key)));
  const isCompared = (op: Op): boolean => {
    if (op.kind === "put") return op.adds === true || compared.has(toBinaryString(op.key));
    if (op.kind !== "deleteRange" || op.rangeEnd.length > 0) return false;
    return compared.has(toBinaryString(op.key));
  };
  return compared.size > 0 && success.length > 0 && success.every(isCompared);
}

/**
 * Leaves out the compares of single keys that follow a compare of a range around them. A commit
 * needs those to notice a delete, and the range's scan visits their keys anyway.
 */
function countedCompares({ compares }: TxnOp): Compare[] {
  const counted: Compare[] = [];
  let range: Compare | undefined;
  for (const compare of compares) {
    if (compare.rangeEnd.length > 0) {
      range = compare;
      counted.push(compare);
      continue;
    }
    const isCovered = range !== undefined && rangesMeet(range, compare);
    if (!isCovered || compare.target === "value") counted.push(compare);
  }
  return counted;
}

interface OpsLimit {
  readonly opsMax: number;
  readonly setting: string | undefined;
}

function checkLists(txn: TxnOp, { opsMax, setting }: OpsLimit, depth: number): void {
  const { compares, success, failure } = txn;
  const count = Math.max(compares.length, success.length, failure.length);
  if (count > opsMax || depth > LIMITS.txnDepthMax) {
    const limit = `the limit is ${opsMax} (enclosing transactions' operations count too)`;
    const advice = `split the transaction${setting === undefined ? "" : `, or raise ${setting}`}`;
    throw new LimitError("tooManyOps", `a list has ${count} operations, and ${limit}: ${advice}`);
  }
  for (const compare of compares) checkKey(compare.key);
  for (const ops of [success, failure]) {
    for (const op of ops) {
      if (op.kind === "put") checkPut(op);
      else if (op.kind === "txn") checkLists(op, { opsMax: opsMax - count, setting }, depth + 1);
      else checkKey(op.key);
    }
  }
}

/** The fast path: true if the list writes a few single keys and none twice, as most do. */
function areDistinct(ops: readonly Op[]): boolean {
  const keys: Bytes[] = [];
  for (const op of ops) {
    if (op.kind === "range") continue;
    if (op.kind === "txn" || (op.kind === "deleteRange" && op.rangeEnd.length > 0)) return false;
    if (keys.length === FEW_KEYS || keys.some((key) => equalBytes(key, op.key))) return false;
    keys.push(op.key);
  }
  return true;
}

/** The keys that a list of operations may put, and the ranges that it may delete. */
interface Writes {
  readonly puts: Set<string>;
  readonly deletes: RangeSet;
}

/**
 * Refuses a list that may put one key twice, or put a key that it deletes. This level's deletes are
 * collected first. Then come the nested transactions in order, each checked against the deletes
 * before it, and then this level's puts. The two branches of a nested transaction exclude each
 * other, so both may put the same key.
 */
function writesOf(ops: readonly Op[]): Writes {
  const deletes = new RangeSet();
  const puts = new Set<string>();
  for (const op of ops) if (op.kind === "deleteRange") deletes.add(op.key, op.rangeEnd);
  for (const op of ops) {
    if (op.kind !== "txn") continue;
    const success = writesOf(op.success);
    const failure = writesOf(op.failure);
    for (const key of success.puts) {
      demand(!puts.has(key) && !deletes.has(fromBinaryString(key)), "duplicateKey");
    }
    for (const key of failure.puts) {
      demand(!puts.has(key) && !deletes.has(fromBinaryString(key)), "duplicateKey");
    }
    for (const key of success.puts) puts.add(key);
    for (const key of failure.puts) puts.add(key);
    deletes.addAll(success.deletes);
    deletes.addAll(failure.deletes);
  }
  for (const op of ops) {
    if (op.kind !== "put") continue;
    const key = toBinaryString(op.key);
    demand(!puts.has(key) && !deletes.has(op.key), "duplicateKey");
    puts.add(key);
  }
  return { puts, deletes };
}

/**
 * A set of half-open ranges, kept disjoint and sorted for binary search. It ignores a range with an
 * open end (a zero byte): etcd's check treats that byte as a literal end, so no put conflicts with
 * such a delete.
 */
class RangeSet {
  readonly #ranges: { start: Bytes; end: Bytes }[] = [];

  add(key: Bytes, rangeEnd: Bytes): void {
    if (rangeEnd.length === 0) {
      this.#insert(key, keyAfter(key));
    } else if (compareBytes(key, rangeEnd) < 0) {
      this.#insert(key, rangeEnd);
    }
  }

  addAll(other: RangeSet): void {
    for (const range of other.#ranges) this.#insert(range.start, range.end);
  }

  has(key: Bytes): boolean {
    const range = this.#ranges[this.#firstEndingAfter(key)];
    return range !== undefined && compareBytes(range.start, key) <= 0;
  }

  /** The position of the first range whose end lies after `key`. */
  #firstEndingAfter(key: Bytes): number {
    let low = 0;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const { end } = this.#ranges[middle] as { end: Bytes };
      if (compareBytes(end, key) > 0) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  #insert(start: Bytes, end: Bytes): void {
    const first = this.#firstEndingAfter(start);
    let count = 0;
    let merged = { start, end };
    for (;;) {
      const next = this.#ranges[first + count];
      if (next === undefined) break;
      if (compareBytes(next.start, merged.end) > 0) break;
      merged = {
        start: compareBytes(next.start, merged.start) < 0 ? next.start : merged.start,
        end: compareBytes(next.end, merged.end) > 0 ? next.end : merged.end,
      };
      count += 1;
    }
    this.#ranges.splice(first, count, merged);
  }
}
