/**
 * Scopes idempotency keys by caller. The members see all callers of an edge as one, and would give a
 * caller that names another's key the stored response, or make its next write fail. A key also
 * names its tenant, to which the members then give a fair share of what all callers use.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { concatBytes, hexOf, utf8 } from "../../shared/base/bytes.ts";
import { clientIdBytes } from "../../shared/base/link-limits.ts";
import type { Lanes } from "../../shared/transport/write-lanes.ts";
import { callerTag } from "../../shared/wire/caller-tag.ts";
import type { WriteIdentity, WriteName } from "../../shared/wire/command.ts";
import type { Grant } from "./grant.ts";

/** The result is the same at every edge, and with the caller's next token. */
export function scopedIdentity(grant: Grant, identity: WriteIdentity): WriteIdentity {
  const prefix = utf8(scope(grant));
  const scoped = ({ client, sequence }: WriteName): WriteName => ({
    client: sha256(concatBytes(prefix, client)).slice(0, clientIdBytes),
    sequence,
  });
  const after = identity.after && { after: scoped(identity.after) };
  return { ...identity, ...scoped(identity), ...after, tenant: shareTag(grant), isPooled: false };
}

/** Returns the edge's own lanes as one caller's requests use them. */
export function lanesFor(grant: Grant | undefined, lanes: Lanes): Lanes {
  if (grant === undefined || grant.admin) return lanes;
  const pooled = (identity: WriteIdentity | undefined): WriteIdentity | undefined =>
    identity && { ...identity, tenant: shareTag(grant), isPooled: true };
  return {
    heard: (index, clusterId) => lanes.heard(index, clusterId),
    end: (identity) => lanes.end(identity),
    begin: () => pooled(lanes.begin()),
    beginFloorless: () => pooled(lanes.beginFloorless?.()),
  };
}

/** Tokens that name nobody are one caller if they have the same permissions. */
function scope({ caller, read, write }: Grant): string {
  return JSON.stringify(caller || [read, write].map((prefixes) => prefixes.map(hexOf)));
}

/** Returns the tag under which the caller shares what all callers use. */
export function shareTag(grant: Grant): number {
  return callerTag("tenant", grant.tenant?.name ?? scope(grant));
}

/** The tag of the Worker's own calls, and of administrators. */
export const NO_TENANT = 0;

/** Returns the tag of the caller's share at a voter's relays. */
export function relayTenant(grant: Grant | undefined): number {
  // A store's user has an administrator's grant only because the voters restrict it.
  if (grant?.signIn?.kind === "user") return shareTag(grant);
  return grant === undefined || grant.admin ? NO_TENANT : shareTag(grant);
}
