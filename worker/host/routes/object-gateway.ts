/**
 * etcd's JSON gateway (`shared/peer/gateway`) in a Durable Object, by POST and by WebSocket. An open
 * stream keeps the object in memory: these sockets don't hibernate.
 */
import { base64Encode } from "@bufbuild/protobuf/wire";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { GatewayRuntime, PushedRequest } from "../../../shared/peer/gateway/exchange.ts";
import {
  isUnaryTarget,
  jsonBytesMaxOf,
  serveGateway,
} from "../../../shared/peer/gateway/gateway.ts";
import type { Gateway } from "../../../shared/peer/gateway/gateway.ts";
import { HEARTBEAT_MILLISECONDS } from "../../../shared/peer/gateway/heartbeat.ts";
import { SocketExchange } from "../../../shared/peer/gateway/socket-exchange.ts";
import { protoServices } from "../../../shared/peer/proto/methods.ts";
import type { ProtoServices } from "../../../shared/peer/proto/methods.ts";
import { ADDRESS_HEADER, httpKindOf, USER_ONLY_HEADER } from "../../cluster/http-call.ts";
import { HttpError, problemResponse } from "../../http/problem.ts";
import { openSocket, upgradedBy, wantsSocket } from "../../http/upgrade.ts";
import { NO_FENCE } from "../../sql/fence.ts";
import { GatewayResponse, pushedRequestOf } from "./gateway-response.ts";
import { ObjectGatewaySocket } from "./gateway-socket.ts";
import type { LinkRoom } from "../link/link-room.ts";
import type { LinkNode } from "../link/socket-link.ts";

/** The highest limit that can be configured. The services enforce the configured one. */
const REQUEST_BYTES_MAX = LIMITS.edgeRequestBytesMax;

/** The heartbeats of all streams share one check. A timer may fire a little early. */
const CHECK_MILLISECONDS = HEARTBEAT_MILLISECONDS - 1000;

export class ObjectGateway {
  readonly #node: LinkNode;
  readonly #room: LinkRoom;
  readonly #methods: ProtoServices;
  readonly #serve: Gateway<PushedRequest>;
  #checkedAt = Number.NEGATIVE_INFINITY;

  constructor(node: LinkNode, room: LinkRoom) {
    this.#node = node;
    this.#room = room;
    this.#methods = protoServices(node.peer.services);
    this.#serve = serveGateway(this.#methods, {
      runtime: { ...runtimeOf(room), onHeartbeat: () => this.#checkMember() },
      requestBytesMax: REQUEST_BYTES_MAX,
      reports: node.peer.services.reports,
    });
  }

  /** `target` is the request's path from `/v3/` on. */
  async fetch(request: Request, target: string): Promise<Response> {
    // Without authentication, a former user's token would be ignored, and allow everything.
    if (request.headers.has(USER_ONLY_HEADER) && !this.#node.peer.services.auth.isEnabled) {
      return problemResponse(
        new HttpError(401, "the store has no users: sign in with the edge's secret"),
      );
    }
    if (wantsSocket(request)) return this.#upgrade(request, target);
    const body = new Uint8Array(await request.arrayBuffer());
    // A short unary call needs no fence row, for the same reason as a POST of the link (`unary-link.ts`).
    const fence = httpKindOf(target) === undefined ? this.#node.fence : NO_FENCE;
    const response = new GatewayResponse(fence, this.#room);
    const { signal } = request;
    signal.addEventListener("abort", () => response.abort(signal.reason));
    this.#serve(pushedRequestOf(request, target, body), response);
    return response.response;
  }

  /**
   * An idle voter has no ticks. It would notice neither that the others are cut off nor that another
   * instance has replaced it, and its heartbeats would keep the watchers with it.
   */
  #checkMember(): void {
    const now = this.#room.timers.now();
    if (now - this.#checkedAt < CHECK_MILLISECONDS) return;
    this.#checkedAt = now;
    // A fence that fails has aborted the object, which ends its streams.
    if (this.#node.fence.tryPass()) this.#node.peer.wake?.();
  }

  #upgrade(request: Request, target: string): Response {
    const { client, server } = openSocket();
    const socket = new ObjectGatewaySocket(server, this.#node.fence, this.#room);
    const exchange = new SocketExchange(socket, {
      target,
      header: (name) => request.headers.get(name) ?? undefined,
      isUnary: isUnaryTarget(this.#methods, target),
      jsonBytesMax: jsonBytesMaxOf(REQUEST_BYTES_MAX),
    });
    this.#serve(exchange, exchange);
    return upgradedBy(request, client);
  }
}

function runtimeOf({ timers }: LinkRoom): GatewayRuntime<PushedRequest> {
  return {
    now: timers.now,
    schedule: (milliseconds, callback) => timers.after(milliseconds, callback),
    nextTurn: () => new Promise((resolve) => timers.defer(resolve)),
    base64: (bytes) => base64Encode(bytes),
    addressOf: (request) => request.header(ADDRESS_HEADER),
  };
}
