/**
 * Byte layout of the link's values, each a CBOR array (`link-codec.ts` has the frames around
 * them). Numbers in flags are bits; ids are 8 bytes (0 for none).
 *
 *   key-value  [key, value, createRevision, modRevision, version, lease]
 *   range      [0, key, rangeEnd, revision, limit, flags, minMod, maxMod, minCreate, maxCreate, limitBytes?]
 *              flags: 1 keysOnly, 2 countOnly, then 4 * sortOrder (0 to 2), then 16 * sortTarget (0 to 4)
 *              Flag 256 asks for the keys' expiries. Flag 512 says that the range is a page, and 1024 that it isn't.
 *              A member that doesn't know these or limitBytes ignores them.
 *   put        [1, key, value, lease, flags, expiresAt?]   flags: 1 previousKv, 2 ignoreValue, 4 ignoreLease,
 *              8 the lease is a time to live in seconds, always with 4, 16 the value is added, always with 2,
 *              32 it is merged, always with 2: members that don't know these flags reject such a put
 *   delete     [2, key, rangeEnd, flags]               flags: 1 previousKv
 *   txn        [3, [compare...], [op...], [op...]]
 *              or [4, the same three, receipt], which members that don't know receipts reject
 *   compare    [target, result, key, rangeEnd, operand]    operand: bytes for "value", else 64 bits
 *   results    range [0, revision, [kv...], count, more], put [1, revision, kv|null],
 *              delete [2, revision, deleted, [kv...]], txn [3, succeeded, [result...]]
 *   event      [isDelete, key-value, previous|null]
 *   failure    [status, message, code|null, outcomeIsUnknown, retryable, causeCode|null?, pushbackMilliseconds?]
 *              responseTooLarge is written as outOfRange without a code, by which clients up to 0.4.0 know it
 */
import * as LIMITS from "../base/link-limits.ts";
import { WireError } from "./cbor.ts";
import {
  bitsOf,
  bytesOf,
  countOf,
  int64Of,
  integerOf,
  isTrue,
  listBy,
  listOf,
  nameOf,
  objectOf,
  optional,
  textOfField,
} from "./cbor-fields.ts";
import type { Fields } from "./cbor-fields.ts";
import type { Compare, Op, RangeOp, TxnOp } from "./command.ts";
import type { KeyValue, RangeResult } from "../base/key-value.ts";
import type { WatchedEvent, LinkFailure, OpResult } from "./link.ts";
import { isCauseCode } from "../base/cause-codes.ts";
import {
  PUT_ADDS,
  PUT_IGNORE_LEASE,
  PUT_IGNORE_VALUE,
  PUT_MERGES,
  PUT_PREVIOUS_KV,
  PUT_TTL,
  RANGE_IS_NO_PAGE,
  RANGE_IS_PAGE,
  RANGE_SKIPS_COUNT,
  RANGE_WITH_EXPIRIES,
  TXN_WITH_RECEIPT,
} from "./op-flags.ts";

const SORT_ORDERS = ["none", "ascend", "descend"] as const;
export const SORT_TARGETS = ["key", "version", "create", "mod", "value"] as const;
export const COMPARE_TARGETS = ["version", "create", "mod", "value", "lease"] as const;
const COMPARE_RESULTS = ["equal", "greater", "less", "notEqual"] as const;
const OP_KINDS = ["range", "put", "deleteRange", "txn"] as const;

export function encodeKeyValue(kv: KeyValue): unknown[] {
  return [kv.key, kv.value, kv.createRevision, kv.modRevision, kv.version, kv.lease];
}

export function keyValueOf(value: unknown): KeyValue {
  const fields = listOf(value);
  return {
    key: bytesOf(fields[0]),
    value: bytesOf(fields[1]),
    createRevision: countOf(fields[2]),
    modRevision: countOf(fields[3]),
    version: countOf(fields[4]),
    lease: int64Of(fields[5]),
  };
}

export function encodeOptional(kv: KeyValue | undefined): unknown[] | null {
  return kv === undefined ? null : encodeKeyValue(kv);
}

export function encodeOp(op: Op): unknown[] {
  switch (op.kind) {
    case "range":
      return encodeRange(op);
    case "put": {
      const { ttlSeconds, adds, merges } = op;
      const flags =
        bitsOf(op.previousKv, op.ignoreValue, op.ignoreLease) |
        (ttlSeconds === undefined ? 0 : PUT_TTL | PUT_IGNORE_LEASE) |
        (adds ? PUT_ADDS | PUT_IGNORE_VALUE : 0) |
        (merges ? PUT_MERGES | PUT_IGNORE_VALUE : 0);
      return [
        1,
        op.key,
        op.value,
        BigInt(ttlSeconds ?? op.lease),
        flags,
        ...(op.expiresAt ? [op.expiresAt] : []),
      ];
    }
    case "deleteRange":
      return [2, op.key, op.rangeEnd, bitsOf(op.previousKv)];
    case "txn":
      return [
        op.receipt === undefined ? 3 : TXN_WITH_RECEIPT,
        op.compares.map(encodeCompare),
        op.success.map(encodeOp),
        op.failure.map(encodeOp),
        ...(op.receipt === undefined ? [] : [op.receipt]),
      ];
  }
}

function encodeRange(op: RangeOp): unknown[] {
  const flags =
    (op.withExpiries ? RANGE_WITH_EXPIRIES : 0) |
    (op.isPage === true ? RANGE_IS_PAGE : 0) |
    (op.isPage === false ? RANGE_IS_NO_PAGE : 0) |
    bitsOf(op.keysOnly, op.countOnly) |
    (SORT_ORDERS.indexOf(op.sortOrder) * 4) |
    (SORT_TARGETS.indexOf(op.sortTarget) * 16) |
    (op.skipsCount === true ? RANGE_SKIPS_COUNT : 0);
  return [
    0,
    op.key,
    op.rangeEnd,
    op.revision,
    op.limit,
    flags,
    op.minModRevision,
    op.maxModRevision,
    op.minCreateRevision,
    op.maxCreateRevision,
    ...(op.limitBytes ? [op.limitBytes] : []),
  ];
}

export function opOf(value: unknown, depth = 0): Op {
  const fields = listOf(value, "operation");
  if (fields[0] === TXN_WITH_RECEIPT && depth === 0) {
    return { ...txnOf(fields, depth), receipt: bytesOf(fields[4], "receipt") };
  }
  const kind = nameOf(fields[0], OP_KINDS, "operation's kind");
  switch (kind) {
    case "range":
      return depth > 0 ? rangeOf(fields) : loneRangeOf(fields);
    case "put": {
      const flags = countOf(fields[4], "put flags");
      const lease = int64Of(fields[3], "lease");
      const hasTtl = (flags & PUT_TTL) !== 0;
      const adds = (flags & PUT_ADDS) !== 0;
      const merges = (flags & PUT_MERGES) !== 0;
      return {
        kind,
        key: bytesOf(fields[1], "key"),
        value: bytesOf(fields[2], "value"),
        lease: hasTtl ? 0n : lease,
        previousKv: (flags & PUT_PREVIOUS_KV) !== 0,
        ignoreValue: (flags & PUT_IGNORE_VALUE) !== 0 && !adds && !merges,
        ignoreLease: (flags & PUT_IGNORE_LEASE) !== 0 && !hasTtl,
        ...(hasTtl && fields[5] !== undefined && { expiresAt: countOf(fields[5], "expiresAt") }),
        ...(hasTtl ? { ttlSeconds: Number(lease) } : {}),
        ...(adds ? { adds } : {}),
        ...(merges ? { merges } : {}),
      };
    }
    case "deleteRange":
      return {
        kind,
        key: bytesOf(fields[1], "key"),
        rangeEnd: bytesOf(fields[2], "rangeEnd"),
        previousKv: (countOf(fields[3], "delete flags") & 1) !== 0,
      };
    case "txn":
      return txnOf(fields, depth);
  }
}

function rangeOf(fields: Fields): RangeOp {
  const flags = countOf(fields[5], "range flags");
  return {
    kind: "range",
    key: bytesOf(fields[1], "key"),
    rangeEnd: bytesOf(fields[2], "rangeEnd"),
    revision: integerOf(fields[3], "revision"),
    limit: integerOf(fields[4], "limit"),
    keysOnly: (flags & 1) !== 0,
    countOnly: (flags & 2) !== 0,
    ...((flags & RANGE_SKIPS_COUNT) === 0 ? {} : { skipsCount: true }),
    sortOrder: nameOf((flags >> 2) & 3, SORT_ORDERS, "sortOrder"),
    sortTarget: nameOf((flags >> 4) & 7, SORT_TARGETS, "sortTarget"),
    minModRevision: integerOf(fields[6], "minModRevision"),
    maxModRevision: integerOf(fields[7], "maxModRevision"),
    minCreateRevision: integerOf(fields[8], "minCreateRevision"),
    maxCreateRevision: integerOf(fields[9], "maxCreateRevision"),
  };
}

/** A range outside a transaction has more options. */
function loneRangeOf(fields: Fields): RangeOp {
  let op = rangeOf(fields);
  if (fields[10] !== undefined) op = { ...op, limitBytes: countOf(fields[10], "limitBytes") };
  const flags = countOf(fields[5]);
  if (flags & (RANGE_IS_PAGE | RANGE_IS_NO_PAGE))
    op = { ...op, isPage: (flags & RANGE_IS_PAGE) !== 0 };
  return (flags & RANGE_WITH_EXPIRIES) === 0 ? op : { ...op, withExpiries: true };
}

function txnOf(fields: Fields, depth: number): TxnOp {
  if (depth >= LIMITS.txnDepthMax) throw new WireError("transactions nest too deeply");
  const ops = (value: unknown): Op[] =>
    listOf(value, "operations").map((op) => opOf(op, depth + 1));
  return {
    kind: "txn",
    compares: listOf(fields[1], "compares").map(compareOf),
    success: ops(fields[2]),
    failure: ops(fields[3]),
  };
}

function encodeCompare(compare: Compare): unknown[] {
  return [
    COMPARE_TARGETS.indexOf(compare.target),
    COMPARE_RESULTS.indexOf(compare.result),
    compare.key,
    compare.rangeEnd,
    compare.operand,
  ];
}

function compareOf(value: unknown): Compare {
  const fields = listOf(value, "compare");
  const target = nameOf(fields[0], COMPARE_TARGETS, "compare's target");
  return {
    target,
    result: nameOf(fields[1], COMPARE_RESULTS, "compare's result"),
    key: bytesOf(fields[2], "compare's key"),
    rangeEnd: bytesOf(fields[3], "compare's rangeEnd"),
    operand: target === "value" ? bytesOf(fields[4], "operand") : int64Of(fields[4], "operand"),
  };
}

export function encodeRangeResult(result: RangeResult): unknown[] {
  return [result.kvs.map(encodeKeyValue), result.count, result.more];
}

/** Result fields of each operation, both inside a transaction and as a call of its own. */
export const RESULTS = {
  range: { kvs: listBy(keyValueOf), count: countOf, more: isTrue },
  put: { previous: optional(keyValueOf) },
  deleteRange: { deleted: countOf, previous: listBy(keyValueOf) },
  txn: { succeeded: isTrue, results: listBy(opResultOf) },
};

export function encodeOpResult(result: OpResult): unknown[] {
  switch (result.kind) {
    case "range":
      return [0, result.revision, ...encodeRangeResult(result.result)];
    case "put":
      return [1, result.revision, encodeOptional(result.previous)];
    case "deleteRange":
      return [2, result.revision, result.deleted, result.previous.map(encodeKeyValue)];
    case "txn":
      return [3, result.succeeded, result.results.map(encodeOpResult)];
  }
}

export function opResultOf(value: unknown): OpResult {
  const fields = listOf(value);
  const kind = nameOf(fields[0], OP_KINDS, "kind");
  if (kind === "txn") return { kind, ...objectOf(RESULTS.txn, fields, 1) };
  const revision = countOf(fields[1]);
  if (kind === "range") return { kind, revision, result: objectOf(RESULTS.range, fields, 2) };
  return { kind, revision, ...objectOf(RESULTS[kind], fields, 2) } as OpResult;
}

export function encodeEvent(event: WatchedEvent): unknown[] {
  return [event.type === "delete", encodeKeyValue(event.kv), encodeOptional(event.previous)];
}

export function eventOf(value: unknown): WatchedEvent {
  const fields = listOf(value);
  return {
    type: fields[0] === true ? "delete" : "put",
    kv: keyValueOf(fields[1]),
    previous: optional(keyValueOf)(fields[2]),
  };
}

export function encodeFailure(failure: LinkFailure): unknown[] {
  const { status, message, code, outcome, retryable, pushbackMilliseconds } = failure;
  const causeCode = isCauseCode(code) ? code : null;
  const tableCode = causeCode !== null || code === "responseTooLarge" ? null : (code ?? null);
  const fields = [status, message, tableCode, outcome === "unknown", retryable];
  if (pushbackMilliseconds) return [...fields, causeCode, Math.ceil(pushbackMilliseconds)];
  return causeCode === null ? fields : [...fields, causeCode];
}

export function failureOf(value: unknown): LinkFailure {
  const fields = listOf(value);
  const status = textOfField(fields[0]);
  const impliedCode = status === "outOfRange" ? "responseTooLarge" : undefined;
  return {
    status,
    message: textOfField(fields[1]),
    code: optional(textOfField)(fields[2] ?? fields[5]) ?? impliedCode,
    outcome: fields[3] === true ? "unknown" : "none",
    retryable: fields[4] === true,
    pushbackMilliseconds: optional(countOf)(fields[6]),
  };
}
