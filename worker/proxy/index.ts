/**
 * `quorate/proxy`: the edge for runtimes other than Cloudflare's, in front of Node members. It has
 * the Worker's routes and settings, except for those that need Durable Objects. It imports nothing
 * of any runtime; `quorate/proxy/node` serves it on Node.
 */
import { Hono } from "hono";
import { messageOf } from "../../shared/base/message-of.ts";
import { CLOSE_ABNORMAL } from "../../shared/wire/close-codes.ts";
import { createApp } from "../app.ts";
import type { AppOptions } from "../app.ts";
import { configOf, withHooks } from "../upstream/edge-config.ts";
import type { EdgeEnv } from "../upstream/bindings.ts";
import { parseBasePath, setBasePath, withoutBasePath } from "../http/base-path.ts";
import { HttpError, problemResponse } from "../http/problem.ts";
import { PendingSocket, Upgraded, offerSockets } from "../http/pending-socket.ts";
import { memberNetwork } from "./member-network.ts";
import type { SocketClass } from "./member-network.ts";
import { BUN_HANDLERS, describeConnection } from "./runtimes.ts";

export { signToken } from "../auth/sign-token.ts";
export type { TokenOptions } from "../auth/sign-token.ts";
export type { PermissionsHook, TokenClaims, TokenPermissions } from "../auth/permissions.ts";

/** The edge's variables, such as `QUORATE_PEERS` and `QUORATE_SECRET`. Other names are ignored. */
export type ProxySettings = Readonly<Record<string, string | undefined>>;

/** Options of `createProxy`. */
export interface ProxyOptions extends Pick<AppOptions, "permissions" | "fetchKeys" | "functions"> {
  /** The path below which the routes are served, such as "/store". */
  readonly basePath?: string | undefined;
  /**
   * The header in which your load balancer reports the caller's address, such as "x-forwarded-for".
   * Its last entry counts. Set this only if no request can bypass that load balancer.
   */
  readonly addressHeader?: string | undefined;
  /** The class that connects to members. The default is the global one. */
  readonly WebSocket?: SocketClass | undefined;
}

/** A Hono app, which Hono's adapters accept. `websocket` is for `Bun.serve`. */
export type EdgeProxy = Hono & { readonly websocket: typeof BUN_HANDLERS };

/**
 * Creates the edge. Pass the runtime's second argument on to `fetch`: it provides the caller's
 * address and WebSockets. Without an address no caller counts as loopback, so a secret is required.
 *
 * @example
 * Deno.serve(createProxy(Deno.env.toObject()).fetch);
 */
export function createProxy(settings: ProxySettings, options: ProxyOptions = {}): EdgeProxy {
  const basePath = parseBasePath(options.basePath);
  const env = edgeEnv(settings, options);
  const { permissions, fetchKeys, functions } = options;
  const edge = createApp({ permissions, fetchKeys, functions });
  const proxy = new Hono();
  proxy.all("*", async (context) => {
    const original = context.req.raw;
    const url = withoutBasePath(original.url, basePath);
    if (url === undefined) {
      return problemResponse(new HttpError(404, `the edge's routes are below ${basePath}/`));
    }
    const { address, accept } = describeConnection(original, context.env);
    const { addressHeader } = options;
    const forwarded = addressHeader === undefined ? null : original.headers.get(addressHeader);
    const request = inbound(original, url, forwarded?.split(",").at(-1)?.trim() ?? address);
    setBasePath(request, basePath);
    if (accept === undefined) return edge.fetch(request, env);
    offerSockets(request);
    const response = await edge.fetch(request, env);
    const socket = Upgraded.socketIn(response);
    if (!(socket instanceof PendingSocket)) return response;
    try {
      return accept(socket, response.headers.get("sec-websocket-protocol"));
    } catch (error) {
      socket.closed(CLOSE_ABNORMAL, "");
      return problemResponse(new HttpError(400, `can't accept the WebSocket: ${messageOf(error)}`));
    }
  });
  return Object.assign(proxy, { websocket: BUN_HANDLERS });
}

/** Throws if a setting is invalid. Otherwise each request would fail with that error. */
export function checkSettings(settings: ProxySettings, options: ProxyOptions = {}): void {
  withHooks(configOf(edgeEnv(settings, options)), options);
}

/** Takes only the edge's variables, because a process's environment may have any name, such as PEER. */
function edgeEnv(settings: ProxySettings, options: ProxyOptions): EdgeEnv {
  if (typeof settings !== "object" || settings === null) {
    throw new TypeError("createProxy needs the edge's settings: createProxy(process.env)");
  }
  const variables = Object.entries(settings).filter(([name]) => name.startsWith("QUORATE_"));
  return { ...Object.fromEntries(variables), MEMBER_NETWORK: memberNetwork(options.WebSocket) };
}

/**
 * Copies a request for the app, which trusts `cf-connecting-ip` because Cloudflare sets it. Here a
 * caller could set it, so it is always overwritten.
 */
function inbound(original: Request, url: string, address: string | undefined): Request {
  const { method, signal } = original;
  const headers = new Headers(original.headers);
  headers.set("cf-connecting-ip", address?.replace(/^::ffff:/, "") ?? "unknown");
  if (method === "GET" || method === "HEAD") return new Request(url, { method, headers });
  const init = { method, headers, signal, body: original.body, duplex: "half" } as const;
  return new Request(url, init);
}
