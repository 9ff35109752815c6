/**
 * The server side of one HTTP/2 connection (RFC 9113): incoming frames, streams, flow control,
 * flood protection and shutdown. It never throws on client input: a violation ends the stream or
 * the connection with the RFC's error code.
 */
import type { Socket } from "node:net";
import { evictOldest } from "../../../shared/base/bounded-map.ts";
import { readUint32 } from "../../../shared/base/bytes.ts";
import { RisingMap } from "../../../shared/base/rising-map.ts";
import { FloodGuard } from "./flood-guard.ts";
import { FrameReader, type FrameHeader, type FrameSink } from "./frame-reader.ts";
import { HeaderBlock } from "./header-block.ts";
import { prepareHeaders } from "./hpack-encoder.ts";
import { HeaderDecoder } from "./hpack-decoder.ts";
import { SocketOutbox } from "./outbox.ts";
import { ERROR, FLAG, FRAME, INITIAL_WINDOW, SETTING, STREAM_ID_MAX } from "./protocol.ts";
import { WINDOW_MAX } from "./protocol.ts";
import { exceedsReadBudget } from "./read-budget.ts";
import { RequestHead } from "./request-head.ts";
import { Sender } from "./sender.ts";
import { readSettings } from "./settings.ts";
import { Http2Stream, type StreamListener, type StreamOwner } from "./stream.ts";
import {
  STREAM_WINDOW_BYTES,
  CONNECTION_WINDOW_BYTES,
  HEADER_LIST_BYTES_MAX,
  CONNECTION_QUEUE_BYTES_MAX,
  CONNECTION_HELD_BYTES_MAX,
  HANDSHAKE_SECONDS,
} from "./limits.ts";

/** Request bytes held for unfinished messages on all connections; past it a request is refused. */
export const SERVER_HELD_BYTES_MAX = 512 * 1024 * 1024;

/** Header lists of all open streams of one connection together; past it streams are refused. */
export const HTTP2_OPEN_HEADER_BYTES_MAX = 8 * 1024 * 1024;
/** Time in which a failed connection's peer may read the GOAWAY before the socket is destroyed. */
export const HTTP2_LINGER_SECONDS = 2;

/**
 * Output that may wait while the socket is full (acks, small replies); past it the connection is
 * not read.
 */
const HTTP2_UNREAD_OUTPUT_BYTES_MAX = 64 * 1024;

export interface ConnectionOptions {
  /** A request has begun; the returned listener gets its body. */
  onStream(stream: Http2Stream, connection: Http2Connection): StreamListener;
  onClose(connection: Http2Connection): void;
  readonly streamsMax: number;
  /** Bytes that the listeners of all connections hold for incomplete messages. */
  readonly held: { bytes: number };
  /**
   * Idle seconds before the server pings, and seconds that it then waits for input before it
   * disconnects.
   */
  readonly keepaliveSeconds: number;
  readonly keepaliveTimeoutSeconds: number;
}

const HEADERS_TOO_LARGE = prepareHeaders([[":status", "431"]]);
const WINDOW_STEP = CONNECTION_WINDOW_BYTES / 2;
/** How many recently reset streams are remembered. Frames that were in flight on them aren't errors. */
const RECENT_RESETS_MAX = 128;
const KEEPALIVE_PING = Buffer.from("quorate?", "latin1");
/** The ack of this ping proves that the client has read the preceding GOAWAY. */
const GOAWAY_PING = Buffer.from("quorate!", "latin1");

const BY_SOCKET = new WeakMap<Socket, Http2Connection>();

/** Returns a call's connection as the services see it: for HTTP/1.1, that is the socket itself. */
export function connectionOf(socket: Socket): object {
  return BY_SOCKET.get(socket) ?? socket;
}

export class Http2Connection implements FrameSink, StreamOwner {
  readonly socket: Socket;
  readonly sender: Sender;
  /** Running handlers, including those whose stream is gone. The layer above maintains this. */
  runningCalls = 0;
  readonly #options: ConnectionOptions;
  readonly #outbox: SocketOutbox;
  readonly #reader: FrameReader;
  readonly #decoder = new HeaderDecoder();
  readonly #guard = new FloodGuard();
  readonly #streams = new RisingMap<Http2Stream>();
  readonly #recentResets = new Set<number>();
  #openHeaderBytes = 0;
  #heldBytes = 0;
  /** The highest stream that the client has opened. */
  #lastId = 0;
  /** The value of `#lastId` before the current chunk. */
  #formerId = 0;
  #block: HeaderBlock | undefined;
  #receiveWindow: number = CONNECTION_WINDOW_BYTES;
  #consumedBytes = 0;
  #hasSettings = false;
  #replyFramesSeen = 0;
  /**
   * In `draining`, GOAWAY was announced. In `drained`, new streams are refused. In `failed`, input
   * is discarded until the socket closes.
   */
  #state: "open" | "draining" | "drained" | "failed" | "closed" = "open";
  /** No stream above it will be served; the GOAWAY that says so can only lower it. */
  #goawayId: number = STREAM_ID_MAX;
  #lingerSeconds = 0;
  /**
   * Seconds since the connection, its incomplete header block or its failure began; and since the
   * last input.
   */
  #seconds = 0;
  #idleSeconds = 0;

  constructor(socket: Socket, options: ConnectionOptions) {
    this.socket = socket;
    BY_SOCKET.set(socket, this);
    this.#options = options;
    this.#outbox = new SocketOutbox(socket);
    this.sender = new Sender(this.#outbox);
    this.#reader = new FrameReader(this);
    socket.on("data", (chunk: Buffer) => this.receive(chunk));
    socket.on("drain", () => this.#drained());
    socket.on("end", () => {
      if (this.#state !== "failed") this.#closed();
    });
    socket.on("close", () => this.#closed());
    socket.on("error", () => this.#closed());
    this.sender.settings([
      [SETTING.maxConcurrentStreams, options.streamsMax],
      [SETTING.initialWindowSize, STREAM_WINDOW_BYTES],
      [SETTING.maxHeaderListSize, HEADER_LIST_BYTES_MAX],
    ]);
    this.sender.windowUpdate(0, CONNECTION_WINDOW_BYTES - INITIAL_WINDOW);
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** True while a request is in flight, or the client hasn't read all output. */
  get isBusy(): boolean {
    if (this.#state === "closed") return false;
    return this.#streams.size > 0 || this.#outbox.bytes > 0 || this.socket.writableLength > 0;
  }

  /** Streamed responses don't count, or a paused watch would hold back its connection's reads. */
  get unsentBytes(): number {
    const { queuedBytes, streamedBytes } = this.sender;
    return this.socket.destroyed ? 0 : this.#outbox.bytes + queuedBytes - streamedBytes;
  }

  /* Input. */

  receive(chunk: Buffer): void {
    this.#idleSeconds = 0;
    if (this.#state === "failed" || this.#state === "closed") return;
    this.#outbox.cork();
    this.#formerId = this.#lastId;
    this.#reader.read(chunk);
    this.#outbox.uncork();
    const unread = this.#outbox.bytes + this.sender.queuedBytes;
    if (this.#outbox.isFull && unread > HTTP2_UNREAD_OUTPUT_BYTES_MAX) {
      this.socket.pause();
    } else if (exceedsReadBudget((this.#lastId - this.#formerId) / 2)) {
      this.socket.pause();
      setImmediate(() => this.socket.resume());
    }
  }

  #drained(): void {
    this.#outbox.drained();
    if (this.#state === "failed") {
      this.#endSocket();
      return;
    }
    this.sender.pump();
    this.#outbox.flush();
    if (this.socket.isPaused() && !this.#outbox.isFull) this.socket.resume();
  }

  unreadable(reason: "preface" | "frame size"): void {
    this.#fail(reason === "preface" ? ERROR.protocol : ERROR.frameSize, `bad ${reason}`);
  }

  frame(header: FrameHeader, source: Buffer, start: number, end: number): boolean {
    const { type, flags, id } = header;
    if (this.#state === "failed" || this.#state === "closed") return false;
    if (this.#block !== undefined && (type !== FRAME.continuation || id !== this.#block.id)) {
      return this.#fail(ERROR.protocol, "a header block is interrupted");
    }
    if (!this.#hasSettings && (type !== FRAME.settings || (flags & FLAG.ack) !== 0)) {
      return this.#fail(ERROR.protocol, "the first frame must be SETTINGS");
    }
    switch (type) {
      case FRAME.data:
        return this.#data(id, flags, source, start, end);
      case FRAME.headers:
        return this.#headers(id, flags, source, start, end);
      case FRAME.priority:
        return this.#priority(id, end - start);
      case FRAME.rstStream:
        return this.#rstStream(id, source, start, end);
      case FRAME.settings:
        return this.#settings(id, flags, source, start, end);
      case FRAME.pushPromise:
        return this.#fail(ERROR.protocol, "clients don't push");
      case FRAME.ping:
        return this.#ping(id, flags, source, start, end);
      case FRAME.goaway:
        if (id !== 0) return this.#fail(ERROR.protocol, "GOAWAY on a stream");
        if (end - start < 8) return this.#fail(ERROR.frameSize, "GOAWAY is too short");
        return true;
      case FRAME.windowUpdate:
        return this.#windowUpdate(id, source, start, end);
      case FRAME.continuation:
        return this.#continuation(flags, source, start, end);
      default:
        return this.#guard.takeIdleFrame() || this.#flooded("unknown frames");
    }
  }

  #isIdle(id: number): boolean {
    return id > this.#lastId || (id & 1) === 0;
  }

  #data(id: number, flags: number, source: Buffer, start: number, end: number): boolean {
    if (id === 0) return this.#fail(ERROR.protocol, "DATA on stream 0");
    if (this.#isIdle(id)) return this.#fail(ERROR.protocol, "DATA on an idle stream");
    const flowBytes = end - start;
    const ends = (flags & FLAG.endStream) !== 0;
    let from = start;
    let to = end;
    if ((flags & FLAG.padded) !== 0) {
      to -= start < end ? (source[start] as number) : 0;
      from += 1;
      if (from > to) return this.#fail(ERROR.protocol, "padding exceeds the frame");
    }
    if (from === to && !ends && !this.#guard.takeIdleFrame()) return this.#flooded("empty DATA");
    this.#receiveWindow -= flowBytes;
    if (this.#receiveWindow < 0) return this.#fail(ERROR.flowControl, "window exceeded");
    const stream = this.#streams.get(id);
    if (stream === undefined || stream.hasEnded) {
      this.consumed(flowBytes);
      if (this.#recentResets.has(id)) return true;
      return this.#streamError(id, ERROR.streamClosed);
    }
    if (!stream.receive(source.subarray(from, to), flowBytes)) {
      this.consumed(flowBytes);
      return this.#streamError(id, ERROR.flowControl);
    }
    if (stream.isOver) return true;
    if (!stream.isBodyAsAnnounced(ends)) return this.#streamError(id, ERROR.protocol);
    if (ends) stream.receiveEnd();
    return true;
  }

  #headers(id: number, flags: number, source: Buffer, start: number, end: number): boolean {
    if ((id & 1) === 0) return this.#fail(ERROR.protocol, "HEADERS on a stream of the server");
    let from = start;
    let to = end;
    if ((flags & FLAG.padded) !== 0) {
      to -= start < end ? (source[start] as number) : 0;
      from += 1;
    }
    if ((flags & FLAG.priority) !== 0) from += 5;
    if (from > to) return this.#fail(ERROR.protocol, "padding exceeds the frame");
    const ends = (flags & FLAG.endStream) !== 0;
    if ((flags & FLAG.endHeaders) !== 0) return this.#header(id, ends, source, from, to);
    this.#block = new HeaderBlock(id, ends, (bytes) => this.hold(bytes));
    this.#seconds = 0;
    this.#block.add(source, from, to);
    return true;
  }

  #continuation(flags: number, source: Buffer, start: number, end: number): boolean {
    const block = this.#block;
    if (block === undefined) return this.#fail(ERROR.protocol, "CONTINUATION without HEADERS");
    if (!block.add(source, start, end)) return this.#flooded("header block too large");
    if ((flags & FLAG.endHeaders) === 0) return true;
    this.#block = undefined;
    const whole = block.join();
    block.drop();
    return this.#header(block.id, block.endsStream, whole, 0, whole.length);
  }

  /** Handles a complete header block: a request, trailers, or a late block to ignore. */
  #header(id: number, ends: boolean, source: Buffer, start: number, end: number): boolean {
    const head = new RequestHead();
    if (!this.#decoder.decode(source, start, end, head)) {
      return this.#fail(ERROR.compression, "malformed header block");
    }
    if (id > this.#lastId) return this.#request(id, ends, head);
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      if (this.#recentResets.has(id)) return true;
      return this.#fail(ERROR.streamClosed, "HEADERS on a closed stream");
    }
    if (stream.hasEnded) return this.#streamError(id, ERROR.streamClosed);
    if (!ends || !head.isTrailers() || !stream.isBodyAsAnnounced(true)) {
      return this.#streamError(id, ERROR.protocol);
    }
    stream.receiveEnd();
    return true;
  }

  #request(id: number, ends: boolean, head: RequestHead): boolean {
    this.#lastId = id;
    if (this.#state === "drained") {
      this.sender.rstStream(id, ERROR.refusedStream);
      this.#rememberReset(id);
      return true;
    }
    if (
      this.#streams.size >= this.#options.streamsMax ||
      this.#openHeaderBytes > HTTP2_OPEN_HEADER_BYTES_MAX ||
      this.sender.queuedBytes > CONNECTION_QUEUE_BYTES_MAX
    ) {
      return this.#streamError(id, ERROR.refusedStream);
    }
    if (head.isTooLarge) {
      this.sender.headers(id, HEADERS_TOO_LARGE, true);
      return this.#streamError(id, ERROR.none);
    }
    if (!head.isRequest() || (ends && head.contentLength > 0)) {
      return this.#streamError(id, ERROR.protocol);
    }
    const stream = new Http2Stream(this, id, head);
    this.#streams.add(id, stream);
    this.#openHeaderBytes += head.bytes;
    stream.listener = this.#options.onStream(stream, this);
    if (ends && !stream.isOver) stream.receiveEnd();
    return true;
  }

  #priority(id: number, length: number): boolean {
    if (id === 0) return this.#fail(ERROR.protocol, "PRIORITY on stream 0");
    if (length !== 5) return this.#streamError(id, ERROR.frameSize);
    return this.#guard.takeIdleFrame() || this.#flooded("PRIORITY");
  }

  #rstStream(id: number, source: Buffer, start: number, end: number): boolean {
    if (end - start !== 4) return this.#fail(ERROR.frameSize, "RST_STREAM has four octets");
    if (id === 0 || this.#isIdle(id)) {
      return this.#fail(ERROR.protocol, "RST_STREAM on an idle stream");
    }
    // Resetting a stream from an earlier chunk is free: it has cost no more than a complete call.
    if (id > this.#formerId && !this.#guard.takeReset()) return this.#flooded("resets");
    this.#streams.get(id)?.receiveReset(readUint32(source, start));
    return true;
  }

  #settings(id: number, flags: number, source: Buffer, start: number, end: number): boolean {
    if (id !== 0) return this.#fail(ERROR.protocol, "SETTINGS on a stream");
    if ((flags & FLAG.ack) !== 0) {
      return end === start || this.#fail(ERROR.frameSize, "a SETTINGS ack is empty");
    }
    if (!this.#guard.takeSettings()) return this.#flooded("SETTINGS");
    const settings = readSettings(source, start, end);
    if (settings.error !== ERROR.none) return this.#fail(settings.error, "bad SETTINGS");
    this.#hasSettings = true;
    if (settings.headerTableBytesMin !== undefined) {
      this.sender.setHeaderTableBytes(settings.headerTableBytesMin);
    }
    this.sender.settingsAck();
    if (settings.initialWindow === undefined) return true;
    return this.#resizeStreamWindows(settings.initialWindow);
  }

  #resizeStreamWindows(window: number): boolean {
    const change = window - this.sender.streamWindow;
    this.sender.streamWindow = window;
    for (const stream of this.#streams.values()) {
      stream.sendWindow += change;
      if (stream.sendWindow > WINDOW_MAX) return this.#fail(ERROR.flowControl, "window overflow");
      if (stream.queuedBytes > 0) this.sender.ready(stream);
    }
    return true;
  }

  #ping(id: number, flags: number, source: Buffer, start: number, end: number): boolean {
    if (id !== 0) return this.#fail(ERROR.protocol, "PING on a stream");
    if (end - start !== 8) return this.#fail(ERROR.frameSize, "PING has eight octets");
    if ((flags & FLAG.ack) !== 0) {
      if (GOAWAY_PING.equals(source.subarray(start, end))) this.refuseStreams();
      return true;
    }
    if (this.sender.replyFrames !== this.#replyFramesSeen) {
      this.#replyFramesSeen = this.sender.replyFrames;
      this.#guard.replied();
    }
    if (!this.#guard.takePing()) return this.#flooded("PING");
    this.sender.acks.pinged(source, start);
    return true;
  }

  #windowUpdate(id: number, source: Buffer, start: number, end: number): boolean {
    if (end - start !== 4) return this.#fail(ERROR.frameSize, "WINDOW_UPDATE has four octets");
    const increment = readUint32(source, start) & WINDOW_MAX;
    if (id === 0) {
      if (increment === 0) return this.#fail(ERROR.protocol, "WINDOW_UPDATE by 0");
      this.sender.window += increment;
      if (this.sender.window > WINDOW_MAX) return this.#fail(ERROR.flowControl, "window overflow");
      this.sender.pump();
      return true;
    }
    if (this.#isIdle(id)) return this.#fail(ERROR.protocol, "WINDOW_UPDATE on an idle stream");
    const stream = this.#streams.get(id);
    if (stream === undefined) return true;
    if (increment === 0) return this.#streamError(id, ERROR.protocol);
    stream.sendWindow += increment;
    if (stream.sendWindow > WINDOW_MAX) return this.#streamError(id, ERROR.flowControl);
    if (stream.queuedBytes > 0) this.sender.ready(stream);
    return true;
  }

  /* Streams. */

  consumed(length: number): void {
    this.#consumedBytes += length;
    if (this.#consumedBytes < WINDOW_STEP) return;
    this.sender.windowUpdate(0, this.#consumedBytes);
    this.#receiveWindow += this.#consumedBytes;
    this.#consumedBytes = 0;
  }

  hold(bytes: number): boolean {
    const { held } = this.#options;
    this.#heldBytes += bytes;
    held.bytes += bytes;
    return this.#heldBytes <= CONNECTION_HELD_BYTES_MAX && held.bytes <= SERVER_HELD_BYTES_MAX;
  }

  streamOver(stream: Http2Stream, isReset: boolean): void {
    this.#streams.delete(stream.id);
    this.#openHeaderBytes -= stream.head.bytes;
    if (isReset) this.#rememberReset(stream.id);
    if (this.#state === "drained" && this.#streams.size === 0) this.#end(HANDSHAKE_SECONDS);
  }

  #rememberReset(id: number): void {
    this.#recentResets.add(id);
    evictOldest(this.#recentResets, RECENT_RESETS_MAX);
  }

  /** Resets a stream for a client's violation. It counts as a reset by the client (MadeYouReset). */
  #streamError(id: number, code: number): boolean {
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      this.sender.rstStream(id, code);
      this.#rememberReset(id);
    } else {
      stream.fail(code);
    }
    return this.#guard.takeReset() || this.#flooded("provoked resets");
  }

  /** Termination. */

  #flooded(what: string): false {
    return this.#fail(ERROR.enhanceYourCalm, `too many: ${what}`);
  }

  /** A connection error: GOAWAY, all streams end, and the rest of the input is dropped. */
  #fail(code: number, reason: string): false {
    if (this.#state === "failed" || this.#state === "closed") return false;
    this.sender.goaway(Math.min(this.#lastId, this.#goawayId), code, reason);
    this.#end(HTTP2_LINGER_SECONDS);
    return false;
  }

  /** Flushes the output and closes, giving the client some time to read it. */
  #end(lingerSeconds: number): void {
    this.#state = "failed";
    this.#seconds = 0;
    this.#lingerSeconds = lingerSeconds;
    this.sender.acks.release();
    this.#resetAll(ERROR.cancel);
    this.#outbox.flush();
    this.#endSocket();
    this.socket.resume();
  }

  #endSocket(): void {
    if (this.#outbox.bytes === 0) this.socket.end();
  }

  #closed(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#block?.drop();
    this.#resetAll(ERROR.cancel);
    this.#options.onClose(this);
    this.socket.destroy();
  }

  #resetAll(code: number): void {
    for (const stream of this.#streams.values()) stream.receiveReset(code);
  }

  /**
   * Starts a graceful shutdown. Streams that the client opens before it has read the GOAWAY are
   * still served (section 6.8).
   */
  shutdown(): void {
    if (this.#state !== "open") return;
    this.#state = "draining";
    this.sender.goaway(STREAM_ID_MAX, ERROR.none, "shutdown");
    this.sender.ping(GOAWAY_PING, 0, 0);
  }

  /** Completes `shutdown`: refuses all streams after those already opened. */
  refuseStreams(): void {
    if (this.#state !== "draining") return;
    this.#state = "drained";
    this.#goawayId = this.#lastId;
    this.sender.goaway(this.#goawayId, ERROR.none, "shutdown");
    if (this.#streams.size === 0) this.#end(HANDSHAKE_SECONDS);
  }

  destroy(): void {
    this.#closed();
  }

  /** Called once a second. */
  sweep(): void {
    this.#guard.refill();
    this.#seconds += 1;
    this.#idleSeconds += 1;
    if (this.#state === "failed") {
      if (this.#seconds > this.#lingerSeconds) this.#closed();
      return;
    }
    const isWaiting = !this.#hasSettings || this.#block !== undefined;
    if (isWaiting && this.#seconds > HANDSHAKE_SECONDS) {
      this.#fail(ERROR.enhanceYourCalm, "too slow");
      return;
    }
    const { keepaliveSeconds, keepaliveTimeoutSeconds } = this.#options;
    if (this.#idleSeconds === keepaliveSeconds) this.sender.ping(KEEPALIVE_PING, 0, 0);
    if (this.#idleSeconds >= keepaliveSeconds + keepaliveTimeoutSeconds) this.#closed();
  }
}
