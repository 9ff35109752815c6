/** The header in which an edge names the tenant of a gateway call. Like a link's origin, it grants nothing. */
import type { CallOrigin } from "./link.ts";

export const TENANT_HEADER = "x-quorate-for-tenant";
const NAME_LENGTH_MAX = 128;

/** A header has only ASCII, and half of a surrogate pair has no encoding. */
export function encodeTenant(tenant: string): string {
  return encodeURIComponent(tenant.slice(0, NAME_LENGTH_MAX).replace(/\p{Cs}/gu, "?"));
}

export function originOfHeader(header: string | undefined): CallOrigin | undefined {
  if (header === undefined) return undefined;
  try {
    return { tenant: decodeURIComponent(header).slice(0, NAME_LENGTH_MAX) };
  } catch {
    return { tenant: "(malformed)" };
  }
}
