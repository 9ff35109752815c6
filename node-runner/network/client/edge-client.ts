/**
 * The client for an edge. Keys, leases and watches use the link (`link-client.ts`), which deduplicates
 * retried writes. Everything else uses etcd's JSON gateway, and needs the edge's secret.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { ClusterClient, Link, Transport } from "./cluster-client.ts";
import type { Dial } from "./dial.ts";
import { LinkClient } from "./link-client.ts";
import type { LinkOptions } from "./link-client.ts";
import type { HttpRequest, HttpResult } from "./http-request.ts";
import { MemberClient } from "./member-client.ts";
import type { MethodName, ReplyOf, RequestOf, SnapshotReply } from "./messages.ts";

export interface EdgeOptions extends LinkOptions {
  readonly token: string;
  readonly dialMilliseconds: number;
  /** Sends every call to this member, instead of the one that the edge chooses. */
  readonly memberId?: bigint;
}

export class EdgeClient implements ClusterClient {
  readonly #link: LinkClient;
  readonly #gateway: MemberClient;
  readonly #memberId: bigint | undefined;

  constructor(options: EdgeOptions) {
    const { token, memberId } = options;
    const headers = {
      ...(token !== "" && { authorization: `Bearer ${token}` }),
      ...(memberId !== undefined && { "x-quorate-member": memberId.toString(16) }),
    };
    const dial: Dial = async (...args) =>
      (await import("./gateway-connection.ts")).gatewayDial(headers)(...args);
    this.#link = new LinkClient(options);
    this.#gateway = new MemberClient({ ...options, token: undefined, headers, dial });
    this.#memberId = memberId;
  }

  async call<Name extends MethodName>(
    method: Name,
    request: RequestOf<Name>,
  ): Promise<ReplyOf<Name>> {
    const wanted = this.#memberId;
    if (wanted === undefined) {
      return this.#link.call(method, request) ?? this.#gateway.call(method, request);
    }
    const reply = await this.#gateway.call(method, request);
    const { header } = reply as ReplyOf<"status">;
    if (header === undefined || header.member_id === wanted) return reply;
    throw new RpcError(
      "unimplemented",
      "the edge can't address a single member: deploy its newest version",
    );
  }

  async transport(): Promise<Transport> {
    return this.#link;
  }

  snapshot(): AsyncIterable<SnapshotReply> {
    return this.#gateway.snapshot();
  }

  salvage(): AsyncIterable<SnapshotReply> {
    return this.#gateway.salvage();
  }

  request(request: HttpRequest): Promise<HttpResult> {
    return this.#gateway.request(request);
  }

  async link(): Promise<Link> {
    return this.#link;
  }

  close(): void {
    this.#link.close();
    this.#gateway.close();
  }
}
