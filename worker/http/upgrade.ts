/**
 * Helpers for WebSocket upgrades at the edge: detecting one, accepting it, and rejecting it so that
 * a page can read why.
 */
import { socketTokenIn } from "../../shared/api/socket-token.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import type { SocketLike } from "../../shared/transport/platform.ts";
import { PendingSocket, Upgraded, areSocketsOffered } from "./pending-socket.ts";
import { workerd } from "./workerd.ts";
import type { ServerSocket } from "./workerd.ts";
import { HttpError } from "./problem.ts";

export function wantsSocket({ headers }: Request): boolean {
  return headers.get("upgrade")?.toLowerCase() === "websocket";
}

/** The token that a page presents as a subprotocol, since browsers can't add headers to a WebSocket. */
export function socketToken({ headers }: Request): string | undefined {
  return socketTokenIn(headers.get("sec-websocket-protocol"));
}

/** Whether the runtime that serves this request has server-side WebSockets. */
export function hasSockets(request: Request): boolean {
  return workerd.WebSocketPair !== undefined || areSocketsOffered(request);
}

/**
 * Throws 501 if the runtime has no server-side WebSockets. `advice` says what the caller can use
 * instead.
 */
export function demandSockets(request: Request, advice: string): void {
  if (hasSockets(request)) return;
  throw new HttpError(501, `this runtime has no WebSockets for the edge: ${advice}`);
}

/**
 * Creates a socket pair. `server` is the edge's end, already accepted; pass `client` to
 * `upgradedBy`.
 */
export function openSocket(): { readonly client: SocketLike; readonly server: ServerSocket } {
  if (workerd.WebSocketPair === undefined) {
    const pending = new PendingSocket();
    return { client: pending, server: pending };
  }
  const { 0: client, 1: server } = new workerd.WebSocketPair();
  server.binaryType = "arraybuffer";
  server.accept();
  return { client, server };
}

/**
 * The 101 response. If the token came as a subprotocol, browsers require the response to select
 * one.
 */
export function upgradedBy(request: Request, webSocket: unknown): Response {
  const headers = new Headers();
  if (socketToken(request) !== undefined) headers.set("sec-websocket-protocol", "Bearer");
  if (webSocket instanceof PendingSocket) return new Upgraded(webSocket, headers);
  return new Response(null, { status: 101, headers, webSocket } as ResponseInit);
}

/**
 * Rejects an upgrade with a socket whose only message is the reason, because browsers hide the HTTP
 * status of a failed upgrade. Returns undefined if the request is not an upgrade or the runtime has
 * no WebSockets.
 */
export function refusedBySocket(
  request: Request,
  reason: { readonly message: Bytes | string; readonly closeCode: number },
): Response | undefined {
  if (!wantsSocket(request) || !hasSockets(request)) return undefined;
  const { client, server } = openSocket();
  server.send(reason.message);
  server.close(reason.closeCode, "refused: see the last message");
  return upgradedBy(request, client);
}
