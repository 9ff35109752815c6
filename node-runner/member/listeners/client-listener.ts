/**
 * The client listeners. Each client URL serves gRPC, the JSON gateway, the link, health and
 * metrics. With --listen-client-http-urls, HTTP moves to those URLs. --listen-metrics-urls serve
 * only metrics and health.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import type { Registry } from "prom-client";
import { METERED_METHODS } from "../../../shared/peer/activity/metered-services.ts";
import type { ProtoServices } from "../../../shared/peer/proto/methods.ts";
import type { Services } from "../../../shared/peer/services.ts";
import type { RaftStatus } from "../../../shared/raft/types.ts";
import { secretsOf } from "../../network/same-secret.ts";
import { SecretGate } from "../auth/secret-gate.ts";
import type { Config } from "../../config/config.ts";
import { urlOf, type ListenAddress } from "../../network/url.ts";
import { withOwnCluster } from "../http/own-cluster.ts";
import { createGrpcHandler } from "./grpc-handler.ts";
import { withCleanPaths } from "../http/clean-path.ts";
import { withCors, withListedOrigins } from "../http/cors.ts";
import { serveFetch } from "../http/fetch-adapter.ts";
import { createGateway } from "../http/gateway.ts";
import { isGatewayTarget, isUnaryTarget } from "../../../shared/peer/gateway/gateway.ts";
import { GatewaySockets } from "../http/gateway-websocket.ts";
import { isConsoleRequest, serveConsole } from "../http/console.ts";
import { createMemberChange, isMemberChangeTarget } from "../http/member-change.ts";
import { memberHealth, type HealthObserver } from "../http/health.ts";
import { hostRefusal, withHostNames, WRONG_HOST } from "../http/host-names.ts";
import { createProfiler, isProfilerTarget } from "../http/profiler.ts";
import { clientRoutes, metricsRoutes } from "../http/routes.ts";
import { refuseUpgrade } from "../../network/http2/upgrade.ts";
import type { HttpHandler, HttpRequest } from "../../network/http2/http-handler.ts";
import { isLinkTarget, LinkListener } from "./link-listener.ts";
import type { Logger } from "../../system/logging/logger.ts";
import { createHealthMetrics } from "../http/health-metrics.ts";
import { allListeners, openPort } from "./port.ts";
import type { BoundPorts, GrpcHandler, Listener } from "./port.ts";
import type { TlsIdentity } from "../../network/tls/tls-identity.ts";

/**
 * Listening sockets for clients, across all ports; they count towards `LIMITS.ownFilesMax`. The last
 * of 500 simultaneous clients waits as long as with etcd; with 16 sockets, twice as long.
 */
const LISTENING_SOCKETS = 64;

export interface ClientListenerOptions {
  readonly config: Config;
  readonly logger: Logger;
  readonly metrics: Registry;
  readonly identity: { readonly clusterId: bigint; readonly memberId: bigint };
  readonly services: Services;
  readonly raft: () => RaftStatus;
  /** Serves `PROGRESS_PATH`. */
  readonly progress: () => Promise<Response>;
  /** As in `SecretGateOptions`. */
  readonly hasOlderMember?: () => Promise<boolean>;
  readonly methods: ProtoServices;
  readonly tls: TlsIdentity;
  /** HTTP/2 handshakes are held until this resolves, so that gRPC clients try other members. */
  readonly handshakesFrom: Promise<void>;
  /** JSON gateway requests are held until this resolves. */
  readonly servesFrom: Promise<void>;
  /** The addresses that are bound already. */
  readonly bound?: BoundPorts | undefined;
}

interface GatedOptions extends ClientListenerOptions {
  readonly gate: SecretGate;
}

const NOT_FOUND: HttpHandler = (_request, response) => {
  response.writeHead(404, { "content-type": "text/plain; charset=utf-8" });
  response.end("404 page not found\n");
};

/** Opens all listeners or none. The error names the one that failed. */
export function openClientListeners(given: ClientListenerOptions): Promise<readonly Listener[]> {
  const { config } = given;
  const secrets = config.requiresSecret ? secretsOf(config.linkSecret, config.linkSecretAlso) : [];
  const gate = new SecretGate(secrets, given.services.auth, {
    tokenMilliseconds: config.tokenMilliseconds,
    hasOlderMember: given.hasOlderMember,
  });
  const options = { ...given, gate, methods: gate.withSignIn(given.methods) };
  const grpc = createGrpcHandler({ ...options, loggedElsewhere: Object.values(METERED_METHODS) });
  const health = createHealthMetrics(options.metrics);
  const http = clientHandler(options, health);
  const apart = config.listenClientHttpUrls.length > 0;
  const metricsOnly = fetchHandler(
    options,
    metricsRoutes(memberHealth(options.services), options.metrics, health),
  );
  const kinds: Record<ClientPort["serves"], ListenerKind> = {
    client: { grpc, http: apart ? NOT_FOUND : http, link: !apart },
    http: { grpc: undefined, http, link: true },
    metrics: { grpc: undefined, http: metricsOnly, link: false },
  };
  return allListeners(
    clientPorts(config).map((port) => openListener(options, { ...port, ...kinds[port.serves] })),
  );
}

/** Returns the ports of all client listeners. */
export function clientPorts(config: Config): readonly ClientPort[] {
  const ports = [
    ...portsAt(config.listenClientUrls, "client"),
    ...portsAt(config.listenClientHttpUrls, "http"),
    ...portsAt(config.listenMetricsUrls, "metrics"),
  ];
  const listeners = Math.max(1, Math.floor(LISTENING_SOCKETS / ports.length));
  return ports.map((port) => ({ ...port, listeners }));
}

/** Serves the gateway and the routes, over HTTP/1.1 and HTTP/2. */
function clientHandler(options: GatedOptions, health: HealthObserver): HttpHandler {
  const { config, methods, services, metrics, raft, progress, logger, gate } = options;
  const gateway = config.gateway
    ? gate.guard<HttpRequest>(createGateway(methods, config.requestBytesMax, services.reports))
    : NOT_FOUND;
  const routes = fetchHandler(options, clientRoutes(services, metrics, { health, raft, progress }));
  const profiler = gate.guardAlways(
    createProfiler((error) => logger.report("error", "a profile can't be made", { error })),
  );
  const members = gate.guard(createMemberChange(services));
  let responses = false;
  void options.servesFrom.then(() => (responses = true));
  const routed = withCleanPaths((request, response) => {
    if (isGatewayTarget(request.target)) {
      if (responses) gateway(request, response);
      else void options.servesFrom.then(() => gateway(request, response));
    } else if (isMemberChangeTarget(request.target)) members(request, response);
    else if (config.console && isConsoleRequest(request)) serveConsole(request, response);
    else if (config.profiles && isProfilerTarget(request.target)) profiler(request, response);
    else routes(request, response);
  });
  return withHostNames(config.hostNames, withCors(config.corsOrigins, routed));
}

function fetchHandler(
  options: ClientListenerOptions,
  routes: ReturnType<typeof clientRoutes>,
): HttpHandler {
  return serveFetch(
    (request) => routes.fetch(request),
    (error) => options.logger.report("error", "an HTTP request failed unexpectedly", { error }),
  );
}

interface ListenerKind {
  readonly grpc: GrpcHandler | undefined;
  readonly http: HttpHandler;
  readonly link: boolean;
}

export interface ClientPort {
  /** Which flag lists it. */
  readonly serves: "client" | "http" | "metrics";
  /** The number of its listening sockets. */
  readonly listeners: number;
  readonly address: ListenAddress;
  /** The address is listed both with and without TLS. */
  readonly acceptsPlaintext: boolean;
}

/**
 * Plans one listener per address. `http://` and `https://` on one host and port share it, as in
 * etcd.
 */
function portsAt(
  addresses: readonly ListenAddress[],
  serves: ClientPort["serves"],
): Omit<ClientPort, "listeners">[] {
  const byPlace = new Map<string, ListenAddress[]>();
  for (const address of addresses) {
    const place = urlOf({ ...address, tls: false });
    // Each URL with port 0 gets its own port.
    const key = address.kind === "tcp" && address.port === 0 ? `${place} ${byPlace.size}` : place;
    byPlace.set(key, [...(byPlace.get(key) ?? []), address]);
  }
  return [...byPlace.values()].map((same) => {
    const secure = same.find(({ tls }) => tls);
    const plain = same.find(({ tls }) => !tls);
    const address = (secure ?? plain) as ListenAddress;
    return { serves, address, acceptsPlaintext: secure !== undefined && plain !== undefined };
  });
}

async function openListener(
  options: GatedOptions,
  wanted: ClientPort & ListenerKind,
): Promise<Listener> {
  const { config, services, identity } = options;
  const link = wanted.link
    ? new LinkListener(services, {
        ...identity,
        secret: config.linkSecret,
        secretAlso: config.linkSecretAlso,
        acceptsToken: (token) => options.gate.acceptsToken(token),
        knowsCallers: wanted.address.tls && !wanted.acceptsPlaintext && options.tls.knowsCallers,
        origins: listedOrigins(config),
      })
    : undefined;
  const sockets = wanted.link && config.gateway ? gatewaySockets(options) : undefined;
  const http = withListedOrigins(config.corsOrigins, (request, response) => {
    if (link !== undefined && isLinkTarget(request.target)) link.request(request, response);
    else wanted.http(request, response);
  });
  const upgrade = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    if (link !== undefined && isLinkTarget(request.url ?? "")) {
      return link.upgrade(request, socket, head);
    }
    if (sockets?.owns(request) !== true) return refuseUpgrade(socket, 404);
    const refusal = hostRefusal(config.hostNames, request.socket, request.headers.host);
    if (refusal === undefined) sockets.upgrade(request, socket, head);
    else refuseUpgrade(socket, WRONG_HOST, refusal);
  };
  const port = await openPort({
    address: wanted.address,
    endpoint: "client",
    listeners: wanted.listeners,
    bound: options.bound?.get(wanted.address),
    http: withOwnCluster(identity.clusterId, http),
    grpc: wanted.grpc,
    attachUpgrades: (server) => server.on("upgrade", upgrade),
    streamsMax: config.concurrentStreamsMax,
    isShared: config.sharesPorts,
    acceptsPlaintext: wanted.acceptsPlaintext,
    handshakesFrom: options.handshakesFrom,
    keepalive: {
      milliseconds: config.keepaliveMilliseconds,
      timeoutMilliseconds: config.keepaliveTimeoutMilliseconds,
    },
    tls: options.tls,
    logger: options.logger,
  }).catch((error: unknown) => {
    link?.close();
    throw error;
  });
  return {
    close: async (grace) => {
      const closed = port.close(grace);
      await Promise.all([link?.leave(grace), sockets?.leave(grace)]);
      await closed;
    },
  };
}

function gatewaySockets({ config, methods, gate }: GatedOptions): GatewaySockets {
  return new GatewaySockets({
    gateway: gate.guard(createGateway(methods, config.requestBytesMax)),
    isUnary: (target) => isUnaryTarget(methods, target),
    requestBytesMax: config.requestBytesMax,
    origins: listedOrigins(config),
  });
}

/** The origins whose pages may open WebSockets. "*" is for CORS only. */
function listedOrigins(config: Config): string[] {
  return config.corsOrigins.filter((origin) => origin !== "*");
}
