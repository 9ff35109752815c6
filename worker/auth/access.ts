/**
 * Authenticates requests to the edge. The configured secret allows everything; a JWT signed by a
 * configured key allows what its claims say.
 *
 * With neither configured, the edge serves loopback only. It checks both the client address that
 * Cloudflare (or local workerd) reports and the URL's host, which protects against an accidental
 * deployment and against DNS rebinding.
 *
 * A browser page must always have the edge's own origin or a listed one, because CORS doesn't cover
 * WebSockets and simple POSTs are sent without a preflight. A loopback-only edge also accepts
 * loopback origins, such as a dev server.
 */
import { routedPath } from "../http/base-path.ts";
import { checkStore, EVERYTHING } from "./grant.ts";
import type { Grant } from "./grant.ts";
import type { KeySource } from "./jwks.ts";
import { JwtSettingsError } from "./jwt-keys.ts";
import type { JwtVerifier } from "./jwt.ts";
import { sameSecret } from "./same-secret.ts";
import { HttpError } from "../http/problem.ts";
import { socketToken } from "../http/upgrade.ts";
import { misconfigured } from "../settings/parsers.ts";
import type { Settings } from "../settings/settings.ts";
import type { CallerCounts } from "./caller-limits.ts";
import type { WatchTickets } from "./watch-ticket.ts";

const NEEDS_NO_TOKEN = /^\/(link|openapi\.json)\/?$/;

/** What decides who may call one store, and how much. */
export interface AccessConfig {
  readonly settings: Settings;
  /** The named store. Absent for the default store. */
  readonly store?: { readonly name: string; actAs(grant: Grant): void };
  readonly tokens: JwtVerifier | undefined;
  /** Whether an app's hooks take part in verifying tokens. */
  readonly hasTokenHooks?: boolean;
  readonly keySource?: KeySource | undefined;
  /** Undefined if the edge requires no token, and therefore no ticket. */
  readonly tickets: WatchTickets | undefined;
  readonly limits: CallerCounts;
}

/** Whether the edge has no way to authenticate callers, and so serves loopback only. */
export function isOpen({ settings, tokens }: AccessConfig): boolean {
  return settings.secret === undefined && tokens === undefined;
}

/**
 * Returns what the caller may do, or throws 401 or 403. Returns undefined for a link that will
 * present its token in the hello frame, since browsers can't add headers to a WebSocket, and for an
 * anonymous reader of the OpenAPI document, which is the same at every edge.
 */
export async function grantOf(request: Request, config: AccessConfig): Promise<Grant | undefined> {
  checkOrigin(request, config);
  if (isOpen(config)) {
    checkLoopback(request, "QUORATE_SECRET");
    return EVERYTHING;
  }
  const ticketed = await config.tickets?.grantOf(request, Date.now());
  if (ticketed !== undefined) return ticketed;
  const token = presentedToken(request) || proxyToken(request, config.settings);
  if (token === "" && NEEDS_NO_TOKEN.test(routedPath(request))) return undefined;
  // The routes that manage stores check the token's stores themselves.
  const isManaging = config.store === undefined && managesStores(request);
  return isManaging ? identify(token, config) : grantOfToken(token, config);
}

function managesStores(request: Request): boolean {
  return request.url.includes("/stores") && /^\/stores(\/|$)/.test(routedPath(request));
}

/** Returns what a secret or token allows in the configuration's store, however it was presented. Throws 401 or 403. */
export async function grantOfToken(token: string, config: AccessConfig): Promise<Grant> {
  const grant = await identify(token, config);
  checkStore(grant, config.store?.name);
  if (grant !== EVERYTHING) config.store?.actAs(grant);
  return grant;
}

async function identify(token: string, config: AccessConfig): Promise<Grant> {
  const { settings, tokens } = config;
  if (isOpen(config) || isSecret(token, settings)) return EVERYTHING;
  if (tokens !== undefined && token !== "") return verify(tokens, token, config.keySource);
  const what = tokens === undefined ? "the edge's secret" : "a token";
  const how = "Authorization: Bearer <...>, or connect({ token }) in the TypeScript client";
  throw new HttpError(401, `present ${what}: ${how}`, { "www-authenticate": "Bearer" });
}

export function isSecret(token: string, { secret, secretAlso = secret }: Settings): boolean {
  if (secret === undefined || secretAlso === undefined) return false;
  return sameSecret(token, secret) || sameSecret(token, secretAlso);
}

async function verify(tokens: JwtVerifier, token: string, source?: KeySource): Promise<Grant> {
  try {
    return await tokens.verify(token, Date.now(), source);
  } catch (error) {
    if (!(error instanceof JwtSettingsError)) throw error;
    throw misconfigured(`QUORATE_JWT_KEYS: ${error.message}`);
  }
}

function presentedToken(request: Request): string {
  const own = request.headers.get("x-quorate-secret") ?? socketToken(request);
  if (own !== undefined) return own;
  return (request.headers.get("authorization") ?? "").replace(/^Bearer +/i, "");
}

/** Returns the token that an authenticating proxy, such as Cloudflare Access, has added. */
function proxyToken({ headers }: Request, { jwtHeader }: Settings): string {
  return jwtHeader === undefined ? "" : (headers.get(jwtHeader) ?? "");
}

let latest = { origin: "", isLoopback: false };

/**
 * Throws 403 unless the request is from and to loopback. `setting` names the missing secret in the
 * message.
 */
export function checkLoopback(request: Request, setting: string): void {
  const { url } = request;
  // Only the host matters, and it rarely changes between requests, so the last result is cached.
  const origin = url.slice(0, url.indexOf("/", "https://".length));
  if (origin !== latest.origin) {
    latest = { origin, isLoopback: isLoopback(new URL(url).hostname) };
  }
  const address = request.headers.get("cf-connecting-ip");
  if (latest.isLoopback && (address === null || isLoopback(address))) return;
  const text = `without a configured secret the edge serves loopback only: set ${setting}`;
  throw new HttpError(403, text);
}

function isLoopback(host: string): boolean {
  return host === "localhost" || /^\[?::1\]?$/.test(host) || /^127(\.\d{1,3}){3}$/.test(host);
}

/** Throws 403 for a page whose origin is not allowed. */
export function checkOrigin(request: Request, config: AccessConfig): void {
  const origin = request.headers.get("origin");
  if (origin === null || isPageAllowed(request, config)) return;
  throw new HttpError(403, `origin ${origin} is not allowed: list it in QUORATE_ORIGINS`);
}

/** Whether the request comes from a page of a listed origin or of the edge's own. */
export function isPageAllowed({ headers, url }: Request, config: AccessConfig): boolean {
  const origin = headers.get("origin");
  return origin !== null && (isListed(origin, config) || origin === new URL(url).origin);
}

/**
 * Whether pages of this origin may call. "*" allows all, and a loopback-only edge allows loopback
 * origins.
 */
export function isListed(origin: string, config: AccessConfig): boolean {
  const { origins } = config.settings;
  if (origins.includes(origin) || origins.includes("*")) return true;
  return isOpen(config) && URL.canParse(origin) && isLoopback(new URL(origin).hostname);
}
