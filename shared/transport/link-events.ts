/**
 * One watch over server-sent events, for an edge without WebSockets. It POSTs the watch's
 * `watchCreate` frame to /link/watch, and each event's data is a batch of reply frames in base64.
 * A named store first sends its cluster ID as an event id. So a watch has the same guarantees as
 * over a socket.
 */
import { RpcError } from "../api/errors.ts";
import { bytesOfBase64 } from "../base/base64.ts";
import { EMPTY, textOf } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import * as LIMITS from "../base/link-limits.ts";
import { messageOf } from "../base/message-of.ts";
import { limit } from "../base/time/timers.ts";
import { encodeCallFrame, joinFrames } from "../wire/link-codec.ts";
import { watchFrameOf } from "../wire/link.ts";
import type { WatchCreate } from "../wire/link.ts";
import { closedError, decodeReplies, errorOf } from "./caller.ts";
import type { WatchHandle, WatchListener } from "./caller.ts";
import { reportFailure } from "./endpoint-health.ts";
import { postUrl } from "./endpoints.ts";
import type { CallerOptions } from "./link-caller.ts";
import { ResponseError } from "./unary-call.ts";
import { onWake, type Endpoint } from "./platform.ts";
import { withToken } from "./token.ts";
import { unreachableError } from "./unreachable.ts";

interface ChunkReader {
  read(): Promise<{ readonly value?: Bytes }>;
}

/** The edge sends a keepalive every 15 seconds, so a stream that is silent this long is broken. */
const SILENCE_MILLISECONDS = 2 * LIMITS.clientSilenceMilliseconds;

export class EventLink {
  readonly #options: CallerOptions;
  readonly #aborter = new AbortController();
  #cancelTimeout = (): void => undefined;
  closed = false;

  constructor(options: CallerOptions) {
    this.#options = options;
  }

  async watch(
    create: WatchCreate,
    listener: WatchListener,
    traceparent?: string,
  ): Promise<WatchHandle> {
    if (this.closed) throw closedError();
    const { endpoints, platform, token, timeoutMilliseconds } = this.#options;
    const endpoint = endpoints.ring.current;
    this.#abortAfter(timeoutMilliseconds);
    const chunks = await withToken(token, timeoutMilliseconds, async (presented) => {
      const bearer = typeof presented === "string" && presented;
      const response = await platform.fetch(`${postUrl(endpoint.name)}/watch`, {
        method: "POST",
        headers: {
          "content-type": "application/cbor",
          ...(bearer && { authorization: `Bearer ${bearer}` }),
          ...(traceparent && { traceparent }),
        },
        body: joinFrames([encodeCallFrame(watchFrameOf(1, create))]),
        signal: this.#aborter.signal,
      });
      const { status, body } = response as typeof response & { body: { getReader(): ChunkReader } };
      if (status === 200) return body.getReader();
      throw new ResponseError(endpoint.name, status, new Uint8Array(await response.arrayBuffer()));
    }).catch((error: unknown) => {
      throw this.#failure(endpoint, error);
    });
    endpoints.become("connected");
    let isWanted = true;
    this.#read(endpoint.name, chunks, listener).catch((error: unknown) => {
      if (isWanted) listener.end(this.#failure(endpoint, error));
    });
    return {
      close: () => {
        isWanted = false;
        this.close();
      },
    };
  }

  close(): void {
    this.closed = true;
    this.#cancelTimeout();
    this.#aborter.abort();
  }

  /** Delivers responses until the stream ends, and then throws the reason. */
  async #read(endpoint: string, chunks: ChunkReader, listener: WatchListener): Promise<never> {
    // The stream is ASCII, so a chunk never ends inside a character.
    let partial = "";
    while (!this.closed) {
      this.#abortAfter(SILENCE_MILLISECONDS);
      const { value } = await chunks.read();
      if (value === undefined) break;
      const [rest = "", ...more] = textOf(value).split("\n");
      const lines = [partial + rest, ...more];
      partial = lines.pop() ?? "";
      for (const line of lines) {
        if (line.startsWith("id: ")) this.#options.endpoints.clusterId = BigInt(line.slice(4));
        if (!line.startsWith("data: ")) continue;
        for (const frame of decodeReplies(endpoint, bytesOfBase64(line.slice(6)) ?? EMPTY)) {
          if (frame.kind === "watchEnd") throw errorOf(frame.failure);
          if (frame.kind === "watchResponse" && !this.closed) listener.response(frame.response);
        }
      }
    }
    throw new Error("the stream has ended");
  }

  /** Timers stand still while a machine sleeps, so on waking the clock tells whether a keepalive is missing. */
  #abortAfter(milliseconds: number): void {
    const { platform } = this.#options;
    const since = platform.now();
    this.#cancelTimeout();
    const cancel = limit({ milliseconds }, () => this.#aborter.abort());
    const stopListening = onWake(() => {
      if (platform.now() - since > LIMITS.clientSilenceMilliseconds) this.#aborter.abort();
    });
    this.#cancelTimeout = () => {
      cancel();
      stopListening();
    };
  }

  #failure(endpoint: Endpoint, cause: unknown): RpcError {
    if (this.closed) return closedError();
    const error =
      cause instanceof RpcError
        ? cause
        : unreachableError(`${endpoint.name}: ${messageOf(cause)}`, { cause });
    reportFailure(this.#options.endpoints, endpoint, "stream", error);
    return error;
  }
}
