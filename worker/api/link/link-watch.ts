/**
 * POST /link/watch: one watch of the TypeScript client as server-sent events, for runtimes without
 * WebSockets. The body is a batch with one `watchCreate` or `subscribe` frame, and each event's data is a batch of
 * reply frames in base64. A named store's cluster id precedes them, as an event's id.
 *
 * The client can't pause the watch, so a stream whose reader lags by more than a buffer ends after
 * that buffer. The client then resumes at its revision, as after any disconnect.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { encodeBase64 } from "../../../shared/base/base64.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import type { WatchListener } from "../../../shared/transport/caller.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { decodeCallBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { LinkCallFrame, LinkReplyFrame, LinkRequestOf } from "../../../shared/wire/link.ts";
import { LiveSocket, hostBehind } from "../../upstream/live-functions.ts";
import type { Exchange } from "../exchange.ts";
import { readBody } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { tooSlow } from "../../http/slow-readers.ts";
import { Outflow } from "../outflow.ts";
import { eventsResponse } from "../watch/watch-events.ts";

/** The frame holds up to three keys. A small limit bounds the cost of decoding anything else. */
const CREATE_BYTES_MAX = 256 * 1024;

const KEEPALIVE = utf8(": keepalive\n\n");

export async function watchOverEvents(exchange: Exchange): Promise<Response> {
  const { request, upstream, config } = exchange;
  if (request.method !== "POST") {
    throw new HttpError(405, "/link/watch accepts only POST", { allow: "POST" });
  }
  const frame = parseFrame(await readBody(request, CREATE_BYTES_MAX));
  let live: LiveSocket | undefined;
  const stream = new FrameStream(exchange, () => {
    live?.close();
    upstream.close();
  });
  const listener: WatchListener = {
    response: (response) => {
      if (response.created) stream.identify(config.store?.id);
      stream.send({ kind: "watchResponse", stream: 1, response });
    },
    end: (error) => stream.end(upstream.route.visible(error)),
  };
  try {
    if (frame.kind === "watchCreate") await upstream.watch(frame.create, listener);
    else {
      live = liveSocketFor(exchange, frame.call);
      await live.subscribe(frame.call, listener);
    }
  } catch (error) {
    stream.discard();
    throw error;
  }
  return eventsResponse(stream.body);
}

/** Throws if the caller may not call the function. */
function liveSocketFor(exchange: Exchange, call: LinkRequestOf<"run">): LiveSocket {
  const { gate, route } = exchange.upstream;
  gate.admitSubscription(call);
  return new LiveSocket(exchange.config, hostBehind(gate, route.functions));
}

function parseFrame(body: Bytes): Extract<LinkCallFrame, { kind: "watchCreate" | "subscribe" }> {
  try {
    const [frame, ...others] = decodeCallBatch(body);
    const isWatch = frame?.kind === "watchCreate" || frame?.kind === "subscribe";
    if (isWatch && others.length === 0) return frame;
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
  }
  throw new HttpError(400, "the body must be a batch with one watchCreate frame");
}

/** Buffers frames for a reader, within its budget (`http/slow-readers.ts`). */
class FrameStream {
  readonly body: ReadableStream<Uint8Array>;
  readonly #outflow: Outflow;
  /** Stops the watch. Undefined once no more frames are accepted. */
  #stopWatch: (() => void) | undefined;
  #queue: Bytes[] = [];
  #wake = (): void => undefined;

  constructor({ config, grant }: Exchange, stopWatch: () => void) {
    this.#stopWatch = stopWatch;
    this.#outflow = new Outflow(config.readers);
    this.#outflow.expireWith(grant);
    this.#outflow.start({
      tooSlow: () => this.discard(),
      // The client reconnects after `unavailable`, and then presents a new token.
      expired: ({ message }) =>
        this.end(new RpcError("unavailable", message, { code: "watchInterrupted" })),
      keepalive: () => {
        if (this.#queue.length === 0) this.#push(KEEPALIVE);
      },
    });
    this.body = new ReadableStream<Uint8Array>(
      { pull: (controller) => this.#pull(controller), cancel: () => this.discard() },
      { highWaterMark: 0 },
    );
  }

  identify(storeId: string | undefined): void {
    if (storeId === undefined || this.#stopWatch === undefined) return;
    this.#push(utf8(`id: 0x${storeId}\n\n`));
  }

  send(frame: LinkReplyFrame): void {
    if (this.#stopWatch === undefined) return;
    if (this.#outflow.reader.bytes > LIMITS.edgeWatchBytesMax) this.end(tooSlow());
    else this.#push(eventFor(frame));
  }

  /** Ends the stream after what is buffered, with this reason. */
  end(error: RpcError): void {
    if (this.#stopWatch === undefined) return;
    this.#stop();
    this.#push(eventFor({ kind: "watchEnd", stream: 1, failure: linkFailure(error, false) }));
  }

  /** Ends the stream at once, and releases everything. */
  discard(): void {
    this.#stop();
    this.#outflow.close();
    this.#queue = [];
    this.#wake();
  }

  #stop(): void {
    const stopWatch = this.#stopWatch;
    this.#stopWatch = undefined;
    stopWatch?.();
  }

  #push(event: Bytes): void {
    this.#outflow.reader.hold(event.length);
    if (this.#outflow.reader.isOver) return this.discard();
    this.#queue.push(event);
    this.#wake();
  }

  async #pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    if (this.#queue.length === 0 && this.#stopWatch !== undefined) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    const event = this.#queue.shift();
    if (event !== undefined) {
      this.#outflow.reader.took(event.length);
      return controller.enqueue(event);
    }
    this.discard();
    // If the reader has canceled the stream, this throws, and the stream ignores that.
    controller.close();
  }
}

function eventFor(frame: LinkReplyFrame): Bytes {
  return utf8(`data: ${encodeBase64(joinFrames([encodeReplyFrame(frame)]))}\n\n`);
}
