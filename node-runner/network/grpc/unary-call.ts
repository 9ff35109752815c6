/** A unary call: one complete, half-closed request, then one response or an error. */
import { RpcError, STATUS } from "../../../shared/api/errors.ts";
import { isRefusal } from "../../../shared/api/refusal-pacer.ts";
import type { QueueLink } from "../../../shared/base/admission-queue.ts";
import { lengthOf, type BytesInParts } from "../../../shared/base/bytes.ts";
import type { QueuedCall } from "./grpc-queue.ts";
import { ServedCall } from "./call.ts";
import { DEFLATED_AT_ONCE_BYTES_MAX, deflateLongMessage } from "./compression.ts";
import type { UnaryMethod } from "./service.ts";
import { OVERLOAD, type Failure } from "./status.ts";

export class UnaryCall extends ServedCall implements QueuedCall {
  previous: QueueLink | undefined;
  next: QueueLink | undefined;
  load = 0;
  queuedAt = Number.NaN;
  #request: Buffer | undefined;
  /** The size of the request, once it is complete or refused. */
  #requestBytes = 0;
  /** Why the start of the request was refused. Some clients read no response until they have sent all. */
  #refusal: RpcError | undefined;
  #isQueued = false;

  get flow(): object {
    return this.connection;
  }

  get expiresAt(): number {
    return this.deadline;
  }

  get isSpared(): boolean {
    return this.route.isUrgent;
  }

  get requestBytes(): number {
    return this.#requestBytes;
  }

  /** Screens a large request as it arrives, so that the rest of a refused one isn't buffered. */
  began(start: Buffer, length: number): void {
    try {
      this.method.screen?.(start, this);
    } catch (error) {
      // Any other error may come from the missing rest.
      if (!(error instanceof RpcError)) return;
      this.#refusal = error;
      this.#requestBytes = length;
      this.reader.stop();
    }
  }

  protected override request(bytes: Buffer): void {
    if (this.#request !== undefined) {
      this.fail({ code: STATUS.internal, message: "a unary call has one request" });
      return;
    }
    // The request is held until the client's END_STREAM, which may never come.
    if (this.hold(bytes.length)) this.#request = bytes;
  }

  override onEnd(): void {
    const bytes = this.#request;
    if (this.isOver) return;
    if (this.#refusal !== undefined) return this.failWith(this.#refusal);
    if (bytes === undefined || !this.reader.isAtBoundary) {
      this.fail({ code: STATUS.internal, message: "unexpected EOF" });
      return;
    }
    this.#requestBytes = bytes.length;
    this.hold(-bytes.length);
    const { queue, isUrgent } = this.route;
    if (queue === undefined) return this.start();
    if (isUrgent ? !queue.holds(this.flow) : queue.admits()) return this.start();
    this.#isQueued = true;
    this.queuedAt = performance.now();
    queue.add(this);
  }

  refuse(): void {
    this.fail(OVERLOAD);
  }

  start(): void {
    const bytes = this.#request as Buffer;
    this.#request = undefined;
    this.#isQueued = false;
    const decoded = this.decode(bytes);
    if (decoded !== undefined) this.#handle(decoded.request);
  }

  #handle(request: unknown): void {
    const method = this.method as UnaryMethod<unknown, unknown>;
    try {
      const response = method.handle(request, this);
      if (response instanceof Promise) void this.#settle(response);
      else this.#reply(response);
    } catch (error) {
      this.failWith(error);
    }
  }

  /**
   * Handlers that outlive their calls still count, so that a client can't start more by resetting
   * streams.
   */
  async #settle(response: Promise<unknown>): Promise<void> {
    this.connection.runningCalls += 1;
    try {
      this.#reply(await response);
    } catch (error) {
      this.failWith(error);
    } finally {
      this.connection.runningCalls -= 1;
    }
  }

  #reply(response: unknown): void {
    if (this.isOver) return;
    const surplus = this.route.throttle?.surplusOf(this.connection);
    if (surplus) surplus.successes += 1;
    const message = this.method.encode(response);
    if (this.isGzip && lengthOf(message) > DEFLATED_AT_ONCE_BYTES_MAX) {
      void this.#replyDeflated(message);
      return;
    }
    this.sendMessage(message);
    this.succeed();
  }

  async #replyDeflated(message: BytesInParts): Promise<void> {
    this.connection.runningCalls += 1;
    try {
      this.sendDeflated(message, await deflateLongMessage(message));
      this.succeed();
    } catch (error) {
      this.failWith(error);
    } finally {
      this.connection.runningCalls -= 1;
    }
  }

  protected override fail(failure: Failure): void {
    const { throttle } = this.route;
    const hasReachedService = !this.#isQueued;
    if (failure === OVERLOAD && throttle && !(hasReachedService && throttle.isPartlyQueued)) {
      throttle.queueRefused(this.connection, this.timeoutMilliseconds);
    }
    const request = { bytes: this.#requestBytes, deadline: this.deadline };
    const isPaced = !this.isOver && isRefusal(failure.code);
    const delay = isPaced ? this.environment.refusals.delay(request, performance.now()) : 0;
    if (delay === 0) super.fail(failure);
    else setTimeout(() => super.fail(failure), delay);
  }

  override onWritable(): void {
    // A unary response is written once, so there is nothing to resume.
  }

  protected override over(): void {
    if (this.#isQueued) this.route.queue?.delete(this);
    this.#request = undefined;
  }
}
