/** etcd's JSON gateway (`shared/peer/gateway`) on Node. */
import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { GatewayRuntime, PushedRequest } from "../../../shared/peer/gateway/exchange.ts";
import { serveGateway } from "../../../shared/peer/gateway/gateway.ts";
import type { Gateway } from "../../../shared/peer/gateway/gateway.ts";
import type { ProtoServices } from "../../../shared/peer/proto/methods.ts";
import type { ReportService } from "../../../shared/peer/services.ts";
import { connectionOf } from "../../network/http2/connection.ts";
import { addressOf } from "../../network/address-of.ts";

export type NodeGatewayRequest = PushedRequest & { readonly socket: Socket };

export const NODE_RUNTIME: GatewayRuntime<NodeGatewayRequest> = {
  now: () => performance.now(),
  schedule(milliseconds, callback) {
    const timer = setTimeout(callback, milliseconds);
    return () => clearTimeout(timer);
  },
  nextTurn: () => nextTurn(),
  base64: (bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64"),
  addressOf: ({ socket }) => addressOf(socket),
  connectionOf: ({ socket }) => connectionOf(socket),
};

/** `requestBytesMax` is the limit that the services enforce. */
export function createGateway(
  services: ProtoServices,
  requestBytesMax: number = LIMITS.requestBytesMax,
  reports?: ReportService,
): Gateway<NodeGatewayRequest> {
  return serveGateway(services, { runtime: NODE_RUNTIME, requestBytesMax, reports });
}
