/**
 * The load generator's gRPC client. It writes HTTP/2 frames directly to a socket, so that a call
 * costs it a few microseconds and the server is what gets measured. It parses each chunk in one
 * pass, and sends all resulting requests in one write. Repeated headers use the HPACK dynamic
 * table, as in real clients.
 *
 * It honours flow control and responds to pings and settings. Anything unexpected (a reset, GOAWAY,
 * a malformed frame) fails the affected calls. It never retries.
 */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { HeaderField } from "../../../node-runner/network/http2/header-field.ts";
import { HeaderDecoder } from "../../../node-runner/network/http2/hpack-decoder.ts";
import {
  FLAG,
  FRAME,
  FRAME_HEADER_BYTES,
  INITIAL_WINDOW,
  PREFACE,
  SETTING,
  WINDOW_MAX,
  writeFrameHeader,
} from "../../../node-runner/network/http2/protocol.ts";
import { writeUint32 } from "../../../shared/base/bytes.ts";

const OUT_BYTES = 64 * 1024;
/** HTTP/2's default maximum frame size. */
const FRAME_BYTES_MAX = 16 * 1024;
/** The size of one read. The server writes at most this much per event-loop iteration. */
const IN_BYTES = 64 * 1024;
/** The connection window is refilled after this many bytes. */
const WINDOW_REFILL = 0x4000_0000;
const DYNAMIC_FIRST = 62;
const MESSAGE_PREFIX_BYTES = 5;

/** One call. Its owner reuses the object for the next call. */
export interface Call {
  readonly path: string;
  /** The message as gRPC frames it: a zero byte, four bytes of length, the protobuf. */
  readonly message: Buffer;
  /** True ends the request after the message; false leaves the stream open. */
  readonly unary: boolean;
  /** A response message: `source[start, end)` is its protobuf, valid during the call only. */
  onMessage(source: Buffer, start: number, end: number): void;
  /** Reports the trailers' status, or -1 if the stream or connection broke. */
  onEnd(status: number, text: string): void;
}

interface Stream {
  readonly call: Call;
  /** The start of a message that spans DATA frames. */
  partial: Buffer | undefined;
  /** For a request longer than a frame: the bytes sent, and the remaining stream window. */
  sent: number;
  window: number;
}

/** A header field, named by its static-table index or by a string. */
interface RequestField {
  readonly name: number | string;
  readonly value: string;
}

/** Pseudo-headers come first. Static names: 4 is :path, 1 :authority, 31 content-type, 58 user-agent. */
function requestFields(path: string, authority: string): readonly RequestField[] {
  return [
    { name: 4, value: path },
    { name: 1, value: authority },
    { name: 31, value: "application/grpc" },
    { name: "te", value: "trailers" },
    { name: 58, value: "quorate-bench" },
  ];
}

/** A literal field that the decoder adds to its dynamic table; texts are not Huffman-coded. */
function literal(field: RequestField): Buffer {
  const text = (value: string) => {
    if (value.length > 126) throw new Error(`longer than this encoder writes: ${value}`);
    return Buffer.concat([Buffer.of(value.length), Buffer.from(value, "latin1")]);
  };
  const name =
    typeof field.name === "number"
      ? Buffer.of(0x40 | field.name)
      : Buffer.concat([Buffer.of(0x40), text(field.name)]);
  return Buffer.concat([name, text(field.value)]);
}

/** Request header blocks: a field's first use fills the dynamic table, later ones are an index. */
class RequestHeaders {
  readonly #authority: string;
  readonly #blocks = new Map<string, Buffer>();
  /** The position at which each field was inserted into the dynamic table. */
  readonly #positions = new Map<string, number>();

  /** The field that gives each call a deadline, if calls have one. */
  readonly #timeout: readonly RequestField[];

  constructor(authority: string, timeoutMilliseconds: number | undefined) {
    this.#timeout = timeoutMilliseconds
      ? [{ name: "grpc-timeout", value: `${timeoutMilliseconds}m` }]
      : [];
    this.#authority = authority;
  }

  blockOf(path: string): Buffer {
    const known = this.#blocks.get(path);
    if (known !== undefined) return known;
    const before = this.#positions.size;
    // :method POST and :scheme http are static.
    const parts: Buffer[] = [Buffer.of(0x83, 0x86)];
    for (const field of [...requestFields(path, this.#authority), ...this.#timeout]) {
      const key = `${field.name}=${field.value}`;
      const position = this.#positions.get(key);
      if (position === undefined) {
        parts.push(literal(field));
        this.#positions.set(key, this.#positions.size);
      } else {
        parts.push(Buffer.of(0x80 | (DYNAMIC_FIRST + this.#positions.size - 1 - position)));
      }
    }
    const block = Buffer.concat(parts);
    if (this.#positions.size === before) this.#blocks.set(path, block);
    else this.#blocks.clear();
    return block;
  }
}

export class GrpcConnection {
  readonly #socket: Socket;
  readonly #headers: RequestHeaders;
  readonly #decoder = new HeaderDecoder();
  readonly #streams = new Map<number, Stream>();
  /** Sends that wait for room in the connection window, in order. */
  readonly #waiting: { readonly bytes: number; run(): void }[] = [];
  #nextStream = 1;
  #out = Buffer.allocUnsafeSlow(OUT_BYTES);
  #outEnd = 0;
  #rest: Buffer | undefined;
  /** Streams whose requests are not fully sent. */
  readonly #unsent = new Set<number>();
  #sendWindow = INITIAL_WINDOW;
  #streamWindow = INITIAL_WINDOW;
  #received = 0;
  #settled: (() => void) | undefined;
  #insideChunk = false;
  #closed = false;
  #status = -1;
  #statusText = "";
  readonly #sink = { add: (field: HeaderField) => this.#field(field) };

  private constructor(address: string, timeoutMilliseconds: number | undefined) {
    const [host, port] = address.split(":");
    this.#headers = new RequestHeaders(address, timeoutMilliseconds);
    // One reused read buffer and no Node stream, which halves the cost per chunk.
    const callback = (bytes: number, source: Uint8Array) => {
      this.#chunk(source as Buffer, bytes);
      return true;
    };
    const onread = { buffer: Buffer.allocUnsafeSlow(IN_BYTES), callback };
    const socket = connect({ host: host ?? "", port: Number(port), noDelay: true, onread });
    socket.on("error", () => this.#broken());
    socket.on("close", () => this.#broken());
    this.#socket = socket;
  }

  /** Connects to `host:port` and waits for the server's settings. */
  static async open(address: string, timeoutMilliseconds?: number): Promise<GrpcConnection> {
    const connection = new GrpcConnection(address, timeoutMilliseconds);
    const socket = connection.#socket;
    await once(socket, "connect");
    const settled = new Promise<void>((resolve, reject) => {
      connection.#settled = resolve;
      socket.once("close", () => reject(new Error(`${address} hung up before its settings`)));
    });
    const hello = Buffer.alloc(PREFACE.length + FRAME_HEADER_BYTES + 12 + FRAME_HEADER_BYTES + 4);
    PREFACE.copy(hello);
    let at = PREFACE.length;
    writeFrameHeader(hello, at, { length: 12, type: FRAME.settings, flags: 0, id: 0 });
    hello.writeUInt16BE(SETTING.enablePush, at + 9);
    hello.writeUInt16BE(SETTING.initialWindowSize, at + 15);
    writeUint32(hello, at + 17, WINDOW_MAX);
    at += FRAME_HEADER_BYTES + 12;
    writeFrameHeader(hello, at, { length: 4, type: FRAME.windowUpdate, flags: 0, id: 0 });
    writeUint32(hello, at + FRAME_HEADER_BYTES, WINDOW_MAX - INITIAL_WINDOW);
    socket.write(hello);
    await settled;
    return connection;
  }

  /** Starts the call. It is sent with the others of this iteration, at the latest by `flush`. */
  start(call: Call): void {
    if (this.#closed) {
      call.onEnd(-1, "the connection is closed");
      return;
    }
    const id = this.#nextStream;
    this.#nextStream += 2;
    this.#streams.set(id, { call, partial: undefined, sent: 0, window: this.#streamWindow });
    if (call.message.length > FRAME_BYTES_MAX) {
      this.#single(FRAME.headers, FLAG.endHeaders, this.#headers.blockOf(call.path), id);
      this.#unsent.add(id);
      this.#sendRest(id);
      return;
    }
    this.#whenRoom(call.message.length, () => this.#startNow(id, call));
  }

  /** Sends a further short message on the stream that was started last. Throws if its window is used up. */
  sendOnNewest(message: Buffer): void {
    const id = this.#nextStream - 2;
    const stream = this.#streams.get(id);
    // The first message of a stream isn't subtracted from its window.
    if (stream === undefined || stream.window < stream.call.message.length + message.length) {
      throw new Error("the stream has ended, or its window is used up");
    }
    stream.window -= message.length;
    this.#whenRoom(message.length, () => this.#single(FRAME.data, 0, message, id));
    this.flush();
  }

  #whenRoom(bytes: number, run: () => void): void {
    if (this.#waiting.length > 0 || this.#sendWindow < bytes) {
      this.#waiting.push({ bytes, run });
      return;
    }
    this.#sendWindow -= bytes;
    run();
  }

  #startNow(id: number, call: Call): void {
    const block = this.#headers.blockOf(call.path);
    const needed = 2 * FRAME_HEADER_BYTES + block.length + call.message.length;
    this.#reserve(needed);
    this.#frame(FRAME.headers, FLAG.endHeaders, id, block);
    this.#frame(FRAME.data, call.unary ? FLAG.endStream : 0, id, call.message);
  }

  /** Sends as much of a long request as the windows allow. */
  #sendRest(id: number): void {
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      this.#unsent.delete(id);
      return;
    }
    const { message, unary } = stream.call;
    while (stream.sent < message.length) {
      const { sent, window } = stream;
      const left = message.length - sent;
      const length = Math.min(left, window, this.#sendWindow, FRAME_BYTES_MAX);
      if (length <= 0) return;
      const flags = length === left && unary ? FLAG.endStream : 0;
      this.#single(FRAME.data, flags, message.subarray(sent, sent + length), id);
      stream.sent += length;
      stream.window -= length;
      this.#sendWindow -= length;
    }
    this.#unsent.delete(id);
  }

  /** Sends the calls that were started outside of a callback. */
  flush(): void {
    if (this.#insideChunk || this.#outEnd === 0 || this.#closed) return;
    // The socket may hold the buffer until the kernel accepts it, so it can't be reused.
    this.#socket.write(this.#out.subarray(0, this.#outEnd));
    const left = this.#out.length - this.#outEnd;
    this.#out = left >= 4096 ? this.#out.subarray(this.#outEnd) : Buffer.allocUnsafeSlow(OUT_BYTES);
    this.#outEnd = 0;
  }

  /** Closes the connection. Calls in flight end with status -1. */
  close(): void {
    this.#socket.destroy();
    this.#broken();
  }

  #reserve(bytes: number): void {
    if (this.#outEnd + bytes <= this.#out.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(OUT_BYTES, 2 * (this.#outEnd + bytes)));
    this.#out.copy(grown, 0, 0, this.#outEnd);
    this.#out = grown;
  }

  #frame(type: number, flags: number, id: number, payload: Buffer): void {
    writeFrameHeader(this.#out, this.#outEnd, { length: payload.length, type, flags, id });
    payload.copy(this.#out, this.#outEnd + FRAME_HEADER_BYTES);
    this.#outEnd += FRAME_HEADER_BYTES + payload.length;
  }

  /** Stream `id` 0 means the connection. */
  #single(type: number, flags: number, payload: Buffer, id = 0): void {
    this.#reserve(FRAME_HEADER_BYTES + payload.length);
    this.#frame(type, flags, id, payload);
  }

  /** Parses the first `bytes` of the read buffer, and copies what it needs later. */
  #chunk(chunk: Buffer, bytes: number): void {
    let [source, end] = [chunk, bytes];
    if (this.#rest !== undefined) {
      source = Buffer.concat([this.#rest, chunk.subarray(0, bytes)]);
      end = source.length;
    }
    let at = 0;
    this.#insideChunk = true;
    while (at + FRAME_HEADER_BYTES <= end) {
      const length = source.readUIntBE(at, 3);
      const start = at + FRAME_HEADER_BYTES;
      if (start + length > end) break;
      const id = source.readUInt32BE(at + 5) & WINDOW_MAX;
      const flags = source[at + 4] as number;
      this.#frameReceived(source[at + 3] as number, flags, id, source, start, start + length);
      at = start + length;
    }
    this.#insideChunk = false;
    this.#rest = at === end ? undefined : Buffer.from(source.subarray(at, end));
    this.flush();
  }

  #frameReceived(
    type: number,
    flags: number,
    id: number,
    source: Buffer,
    start: number,
    end: number,
  ): void {
    switch (type) {
      case FRAME.data:
        this.#data(id, flags, source, start, end);
        return;
      case FRAME.headers:
        this.#trailers(id, flags, source, start, end);
        return;
      case FRAME.settings:
        if ((flags & FLAG.ack) === 0) this.#settings(source, start, end);
        return;
      case FRAME.ping:
        if ((flags & FLAG.ack) === 0) {
          this.#single(FRAME.ping, FLAG.ack, Buffer.from(source.subarray(start, end)));
        }
        return;
      case FRAME.windowUpdate:
        this.#credited(id, source.readUInt32BE(start));
        return;
      case FRAME.rstStream:
        this.#finish(id, -1, `reset with ${source.readUInt32BE(start)}`);
        return;
      case FRAME.goaway:
        this.close();
        return;
      default:
    }
  }

  #data(id: number, flags: number, source: Buffer, start: number, end: number): void {
    this.#received += end - start;
    if (this.#received >= WINDOW_REFILL) {
      const credit = Buffer.alloc(4);
      writeUint32(credit, 0, this.#received);
      this.#single(FRAME.windowUpdate, 0, credit);
      this.#received = 0;
    }
    const stream = this.#streams.get(id);
    if (stream === undefined) return;
    if ((flags & FLAG.padded) !== 0) throw new Error("padded DATA is not understood");
    if (stream.partial !== undefined) {
      const whole = Buffer.concat([stream.partial, source.subarray(start, end)]);
      this.#messages(stream, whole, 0, whole.length);
    } else {
      this.#messages(stream, source, start, end);
    }
  }

  #messages(stream: Stream, source: Buffer, start: number, end: number): void {
    let at = start;
    while (at + MESSAGE_PREFIX_BYTES <= end) {
      const next = at + MESSAGE_PREFIX_BYTES + source.readUInt32BE(at + 1);
      if (next > end) break;
      stream.call.onMessage(source, at + MESSAGE_PREFIX_BYTES, next);
      at = next;
    }
    stream.partial = at === end ? undefined : Buffer.from(source.subarray(at, end));
  }

  #trailers(id: number, flags: number, source: Buffer, start: number, end: number): void {
    if ((flags & FLAG.endHeaders) === 0) throw new Error("CONTINUATION is not understood");
    const priority = (flags & FLAG.priority) === 0 ? 0 : 5;
    this.#status = -1;
    this.#statusText = "";
    if (!this.#decoder.decode(source, start + priority, end, this.#sink)) {
      this.close();
      return;
    }
    if ((flags & FLAG.endStream) !== 0) this.#finish(id, this.#status, this.#statusText);
  }

  #field(field: HeaderField): void {
    if (field.name === "grpc-status") this.#status = Number(field.value);
    else if (field.name === "grpc-message") this.#statusText = field.value;
    else if (field.name === ":status" && field.value !== "200") this.#statusText = field.value;
  }

  #finish(id: number, status: number, text: string): void {
    const stream = this.#streams.get(id);
    if (stream === undefined) return;
    this.#streams.delete(id);
    stream.call.onEnd(status, text);
  }

  #settings(source: Buffer, start: number, end: number): void {
    for (let at = start; at + 6 <= end; at += 6) {
      const [setting, value] = [source.readUInt16BE(at), source.readUInt32BE(at + 2)];
      if (setting === SETTING.headerTableSize && value < 4096) {
        throw new Error(`the server's header table of ${value} bytes is not understood`);
      }
      if (setting === SETTING.initialWindowSize) {
        if (value < FRAME_BYTES_MAX) {
          throw new Error(`the server's stream window of ${value} bytes is not understood`);
        }
        this.#streamWindow = value;
      }
    }
    this.#single(FRAME.settings, FLAG.ack, Buffer.alloc(0));
    this.#settled?.();
    this.#settled = undefined;
  }

  #credited(id: number, credit: number): void {
    const stream = this.#streams.get(id);
    if (stream !== undefined) stream.window += credit;
    if (id === 0) this.#window(credit);
    for (const each of this.#unsent) this.#sendRest(each);
  }

  #window(credit: number): void {
    this.#sendWindow += credit;
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (this.#sendWindow < next.bytes) return;
      this.#sendWindow -= next.bytes;
      this.#waiting.shift();
      next.run();
    }
  }

  #broken(): void {
    if (this.#closed) return;
    this.#closed = true;
    const calls = [...this.#streams.values()].map((stream) => stream.call);
    this.#streams.clear();
    this.#waiting.length = 0;
    for (const call of calls) call.onEnd(-1, "connection lost");
  }
}
