/**
 * Writes a connection's outgoing frames. Control frames are written at once; DATA obeys the
 * connection's window, the stream's window and the outbox's capacity. Streams with queued data are
 * served round-robin, one frame each, so a large response doesn't starve small ones. Consecutive
 * short messages of a stream share a frame.
 */
import { assert } from "../../../shared/base/assert.ts";
import { writeUint32 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { HeaderEncoder, type PreparedHeaders } from "./hpack-encoder.ts";
import type { SocketOutbox } from "./outbox.ts";
import { PingAcks } from "./ping-acks.ts";
import { FLAG, FRAME, FRAME_HEADER_BYTES, INITIAL_WINDOW } from "./protocol.ts";
import { FRAME_BYTES_MAX } from "./limits.ts";

/** What the sender knows of a stream. */
export interface SendingStream {
  readonly id: number;
  /** The stream's send window; negative after the client shrank its initial window. */
  sendWindow: number;
  readonly queuedBytes: number;
  /** True while the stream is in the sender's queue. Only the sender writes this. */
  isReady: boolean;
  /** No more bytes will be queued and no trailers follow: the last frame ends the stream. */
  readonly endsWithData: boolean;
  /** Moves `length` queued bytes to `target` at `offset`. */
  takeQueued(target: Buffer, offset: number, length: number): void;
  /** Called after a frame of its queue was written, so that the stream can end or ask for more. */
  frameSent(): void;
}

export class Sender {
  readonly #outbox: SocketOutbox;
  readonly #encoder = new HeaderEncoder();
  readonly acks: PingAcks = new PingAcks(this);
  /** The connection's send window. */
  window: number = INITIAL_WINDOW;
  /** The client's SETTINGS_INITIAL_WINDOW_SIZE. */
  streamWindow: number = INITIAL_WINDOW;
  /** Bytes queued on all streams. */
  queuedBytes = 0;
  /** The part of them that belongs to streamed responses. */
  streamedBytes = 0;
  /** Response frames written so far. They distinguish pings that measure latency from a flood. */
  replyFrames = 0;
  #ready: SendingStream[] = [];
  #isPumping = false;
  /**
   * The last frame written, if it is DATA: its stream (otherwise 0), and its payload's offset and
   * length in the outbox's chunk.
   */
  #openId = 0;
  #openOffset = 0;
  #openLength = 0;

  constructor(outbox: SocketOutbox) {
    this.#outbox = outbox;
  }

  setHeaderTableBytes(bytes: number): void {
    this.#encoder.setTableBytes(bytes);
  }

  /**
   * A frame of `length` payload bytes; the caller writes them into the outbox's chunk at the
   * returned offset.
   */
  #frame(type: number, flags: number, id: number, length: number): number {
    this.#openId = 0;
    const offset = this.#outbox.reserve(FRAME_HEADER_BYTES + length);
    const chunk = this.#outbox.chunk;
    chunk[offset] = 0;
    chunk[offset + 1] = length >>> 8;
    chunk[offset + 2] = length;
    chunk[offset + 3] = type;
    chunk[offset + 4] = flags;
    writeUint32(chunk, offset + 5, id);
    return offset + FRAME_HEADER_BYTES;
  }

  settings(settings: readonly (readonly [id: number, value: number])[]): void {
    let at = this.#frame(FRAME.settings, 0, 0, settings.length * 6);
    for (const [id, value] of settings) {
      this.#outbox.chunk[at] = 0;
      this.#outbox.chunk[at + 1] = id;
      writeUint32(this.#outbox.chunk, at + 2, value);
      at += 6;
    }
  }

  settingsAck(): void {
    this.#frame(FRAME.settings, FLAG.ack, 0, 0);
  }

  /** A ping with the eight bytes of `source` at `start`. */
  ping(source: Buffer, start: number, flags: number): void {
    const at = this.#frame(FRAME.ping, flags, 0, 8);
    source.copy(this.#outbox.chunk, at, start, start + 8);
  }

  goaway(lastId: number, code: number, reason: string): void {
    this.acks.release();
    const at = this.#frame(FRAME.goaway, 0, 0, 8 + reason.length);
    writeUint32(this.#outbox.chunk, at, lastId);
    writeUint32(this.#outbox.chunk, at + 4, code);
    this.#outbox.chunk.write(reason, at + 8, "latin1");
  }

  rstStream(id: number, code: number): void {
    const at = this.#frame(FRAME.rstStream, 0, id, 4);
    writeUint32(this.#outbox.chunk, at, code);
  }

  windowUpdate(id: number, increment: number): void {
    const at = this.#frame(FRAME.windowUpdate, 0, id, 4);
    writeUint32(this.#outbox.chunk, at, increment);
  }

  headers(id: number, headers: PreparedHeaders, endsStream: boolean): void {
    this.replyFrames += 1;
    const flags = endsStream ? FLAG.endStream : 0;
    const bytesMax = this.#encoder.bytesMax(headers);
    if (bytesMax > FRAME_BYTES_MAX) {
      this.#longHeaders(id, headers, flags);
      return;
    }
    const at = this.#frame(FRAME.headers, flags | FLAG.endHeaders, id, bytesMax);
    const chunk = this.#outbox.chunk;
    const length = this.#encoder.encode(headers, chunk, at) - at;
    assert(length <= bytesMax, "a header block fits in what was reserved");
    chunk[at - 8] = length >>> 8;
    chunk[at - 7] = length;
    this.#outbox.give(bytesMax - length);
  }

  /** A block that needs CONTINUATION frames. */
  #longHeaders(id: number, headers: PreparedHeaders, flags: number): void {
    const block = Buffer.allocUnsafe(this.#encoder.bytesMax(headers));
    const length = this.#encoder.encode(headers, block, 0);
    for (let from = 0; from < length; from += FRAME_BYTES_MAX) {
      const to = Math.min(from + FRAME_BYTES_MAX, length);
      const at = this.#frame(
        from === 0 ? FRAME.headers : FRAME.continuation,
        (from === 0 ? flags : 0) | (to === length ? FLAG.endHeaders : 0),
        id,
        to - from,
      );
      block.copy(this.#outbox.chunk, at, from, to);
    }
  }

  /** True when one frame of `length` bytes may leave now. */
  canSend(stream: SendingStream, length: number): boolean {
    return (
      length <= FRAME_BYTES_MAX &&
      length <= stream.sendWindow &&
      length <= this.window &&
      this.#outbox.hasRoom
    );
  }

  /** Writes one DATA frame from two parts. The caller has checked `canSend`. */
  data(stream: SendingStream, first: Bytes | undefined, second: Bytes): void {
    const firstLength = first === undefined ? 0 : first.length;
    const length = firstLength + second.length;
    this.acks.beforeData(length);
    const at = this.#continued(stream.id, length) ?? this.#dataFrame(stream.id, length);
    const chunk = this.#outbox.chunk;
    if (first !== undefined) chunk.set(first, at);
    chunk.set(second, at + firstLength);
    this.#spend(stream, length);
  }

  #dataFrame(id: number, length: number): number {
    const at = this.#frame(FRAME.data, 0, id, length);
    this.#openId = id;
    this.#openOffset = at;
    this.#openLength = length;
    return at;
  }

  /** Extends the last frame, if it is this stream's and hasn't been flushed. */
  #continued(id: number, more: number): number | undefined {
    const length = this.#openLength + more;
    if (this.#openId !== id || length > FRAME_BYTES_MAX) return undefined;
    if (!this.#outbox.hasPlace(more)) return undefined;
    const at = this.#outbox.reserve(more);
    const header = this.#openOffset - FRAME_HEADER_BYTES;
    this.#outbox.chunk[header + 1] = length >>> 8;
    this.#outbox.chunk[header + 2] = length;
    this.#openLength = length;
    return at;
  }

  /** An empty DATA frame that ends the stream; it needs no window. */
  endData(id: number): void {
    this.#frame(FRAME.data, FLAG.endStream, id, 0);
    this.replyFrames += 1;
  }

  #spend(stream: SendingStream, length: number): void {
    this.replyFrames += 1;
    this.window -= length;
    stream.sendWindow -= length;
    assert(this.window >= 0 && stream.sendWindow >= 0, "no more is sent than the windows allow");
  }

  /** The stream has queued bytes, or its window has opened. */
  ready(stream: SendingStream): void {
    if (!stream.isReady && stream.sendWindow > 0) {
      stream.isReady = true;
      this.#ready.push(stream);
    }
    this.pump();
  }

  /** Sends queued data round-robin, until a window or the outbox is full. */
  pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    while (this.#ready.length > 0 && this.window > 0 && this.#outbox.hasRoom) {
      const round = this.#ready;
      this.#ready = [];
      for (let place = 0; place < round.length; place += 1) {
        if (this.window <= 0 || !this.#outbox.hasRoom) {
          this.#ready = round.slice(place).concat(this.#ready);
          break;
        }
        this.#sendQueued(round[place] as SendingStream);
      }
    }
    this.#isPumping = false;
  }

  #sendQueued(stream: SendingStream): void {
    stream.isReady = false;
    const length = Math.min(stream.queuedBytes, stream.sendWindow, this.window, FRAME_BYTES_MAX);
    // The stream was reset, or its window shrank, while it was queued.
    if (length <= 0) return;
    this.acks.beforeData(length);
    const ends = stream.endsWithData && length === stream.queuedBytes;
    const at = this.#frame(FRAME.data, ends ? FLAG.endStream : 0, stream.id, length);
    stream.takeQueued(this.#outbox.chunk, at, length);
    this.queuedBytes -= length;
    this.#spend(stream, length);
    stream.frameSent();
    if (stream.queuedBytes > 0 && stream.sendWindow > 0 && !stream.isReady) {
      stream.isReady = true;
      this.#ready.push(stream);
    }
  }
}
