/**
 * CORS headers for pages of a listed origin. Browser credentials such as cookies are not allowed:
 * the page presents its token explicitly.
 */
import { IDEMPOTENCY_KEY } from "./idempotency-key.ts";
import { SESSION_HEADER } from "./read-level.ts";
import { SERVED_HEADERS } from "./response-headers.ts";

const EXPOSED = [
  "allow, etag, location, retry-after, www-authenticate",
  "x-quorate-create-revision, x-quorate-version, x-quorate-lease, x-quorate-consistency",
  ...SERVED_HEADERS,
].join(", ");

const ALLOWED = [
  "authorization, content-type, if-match, if-none-match, last-event-id, x-quorate-secret",
  IDEMPOTENCY_KEY,
  SESSION_HEADER,
].join(", ");

/** The headers for an actual response. */
export function corsHeaders(origin: string): Readonly<Record<string, string>> {
  return {
    "access-control-allow-origin": origin,
    "access-control-expose-headers": EXPOSED,
    vary: "origin",
  };
}

/**
 * The response to a preflight request. It also allows any other header that the page asks for,
 * because tracing libraries add their own to every request.
 */
export function preflightResponse({ headers }: Request, origin: string): Response {
  const wanted = headers.get("access-control-request-headers") ?? "";
  return new Response(null, {
    status: 204,
    headers: {
      ...corsHeaders(origin),
      "access-control-allow-methods": "GET, HEAD, PUT, POST, DELETE",
      "access-control-allow-headers": wanted === "" ? ALLOWED : `${ALLOWED}, ${wanted}`,
      "access-control-max-age": "600",
      vary: "origin, access-control-request-headers",
    },
  });
}
