/**
 * The WebSocket transport: one connection at a time, to one of the endpoints. A failed call is
 * retried on the next endpoint until its deadline. A write keeps its idempotency key, so it is
 * applied once, and its place among the other writes (`send-order.ts`). `connectivity.ts` has the states of the
 * connection.
 */
import { assert } from "../base/assert.ts";
import { isOverloaded } from "../base/cloudflare-errors.ts";
import { clientTimeoutMilliseconds } from "../base/link-limits.ts";
import { messageOf } from "../base/message-of.ts";
import { RpcError } from "../api/errors.ts";
import { runtimeTimer, within } from "../base/time/timers.ts";
import type { Schedule } from "../base/time/timers.ts";
import type { WriteIdentity } from "../wire/command.ts";
import { isKeyWrite } from "../wire/link.ts";
import type {
  LinkResponse,
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
  LinkWelcome,
  PresentedToken,
} from "../wire/link.ts";
import { ConnectTimeoutError, backoff, callWithRetries } from "./retry-loop.ts";
import type { Attempt, Attempter, Attempts, Bounds, SendOptions } from "./retry-loop.ts";
import { linkAdmission, type CallAdmission } from "./call-admission.ts";
import { BACKOFF_MILLISECONDS_MAX } from "./call-tuning.ts";
import { closedError, deadlineError, isClosed } from "./caller.ts";
import { reportFailure, type FailureKind } from "./endpoint-health.ts";
import type { Caller, WatchHandle, WatchListener } from "./caller.ts";
import { mayFollow, type Connectivity } from "./connectivity.ts";
import { DialSpacing } from "./dial-spacing.ts";
import type { Endpoints } from "./endpoints.ts";
import { Handshakes } from "./handshakes.ts";
import type { HttpFallback } from "./http-fallback.ts";
import { LinkConnection } from "./link-connection.ts";
import type { Channel, Write } from "./send-order.ts";
import { AGAIN, EMPTY_WRITE, WriteSender, type WriteAttempt } from "./write-sender.ts";
import { withToken } from "./token.ts";
import type { Greeting, Token } from "./token.ts";
import { markRequest } from "./platform.ts";
import type { Lanes } from "./write-lanes.ts";
import type { ClientPlatform, Endpoint, SocketLike } from "./platform.ts";
import { brokenError } from "./unary-call.ts";
import { unreachableText, unreachableError } from "./unreachable.ts";
import { SPACED_TIMEOUT_MILLISECONDS_MIN, WATCH_DIALS_MAX } from "./link-tuning.ts";

export interface CallerOptions extends Pick<Greeting, "role"> {
  readonly token: Token | PresentedToken;
  readonly endpoints: Endpoints;
  readonly platform: ClientPlatform;
  /** The default timeout of a call. */
  readonly timeoutMilliseconds: number;
  /** @internal The least time between two sockets to an endpoint whose handshake is in flight. */
  readonly redialMilliseconds?: number | undefined;
  readonly lanes: Lanes;
  /** @internal The admission control of calls without a socket. A socket has its own. */
  readonly admission?: CallAdmission | undefined;
  /** @internal Whether cookies or the app's own `fetch` may name another user by the time that a queued POST leaves. */
  readonly mayChangeUser?: boolean;
  /**
   * Which calls keep their order: a socket's single writes, or all writes and function calls on any
   * transport. A proxy of unrelated clients sets neither, so that they don't wait for each other.
   */
  readonly order?: "writes" | "all";
  /** Makes a `LinkCaller` use its HTTP transport from the start. */
  readonly onlyPosts?: boolean;
  /** Whether the link ends with its only watch. */
  readonly isForOneWatch?: boolean;
  /** Sets a link's recurring timers, for a host that must know of all timers. */
  readonly schedule?: Schedule;
  /** Replaces `Endpoint.dial`, for a host that limits its dials. */
  dial?(endpoint: Endpoint): Promise<SocketLike>;
  /** Absent if the transport must not fall back from WebSockets. */
  readonly fallback?: HttpFallback | undefined;
  /** Receives each handshake: once per POST, or once per WebSocket. */
  onWelcome?(welcome: LinkWelcome): void;
}

/** Records what a member's handshake reports. */
export function heard(options: CallerOptions, welcome: LinkWelcome): void {
  options.endpoints.clusterId = welcome.clusterId;
  options.endpoints.become("connected");
  options.lanes.heard(welcome.appliedIndex, welcome.clusterId);
  options.onWelcome?.(welcome);
}

/** The transport that takes over from a `LinkCaller` when its fallback is on. */
interface HttpTransport extends Pick<Caller, "watch" | "close"> {
  attempter(): Attempter;
}

interface SocketBounds extends Bounds {
  /** Sets the attempt's timeout, if its deadline may move. */
  readonly schedule?: Schedule | undefined;
  readonly movingDeadline?: SendOptions["deadline"] | undefined;
}

/** A write's place in one of the client's orders. */
interface Placed {
  readonly sender: WriteSender;
  readonly write: Write;
}

/** POSTs overtake each other, so a write waits for the end of the one before it. */
const POSTS: Channel = { connection: undefined, keepsOrder: false, mayPipeline: false };

async function postInOrder(
  { sender, write }: Placed,
  attempt: WriteAttempt,
): Promise<LinkResponse> {
  for (;;) {
    const result = await sender.step(write, attempt);
    if (result !== AGAIN) return result;
  }
}

/** Returns a timer that waits on while the deadline moves, so that a queued call isn't sent again. */
function timerUntil(deadline: () => number, platform: ClientPlatform): Schedule {
  return (milliseconds, run) => {
    const due = (): void => {
      const left = deadline() - platform.now();
      if (left >= 1) cancel = runtimeTimer(left, due);
      else run();
    };
    let cancel = runtimeTimer(milliseconds, due);
    return () => cancel();
  };
}

function keepRejectedToken(error: RpcError): RpcError {
  if (error.status !== "unauthenticated") throw error;
  return error;
}

/** A serializable read succeeds without a leader, so for that one, a dial is not in vain. */
function mayBeSpaced(request: LinkRequest, { callMilliseconds = 0 }: Bounds): boolean {
  const { serializable } = request as { readonly serializable?: boolean };
  return !serializable && callMilliseconds >= SPACED_TIMEOUT_MILLISECONDS_MIN;
}

function connectTimeout(): RpcError {
  return new ConnectTimeoutError();
}

export class LinkCaller implements Caller {
  readonly timeoutMilliseconds: number;
  readonly #options: CallerOptions;
  readonly #http: HttpTransport | undefined;
  #admission: CallAdmission | undefined;
  #state: Connectivity = { kind: "idle" };
  readonly #handshakes = new Handshakes();
  readonly #spacing = new DialSpacing();
  /** Retired connections that may still carry calls or watches. */
  readonly #draining = new Set<LinkConnection>();
  /** The dials that have failed since the last connection. */
  #failedDials = 0;
  #hasConnected = false;
  /** The latest deadline of the calls that have had little time left while they waited for this connection. */
  #urgentUntil = -Infinity;
  readonly #sendEmpty = (identity: WriteIdentity): Promise<LinkResponse> =>
    this.#retry(EMPTY_WRITE, { identity });
  readonly #writes = new WriteSender(this.#sendEmpty);
  readonly #writesApart = new WriteSender(this.#sendEmpty);
  /** A socket dies with its Worker request. A client that another request uses goes on by POST. */
  #isHere: (() => boolean) | undefined;
  #isKept = false;
  /** The token of the latest connection. */
  presented: PresentedToken | undefined;

  constructor(options: CallerOptions, http?: HttpTransport) {
    this.#options = options;
    this.#http = http;
    this.timeoutMilliseconds = options.timeoutMilliseconds;
  }

  get closed(): boolean {
    return this.#state.kind === "shutdown";
  }

  set closed(closed: boolean) {
    if (closed) this.close();
  }

  get #open(): LinkConnection | undefined {
    return this.#state.kind === "ready" ? this.#state.connection : undefined;
  }

  /** The HTTP transport, if it is in use. */
  get #posts(): HttpTransport | undefined {
    const { onlyPosts, fallback } = this.#options;
    if (onlyPosts || fallback?.isOn || !this.#http) return this.#http;
    this.#isKept ||= !(this.#isHere ??= markRequest())();
    return this.#isKept ? this.#http : undefined;
  }

  call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: SendOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const asked = request as LinkRequest;
    const { order } = this.#options;
    const hasPlace =
      order === "all"
        ? asked.method === "run" || isKeyWrite(asked)
        : order && !this.#posts && isKeyWrite(asked);
    if (!hasPlace) return this.#retry(asked, options) as Promise<LinkResponseOf<Method>>;
    const sender = options.isApart ? this.#writesApart : this.#writes;
    const write = sender.add(asked);
    let unknownKey: WriteIdentity | undefined;
    const abandon = (key: WriteIdentity): void => void (unknownKey = key);
    const response = this.#retry(asked, { ...options, abandon }, { sender, write });
    response.then(
      () => sender.end(write, true),
      () => sender.end(write, false, unknownKey),
    );
    return response as Promise<LinkResponseOf<Method>>;
  }

  #retry(request: LinkRequest, options: SendOptions, place?: Placed): Promise<LinkResponse> {
    const round = this.#posts ? this.#options.endpoints.ring.count : 1;
    const movingDeadline = options.deadline;
    const schedule = movingDeadline && timerUntil(movingDeadline, this.#options.platform);
    let attempter = place ? undefined : this.#posts?.attempter();
    let earlyRenewal: Promise<LinkResponse> | undefined;
    const once: Attempt = (attempts, bounds, attempt) => {
      const posts = this.#posts;
      if (!posts) {
        if (request.method === "leaseKeepAlive")
          earlyRenewal ??= this.#handshakes.renew(request, this.#timeLeft(bounds));
        return this.#onSocket(
          attempts,
          { ...bounds, schedule, movingDeadline },
          place,
          earlyRenewal,
        );
      }
      this.#handshakes.close();
      const send = (): Promise<LinkResponse> => {
        const deadline = movingDeadline?.() ?? bounds.deadline;
        // A call that has waited for its turn or for a socket ends with its client.
        if (!attempter && this.closed) return Promise.reject(closedError());
        attempter ??= posts.attempter();
        return attempter.once(attempts, { ...bounds, deadline }, attempt);
      };
      if (!place) return send();
      return postInOrder(
        place,
        this.#writeAttempt(attempts, bounds, { channel: POSTS, send, sendEmpty: this.#sendEmpty }),
      );
    };
    const admission = this.#admissionOf(request, options);
    const plan = { caller: this, round, once, beforeWait: attempter?.beforeWait, admission };
    return callWithRetries(request, options, this.#options, plan);
  }

  /**
   * A write in flight may wait for a fence, or for a write that is ordered apart, so those must not wait for its place.
   *
   * A call with a `deadline` is an ordered client's. Its writes by POST leave one at a time, so they need no window.
   * Its function calls wait in `send-order.ts` for the writes before them, and so can't overtake a queued write.
   * Writes get their places in the order of their calls, so none holds a place that an earlier one waits for.
   */
  #admissionOf(request: LinkRequest, options: SendOptions): CallAdmission | undefined {
    if (request === EMPTY_WRITE || options.isApart) return undefined;
    if (options.deadline && (this.#posts || request.method === "run")) return undefined;
    if (this.#posts) return this.#options.admission;
    return (this.#admission ??= linkAdmission(this.#options.platform));
  }

  /** A function fails for good when this time is over, so it must not be what a wait has left of it. */
  #timeLeft({ deadline, movingDeadline }: SocketBounds): number {
    return Math.max(1, (movingDeadline?.() ?? deadline) - this.#options.platform.now());
  }

  #writeAttempt(
    attempts: Attempts,
    bounds: Bounds,
    route: Pick<WriteAttempt, "channel" | "send" | "sendEmpty">,
  ): WriteAttempt {
    const { signal } = bounds;
    const late = (): Error => (this.#open ? deadlineError({ write: false }) : connectTimeout());
    const inTime: WriteAttempt["inTime"] = (awaited) =>
      within(awaited, { milliseconds: this.#timeLeft(bounds), signal }, late);
    return {
      ...route,
      attempts,
      signal,
      inTime,
      isOrdered: this.#options.order === "all",
    };
  }

  /** `early` may bring the call's response before there is a connection. */
  async #onSocket(
    attempts: Attempts,
    bounds: SocketBounds,
    place?: Placed,
    early?: Promise<LinkResponse>,
  ): Promise<LinkResponse> {
    // Each round waits or sends, and either fails at the deadline.
    for (;;) {
      const connecting = this.#connect(this.#timeLeft(bounds), bounds.signal);
      if (!mayBeSpaced(attempts.request, bounds)) this.#spacing.hurry();
      const connection = await (early ? Promise.race([early, connecting]) : connecting);
      if (!(connection instanceof LinkConnection)) return connection;
      const send: WriteAttempt["send"] = (identity) =>
        this.#send(connection, attempts.request, bounds, identity);
      if (!place) return send(attempts.identity(bounds.signal));
      // If the connection was replaced meanwhile, the earlier write may be on the new one already.
      if (connection !== this.#open && place.write.previous) continue;
      const keepsOrder = connection.welcome?.keepsOrder === true;
      // Before 0.4.0 the store enforces no order, so an ordered client sends it one call at a time.
      const channel = {
        connection,
        keepsOrder,
        mayPipeline: keepsOrder || this.#options.order !== "all",
      };
      const sendEmpty: WriteAttempt["sendEmpty"] = (identity) => {
        const deadline = Math.max(
          bounds.deadline,
          this.#options.platform.now() + this.timeoutMilliseconds,
        );
        return this.#send(connection, EMPTY_WRITE, { deadline, requireLeader: true }, identity);
      };
      const result = await place.sender.step(
        place.write,
        this.#writeAttempt(attempts, bounds, { channel, send, sendEmpty }),
      );
      if (result !== AGAIN) return result;
    }
  }

  async #send(
    connection: LinkConnection,
    request: LinkRequest,
    bounds: SocketBounds,
    identity: WriteIdentity | undefined,
  ): Promise<LinkResponse> {
    const how = () => ({ ...bounds, timeoutMilliseconds: this.#timeLeft(bounds) });
    try {
      return await connection.call(request, { ...how(), identity });
    } catch (error) {
      this.#report(connection, "call", error);
      if ((error as Partial<RpcError>).code === "writeForgotten") {
        // The applied index from the handshake is as old as the connection, so fetch a newer one.
        const newest = await connection.call({ method: "status" }, how());
        this.#options.lanes.heard((newest as LinkResponseOf<"status">).raftAppliedIndex);
      }
      throw error;
    }
  }

  async watch(
    create: WatchCreate,
    listener: WatchListener,
    traceparent?: string,
  ): Promise<WatchHandle> {
    if (this.#posts) return this.#posts.watch(create, listener, traceparent);
    // Each watch retries on its own and a page has many, so they share one backoff for dialing.
    const state = this.#state;
    if (state.kind === "backoff" && this.#options.platform.now() < state.until) throw state.error;
    const isUrgent = listener.hasDeadline?.() === true;
    // On a shared link it must take no more microtasks than a call does, or it would miss a write that follows it.
    const connection = await (this.#options.isForOneWatch
      ? this.#connectForWatch()
      : this.#connect(this.timeoutMilliseconds, undefined, isUrgent));
    return connection.watch(
      create,
      {
        ...listener,
        end: (error) => {
          this.#report(connection, "watch", error);
          listener.end(error);
        },
      },
      traceparent,
    );
  }

  /** A link for one watch is closed if that fails. A handshake that outlasts a dial would then never complete. */
  async #connectForWatch(): Promise<LinkConnection> {
    const { platform } = this.#options;
    const deadline = platform.now() + this.timeoutMilliseconds;
    for (let dials = 1; ; dials += 1) {
      try {
        return await this.#connect(deadline - platform.now(), undefined);
      } catch (error) {
        const mayComplete = this.#handshakes.isPending && platform.now() < deadline;
        if (!mayComplete || dials === WATCH_DIALS_MAX) throw error;
      }
    }
  }

  close(): void {
    this.#transition({ kind: "shutdown" });
    this.#spacing.hurry();
    this.#http?.close();
    this.#handshakes.close();
    this.#options.fallback?.cancel();
    for (const connection of this.#draining) connection.close();
    this.#draining.clear();
  }

  /** Moves to a new connection, which presents a new token. Calls in flight end on the old one. */
  reconnect(): void {
    const connection = this.#open;
    if (connection === undefined) return;
    this.#transition({ kind: "idle" });
    connection.endWatches(unreachableError("the token was renewed"));
  }

  /** Retires the connection if this failure counts, so that the next call tries another endpoint. */
  #report(connection: LinkConnection, kind: FailureKind, error?: unknown): void {
    if (this.#open !== connection) return;
    const { endpoints } = this.#options;
    // A relay has no member ID. Its end says nothing about the endpoint.
    const isRelay = connection.welcome?.server === "intermediary";
    const ring = isRelay ? { leave: () => endpoints.become("disconnected") } : endpoints;
    if (reportFailure(ring, connection.endpoint, kind, error, connection.isServingQueue))
      this.#transition({ kind: "idle" });
  }

  /** Makes every change of the state. A connection that is left drains. */
  #transition(next: Connectivity): void {
    const previous = this.#state;
    // A dial may end after the client was closed.
    if (previous.kind === "shutdown") return;
    assert(mayFollow(previous, next), "a link's connectivity follows its diagram");
    this.#state = next;
    if (next.kind === "backoff") this.#failedDials += 1;
    if (next.kind === "ready") {
      this.#failedDials = 0;
      this.#hasConnected = true;
      this.#urgentUntil = -Infinity;
    }
    if (previous.kind !== "ready") return;
    previous.connection.retire();
    this.#draining.add(previous.connection);
    for (const each of this.#draining) if (each.isDrained) this.#draining.delete(each);
  }

  /** Only watches without a deadline and calls with a distant one can wait for the backoff of a silent handshake. */
  #connect(
    milliseconds: number,
    signal: AbortSignal | undefined,
    isUrgent = milliseconds <= clientTimeoutMilliseconds,
  ): Promise<LinkConnection> {
    if (this.closed) return Promise.reject(closedError());
    if (this.#open?.closed || this.#open?.isStalled) this.#report(this.#open, "lost");
    const state = this.#state;
    if (state.kind === "ready") return state.dial;
    if (isUrgent)
      this.#urgentUntil = Math.max(this.#urgentUntil, this.#options.platform.now() + milliseconds);
    const dial = state.kind === "connecting" ? state.dial : this.#startDial();
    // All waiting calls share one dial, each with its own deadline. A cancelled call fails at its
    // next attempt.
    return within(dial, { milliseconds, signal }, connectTimeout);
  }

  #startDial(): Promise<LinkConnection> {
    const dial = this.#dial().catch((error: unknown) => {
      const state = this.#state;
      if ("dial" in state && state.dial === dial) this.#transition({ kind: "idle" });
      throw error;
    });
    this.#transition({ kind: "connecting", dial });
    return dial;
  }

  /** An edge that has served a socket is suspected only if it keeps refusing upgrades, which a busy one doesn't. */
  #mayLackSockets(): boolean {
    if (!this.#hasConnected) return !this.#handshakes.hasOpened;
    return (
      this.#handshakes.wasRefused && backoff(this.#failedDials, 1) === BACKOFF_MILLISECONDS_MAX
    );
  }

  /** Waits for the handshakes in flight, or adds one. A token may cost a request to the app, so a wait gets none. */
  async #handshake(endpoint: Endpoint): Promise<LinkConnection> {
    const { endpoints, platform, role, token, schedule, redialMilliseconds = 0 } = this.#options;
    const now = (): number => platform.now();
    const waiting = this.#handshakes.waitIfRecent(endpoint, now(), {
      redialMilliseconds,
      isSole: endpoints.ring.count === 1,
      isUrgent: now() < this.#urgentUntil,
    });
    const earlier = waiting && (await waiting.catch(keepRejectedToken));
    if (earlier instanceof LinkConnection) return earlier;
    return withToken(token, this.timeoutMilliseconds, async (presented) => {
      // A token may have expired during a slow handshake, so only a new one gets another socket.
      if (earlier && presented === this.presented) throw earlier;
      const completed = this.#handshakes.completed();
      if (completed) return completed;
      const socket = await (this.#options.dial?.(endpoint) ?? endpoint.dial());
      this.presented = presented;
      const greeting = { role, token: presented, asksForOrder: true } as const;
      const latest = new LinkConnection(endpoint, socket, greeting, { endpoints, schedule, now });
      if (this.closed) latest.close();
      latest.opened.then(
        () => this.#welcomed(endpoint),
        () => {},
      );
      return this.#handshakes.race(latest, now());
    });
  }

  /** A welcome may come after its dial has given up. If the watches are on a retired socket, no other dial follows. */
  #welcomed(endpoint: Endpoint): void {
    const { kind } = this.#state;
    if (this.#hasConnected && endpoint.admitsAll && (kind === "idle" || kind === "backoff"))
      this.#options.endpoints.become("connected");
  }

  /** Tries each endpoint once, starting with the current one. */
  async #dial(): Promise<LinkConnection> {
    const { endpoints, platform, fallback, schedule } = this.#options;
    const { ring } = endpoints;
    const reasons: string[] = [];
    const spaced = this.#spacing.wait(platform.now(), schedule);
    if (spaced) await spaced;
    if (this.closed) throw closedError();
    const locating = ring.locate?.(this.timeoutMilliseconds);
    if (locating) await locating;
    for (let attempt = 0; attempt < ring.count; attempt += 1) {
      const endpoint = ring.current;
      try {
        const connection = await this.#handshake(endpoint);
        const welcome = connection.welcome as LinkWelcome;
        const doubt = connection.endpoint.admit?.(welcome, this.presented ?? "");
        doubt?.catch(() => connection.close());
        if (doubt) await doubt;
        connection.followCensus();
        const state = this.#state;
        if (state.kind === "connecting")
          this.#transition({ kind: "ready", dial: state.dial, connection });
        else connection.close();
        heard(this.#options, welcome);
        return connection;
      } catch (cause) {
        // The fallback has closed the handshakes, so that the calls which wait go on by POST.
        if (fallback?.isOn && isClosed(cause)) {
          reasons.push(`${endpoint.name} serves no WebSockets`);
          break;
        }
        const error = (cause instanceof RpcError && endpoint.refused?.(cause)) || cause;
        // A rejected token or protocol version would be rejected by the next endpoint too.
        if (error instanceof RpcError && error.status !== "unavailable") throw error;
        if (isOverloaded(error)) throw brokenError(error, false);
        reasons.push(messageOf(error));
        const probed =
          this.#mayLackSockets() &&
          fallback?.suspects(messageOf(error)) &&
          fallback.probe(platform, endpoint.name, () => this.#handshakes.close());
        // A handshake that is still in flight may complete first.
        if (!this.#handshakes.isPending) await probed;
        if (fallback?.isOn) break;
        reportFailure(endpoints, endpoint, "lost");
      }
    }
    const until = platform.now() + backoff(this.#failedDials + 1, platform.random());
    const error = unreachableError(unreachableText(reasons));
    this.#transition({ kind: "backoff", until, error });
    throw error;
  }
}
