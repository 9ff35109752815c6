/**
 * The WebSocket of a link on Node, from `ws`. The built-in WebSocket doesn't report why a
 * connection failed and takes no TLS options.
 */
import type { Agent, IncomingMessage } from "node:http";
import type { ConnectionOptions } from "node:tls";
import { WebSocket } from "ws";
import { ResponseError } from "../../shared/transport/unary-call.ts";
import type { SocketLike } from "../../shared/transport/platform.ts";
import { deflateInline } from "./inline-deflate.ts";

const SOCKET_OPTIONS = {
  // The default would keep a program alive for 30 s after a member goes silent.
  closeTimeout: 1000,
  // A Worker accepts compression. Only with this option does `ws` send small messages as they are.
  perMessageDeflate: { clientNoContextTakeover: true },
};

/** A refusal's explanation is far shorter, and arrives with its headers. */
const REFUSAL_BYTES_MAX = 16 * 1024;
const REFUSAL_MILLISECONDS = 1000;

/** If the server refuses the upgrade, the socket's error has the status and the server's reason. */
export function openLinkSocket(
  url: string,
  options: ConnectionOptions & { readonly agent?: Agent } = {},
): SocketLike {
  const socket = new WebSocket(url, { ...options, ...SOCKET_OPTIONS });
  // A socket whose dial was given up is closed before anybody listens, and `ws` reports that as an error.
  socket.on("error", () => {});
  socket.once("unexpected-response", (_request, response) => {
    void readRefusal(response).then((body) => {
      socket.emit("error", new ResponseError("the server", response.statusCode ?? 0, body));
      socket.terminate();
    });
  });
  socket.once("open", () => deflateInline(socket));
  socket.once("upgrade", (response) => {
    const connection = response.socket;
    Object.defineProperty(socket, "receivedBytes", { get: () => connection.bytesRead });
  });
  return socket;
}

/** Returns as much of the body as arrives within the bounds. */
async function readRefusal(response: IncomingMessage): Promise<Buffer> {
  const timer = setTimeout(() => response.destroy(), REFUSAL_MILLISECONDS);
  let body = Buffer.alloc(0);
  try {
    for await (const chunk of response as AsyncIterable<Buffer>) {
      body = Buffer.concat([body, chunk]);
      if (body.length > REFUSAL_BYTES_MAX) break;
    }
  } catch {
    // The status is reported without a reason.
  }
  clearTimeout(timer);
  return body;
}
