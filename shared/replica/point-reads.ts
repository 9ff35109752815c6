/**
 * Transactions that only get single keys, as `getMany` sends them. A replica serves one like a single
 * read, so a read lease covers it: the first get fixes the revision, and the others read at it.
 */
import { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import type { KvService, OpResult } from "../peer/services.ts";
import type { RangeOp, TxnOp } from "../wire/command.ts";

/** Returns the gets of such a transaction, and undefined for any other. */
export function pointReadsOf(txn: TxnOp): readonly RangeOp[] | undefined {
  const { compares, success, failure, receipt } = txn;
  if (compares.length + failure.length > 0 || receipt !== undefined) return undefined;
  const gets = success
    .filter((op) => op.kind === "range")
    .filter(
      ({ key, rangeEnd, revision }) => key.length > 0 && rangeEnd.length === 0 && revision === 0,
    );
  const isAll = gets.length === success.length;
  return isAll && gets.length > 0 && gets.length <= LIMITS.clientTxnOps ? gets : undefined;
}

/** Returns a `txn` that is served by `range`. What it refuses is for the members. */
export function pointReadsBy(range: KvService["range"]): KvService["txn"] {
  return async (txn, { serializable }, call) => {
    const [first, ...others] = pointReadsOf(txn) ?? [];
    if (first === undefined) throw forMembers();
    const { header, ...result } = await range(first, { serializable }, call);
    const { revision } = header;
    const results: OpResult[] = [{ kind: "range", revision, result }];
    let bytes = 0;
    for (const get of others) {
      const next = await range({ ...get, revision }, { serializable: true }, call);
      bytes += next.kvs[0]?.value.length ?? 0;
      if (bytes > LIMITS.clientPageBytes || next.header.clusterId !== header.clusterId)
        throw forMembers();
      results.push({ kind: "range", revision, result: next });
    }
    return { header, succeeded: true, results };
  };
}

function forMembers(): RpcError {
  const text = "a replica serves only small transactions of gets: send this to a member";
  return new RpcError("unimplemented", text, { code: "unsupported" });
}
