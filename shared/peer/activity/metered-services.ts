/**
 * Measures the calls of keys and leases, which all protocols pass. A caller gets the service's own promise,
 * so the order of responses stays the same.
 */
import { EMPTY } from "../../base/bytes.ts";
import type { KeyValueTaker } from "../../mvcc/store.ts";
import type { KeyValue } from "../../mvcc/types.ts";
import type { PutOp } from "../../wire/command.ts";
import type { Interceptor, MethodWrappers } from "../interceptor.ts";
import { requestBytes } from "../service/kv/request-size.ts";
import type { CallContext, OpResult, RangeResponse, TxnResponse } from "../services.ts";
import type { CallMeter, MeasuredCall } from "./call-meter.ts";
import { NAME_BYTES_MAX } from "./key-names.ts";
import type { Touched } from "./key-names.ts";

/** A call has its name in gRPC, whichever protocol has carried it. */
export const METERED_METHODS = {
  range: "/etcdserverpb.KV/Range",
  rangeStream: "/etcdserverpb.KV/RangeStream",
  put: "/etcdserverpb.KV/Put",
  deleteRange: "/etcdserverpb.KV/DeleteRange",
  txn: "/etcdserverpb.KV/Txn",
  compact: "/etcdserverpb.KV/Compact",
  grant: "/etcdserverpb.Lease/LeaseGrant",
  revoke: "/etcdserverpb.Lease/LeaseRevoke",
  keepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
  timeToLive: "/etcdserverpb.Lease/LeaseTimeToLive",
  leases: "/etcdserverpb.Lease/LeaseLeases",
} as const;

const SMALL_VALUE_BYTES = 1024;

class Measurement implements MeasuredCall {
  readonly method: string;
  readonly call: CallContext;
  readonly startedAt: number;
  target: MeasuredCall["target"];
  requestBytes = 0;
  responseBytes = 0;
  hasWritten = false;
  outcome: MeasuredCall["outcome"] = "done";
  readonly #meter: CallMeter;

  constructor(meter: CallMeter, method: string, call: CallContext) {
    this.#meter = meter;
    this.method = method;
    this.call = call;
    this.startedAt = meter.now();
  }

  of(target: MeasuredCall["target"], bytes: number): this {
    this.target = target;
    this.requestBytes = bytes;
    return this;
  }

  /** Counts the call when it has ended. `read` takes what matters from its response. */
  until<Reply>(
    pending: Promise<Reply>,
    read?: (own: Measurement, reply: Reply) => void,
  ): Promise<Reply> {
    void pending.then(
      (reply) => {
        read?.(this, reply);
        this.end();
      },
      () => {
        this.outcome = "refused";
        this.end();
      },
    );
    return pending;
  }

  /** The member's own calls, such as its health checks, aren't counted. */
  end(): void {
    // A connection's credentials are parsed when they are first read, which only authentication needs.
    const isOwn = this.call.connection === undefined && this.call.caller === "cluster";
    if (!isOwn) this.#meter.count(this);
  }

  add({ key, value }: KeyValue): void {
    this.responseBytes += key.length + value.length;
  }

  /** What a taker gets is missing from the response. */
  tap(taker: KeyValueTaker): KeyValueTaker {
    return {
      take: (kv) => {
        this.add(kv);
        taker.take(kv);
      },
    };
  }
}

export function metering(meter: CallMeter): Interceptor {
  return { kv: meteredKv(meter), lease: meteredLeases(meter) };
}

function meteredKv(meter: CallMeter): Required<MethodWrappers<"kv">> {
  const begin = (method: string, call: CallContext) => new Measurement(meter, method, call);
  return {
    range: (next) => (query, level, call, taker) => {
      const own = begin(METERED_METHODS.range, call).of(query, query.key.length);
      return own.until(next(query, level, call, taker && own.tap(taker)), readRange);
    },
    rangeStream: (next) =>
      async function* (query, options, call) {
        const own = begin(METERED_METHODS.rangeStream, call).of(query, query.key.length);
        try {
          for await (const part of next(query, options, call)) {
            readRange(own, part);
            yield part;
          }
        } catch (error) {
          own.outcome = "refused";
          throw error;
        } finally {
          own.end();
        }
      },
    put: (next) => (op, call) => {
      const own = begin(METERED_METHODS.put, call).of(targetOfPut(op), requestBytes(op));
      return own.until(next(op, call), readPut);
    },
    deleteRange: (next) => (op, call) => {
      const own = begin(METERED_METHODS.deleteRange, call).of(op, requestBytes(op));
      return own.until(next(op, call), readDelete);
    },
    txn: (next) => (op, options, call) => {
      const own = begin(METERED_METHODS.txn, call).of(op, requestBytes(op));
      const { takerAt } = options;
      const tapped = takerAt && { ...options, takerAt: (at: number) => own.tap(takerAt(at)) };
      return own.until(next(op, tapped ?? options, call), readTxn);
    },
    compact: (next) => (options, call) =>
      begin(METERED_METHODS.compact, call).until(next(options, call), markWritten),
  };
}

function meteredLeases(meter: CallMeter): Required<MethodWrappers<"lease">> {
  const begin = (name: keyof typeof METERED_METHODS, call: CallContext) =>
    new Measurement(meter, METERED_METHODS[name], call);
  return {
    grant: (next) => (options, call) =>
      begin("grant", call).until(next(options, call), markWritten),
    revoke: (next) => (id, call) => begin("revoke", call).until(next(id, call), markWritten),
    keepAlive: (next) => (ids, call) => begin("keepAlive", call).until(next(ids, call)),
    timeToLive: (next) => (options, call) => begin("timeToLive", call).until(next(options, call)),
    leases: (next) => (call) => begin("leases", call).until(next(call)),
  };
}

/** A key is a view of its request, which would keep a large value in memory until the response. */
function targetOfPut(op: PutOp): Touched {
  if (op.value.length <= SMALL_VALUE_BYTES) return op;
  return { key: new Uint8Array(op.key.subarray(0, NAME_BYTES_MAX + 1)), rangeEnd: EMPTY };
}

function markWritten(own: Measurement): void {
  own.hasWritten = true;
}

function readRange(own: Measurement, { kvs }: Pick<RangeResponse, "kvs">): void {
  for (const kv of kvs) own.add(kv);
}

function readPut(own: Measurement, { previous }: { previous: KeyValue | undefined }): void {
  markWritten(own);
  if (previous !== undefined) own.add(previous);
}

function readDelete(own: Measurement, { previous }: { previous: readonly KeyValue[] }): void {
  markWritten(own);
  for (const kv of previous) own.add(kv);
}

function readTxn(own: Measurement, { succeeded, results }: TxnResponse): void {
  if (!succeeded) own.outcome = "conflict";
  readResults(own, results);
}

function readResults(own: Measurement, results: readonly OpResult[]): void {
  for (const each of results) {
    if (each.kind === "range") readRange(own, each.result);
    else if (each.kind === "put") readPut(own, each);
    else if (each.kind === "deleteRange") readDelete(own, each);
    else readResults(own, each.results);
  }
}
