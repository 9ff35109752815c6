/**
 * Leads the socket of an idle lease to a hibernating hub.
 *
 * If the upgrade request has presented valid credentials, the hub gets the socket itself. Otherwise the
 * edge authorizes the first message before it calls the hub, and then forwards the pings. It also does
 * so for a token that only the edge can verify, because a hub has neither the app's hooks nor the header
 * of an authenticating proxy.
 */
import { rpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { timer } from "../../../shared/base/time/timers.ts";
import {
  CLOSE_NORMAL,
  CLOSE_POLICY_VIOLATION,
  CLOSE_SERVICE_RESTART,
} from "../../../shared/wire/close-codes.ts";
import { admitIdleLease, admittedUrl } from "../../cluster/idle-admission.ts";
import { LinkGuard } from "../../auth/link-guard.ts";
import { pipeSocket, type Frame } from "../gateway/socket-pipe.ts";
import { openSocket, upgradedBy } from "../../http/upgrade.ts";
import type { ServerSocket } from "../../http/workerd.ts";
import type { Exchange } from "../exchange.ts";

const OPEN = 1;

/** Returns undefined if there are no hubs, or if the request names no valid lease id. */
export function acceptIdle(exchange: Exchange): Promise<Response> | Response | undefined {
  const { request, env, config, grant } = exchange;
  const named = new URL(request.url).searchParams.get("idle") ?? "";
  if (env.LEASE_HUB === undefined || !/^-?\d{1,19}$/.test(named)) return undefined;
  const lease = BigInt(named);
  const hubCanVerify = config.hasTokenHooks !== true && config.settings.jwtHeader === undefined;
  if (grant !== undefined && hubCanVerify) return dialHub(exchange, lease, request);
  return proxyIdleSocket(exchange, lease);
}

/** Throws `RpcError` for a named store that doesn't exist, since that has no leases and gets no hubs. */
async function dialHub(exchange: Exchange, lease: bigint, upgrade: Request): Promise<Response> {
  const entry = await exchange.config.store?.locate();
  if (entry !== undefined && entry.state !== "ready") throw rpcError("leaseNotFound");
  const { hubs, region } = exchange.upstream.route;
  const hub = hubs?.idleHub(lease, region);
  assert(hub?.fetch !== undefined, "the hubs' binding accepts sockets");
  return hub.fetch(upgrade);
}

function proxyIdleSocket(exchange: Exchange, lease: bigint): Response {
  const { client, server } = openSocket();
  const cancelTimer = timer(LIMITS.linkHelloMilliseconds, () =>
    server.close(CLOSE_POLICY_VIOLATION, "name a lease"),
  );
  let hasHeard = false;
  server.addEventListener("message", ({ data }) => {
    if (hasHeard) return;
    hasHeard = true;
    cancelTimer();
    const connecting = connect(exchange, lease, server, data);
    connecting.catch(() => server.close(CLOSE_SERVICE_RESTART, "the lease hub can't be reached"));
  });
  return upgradedBy(exchange.request, client);
}

async function connect(
  exchange: Exchange,
  lease: bigint,
  owner: ServerSocket,
  message: unknown,
): Promise<void> {
  const admission = await admitIdleLease(message, new LinkGuard(exchange.config, exchange.grant));
  if (admission.kind === "refused") {
    owner.send(admission.reply);
    owner.close(CLOSE_POLICY_VIOLATION, "refused");
    return;
  }
  const upgrade = new Request(admittedUrl(admission), { headers: { upgrade: "websocket" } });
  const response: unknown = await dialHub(exchange, lease, upgrade);
  const { webSocket } = response as { webSocket?: ServerSocket };
  if (!webSocket) throw new Error("the hub has refused the socket");
  pipeSocket(webSocket, owner, (frame) => frame);
  pipeSocket(owner, webSocket, onlyText);
  webSocket.accept();
  if (owner.readyState !== OPEN) webSocket.close(CLOSE_NORMAL, "the client has left");
}

/** A binary message could name another lease, which the hub would authorize without the hooks. */
function onlyText(frame: Frame): Frame {
  if (typeof frame !== "string") throw new Error("only pings may follow the first message");
  return frame;
}
