/** The JSON gateway over WebSocket on Node. `shared/peer/gateway/socket-exchange.ts` has the protocol. */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { WebSocketServer, type WebSocket } from "ws";
import { LIMITS } from "../../../shared/base/limits.ts";
import { isGatewayTarget, jsonBytesMaxOf } from "../../../shared/peer/gateway/gateway.ts";
import type { Gateway } from "../../../shared/peer/gateway/gateway.ts";
import { SocketExchange } from "../../../shared/peer/gateway/socket-exchange.ts";
import type { GatewaySocket } from "../../../shared/peer/gateway/socket-exchange.ts";
import { CLOSE_GOING_AWAY, CLOSE_NORMAL } from "../../../shared/wire/close-codes.ts";
import { isOriginAllowed, refuseUpgrade } from "../../network/http2/upgrade.ts";
import { clientsLeft, type Grace } from "../../network/drain.ts";
import type { NodeGatewayRequest } from "./gateway.ts";

export interface GatewaySocketsOptions {
  readonly gateway: Gateway<NodeGatewayRequest>;
  /** Whether a target's method takes one request. */
  readonly isUnary: (target: string) => boolean;
  /** The same limit as the gateway's. */
  readonly requestBytesMax: number;
  /** Origins of web pages that may connect, besides the member's own. */
  readonly origins: readonly string[];
}

export class GatewaySockets {
  readonly #options: GatewaySocketsOptions;
  readonly #jsonBytesMax: number;
  readonly #server: WebSocketServer;
  /** Sockets whose clients have sent nothing yet. */
  readonly #silent = new Set<WebSocket>();

  constructor(options: GatewaySocketsOptions) {
    this.#options = options;
    this.#jsonBytesMax = jsonBytesMaxOf(options.requestBytesMax);
    this.#server = new WebSocketServer({
      noServer: true,
      perMessageDeflate: false,
      maxPayload: this.#jsonBytesMax,
    });
  }

  owns(request: IncomingMessage): boolean {
    return isGatewayTarget(request.url ?? "");
  }

  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    if (!isOriginAllowed(request.headers, this.#options.origins)) return refuseUpgrade(socket, 403);
    this.#server.handleUpgrade(request, socket, head, (accepted) => {
      this.#silent.add(accepted);
      for (const event of ["message", "close"]) {
        accepted.once(event, () => this.#silent.delete(accepted));
      }
      const target = request.url ?? "";
      const exchange = new SocketExchange(gatewaySocketOf(accepted), {
        target,
        header: (name) => {
          const value = request.headers[name];
          return Array.isArray(value) ? value.join(", ") : value;
        },
        isUnary: this.#options.isUnary(target),
        jsonBytesMax: this.#jsonBytesMax,
      });
      this.#options.gateway(Object.assign(exchange, { socket: request.socket }), exchange);
    });
  }

  /** Graceful shutdown: closes unused sockets, lets calls finish, and terminates the rest after the grace period. */
  async leave(grace: Grace): Promise<void> {
    const { clients } = this.#server;
    const isBusy = ({ readyState, OPEN, bufferedAmount }: WebSocket): boolean =>
      readyState === OPEN || bufferedAmount > 0;
    const sockets = {
      isBusy: () => [...clients].some(isBusy),
      isGone: () => clients.size === 0,
      looked: () => {
        for (const client of this.#silent) client.close(CLOSE_GOING_AWAY, "the member stops");
        this.#silent.clear();
      },
    };
    await clientsLeft(sockets, grace);
    this.close();
  }

  close(): void {
    for (const client of this.#server.clients) client.terminate();
    this.#server.close();
  }
}

function gatewaySocketOf(webSocket: WebSocket): GatewaySocket {
  let isFull = false;
  let onDrain = (): void => undefined;
  const sent = (): void => {
    if (!isFull || webSocket.bufferedAmount > LIMITS.linkUnsentBytesSlow / 2) return;
    isFull = false;
    onDrain();
  };
  webSocket.binaryType = "nodebuffer";
  // A close event follows every error and does the cleanup.
  webSocket.on("error", () => undefined);
  return {
    get isOpen() {
      return webSocket.readyState === webSocket.OPEN;
    },
    send(part, isLastPart) {
      webSocket.send(part, { fin: isLastPart }, sent);
      if (webSocket.bufferedAmount > LIMITS.linkUnsentBytesSlow) isFull = true;
      return !isFull;
    },
    close: () => webSocket.close(CLOSE_NORMAL),
    pause: () => webSocket.pause(),
    resume: () => webSocket.resume(),
    onMessage: (callback) => webSocket.on("message", (data) => callback(data as Buffer)),
    onDrain: (callback) => (onDrain = callback),
    onClose: (callback) => webSocket.once("close", callback),
  };
}
