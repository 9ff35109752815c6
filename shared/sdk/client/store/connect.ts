/** `connect`, which builds a `Store` and its transport from options. */
import { isWorkerd } from "../../../base/is-workerd.ts";
import { Store } from "./store.ts";
import { storeNameFault, storePath } from "../../../api/stores.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { baseUrls, endpointsAt } from "../../../transport/endpoints.ts";
import { FETCHER_URL, fetcherPlatform } from "../../../transport/fetcher.ts";
import type { Fetcher } from "../../../transport/fetcher.ts";
import { HttpFallback } from "../../../transport/http-fallback.ts";
import { checkOptions, invalid, nameFrom, refuse } from "../../../api/arguments.ts";
import { KeySpace } from "../data/keys.ts";
import type { Key } from "../data/keys.ts";
import { defaultPlatform } from "../../../transport/platform.ts";
import type { ClientPlatform } from "../../../transport/platform.ts";
import { parsePastedId } from "../../../base/pasted-id.ts";
import { ringMemoryOf } from "./client-memory.ts";
import { sharingOf } from "./sharing.ts";
import { RemoteCore } from "./core.ts";
import type { ClientCore } from "./core.ts";
import type { Credentials } from "../../../transport/token.ts";
import { warnBeforeUnload } from "./unload-warning.ts";
import { text } from "../data/values.ts";

/** Options of `connect`. Set exactly one of `endpoints`, `edge` and `fetcher`. */
export interface ConnectOptions extends Credentials {
  /**
   * Base URLs of the members, as an array or a comma-separated string. Calls fail over between
   * them.
   */
  readonly endpoints?: string | readonly string[] | undefined;
  /**
   * The ID of the cluster that `endpoints` must belong to: a `connection.clusterId`, or the `cluster_id` that
   * `quorate member list --hex -w json` prints. The client then uses no member of another cluster.
   */
  readonly clusterId?: bigint | string | undefined;
  /** The base URL of an edge Worker. In a web page it may be a path, such as "/store". */
  readonly edge?: string | undefined;
  /** A service binding to the edge: `connect({ fetcher: env.STORE })`. */
  readonly fetcher?: Fetcher | undefined;
  /**
   * Whether calls with equal tokens may share POSTs and cached results, also between clients. By default they
   * do, unless they go through your own `fetcher` or `platform.fetch`, which might add a visitor's credentials.
   * Set it to true if yours changes neither the user nor the store. A service binding needs no option.
   */
  readonly share?: boolean | undefined;
  /** A named store of the edge, in place of its default store. */
  readonly store?: string | undefined;
  /**
   * A prefix that is added to every key that is sent, and removed from every key that is returned.
   */
  readonly namespace?: Key | undefined;
  /** The default timeout of a call, retries included; 10 000 by default. */
  readonly timeoutMilliseconds?: number | undefined;
  /**
   * The least time that a slow WebSocket handshake gets before the client opens another socket to the same address,
   * between 2000 and 60 000. You don't need it, because the client backs off from a busy server by itself.
   */
  readonly redialMilliseconds?: number | undefined;
  /** Closes the client when it aborts. */
  readonly signal?: AbortSignal | undefined;
  /** The default W3C `traceparent` of calls and watches, for a client that serves one request. */
  readonly traceparent?: string | undefined;
  /**
   * "socket" uses one WebSocket for everything. "post" uses HTTP requests for calls, and a
   * WebSocket per watch. It is the default in Workers, where a socket cannot outlive its request.
   *
   * If an edge serves no WebSockets, the client uses POST and server-sent events, unless "socket" is
   * set explicitly.
   */
  readonly transport?: "socket" | "post" | undefined;
  /**
   * Applies writes, function calls and transactions such as `update` in the order in which they were
   * made, without `await` and on any transport. Live views then change together, and a write resolves
   * once they show it. It is the default in a web page. A server's functions would run one at a time.
   */
  readonly ordered?: boolean | undefined;
  /** Whether a web page asks its user before it closes with pending calls; true by default. */
  readonly warnBeforeUnload?: boolean | undefined;
  /** Another client's `sessionToken`. Session reads then see at least what that client has seen. */
  readonly sessionToken?: string | undefined;
  /**
   * @deprecated It has no effect, since one would weaken the reads of programs that set it. Pass
   * `consistency` to each read.
   */
  readonly consistency?: unknown;
  /** Overrides parts of the runtime: WebSocket, fetch, clock, randomness. */
  readonly platform?: Partial<ClientPlatform> | undefined;
}

const OPTIONS = [
  "endpoints",
  "edge",
  "fetcher",
  "store",
  "token",
  "user",
  "password",
  "namespace",
  "transport",
  "redialMilliseconds",
  "ordered",
  "warnBeforeUnload",
  "sessionToken",
  "platform",
  "clusterId",
  "share",
] as const;

/**
 * Creates a client. It opens no connection; the first call does.
 *
 * @example
 * ```ts
 * const store = connect({ endpoints: ["http://127.0.0.1:2379"] });
 * await store.put("greeting", "hello");
 * console.log((await store.get("greeting"))?.value); // "hello"
 * store.close();
 * ```
 * @throws {RpcError} `invalidArgument` for an unknown option or a malformed URL.
 */
export function connect(options: ConnectOptions): Store<string> {
  return connectOn({}, options);
}

/** `connect` for an entry point that replaces parts of the runtime. Unlike an app's parts, they hide no user. */
export function connectOn(
  runtime: Partial<ClientPlatform>,
  options: ConnectOptions,
): Store<string> {
  checkOptions(options, OPTIONS);
  const { endpoints, edge, fetcher, store } = options;
  const given = [endpoints, edge, fetcher].filter((each) => each !== undefined);
  if (given.length !== 1) throw invalid("set exactly one of endpoints, edge and fetcher");
  if (endpoints && store !== undefined) throw invalid("store needs edge or fetcher");
  const ordered = options.ordered ?? "document" in globalThis;
  if (typeof ordered !== "boolean") refuse("ordered", "true or false", ordered);
  const { warnBeforeUnload: warns = true } = options;
  if (typeof warns !== "boolean") refuse("warnBeforeUnload", "true or false", warns);
  if (typeof (options.share ?? true) !== "boolean") refuse("share", "true or false", options.share);
  const redialMilliseconds = options.redialMilliseconds ?? 0;
  if (!Number.isFinite(redialMilliseconds) || redialMilliseconds < 0)
    refuse("redialMilliseconds", "a finite number that isn't negative", redialMilliseconds);
  const binding = fetcher && fetcherPlatform(fetcher);
  const usual = isWorkerd() ? "post" : "socket";
  const located = edgeOf(edge);
  const platform = {
    ...defaultPlatform(),
    ...runtime,
    ...binding,
    ...located.platform,
    ...options.platform,
  };
  const transport = nameFrom(options.transport ?? usual, ["socket", "post"], "transport");
  const urls = baseUrls(endpoints ?? storeUrl(located.url ?? FETCHER_URL, store));
  const sharing = sharingOf(options, transport);
  const memory = ringMemoryOf(sharing, platform, urls, clusterIdOf(options));
  const core = new RemoteCore(options, {
    sharing,
    endpoints: endpointsAt(urls, platform, memory),
    platform,
    transport,
    ordered,
    redialMilliseconds,
    fallback: options.transport === "socket" ? undefined : new HttpFallback({ isEdge: !!edge }),
    timeoutMilliseconds: options.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds,
  });
  // The store's name may also be part of the edge's URL.
  const [, named] = /\/stores\/([^/]+)$/.exec(urls[0] as string) ?? [];
  if (!endpoints) core.endpoints.storeName = named;
  if (warns && "document" in globalThis) warnBeforeUnload(core.endpoints);
  return rootStore(core, options);
}

function clusterIdOf({ clusterId, endpoints }: ConnectOptions): bigint | undefined {
  if (clusterId === undefined) return undefined;
  // An edge chooses the member, so only the edge can keep a call from a stray one.
  if (!endpoints) throw invalid("clusterId needs endpoints: at an edge, set QUORATE_CLUSTER_ID");
  const id = typeof clusterId === "string" ? parsePastedId(clusterId) : clusterId;
  if (typeof id === "bigint" && id > 0n && id < 2n ** 64n) return id;
  return refuse("clusterId", 'the cluster_id in "quorate member list --hex -w json"', clusterId);
}

/**
 * Resolves a path such as "/store" against the page's origin. A server that renders the page runs
 * the same `connect`, so without a page only the calls fail.
 */
function edgeOf(edge: string | undefined): { url?: string; platform?: Partial<ClientPlatform> } {
  if (edge === undefined) return {};
  if (!/^\/(?!\/)/.test(edge)) return { url: edge };
  const { origin } = (globalThis as { location?: { origin?: string } }).location ?? {};
  if (origin?.startsWith("http")) return { url: origin + edge };
  const fail = (): never => {
    throw invalid(`edge "${edge}" is a path, which needs a web page: pass a whole URL here`);
  };
  return { url: FETCHER_URL + edge, platform: { openSocket: fail, fetch: fail } };
}

function storeUrl(edges: string, store: string | undefined): string {
  if (store === undefined) return edges;
  const fault = storeNameFault(store);
  if (fault) throw invalid(fault);
  return edges
    .split(",")
    .map((url) => url.replace(/[/\s]+$/, "") + storePath(store))
    .join();
}

/** Returns a new client's first view, with the options that don't depend on the transport. */
export function rootStore(
  core: ClientCore,
  options: Pick<ConnectOptions, "namespace" | "sessionToken" | "signal" | "traceparent">,
): Store<string> {
  const { namespace, sessionToken, signal, traceparent } = options;
  if (sessionToken !== undefined) core.session.join(sessionToken);
  const view = { space: new KeySpace().within(namespace ?? ""), codec: text };
  const store = new Store(core, view, { traceparent });
  const close = (): void => store.close();
  core.onClose = () => signal?.removeEventListener("abort", close);
  if (signal?.aborted) close();
  else signal?.addEventListener("abort", close);
  return store;
}
