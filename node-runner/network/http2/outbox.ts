/**
 * A connection's output buffer. Frames are written into pooled chunks, and everything from one
 * event-loop iteration goes to the socket in one write. Under backpressure the chunks wait here:
 * writers of DATA check `hasRoom` first, and other frames (acks, small responses) are bounded by
 * pausing the connection's input.
 */
import type { Socket } from "node:net";
import { FRAME_BYTES_MAX } from "./limits.ts";

/** Bytes given to the socket and not yet taken by the kernel, past which no further DATA is framed. */
const HTTP2_OUTBOX_BYTES = 256 * 1024;

/** Most iterations produce little, so the first chunk is small. A large one holds any frame. */
const SMALL_CHUNK_BYTES = 2048;
const LARGE_CHUNK_BYTES = 2 * FRAME_BYTES_MAX;
const POOLED_CHUNKS_MAX = 64;

const NONE = Buffer.alloc(0);
const smallPool: Buffer[] = [];
const largePool: Buffer[] = [];

function take(pool: Buffer[], bytes: number): Buffer {
  return pool.pop() ?? Buffer.allocUnsafeSlow(bytes);
}

function giveBack(chunk: Buffer): void {
  const pool = chunk.length === SMALL_CHUNK_BYTES ? smallPool : largePool;
  if (pool.length < POOLED_CHUNKS_MAX) pool.push(chunk);
}

export class SocketOutbox {
  readonly #socket: Socket;
  /** The chunk being filled. `reserve` returns the offset to write at. */
  chunk: Buffer = NONE;
  #used = 0;
  /** Filled chunks and the bytes used of each. */
  #filled: { chunk: Buffer; used: number }[] = [];
  /** Chunks that the socket is still writing, oldest first. */
  readonly #lent: Buffer[] = [];
  #bytes = 0;
  #isFull = false;
  #isCorked = false;
  #isScheduled = false;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Bytes that have not been given to the socket. */
  get bytes(): number {
    return this.#bytes;
  }

  /** True while the socket signals backpressure, until its `drain` event. */
  get isFull(): boolean {
    return this.#isFull;
  }

  get hasRoom(): boolean {
    return !this.#isFull && this.#bytes < HTTP2_OUTBOX_BYTES;
  }

  /** Returns whether `reserve` would place these bytes directly after the previous ones. */
  hasPlace(length: number): boolean {
    return this.#used + length <= this.chunk.length;
  }

  /**
   * Reserves `length` bytes of `chunk`, at most one frame, and returns their offset. The caller
   * must fill them at once; `give` returns unused bytes at their end.
   */
  reserve(length: number): number {
    if (this.#used + length > this.chunk.length) this.#nextChunk(length);
    const offset = this.#used;
    this.#used += length;
    this.#bytes += length;
    if (!this.#isCorked && !this.#isScheduled) this.#schedule();
    return offset;
  }

  give(length: number): void {
    this.#used -= length;
    this.#bytes -= length;
  }

  #nextChunk(length: number): void {
    if (this.#used > 0) this.#filled.push({ chunk: this.chunk, used: this.#used });
    const isFirst = this.chunk === NONE && length <= SMALL_CHUNK_BYTES;
    this.chunk = isFirst ? take(smallPool, SMALL_CHUNK_BYTES) : take(largePool, LARGE_CHUNK_BYTES);
    this.#used = 0;
  }

  #schedule(): void {
    this.#isScheduled = true;
    // Flush after all input of this iteration, so that its responses leave together.
    if (scheduled.length === 0) setImmediate(flushScheduled);
    scheduled.push(this);
  }

  /** Holds output back until `uncork`, while a chunk of input is processed. */
  cork(): void {
    this.#isCorked = true;
  }

  uncork(): void {
    this.#isCorked = false;
    this.flush();
  }

  /** Gives everything to the socket, unless that is full. */
  flush(): void {
    this.#isScheduled = false;
    if (this.#bytes === 0 || this.#isFull || !this.#socket.writable) return;
    const filled = this.#filled;
    const last = this.chunk;
    const used = this.#used;
    this.chunk = NONE;
    this.#used = 0;
    this.#bytes = 0;
    if (filled.length === 0) {
      this.#send(last, used);
      return;
    }
    this.#filled = [];
    this.#socket.cork();
    for (const part of filled) this.#send(part.chunk, part.used);
    if (used > 0) this.#send(last, used);
    this.#socket.uncork();
  }

  #send(chunk: Buffer, used: number): void {
    this.#lent.push(chunk);
    if (!this.#socket.write(chunk.subarray(0, used), this.#written)) this.#isFull = true;
  }

  readonly #written = (error?: Error | null): void => {
    const chunk = this.#lent.shift();
    // After an error, the kernel or the TLS layer may still read the chunk.
    if (chunk !== undefined && !error) giveBack(chunk);
  };

  /** Flushes what waited for the socket to drain. */
  drained(): void {
    this.#isFull = false;
    this.flush();
  }
}

/** Outboxes to flush at the end of this event-loop iteration. */
let scheduled: SocketOutbox[] = [];

function flushScheduled(): void {
  const outboxes = scheduled;
  scheduled = [];
  for (const outbox of outboxes) outbox.flush();
}

/**
 * Runs `run` at the end of this event-loop iteration. If it produces responses on one connection
 * only, they are flushed at once, since another `setImmediate` would run only after the next poll.
 * Responses on several connections do wait for that: more may accumulate, and a write costs more
 * than the delay.
 */
export function atEndOfTurn(run: () => void): void {
  setImmediate(() => {
    run();
    // Responses come through promises, so flush after all microtasks.
    queueMicrotask(() => process.nextTick(flushLone));
  });
}

function flushLone(): void {
  if (scheduled.length === 1) flushScheduled();
}
