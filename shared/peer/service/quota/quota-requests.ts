/** The KV service's part in quotas per prefix: it validates their keys, serves usage, and explains refusals. */
import { RpcError, rpcError } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import { keyAlone, rangesMeet } from "../../../auth/key-ranges.ts";
import { EMPTY, compareBytes, concatBytes, textOf, utf8 } from "../../../base/bytes.ts";
import { inOneStep } from "../../../mvcc/step-meter.ts";
import type { KeyValue, RangeQuery, RangeResult } from "../../../mvcc/types.ts";
import type { Op, PutOp } from "../../../wire/command.ts";
import { QUOTAS, USAGE, after, decodeLimits, encodeQuota } from "../../../wire/quota-keys.ts";
import { prefixFault } from "../../../wire/quota-keys.ts";
import type { StateMachine } from "../../state/state-machine.ts";

/** An explanation reads the previous values again, in one step, so a long transaction gets none. */
const EXPLAINED_OPS_MAX = 16;

/** Throws if the put names a special key of quotas, and would set no valid quota. */
export function checkQuotaPut({ key, value, ignoreValue, adds }: PutOp): void {
  if (key[0] !== 0) return;
  if (after(USAGE, key) !== undefined) throw invalid("a quota's usage can only be read");
  const prefix = after(QUOTAS, key);
  if (prefix === undefined) return;
  const limits = ignoreValue ? {} : decodeLimits(adds === true ? EMPTY : value);
  const fault = prefixFault(prefix) ?? limits;
  if (typeof fault === "string") throw invalid(fault);
}

/** Serves a range of usage keys from the counters. They have no history and one order. */
export function readUsage(query: RangeQuery, { quotas, store }: StateMachine): RangeResult {
  if (!quotas.areKept) throw rpcError("notCapable");
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = query;
  const isFiltered = minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0;
  if (isFiltered || query.sortTarget !== "key") {
    throw invalid("the usage of quotas can't be filtered or sorted by revision or value");
  }
  if (query.revision > 0 && query.revision !== store.revision) {
    throw invalid("the usage of quotas has no history: read it without a revision");
  }
  const first = utf8(USAGE);
  const only =
    query.rangeEnd.length === 0 ? quotas.at(query.key.subarray(first.length)) : undefined;
  const found = [...(query.rangeEnd.length > 0 ? quotas.all : only ? [only] : [])]
    .map((quota) => ({ quota, key: concatBytes(first, quota.prefix) }))
    .filter(({ key }) => rangesMeet(query, keyAlone(key)))
    .sort((a, b) => compareBytes(a.key, b.key) * (query.sortOrder === "descend" ? -1 : 1));
  const shown = query.countOnly ? [] : found.slice(0, query.limit > 0 ? query.limit : undefined);
  const kvs = shown.map(({ key, quota }): KeyValue => {
    const { limits, isCounted, bytes, keys, createRevision } = quota;
    const value = query.keysOnly
      ? EMPTY
      : encodeQuota({ ...limits, ...(isCounted && { bytes, keys }) });
    return { key, value, createRevision, modRevision: store.revision, version: 1, lease: 0n };
  });
  return { kvs, count: found.length, more: !query.countOnly && shown.length < found.length };
}

/** Adds the prefix and the limit to a write's refusal, as far as the current state still shows them. */
export function explainRefusal(error: unknown, op: Op, { quotas, store }: StateMachine): unknown {
  if (!(error instanceof RpcError) || error.code !== "quotaExceeded") return error;
  const excessOf = (taken: "success" | "failure") => {
    const ops = branch(op, taken);
    return ops.length > EXPLAINED_OPS_MAX ? undefined : inOneStep(quotas.excess(ops, store));
  };
  const excess = excessOf("success") ?? excessOf("failure");
  if (excess === undefined) return error;
  const { quota, unit, limit, growth } = excess;
  const name = JSON.stringify(textOf(quota.prefix));
  const detail = `${name} has ${quota[unit]} of ${limit} ${unit}, and the write adds ${growth}`;
  return new LimitError("quotaExceeded", detail);
}

function branch(op: Op, taken: "success" | "failure"): Op[] {
  return op.kind === "txn" ? op[taken].flatMap((each) => branch(each, taken)) : [op];
}

function invalid(text: string): RpcError {
  return new RpcError("invalidArgument", text, { code: "invalidArgument" });
}
