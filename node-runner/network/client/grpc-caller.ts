/**
 * The TypeScript client's transport over etcd's gRPC API, so that its recipes also work against etcd.
 * `MemberClient` signs in, fails over and retries; this file only translates.
 *
 * It has what writes, locks, leases, watches and paging need. Anything else fails as `unimplemented`, and so
 * do a put's TTL and addition, which etcd's API can't express.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type * as stored from "../../../shared/base/key-value.ts";
import { within } from "../../../shared/base/time/timers.ts";
import { cancelledError, closedError } from "../../../shared/transport/caller.ts";
import type {
  CallOptions,
  Caller,
  WatchHandle,
  WatchListener,
} from "../../../shared/transport/caller.ts";
import { isOutage } from "../../../shared/transport/signals.ts";
import type { Compare, DeleteRangeOp, Op, PutOp, RangeOp } from "../../../shared/wire/command.ts";
import { isLinkWrite } from "../../../shared/wire/link.ts";
import type * as link from "../../../shared/wire/link.ts";
import {
  COMPARE_RESULTS,
  COMPARE_TARGETS,
  EVENT_TYPE,
  SORT_ORDERS,
  SORT_TARGETS,
} from "./messages.ts";
import type {
  Comparison,
  KeyValue,
  MethodName,
  Operation,
  ReplyHeader,
  ReplyOf,
  RequestOf,
  WatchCreate,
  WatchReply,
} from "./messages.ts";

/** etcd's API, as `MemberClient` offers it. */
export interface EtcdApi {
  call<Name extends MethodName>(
    method: Name,
    request: RequestOf<Name>,
    timeoutMilliseconds?: number,
  ): Promise<ReplyOf<Name>>;
  watch(create: WatchCreate): WatchStream;
}

/** One watch on one connection. The iteration throws when that connection ends. */
export interface WatchStream extends AsyncIterable<WatchReply> {
  progress(): void;
  close(): void;
}

export class GrpcCaller implements Caller {
  readonly timeoutMilliseconds: number;
  closed = false;
  readonly #api: EtcdApi;
  readonly #watches = new Set<WatchStream>();
  #responder = { cluster_id: 0n, member_id: 0n };

  constructor(api: EtcdApi, timeoutMilliseconds: number) {
    this.#api = api;
    this.timeoutMilliseconds = timeoutMilliseconds;
  }

  async call<Method extends link.LinkMethod>(
    given: link.LinkRequestOf<Method>,
    { signal, timeoutMilliseconds = Infinity }: CallOptions = {},
  ): Promise<link.LinkResponseOf<Method>> {
    const request = given as link.LinkRequest;
    if (this.closed) throw closedError();
    if (signal?.aborted) throw cancelledError({ write: false });
    const sent = this.#send(request, Math.min(timeoutMilliseconds, this.timeoutMilliseconds));
    const cancelled = (): RpcError => cancelledError({ write: isLinkWrite(request) });
    const response = await within(sent, { milliseconds: Infinity, signal }, cancelled);
    return response as link.LinkResponseOf<Method>;
  }

  async #send(request: link.LinkRequest, milliseconds: number): Promise<link.LinkResponse> {
    const call = async <Name extends MethodName>(method: Name, message: RequestOf<Name>) => {
      const reply = await this.#api.call(method, message, milliseconds);
      return { reply, header: this.#header((reply as { header?: ReplyHeader }).header) };
    };
    const { method } = request;
    if (method === "range") {
      // etcd's API has no bounded staleness. A linearizable read satisfies every bound.
      const serializable = request.serializable && request.fresh === undefined;
      const { reply, header } = await call(method, { ...rangeRequest(request.op), serializable });
      return { method, header, ...rangeResult(reply) };
    }
    if (method === "put") {
      const { reply, header } = await call(method, putRequest(request.op));
      return { method, header, previous: reply.prev_kv && storedOf(reply.prev_kv) };
    }
    if (method === "deleteRange") {
      const { reply, header } = await call(method, deleteRequest(request.op));
      const previous = reply.prev_kvs.map(storedOf);
      return { method, header, deleted: Number(reply.deleted), previous };
    }
    if (method === "txn") {
      const { compares, success, failure } = request.op;
      const { reply, header } = await call(method, {
        compare: compares.map(comparisonOf),
        success: success.map(operationOf),
        failure: failure.map(operationOf),
      });
      const results = reply.responses.map((each) => resultOf(each, header.revision));
      return { method, header, succeeded: reply.succeeded, results };
    }
    if (method === "leaseGrant") {
      const { reply, header } = await call(method, { ID: request.id, TTL: request.ttlSeconds });
      return { method, header, id: reply.ID, ttlSeconds: Number(reply.TTL) };
    }
    if (method === "leaseRevoke") {
      return { method, header: (await call(method, { ID: request.id })).header };
    }
    if (method !== "leaseKeepAlive") throw unimplemented(method);
    const renewals = await Promise.all(request.ids.map((ID) => call(method, { ID })));
    const ttlSeconds = renewals.map(({ reply }) => Math.max(0, Number(reply.TTL)));
    return { method, header: renewals[0]?.header ?? this.#header(undefined), ttlSeconds };
  }

  /** A failure to connect is reported to the listener. */
  async watch(create: link.WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    if (this.closed) throw closedError();
    if (create.call !== undefined) throw unimplemented("a live function");
    const stream = this.#api.watch({
      key: create.key,
      range_end: create.rangeEnd,
      start_revision: BigInt(create.startRevision),
      progress_notify: create.progressNotify,
      prev_kv: create.previousKv,
    });
    this.#watches.add(stream);
    const end = (error: RpcError): void => {
      if (this.#watches.delete(stream)) listener.end(this.closed ? closedError() : error);
    };
    this.#deliver(stream, create, listener).then(
      () => end(new RpcError("unavailable", "the server has ended the watch")),
      // A `Watch` resumes only after `unavailable`.
      (error: RpcError) =>
        end(isOutage(error) ? new RpcError("unavailable", error.message) : error),
    );
    return {
      progress: () => stream.progress(),
      close: () => {
        this.#watches.delete(stream);
        stream.close();
      },
    };
  }

  async #deliver(
    stream: WatchStream,
    create: link.WatchCreate,
    listener: WatchListener,
  ): Promise<void> {
    for await (const reply of stream) {
      // A stream that was closed may still hold replies, which its successor delivers again.
      if (!this.#watches.has(stream)) return;
      const all = reply.events.flatMap(eventOf);
      const events = all.filter(({ type }) => !(type === "put" ? create.noPut : create.noDelete));
      // Without its events, the reply would count as a progress notification.
      if (events.length === 0 && all.length > 0) continue;
      listener.response({
        header: this.#header(reply.header),
        watchId: reply.watch_id,
        created: reply.created,
        canceled: reply.canceled,
        compactRevision: Number(reply.compact_revision),
        cancelReason: reply.cancel_reason,
        fragment: reply.fragment,
        events,
      });
    }
  }

  close(): void {
    this.closed = true;
    for (const stream of this.#watches) stream.close();
  }

  headerOf({ revision, raftTerm }: link.LinkHeader): ReplyHeader {
    return { ...this.#responder, revision: BigInt(revision), raft_term: BigInt(raftTerm) };
  }

  #header(header: ReplyHeader | undefined): link.LinkHeader {
    if (header === undefined) return { revision: 0, raftTerm: 0 };
    this.#responder = header;
    return { revision: Number(header.revision), raftTerm: Number(header.raft_term) };
  }
}

function unimplemented(what: string): RpcError {
  return new RpcError("unimplemented", `the gRPC transport can't send ${what}`);
}

function rangeRequest(op: RangeOp): RequestOf<"range"> {
  return {
    key: op.key,
    range_end: op.rangeEnd,
    limit: BigInt(op.limit),
    revision: BigInt(op.revision),
    sort_order: SORT_ORDERS.indexOf(op.sortOrder),
    sort_target: SORT_TARGETS.indexOf(op.sortTarget),
    keys_only: op.keysOnly,
    count_only: op.countOnly,
    min_mod_revision: BigInt(op.minModRevision),
    max_mod_revision: BigInt(op.maxModRevision),
    min_create_revision: BigInt(op.minCreateRevision),
    max_create_revision: BigInt(op.maxCreateRevision),
  };
}

function operationOf(op: Op): Operation {
  if (op.kind === "range") return { request_range: rangeRequest(op) };
  if (op.kind === "deleteRange") return { request_delete_range: deleteRequest(op) };
  if (op.kind !== "put") throw unimplemented("a nested transaction");
  return { request_put: putRequest(op) };
}

function deleteRequest({ key, rangeEnd, previousKv }: DeleteRangeOp): RequestOf<"deleteRange"> {
  return { key, range_end: rangeEnd, prev_kv: previousKv };
}

function putRequest(op: PutOp): RequestOf<"put"> {
  if (op.ttlSeconds || op.adds) throw unimplemented("a put with a TTL or an addition");
  const { key, value, lease, previousKv, ignoreValue, ignoreLease } = op;
  const flags = { prev_kv: previousKv, ignore_value: ignoreValue, ignore_lease: ignoreLease };
  return { key, value, lease, ...flags };
}

const OPERANDS = ["version", "create_revision", "mod_revision", "value", "lease"] as const;

function comparisonOf({ key, rangeEnd, result, target, operand }: Compare): Comparison {
  const number = COMPARE_TARGETS.indexOf(target);
  return {
    key,
    range_end: rangeEnd,
    result: COMPARE_RESULTS.indexOf(result),
    target: number,
    [OPERANDS[number] as string]: operand,
  };
}

function storedOf(kv: KeyValue): stored.KeyValue {
  return {
    key: kv.key,
    value: kv.value,
    createRevision: Number(kv.create_revision),
    modRevision: Number(kv.mod_revision),
    version: Number(kv.version),
    lease: kv.lease,
  };
}

function rangeResult({ kvs, more, count }: ReplyOf<"range">): stored.RangeResult {
  return { kvs: kvs.map(storedOf), more, count: Number(count) };
}

function resultOf(response: ReplyOf<"txn">["responses"][number], revision: number): link.OpResult {
  const { response_range: range, response_put: put, response_delete_range: deletion } = response;
  if (range !== undefined) return { kind: "range", revision, result: rangeResult(range) };
  if (deletion === undefined) {
    return { kind: "put", revision, previous: put?.prev_kv && storedOf(put.prev_kv) };
  }
  const previous = deletion.prev_kvs.map(storedOf);
  return { kind: "deleteRange", revision, deleted: Number(deletion.deleted), previous };
}

function eventOf({ type, kv, prev_kv }: WatchReply["events"][number]): link.WatchedEvent[] {
  if (kv === undefined) return [];
  const kind = type === EVENT_TYPE.delete ? "delete" : "put";
  return [{ type: kind, kv: storedOf(kv), previous: prev_kv && storedOf(prev_kv) }];
}
