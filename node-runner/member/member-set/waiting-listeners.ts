/**
 * The listeners of a member that waits to start. The peer port tells the others what data it
 * has, and the metrics port serves health probes.
 */
import { secretsOf } from "../../network/same-secret.ts";
import type { Config } from "../../config/config.ts";
import { serveFetch } from "../http/fetch-adapter.ts";
import { allListeners, closeListeners, openPort } from "../listeners/port.ts";
import { openProbeListener } from "../listeners/probe-listeners.ts";
import type { Logger } from "../../system/logging/logger.ts";
import type { TlsIdentity } from "../../network/tls/tls-identity.ts";
import type { WaitingMember } from "./set-host.ts";
import { setRoutes } from "./set-protocol.ts";

export interface SetParts {
  readonly config: Config;
  readonly logger: Logger;
  readonly clientTls: TlsIdentity;
  readonly peerTls: TlsIdentity;
}

/** Resolves to a function that closes them. */
export async function openWaitingListeners(
  parts: SetParts,
  waiting: WaitingMember,
): Promise<() => Promise<void>> {
  const { config, logger, peerTls } = parts;
  const secrets = secretsOf(config.peerSecret, config.peerSecretAlso);
  const peer = setRoutes(waiting, secrets).notFound(
    () => new Response("this member waits to join\n", { status: 503 }),
  );
  const http = serveFetch(
    (request) => peer.fetch(request),
    (error) => logger.report("error", "an HTTP request failed", { error }),
  );
  const listeners = await allListeners([
    ...config.listenPeerUrls.map((address) =>
      openPort({
        address,
        endpoint: "peer",
        http,
        tls: peerTls,
        logger,
        isShared: config.sharesPorts,
      }),
    ),
    ...config.listenMetricsUrls.map((address) =>
      openProbeListener(address, parts, () => waiting.reason()),
    ),
  ]);
  return () => closeListeners(listeners, 0);
}
