/** `/link` at the edge: a WebSocket (`client-socket.ts`), or a POST with one batch (`posted-link.ts`). */
import { CLOSE_POLICY_VIOLATION } from "../../../shared/wire/close-codes.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { byeOf } from "../../auth/link-guard.ts";
import { HttpError } from "../../http/problem.ts";
import {
  demandSockets,
  openSocket,
  refusedBySocket,
  upgradedBy,
  wantsSocket,
} from "../../http/upgrade.ts";
import type { Exchange } from "../exchange.ts";
import { acceptIdle } from "../leases/idle-proxy.ts";
import { ClientSocket } from "./client-socket.ts";
import { servePost } from "./posted-link.ts";

const WITHOUT_SOCKETS = "send calls by POST, and watch by server-sent events";

export async function proxyLink(exchange: Exchange): Promise<Response> {
  const { request } = exchange;
  if (wantsSocket(request)) return acceptIdle(exchange) ?? upgrade(exchange);
  if (request.method !== "POST") {
    throw new HttpError(426, "open a WebSocket, or POST a batch of frames", {
      upgrade: "websocket",
      allow: "POST",
    });
  }
  if (!/^application\/cbor *(;|$)/i.test(request.headers.get("content-type") ?? "")) {
    throw new HttpError(415, "a batch of frames has the content type application/cbor");
  }
  // A client whose WebSocket has failed asks this way whether the runtime has any.
  if (/\?sockets=?$/.test(request.url)) demandSockets(request, WITHOUT_SOCKETS);
  return servePost(exchange);
}

function upgrade(exchange: Exchange): Response {
  demandSockets(exchange.request, WITHOUT_SOCKETS);
  const { client, server } = openSocket();
  new ClientSocket(exchange, server).start();
  return upgradedBy(exchange.request, client);
}

/**
 * Rejects a forbidden origin with a `bye` frame. Returns undefined for other errors, and where
 * `refusedBySocket` does.
 */
export function refusedLink(request: Request, error: unknown): Response | undefined {
  const isForbidden = error instanceof HttpError && error.status === 403;
  if (!isForbidden || !request.headers.has("origin")) return undefined;
  const message = joinFrames([encodeReplyFrame(byeOf(error))]);
  return refusedBySocket(request, { message, closeCode: CLOSE_POLICY_VIOLATION });
}
