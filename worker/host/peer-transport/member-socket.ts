/**
 * A `FrameLink` over the WebSocket that another member has opened to a Durable Object. Every
 * outgoing frame passes the fence first, except a pong, which promises nothing.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import type { SocketLike } from "../../../shared/transport/platform.ts";
import { CLOSE, type FrameLink } from "../../../shared/peer/member-links/frame-link.ts";
import type { NodeId } from "../../../shared/raft/types.ts";
import {
  decodePeerFrame,
  encodePeerFrame,
  type LinkEnds,
  type PeerFrame,
} from "../../../shared/wire/peer-codec.ts";
import type { ObjectTimers } from "../object-timers.ts";

export interface SocketLinkOptions {
  /** Called before a frame is sent, in the same event-loop turn. */
  beforeSend(): void;
  /** The object's clock. A frame can carry a lease's grant or renewal, so each one is an input. */
  readonly timers: Pick<ObjectTimers, "inputArrived" | "now">;
}

export class MemberSocket implements FrameLink {
  onFrame: (frame: PeerFrame) => void = () => {};
  /** Called once. */
  onClose: (reason: string) => void = () => {};
  readonly #socket: SocketLike;
  readonly #options: SocketLinkOptions;
  /** Undefined before the hello. */
  #ends: LinkEnds | undefined;
  #lastReceived: number;
  #open = true;

  /** `socket` must be open. */
  constructor(socket: SocketLike, options: SocketLinkOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#lastReceived = options.timers.now();
    socket.binaryType = "arraybuffer";
    socket.addEventListener("message", ({ data }) => this.#receive(data));
    socket.addEventListener("close", ({ reason }) => this.#closed(reason ?? ""));
    socket.addEventListener("error", ({ message }) => this.#closed(message ?? "an error"));
  }

  get isOpen(): boolean {
    return this.#open;
  }

  /** The remote member's id; "0" before the hello. */
  get from(): NodeId {
    return this.#ends?.from ?? "0";
  }

  get lastReceived(): number {
    return this.#lastReceived;
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedAmount ?? 0;
  }

  identify(ends: LinkEnds): void {
    this.#ends = ends;
  }

  send(frame: PeerFrame): void {
    if (!this.#open) return;
    if (frame.kind !== "pong") this.#options.beforeSend();
    try {
      this.#socket.send(encodePeerFrame(frame));
    } catch (error) {
      // The socket has closed, and its close event has not fired yet.
      this.#closed(String(error));
    }
  }

  close(code: number, reason: string): void {
    if (!this.#open) return;
    try {
      this.#socket.close(code, reason.slice(0, 120));
    } finally {
      this.#closed(reason);
    }
  }

  #receive(data: unknown): void {
    const { timers } = this.#options;
    timers.inputArrived();
    if (!this.#open) return;
    this.#lastReceived = timers.now();
    if (!(data instanceof ArrayBuffer)) return this.close(CLOSE.malformed, "a text frame");
    const bytes = new Uint8Array(data);
    if (this.#ends === undefined && bytes.length > LIMITS.peerHelloBytesMax) {
      return this.close(CLOSE.malformed, "the hello is too long");
    }
    const frame = decodePeerFrame(
      bytes,
      this.#ends ?? { from: "1", to: "1" },
      LIMITS.durableFrameBytesMax,
    );
    if (frame.kind === "malformed") return this.close(CLOSE.malformed, frame.reason);
    if (frame.kind === "ping") return this.send({ kind: "pong", number: frame.number });
    if (frame.kind !== "pong") this.onFrame(frame);
  }

  #closed(reason: string): void {
    if (!this.#open) return;
    this.#open = false;
    this.onClose(reason);
  }
}
