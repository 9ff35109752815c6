/**
 * A gRPC client connection: HTTP/2 frames (RFC 9113) over a socket, with the frame reader and HPACK
 * codec of the project's own server. Loading `node:http2` would take longer than a whole call.
 */
import type { Socket } from "node:net";
import { readUint32, writeUint32 } from "../../../shared/base/bytes.ts";
import { deferred } from "../../../shared/base/deferred.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { NotHttp2Error, NotProcessedError, SilentCloseError } from "./connection.ts";
import type { Connection, StreamOptions } from "./connection.ts";
import { reasonOf } from "./endpoint.ts";
import { GrpcStream, STREAM_WINDOW } from "./grpc-stream.ts";
import { Keepalive } from "./keepalive.ts";
import type { KeepaliveSettings } from "./keepalive.ts";
import { FrameReader } from "../http2/frame-reader.ts";
import type { FrameHeader } from "../http2/frame-reader.ts";
import { HeaderDecoder } from "../http2/hpack-decoder.ts";
import { HeaderEncoder, prepareHeaders } from "../http2/hpack-encoder.ts";
import {
  ERROR,
  FLAG,
  FRAME,
  FRAME_HEADER_BYTES,
  INITIAL_WINDOW,
  PREFACE,
  SETTING,
  WINDOW_MAX,
  writeFrameHeader,
} from "../http2/protocol.ts";

const FRAME_BYTES_MAX = 16 * 1024;
const IF_TLS = "; if the server uses TLS, begin its address with https://";
const NOT_HTTP2 = "it doesn't speak HTTP/2, which gRPC needs";
const STOPPING = "the server is shutting down";

export interface GrpcOptions {
  readonly authority: string;
  readonly keepalive: KeepaliveSettings;
  /** There are other endpoints, so it pays to find out early that this one hangs. */
  readonly canFailOver: boolean;
}

export class GrpcConnection implements Connection {
  readonly #handshake = deferred();
  /** Resolves when the server's SETTINGS have arrived. */
  readonly ready = this.#handshake.promise;
  readonly #keepalive: Keepalive;
  readonly #socket: Socket;
  readonly #authority: string;
  readonly #encoder = new HeaderEncoder();
  readonly #decoder = new HeaderDecoder();
  readonly #streams = new Map<number, GrpcStream>();
  #nextStream = 1;
  #streamsMax = Infinity;
  #window = INITIAL_WINDOW;
  #streamWindow = INITIAL_WINDOW;
  #received = 0;
  /** A header block whose CONTINUATION frames are still to come. */
  #block: { readonly id: number; readonly flags: number; readonly parts: Buffer[] } | undefined;
  #error: RpcError | undefined;
  #isDraining = false;

  /** `socket` is connected, and has finished its TLS handshake if it has one. */
  constructor(socket: Socket, { authority, keepalive, canFailOver }: GrpcOptions) {
    this.#socket = socket;
    this.#authority = authority;
    this.#keepalive = new Keepalive(keepalive, {
      hasStreams: () => this.#streams.size > 0,
      wantsProbe: () => canFailOver && [...this.#streams.values()].some((each) => each.isWaiting),
      ping: () => this.#send(FRAME.ping, 0, 0, Buffer.alloc(8)),
      onUnresponsive: () => this.#abandon(),
    });
    const reader = new FrameReader(
      {
        frame: (header, source, start, end) => this.#frame(header, source.subarray(start, end)),
        unreadable: () => this.close(new NotHttp2Error("unavailable", NOT_HTTP2)),
      },
      { hasPreface: false },
    );
    let hasInput = false;
    const lost = (reason: string): void => {
      // A server that expects TLS says nothing, or nothing readable.
      const mayExpectTls = !hasInput && !("encrypted" in socket);
      if (mayExpectTls) this.close(new SilentCloseError("unavailable", `${reason}${IF_TLS}`));
      else this.#fail(reason);
    };
    socket.on("data", (chunk: Buffer) => {
      hasInput = true;
      this.#keepalive.onInput();
      reader.read(chunk);
    });
    socket.on("error", (error) => lost(reasonOf(error)));
    socket.on("close", () => lost("the connection ended"));
    const settings = Buffer.alloc(6);
    settings.writeUInt16BE(SETTING.initialWindowSize);
    settings.writeUInt32BE(STREAM_WINDOW, 2);
    socket.write(PREFACE);
    this.#send(FRAME.settings, 0, 0, settings);
    // Flow control is per stream, so the connection gets the largest window.
    this.#grant(0, WINDOW_MAX - INITIAL_WINDOW);
  }

  get hasRoom(): boolean {
    return !this.isClosed && !this.#isDraining && this.#streams.size < this.#streamsMax;
  }

  get isClosed(): boolean {
    return this.#error !== undefined;
  }

  open(path: string, { metadata, isRepeatable }: StreamOptions): GrpcStream {
    const id = this.#nextStream;
    this.#nextStream += 2;
    const headers = prepareHeaders([
      [":method", "POST"],
      [":scheme", "encrypted" in this.#socket ? "https" : "http"],
      [":path", `/${path}`],
      [":authority", this.#authority],
      ["content-type", "application/grpc"],
      ["te", "trailers"],
      ...metadata,
    ]);
    const block = Buffer.alloc(this.#encoder.bytesMax(headers));
    const length = this.#encoder.encode(headers, block, 0);
    const stream = new GrpcStream({
      isRepeatable,
      window: this.#streamWindow,
      write: () => this.#flush(id, stream),
      grant: (bytes) => this.#grant(id, bytes),
      cancel: () => {
        this.#reset(id);
        this.#finish(id, undefined);
      },
    });
    this.#streams.set(id, stream);
    this.#send(FRAME.headers, FLAG.endHeaders, id, block.subarray(0, length));
    return stream;
  }

  drain(): void {
    this.#isDraining = true;
    this.#closeIfDrained();
  }

  /** The server seems to hang. Writes keep waiting for it, because they can't be sent again. */
  #abandon(): void {
    for (const [id, stream] of this.#streams) {
      if (!stream.isRepeatable) continue;
      this.#reset(id);
      this.#finish(
        id,
        new RpcError("unavailable", "the server doesn't respond to keepalive pings"),
      );
    }
    this.drain();
  }

  #reset(id: number): void {
    this.#send(FRAME.rstStream, 0, id, Buffer.of(0, 0, 0, ERROR.cancel));
  }

  #fail(reason: string): void {
    this.close(new RpcError("unavailable", reason));
  }

  close(error = new RpcError("canceled", "the connection was closed")): void {
    if (this.#error !== undefined) return;
    this.#error = error;
    this.#handshake.reject(error);
    this.#keepalive.stop();
    this.#socket.destroy();
    for (const stream of this.#streams.values()) stream.end(this.#error);
    this.#streams.clear();
  }

  #send(type: number, flags: number, id: number, payload: Uint8Array): void {
    const frame = Buffer.allocUnsafe(FRAME_HEADER_BYTES + payload.length);
    writeFrameHeader(frame, 0, { length: payload.length, type, flags, id });
    frame.set(payload, FRAME_HEADER_BYTES);
    this.#socket.write(frame);
  }

  #grant(id: number, bytes: number): void {
    const payload = Buffer.alloc(4);
    writeUint32(payload, 0, bytes);
    this.#send(FRAME.windowUpdate, 0, id, payload);
  }

  /** Sends what both windows have room for. */
  #flush(id: number, stream: GrpcStream): void {
    for (;;) {
      const room = Math.min(this.#window, stream.window, FRAME_BYTES_MAX);
      const next = stream.take(Math.max(0, room));
      if (next === undefined) return;
      this.#window -= next.bytes.length;
      this.#send(FRAME.data, next.isLast ? FLAG.endStream : 0, id, next.bytes);
    }
  }

  #frame({ type, flags, id }: FrameHeader, payload: Buffer): boolean {
    switch (type) {
      case FRAME.data:
        this.#keepalive.onResponse();
        this.#data(id, flags, payload);
        break;
      case FRAME.headers:
        this.#keepalive.onResponse();
        this.#block = { id, flags, parts: [unpadded(payload, flags)] };
        if ((flags & FLAG.endHeaders) !== 0) this.#headers();
        break;
      case FRAME.continuation:
        this.#block?.parts.push(Buffer.from(payload));
        if ((flags & FLAG.endHeaders) !== 0) this.#headers();
        break;
      case FRAME.settings:
        if ((flags & FLAG.ack) === 0) this.#settings(payload);
        break;
      case FRAME.ping:
        if ((flags & FLAG.ack) === 0) this.#send(FRAME.ping, FLAG.ack, 0, payload);
        break;
      case FRAME.windowUpdate:
        this.#windowUpdate(id, readUint32(payload, 0));
        break;
      case FRAME.rstStream:
        this.#finish(
          id,
          readUint32(payload, 0) === ERROR.refusedStream
            ? new NotProcessedError("unavailable", "the server refused the stream")
            : new RpcError("unavailable", "the server reset the stream"),
        );
        break;
      case FRAME.goaway:
        this.#goaway(payload);
        break;
      default:
    }
    return this.#error === undefined;
  }

  /** The server still finishes the streams up to the id that it names. */
  #goaway(payload: Buffer): void {
    if (readUint32(payload, 4) === ERROR.enhanceYourCalm) this.#keepalive.onTooManyPings();
    for (const id of this.#streams.keys()) {
      if (id > readUint32(payload, 0))
        this.#finish(id, new NotProcessedError("unavailable", STOPPING));
    }
    this.drain();
  }

  #data(id: number, flags: number, payload: Buffer): void {
    this.#received += payload.length;
    if (this.#received > WINDOW_MAX / 2) {
      this.#grant(0, this.#received);
      this.#received = 0;
    }
    const stream = this.#streams.get(id);
    stream?.receive(unpadded(payload, flags), payload.length);
    if ((flags & FLAG.endStream) !== 0) this.#finish(id, stream?.outcome());
  }

  #headers(): void {
    const block = this.#block;
    if (block === undefined) return;
    this.#block = undefined;
    const stream = this.#streams.get(block.id);
    const whole = Buffer.concat(block.parts);
    // The block of a closed stream is decoded too, to keep the HPACK table in sync.
    const sink = { add: ({ name, value }: HeaderField) => stream?.headers.set(name, value) };
    const hasPriority = (block.flags & FLAG.priority) !== 0;
    if (!this.#decoder.decode(whole, hasPriority ? 5 : 0, whole.length, sink)) {
      this.#fail("its headers are malformed");
    } else if ((block.flags & FLAG.endStream) !== 0) this.#finish(block.id, stream?.outcome());
  }

  #finish(id: number, error: RpcError | undefined): void {
    const stream = this.#streams.get(id);
    this.#streams.delete(id);
    stream?.end(error);
    this.#closeIfDrained();
  }

  #closeIfDrained(): void {
    if (this.#isDraining && this.#streams.size === 0) this.#fail(STOPPING);
  }

  #settings(payload: Buffer): void {
    for (let at = 0; at + 6 <= payload.length; at += 6) {
      const setting = payload.readUInt16BE(at);
      const value = payload.readUInt32BE(at + 2);
      if (setting === SETTING.headerTableSize) this.#encoder.setTableBytes(value);
      if (setting === SETTING.maxConcurrentStreams) this.#streamsMax = Math.max(1, value);
      if (setting !== SETTING.initialWindowSize) continue;
      for (const stream of this.#streams.values()) stream.window += value - this.#streamWindow;
      this.#streamWindow = value;
    }
    this.#send(FRAME.settings, FLAG.ack, 0, Buffer.alloc(0));
    this.#handshake.resolve();
    for (const [id, stream] of this.#streams) this.#flush(id, stream);
  }

  #windowUpdate(id: number, bytes: number): void {
    const own = this.#streams.get(id);
    if (id === 0) this.#window += bytes;
    else if (own !== undefined) own.window += bytes;
    for (const [each, stream] of this.#streams) this.#flush(each, stream);
  }
}

interface HeaderField {
  readonly name: string;
  readonly value: string;
}

/** Copies a payload without its pad length and padding. */
function unpadded(payload: Buffer, flags: number): Buffer {
  if ((flags & FLAG.padded) === 0) return Buffer.from(payload);
  return Buffer.from(payload.subarray(1, payload.length - (payload[0] as number)));
}
