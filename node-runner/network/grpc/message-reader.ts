/**
 * Splits a request body into gRPC's length-prefixed messages (a flag byte, four bytes of length,
 * the message). A message within one chunk is delivered without a copy. One that spans chunks is
 * collected in a buffer that grows with the bytes actually received, and counts against the
 * connection's memory budget.
 */
import { GRPC_PREFIX_BYTES as PREFIX_BYTES } from "../../../shared/base/wire-format.ts";
import { readUint32 } from "../../../shared/base/bytes.ts";

export interface MessageSink {
  /**
   * Receives one message. `flag` is 0 for plain, 1 for compressed; anything else is the client's
   * error.
   */
  message(bytes: Buffer, flag: number): void;
  /** Shows the start of a plain message of `length` bytes, before its buffer grows. It may `stop`. */
  began?(start: Buffer, length: number): void;
  /** Reports a message whose announced length exceeds the limit. It won't be read. */
  tooLarge(length: number): void;
  /** Accounts for bytes held for an incomplete message. Returning false stops the reader. */
  hold(bytes: number): boolean;
  /** True stops the delivery until `resume`. */
  readonly isPaused: boolean;
}

const FIRST_CAPACITY = 64 * 1024;
/** The growth factor of the buffer. Outgrown buffers add up to a third of the final size. */
const GROWTH = 4;

export class MessageReader {
  readonly #sink: MessageSink;
  readonly #messageBytesMax: number;
  /** An incomplete message with its prefix, of which `#length` bytes have arrived. */
  #partial: Buffer | undefined;
  #length = 0;
  /** Input that arrived while the sink was paused. */
  #rest: Buffer | undefined;
  #isStopped = false;

  constructor(sink: MessageSink, messageBytesMax: number) {
    this.#sink = sink;
    this.#messageBytesMax = messageBytesMax;
  }

  /** True when the body ends between two messages. */
  get isAtBoundary(): boolean {
    return this.#partial === undefined && this.#rest === undefined;
  }

  /** Stops reading for good. */
  stop(): void {
    this.#isStopped = true;
    this.#partial = undefined;
    this.#rest = undefined;
  }

  read(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length && !this.#isStopped) {
      if (this.#sink.isPaused) {
        this.#rest = chunk.subarray(at);
        return;
      }
      at = this.#partial === undefined ? this.#whole(chunk, at) : this.#gather(chunk, at);
    }
  }

  /** Delivers the input that arrived while the sink was paused. */
  resume(): void {
    const rest = this.#rest;
    this.#rest = undefined;
    if (rest !== undefined) this.read(rest);
  }

  /** Delivers the message at `at` if the chunk has all of it; otherwise starts collecting it. */
  #whole(chunk: Buffer, at: number): number {
    const start = at + PREFIX_BYTES;
    if (start > chunk.length) return this.#begin(chunk, at, PREFIX_BYTES);
    const length = readUint32(chunk, at + 1);
    if (!this.#isAllowed(length)) return chunk.length;
    const end = start + length;
    if (end > chunk.length) return this.#begin(chunk, at, PREFIX_BYTES + length);
    this.#sink.message(chunk.subarray(start, end), chunk[at] as number);
    return end;
  }

  #isAllowed(length: number): boolean {
    if (length <= this.#messageBytesMax) return true;
    this.stop();
    this.#sink.tooLarge(length);
    return false;
  }

  #begin(chunk: Buffer, at: number, whole: number): number {
    this.#length = 0;
    this.#partial = this.#grown(undefined, Math.max(chunk.length - at, FIRST_CAPACITY), whole);
    return this.#gather(chunk, at);
  }

  /** Returns a buffer of `capacity` bytes, capped at the `whole` message, with the bytes so far. */
  #grown(partial: Buffer | undefined, capacity: number, whole: number): Buffer | undefined {
    const bytes = Math.min(whole, capacity);
    if (!this.#sink.hold(bytes - (partial?.length ?? 0))) {
      this.stop();
      return undefined;
    }
    const grown = Buffer.allocUnsafeSlow(bytes);
    partial?.copy(grown, 0, 0, this.#length);
    return grown;
  }

  /** Appends the chunk's part of the incomplete message, and delivers the message once complete. */
  #gather(chunk: Buffer, at: number): number {
    const partial = this.#partial;
    if (partial === undefined) return chunk.length;
    const target = this.#length < PREFIX_BYTES ? PREFIX_BYTES : this.#wholeBytes(partial);
    const taken = Math.min(target - this.#length, chunk.length - at);
    const room = this.#length + taken <= partial.length ? partial : this.#grow(partial, target);
    if (room === undefined) return chunk.length;
    chunk.copy(room, this.#length, at, at + taken);
    this.#length += taken;
    if (this.#length === PREFIX_BYTES && !this.#isAllowed(readUint32(room, 1))) return chunk.length;
    if (this.#length >= PREFIX_BYTES && this.#length === this.#wholeBytes(room)) {
      this.#partial = undefined;
      this.#sink.hold(-room.length);
      this.#sink.message(room.subarray(PREFIX_BYTES, this.#length), room[0] as number);
    }
    return at + taken;
  }

  #wholeBytes(partial: Buffer): number {
    return PREFIX_BYTES + readUint32(partial, 1);
  }

  #grow(partial: Buffer, whole: number): Buffer | undefined {
    if (partial[0] === 0 && this.#length > PREFIX_BYTES) {
      this.#sink.began?.(partial.subarray(PREFIX_BYTES, this.#length), whole - PREFIX_BYTES);
    }
    if (this.#isStopped) return undefined;
    this.#partial = this.#grown(partial, Math.max(GROWTH * partial.length, FIRST_CAPACITY), whole);
    return this.#partial;
  }
}
