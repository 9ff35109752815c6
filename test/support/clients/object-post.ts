/** Calls a member in a Durable Object by POST, as the edge does, without workerd. */
import { utf8 } from "../../../shared/base/bytes.ts";
import { unaryCall } from "../../../shared/transport/unary-call.ts";
import { isLinkWrite } from "../../../shared/wire/link.ts";
import type { LinkResponse, LinkRequest } from "../../../shared/wire/link.ts";
import { serveDurableLink } from "../../../worker/host/link/durable-link.ts";
import { LinkRoom } from "../../../worker/host/link/link-room.ts";
import type { PeerNode } from "../../../worker/host/peer-node.ts";
import { objectMember } from "../../../worker/upstream/members/members.ts";

export function postToObject(node: PeerNode, request: LinkRequest): Promise<LinkResponse> {
  const fetch = (url: string | URL | Request, init?: RequestInit): Promise<Response> =>
    serveDurableLink(node, new Request(url, init), new LinkRoom());
  const options = {
    greeting: { role: "edge", token: "" },
    timeoutMilliseconds: 20_000,
    requireLeader: true,
    write: isLinkWrite(request),
    heard: (): void => undefined,
  } as const;
  return unaryCall(
    objectMember("voter", () => ({ fetch })),
    { request },
    options,
  ) as Promise<LinkResponse>;
}

export function putRequest(key: string, value: string): LinkRequest {
  const flags = { previousKv: false, ignoreValue: false, ignoreLease: false };
  return {
    method: "put",
    op: { kind: "put", key: utf8(key), value: utf8(value), lease: 0n, ...flags },
  };
}
