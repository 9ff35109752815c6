/**
 * Serves `/link` for a member in a Durable Object, by WebSocket or POST. Only the edge can call it,
 * and it has authenticated the caller.
 */
import { HttpError, problemResponse } from "../../http/problem.ts";
import { wantsSocket } from "../../http/upgrade.ts";
import { workerd } from "../../http/workerd.ts";
import { serveLinkPost } from "./unary-link.ts";
import type { LinkRoom } from "./link-room.ts";
import type { ServerSocket } from "../../http/workerd.ts";
import { type LinkNode, type LinkSocketOptions, SocketLink } from "./socket-link.ts";

/** `room` is the memory budget that all links of the object share. */
export async function serveDurableLink(
  node: LinkNode,
  request: Request,
  room: LinkRoom,
): Promise<Response> {
  try {
    if (wantsSocket(request)) return acceptLink(node, room);
    return await serveLinkPost(node, request);
  } catch (error) {
    return problemResponse(error);
  }
}

/** Accepts a WebSocket that doesn't hibernate. */
export function acceptLink(node: LinkNode, room: LinkRoom, options?: LinkSocketOptions): Response {
  if (workerd.WebSocketPair === undefined) throw new HttpError(501, "no WebSockets here");
  const { 0: client, 1: server } = new workerd.WebSocketPair();
  serveSocket(node, server, room, options);
  return new Response(null, { status: 101, webSocket: client } as ResponseInit);
}

/** Serves a link on the server end of a socket pair, until either side closes it. */
export function serveSocket(
  node: LinkNode,
  server: ServerSocket,
  room: LinkRoom,
  options?: LinkSocketOptions,
): void {
  server.binaryType = "arraybuffer";
  server.accept();
  const link = new SocketLink(node, server, room, options);
  server.addEventListener("message", ({ data }) => {
    void room.timers.admit(() => link.receive(data));
  });
  // The end of the socket must not overtake its messages.
  const closed = (): void => void room.timers.admit(() => link.closed());
  server.addEventListener("close", closed);
  server.addEventListener("error", closed);
}
