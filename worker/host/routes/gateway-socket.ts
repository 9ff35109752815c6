/**
 * A Durable Object's WebSocket as the JSON gateway needs it. The runtime's sockets can't send
 * fragments, stop reading or signal a drain. So a message is assembled before it is sent, incoming
 * messages queue up to a limit while the call is paused, and a full send buffer is polled.
 */
import { utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { HEARTBEAT } from "../../../shared/peer/gateway/heartbeat.ts";
import type { GatewaySocket } from "../../../shared/peer/gateway/socket-exchange.ts";
import {
  CLOSE_NORMAL,
  CLOSE_SERVICE_RESTART,
  CLOSE_TOO_BIG,
  CLOSE_TRY_AGAIN_LATER,
} from "../../../shared/wire/close-codes.ts";
import type { ServerSocket } from "../../http/workerd.ts";
import type { Fence } from "../../sql/fence.ts";
import type { LinkRoom, RoomLink } from "../link/link-room.ts";

/** A sender waits once this much is unsent. */
const BUFFERED_BYTES = 1024 * 1024;
const POLL_MILLISECONDS = 10;
/** The platform closes a socket that carries a larger message. */
const MESSAGE_BYTES_MAX = 32 * 1024 * 1024;

export class ObjectGatewaySocket implements GatewaySocket {
  readonly #socket: ServerSocket;
  readonly #fence: Pick<Fence, "tryPass">;
  readonly #room: LinkRoom;
  readonly #onClose: (() => void)[] = [];
  #onMessage: (message: Bytes) => void = () => undefined;
  #onDrain: () => void = () => undefined;
  #outgoing = "";
  #incoming: Bytes[] = [];
  #incomingBytes = 0;
  #isPaused = false;
  #isFull = false;
  #isOpen = true;

  readonly #link: RoomLink = {
    unsentBytes: () => this.#socket.bufferedAmount ?? 0,
    drained: () => {
      if (!this.#isFull) this.#onDrain();
    },
    end: () => this.#close(CLOSE_TRY_AGAIN_LATER, "the client reads too slowly"),
  };

  /** `socket` has been accepted. */
  constructor(socket: ServerSocket, fence: Pick<Fence, "tryPass">, room: LinkRoom) {
    this.#socket = socket;
    this.#fence = fence;
    this.#room = room;
    room.enter(this.#link);
    socket.addEventListener("message", ({ data }) => {
      const message = typeof data === "string" ? utf8(data) : new Uint8Array(data as ArrayBuffer);
      void room.timers.admit(() => this.#receive(message));
    });
    // The end of the socket must not overtake its messages.
    const closed = (): void => void room.timers.admit(() => this.#closed());
    socket.addEventListener("close", closed);
    socket.addEventListener("error", closed);
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  send(part: string, isLastPart: boolean): boolean {
    if (!this.#isOpen) return false;
    this.#outgoing += part;
    if (this.#outgoing.length > MESSAGE_BYTES_MAX) {
      this.#close(CLOSE_TOO_BIG, "the response exceeds 32 MiB: use POST, or set a limit");
      return false;
    }
    if (!isLastPart) return true;
    if (!this.#fence.tryPass()) {
      this.#close(CLOSE_SERVICE_RESTART, "the store restarts");
      return false;
    }
    this.#socket.send(this.#outgoing);
    this.#room.add(this.#outgoing.length);
    this.#outgoing = "";
    if (!this.#isFull && this.#link.unsentBytes() > BUFFERED_BYTES) {
      this.#isFull = true;
      this.#pollLater();
    }
    return !this.#isFull;
  }

  /** It carries no data, so it needs no fence row. */
  heartbeat(): void {
    if (this.#isOpen) this.#socket.send(HEARTBEAT);
  }

  close(): void {
    this.#close(CLOSE_NORMAL, "");
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    const queued = this.#incoming;
    this.#incoming = [];
    this.#incomingBytes = 0;
    for (const message of queued) this.#receive(message);
  }

  isCrowded(): boolean {
    return this.#room.isCrowdedFor(this.#link);
  }

  onMessage(callback: (message: Bytes) => void): void {
    this.#onMessage = callback;
  }

  onDrain(callback: () => void): void {
    this.#onDrain = callback;
  }

  onClose(callback: () => void): void {
    this.#onClose.push(callback);
  }

  #receive(message: Bytes): void {
    if (!this.#isOpen) return;
    if (!this.#isPaused) return this.#onMessage(message);
    this.#incoming.push(message);
    this.#incomingBytes += message.length;
    if (this.#incomingBytes > LIMITS.linkUnsentBytesSlow) {
      this.#close(CLOSE_TRY_AGAIN_LATER, "the client sends faster than it reads");
    }
  }

  #pollLater(): void {
    this.#room.timers.after(POLL_MILLISECONDS, () => {
      if (!this.#isOpen) return;
      if (this.#link.unsentBytes() > BUFFERED_BYTES / 2) return this.#pollLater();
      this.#isFull = false;
      this.#onDrain();
    });
  }

  #close(code: number, reason: string): void {
    if (this.#isOpen) this.#socket.close(code, reason);
    this.#closed();
  }

  #closed(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#outgoing = "";
    this.#room.leave(this.#link);
    // This may be called while events are delivered, which must not be interrupted.
    this.#room.timers.defer(() => {
      for (const callback of this.#onClose) callback();
    });
  }
}
