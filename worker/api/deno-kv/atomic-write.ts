/**
 * KV Connect's `atomic_write` as one transaction. Checks become comparisons of revisions, and the
 * mutations of each key are folded into one put or delete (`key-changes.ts`).
 *
 * `sum`, `min` and `max` become merges, which the state machine computes. If the cluster has members
 * that don't know merges, the edge computes them, and makes the transaction conditional on what it
 * has read. After a conflict it computes them again from the values that the transaction returned.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { AtomicWrite } from "../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, EMPTY } from "../../../shared/base/bytes.ts";
import type { KeyValue } from "../../../shared/base/key-value.ts";
import { clientTxnOps } from "../../../shared/base/link-limits.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import type { Caller } from "../../../shared/transport/caller.ts";
import { type View, putOp, rangeOp } from "../../../shared/sdk/client/data/operations.ts";
import type { Compare, Op, TxnOp } from "../../../shared/wire/command.ts";
import type { OpResult } from "../../../shared/wire/link.ts";
import { HttpError } from "../../http/problem.ts";
import { decodeVersionstamp } from "./entries.ts";
import { changesOf, finalOp, isMerge, mergeOp, needsValue, notU64 } from "./key-changes.ts";
import type { Change } from "./key-changes.ts";

/** A nested list may have what the outer one leaves of 128. With more conditions, too little is left. */
const CONDITIONS_MAX = 118;
const GROUPS_MIN = 10;
/** No encoded key starts with this byte. */
const EMPTY_COMMIT_KEY = Uint8Array.of(0xff);
/** Each attempt is a subrequest, of which a Worker may have only 50. */
const ATTEMPTS_MAX = 30;
const BACKOFF_MILLISECONDS = 4;

export interface Database {
  readonly caller: Pick<Caller, "call">;
  readonly view: View<Bytes>;
}

export type Committed =
  | { readonly revision: number; readonly isNew: boolean }
  | { readonly failedChecks: number[] };

/** What one transaction checks and writes. */
interface Plan {
  readonly checks: readonly { readonly key: Bytes; readonly revision: number }[];
  readonly changes: readonly Change[];
  /** Operations that don't depend on what the edge reads. */
  readonly fixed: readonly Op[];
}

/**
 * Every commit has a new versionstamp. So one that has changed nothing is repeated with a put of a
 * key that Deno can't name. A full store refuses that put, and must not fail the delete for it.
 */
export async function commit(database: Database, write: AtomicWrite): Promise<Committed> {
  const changes = changesOf(write, Date.now());
  const checks = write.checks.map(({ key, versionstamp }) => ({
    key,
    revision: decodeVersionstamp(versionstamp),
  }));
  const first = await commitMerging(database, { checks, changes, fixed: [] });
  if (!("revision" in first) || first.isNew) return first;
  const fixed = [putOp(database.view, EMPTY_COMMIT_KEY, EMPTY, {})];
  return commitPlan(database, { checks, changes, fixed }).catch((error: unknown) => {
    const code = error instanceof RpcError ? error.code : undefined;
    if (code === "noSpace" || code === "quotaExceeded") return first;
    throw error;
  });
}

async function commitMerging(database: Database, plan: Plan): Promise<Committed> {
  const merges = plan.changes.filter(isMerge);
  try {
    return await commitPlan(database, {
      checks: plan.checks,
      changes: plan.changes.filter((change) => !isMerge(change)),
      fixed: merges.map((change) => mergeOp(database.view, change)),
    });
  } catch (error) {
    if (merges.length === 0 || !(error instanceof RpcError) || error.outcome !== "none")
      throw error;
    if (error.code === "notU64") throw notU64(merges);
    // A member before 0.2.0 takes a merge for a put that both keeps and gives a value.
    if (error.code !== "notCapable" && error.code !== "valueProvided") throw error;
    return commitPlan(database, plan);
  }
}

async function commitPlan(
  { caller, view }: Database,
  { checks, changes, fixed }: Plan,
): Promise<Committed> {
  const counters = changes.filter(needsValue);
  if (checks.length + counters.length > CONDITIONS_MAX) {
    const also = counters.length === 0 ? "" : " and keys of sum, min and max together";
    throw new HttpError(400, `an atomic operation has at most ${CONDITIONS_MAX} checks${also}`);
  }
  const send = (op: TxnOp) => caller.call({ method: "txn", op, serializable: false });
  const reads = [
    ...checks.map(({ key }) => rangeOp(view, key, { keysOnly: true })),
    ...counters.map(({ key }) => rangeOp(view, key, {})),
  ];
  // Without counters, nothing depends on the current state. The transaction decides the checks.
  let current = counters.length === 0 ? undefined : (await send(txnOf(reads))).results.map(kvOf);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const failedChecks = checks.flatMap(({ revision }, at) =>
      current === undefined || (current[at]?.modRevision ?? 0) === revision ? [] : at,
    );
    if (failedChecks.length > 0) return { failedChecks };
    const before = new Map(counters.map((each, at) => [each, current?.[checks.length + at]]));
    const compares = [
      ...checks,
      ...[...before].map(([{ key }, kv]) => ({ key, revision: kv?.modRevision ?? 0 })),
    ].map(({ key, revision }) => isAtRevision(view.space.encode(key), revision));
    const ops = changes.map((change) => finalOp(view, change, before.get(change)?.value));
    const success = grouped([...fixed, ...ops], compares.length);
    const { succeeded, header, results } = await send(txnOf(success, compares, reads));
    if (succeeded) return { revision: header.revision, isNew: results.some(hasChanged) };
    current = results.map(kvOf);
    // An attempt after a pause has stale values and only refreshes them, so pauses alternate.
    if (attempt % 2 === 1) await pause(Math.random() * BACKOFF_MILLISECONDS * attempt);
  }
  throw new RpcError(
    "unavailable",
    "other writers kept changing a key of sum, min or max: nothing was written",
    { code: "contended" },
  );
}

function txnOf(success: Op[], compares: Compare[] = [], failure: Op[] = []): TxnOp {
  return { kind: "txn", compares, success, failure };
}

function isAtRevision(key: Bytes, revision: number): Compare {
  return { target: "mod", result: "equal", key, rangeEnd: EMPTY, operand: BigInt(revision) };
}

function kvOf(read: OpResult): KeyValue | undefined {
  return read.kind === "range" ? read.result.kvs[0] : undefined;
}

function hasChanged(result: OpResult): boolean {
  if (result.kind === "txn") return result.results.some(hasChanged);
  return result.kind === "put" || (result.kind === "deleteRange" && result.deleted > 0);
}

/** Fits up to 1001 operations into the default limit of a transaction's lists, by nesting. */
function grouped(ops: Op[], conditions: number): Op[] {
  if (ops.length <= CONDITIONS_MAX) return ops;
  const size = clientTxnOps - Math.max(conditions, GROUPS_MIN);
  return Array.from({ length: Math.ceil(ops.length / size) }, (_, group) =>
    txnOf(ops.slice(group * size, (group + 1) * size)),
  );
}
