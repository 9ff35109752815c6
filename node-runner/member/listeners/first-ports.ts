/**
 * Binds a new member's ports before it stores or registers anything. Its peer URL determines the cluster's id,
 * so a member that had bootstrapped with a busy port could never follow the advice to choose another.
 * Connections wait until the member serves them.
 */
import type { Config } from "../../config/config.ts";
import type { Listeners } from "../../network/http2/listeners.ts";
import type { ListenAddress } from "../../network/url.ts";
import type { CleanupStack } from "../../system/cleanup-stack.ts";
import type { Logger } from "../../system/logging/logger.ts";
import { awaitsDataDir } from "../awaits-data-dir.ts";
import { clientPorts } from "./client-listener.ts";
import { bindPort, type BoundPorts } from "./port.ts";

/** `opened` closes them if the start fails. */
export async function bindFirstPorts(
  config: Config,
  logger: Logger,
  opened: CleanupStack,
): Promise<BoundPorts> {
  const wanted = [
    ...config.listenPeerUrls.map((address) => ({ address, endpoint: "peer" as const })),
    ...clientPorts(config).map((port) => ({ ...port, endpoint: "client" as const })),
  ];
  const bound = new Map<ListenAddress, Listeners>();
  for (const port of wanted) {
    if (port.address.kind === "unix" && awaitsDataDir(port.address.path, config)) continue;
    const sockets = await bindPort({ ...port, isShared: config.sharesPorts, logger });
    opened.defer(() => sockets.close());
    bound.set(port.address, sockets);
  }
  return bound;
}
