/**
 * The client side of one WebSocket connection: pipelined calls, batched by `LinkOutbox`, and watch
 * streams. It does not reconnect; `LinkCaller` does. When it closes, writes that were sent fail
 * with outcome `unknown`, and all other calls with outcome `none`.
 *
 *   connecting --welcome--> open --`retire`--> draining
 *       |                     |                   | its last call or watch ends
 *       +---------------------+-------------------+--> closed
 *
 * Any state also ends with an error of the socket, with `close`, or by the verdict of its `FailureDetector`
 * or its `ClusterGuard`.
 */
import { RpcError } from "../api/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import * as LIMITS from "../base/link-limits.ts";
import { limit, runtimeTimer } from "../base/time/timers.ts";
import type { Schedule } from "../base/time/timers.ts";
import { encodeCallFrame, joinFrames } from "../wire/link-codec.ts";
import {
  LINK_PING,
  LINK_PONG,
  LINK_VERSION,
  isKeyWrite,
  isLinkWrite,
  watchFrameOf,
} from "../wire/link.ts";
import type {
  LinkResponse,
  LinkCallFrame,
  LinkReplyFrame,
  LinkRequest,
  WatchCreate,
  LinkWelcome,
} from "../wire/link.ts";
import type { WriteIdentity } from "../wire/command.ts";
import {
  cancelledError,
  checkSize,
  closedError,
  deadlineError,
  errorOf,
  decodeReplies,
  withOutcome,
} from "./caller.ts";
import type { WatchHandle, WatchListener } from "./caller.ts";
import { ClusterGuard } from "./cluster-guard.ts";
import { EndpointHealth } from "./endpoint-health.ts";
import { endpointsOf, type Endpoints } from "./endpoints.ts";
import { FailureDetector } from "./failure-detector.ts";
import { LinkOutbox, type Hold } from "./link-outbox.ts";
import {
  BATCH_HEAD_BYTES_MAX,
  BULK_REQUEST_BYTES,
  BUSY_FACTOR,
  HELD_TIMEOUT_MILLISECONDS_MIN,
  WATCH_TICK_MILLISECONDS,
} from "./link-tuning.ts";
import { onWake, whenOpen } from "./platform.ts";
import type { Endpoint, SocketLike } from "./platform.ts";
import type { Greeting } from "./token.ts";
import { unreachableError } from "./unreachable.ts";

interface ConnectionOptions {
  /** The client's endpoints, of which the others could take over from this one. */
  readonly endpoints?: Endpoints;
  readonly schedule?: Schedule | undefined;
  readonly now?: () => number;
}

interface Pending {
  readonly write: boolean;
  /** What may delay a pong without a sign of progress: its request, or a response of any size. */
  readonly bytes: number;
  /** Cancels the call's timeout. */
  off(): void;
  resolve(response: LinkResponse): void;
  reject(error: RpcError): void;
}

type State =
  | { readonly kind: "connecting" | "open" | "draining" }
  | { readonly kind: "closed"; readonly error: RpcError };

export class LinkConnection {
  readonly endpoint: Endpoint;
  /** The member's handshake; set once the connection is open. */
  welcome: LinkWelcome | undefined;
  /** Resolves after the handshake. Rejects with outcome `none`. */
  readonly opened: Promise<LinkConnection>;
  /** @internal When the handshake began. */
  readonly dialedAt: number;
  /** @internal The handshake's age when the socket opened, or when an edge last reported it as queued. */
  progressMilliseconds: number | undefined;
  #hasQueueReport = false;
  readonly #socket: SocketLike;
  readonly #calls = new Map<number, Pending>();
  readonly #streams = new Map<number, WatchListener>();
  /** Settles `opened`; undefined afterwards. */
  #welcomed: ((error?: RpcError) => void) | undefined;
  #nextNumber = 1;
  readonly #outbox: LinkOutbox;
  /** The calls with lower numbers may have reached the server. */
  #firstUnsent = 0;
  #state: State = { kind: "connecting" };
  /** Undefined before the handshake. */
  #detector: FailureDetector | undefined;
  #guard: ClusterGuard | undefined;
  #stopListening = (): void => undefined;
  /**
   * Whether a call has timed out since the member's last frame. The platform responds to the pings of a
   * voter that hangs, so until the next frame a probe is a call, and a pong counts for nothing.
   */
  #isDoubted = false;
  /** Only writes report to it. The socket's silence is counted by `#detector`. */
  readonly #health = new EndpointHealth(() => this.#now());
  readonly #greeting: Greeting;
  readonly #options: ConnectionOptions;

  constructor(
    endpoint: Endpoint,
    socket: SocketLike,
    greeting: Greeting,
    options: ConnectionOptions = {},
  ) {
    this.endpoint = endpoint;
    this.#socket = socket;
    this.#greeting = greeting;
    this.#options = options;
    this.dialedAt = this.#now();
    this.#outbox = new LinkOutbox(
      (frames) => this.#send(frames),
      () => this.#now(),
      options.schedule ?? runtimeTimer,
    );
    const off = limit({ milliseconds: LIMITS.clientHandshakeMilliseconds }, () => {
      this.#fail(unreachableError(`${endpoint.name} did not respond in time`));
    });
    this.opened = new Promise((resolve, reject) => {
      this.#welcomed = (error) => {
        this.#welcomed = undefined;
        off();
        if (error) reject(error);
        else resolve(this);
      };
    });
    this.#listen();
  }

  /** @internal See `SocketLike.turn`. */
  get turn(): Promise<void> | undefined {
    return this.#socket.turn;
  }

  /** @internal Whether the handshake waits in an edge's queue of dials. */
  get isQueued(): boolean {
    return this.#hasQueueReport && this.#state.kind === "connecting";
  }

  get closed(): boolean {
    return this.#state.kind === "draining" || this.isDrained;
  }

  /** Whether a call has timed out and a probe is overdue, so that new calls are better off on a new connection. */
  get isStalled(): boolean {
    return this.#isDoubted && this.#detector?.isOverdue === true;
  }

  /** @internal Whether the member completes writes. If it also reports a timeout, it is busy and not stuck. */
  get isServingQueue(): boolean {
    return this.#health.isServingQueue;
  }

  /** Whether the socket is closed. A retired connection may still be draining. */
  get isDrained(): boolean {
    return this.#state.kind === "closed";
  }

  /**
   * Makes an admitted connection end if its cluster is replaced.
   * @internal
   */
  followCensus(): void {
    const standing = this.welcome && this.endpoint.standing?.(this.welcome, this.#greeting.token);
    if (!standing || this.isDrained) return;
    this.#guard = new ClusterGuard(standing, (error) => this.#fail(error));
    this.#guard.check();
  }

  call(
    request: LinkRequest,
    options: {
      timeoutMilliseconds: number;
      signal?: AbortSignal | undefined;
      identity?: WriteIdentity | undefined;
      traceparent?: string | undefined;
      requireLeader: boolean;
      schedule?: Schedule | undefined;
    },
  ): Promise<LinkResponse> {
    const write = isLinkWrite(request);
    const { timeoutMilliseconds, signal, schedule } = options;
    this.#guard?.check();
    return new Promise((resolve, reject) => {
      if (this.#state.kind === "closed") throw withOutcome(this.#state.error, "none");
      const id = this.#nextNumber++;
      const frame = encodeCallFrame({
        ...options,
        timeoutMilliseconds: Math.ceil(timeoutMilliseconds),
        kind: "call",
        id,
        request,
      });
      checkSize(frame.length + BATCH_HEAD_BYTES_MAX);
      const off = limit({ milliseconds: timeoutMilliseconds, signal, schedule }, (aborted) => {
        this.#isDoubted ||= !aborted;
        // A request that is still queued goes out in the same batch as its cancellation.
        this.#queue({ kind: "cancel", id }, aborted ? "never" : "always");
        const abandoned = { write, cause: signal?.reason };
        this.#settle(id)?.reject(aborted ? cancelledError(abandoned) : deadlineError(abandoned));
      });
      // Only reads have responses of several megabytes, and some runtimes show those as they arrive.
      const isRead = !write && "op" in request && this.#socket.receivedBytes === undefined;
      const bytes = isRead ? Infinity : frame.length;
      this.#calls.set(id, { write, bytes, off, resolve, reject });
      const mayWait = isKeyWrite(request) && timeoutMilliseconds >= HELD_TIMEOUT_MILLISECONDS_MIN;
      this.#outbox.add(frame, mayWait ? "inSilence" : "never");
      this.#detector?.sent();
    });
  }

  /** Removes and returns a pending call; undefined if it was already settled. */
  #settle(id: number): Pending | undefined {
    const call = this.#calls.get(id);
    call?.off();
    this.#calls.delete(id);
    this.#closeIfRetired();
    return call;
  }

  watch(create: WatchCreate, listener: WatchListener, traceparent?: string): WatchHandle {
    if (this.#state.kind === "closed") {
      listener.end(withOutcome(this.#state.error, "none"));
      return { close: () => undefined };
    }
    const stream = this.#nextNumber++;
    this.#streams.set(stream, listener);
    this.#queue({ kind: "watchOpen", stream, requireLeader: true, traceparent });
    this.#queue(watchFrameOf(stream, create));
    this.#detector?.sent();
    return {
      close: () => {
        if (!this.#streams.delete(stream)) return;
        this.#queue({ kind: "watchClose", stream });
        this.#closeIfRetired();
      },
      progress: () => this.#queue({ kind: "watchProgress", stream }),
      create: (another) => this.#queue({ kind: "watchCreate", stream, create: another }),
      cancel: (watchId) => this.#queue({ kind: "watchCancel", stream, watchId }),
    };
  }

  /**
   * Drains the connection: it takes no new work, and closes when its calls and watches have ended.
   */
  retire(): void {
    if (!this.isDrained) this.#state = { kind: "draining" };
    this.#closeIfRetired();
  }

  endWatches(error: RpcError): void {
    for (const listener of this.#streams.values()) listener.end(withOutcome(error, "none"));
    this.#streams.clear();
    this.#closeIfRetired();
  }

  close(): void {
    this.#outbox.release();
    this.#fail(closedError());
  }

  #now(): number {
    return this.#options.now?.() ?? performance.now();
  }

  #progressed(): void {
    this.progressMilliseconds = this.#now() - this.dialedAt;
  }

  #hello(extra?: { readonly asksForProgress: true }): Bytes {
    return encodeCallFrame({
      kind: "hello",
      version: LINK_VERSION,
      hasWindow: true,
      ...this.#greeting,
      ...extra,
    });
  }

  #listen(): void {
    const socket = this.#socket;
    socket.binaryType = "arraybuffer";
    const hello = (): void => {
      this.#progressed();
      this.#outbox.add(this.#hello({ asksForProgress: true }));
    };
    if (socket.readyState === 1) hello();
    else socket.addEventListener("open", hello);
    socket.addEventListener("message", ({ data }) => this.#receive(data));
    socket.addEventListener("error", (event) => {
      const detail = event.message || "no connection";
      this.#fail(unreachableError(`${this.endpoint.name}: ${detail}`));
    });
    socket.addEventListener("close", ({ code, reason }) => {
      const text = `${this.endpoint.name} closed the connection: ${reason || `code ${code ?? 1006}`}`;
      // Older edges reject a token with close code 1008 instead of a `bye` frame.
      this.#refused(
        code === 1008
          ? new RpcError("unauthenticated", text, { code: "tokenRefused" })
          : unreachableError(text),
      );
    });
  }

  #receive(data: unknown): void {
    this.#guard?.check();
    if (this.isDrained) return;
    if (data !== LINK_PONG) this.#isDoubted = false;
    if (!this.#isDoubted) this.#detector?.received();
    if (data === LINK_PONG) return;
    let frames: readonly LinkReplyFrame[];
    try {
      frames = decodeReplies(this.endpoint.name, new Uint8Array(data as ArrayBuffer));
    } catch (error) {
      this.#fail(error as RpcError);
      return;
    }
    for (const frame of frames) this.#handle(frame);
    this.#outbox.received();
  }

  #handle(frame: LinkReplyFrame): void {
    switch (frame.kind) {
      case "welcome":
        this.welcome = frame;
        this.#welcomed?.();
        if (this.#state.kind === "connecting") this.#monitor(frame);
        return;
      case "result": {
        const call = this.#settle(frame.id);
        // A function may have run at the edge, or have written nothing.
        if (call?.write && frame.response.method !== "run") this.#health.served();
        call?.resolve(frame.response);
        return;
      }
      case "error":
        this.#settle(frame.id)?.reject(errorOf(frame.failure));
        return;
      case "sync":
        if (this.#state.kind === "connecting") {
          this.#hasQueueReport = true;
          return this.#progressed();
        }
        if (frame.nextBytes) this.#detector?.announced(frame.nextBytes);
        this.#queue({ kind: "synced", number: frame.number });
        return;
      case "watchResponse":
        this.#streams.get(frame.stream)?.response(frame.response);
        return;
      case "watchEnd": {
        const listener = this.#streams.get(frame.stream);
        this.#streams.delete(frame.stream);
        listener?.end(errorOf(frame.failure));
        this.#closeIfRetired();
        return;
      }
      case "bye":
        this.#refused(errorOf(frame.failure));
    }
  }

  /**
   * Fails the connection. A token that expires after the handshake is retryable, since the next
   * handshake may present a new one.
   */
  #refused(error: RpcError): void {
    const expired = this.welcome && error.status === "unauthenticated";
    this.#fail(expired ? unreachableError(error.message) : error);
  }

  #monitor({ server, respondsToPings }: LinkWelcome): void {
    const { endpoint } = this;
    const { endpoints, schedule = runtimeTimer } = this.#options;
    const all = () => (endpoints ? endpointsOf(endpoints.ring) : []);
    // Behind a relay, no other endpoint would serve a watch any better.
    const canFailOver = server === "member" && (endpoints?.ring.count ?? 1) > 1;
    const wasQueued = (this.progressMilliseconds ?? 0) >= LIMITS.handshakeProgressMilliseconds;
    const waited = wasQueued ? this.#now() - this.dialedAt : 0;
    this.#outbox.handshakeMilliseconds = this.#now() - this.dialedAt;
    const busyUntil = this.#now() + BUSY_FACTOR * waited;
    const detector = new FailureDetector({
      endpoint,
      socket: this.#socket,
      schedule,
      backoff: endpoints?.keepaliveBackoff ?? { addedMilliseconds: 0 },
      others: () => all().filter(({ name }) => name !== endpoint.name),
      hasCalls: () => this.#calls.size > 0 || this.#isDoubted,
      hasBulk: () =>
        [...this.#calls.values()].reduce((sum, { bytes }) => sum + bytes, 0) > BULK_REQUEST_BYTES,
      queueMilliseconds: () => (this.#now() < busyUntil ? waited : 0),
      idleTickMilliseconds: () =>
        canFailOver && this.#streams.size > 0
          ? WATCH_TICK_MILLISECONDS
          : LIMITS.clientSilenceMilliseconds,
      ping: () => {
        if (respondsToPings && !this.#isDoubted) this.#socket.send(LINK_PING);
        else this.#requestStatus();
      },
      probe: (socket) => this.#probe(socket),
      failed: () => this.#fail(unreachableError(`${endpoint.name} stopped responding`)),
    });
    this.#state = { kind: "open" };
    this.#detector = detector;
    this.#stopListening = onWake(() => detector.wake());
  }

  /** Any frame from the member counts as its response, so nobody waits for this call. */
  #requestStatus(): void {
    this.#queue({
      timeoutMilliseconds: 0,
      requireLeader: false,
      kind: "call",
      id: this.#nextNumber++,
      request: { method: "status" },
    });
  }

  /** An edge accepts a socket by itself, so only the response to a hello shows that its member lives. */
  async #probe(socket: SocketLike): Promise<void> {
    await whenOpen(socket);
    await new Promise((resolve, reject) => {
      socket.addEventListener("message", resolve);
      socket.addEventListener("close", reject);
      socket.send(joinFrames([this.#hello()]));
    });
  }

  #queue(frame: LinkCallFrame, hold?: Hold): void {
    this.#outbox.add(encodeCallFrame(frame), hold);
  }

  #send(frames: readonly Bytes[]): void {
    if (this.isDrained) return;
    this.#firstUnsent = this.#nextNumber;
    this.#socket.send(joinFrames(frames));
  }

  #closeIfRetired(): void {
    if (this.#state.kind === "draining" && this.#calls.size === 0 && this.#streams.size === 0) {
      // No call or watch is left to see the error.
      this.close();
    }
  }

  #fail(error: RpcError): void {
    if (this.isDrained) return;
    this.#state = { kind: "closed", error };
    this.#outbox.release();
    this.#stopListening();
    this.#detector?.stop();
    this.#guard?.stop();
    this.#welcomed?.(error);
    for (const [id, call] of this.#calls) {
      this.#settle(id);
      call.reject(withOutcome(error, call.write && id < this.#firstUnsent ? "unknown" : "none"));
    }
    this.endWatches(error);
    this.#socket.close();
  }
}
