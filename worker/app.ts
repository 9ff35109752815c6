/**
 * The edge as a Hono app: a stateless proxy to the members, with its own HTTP API. It runs on
 * workerd, Node and other `fetch` runtimes. It caches nothing, so reads stay linearizable.
 *
 * `routes.ts` lists the routes, and GET /openapi.json describes them.
 *
 * A request without valid credentials calls no Durable Object: `authenticate` refuses it before any
 * handler runs. It lets a few through without a grant. A link calls nothing before its hello, and
 * `/version` is served here. A user's sign-in (`sign-in.ts`) and `/health` (`health-route.ts`) are the
 * two exceptions, whose cost is bounded.
 */
import { Hono } from "hono";
import type { Context } from "hono";
import { getPathNoStrict } from "hono/utils/url";
import { RpcError } from "../shared/api/errors.ts";
import { STORES_PATH } from "../shared/api/stores.ts";
import { grantOf, isListed, isPageAllowed } from "./auth/access.ts";
import type { PermissionsHook } from "./auth/permissions.ts";
import type { Grant } from "./auth/grant.ts";
import { checkConditions, type RouteInput, urlWithBody } from "./http/route-input.ts";
import { configOf, jurisdictionOf, regionOf } from "./upstream/edge-config.ts";
import { ownRegion } from "./upstream/voters/own-region.ts";
import { corsHeaders, preflightResponse } from "./http/cors.ts";
import type { EdgeConfig, TokenHooks } from "./upstream/edge-config.ts";
import type { EdgeEnv } from "./upstream/bindings.ts";
import type { Exchange } from "./api/exchange.ts";
import { isKvConnectPath, kvConnectError } from "./api/deno-kv/kv-connect.ts";
import { isProblem, withEtcdError } from "./api/gateway/etcd-errors.ts";
import { ETCD_ROUTES, gatewayGrantOf } from "./api/gateway/sign-in.ts";
import {
  parseBasePath,
  routedUrl,
  setBasePath,
  setRoutedUrl,
  withoutBasePath,
} from "./http/base-path.ts";
import { Params } from "./http/params.ts";
import { CONSOLE_PATH } from "../shared/console/built-page.ts";
import { leadsToConsole, serveConsole } from "./api/operate/console-route.ts";
import { PEER_PATH } from "../shared/peer/member-links/frame-link.ts";
import { serveMember } from "./api/operate/member-route.ts";
import { openApi } from "./openapi.ts";
import { HttpError, problemResponse } from "./http/problem.ts";
import { paceError } from "./http/refusal-backpressure.ts";
import { arrivalOf, CallerMeter } from "./auth/caller-limits.ts";
import { PASSED_ON, ROUTES } from "./routes.ts";
import type { Route } from "./routes.ts";
import { addServedHeaders } from "./http/response-headers.ts";
import { refusedLink } from "./api/link/link-proxy.ts";
import { storeConfig } from "./upstream/named-stores/store-config.ts";
import { locateStore, requestedStore, withinStore } from "./api/stores/store-routes.ts";
import { refusedEvents } from "./api/watch/watch-events.ts";
import { refusedWatch } from "./api/watch/watch-socket.ts";
import { errorJson } from "../shared/base/log-json.ts";
import type { Functions } from "../shared/sdk/client/functions/functions.ts";
import { checkFunctions } from "./upstream/edge-functions.ts";
import { ENTRY_POINTS } from "./upstream/path/entry-points.ts";
import { visibleError } from "./upstream/members/visible-error.ts";
import { Upstream } from "./upstream/upstream.ts";

/** The app's bindings and per-request variables. */
export interface AppTypes {
  Bindings: EdgeEnv;
  Variables: {
    /** Undefined if the settings are invalid. */
    config: EdgeConfig | undefined;
    grant: Grant | undefined;
  };
}

type EdgeContext = Context<AppTypes>;

type RouteHandler = Pick<Route, "handler" | "parameters" | "lasts"> & RouteInput;

/**
 * Wraps a route's handler. The upstream's socket, if any, is closed when the handler returns; a
 * streaming response closes it later by itself.
 */
function serve(
  { handler, parameters, lasts: mayLast, ...input }: RouteHandler,
  named: string | undefined,
  { functions }: AppOptions,
  waitUntil: Exchange["waitUntil"],
) {
  return async (context: EdgeContext): Promise<Response> => {
    const config = context.get("config") ?? configOf(context.env);
    const grant = context.get("grant");
    const request = context.req.raw;
    const { env } = context;
    checkConditions(request, input);
    const hasFields = input.inBody !== undefined && request.body !== null;
    const url = hasFields ? await urlWithBody(request, input.inBody ?? []) : request.url;
    await locateStore({ request, config, grant });
    const region = regionOf(request, config);
    if (region !== undefined) ownRegion(jurisdictionOf(config)).saw(region);
    const upstream = new Upstream(config, grant, {
      entry: ENTRY_POINTS.http,
      env,
      functions,
      region,
      arrival: arrivalOf(request, env),
      traceparent: request.headers.get("traceparent") ?? undefined,
    });
    const parameter = named === undefined ? undefined : parameterOf(context, named);
    let lasts = false;
    try {
      const exchange: Exchange = {
        request,
        config,
        env,
        upstream,
        grant,
        waitUntil,
        // Parsed lazily, because some routes forward any query.
        get params() {
          return new Params(url, parameters);
        },
      };
      const response = await handler(exchange, parameter);
      if (upstream.served !== undefined) addServedHeaders(response, upstream.served);
      if (request.method === "HEAD") {
        // Canceling the body stops whatever feeds it.
        await response.body?.cancel();
        return new Response(null, response);
      }
      lasts = mayLast === true && (response.ok || response.status === 101);
      return response;
    } finally {
      if (!lasts) upstream.close();
    }
  };
}

/**
 * Returns a path parameter. The key of `/kv/<key>` comes from the raw URL, because Hono would
 * decode it as text and lose bytes.
 */
function parameterOf(context: EdgeContext, name: string): string | undefined {
  if (name !== "key") return context.req.param(name);
  return /^[a-z]+:\/\/[^/]+\/kv\/([^?#]+)/.exec(routedUrl(context.req.raw))?.[1];
}

/** Options of `createApp`. */
export interface AppOptions {
  /** The app's functions. In front of Node members they run here; a serverless store runs its own. */
  readonly functions?: Functions | undefined;
  /**
   * The path at which another app mounts this one, such as "/store". Requests may arrive with or
   * without it. URLs in responses begin with it.
   */
  readonly basePath?: string | undefined;
  /**
   * Decides what each verified token allows, in place of its claim `quorate`.
   *
   * @example
   * ```ts
   * createApp({ permissions: ({ sub }) => ({ read: [`users/${sub}/`] }) });
   * ```
   */
  readonly permissions?: PermissionsHook | undefined;
  /**
   * Gets the request for `QUORATE_JWKS_URL` in place of `fetch`, for keys that this Worker publishes
   * itself, or one behind a service binding.
   */
  readonly fetchKeys?: ((request: Request) => Response | Promise<Response>) | undefined;
}

export function createApp(
  options: AppOptions = {},
  waitUntil?: TokenHooks["waitUntil"],
): Hono<AppTypes> {
  const hooks = { permissions: options.permissions, fetchKeys: options.fetchKeys, waitUntil };
  checkFunctions(options.functions);
  const app = routerBelow(parseBasePath(options.basePath));
  // A named store has the same routes, so its requests are dispatched again without their prefix.
  app.use(`${STORES_PATH}/*`, async ({ req, env }, next) => {
    const inner = withinStore(req.raw);
    return inner === undefined ? next() : app.fetch(inner, env);
  });
  for (const path of ["/v3/*", "/v3beta/*"]) {
    app.use(path, async (context, next) => {
      await next();
      if (isProblem(context.res)) context.res = await withEtcdError(context.res, context.req.raw);
    });
  }
  // Members authenticate with the peer secret and not as callers of the edge.
  app.get(PEER_PATH, (context) => serveMember(context.req.raw, context.env));
  app.get(CONSOLE_PATH, (context) => serveConsole(context.req.raw, configOf(context.env)));
  app.get("/", async ({ req, env }, next) =>
    leadsToConsole(req.raw, env) ? serveConsole(req.raw, configOf(env)) : next(),
  );
  app.use(async (context, next) => {
    const config = configOf(context.env);
    context.set("config", config);
    const origin = context.req.raw.headers.get("origin");
    if (origin === null || !isListed(origin, config)) {
      await authenticate(context, hooks);
      return next();
    }
    if (context.req.method === "OPTIONS") return preflightResponse(context.req.raw, origin);
    try {
      await authenticate(context, hooks);
      await next();
    } catch (error) {
      // The error is handled here so that it gets CORS headers, and pages can read it.
      context.res = await refusal(error, context);
    }
    if (context.res.status === 101) return undefined;
    for (const [name, value] of Object.entries(corsHeaders(origin))) context.header(name, value);
    return undefined;
  });
  for (const route of ROUTES) {
    const named = /\{(\w+)\}/.exec(route.path)?.[1];
    const path = route.path.replace("{key}", "*").replace(/\{(\w+)\}/, ":$1");
    app.on(route.method.toUpperCase(), path, serve(route, named, options, waitUntil));
  }
  for (const route of PASSED_ON) {
    app.all(route.path, serve({ ...route, parameters: [] }, undefined, options, waitUntil));
  }
  app.get("/openapi.json", (context) => context.json(openApi()));
  app.notFound((context) => {
    const { method, path } = context.req;
    const text = `${method} ${path} is not a route of the edge`;
    const allow = methodsAt(path);
    if (allow !== "" && method === "OPTIONS") {
      return new Response(null, { status: 204, headers: { allow } });
    }
    if (allow !== "")
      return problemResponse(new HttpError(405, `${text}: try ${allow}`, { allow }));
    const routes = "GET /kv?key=, POST /txn, GET /watch, /openapi.json, and /console in a browser";
    return problemResponse(new HttpError(404, `${text}: see ${routes}`));
  });
  app.onError(refusal);
  return app;
}

/** Returns an app without routes, which ignores the base path and a trailing slash. */
function routerBelow(basePath: string): Hono<AppTypes> {
  // Below a base path such as "/kv", a path that a mounting app has stripped looks the same.
  const mayStrip = basePath !== "" && !beginsRoute(basePath);
  const stripped = (request: Request): string | undefined =>
    mayStrip && requestedStore(request) === undefined
      ? withoutBasePath(request.url, basePath)
      : undefined;
  const app = new Hono<AppTypes>({
    // Keys keep their trailing slash, since they come from the URL.
    getPath(request): string {
      setRoutedUrl(request, stripped(request));
      // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- Hono reads only the URL
      return getPathNoStrict({ url: routedUrl(request) } as Request);
    },
  });
  if (basePath === "") return app;
  app.use(async ({ req: { raw }, env }, next) => {
    setBasePath(raw, basePath);
    // An app that has taken these routes over, by `route`, matches them without this `getPath`.
    const isUnstripped = routedUrl(raw) === raw.url && stripped(raw) !== undefined;
    return isUnstripped ? app.fetch(raw, env) : next();
  });
  return app;
}

function beginsRoute(basePath: string): boolean {
  const paths = [...ROUTES, ...PASSED_ON].map(({ path }) => path);
  const first = basePath.split("/")[1];
  return [...paths, CONSOLE_PATH, PEER_PATH].some((path) => path.split("/")[1] === first);
}

async function authenticate(context: EdgeContext, hooks: TokenHooks): Promise<void> {
  const config = storeConfig(context.env, requestedStore(context.req.raw), { hooks });
  context.set("config", config);
  const grant = ETCD_ROUTES.test(context.req.path)
    ? await gatewayGrantOf(context.req.raw, config, () => checkRate(context, undefined, config))
    : await grantOf(context.req.raw, config);
  await checkRate(context, grant, config);
  context.set("grant", grant);
}

async function refusal(thrown: unknown, context: EdgeContext): Promise<Response> {
  const error = visibleError(thrown, context.get("config")?.listed, context.get("grant"));
  // Any other error is a bug in the edge, so it is logged for the operator.
  const known = error instanceof RpcError || error instanceof HttpError;
  if (!known) console.error(errorJson("error", "a request failed unexpectedly", error));
  const request = context.req.raw;
  await paceError(error, request);
  if (isKvConnectPath(context.req.path)) return kvConnectError(error, { mayHaveWritten: false });
  if (/^\/link\/?$/.test(context.req.path)) {
    return refusedLink(request, error) ?? problemResponse(error);
  }
  if (!/^\/watch\/?$/.test(context.req.path)) return problemResponse(error);
  const config = context.get("config");
  const events = refusedEvents(request, error, Math.random());
  // An allowed page gets the error over a socket, where it can read it.
  const isPage = config !== undefined && isPageAllowed(request, config);
  const socket = isPage ? refusedWatch(request, error) : undefined;
  return events ?? socket ?? problemResponse(error);
}

/** The value of `Allow` for a path. It is empty if no route has that path. */
function methodsAt(path: string): string {
  const routes = ROUTES.filter(({ path: template }) => {
    const pattern = template.replace("{key}", ".*").replace(/\{\w+\}/, "[^/]+");
    return new RegExp(`^${pattern}$`, "s").test(path);
  });
  const methods = new Set(routes.map(({ method }) => method.toUpperCase()));
  if (methods.has("GET")) methods.add("HEAD");
  return [...methods].join(", ");
}

/** Counts the request. A batch whose hello presents the token is counted once its caller is known. */
async function checkRate(
  { env, req }: EdgeContext,
  grant: Grant | undefined,
  config: EdgeConfig,
): Promise<void> {
  if (config.limits.requests === undefined && env.RATE_LIMITER === undefined) return;
  if (grant === undefined && req.method === "POST" && !ETCD_ROUTES.test(req.path)) return;
  const meter = new CallerMeter(config, grant, arrivalOf(req.raw, env));
  if (req.path === "/link/watch") meter.upkeep("watch");
  else await meter.request();
}
