/** Names the caller in a request for the members, who count their load by that name. */
import type { LinkRequest } from "../../shared/wire/link.ts";
import type { Grant } from "./grant.ts";

/** Returns "" for a caller without a name. */
export function originName(grant: Grant): string {
  return grant.tenant?.name ?? grant.caller;
}

/** An origin that the caller has sent is always replaced, so nobody can pass for another. */
export function withOrigin(grant: Grant, request: LinkRequest): LinkRequest {
  const tenant = originName(grant);
  if (tenant !== "") return { ...request, origin: { tenant } };
  return request.origin === undefined ? request : { ...request, origin: undefined };
}
