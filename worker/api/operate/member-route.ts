/**
 * The `/raft` route, at which Node members dial a member that is a Durable Object of this Worker.
 * The host name selects the member. They present the peer secret before the object is woken, and
 * again in their hello. Without a configured secret only loopback is served. A plain GET with the
 * secret returns the member's status.
 */
import { checkLoopback } from "../../auth/access.ts";
import { sameSecret } from "../../auth/same-secret.ts";
import { routedUrl } from "../../http/base-path.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { memberAt, objectNameOf } from "../../settings/hosted-members.ts";
import { HttpError } from "../../http/problem.ts";
import { stubNamed } from "../../cluster/stubs.ts";
import { settingsOf } from "../../settings/settings.ts";

export async function serveMember(request: Request, env: EdgeEnv): Promise<Response> {
  const settings = settingsOf(env);
  const member = memberAt(request.url, settings.hostedMembers);
  if (member === undefined || env.PEER === undefined) {
    const { host } = new URL(request.url);
    throw new HttpError(404, `QUORATE_MEMBERS names no member at ${host}`);
  }
  // Browsers always send an origin, and their scripts must not reach this route.
  if (request.headers.has("origin"))
    throw new HttpError(
      403,
      "this route is for cluster members and refuses requests with an Origin header",
    );
  const { peerSecret: secret = "", peerSecretAlso = secret, jurisdiction } = settings;
  const secrets = [secret, peerSecretAlso];
  const presented = request.headers.get("authorization") ?? "";
  if (secret === "") checkLoopback(request, "QUORATE_PEER_SECRET");
  else if (!secrets.some((each) => sameSecret(presented, `Bearer ${each}`))) {
    throw new HttpError(
      401,
      "present the peer secret: Authorization: Bearer <QUORATE_PEER_SECRET>",
      { "www-authenticate": "Bearer" },
    );
  }
  if (settings.requiresPeerCerts && !hasValidCertificate(request)) {
    throw new HttpError(403, "present a client certificate that the Worker's zone trusts");
  }
  const routed = new Request(routedUrl(request), request);
  return stubNamed(env.PEER, objectNameOf(member), { jurisdiction }).fetch(routed);
}

/** Cloudflare's verdict on the client certificate, as text: `certRevoked` is "1" or "0". */
interface ClientAuth {
  readonly certVerified?: string;
  readonly certRevoked?: string;
}

/**
 * Whether the caller presented a valid certificate to a host with mutual TLS. Cloudflare reports a
 * revoked certificate as verified; only `certRevoked` tells them apart.
 */
function hasValidCertificate(request: Request & { readonly cf?: unknown }): boolean {
  const { tlsClientAuth } = (request.cf ?? {}) as { tlsClientAuth?: ClientAuth };
  return tlsClientAuth?.certVerified === "SUCCESS" && tlsClientAuth.certRevoked !== "1";
}
