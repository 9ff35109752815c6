/**
 * The route table of the HTTP API. The app serves it, and `openapi.ts` builds the API's description
 * from it.
 */
import { DENO_KV_PATH, serveKvConnect } from "./api/deno-kv/kv-connect.ts";
import type { Exchange } from "./api/exchange.ts";
import { callFunction } from "./api/functions/function-route.ts";
import { proxyGateway } from "./api/gateway/gateway.ts";
import { upgradeGateway } from "./api/gateway/gateway-socket.ts";
import { serveSignIn, signsInAtEdge } from "./api/gateway/sign-in.ts";
import { etcdHealth, health } from "./api/operate/health-route.ts";
import { deleteKeys, getKeys, incrementKey, putKey } from "./api/kv/kv-routes.ts";
import { grantLease, keepLease, revokeLease, showLease } from "./api/leases/lease-routes.ts";
import { PAGE_KEYS_MAX } from "./api/kv/listing.ts";
import { PAGE_MAX } from "./api/stores/store-manager.ts";
import type { RouteInput } from "./http/route-input.ts";
import { KEY_HEADERS, PUT_HEADERS, schemaOf } from "./json-schemas.ts";
import type { HeaderName } from "./json-schemas.ts";
import { proxyLink } from "./api/link/link-proxy.ts";
import { watchOverEvents } from "./api/link/link-watch.ts";
import { IDEMPOTENCY_KEY } from "./http/idempotency-key.ts";
import { integerFrom } from "./http/params.ts";
import type { Parameter, ParameterName } from "./http/params.ts";
import { CLUSTER_NAME } from "./settings/variables.ts";
import { wantsSocket } from "./http/upgrade.ts";
import { PROGRESS_PATH } from "../shared/peer/progress.ts";
import { RESTORE_PATH } from "../shared/peer/backup/restore-protocol.ts";
import { APP_METRICS_PATH, serveAppMetrics } from "./api/operate/app-metrics-route.ts";
import { serveRestore } from "./api/operate/restore-route.ts";
import { memberRoute, serveVersion } from "./api/gateway/member-routes.ts";
import { commitTxn } from "./api/kv/json-txn.ts";
import { VOTERS_PATH } from "../shared/api/voters.ts";
import { eraseVoters, listVoters, setVoters } from "./api/voters/voter-routes.ts";
import { createStore, deleteStore, listStores, showStore } from "./api/stores/store-routes.ts";
import { offerWatch, watchKeys } from "./api/watch/watch-routes.ts";

export type Handler = (
  exchange: Exchange,
  parameter: string | undefined,
) => Promise<Response> | Response;

export interface RouteResponse {
  readonly description: string;
  /** The body's content type and schema. A generated client can handle only one. */
  readonly type?: string;
  readonly schema?: object;
  /** The default is the headers of every response from the cluster. */
  readonly headers?: object;
}

export interface Route extends RouteInput {
  /** The operation's id and tag name a generated client's method and module, so they never change. */
  readonly id: string;
  readonly tag: "kv" | "functions" | "leases" | "watches" | "health" | "stores" | "voters";
  readonly method: "get" | "put" | "post" | "delete";
  /** A path parameter is written in braces. `{key}` matches the rest of the path. */
  readonly path: string;
  readonly summary: string;
  readonly description?: string;
  readonly parameters: readonly ParameterName[];
  /** Request headers that affect the route. */
  readonly headers?: readonly HeaderName[];
  /** What the route accepts and the document omits: it adds nothing here, or changes the response's type. */
  readonly omitted?: readonly (ParameterName | HeaderName | "encoding" | "timeout")[];
  /** How parameters differ here from their general description. */
  readonly overrides?: Partial<Record<ParameterName, Partial<Parameter> & { required?: true }>>;
  readonly body?: {
    readonly type: string;
    readonly description: string;
    readonly schema: object;
    readonly example?: object;
  };
  readonly responses: Readonly<Record<number, RouteResponse>>;
  /** Error statuses besides those that every route may return. */
  readonly problems: readonly number[];
  readonly handler: Handler;
  /** The response keeps streaming after the handler has returned. */
  readonly lasts?: boolean;
}

const JSON_TYPE = "application/json";
const BYTES = "application/octet-stream";
const BYTES_SCHEMA = { type: "string", format: "binary" };
const WRITTEN = schemaOf("Written");

const RANGE = ["key", "prefix", "from", "to", "all"] as const;
const LEVELS = ["consistency", "session", "maxAge", "serializable"] as const;
const WATCHED = [...RANGE, "revision", "previous", "only", "lastEventId"] as const;
const CONDITIONS = ["if-match", "if-none-match"] as const;
const COMMON = ["encoding", "timeout"] as const;
const KEY_REQUIRED = { key: { required: true } } as const;
const WATCH_START = {
  revision: { description: "Watches from this revision.", schema: integerFrom(1) },
};
const ONE_SELECTOR = "Give exactly one of `key`, `prefix`, `from` and `all`.";

const READ_KEYS = {
  tag: "kv",
  method: "get",
  parameters: [
    ...RANGE,
    ...(["limit", "cursor", "format", "revision", "keysOnly", "countOnly", "order"] as const),
    ...LEVELS,
  ],
  headers: [...CONDITIONS, "x-quorate-session"],
  handler: getKeys,
  lasts: true,
} satisfies Partial<Route>;

const PUT_KEY = {
  tag: "kv",
  method: "put",
  summary: "Puts a value, optionally conditional on the key's ETag",
  parameters: ["key", "lease", "ttl"],
  headers: [...CONDITIONS, IDEMPOTENCY_KEY],
  body: { type: BYTES, description: "The value.", schema: BYTES_SCHEMA },
  responses: {
    200: {
      description: "The value was written.",
      type: JSON_TYPE,
      schema: WRITTEN,
      headers: PUT_HEADERS,
    },
    201: {
      description: "The key was created (If-None-Match: *).",
      type: JSON_TYPE,
      schema: WRITTEN,
      headers: PUT_HEADERS,
    },
  },
  problems: [412, 415, 507],
  handler: putKey,
} satisfies Partial<Route>;

const DELETE_KEYS = {
  tag: "kv",
  method: "delete",
  parameters: [...RANGE, "previous"],
  inBody: ["to", "previous"],
  headers: [...CONDITIONS, IDEMPOTENCY_KEY],
  responses: {
    200: {
      description: "The number of deleted keys, and with previous=true their entries.",
      type: JSON_TYPE,
      schema: schemaOf("Deleted"),
    },
  },
  problems: [412],
  handler: deleteKeys,
} satisfies Partial<Route>;

const KEY_ROUTES: readonly Route[] = [
  {
    ...READ_KEYS,
    id: "listKeys",
    path: "/kv",
    summary: "Lists a range",
    description:
      "Give exactly one of `prefix`, `from` and `all`. Two other forms of this route have other response types. With `key=` it is getKey. With `format=ndjson` it streams one entry per line, and ends with { complete, count }, plus `more` and `cursor` if the limit was reached.",
    omitted: ["key", "format", ...CONDITIONS],
    overrides: { limit: { schema: integerFrom(0, PAGE_KEYS_MAX) } },
    responses: {
      200: { description: "A page of keys.", type: JSON_TYPE, schema: schemaOf("Page") },
    },
    problems: [410],
  },
  { ...PUT_KEY, id: "putKeyByQuery", path: "/kv", overrides: KEY_REQUIRED },
  {
    ...DELETE_KEYS,
    id: "deleteKeys",
    path: "/kv",
    summary: "Deletes a range, or one key, optionally conditional on its ETag",
    description: ONE_SELECTOR,
  },
  {
    ...READ_KEYS,
    id: "getKey",
    path: "/kv/{key}",
    summary: "Reads one key's value, as `GET /kv?key=` does",
    omitted: [...RANGE, "limit", "cursor", "format", "keysOnly", "countOnly", "order"],
    responses: {
      200: { description: "The value.", type: BYTES, schema: BYTES_SCHEMA, headers: KEY_HEADERS },
      304: { description: "The key's ETag matches If-None-Match.", headers: KEY_HEADERS },
    },
    problems: [410, 412],
  },
  { ...PUT_KEY, id: "putKey", path: "/kv/{key}", omitted: ["key"] },
  {
    ...DELETE_KEYS,
    id: "deleteKey",
    path: "/kv/{key}",
    summary: "Deletes one key, optionally conditional on its ETag",
    omitted: RANGE,
  },
];

const LEASE = schemaOf("Lease");
const HEALTH = schemaOf("Health");

/**
 * Routes that the OpenAPI document leaves out: the link (`shared/wire/link.ts`), etcd's gateway,
 * and those for operators.
 */
export const PASSED_ON: readonly Pick<Route, "path" | "summary" | "handler" | "lasts">[] = [
  {
    path: "/link",
    summary: "The TypeScript client's protocol, over a WebSocket or by POST",
    handler: proxyLink,
  },
  {
    path: "/link/watch",
    summary: "A watch of the TypeScript client, where there are no WebSockets",
    handler: watchOverEvents,
    lasts: true,
  },
  {
    path: `${DENO_KV_PATH}/*`,
    summary: "Deno KV's protocol, KV Connect",
    handler: serveKvConnect,
    lasts: true,
  },
  {
    ...memberRoute(PROGRESS_PATH, "admin"),
    summary: "How far each member lags behind the leader. It needs an administrator's token",
  },
  {
    ...memberRoute("/metrics", "admin"),
    summary: "A member's metrics, in Prometheus' format. It needs an administrator's token",
  },
  {
    path: APP_METRICS_PATH,
    summary:
      "The health of the app's queues and records, in Prometheus' format. It needs an administrator's token",
    handler: serveAppMetrics,
  },
  {
    path: "/version",
    summary: "A member's versions. Without a token, only those of etcd's API",
    handler: serveVersion,
  },
  {
    path: "/health",
    summary:
      "etcd's health check. It needs a token for a named store, or if QUORATE_ANONYMOUS is off",
    handler: etcdHealth,
  },
  {
    path: RESTORE_PATH,
    summary: "The upload of `quorate snapshot restore --edge` into an empty serverless store",
    handler: serveRestore,
  },
  {
    path: "/v3/*",
    summary: "etcd's JSON gateway, over HTTP or a WebSocket",
    handler: serveGateway,
  },
  { path: "/v3beta/*", summary: "The gateway's older path", handler: serveGateway },
];

function serveGateway(exchange: Exchange): Promise<Response> {
  if (signsInAtEdge(exchange)) return serveSignIn(exchange);
  return wantsSocket(exchange.request) ? upgradeGateway(exchange) : proxyGateway(exchange);
}

/** A response of the edge itself, which lacks the cluster's headers. */
const jsonResponse = (description: string, schema: object): RouteResponse => ({
  description,
  type: JSON_TYPE,
  schema,
  headers: {},
});
const STORE = schemaOf("Store");
const DELETION = schemaOf("StoreDeletion");
const STORE_PAGE = schemaOf("StorePage");

const STORE_ROUTES: readonly Route[] = [
  {
    id: "listStores",
    tag: "stores",
    method: "get",
    path: "/stores",
    summary: "Lists the named stores. Each has all the other routes below /stores/{name}",
    parameters: ["prefix", "limit", "cursor", "usage"],
    omitted: COMMON,
    overrides: {
      prefix: { description: "Lists only the stores whose names have this prefix." },
      limit: {
        description: `The page's size: at most ${PAGE_MAX.withUsage}, unless usage is false.`,
        schema: integerFrom(1, PAGE_MAX.withoutUsage),
      },
    },
    responses: { 200: jsonResponse("A page of the stores that the caller may use.", STORE_PAGE) },
    problems: [],
    handler: listStores,
  },
  {
    id: "getStore",
    tag: "stores",
    method: "get",
    path: "/stores/{name}",
    summary: "Describes a named store",
    parameters: [],
    omitted: COMMON,
    responses: { 200: jsonResponse("The store.", STORE) },
    problems: [],
    handler: showStore,
  },
  {
    id: "createStore",
    tag: "stores",
    method: "put",
    path: "/stores/{name}",
    summary: "Creates or forks a named store, or changes its quota",
    parameters: [],
    omitted: COMMON,
    body: {
      type: JSON_TYPE,
      description: "The options. The defaults are the Worker's settings.",
      schema: schemaOf("StoreOptions"),
      example: { voters: 3, jurisdiction: "eu" },
    },
    responses: {
      200: jsonResponse("The store exists already.", STORE),
      201: jsonResponse("The store was created.", STORE),
      202: jsonResponse("The creation continues. GET shows its progress.", STORE),
    },
    problems: [409],
    handler: createStore,
  },
  {
    id: "deleteStore",
    tag: "stores",
    method: "delete",
    path: "/stores/{name}",
    summary: "Deletes a named store with all its data",
    parameters: [],
    omitted: COMMON,
    responses: {
      200: jsonResponse("The data are erased.", DELETION),
      202: jsonResponse("The erasure continues.", DELETION),
    },
    problems: [],
    handler: deleteStore,
  },
];

const VOTER_ROUTES: readonly Route[] = [
  {
    id: "listVoters",
    tag: "voters",
    method: "get",
    path: VOTERS_PATH,
    summary: "Lists a serverless store's voters. It needs an administrator's token",
    parameters: [],
    omitted: COMMON,
    responses: { 200: jsonResponse("The voters and their problems.", schemaOf("Voters")) },
    problems: [],
    handler: listVoters,
  },
  {
    id: "setVoters",
    tag: "voters",
    method: "put",
    path: VOTERS_PATH,
    summary: "Replaces voters or changes their count. It needs the edge's secret",
    parameters: [],
    omitted: COMMON,
    body: {
      type: JSON_TYPE,
      description: "The goal.",
      schema: schemaOf("VotersGoal"),
      example: { count: 3, replace: ["quorate/1"] },
    },
    responses: {
      200: jsonResponse("The goal is reached.", schemaOf("VotersProgress")),
      202: jsonResponse("Repeat the request to continue.", schemaOf("VotersProgress")),
    },
    problems: [409],
    handler: setVoters,
  },
  {
    id: "eraseVoters",
    tag: "voters",
    method: "delete",
    path: VOTERS_PATH,
    summary: "Erases a serverless store that is no longer in use. It needs the edge's secret",
    parameters: ["cluster"],
    omitted: COMMON,
    overrides: {
      cluster: { required: true, schema: { type: "string", pattern: CLUSTER_NAME.source } },
    },
    responses: {
      200: jsonResponse("The names of the erased voters.", schemaOf("ErasedVoters")),
    },
    problems: [409],
    handler: eraseVoters,
  },
];

export const ROUTES: readonly Route[] = [
  ...KEY_ROUTES,
  {
    id: "increment",
    tag: "kv",
    method: "post",
    path: "/increment",
    summary: "Adds to the integer in a key; a missing key counts as 0",
    parameters: ["key", "by", "ttl"],
    inBody: ["key", "by", "ttl"],
    headers: [...CONDITIONS, IDEMPOTENCY_KEY],
    overrides: KEY_REQUIRED,
    responses: {
      200: {
        description: "The key's new value, as a decimal string.",
        type: JSON_TYPE,
        schema: schemaOf("Sum"),
      },
    },
    problems: [412, 507],
    handler: incrementKey,
  },
  {
    id: "transact",
    tag: "kv",
    method: "post",
    path: "/txn",
    summary: "Runs a transaction: if, do, else",
    parameters: [],
    headers: [IDEMPOTENCY_KEY],
    body: {
      type: JSON_TYPE,
      description: "The conditions, and the operations for either outcome.",
      schema: schemaOf("Transaction"),
      example: {
        if: [{ key: "color", target: "value", value: "blue" }],
        do: [{ put: { key: "color", value: "green" } }, { delete: { prefix: "old/" } }],
        else: [{ get: { key: "color" } }],
      },
    },
    responses: {
      200: {
        description: "Which branch ran, and its results.",
        type: JSON_TYPE,
        schema: schemaOf("Outcome"),
      },
    },
    problems: [410, 507],
    handler: commitTxn,
  },
  {
    id: "callFunction",
    tag: "functions",
    method: "post",
    path: "/functions/{name}",
    summary: "Calls one of the app's functions",
    parameters: [],
    headers: [IDEMPOTENCY_KEY],
    omitted: ["encoding"],
    body: {
      type: JSON_TYPE,
      description: "The function's arguments.",
      schema: { type: "array", items: {} },
      example: ["ada", "grace", 10],
    },
    responses: {
      200: {
        description: "The function has committed. `result` is absent if it returned nothing.",
        type: JSON_TYPE,
        schema: schemaOf("FunctionResult"),
      },
    },
    problems: [422, 501, 507],
    handler: callFunction,
  },
  {
    id: "grantLease",
    tag: "leases",
    method: "post",
    path: "/lease",
    summary: "Grants a lease",
    parameters: [],
    headers: [IDEMPOTENCY_KEY],
    omitted: ["encoding"],
    body: {
      type: JSON_TYPE,
      description: "The TTL in seconds, and optionally the id that the lease should have.",
      schema: schemaOf("LeaseOptions"),
      example: { ttl: 30 },
    },
    responses: { 201: { description: "The lease.", type: JSON_TYPE, schema: LEASE } },
    problems: [409, 507],
    handler: grantLease,
  },
  {
    id: "getLease",
    tag: "leases",
    method: "get",
    path: "/lease/{id}",
    summary: "Reads a lease's remaining TTL",
    parameters: ["keys"],
    responses: { 200: { description: "The lease.", type: JSON_TYPE, schema: LEASE } },
    problems: [],
    handler: showLease,
  },
  {
    id: "revokeLease",
    tag: "leases",
    method: "delete",
    path: "/lease/{id}",
    summary: "Revokes a lease and deletes its keys",
    parameters: [],
    headers: [IDEMPOTENCY_KEY],
    omitted: ["encoding"],
    responses: {
      200: { description: "The lease was revoked.", type: JSON_TYPE, schema: WRITTEN },
    },
    problems: [],
    handler: revokeLease,
  },
  {
    id: "renewLease",
    tag: "leases",
    method: "post",
    path: "/lease/{id}/keepalive",
    summary: "Renews a lease; count its TTL from when this request was sent",
    parameters: [],
    omitted: ["encoding"],
    responses: { 200: { description: "The lease.", type: JSON_TYPE, schema: LEASE } },
    problems: [],
    handler: keepLease,
  },
  {
    id: "watch",
    tag: "watches",
    method: "get",
    path: "/watch",
    summary: "Watches for changes, as server-sent events or over a WebSocket",
    parameters: [...WATCHED, "ticket"],
    headers: ["last-event-id", "upgrade"],
    description: ONE_SELECTOR,
    omitted: ["lastEventId", "upgrade"],
    overrides: WATCH_START,
    responses: {
      101: {
        description:
          "WebSocket messages { event, id, data }, with the same events as for 200. The reader must acknowledge each `sync` by sending its id as text, or it counts as slow. `keepalive` needs no reply.",
        headers: {},
      },
      200: {
        description:
          "Events, each with JSON as its data. `ready` { revision }: nothing is missed from here on. `put`: the key's Entry. `delete` { revision, key, modRevision }. `compacted` { compactRevision }: changes were missed, so read the keys again. `error`: a Problem, after which the stream ends. A caller that accepts only text/event-stream also gets transient errors, such as an election, as an error event and not as a status.",
        type: "text/event-stream",
        schema: { type: "string" },
        headers: {},
      },
    },
    problems: [501],
    handler: watchKeys,
    lasts: true,
  },
  {
    id: "signWatch",
    tag: "watches",
    method: "post",
    path: "/watch",
    summary: "Issues a signed watch URL for an EventSource, which can't send a token",
    parameters: WATCHED,
    headers: ["last-event-id"],
    description: ONE_SELECTOR,
    omitted: ["lastEventId"],
    overrides: WATCH_START,
    responses: {
      201: {
        description: "The URL, relative to this host. It must be opened within a minute.",
        type: JSON_TYPE,
        schema: schemaOf("WatchUrl"),
        headers: {},
      },
    },
    problems: [],
    handler: offerWatch,
  },
  {
    id: "getHealth",
    tag: "health",
    method: "get",
    path: "/healthz",
    summary: "Whether the store accepts reads and writes",
    parameters: ["probe"],
    omitted: COMMON,
    responses: {
      200: { description: "Healthy.", type: JSON_TYPE, schema: HEALTH },
      503: {
        description: "No quorum, or an alarm such as a full store.",
        type: JSON_TYPE,
        schema: HEALTH,
      },
    },
    problems: [],
    handler: health,
  },
  ...STORE_ROUTES,
  ...VOTER_ROUTES,
];
