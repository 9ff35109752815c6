/**
 * etcd's messages over the link of an edge or a member, by the TypeScript client: keys, transactions,
 * leases and the member list.
 */
import type { ConnectionOptions } from "node:tls";
import type { Caller } from "../../../shared/transport/caller.ts";
import { endpointsAt } from "../../../shared/transport/endpoints.ts";
import { labeledCaller } from "../../../shared/transport/labeled-caller.ts";
import { UnaryCaller } from "../../../shared/transport/unary-caller.ts";
import type { Token } from "../../../shared/transport/token.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import type { LinkHeader } from "../../../shared/wire/link.ts";
import type { Link, LinkPut, Transport } from "./cluster-client.ts";
import { urlOf } from "./endpoint.ts";
import type { Endpoint } from "./endpoint.ts";
import { platformWith } from "./link-platform.ts";
import type { MethodName, ReplyHeader, ReplyOf, RequestOf } from "./messages.ts";
import {
  compareOf,
  deleteOp,
  deleteReply,
  opOf,
  putOp,
  putReply,
  rangeOp,
  rangeReply,
  resultOf,
} from "./to-link.ts";

export interface LinkOptions {
  /** URLs of the same edge, or of members. */
  readonly endpoints: readonly Endpoint[];
  readonly tls: ConnectionOptions;
  /** The edge's secret or a JWT; empty for an edge that needs neither. */
  readonly token: Token;
  readonly callMilliseconds: number;
  /** Members count the calls under this name. */
  readonly label?: string;
}

type Methods = {
  readonly [Name in MethodName]?: (request: RequestOf<Name>) => Promise<ReplyOf<Name>>;
};

export class LinkClient implements Link, Transport {
  readonly caller: Caller;
  readonly #methods: Methods;
  #clusterId = 0n;
  #memberId = 0n;

  constructor({ endpoints, tls, token, callMilliseconds, label }: LinkOptions) {
    const platform = platformWith(tls);
    const caller = new UnaryCaller({
      lanes: new WriteLanes((count) => platform.randomBytes(count)),
      endpoints: endpointsAt(endpoints.map(urlOf), platform),
      platform,
      role: "client",
      token,
      timeoutMilliseconds: callMilliseconds,
      onWelcome: (welcome) => {
        this.#clusterId = welcome.clusterId;
        // A replica or a hub may respond in place of the member that has responded before.
        if (welcome.server === "member") this.#memberId = welcome.memberId;
      },
    });
    this.caller = labeledCaller(caller, label);
    this.#methods = this.#methodsOf(this.caller);
  }

  /** Returns undefined for a method that the link lacks. */
  call<Name extends MethodName>(
    method: Name,
    request: RequestOf<Name>,
  ): Promise<ReplyOf<Name>> | undefined {
    return this.#methods[method]?.(request);
  }

  async put(request: LinkPut): Promise<ReplyOf<"put">> {
    const { header, previous } = await this.caller.call({ method: "put", op: putOp(request) });
    return { header: this.headerOf(header), ...putReply(previous) };
  }

  async txn(request: RequestOf<"txn">): Promise<ReplyOf<"txn">> {
    const { compare = [], success = [], failure = [] } = request;
    const op = {
      kind: "txn",
      compares: compare.map(compareOf),
      success: success.map(opOf),
      failure: failure.map(opOf),
    } as const;
    const response = await this.caller.call({ method: "txn", op, serializable: false });
    return {
      header: this.headerOf(response.header),
      succeeded: response.succeeded,
      responses: response.results.map(resultOf),
    };
  }

  headerOf({ revision, raftTerm }: LinkHeader): ReplyHeader {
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
        return { header: this.headerOf(response.header), ...rangeReply(response) };
      },
      put: (request) => this.put(request),
      deleteRange: async (request) => {
        const response = await caller.call({ method: "deleteRange", op: deleteOp(request) });
        return { header: this.headerOf(response.header), ...deleteReply(response) };
      },
      txn: (request) => this.txn(request),
      compact: async ({ revision = 0n, physical = false }) => {
        const request = { method: "compact", revision: Number(revision), physical } as const;
        return { header: this.headerOf((await caller.call(request)).header) };
      },
      leaseGrant: async ({ ID = 0n, TTL = 0n }) => {
        const { header, id, ttlSeconds } = await caller.call({
          method: "leaseGrant",
          id: ID,
          ttlSeconds: TTL,
        });
        return { header: this.headerOf(header), ID: id, TTL: BigInt(ttlSeconds) };
      },
      leaseRevoke: async ({ ID = 0n }) => {
        const { header } = await caller.call({ method: "leaseRevoke", id: ID });
        return { header: this.headerOf(header) };
      },
      leaseKeepAlive: async ({ ID = 0n }) => {
        const { header, ttlSeconds } = await caller.call({ method: "leaseKeepAlive", ids: [ID] });
        return { header: this.headerOf(header), ID, TTL: BigInt(ttlSeconds[0] ?? 0) };
      },
      leaseTimeToLive: async ({ ID = 0n, keys = false }) => {
        const response = await caller.call({ method: "leaseTimeToLive", id: ID, keys });
        return {
          header: this.headerOf(response.header),
          ID,
          TTL: BigInt(response.ttlSeconds),
          grantedTTL: BigInt(response.grantedTtlSeconds),
          keys: response.keys,
        };
      },
      leases: async () => {
        const { header, ids } = await caller.call({ method: "leases" });
        return { header: this.headerOf(header), leases: ids.map((ID) => ({ ID })) };
      },
      memberList: async ({ linearizable = true }) => {
        const { header, members } = await caller.call({ method: "memberList", linearizable });
        return {
          // Members report no revision here either.
          header: { ...this.headerOf(header), revision: 0n },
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

  close(): void {
    this.caller.close();
  }
}
