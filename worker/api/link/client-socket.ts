/**
 * The entry point for a link's WebSocket: the client's side of it. It authenticates the hello, decodes and
 * authorizes each batch, and hands the frames to a `SocketTransport`. That exists only after a valid hello,
 * so malformed frames or a wrong token close the link without reaching a member or a Durable Object.
 *
 * Bulk data is paced to the client's line (`client-window.ts`). A client that stops reading
 * (`http/slow-readers.ts`) is closed with 1013, and its watches resume on the next link.
 *
 * Workers can't send WebSocket pings, and proxies in front of them, Cloudflare's included, close a
 * socket after a minute or two of silence. So an idle link gets a frame that the client acknowledges.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { timer } from "../../../shared/base/time/timers.ts";
import { batchParts, type BatchPart } from "../../../shared/peer/link/batch-parts.ts";
import { type SocketLike } from "../../../shared/transport/platform.ts";
import {
  CLOSE_ABNORMAL,
  CLOSE_INTERNAL_ERROR,
  CLOSE_NORMAL,
  CLOSE_NO_STATUS,
  CLOSE_POLICY_VIOLATION,
  CLOSE_PROTOCOL_ERROR,
  CLOSE_SERVICE_RESTART,
  CLOSE_TRY_AGAIN_LATER,
} from "../../../shared/wire/close-codes.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_PING, LINK_PONG, type LinkCallFrame } from "../../../shared/wire/link.ts";
import { USER_LINK_QUERY } from "../../../shared/wire/user-link.ts";
import { LinkGuard, byeOf } from "../../auth/link-guard.ts";
import { networkOf } from "../../auth/sign-in-limit.ts";
import { HttpError } from "../../http/problem.ts";
import { paceRefusal } from "../../http/refusal-backpressure.ts";
import { ENTRY_POINTS } from "../../upstream/path/entry-points.ts";
import type { Exchange } from "../exchange.ts";
import { Outflow, type Carrier } from "../outflow.ts";
import { LinkSyncs } from "./link-syncs.ts";
import { SocketTransport } from "./socket-transport.ts";

/**
 * Silence on a link after which the edge sends a frame: twice within the 60 seconds after which common
 * proxies cut an idle connection, and rarely enough for a socket's CPU time.
 */
const EDGE_LINK_KEEPALIVE_MILLISECONDS = 30_000;

export class ClientSocket {
  readonly #exchange: Exchange;
  readonly #socket: SocketLike;
  readonly #guard: LinkGuard;
  readonly #outflow: Outflow;
  readonly #syncs: LinkSyncs;
  /** Undefined until the client has sent a valid hello. */
  #transport: SocketTransport | undefined;
  #cancelHelloTimeout = (): void => undefined;
  /** Serializes the client's batches, since checking its token is asynchronous. */
  #arrived: Promise<void> = Promise.resolve();
  #arrivedBytes = 0;
  /** Nothing was sent to the client since the last keepalive. */
  #isQuiet = true;

  constructor(exchange: Exchange, socket: SocketLike) {
    this.#exchange = exchange;
    this.#socket = socket;
    this.#guard = new LinkGuard(exchange.config, exchange.grant, exchange.upstream.origin.arrival);
    this.#outflow = new Outflow(exchange.config.readers);
    const now = (): number => exchange.config.platform.now();
    this.#syncs = new LinkSyncs(this.#outflow.reader, (batch) => socket.send(batch), now);
  }

  get #ended(): boolean {
    return !this.#outflow.isOpen;
  }

  start(): void {
    const carrier: Carrier = {
      tooSlow: () => this.#end(CLOSE_TRY_AGAIN_LATER, "too slow a reader: begin again"),
      expired: (error) => this.#refuse(error),
      keepalive: () => this.#keepalive(),
    };
    this.#outflow.start(carrier, EDGE_LINK_KEEPALIVE_MILLISECONDS);
    this.#socket.addEventListener("message", ({ data }) => this.#receive(data));
    this.#socket.addEventListener("close", () => this.#end(CLOSE_NORMAL, ""));
    this.#socket.addEventListener("error", () => this.#end(CLOSE_INTERNAL_ERROR, ""));
    const refuse = (): void => this.#end(CLOSE_TRY_AGAIN_LATER, "no hello came");
    this.#cancelHelloTimeout = timer(LIMITS.linkHelloMilliseconds, refuse);
  }

  #receive(data: unknown): void {
    if (this.#ended) return;
    const length = data instanceof ArrayBuffer ? data.byteLength : 0;
    this.#arrivedBytes += length;
    if (this.#arrivedBytes > 2 * LIMITS.frameBytesMax) {
      this.#end(CLOSE_TRY_AGAIN_LATER, "too much before the link opened");
      return;
    }
    this.#arrived = this.#arrived.then(async () => {
      this.#arrivedBytes -= length;
      if (this.#ended) return;
      try {
        await this.#handle(data);
      } catch (error) {
        this.#refuse(error);
      }
    });
  }

  async #handle(data: unknown): Promise<void> {
    if (data === LINK_PING && this.#transport !== undefined) return this.#transport.ping();
    if (!(data instanceof ArrayBuffer)) throw new WireError("frames are binary messages");
    const batch = new Uint8Array(data);
    if (batch.length > LIMITS.frameBytesMax) throw new WireError("the batch is too large");
    let hasRefused = false;
    for (const part of batchParts(batch, this.#exchange.config.settings.itemLimit)) {
      await this.#handlePart(part);
      if (this.#ended) return;
      hasRefused ||= part.refused.length > 0;
    }
    // The link's next batch waits meanwhile.
    if (hasRefused) await paceRefusal(batch.length);
  }

  async #handlePart(part: BatchPart): Promise<void> {
    let frames = this.#syncs.heard(part.frames);
    if (this.#transport === undefined) {
      await this.#greet(frames[0]);
      frames = frames.slice(1);
    }
    const { onward, replies: denied } = await this.#guard.sort(frames, Date.now());
    if (this.#ended) return;
    const refusals = [...part.refused, ...denied];
    if (refusals.length > 0) this.#send(joinFrames(refusals.map(encodeReplyFrame)));
    await this.#transport?.send(onward);
  }

  /** Authenticates the first frame, and connects to a member. */
  async #greet(first: LinkCallFrame | undefined): Promise<void> {
    const { request, config, upstream } = this.#exchange;
    const isUser = request.url.endsWith(USER_LINK_QUERY);
    const hello = await (isUser ? this.#guard.greetUser(first) : this.#guard.greet(first));
    if (this.#ended) return;
    this.#cancelHelloTimeout();
    this.#outflow.expireWith(this.#guard);
    const entry = isUser ? ENTRY_POINTS.userSocket : ENTRY_POINTS.socket;
    // The edge would run a function as its own user.
    const functions = isUser ? undefined : upstream.origin.functions;
    const options = { ...upstream.origin, entry, functions };
    this.#transport = new SocketTransport(config, this.#guard.gate, options, {
      address: networkOf(request),
      deliver: (batch) => this.#deliver(batch),
      window: this.#syncs.window,
      pong: () => this.#socket.send(LINK_PONG),
      refuse: (error) => this.#refuse(error),
      end: (code, reason) => this.#end(code, reason),
    });
    this.#transport.open(hello, () => {
      if (hello.asksForProgress) this.#syncs.signOfLife();
    });
  }

  /** Sends a batch as the caller may see it, unless its token has expired. */
  #deliver(batch: Bytes): void {
    if (this.#ended) return;
    try {
      this.#guard.checkExpiry(Date.now());
      this.#send(this.#guard.review(batch));
    } catch (error) {
      this.#refuse(error);
    }
  }

  #send(batch: Bytes): void {
    this.#isQuiet = false;
    this.#syncs.send(batch);
  }

  #keepalive(): void {
    if (this.#transport === undefined) return;
    if (this.#isQuiet) this.#syncs.signOfLife();
    this.#isQuiet = true;
  }

  /**
   * Sends the reason in a `bye` frame, since a close frame has no machine-readable form for it. A
   * bad token closes with 1008 (policy), anything else with 1002 (protocol).
   */
  #refuse(error: unknown): void {
    if (this.#ended) return;
    this.#socket.send(joinFrames([encodeReplyFrame(byeOf(error))]));
    const refused = error instanceof HttpError || error instanceof RpcError;
    this.#end(refused ? CLOSE_POLICY_VIOLATION : CLOSE_PROTOCOL_ERROR, messageOf(error));
  }

  #end(code: number, reason: string): void {
    if (this.#ended) return;
    this.#outflow.close();
    this.#syncs.window.close();
    this.#cancelHelloTimeout();
    const isReserved = code === CLOSE_NO_STATUS || code === CLOSE_ABNORMAL;
    const sendable = code >= CLOSE_NORMAL && code <= CLOSE_TRY_AGAIN_LATER && !isReserved;
    this.#socket.close(sendable ? code : CLOSE_SERVICE_RESTART, reason.slice(0, 40));
    this.#transport?.close();
    this.#guard.close();
  }
}
