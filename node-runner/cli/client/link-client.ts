/**
 * etcd's messages over the link of an edge or a member, by the TypeScript client: keys, transactions,
 * leases, watches and the member list.
 */
import type { ConnectionOptions } from "node:tls";
import { RpcError } from "../../../shared/api/errors.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import type * as store from "../../../shared/base/key-value.ts";
import type { Caller, WatchHandle } from "../../../shared/sdk/client/caller.ts";
import { Endpoints } from "../../../shared/sdk/client/endpoints.ts";
import { PostCaller } from "../../../shared/sdk/client/post-caller.ts";
import type { Token } from "../../../shared/sdk/client/token.ts";
import { WriteLanes } from "../../../shared/sdk/client/write-lanes.ts";
import type { Compare, DeleteRangeOp, Op, PutOp, RangeOp } from "../../../shared/wire/command.ts";
import type { LinkHeader, LinkWatchResponse, OpResult } from "../../../shared/wire/link.ts";
import type { Link, LinkPut, WatchStream } from "./cluster-client.ts";
import { urlOf } from "./endpoint.ts";
import type { Endpoint } from "./endpoint.ts";
import { platformWith } from "./link-platform.ts";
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

export interface LinkOptions {
  /** URLs of the same edge, or of members. */
  readonly endpoints: readonly Endpoint[];
  readonly tls: ConnectionOptions;
  /** The edge's secret or a JWT; empty for an edge that needs neither. */
  readonly token: Token;
  readonly callMilliseconds: number;
}

type Methods = {
  readonly [Name in MethodName]?: (request: RequestOf<Name>) => Promise<ReplyOf<Name>>;
};

export class LinkClient implements Link {
  readonly #caller: Caller;
  readonly #methods: Methods;
  #clusterId = 0n;
  #memberId = 0n;

  constructor({ endpoints, tls, token, callMilliseconds }: LinkOptions) {
    const platform = platformWith(tls);
    this.#caller = new PostCaller({
      lanes: new WriteLanes((count) => platform.randomBytes(count)),
      endpoints: new Endpoints(endpoints.map(urlOf)),
      platform,
      role: "client",
      token,
      timeoutMilliseconds: callMilliseconds,
      answeredBy: ({ clusterId, memberId }) => {
        this.#clusterId = clusterId;
        this.#memberId = memberId;
      },
    });
    this.#methods = this.#methodsOf(this.#caller);
  }

  /** Returns undefined for a method that the link lacks. */
  call<Name extends MethodName>(
    method: Name,
    request: RequestOf<Name>,
  ): Promise<ReplyOf<Name>> | undefined {
    return this.#methods[method]?.(request);
  }

  async put(request: LinkPut): Promise<ReplyOf<"put">> {
    const { header, previous } = await this.#caller.call({ method: "put", op: putOp(request) });
    return { header: this.#header(header), ...putReply(previous) };
  }

  async txn(request: RequestOf<"txn">): Promise<ReplyOf<"txn">> {
    const { compare = [], success = [], failure = [] } = request;
    const op = {
      kind: "txn",
      compares: compare.map(compareOf),
      success: success.map(opOf),
      failure: failure.map(opOf),
    } as const;
    const response = await this.#caller.call({ method: "txn", op, serializable: false });
    return {
      header: this.#header(response.header),
      succeeded: response.succeeded,
      responses: response.results.map(resultOf),
    };
  }

  #header({ revision, raftTerm }: LinkHeader): ReplyHeader {
    return {
      cluster_id: this.#clusterId,
      member_id: this.#memberId,
      revision: BigInt(revision),
      raft_term: BigInt(raftTerm),
    };
  }

  #methodsOf(caller: Caller): Methods {
    return {
      range: async (request) => {
        const serializable = request.serializable ?? false;
        const response = await caller.call({ method: "range", op: rangeOp(request), serializable });
        return { header: this.#header(response.header), ...rangeReply(response) };
      },
      put: (request) => this.put(request),
      deleteRange: async (request) => {
        const response = await caller.call({ method: "deleteRange", op: deleteOp(request) });
        return { header: this.#header(response.header), ...deleteReply(response) };
      },
      txn: (request) => this.txn(request),
      compact: async ({ revision = 0n, physical = false }) => {
        const request = { method: "compact", revision: Number(revision), physical } as const;
        return { header: this.#header((await caller.call(request)).header) };
      },
      leaseGrant: async ({ ID = 0n, TTL = 0n }) => {
        const { header, id, ttlSeconds } = await caller.call({
          method: "leaseGrant",
          id: ID,
          ttlSeconds: TTL,
        });
        return { header: this.#header(header), ID: id, TTL: BigInt(ttlSeconds) };
      },
      leaseRevoke: async ({ ID = 0n }) => {
        const { header } = await caller.call({ method: "leaseRevoke", id: ID });
        return { header: this.#header(header) };
      },
      leaseKeepAlive: async ({ ID = 0n }) => {
        const { header, ttlSeconds } = await caller.call({ method: "leaseKeepAlive", ids: [ID] });
        return { header: this.#header(header), ID, TTL: BigInt(ttlSeconds[0] ?? 0) };
      },
      leaseTimeToLive: async ({ ID = 0n, keys = false }) => {
        const response = await caller.call({ method: "leaseTimeToLive", id: ID, keys });
        return {
          header: this.#header(response.header),
          ID,
          TTL: BigInt(response.ttlSeconds),
          grantedTTL: BigInt(response.grantedTtlSeconds),
          keys: response.keys,
        };
      },
      leases: async () => {
        const { header, ids } = await caller.call({ method: "leases" });
        return { header: this.#header(header), leases: ids.map((ID) => ({ ID })) };
      },
      memberList: async ({ linearizable = true }) => {
        const { header, members } = await caller.call({ method: "memberList", linearizable });
        return {
          // Members report no revision here either.
          header: { ...this.#header(header), revision: 0n },
          members: members.map((member) => ({
            ID: member.id,
            name: member.name,
            peerURLs: member.peerUrls,
            clientURLs: member.clientUrls,
            isLearner: member.isLearner,
          })),
        };
      },
    };
  }

  watch(create: WatchCreate): WatchStream {
    return new LinkWatch(this.#caller, create, (header) => this.#header(header));
  }

  close(): void {
    this.#caller.close();
  }
}

class LinkWatch implements WatchStream {
  readonly #handle: Promise<WatchHandle>;
  readonly #replies: WatchReply[] = [];
  #end: RpcError | undefined;
  #wake: (() => void) | undefined;

  constructor(caller: Caller, create: WatchCreate, headerOf: (header: LinkHeader) => ReplyHeader) {
    const wanted = {
      key: create.key ?? EMPTY,
      rangeEnd: create.range_end ?? EMPTY,
      startRevision: Number(create.start_revision ?? 0n),
      progressNotify: create.progress_notify ?? false,
      previousKv: create.prev_kv ?? false,
      noPut: false,
      noDelete: false,
      watchId: 0n,
      fragment: false,
      resumable: true,
    };
    this.#handle = caller.watch(wanted, {
      response: (response) => {
        this.#replies.push({ header: headerOf(response.header), ...watchReply(response) });
        this.#wake?.();
      },
      end: (error) => this.#finish(error),
    });
    this.#handle.catch((error: unknown) => this.#finish(error as RpcError));
  }

  #finish(error: RpcError): void {
    this.#end ??= error;
    this.#wake?.();
  }

  progress(): void {
    this.#handle.then((handle) => handle.progress?.()).catch(() => undefined);
  }

  close(): void {
    this.#handle.then((handle) => handle.close()).catch(() => undefined);
    this.#finish(new RpcError("canceled", "the watch was closed"));
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchReply, void, undefined> {
    try {
      for (;;) {
        const reply = this.#replies.shift();
        if (reply !== undefined) yield reply;
        else if (this.#end !== undefined) break;
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
      if (this.#end.status !== "canceled") throw this.#end;
    } finally {
      this.close();
    }
  }
}

const SORT_ORDERS = ["none", "ascend", "descend"] as const;
const SORT_TARGETS = ["key", "version", "create", "mod", "value"] as const;

function rangeOp(request: RequestOf<"range">): RangeOp {
  const number = (value: bigint | undefined): number => Number(value ?? 0n);
  return {
    kind: "range",
    key: request.key ?? EMPTY,
    rangeEnd: request.range_end ?? EMPTY,
    revision: number(request.revision),
    limit: number(request.limit),
    sortOrder: SORT_ORDERS[request.sort_order ?? 0] ?? "none",
    sortTarget: SORT_TARGETS[request.sort_target ?? 0] ?? "key",
    keysOnly: request.keys_only ?? false,
    countOnly: request.count_only ?? false,
    minModRevision: number(request.min_mod_revision),
    maxModRevision: number(request.max_mod_revision),
    minCreateRevision: number(request.min_create_revision),
    maxCreateRevision: number(request.max_create_revision),
  };
}

function putOp(request: LinkPut): PutOp {
  return {
    kind: "put",
    key: request.key ?? EMPTY,
    value: request.value ?? EMPTY,
    lease: request.lease ?? 0n,
    previousKv: request.prev_kv ?? false,
    ignoreValue: request.ignore_value ?? false,
    ignoreLease: request.ignore_lease ?? false,
    ...(request.ttl !== undefined && { ttlSeconds: request.ttl }),
  };
}

function deleteOp(request: RequestOf<"deleteRange">): DeleteRangeOp {
  const { key = EMPTY, range_end: rangeEnd = EMPTY, prev_kv: previousKv = false } = request;
  return { kind: "deleteRange", key, rangeEnd, previousKv };
}

function opOf({ request_range, request_put, request_delete_range }: Operation): Op {
  if (request_range !== undefined) return rangeOp(request_range);
  return request_put === undefined ? deleteOp(request_delete_range ?? {}) : putOp(request_put);
}

const COMPARE_RESULTS = ["equal", "greater", "less", "notEqual"] as const;
const COMPARE_TARGETS = ["version", "create", "mod", "value", "lease"] as const;

function compareOf(comparison: Comparison): Compare {
  const { key = EMPTY, range_end = EMPTY, result = 0, target = 0 } = comparison;
  const { version, create_revision, mod_revision, lease, value } = comparison;
  const name = COMPARE_TARGETS[target] ?? "version";
  const number = version ?? create_revision ?? mod_revision ?? lease ?? 0n;
  return {
    key,
    rangeEnd: range_end,
    result: COMPARE_RESULTS[result] ?? "equal",
    target: name,
    operand: name === "value" ? (value ?? EMPTY) : number,
  };
}

function keyValue(kv: store.KeyValue): KeyValue {
  return {
    key: kv.key,
    value: kv.value,
    create_revision: BigInt(kv.createRevision),
    mod_revision: BigInt(kv.modRevision),
    version: BigInt(kv.version),
    lease: kv.lease,
  };
}

const rangeReply = ({ kvs, more, count }: store.RangeResult) => ({
  kvs: kvs.map(keyValue),
  more,
  count: BigInt(count),
});
const putReply = (previous: store.KeyValue | undefined) =>
  previous === undefined ? {} : { prev_kv: keyValue(previous) };
const deleteReply = (result: { deleted: number; previous: readonly store.KeyValue[] }) => ({
  deleted: BigInt(result.deleted),
  prev_kvs: result.previous.map(keyValue),
});

function resultOf(result: OpResult): ReplyOf<"txn">["responses"][number] {
  // Commands send no nested transactions.
  const revision = "revision" in result ? BigInt(result.revision) : 0n;
  const header = { cluster_id: 0n, member_id: 0n, revision, raft_term: 0n };
  if (result.kind === "range") {
    return { response_range: { header, ...rangeReply(result.result) } };
  }
  if (result.kind === "put") return { response_put: { header, ...putReply(result.previous) } };
  if (result.kind === "txn") return {};
  return { response_delete_range: { header, ...deleteReply(result) } };
}

function watchReply(response: LinkWatchResponse): Omit<WatchReply, "header"> {
  return {
    watch_id: response.watchId,
    created: response.created,
    canceled: response.canceled,
    compact_revision: BigInt(response.compactRevision),
    cancel_reason: response.cancelReason,
    fragment: response.fragment,
    events: response.events.map(({ type, kv, previous }) => ({
      type: type === "put" ? 0 : 1,
      kv: keyValue(kv),
      ...putReply(previous),
    })),
  };
}
