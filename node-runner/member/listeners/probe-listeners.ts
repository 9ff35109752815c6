/**
 * The listeners for health probes of a member that can't start yet. They pass /livez, so that a supervisor
 * lets the member continue, and give the reason for the delay at every other path.
 */
import { Hono } from "hono";
import type { Config } from "../../config/config.ts";
import type { TlsIdentity } from "../../network/tls/tls-identity.ts";
import type { ListenAddress } from "../../network/url.ts";
import type { Logger } from "../../system/logging/logger.ts";
import { serveFetch } from "../http/fetch-adapter.ts";
import { allListeners, closeListeners, openPort, type Listener } from "./port.ts";

interface ProbeParts {
  readonly config: Config;
  readonly logger: Logger;
  readonly clientTls: TlsIdentity;
}

export function openProbeListener(
  address: ListenAddress,
  { config, logger, clientTls }: ProbeParts,
  reason: () => string,
): Promise<Listener> {
  const app = new Hono()
    .get("/livez", (context) => context.text("ok\n"))
    .notFound((context) => context.text(`${reason()}\n`, 503));
  const http = serveFetch(
    (request) => app.fetch(request),
    (error) => logger.report("error", "an HTTP request failed", { error }),
  );
  // A gRPC client sends its calls to any member that completes the handshake.
  const isForGrpc = config.listenClientUrls.includes(address);
  return openPort({
    address,
    endpoint: "client",
    http,
    tls: clientTls,
    logger,
    isShared: config.sharesPorts,
    handshakesFrom: isForGrpc ? new Promise(() => {}) : undefined,
  });
}

/**
 * Resolves to a function that closes the listeners. Clients fail over fastest from a closed port, so the
 * client ports open only if there is no metrics port to probe.
 */
export async function serveProbes(
  parts: ProbeParts,
  reason: () => string,
): Promise<() => Promise<void>> {
  const { listenMetricsUrls, listenClientUrls, listenClientHttpUrls } = parts.config;
  const clientUrls = [...listenClientUrls, ...listenClientHttpUrls];
  const addresses = listenMetricsUrls.length > 0 ? listenMetricsUrls : clientUrls;
  const listeners = await allListeners(
    addresses.map((each) => openProbeListener(each, parts, reason)),
  );
  return () => closeListeners(listeners, 0);
}
