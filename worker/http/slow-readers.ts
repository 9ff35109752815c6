/**
 * The memory budget for slow readers: it limits what the edge buffers for each watch and link, and
 * for the whole isolate. A reader is disconnected if it exceeds its limit, or consumes nothing for
 * too long while data waits. It then resumes by revision and loses nothing. When the isolate is
 * over budget, the reader that has been stalled longest goes first.
 *
 * Readers belong to different requests, and one request may not touch another's sockets, streams or
 * timers. So a reader is evicted by resolving a promise that its own request created; the runtime
 * runs the continuation in that request. Its bytes stop counting immediately. If the runtime has
 * already torn that request down, the continuation never runs and the reader is simply forgotten.
 *
 * The runtime's own buffers (sockets, pending frames) are not counted. `watch-routes.ts` and
 * `client-socket.ts` apply backpressure to keep them small.
 */
import { assert } from "../../shared/base/assert.ts";
import { deferred } from "../../shared/base/deferred.ts";
import { RpcError } from "../../shared/api/errors.ts";

/** Bytes that an isolate (128 MB) buffers for slow readers: in total, and per reader. */
export const READERS_BYTES_MAX = 32 * 1024 * 1024;
export const READER_BYTES_MAX = 16 * 1024 * 1024;

export interface ReaderLimits {
  /** The limit for all readers together. One message may exceed it briefly. */
  readonly bytesMax: number;
  /** The limit for one reader. A reader above it is disconnected at its next message. */
  readonly readerBytesMax: number;
  /** A reader that consumes nothing for this long while data waits is disconnected. */
  readonly stallMilliseconds: number;
  /** A monotonic clock in milliseconds. */
  now(): number;
}

/** The error that a disconnected reader receives, if it is still listening. */
export function tooSlow(): RpcError {
  const text = "the reader is too slow: resume after the last event that arrived";
  return new RpcError("unavailable", text, { code: "readerTooSlow" });
}

export class Readers {
  readonly #limits: ReaderLimits;
  #bytes = 0;
  #ended = 0;
  /**
   * The readers that have buffered data, the one stalled longest first. Their counted bytes add up to
   * `#bytes`. A reader's own count can differ, if its request was stopped in the middle of a change.
   */
  readonly #waiting = new Map<Reader, number>();
  /** True while the two disagree. If a change finds it true, the one before was stopped. */
  #isCounting = false;

  constructor(limits: ReaderLimits) {
    this.#limits = limits;
  }

  /** The bytes buffered for all readers. */
  get bytes(): number {
    return this.#bytes;
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  /** The number of readers disconnected so far for being too slow. */
  get ended(): number {
    return this.#ended;
  }

  get stallMilliseconds(): number {
    return this.#limits.stallMilliseconds;
  }

  /**
   * Registers a reader. `end` must release everything buffered for it. It is called at most once,
   * never after `leave`, and in the request that called `enter`.
   */
  enter(end: () => void): Reader {
    const ended = (): void => {
      this.#ended += 1;
      end();
    };
    return new Reader(ended, {
      now: () => this.#limits.now(),
      changed: (reader, bytes) => this.#changed(reader, bytes),
      isOver: (reader) => this.#isOver(reader),
    });
  }

  #isOver({ bytes, stalledMilliseconds }: Reader): boolean {
    const { readerBytesMax, stallMilliseconds } = this.#limits;
    return bytes > readerBytesMax || stalledMilliseconds > stallMilliseconds;
  }

  /**
   * The runtime silently tears a request down when its client disconnects. Live readers detect
   * their own stalls, so one that has been stalled for twice the limit is gone.
   */
  #forgetGone(reader: Reader): void {
    const [longest] = this.#waiting.keys();
    if (longest === undefined || longest === reader) return;
    if (longest.stalledMilliseconds > 2 * this.#limits.stallMilliseconds) this.#evict(longest);
  }

  /** A reader whose request was stopped while it was leaving releases nothing by itself. */
  #evict(reader: Reader): void {
    reader.evict();
    this.#count(reader, 0);
  }

  #count(reader: Reader, bytes: number): void {
    if (this.#isCounting)
      this.#bytes = [...this.#waiting.values()].reduce((sum, each) => sum + each, 0);
    this.#isCounting = true;
    const growth = bytes - (this.#waiting.get(reader) ?? 0);
    // A reader that consumed something moves to the end of the queue. One that only received more
    // keeps its place.
    if (growth < 0) this.#waiting.delete(reader);
    if (bytes > 0) this.#waiting.set(reader, bytes);
    this.#bytes += growth;
    this.#isCounting = false;
  }

  /**
   * Accounts for a change in the reader's buffered bytes, and evicts readers while the total is
   * over budget.
   */
  #changed(reader: Reader, bytes: number): void {
    this.#count(reader, reader.bytes);
    if (bytes > 0) this.#forgetGone(reader);
    while (this.#bytes > this.#limits.bytesMax) {
      const [longest] = this.#waiting.keys();
      assert(longest !== undefined, "a reader with buffered bytes is in the queue");
      if (longest === reader) longest.end();
      else this.#evict(longest);
    }
  }
}

interface Counter {
  now(): number;
  changed(reader: Reader, bytes: number): void;
  isOver(reader: Reader): boolean;
}

export class Reader {
  readonly #counter: Counter;
  #end: (() => void) | undefined;
  #bytes = 0;
  #since = 0;
  /**
   * True once another reader has evicted this one: its bytes are released, and `#end` has yet to
   * run.
   */
  #isEvicted = false;
  readonly #evicted = deferred<undefined>();

  constructor(end: () => void, counter: Counter) {
    this.#end = end;
    this.#counter = counter;
    void this.#evicted.promise.then(() => this.end());
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** True once the reader was disconnected or has left. Nothing more is buffered for it. */
  get isOver(): boolean {
    return this.#end === undefined || this.#isEvicted;
  }

  /** How long data has waited without the reader consuming any; 0 if nothing waits. */
  get stalledMilliseconds(): number {
    return this.#bytes === 0 ? 0 : this.#counter.now() - this.#since;
  }

  /** Adds buffered bytes. Disconnects the reader if it is over a limit. */
  hold(bytes: number): void {
    if (this.isOver || bytes === 0) return;
    if (this.#counter.isOver(this)) {
      this.end();
      return;
    }
    if (this.#bytes === 0) this.#since = this.#counter.now();
    this.#bytes += bytes;
    this.#counter.changed(this, bytes);
  }

  /** Records that the reader has consumed this many bytes. */
  took(bytes: number): void {
    if (this.isOver || bytes === 0) return;
    assert(bytes <= this.#bytes, "a reader consumes only buffered bytes");
    this.#bytes -= bytes;
    this.#since = this.#counter.now();
    this.#counter.changed(this, -bytes);
  }

  /** Disconnects the reader if it has stalled. The owner calls this periodically. */
  check(): void {
    if (!this.isOver && this.#counter.isOver(this)) this.end();
  }

  /** Disconnects the reader. Only its own request may call this. */
  end(): void {
    const end = this.#end;
    this.leave();
    end?.();
  }

  /**
   * Evicts the reader from another request: its bytes are released now, and it then disconnects
   * itself.
   */
  evict(): void {
    if (this.isOver) return;
    this.#isEvicted = true;
    this.#evicted.resolve(undefined);
    this.#release();
  }

  /** Unregisters a reader that closed on its own. */
  leave(): void {
    this.#end = undefined;
    this.#release();
  }

  #release(): void {
    const held = this.#bytes;
    this.#bytes = 0;
    if (held > 0) this.#counter.changed(this, -held);
  }
}
