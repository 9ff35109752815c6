/**
 * workerd's model of a WebSocket upgrade, for other runtimes. In workerd a route uses its end of
 * the socket at once and returns the other end in a response. Other runtimes create the socket only
 * after the handshake, so the route gets a `PendingSocket`, which queues until then.
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import { CLOSE_ABNORMAL } from "../../shared/wire/close-codes.ts";
import type { ServerSocket } from "./workerd.ts";

const upgradable = new WeakSet<Request>();

/** Records that the runtime can upgrade this request. */
export function offerSockets(request: Request): void {
  upgradable.add(request);
}

export function areSocketsOffered(request: Request): boolean {
  return upgradable.has(request);
}

/** A response with status 101, which only workerd's `Response` can be constructed with. */
export class Upgraded extends Response {
  constructor(webSocket: unknown, headers: Headers = new Headers()) {
    super(null, { headers });
    Object.defineProperties(this, { status: { value: 101 }, webSocket: { value: webSocket } });
  }

  /** Returns the socket of an `Upgraded`, and undefined for any other response. */
  static socketIn(response: Response): unknown {
    return response instanceof Upgraded ? Reflect.get(response, "webSocket") : undefined;
  }
}

/** The sending side of a runtime's open socket. */
export interface OpenSocket {
  readonly bufferedAmount?: number;
  send(data: Bytes | string): unknown;
  close(code?: number, reason?: string): void;
}

/** A socket with the events of the WHATWG WebSocket. */
export interface EventSocket extends OpenSocket {
  readonly readyState: number;
  binaryType: string;
  addEventListener(type: "open" | "error", listener: () => void): void;
  addEventListener(type: "message", listener: (event: { data?: unknown }) => void): void;
  addEventListener(
    type: "close",
    listener: (event: { code?: number; reason?: string }) => void,
  ): void;
}

interface SocketEvent {
  readonly data?: unknown;
  readonly code?: number;
  readonly reason?: string;
  readonly message?: string;
}

const OPEN = 1;
const CLOSED = 3;

/** As in workerd, binary messages are `ArrayBuffer`s, and using a closed socket has no effect. */
export class PendingSocket implements ServerSocket {
  binaryType = "arraybuffer";
  readyState = OPEN;
  #socket: OpenSocket | undefined;
  /** What the route did before the handshake ended. Its reader's budget bounds this. */
  #queued: ((socket: OpenSocket) => void)[] = [];
  #listeners: { readonly type: string; readonly listener: (event: SocketEvent) => void }[] = [];

  get bufferedAmount(): number {
    return this.#socket?.bufferedAmount ?? 0;
  }

  accept(): void {}

  addEventListener(type: string, listener: (event: SocketEvent) => void): void {
    this.#listeners.push({ type, listener });
  }

  send(data: Bytes | string): void {
    this.#run((socket) => socket.send(data));
  }

  close(code?: number, reason?: string): void {
    this.#run((socket) => socket.close(code, reason));
    this.readyState = CLOSED;
  }

  /** Forwards the events of a runtime's socket, and sends through `sender` once it is open. */
  attach(socket: EventSocket, sender: OpenSocket = socket): void {
    socket.binaryType = "arraybuffer";
    socket.addEventListener("message", ({ data }) => this.received(data));
    socket.addEventListener("close", ({ code, reason }) =>
      this.closed(code ?? CLOSE_ABNORMAL, reason ?? ""),
    );
    socket.addEventListener("error", () => this.closed(CLOSE_ABNORMAL, ""));
    if (socket.readyState === OPEN) this.opened(sender);
    else socket.addEventListener("open", () => this.opened(sender));
  }

  opened(socket: OpenSocket): void {
    this.#socket = socket;
    for (const step of this.#queued.splice(0)) step(socket);
  }

  received(data: unknown): void {
    this.#emit("message", { data });
  }

  /** Reports that the connection has ended, or that its handshake failed. */
  closed(code: number, reason: string): void {
    this.readyState = CLOSED;
    this.#queued = [];
    this.#emit("close", { code, reason });
    this.#listeners = [];
  }

  #run(step: (socket: OpenSocket) => void): void {
    if (this.readyState === CLOSED) return;
    if (this.#socket === undefined) this.#queued.push(step);
    else step(this.#socket);
  }

  #emit(type: string, event: SocketEvent): void {
    for (const each of this.#listeners) if (each.type === type) each.listener(event);
  }
}
