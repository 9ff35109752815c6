/** The KV service: etcd's validation, limits and responses on top of the log and the store. */
import { rpcError } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import { operationRefusal } from "../../../auth/command-rules.ts";
import { assert } from "../../../base/assert.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { KeyValueTaker } from "../../../mvcc/store.ts";
import type { RangeQuery } from "../../../mvcc/types.ts";
import type { DeleteRangeOp, GrowingCommand, Op, PutOp, TxnOp } from "../../../wire/command.ts";
import type {
  CallContext,
  Header,
  KvService,
  OpResult,
  RangeResponse,
  ReadLevel,
  TxnResponse,
  TxnOptions,
} from "../../services.ts";
import { settingNamesOf } from "../../peer.ts";
import { observed } from "../../observer.ts";
import { rangeToAuthorize, readsUsage } from "../../../wire/quota-keys.ts";
import { explainRefusal, readUsage } from "../quota/quota-requests.ts";
import { readOf } from "../auth/access.ts";
import type { Need } from "../auth/access.ts";
import { withExpiries } from "../lease/shared-leases.ts";
import type { Compactor } from "../maintenance/compactor.ts";
import { headerOnly } from "../context.ts";
import type { ServiceContext, Written } from "../context.ts";
import type { Quota } from "./quota.ts";
import { firstStepBytes, RangeCaller, readRange, runCursor } from "./range-reader.ts";
import { streamRange } from "./range-stream.ts";
import { ReadBounds } from "./read-bounds.ts";
import { agedBy, ReadPacer } from "./read-pacer.ts";
import { openReadTxn } from "./read-txn.ts";
import { replayedConflict } from "./replayed-conflict.ts";
import {
  checkDeleteRange,
  checkKey,
  checkLinkTxn,
  checkPut,
  checkReceipt,
  checkTxn,
} from "./request-checks.ts";
import { putCost, requestBytes, txnCost } from "./request-size.ts";
import { checkWriteBounds, mayExceedBounds, responseOutgrown } from "./write-bounds.ts";

type Read<Reply> = (ageMilliseconds: number | undefined) => Reply | Promise<Reply>;

export class ReplicatedKv implements KvService {
  readonly #context: ServiceContext;
  readonly #quota: Quota;
  readonly #compactor: Compactor;
  readonly #pacer: ReadPacer;

  constructor(context: ServiceContext, parts: { quota: Quota; compactor: Compactor }) {
    this.#context = context;
    this.#quota = parts.quota;
    this.#compactor = parts.compactor;
    this.#pacer = new ReadPacer(context.host, context.budgets);
  }

  range(
    query: RangeQuery,
    level: ReadLevel,
    call: CallContext,
    taker?: KeyValueTaker,
  ): Promise<RangeResponse> {
    if (level.passesLargeWrite === true) {
      return this.#confirmLeader(call).then(() => this.range(query, { serializable: true }, call));
    }
    const { budgets } = this.#context;
    const isPoint = query.rangeEnd.length === 0;
    const caller = isPoint
      ? undefined
      : new RangeCaller(call, new ReadBounds(call, budgets, level.resultBytesMax));
    const needs = readOf(rangeToAuthorize(query));
    const read = this.#timed("range", (age) => {
      if (!this.#pacer.mustWait(call, isPoint))
        return this.#readNow(query, age, call, caller, taker);
      return this.#inTurn(call, needs, (waited) =>
        this.#readNow(query, agedBy(age, waited), call, caller, taker),
      );
    });
    return this.#context.atReadPoint(level, call, needs, read, () => checkKey(query.key));
  }

  /** Reads when the pacer allows it. The state may be newer by then, so the caller is authorized again. */
  #inTurn<Reply>(
    call: CallContext,
    needs: Need,
    read: (waitedMilliseconds: number) => Reply | Promise<Reply>,
  ): Promise<Reply> {
    return this.#pacer.wait(call, (waited) => {
      this.#context.access.check(call, needs);
      return read(waited);
    });
  }

  #confirmLeader(call: CallContext): Promise<void> {
    const { consensus } = this.#context;
    return new Promise((confirmed, failed) => {
      const confirmedEarly = (): boolean => {
        if (!consensus.isBehindLargeWrite) return false;
        confirmed();
        return true;
      };
      consensus.confirm({ confirmed, confirmedEarly, failed }, call.timeoutMilliseconds);
    });
  }

  /** Wraps a read so that it is timed from now on, if there is an observer. */
  #timed<Reply>(kind: "range" | "txn", read: Read<Reply>): Read<Reply> {
    const { host } = this.#context;
    const { observer } = host;
    if (observer === undefined) return read;
    const startedAt = host.now();
    return (age) => {
      const readAt = host.now();
      const ended = (succeeded: boolean): void => {
        const now = host.now();
        observer.read(kind, { whole: now - startedAt, reading: now - readAt }, succeeded);
      };
      try {
        const response = read(age);
        if (response instanceof Promise) return observed(ended, response);
        ended(true);
        return response;
      } catch (error) {
        ended(false);
        throw error;
      }
    };
  }

  #readNow(
    query: RangeQuery,
    ageMilliseconds: number | undefined,
    call: CallContext,
    caller: RangeCaller | undefined,
    taker: KeyValueTaker | undefined,
  ): RangeResponse | Promise<RangeResponse> {
    const { state, turns } = this.#context;
    state.counts.ranges += 1;
    // The header is taken together with the cursor. A client that lists and then watches from the
    // header's revision must miss nothing that was written while the list was read.
    const header = this.#context.header();
    const found = readsUsage(query)
      ? readUsage(query, state)
      : readRange(query, state, turns, caller, taker);
    this.#pacer.count(call, firstStepBytes(found, caller), found);
    if (found instanceof Promise) {
      return found.then((result) =>
        withExpiries({ header, ...result, ageMilliseconds }, query, state.lessor),
      );
    }
    const { kvs, count, more } = found;
    return withExpiries({ header, kvs, count, more, ageMilliseconds }, query, state.lessor);
  }

  async *rangeStream(
    query: RangeQuery,
    options: { serializable: boolean },
    call: CallContext,
  ): ReturnType<typeof streamRange> {
    checkKey(query.key);
    this.#context.state.counts.ranges += 1;
    yield* streamRange(this.#context, query, options, call);
  }

  put(
    op: PutOp,
    call: CallContext,
  ): Promise<{ header: Header; previous: OpResultOf<"put">["previous"] }> {
    try {
      checkPut(op);
      this.#checkSize(op);
    } catch (error) {
      // The method isn't `async`, because that would add promises to the hot path.
      return Promise.reject(error);
    }
    if (!op.previousKv || !mayExceedBounds(op, this.#context.config, call))
      return this.#put(op, call);
    return checkWriteBounds(op, this.#context, call).then(() => this.#put(op, call));
  }

  #put(op: PutOp, call: CallContext): ReturnType<KvService["put"]> {
    return this.#quota.within(op, putCost(op), call, (admitted) =>
      this.#explained(op, this.#context.write(admitted, call, putResponse)),
    );
  }

  async deleteRange(
    op: DeleteRangeOp,
    call: CallContext,
  ): Promise<{ header: Header; deleted: number; previous: OpResultOf<"deleteRange">["previous"] }> {
    checkDeleteRange(op);
    this.#checkSize(op);
    if (mayExceedBounds(op, this.#context.config, call))
      await checkWriteBounds(op, this.#context, call);
    return this.#context.write(op, call, ({ header, result }) => {
      if (result === undefined) return resultDropped(header);
      assert(result.kind === "deleteRange", "a delete has a delete's result");
      return { header, deleted: result.deleted, previous: result.previous };
    });
  }

  async txn(op: TxnOp, options: TxnOptions, call: CallContext): Promise<TxnResponse> {
    const { config } = this.#context;
    const check = options.isFromLink === true ? checkLinkTxn : checkTxn;
    check(op, config.txnOpsMax, settingNamesOf(config).txnOps);
    if (op.receipt !== undefined) checkReceipt(op, op.receipt);
    else if (onlyReads(op)) return this.#readTxn(op, options, call);
    if (call.isLocalFunction === true) this.#checkCommitSize(op);
    else this.#checkSize(op);
    if (mayExceedBounds(op, config, call)) await checkWriteBounds(op, this.#context, call);
    const cost = txnCost(op);
    const write = (admitted: GrowingCommand): Promise<TxnResponse> =>
      this.#context.write(admitted, call, ({ header, result }) => {
        if (result === undefined) return resultDropped(header);
        assert(result.kind === "txn", "a transaction has a transaction's result");
        return { header, succeeded: result.succeeded, results: result.results };
      });
    const proposed = cost > 0 ? this.#quota.within(op, cost, call, write) : write(op);
    const written = this.#explained(op, proposed);
    if (op.failure.length === 0) return written;
    // This member has applied the write, so its own state has that revision.
    const read = (reads: TxnOp) => this.#readTxn(reads, { serializable: true }, call);
    return written.catch((error: unknown) => replayedConflict(op, error, read));
  }

  #readTxn(op: TxnOp, options: TxnOptions, call: CallContext): Promise<TxnResponse> {
    const needs: Need = (subject) => operationRefusal(op, subject);
    const readNow = this.#inSteps(op, options, call);
    const read = this.#timed("txn", () =>
      this.#pacer.mustWait(call) ? this.#inTurn(call, needs, readNow) : readNow(),
    );
    return this.#context.atReadPoint(options, call, needs, read);
  }

  /** Returns the function that begins a read-only transaction. A cancellation counts from now on. */
  #inSteps(
    op: TxnOp,
    options: TxnOptions,
    call: CallContext,
  ): () => TxnResponse | Promise<TxnResponse> {
    const { state, turns } = this.#context;
    const caller = new RangeCaller(call);
    return () => {
      const found = runCursor(openReadTxn(op, this.#context, options, call), state, turns, caller);
      this.#pacer.count(call, caller.firstStepBytes, found);
      return found;
    };
  }

  /** Names the prefix and its limit if a quota refuses the write. */
  #explained<Reply>(op: Op, written: Promise<Reply>): Promise<Reply> {
    const { state } = this.#context;
    if (state.quotas.isEmpty) return written;
    return written.catch((error: unknown) => Promise.reject(explainRefusal(error, op, state)));
  }

  async compact(
    options: { revision: number; physical: boolean },
    call: CallContext,
  ): Promise<{ header: Header }> {
    const { revision } = options;
    // The compacted revision is at least -1, and log entries can't carry a negative revision.
    if (revision < 0) throw rpcError("compacted");
    const response = await this.#context.write({ kind: "compact", revision }, call, headerOnly);
    this.#compactor.start();
    if (options.physical) {
      await new Promise<void>((resolve) => {
        this.#compactor.whenDone(resolve);
      });
      this.#context.state.backend.flush();
    }
    return response;
  }

  /** A local function's commit is no request. It must fit a frame, and each of its writes a request. */
  #checkCommitSize(op: TxnOp): void {
    for (const write of op.success) this.#checkSize(write);
    const bytes = requestBytes(op);
    if (bytes <= LIMITS.edgeRequestBytesMax) return;
    const detail = `the function's writes and the keys that it has read have ${bytes} bytes, and the limit is ${LIMITS.edgeRequestBytesMax}: split its work, or leave it to a job`;
    throw new LimitError("requestTooLarge", detail);
  }

  #checkSize(op: Op): void {
    const bytes = requestBytes(op);
    const most = this.#context.config.requestBytesMax;
    if (bytes <= most) return;
    const detail = `it has ${bytes} bytes, and the limit is ${most} (${settingNamesOf(this.#context.config).requestBytes}): write less at once`;
    throw new LimitError("requestTooLarge", detail);
  }
}

type OpResultOf<Kind extends OpResult["kind"]> = OpResult & { readonly kind: Kind };

function putResponse({ header, result }: Written): {
  header: Header;
  previous: OpResultOf<"put">["previous"];
} {
  assert(result?.kind === "put", "a put has a put's result");
  return { header, previous: result.previous };
}

function resultDropped({ revision }: Header): Promise<never> {
  return Promise.reject(responseOutgrown(revision));
}

/** Nested transactions go through the log even if they only read, as in etcd. */
function onlyReads(txn: TxnOp): boolean {
  const reads = (op: Op): boolean => op.kind === "range";
  return txn.success.every(reads) && txn.failure.every(reads);
}
