/** Names the caller in a request for the members, who count their load by that name. */
import type { LinkRequest } from "../../shared/wire/link.ts";
import type { Grant } from "./grant.ts";

/** Returns "" for a caller without a name. */
export function originName(grant: Grant): string {
  return grant.tenant?.name ?? grant.caller;
}

/**
 * An origin that the caller has sent is replaced, so nobody can pass for another. Only an administrator
 * without a name, such as the holder of the secret, keeps its label.
 */
export function withOrigin(grant: Grant, request: LinkRequest): LinkRequest {
  const tenant = originName(grant);
  if (tenant !== "") return { ...request, origin: { tenant } };
  if (request.origin === undefined) return request;
  const label = grant.admin ? request.origin.label : undefined;
  return { ...request, origin: label === undefined ? undefined : { label } };
}
