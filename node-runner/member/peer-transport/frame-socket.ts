/**
 * A WebSocket that carries frames between members; both ends use it. It decodes frames, exchanges
 * pings, and closes the connection after a silence, since TCP takes minutes to detect a half-open
 * one.
 *
 * Each ping wakes both processes. So the dialler pings, and the listener only if it has sent nothing
 * for a while: the dialler's pings may be queued behind megabytes of entries.
 */
import { performance as nodePerformance } from "node:perf_hooks";
import type { Duplex } from "node:stream";
import type { RawData, WebSocket } from "ws";
import { LIMITS } from "../../../shared/base/limits.ts";
import { CLOSE } from "../../../shared/peer/member-links/frame-link.ts";
import type { FrameLink } from "../../../shared/peer/member-links/frame-link.ts";
import type { NodeId } from "../../../shared/raft/types.ts";
import {
  PEER_FRAME_BYTES_MAX,
  decodePeerFrame,
  encodePeerFrame,
} from "../../../shared/wire/peer-codec.ts";
import type { LinkEnds, PeerFrame } from "../../../shared/wire/peer-codec.ts";
import { RoundTripEstimate } from "./round-trip-estimate.ts";
import { SHORT_FRAME_BYTES_MAX, shortFrame } from "./short-frame.ts";
import type { PeerTraffic } from "./traffic.ts";

export interface FrameSocketEvents {
  onFrame(frame: PeerFrame): void;
  /** Called once; `reason` says who closed the connection, and why. */
  onClose(code: number, reason: string): void;
}

export class FrameSocket implements FrameLink {
  /** The open sockets. They share one timer, which wakes an idle member once for all. */
  static readonly #open = new Set<FrameSocket>();
  static #timer: NodeJS.Timeout | undefined;

  readonly #socket: WebSocket;
  readonly #connection: Duplex;
  readonly #hasDialled: boolean;
  readonly #events: FrameSocketEvents;
  readonly #traffic: PeerTraffic | undefined;
  #ends: LinkEnds;
  #lastReceived = performance.now();
  /** A frame other than a ping was sent since the last `#keepAlive`. */
  #hasSent = false;
  #pings = 0;
  readonly #roundTrip = new RoundTripEstimate();
  /** The event loop's total idle time when the last ping left. */
  #idleAtPing = 0;
  #pingedAt = 0;
  #closeReason: string | undefined;
  #helloPending: boolean;

  /** `socket` must be open. The hello, which a listener receives first, has a tight size limit. */
  constructor(
    socket: WebSocket,
    options: {
      ends: LinkEnds;
      /** The socket underneath the WebSocket. */
      connection: Duplex;
      hasDialled: boolean;
      events: FrameSocketEvents;
      traffic?: PeerTraffic | undefined;
    },
  ) {
    this.#socket = socket;
    this.#events = options.events;
    this.#traffic = options.traffic;
    this.#ends = options.ends;
    this.#helloPending = !options.hasDialled;
    this.#hasDialled = options.hasDialled;
    this.#connection = options.connection;
    socket.on("message", (data, isBinary) => this.#receive(data, isBinary));
    socket.on("error", (error) => (this.#closeReason ??= error.message));
    socket.once("close", (code, reason) => {
      FrameSocket.#open.delete(this);
      this.#events.onClose(code, this.#closeReason ?? reason.toString());
    });
    FrameSocket.#open.add(this);
    FrameSocket.#timer ??= setInterval(
      FrameSocket.#keepAllAlive,
      LIMITS.peerPingMilliseconds,
    ).unref();
  }

  static readonly #keepAllAlive = (): void => {
    for (const socket of FrameSocket.#open) socket.#keepAlive();
    if (FrameSocket.#open.size > 0) return;
    clearInterval(FrameSocket.#timer);
    FrameSocket.#timer = undefined;
  };

  /** The remote member, according to its hello. */
  get from(): NodeId {
    return this.#ends.from;
  }

  /** When the last frame arrived, on the monotonic clock. */
  get lastReceived(): number {
    return this.#lastReceived;
  }

  get roundTripMilliseconds(): number | undefined {
    return this.#roundTrip.milliseconds;
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedAmount;
  }

  /** Records who the two ends are, once the hello has arrived. */
  identify(ends: LinkEnds): void {
    this.#ends = ends;
    this.#helloPending = false;
    // Raise the listener's initial size limit. `ws` has no public API for that on an open socket.
    const receiver = Reflect.get(this.#socket, "_receiver") as object;
    Reflect.set(receiver, "_maxPayload", PEER_FRAME_BYTES_MAX);
  }

  /** Does nothing if the connection is closing. */
  send(frame: PeerFrame): void {
    if (this.#socket.readyState !== this.#socket.OPEN) return;
    const bytes = encodePeerFrame(frame);
    this.#hasSent = frame.kind !== "ping";
    if (!this.#helloPending) this.#traffic?.sent(this.#ends.from, bytes.length);
    // Without compression `ws` writes each frame at once (its `Sender.dispatch`), so both paths
    // stay in order.
    if (bytes.length > SHORT_FRAME_BYTES_MAX) this.#socket.send(bytes);
    else this.#connection.write(shortFrame(bytes, this.#hasDialled));
  }

  close(code: number, reason: string): void {
    this.#closeReason ??= reason;
    this.#socket.close(code, reason.slice(0, 120));
  }

  /** Without the closing handshake: the other side may be gone. */
  terminate(reason: string): void {
    this.#closeReason ??= reason;
    this.#socket.terminate();
  }

  #receive(data: RawData, isBinary: boolean): void {
    if (this.#socket.readyState !== this.#socket.OPEN) return;
    this.#lastReceived = performance.now();
    const bytes = data as Buffer;
    if (!isBinary || (this.#helloPending && bytes.length > LIMITS.peerHelloBytesMax)) {
      return this.close(CLOSE.malformed, isBinary ? "the hello is too long" : "a text frame");
    }
    if (!this.#helloPending) this.#traffic?.received(this.#ends.from, bytes.length);
    const frame = decodePeerFrame(bytes, this.#ends, PEER_FRAME_BYTES_MAX);
    if (frame.kind === "malformed") {
      if (!this.#helloPending) this.#traffic?.malformed(this.#ends.from);
      return this.close(CLOSE.malformed, frame.reason);
    }
    if (frame.kind === "ping") return this.send({ kind: "pong", number: frame.number });
    if (frame.kind === "pong") return this.#ponged(frame.number);
    this.#events.onFrame(frame);
  }

  #ponged(number: number): void {
    if (number !== this.#pings) return;
    const milliseconds = performance.now() - this.#pingedAt;
    const idleMilliseconds = nodePerformance.nodeTiming.idleTime - this.#idleAtPing;
    this.#roundTrip.add({ milliseconds, idleMilliseconds });
    this.#traffic?.roundTrip(this.#ends.from, milliseconds / 1000);
  }

  #keepAlive(): void {
    const idle = performance.now() - this.#lastReceived;
    if (idle > LIMITS.peerIdleMillisecondsMax) return this.terminate("nothing was received");
    const hasSent = this.#hasSent;
    this.#hasSent = false;
    if (this.#helloPending || (hasSent && !this.#hasDialled)) return;
    this.#pings += 1;
    this.#pingedAt = performance.now();
    this.#idleAtPing = nodePerformance.nodeTiming.idleTime;
    this.send({ kind: "ping", number: this.#pings });
  }
}
