/** `quorate/proxy/node`: serves the edge on Node, with WebSockets and HTTP/2, in front of Node members. */
import { once } from "node:events";
import { IncomingMessage, ServerResponse, createServer } from "node:http";
import type { Http2ServerResponse } from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { Readable, pipeline } from "node:stream";
import { ReadableStream } from "node:stream/web";
import { getRequestListener } from "@hono/node-server";
import { WebSocket, WebSocketServer } from "ws";
import { assert } from "../../shared/base/assert.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { CLOSE_ABNORMAL, CLOSE_SERVICE_RESTART } from "../../shared/wire/close-codes.ts";
import { checkSettings, createProxy } from "../../worker/proxy/index.ts";
import type { ProxyOptions, ProxySettings } from "../../worker/proxy/index.ts";
import type { AcceptSocket } from "../../worker/proxy/runtimes.ts";
import { keepChunksApart } from "../network/http2/own-chunk.ts";
import { addH2c } from "./h2c.ts";

/** Options of `serveProxy`. */
export interface ServeOptions extends Omit<ProxyOptions, "WebSocket"> {
  /** The default is 8787. With 0, the system picks a free port. */
  readonly port?: number | undefined;
  /** The address to listen on. The default is 127.0.0.1. */
  readonly host?: string | undefined;
}

/** An edge that `serveProxy` has started. */
export interface RunningProxy {
  readonly port: number;
  /** Shuts down gracefully: requests in flight may finish, and watchers are told to reconnect. */
  stop(): Promise<void>;
}

/** How long `stop` waits for responses. An event stream never ends, so it is cut after this time. */
const DRAIN_MILLISECONDS = 2000;

/** Longer than the 60 seconds for which load balancers usually reuse an idle connection. */
const KEEP_ALIVE_MILLISECONDS = 75_000;

/**
 * Resolves once the edge listens. Rejects if a setting is invalid or the port is taken.
 *
 * @example
 * const edge = await serveProxy(process.env, { port: 8787 });
 * process.once("SIGTERM", () => edge.stop());
 */
export async function serveProxy(
  settings: ProxySettings,
  { port = 8787, host = "127.0.0.1", ...options }: ServeOptions = {},
): Promise<RunningProxy> {
  checkSettings(settings, { ...options, WebSocket });
  const proxy = createProxy(settings, { ...options, WebSocket });
  const protocols = new WeakMap<IncomingMessage, string>();
  const sockets = new WebSocketServer({
    noServer: true,
    maxPayload: 2 * LIMITS.frameBytesMax,
    handleProtocols: (_offered, incoming) => protocols.get(incoming) ?? false,
  });
  const listener = (accept: AcceptSocket): ReturnType<typeof getRequestListener> =>
    getRequestListener(
      async (request, { incoming, outgoing }) =>
        sendSpecial(await proxy.fetch(request, { incoming, accept }), outgoing),
      { overrideGlobalObjects: false },
    );
  const serve = listener(() => {
    throw new Error("the request has no header Connection: Upgrade");
  });
  const server = createServer(
    {
      IncomingMessage: UpgradesToWebSocket,
      ServerResponse: ChunkPerWrite,
      keepAliveTimeout: KEEP_ALIVE_MILLISECONDS,
    },
    (incoming, outgoing) => void serve(incoming, outgoing),
  );
  const h2c = addH2c(server, (incoming, outgoing) => void serve(incoming, outgoing));
  server.on("upgrade", (incoming, socket: Socket, head: Buffer) => {
    socket.on("error", () => socket.destroy());
    // A refused upgrade gets an ordinary response, which ends the connection.
    const outgoing = new ServerResponse(incoming);
    outgoing.shouldKeepAlive = false;
    outgoing.assignSocket(socket);
    outgoing.once("finish", () => socket.destroySoon());
    void listener((pending, protocol) => {
      if (!socket.readable || !socket.writable) throw new Error("the caller has disconnected");
      if (protocol !== null) protocols.set(incoming, protocol);
      outgoing.detachSocket(socket);
      // `ws` rejects an invalid handshake by itself, and then doesn't call back.
      const refused = (): void => pending.closed(CLOSE_ABNORMAL, "");
      socket.once("close", refused);
      sockets.handleUpgrade(incoming, socket, head, (accepted) => {
        socket.off("close", refused);
        pending.attach(accepted);
      });
      return alreadySent();
    })(incoming, outgoing);
  });
  await once(server.listen(port, host), "listening");
  return {
    port: (server.address() as AddressInfo).port,
    async stop() {
      const closed = new Promise((resolve) => server.close(resolve));
      h2c.close();
      sockets.close();
      for (const socket of sockets.clients)
        socket.close(CLOSE_SERVICE_RESTART, "the edge is shutting down");
      const timer = setTimeout(() => {
        server.closeAllConnections();
        h2c.destroy();
        for (const socket of sockets.clients) socket.terminate();
      }, DRAIN_MILLISECONDS);
      await closed;
      clearTimeout(timer);
    },
  };
}

/**
 * Sends the responses that Hono's adapter gets wrong, and returns all others for it. To a 304 it
 * adds a content type, which a cache would take for the value's. And it never cancels a stream
 * whose reader has already left, so a watch would stay open.
 */
function sendSpecial(response: Response, outgoing: ServerResponse | Http2ServerResponse): Response {
  const { status, headers, body } = response;
  const isHttp1 = outgoing instanceof ServerResponse;
  if (isHttp1 ? outgoing.destroyed : outgoing.stream.destroyed) {
    body?.cancel().catch(() => undefined);
    return alreadySent();
  }
  // Deno KV's watch is a stream too.
  const isStream =
    headers.get("content-type") === "text/event-stream" ||
    (headers.get("content-type") === "application/octet-stream" &&
      headers.has("x-accel-buffering"));
  if (status !== 304 && !isStream) return response;
  if (isHttp1) outgoing.writeHead(status, Object.fromEntries(headers)).flushHeaders();
  else outgoing.writeHead(status, Object.fromEntries(headers));
  if (body === null) outgoing.end();
  // Either side may end the stream, and `pipeline` then closes the other.
  else pipeline(readableOf(body), outgoing, () => undefined);
  return alreadySent();
}

/** Tells Hono's adapter to send nothing. */
function alreadySent(): Response {
  return new Response(null, { headers: { "x-hono-already-sent": "true" } });
}

/**
 * Node treats every request with an `Upgrade` header as an upgrade, and discards its body. Some
 * HTTP clients, such as Java's, offer h2c on ordinary requests, so only WebSockets count here.
 */
class UpgradesToWebSocket extends IncomingMessage {
  declare private isUpgrade: boolean | null;

  get upgrade(): boolean {
    return this.isUpgrade === true && this.headers.upgrade?.toLowerCase() === "websocket";
  }

  set upgrade(isUpgrade: boolean | null) {
    this.isUpgrade = isUpgrade;
  }
}

class ChunkPerWrite<Request extends IncomingMessage> extends ServerResponse<Request> {
  override write(...args: [chunk: unknown, ...rest: unknown[]]): boolean {
    keepChunksApart(this);
    return super.write(...(args as Parameters<ServerResponse["write"]>));
  }
}

/** The edge is also compiled with Workers' types, whose streams differ from Node's. */
function readableOf(body: object): Readable {
  assert(body instanceof ReadableStream, "a response's body is a web stream");
  return Readable.fromWeb(body);
}
