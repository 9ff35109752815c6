/**
 * Refuses a write, before it is proposed, whose response would be too large for this member's
 * memory or for the call's protocol, or whose scans would keep other writes waiting for too long.
 * It reads what the write would read, in steps and at this member's state. That is an estimate, since
 * the state may change before the write is applied; `state/results.ts` bounds the memory in any case.
 */
import { RpcError } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import type { KeyRange, KeyValue } from "../../../base/key-value.ts";
import type { StepMeter, Steps } from "../../../mvcc/step-meter.ts";
import type { Gathered, SteppedReader } from "../../../mvcc/store.ts";
import { type RangeQuery, wholeRange } from "../../../mvcc/types.ts";
import { EMPTY } from "../../../base/bytes.ts";
import type { Op, TxnOp } from "../../../wire/command.ts";
import { type PeerConfig, settingNamesOf, type WriteBounds } from "../../peer.ts";
import type { CallContext, Carrier } from "../../services.ts";
import { KV_EXTRA_BYTES, RESULT_BYTES, type ResultSize } from "../../state/results.ts";
import type { ServiceContext } from "../context.ts";
import { RangeCaller, runCursor } from "./range-reader.ts";

/** A write may scan this many ranges of any size, as to compare a range and then delete it. */
const FREE_SCANS = 2;
const UNBOUNDED: WriteBounds = {
  response: { keys: Infinity, bytes: Infinity },
  scannedRows: Infinity,
};
/** The most that a response takes in addition to its results. */
const HEADER_BYTES = 64;

interface ResponseSize extends ResultSize {
  /** The bytes in the call's protocol. */
  readonly carriedBytes: number;
}

/**
 * A cheap test: if it returns false, `checkWriteBounds` would pass, and the largest possible response
 * is reserved in the call's carrier.
 */
export function mayExceedBounds(op: Op, config: PeerConfig, { carrier }: CallContext): boolean {
  const { writeBounds = UNBOUNDED, requestBytesMax } = config;
  const most = { keys: 0, scans: 0, results: 0 };
  addWorstCase(op, most);
  const { keys, bytes } = writeBounds.response;
  if (most.scans > FREE_SCANS && writeBounds !== UNBOUNDED) return true;
  if (most.keys > keys || most.keys * requestBytesMax > bytes) return true;
  const carriedBytes =
    HEADER_BYTES + most.results * RESULT_BYTES + most.keys * (requestBytesMax + KV_EXTRA_BYTES);
  return carrier?.reserve(carriedBytes) === false;
}

/** The error of a write whose response has outgrown a bound since it was checked. */
export function responseOutgrown(revision: number): RpcError {
  const text = `the write was applied at revision ${revision}, but its response is too large to send: read in a request of its own`;
  // No outcome means "applied". This one keeps clients from retrying.
  return new RpcError("resourceExhausted", text, {
    code: "writeResponseTooLarge",
    outcome: "unknown",
  });
}

function addWorstCase(op: Op, most: { keys: number; scans: number; results: number }): void {
  most.results += 1;
  if (op.kind === "txn") {
    for (const compare of op.compares) if (isRange(compare)) most.scans += 1;
    for (const each of op.success) addWorstCase(each, most);
    for (const each of op.failure) addWorstCase(each, most);
    return;
  }
  const isScan = op.kind !== "put" && isRange(op);
  if (isScan) most.scans += 1;
  if (op.kind === "range" ? op.countOnly : !op.previousKv) return;
  if (!isScan) most.keys += 1;
  else most.keys += op.kind === "range" && op.limit > 0 ? op.limit : Infinity;
}

/** Throws `LimitError` if the write exceeds a bound. */
export function checkWriteBounds(
  op: Op,
  context: ServiceContext,
  call: CallContext,
): Promise<void> {
  const check = runTrial(op, context, call);
  call.delayedBy?.(check);
  return check;
}

async function runTrial(op: Op, context: ServiceContext, call: CallContext): Promise<void> {
  const { config, state, turns } = context;
  const { carrier } = call;
  const caller = new RangeCaller(call);
  await context.admit(call, "user");
  const { revision, compactRevision } = state.store;
  const trial = {
    config,
    bounds: config.writeBounds ?? UNBOUNDED,
    carrier,
    revision,
    compactRevision,
  };
  const empty = { keys: 0, bytes: 0, carriedBytes: HEADER_BYTES };
  const cursor = state.store.openReads(
    (reader, meter) => new TrialRun({ ...trial, reader, meter }).measure(op, empty),
    () => 0,
  );
  const { carriedBytes } = await runCursor(cursor, state, turns, caller);
  if (carrier?.reserve(carriedBytes) === false) throw notCarried(carrier);
}

interface TrialParts {
  readonly config: PeerConfig;
  readonly bounds: WriteBounds;
  readonly carrier: Carrier | undefined;
  readonly revision: number;
  readonly compactRevision: number;
  readonly reader: SteppedReader;
  readonly meter: StepMeter;
}

/** Reads both branches of each transaction, since either may run. */
class TrialRun {
  readonly #parts: TrialParts;
  #longestScanRows = 0;

  constructor(parts: TrialParts) {
    this.#parts = parts;
  }

  /** Returns the size of the response up to and including this operation. */
  *measure(op: Op, earlier: ResponseSize): Steps<ResponseSize> {
    const before = { ...earlier, carriedBytes: earlier.carriedBytes + RESULT_BYTES };
    if (op.kind === "txn") return yield* this.#measureTxn(op, before);
    if (op.kind === "range") {
      const { revision, compactRevision } = this.#parts;
      // Its branch may not run, or this member lags.
      const isAtHand = op.revision >= compactRevision && op.revision <= revision;
      return yield* this.#read(isAtHand ? op : { ...op, revision: 0 }, before);
    }
    const rangeEnd = op.kind === "put" ? EMPTY : op.rangeEnd;
    if (op.previousKv) return yield* this.#read(wholeRange(op.key, rangeEnd), before);
    yield* this.#scan({ key: op.key, rangeEnd });
    return before;
  }

  *#measureTxn(txn: TxnOp, before: ResponseSize): Steps<ResponseSize> {
    for (const compare of txn.compares) yield* this.#scan(compare);
    let success = before;
    let failure = before;
    for (const op of txn.success) success = yield* this.measure(op, success);
    for (const op of txn.failure) failure = yield* this.measure(op, failure);
    return {
      keys: Math.max(success.keys, failure.keys),
      bytes: Math.max(success.bytes, failure.bytes),
      carriedBytes: Math.max(success.carriedBytes, failure.carriedBytes),
    };
  }

  *#scan(range: KeyRange): Steps<void> {
    if (!isRange(range)) return;
    const { reader, meter } = this.#parts;
    const start = meter.rowsSpent;
    yield* reader.some(range, () => false, meter);
    this.#checkScans(meter.rowsSpent - start);
  }

  *#read(query: RangeQuery, before: ResponseSize): Steps<ResponseSize> {
    const { reader, meter, bounds, config, carrier } = this.#parts;
    const { keys, bytes } = bounds.response;
    const start = meter.rowsSpent;
    let size: ResultSize = before;
    let { carriedBytes } = before;
    const take = (kv: KeyValue): void => void (carriedBytes += carrier?.sizeOf(kv) ?? 0);
    const fits = (more: Gathered): boolean => {
      const least = Math.max(carriedBytes, before.carriedBytes + more.bytesAtLeast);
      if (carrier !== undefined && least > carrier.bytesLeft) throw notCarried(carrier);
      size = { keys: before.keys + more.keys, bytes: before.bytes + more.bytes };
      return size.keys <= keys && size.bytes <= bytes;
    };
    const result = yield* reader.readRange(query, { meter, taker: { take }, fits });
    if (result === undefined) {
      const setting = size.bytes > bytes ? settingNamesOf(config).writeResponseBytes : undefined;
      const limit = size.bytes > bytes ? `${bytes} bytes` : `${keys} keys`;
      throw tooLarge(
        `a write may return at most ${limit}`,
        "read in a request of its own",
        setting,
      );
    }
    this.#checkScans(meter.rowsSpent - start);
    // A result that had to be sorted bypasses the taker.
    for (const kv of result.kvs) take(kv);
    return { ...size, carriedBytes };
  }

  #checkScans(rows: number): void {
    const { meter, bounds, config } = this.#parts;
    this.#longestScanRows = Math.max(this.#longestScanRows, rows);
    if (meter.rowsSpent - FREE_SCANS * this.#longestScanRows <= bounds.scannedRows) return;
    const limit = `a write's compares and ranges may scan at most ${bounds.scannedRows} rows`;
    throw tooLarge(limit, "split the transaction", settingNamesOf(config).writeScannedRows);
  }
}

function notCarried({ limitText }: Carrier): LimitError {
  return tooLarge(
    `its response won't fit: ${limitText}`,
    "read in a request of its own",
    undefined,
  );
}

function tooLarge(limit: string, advice: string, setting: string | undefined): LimitError {
  const named = setting === undefined ? limit : `${limit} (${setting})`;
  return new LimitError("requestTooLarge", `${named}: ${advice}`);
}

function isRange({ rangeEnd }: KeyRange): boolean {
  return rangeEnd.length > 0;
}
