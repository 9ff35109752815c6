/**
 * Streams a watch's feed as server-sent events, pulled by the reader; unread events stay in the
 * watch's bounded buffer. A reader that is ended gets an `error` event if it resumes reading soon.
 * In the middle of an event it only gets the end of the stream, and discards the partial event
 * (HTML, 9.2.6). A reader that doesn't read at all is disconnected.
 */
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { problemOf } from "../../http/problem.ts";
import { tooSlow } from "../../http/slow-readers.ts";
import type { CarrierParts } from "./watch-carrier.ts";
import { errorMessage, type Message } from "./watch-feed.ts";

/** How long a reader that was disconnected for stalling may still read the final event. */
const EDGE_LINGER_MILLISECONDS = 30_000;
/** Bytes of server-sent events that are handed to the runtime per pull. */
const EDGE_PIECE_BYTES = 16 * 1024;
/**
 * The minimum reconnection delay for a reader of server-sent events. Each gets a jittered delay
 * of up to twice that, so that readers that a deploy disconnected together don't return together.
 */
const EDGE_RETURN_MILLISECONDS = 1000;

/** Returns a reader's reconnection delay. `random`, in [0, 1), adds jitter. */
export function returnTime(random: number): number {
  return Math.round(EDGE_RETURN_MILLISECONDS * (1 + random));
}

export function eventsResponse(body: ReadableStream<Uint8Array> | string): Response {
  return new Response(body, {
    headers: {
      "content-type": "text/event-stream",
      "cache-control": "no-store",
      // Some proxies buffer a response unless told otherwise.
      "x-accel-buffering": "no",
    },
  });
}

/** The statuses of transient errors. */
const PASSING: ReadonlySet<number> = new Set([429, 500, 502, 503, 504]);

/**
 * Reports a transient error as an event, for an `EventSource`, which would never reconnect after an
 * error status. Returns undefined if the status is the better response.
 */
export function refusedEvents(
  { method, headers }: Request,
  error: unknown,
  random: number,
): Response | undefined {
  const problem = problemOf(error);
  const accepts = headers.get("accept")?.toLowerCase() ?? "";
  if (method !== "GET" || !accepts.includes("text/event-stream")) return undefined;
  if (!PASSING.has(problem.status)) return undefined;
  return eventsResponse(
    `${retryText(returnTime(random))}${eventText({ event: "error", data: problem }, "")}`,
  );
}

interface StreamOptions {
  /** A suffix for each event id, for readers that need more to resume. */
  readonly idSuffix: string;
  /** The reader's reconnection delay. */
  readonly returnMilliseconds: number;
}

type Controller = ReadableStreamDefaultController<Uint8Array>;

export class EventStream {
  readonly body: ReadableStream<Uint8Array>;
  readonly #idSuffix: string;
  /** Undefined once the feed has ended, so that nothing of it is retained. */
  #parts: CarrierParts | undefined;
  /** The unsent rest of the current event, or of the final error. */
  #rest: Bytes = EMPTY;
  #inEvent = false;
  /**
   * The id of the last complete event. The final error repeats it, so that the reader resumes
   * there.
   */
  #lastId: string | undefined;
  #restId: string | undefined;
  /** True while the reader is waiting for the next event. */
  #isAwaited = false;
  #isOver = false;
  #controller: Controller | undefined;
  #linger: ReturnType<typeof setTimeout> | undefined;

  constructor(parts: CarrierParts, { idSuffix, returnMilliseconds }: StreamOptions) {
    this.#parts = parts;
    this.#idSuffix = idSuffix;
    this.#lastId = parts.feed.id;
    this.#restId = this.#lastId;
    this.body = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller;
          controller.enqueue(utf8(retryText(returnMilliseconds)));
        },
        pull: (controller) => this.#pull(controller),
        cancel: () => {
          this.#isOver = true;
          this.#stopLingering();
          this.#finish();
        },
      },
      { highWaterMark: 0 },
    );
    parts.outflow.start({
      tooSlow: () => this.#endWith(errorMessage(tooSlow())),
      expired: (error) => this.#endWith(errorMessage(error)),
      keepalive: () => this.#keepalive(),
    });
  }

  /** Releases everything but this final message. */
  #endWith(last: Message): void {
    this.#finish();
    const id = this.#lastId;
    const named = id === undefined ? last : { ...last, id };
    this.#rest = this.#inEvent ? EMPTY : utf8(eventText(named, this.#idSuffix));
    this.#linger = setTimeout(() => {
      this.#isOver = true;
      this.#controller?.error(tooSlow());
    }, EDGE_LINGER_MILLISECONDS);
  }

  async #pull(controller: Controller): Promise<void> {
    if (this.#rest.length === 0 && this.#parts !== undefined) {
      this.#isAwaited = true;
      const message = await this.#parts.feed.next();
      this.#isAwaited = false;
      // It may have ended meanwhile, with its own final message.
      if (this.#parts !== undefined) this.#take(message, this.#parts);
    }
    if (this.#isOver) return;
    if (this.#rest.length === 0) {
      this.#isOver = true;
      this.#stopLingering();
      controller.close();
      return;
    }
    // Copy, so that a piece doesn't retain all of a large event.
    const piece = this.#rest.slice(0, EDGE_PIECE_BYTES);
    this.#inEvent = this.#rest.length > piece.length;
    // Even an empty view would retain the event for as long as the stream is idle.
    this.#rest = this.#inEvent ? this.#rest.subarray(piece.length) : EMPTY;
    if (!this.#inEvent) this.#lastId = this.#restId;
    this.#parts?.outflow.reader.took(piece.length);
    controller.enqueue(piece);
  }

  #take(message: Message | undefined, { outflow }: CarrierParts): void {
    this.#rest = message === undefined ? EMPTY : utf8(eventText(message, this.#idSuffix));
    this.#restId = message?.id ?? this.#restId;
    if (message === undefined || message.event === "error") this.#finish();
    else outflow.reader.hold(this.#rest.length);
  }

  #keepalive(): void {
    // A lagging reader has data waiting, and needs no keepalive.
    const controller = this.#controller;
    const isIdle = this.#parts !== undefined && this.#isAwaited && controller?.desiredSize === 0;
    if (isIdle) controller.enqueue(utf8(": keepalive\n\n"));
  }

  #stopLingering(): void {
    if (this.#linger !== undefined) clearTimeout(this.#linger);
  }

  #finish(): void {
    this.#parts?.outflow.close();
    this.#parts = undefined;
  }
}

function retryText(milliseconds: number): string {
  return `retry: ${milliseconds}\n\n`;
}

function eventText({ event, id, data }: Message, idSuffix: string): string {
  const idLine = id === undefined ? "" : `id: ${id}${idSuffix}\n`;
  return `event: ${event}\n${idLine}data: ${JSON.stringify(data)}\n\n`;
}
