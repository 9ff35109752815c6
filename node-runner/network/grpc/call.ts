/**
 * The base class of unary and streaming gRPC calls. A call ends exactly once: by its response, a
 * client's reset, its deadline, or a closed connection. `onCancel` tells handlers of the last
 * three.
 */
import type { Socket } from "node:net";
import { assert } from "../../../shared/base/assert.ts";
import { type Bytes, type BytesInParts, lengthOf, wholeOf } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { RpcError, STATUS } from "../../../shared/api/errors.ts";
import type { RefusalPacer } from "../../../shared/api/refusal-pacer.ts";
import { GRPC_PREFIX_BYTES as PREFIX_BYTES } from "../../../shared/base/wire-format.ts";
import type { Http2Connection } from "../http2/connection.ts";
import type { Http2Stream, StreamListener } from "../http2/stream.ts";
import { deflateMessage, inflateMessage } from "./compression.ts";
import type { CallDeadlines, Expiring } from "./deadline.ts";
import { MessageReader, type MessageSink } from "./message-reader.ts";
import type { CallThrottle, Surplus } from "./call-throttle.ts";
import type { GrpcQueue } from "./grpc-queue.ts";
import type { CallContext, GrpcObserver, Method, MethodInfo } from "./service.ts";
import { DEADLINE_EXCEEDED, GZIP_REPLY_HEADERS, OK_TRAILERS, REPLY_HEADERS } from "./status.ts";
import { failureOf, failureReply, failureTrailers, type Failure } from "./status.ts";

/** What all calls of a server share. */
export interface CallEnvironment {
  readonly messageBytesMax: number;
  readonly deadlines: CallDeadlines;
  readonly refusals: RefusalPacer;
  readonly observer: GrpcObserver | undefined;
  /** Reports an error that isn't an `RpcError`. The client sees UNKNOWN; the log should see more. */
  onUnexpectedError(error: unknown, info: MethodInfo): void;
  /** Reports a refusal whose limit is named only in a trailer, which most clients don't show. */
  onLimitExceeded(failure: Failure, info: MethodInfo): void;
}

/** What all calls of a method share. */
export interface CallRoute {
  readonly method: Method;
  readonly info: MethodInfo;
  /** The queue that a unary call must pass, if any, and the throttle before it. */
  readonly queue: GrpcQueue | undefined;
  readonly throttle: CallThrottle | undefined;
  /** Whether a call waits in the queue only behind calls of its own connection. */
  readonly isUrgent: boolean;
}

/** A call's request, as its headers describe it. The call copies it, for the reason given at `QueuedCall`. */
export interface CallHead {
  readonly route: CallRoute;
  readonly timeoutMilliseconds: number;
  readonly isGzip: boolean;
  /** Defined if the call has begun during a peak of its connection. */
  readonly surplus: Surplus | undefined;
}

/** Reused for every message; the stream copies it. */
const prefix = new Uint8Array(PREFIX_BYTES);

export abstract class ServedCall implements CallContext, StreamListener, MessageSink, Expiring {
  readonly info: MethodInfo;
  readonly deadline: number;
  isPaused = false;
  protected readonly method: Method;
  protected readonly stream: Http2Stream;
  protected readonly connection: Http2Connection;
  protected readonly environment: CallEnvironment;
  protected readonly reader: MessageReader;
  protected readonly isGzip: boolean;
  protected readonly route: CallRoute;
  protected readonly timeoutMilliseconds: number;
  readonly #surplus: Surplus | undefined;
  readonly #startedAt: number;
  #cancelCallbacks: (() => void)[] | undefined;
  #isOver = false;
  /** The call's handle in `CallDeadlines`, if it has a deadline. */
  #ticket = 0;

  constructor(
    head: CallHead,
    listener: { stream: Http2Stream; connection: Http2Connection; environment: CallEnvironment },
  ) {
    this.method = head.route.method;
    this.info = head.route.info;
    const timeout = head.timeoutMilliseconds;
    this.deadline = timeout === Infinity ? timeout : performance.now() + timeout;
    this.isGzip = head.isGzip;
    this.route = head.route;
    this.timeoutMilliseconds = timeout;
    this.#surplus = head.surplus;
    head.surplus?.callBegan();
    this.stream = listener.stream;
    this.connection = listener.connection;
    this.environment = listener.environment;
    this.reader = new MessageReader(this, listener.environment.messageBytesMax);
    this.#startedAt = listener.environment.observer === undefined ? 0 : performance.now();
    if (timeout !== Infinity) this.#ticket = listener.environment.deadlines.add(this);
    listener.environment.observer?.started(this.info, this.metadata("client-api-version"));
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  get socket(): Socket {
    return this.connection.socket;
  }

  metadata(name: string): string | undefined {
    return this.stream.head.header(name);
  }

  onCancel(callback: () => void): void {
    if (this.#cancelCallbacks === undefined) this.#cancelCallbacks = [callback];
    else this.#cancelCallbacks.push(callback);
  }

  /* Requests. */

  onData(chunk: Buffer): void {
    this.reader.read(chunk);
  }

  abstract onEnd(): void;
  abstract onWritable(): void;
  /** Receives one decompressed request message. */
  protected abstract request(bytes: Buffer): void;
  /** Called when the call has ended, to notify the handler if needed. */
  protected abstract over(): void;

  hold(bytes: number): boolean {
    // Releasing bytes never fails, however much other calls hold.
    if (this.stream.isOver || this.stream.hold(bytes) || bytes < 0) return true;
    this.fail({ code: STATUS.resourceExhausted, message: "too many unfinished requests" });
    return false;
  }

  tooLarge(length: number): void {
    const max = this.environment.messageBytesMax;
    const message = `grpc: received message larger than max (${length} vs. ${max})`;
    this.fail({ code: STATUS.resourceExhausted, message });
  }

  message(bytes: Buffer, flag: number): void {
    this.environment.observer?.received(this.info, bytes.length);
    if (flag === 0) {
      this.request(bytes);
      return;
    }
    const plain = this.#inflate(bytes, flag);
    if (plain !== undefined) this.request(plain);
  }

  #inflate(bytes: Buffer, flag: number): Buffer | undefined {
    try {
      if (flag !== 1) {
        throw new RpcError("internal", `grpc: received unexpected payload format ${flag}`);
      }
      if (!this.isGzip) {
        const text = "grpc: compressed flag set with identity or empty encoding";
        throw new RpcError("internal", text);
      }
      return inflateMessage(bytes, this.environment.messageBytesMax);
    } catch (error) {
      this.fail(failureOf(error));
      return undefined;
    }
  }

  /** Decodes a message. If it is refused or malformed, fails the call and returns undefined. */
  protected decode(bytes: Buffer): { request: unknown } | undefined {
    try {
      this.method.screen?.(bytes, this);
      return { request: this.method.decode(bytes) };
    } catch (error) {
      if (error instanceof RpcError) {
        this.fail(failureOf(error));
        return undefined;
      }
      const reason = messageOf(error);
      const text =
        this.method.kind === "unary"
          ? "grpc: error unmarshalling request: "
          : "grpc: failed to unmarshal the received message: ";
      this.fail({ code: STATUS.internal, message: text + reason });
      return undefined;
    }
  }

  /** Responses. */

  sendHeaders(): void {
    if (this.#isOver || this.stream.hasResponded) return;
    this.stream.respond(this.isGzip ? GZIP_REPLY_HEADERS : REPLY_HEADERS);
  }

  protected sendMessage(message: BytesInParts): boolean {
    return this.sendDeflated(message, this.isGzip ? deflateMessage(wholeOf(message)) : undefined);
  }

  /** `deflated` is the compressed message, or undefined to send it uncompressed. */
  protected sendDeflated(message: BytesInParts, deflated: BytesInParts | undefined): boolean {
    if (this.#isOver) return false;
    this.sendHeaders();
    this.environment.observer?.sent(this.info, lengthOf(message), 1);
    const body = deflated ?? message;
    const length = lengthOf(body);
    prefix[0] = deflated === undefined ? 0 : 1;
    prefix[1] = length >>> 24;
    prefix[2] = length >>> 16;
    prefix[3] = length >>> 8;
    prefix[4] = length;
    return this.stream.write(body, prefix);
  }

  /** Sends several uncompressed messages that already have their prefixes. */
  protected sendPlainRow(row: Bytes, messages: number): boolean {
    if (this.#isOver) return false;
    this.sendHeaders();
    const bytes = row.length - messages * PREFIX_BYTES;
    this.environment.observer?.sent(this.info, bytes, messages);
    return this.stream.write(row);
  }

  /** Ends the call with OK. */
  protected succeed(): void {
    if (this.#isOver) return;
    this.sendHeaders();
    this.stream.end(OK_TRAILERS);
    this.#end(STATUS.ok);
  }

  /** Ends the call with what a handler threw. */
  protected failWith(error: unknown): void {
    const failure = failureOf(error);
    if (!(error instanceof RpcError)) this.environment.onUnexpectedError(error, this.info);
    this.fail(failure);
  }

  protected fail(failure: Failure): void {
    if (this.#isOver) return;
    if (failure.limit !== undefined) this.environment.onLimitExceeded(failure, this.info);
    this.#tell(failure);
    this.#end(failure.code);
  }

  #tell(failure: Failure): void {
    if (this.stream.hasResponded) this.stream.end(failureTrailers(failure));
    else this.stream.respond(failureReply(failure), true);
  }

  /** Termination. */

  onReset(): void {
    this.#cancel(STATUS.canceled);
  }

  expire(): void {
    if (this.#isOver) return;
    this.#tell(DEADLINE_EXCEEDED);
    this.#cancel(STATUS.deadlineExceeded);
  }

  #cancel(code: number): void {
    // A finished call may lose its stream while its response waits for flow control; that isn't a
    // cancellation.
    if (this.#isOver) return;
    const callbacks = this.#cancelCallbacks;
    this.#end(code);
    if (callbacks !== undefined) for (const callback of callbacks) callback();
  }

  #end(code: number): void {
    assert(!this.#isOver, "a call ends once");
    this.#isOver = true;
    this.#surplus?.callEnded(performance.now());
    this.#cancelCallbacks = undefined;
    this.reader.stop();
    const { deadlines, observer } = this.environment;
    if (this.deadline !== Infinity) deadlines.delete(this, this.#ticket);
    if (observer !== undefined) {
      observer.handled(this.info, { code, seconds: (performance.now() - this.#startedAt) / 1000 });
    }
    this.over();
  }
}
