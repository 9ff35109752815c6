/**
 * The edge's routes to members. A `Member` is reached over the network, or is a Durable Object; callers
 * see no difference. `Members` is a store's ring of them: a fixed list (`listed-ring.ts`), the voters of
 * a serverless store (`voter-ring.ts`), or those of a named one (`named-store.ts`). `member-caller.ts`
 * makes calls on a ring, and `failover.ts` forwards other requests to it.
 */
import { readableNames } from "../../../shared/api/stores.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import { isOriginFailure } from "../../../shared/base/cloudflare-errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { baseUrls, socketUrl } from "../../../shared/transport/endpoints.ts";
import type { Ring } from "../../../shared/transport/endpoints.ts";
import { acceptedSocket } from "../../../shared/transport/fetcher.ts";
import {
  outcomeAfter,
  postedReplies,
  ResponseError,
} from "../../../shared/transport/unary-call.ts";
import type { ClientPlatform, Endpoint } from "../../../shared/transport/platform.ts";
import type { LinkRequest } from "../../../shared/wire/link.ts";
import { NO_TENANT } from "../../auth/scoped-identity.ts";
import { RPC_DECLINED, type GroupedCall, type RpcResult } from "../../cluster/call-group.ts";
import { headWithin } from "../../cluster/head-within.ts";
import { objectUrl } from "../../cluster/object-url.ts";
import type { MemberNetwork } from "../bindings.ts";

/** An `Endpoint` has the link, by a call or by a socket. */
export interface Member extends Endpoint {
  /** Only replicas and the voters of a serverless store have it. */
  readonly rpc?: LinkRpc | undefined;
  /** Without a signal, the dial has a timeout. */
  dial(signal?: AbortSignal): ReturnType<Endpoint["dial"]>;
  /** Sends an HTTP request. `path` includes the query. */
  fetch(path: string, init: MemberInit): Promise<Response>;
}

export interface MemberInit extends RequestInit {
  /** The tag of the caller's share at a voter's relays. */
  readonly tenant?: number;
}

export interface Members extends Omit<Ring<Member>, "pace"> {
  /** Whether the current member only replaces a nearer one that has failed. */
  readonly isOnDetour?: boolean | undefined;
}

export interface RpcCall extends GroupedCall {
  /** The batch's only call. Without it, no regional relay serves the batch. */
  readonly request?: LinkRequest | undefined;
}

/** Serves a batch by RPC, perhaps through relays. A declined batch must be POSTed. */
export type LinkRpc = (call: RpcCall) => Promise<RpcResult>;

/** Returns the member behind a `fetch`, whose link is the route `/link` unless `rpc` serves it. */
export function memberOver(fullName: string, fetch: Member["fetch"], rpc?: LinkRpc): Member {
  // The name appears in the errors that clients get.
  const name = readableNames(fullName);
  return {
    name,
    fetch,
    rpc,
    isServerless: rpc !== undefined,
    async link(batch, { headers, aborter, request }) {
      const replies =
        rpc === undefined ? RPC_DECLINED : await rpc({ batch, tenant: NO_TENANT, request });
      if (replies !== RPC_DECLINED) return replies;
      const body = batch as Uint8Array<ArrayBuffer>;
      const init = { method: "POST", headers, body, signal: aborter.signal };
      return postedReplies(name, await fetch("/link", init));
    },
    async dial(signal) {
      const init = { headers: { upgrade: "websocket" } };
      // A member that hangs must not block callers that could fail over.
      const response = await (signal === undefined
        ? headWithin({ fetch }, "/link", init, LIMITS.clientConnectMilliseconds)
        : fetch("/link", { ...init, signal }));
      return acceptedSocket(name, response);
    },
  };
}

/** Returns the voters as one tenant calls them. */
export function membersAs(tenant: number, members: Members): Members {
  if (tenant === NO_TENANT) return members;
  return viewOf(members, (offset) => memberAs(tenant, members.at(offset)));
}

export function memberAs(tenant: number, member: Member): Member {
  const { name, rpc } = member;
  if (tenant === NO_TENANT || rpc === undefined) return member;
  const fetch: Member["fetch"] = (path, init) => member.fetch(path, { ...init, tenant });
  return memberOver(name, fetch, (call) => rpc({ ...call, tenant }));
}

/** Returns the members with a listener that hears why any of their link calls has failed. */
export function observedMembers(members: Members, onFailure: (error: unknown) => void): Members {
  const report = (error: unknown): never => {
    onFailure(error);
    throw error;
  };
  return viewOf(members, (offset) => {
    const member = members.at(offset);
    return { ...member, link: (batch, options) => member.link(batch, options).catch(report) };
  });
}

/** Returns a ring that moves with `members`, and reaches each as `at` says. */
export function viewOf(members: Members, at: Members["at"]): Members {
  return {
    get count() {
      return members.count;
    },
    get current() {
      return at(0);
    },
    get isOnDetour() {
      return members.isOnDetour;
    },
    get probeDelay() {
      return members.probeDelay;
    },
    at,
    leave: (failed, error) => members.leave(failed, error),
    locate: (timeoutMilliseconds) => members.locate?.(timeoutMilliseconds),
  };
}

/** Returns the member in one Durable Object. Each call gets a new stub, since none may outlive its request. */
export function objectMember(
  name: string,
  stub: () => { fetch: typeof fetch },
  rpc?: LinkRpc,
): Member {
  return memberOver(name, (path, init) => stub().fetch(objectUrl(path), init), rpc);
}

/** Returns the members at these URLs. `network` carries their requests, or else the runtime does. */
export function urlMembers(
  urls: readonly string[],
  network: MemberNetwork | undefined,
  platform: ClientPlatform,
): Member[] {
  return baseUrls(urls).map((url) => {
    const base = url.replace(/^ws/, "http");
    const member = memberOver(url, async (path, init) => {
      const response = await (network?.fetch(base + path, init) ?? fetch(base + path, init));
      if (!isOriginFailure(response.status)) return response;
      // This response is not the member's, so it must count as a broken connection.
      await response.body?.cancel();
      throw new ResponseError(url, response.status, EMPTY, outcomeAfter(response.status));
    });
    if (network !== undefined) return member;
    // Only workerd's `fetch` opens WebSockets.
    return { ...member, dial: () => platform.openSocket(socketUrl(url)) };
  });
}
