/**
 * The client interface that every command uses, in etcd's messages. `member-client.ts` implements it
 * for members and `edge-client.ts` for an edge. Every failure is an `RpcError`.
 */
import type { Caller } from "../../../shared/transport/caller.ts";
import { ResponseError } from "../../../shared/transport/unary-call.ts";
import type { LinkHeader } from "../../../shared/wire/link.ts";
import type { HttpRequest, HttpResult } from "./http-request.ts";
import type { MethodName, ReplyHeader, ReplyOf, RequestOf, SnapshotReply } from "./messages.ts";

export interface ClusterClient {
  /** If the response to a write is lost, the error's `outcome` is "unknown". */
  call<Name extends MethodName>(method: Name, request: RequestOf<Name>): Promise<ReplyOf<Name>>;
  /** Returns the transport on which `store-of.ts` runs the TypeScript client. */
  transport(): Promise<Transport>;
  /** Streams a snapshot in etcd's format. */
  snapshot(): AsyncIterable<SnapshotReply>;
  /** Streams what is intact of a member's storage (`shared/peer/backup/salvage-stream.ts`). */
  salvage(): AsyncIterable<SnapshotReply>;
  /** Requests an HTTP route, such as `/metrics`. An error status throws. */
  request(request: HttpRequest): Promise<HttpResult>;
  /** Returns the link to the same servers. Its calls fail if they have none. */
  link(): Promise<Link>;
  /** Cancels everything that is in flight. */
  close(): void;
}

/** It is closed with its `ClusterClient`. */
export interface Transport {
  readonly caller: Caller;
  /** Completes a response's header with the IDs of the cluster and of the member that responded last. */
  headerOf(header: LinkHeader): ReplyHeader;
}

/** A put on a link may have a TTL in seconds. */
export type LinkPut = RequestOf<"put"> & { readonly ttl?: number };

/** The writes that can do more over Quorate's link than in etcd's API. */
export interface Link {
  /** It is absent where commands don't use the link. */
  readonly caller?: Caller;
  put(request: LinkPut): Promise<ReplyOf<"put">>;
  txn(request: RequestOf<"txn">): Promise<ReplyOf<"txn">>;
}

/** True if a call on a link failed because the server has none, as etcd doesn't. */
export function isLinkMissing(error: unknown): boolean {
  return error instanceof ResponseError && error.httpStatus === 404;
}

/** Requests a route that responds with JSON. */
export async function requestJson(client: ClusterClient, request: HttpRequest): Promise<unknown> {
  return (await client.request(request)).json();
}
