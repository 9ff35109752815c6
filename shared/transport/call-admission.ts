/**
 * Admission control for the calls of one client, or of the clients that share their memory. A call waits here until
 * its window has room (`delay-window.ts`), and is refused if it waits too long (`admission-queue.ts`). A call that
 * fails here was never sent. It keeps its place in the window through all its attempts.
 *
 * Each kind of call has its own window, so that a get never waits for listings or writes that it would pass at the
 * store. Renewals and calls on the cluster don't wait at all. Without the windows, surplus calls would wait in a
 * socket's buffer or an object's input queue, where nobody can drop them, and where renewals wait behind them.
 *
 * An ordered client's default timeout restarts while its queue moves. Such a write is never refused for waiting, and
 * fails here only at its deadline.
 *
 * A Worker's request may be stopped at any line, so nothing here relies on a call reporting its end: each waiting call
 * has its own timer, and a place in a window expires. Until then, stopped calls could fill a window at an idle store.
 * So one call passes a window in which nothing moves, like TCP's window probe. Its response shows that the others have
 * been overtaken.
 */
import { RpcError } from "../api/errors.ts";
import { AdmissionQueue, type Queued } from "../base/admission-queue.ts";
import { DelayWindow } from "../base/delay-window.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import { clientCallsMax } from "../base/link-limits.ts";
import { limit } from "../base/time/timers.ts";
import { isRelease } from "../wire/is-release.ts";
import {
  isKeyWrite,
  type LinkMethod,
  type LinkRequest,
  type LinkResponse,
  type LinkResponseOf,
} from "../wire/link.ts";
import {
  CHECK_MILLISECONDS,
  CONVOY_GAP_MILLISECONDS,
  GROUP_FACTOR,
  OUTAGE_NEWS_MILLISECONDS,
  OVERTAKEN_MILLISECONDS,
  PRUNE_MILLISECONDS,
  REPORT_MILLISECONDS,
  RESERVED_CALLS,
  RESERVED_LEASE_CALLS,
  SHARING_CALLS_MAX,
  SPARED_RELEASES_MAX,
  STALL_MILLISECONDS,
  TAIL_CHECK_MILLISECONDS,
} from "./call-tuning.ts";
import { cancelledError, deadlineError } from "./caller.ts";
import { WindowHealth } from "./endpoint-health.ts";
import type { ClientPlatform, Endpoint } from "./platform.ts";
import { isOutage } from "./signals.ts";
import { unreachableError } from "./unreachable.ts";
import type { Lanes } from "./write-lanes.ts";

/** The windows of these kinds never close, so their calls wait only for room on their link. */
type LeaseKind = "lease" | "revocation";

/** A read is local if a follower or a replica may serve it without the leader. */
type CallKind = LeaseKind | "write" | "release" | "function" | `${"local " | ""}${"get" | "scan"}`;

/** The bounds of an ordered client's write, which may already have waited for its turn (`ordered-caller.ts`). */
interface TurnBounds {
  readonly deadline: () => number;
  /** The same function, if the deadline moves with each response to the client. */
  readonly movingDeadline: (() => number) | undefined;
}

export interface CallBounds extends Pick<Queued, "flow"> {
  readonly timeoutMilliseconds: number;
  readonly signal?: AbortSignal | undefined;
  readonly turn?: TurnBounds | undefined;
}

/** A call's place in a window. */
export interface Ticket {
  readonly window: CallWindow;
  readonly startedAt: number;
  readonly expiresAt: number;
}

/** A call without an error has succeeded, even if nobody has decoded its response. */
export interface CallEnd {
  readonly error?: unknown;
  readonly response?: LinkResponse | undefined;
}

interface WaitingCall extends Queued {
  /** It replaces `expiresAt`, and the queue's limits on the wait. */
  readonly movingDeadline?: (() => number) | undefined;
  settle(result: Ticket | RpcError): void;
}

/** The calls of one kind. */
class CallWindow {
  readonly limit = new DelayWindow();
  readonly tickets = new Set<Ticket>();
  readonly queue = new AdmissionQueue<WaitingCall>(this.tickets);
  readonly #kind: CallKind;
  readonly isForLeases: boolean;
  /** The calls in flight, with those whose tickets were pruned. It is exact on a link. */
  calls = 0;
  /** The calls that wait, or have been admitted and not yet resumed. Like `#calls`, it is exact on a link. */
  waiting = 0;
  /** Those of them that the queue spares. */
  spared = 0;
  /**
   * Below this size, the window grows instead of opening. An ordered client's queue here runs empty at the end of each
   * turn, although the next turn is waiting, and an open window would send that one all at once.
   */
  openingSize = 0;
  /** When a call last got a place, or left it. */
  movedAt = -Infinity;
  /** The start of the newest call that has had a response, and the time of the last response. */
  #servedUpTo = -Infinity;
  #servedAt = -Infinity;
  #prunedAt = -Infinity;
  /** Whether the last call has had no response. */
  #isUnanswered = false;
  /** When a retry last found no leader or no endpoint, unless a call has succeeded since. */
  #outageAt = -Infinity;
  readonly #health = new Map<string, WindowHealth>();
  readonly #now: () => number;

  constructor(kind: CallKind, now: () => number) {
    this.#kind = kind;
    this.isForLeases = kind === "lease" || kind === "revocation";
    this.#now = now;
  }

  /** Returns nothing while there is no sign of a queue. */
  healthOf({ name }: Endpoint): WindowHealth | undefined {
    if (!this.limit.suspectsQueue) return undefined;
    if (!this.#health.has(name)) this.#health.set(name, new WindowHealth(this.limit, this.#now));
    return this.#health.get(name);
  }

  /** Reports an attempt that was refused, or had no response. */
  failed(startedAt: number, now: number): void {
    if (!this.isForLeases) this.limit.failed(startedAt, this.tickets.size, now);
  }

  ended(startedAt: number, { error, response }: CallEnd, now: number): void {
    this.#isUnanswered = isOutage(error);
    if (this.#isUnanswered) this.failed(startedAt, now);
    if (error === undefined) this.#outageAt = -Infinity;
    // Any other error may have come from a check on the way, and so says nothing about the store's queue.
    // A function may rightly take any time, and its server has its own queue.
    if (error !== undefined || this.#kind === "function") return;
    this.#servedUpTo = Math.max(this.#servedUpTo, startedAt);
    this.#servedAt = now;
    const { busyMilliseconds = 0 } = (response ?? {}) as Partial<LinkResponseOf<"put">>;
    this.limit.responded(startedAt, now, busyMilliseconds);
  }

  /**
   * Reports a call that has found no leader or no endpoint. Returns a test whether another has just found the same.
   * Only a retry tells that to the others, because a first round may demand a leader that the next one doesn't need.
   */
  foundOutage(isRetry: boolean): () => boolean {
    const foundAt = this.#now();
    if (isRetry) this.#outageAt = foundAt;
    return () => this.#outageAt > Math.max(foundAt, this.#now() - OUTAGE_NEWS_MILLISECONDS);
  }

  update(now: number): void {
    const { tickets, queue } = this;
    if (now - this.#prunedAt >= PRUNE_MILLISECONDS) {
      this.#prunedAt = now;
      for (const ticket of tickets) {
        const isOvertaken = ticket.startedAt < this.#servedUpTo - OVERTAKEN_MILLISECONDS;
        if (isOvertaken || ticket.expiresAt < now - REPORT_MILLISECONDS) tickets.delete(ticket);
      }
      // While responses flow, an overtaken call means jitter, so no age counts.
      // In a gap, such calls have only missed their convoy, and are skipped.
      const hasGap = now - this.#servedAt >= CONVOY_GAP_MILLISECONDS;
      for (const { startedAt } of tickets) {
        const isOldest = startedAt >= this.#servedUpTo;
        if (isOldest) this.limit.waiting(startedAt, tickets.size, now);
        if (isOldest || !hasGap) break;
      }
    }
    if (queue.load === 0) this.limit.idle(now - this.movedAt);
    if (this.limit.isDue(now))
      this.limit.adjust(tickets.size, queue.size > 0 || this.limit.size < this.openingSize, now);
    queue.reserveMilliseconds = this.limit.finishMilliseconds;
  }

  /** Returns the error of a call that has waited too long. */
  expiry(call: WaitingCall, now: number): RpcError | undefined {
    if (call.movingDeadline)
      return call.movingDeadline() - now >= 1 ? undefined : deadlineError({ write: false });
    return this.queue.expires(call, now) ? this.#refusal() : undefined;
  }

  #refusal(): RpcError {
    if (this.#isUnanswered) {
      const text = "the store has not responded to earlier calls, so this one was not sent";
      return unreachableError(text);
    }
    const text = "the store is overloaded, so the call was not sent: retry later";
    return new RpcError("resourceExhausted", text, {
      code: "requestTooManyRequests",
      pushbackMilliseconds: this.queue.pushback(this.#now()),
    });
  }
}

const LEASE_KINDS: Partial<Record<LinkMethod, LeaseKind>> = {
  leaseGrant: "lease",
  leaseTimeToLive: "lease",
  leaseRevoke: "revocation",
};

/** On a link, a release keeps its place among the client's other writes. */
function kindOf(request: LinkRequest, isOnLink: boolean): CallKind | undefined {
  if (request.method === "run") return "function";
  if (!("op" in request)) return isOnLink ? LEASE_KINDS[request.method] : undefined;
  const { op } = request;
  if (isKeyWrite(request)) return !isOnLink && isRelease(op) ? "release" : "write";
  const read = op.kind === "range" && op.rangeEnd.length === 0 ? "get" : "scan";
  return "serializable" in request && request.serializable ? `local ${read}` : read;
}

/** Whether it changes a lease or a revision that an earlier write may name. */
function followsWrites(request: LinkRequest): boolean {
  if (request.method === "leaseGrant") return request.id !== 0n;
  return request.method === "leaseRevoke" || request.method === "compact";
}

export class CallAdmission {
  readonly #now: () => number;
  readonly #windows = new Map<CallKind, CallWindow>();
  readonly #callsMax: number;
  readonly #isOnLink: boolean;
  /** The calls of all kinds in flight. It is exact wherever it has a limit, because a link ends with its request. */
  #calls = 0;

  /** `callsMax` is the limit of the client's link, if it has one. */
  constructor(now: () => number, callsMax = Infinity) {
    this.#now = now;
    this.#callsMax = callsMax;
    this.#isOnLink = callsMax < Infinity;
  }

  /** Returns the call's ticket, at once if it needn't wait. Returns undefined if it needs none. */
  enter(
    request: LinkRequest,
    bounds: CallBounds,
  ): Ticket | Promise<Ticket | undefined> | undefined {
    const afterWrites = this.#isOnLink && followsWrites(request) && this.#afterWrites(bounds);
    if (afterWrites) return afterWrites;
    const kind = kindOf(request, this.#isOnLink);
    if (kind === undefined) return undefined;
    let window = this.#windows.get(kind);
    if (window === undefined) {
      window = new CallWindow(kind, this.#now);
      this.#windows.set(kind, window);
    }
    const now = this.#now();
    const { timeoutMilliseconds, turn } = bounds;
    const queuedAt = turn ? turn.deadline() - timeoutMilliseconds : now;
    const expiresAt = queuedAt + timeoutMilliseconds;
    if (turn) window.openingSize = SHARING_CALLS_MAX;
    this.#admit(window, now);
    window.limit.arrived(timeoutMilliseconds);
    // Calls that have just been admitted resume later, and on a link this one must not overtake them.
    const isNext = !this.#isOnLink || !window.waiting;
    if (isNext && this.#hasRoom(window)) return this.#issue(window, expiresAt, now);
    // A release that is shed among the writes would queue from the start again, while its lock stays held.
    const isSpared =
      kind === "write" &&
      window.spared < SPARED_RELEASES_MAX &&
      "op" in request &&
      isRelease(request.op);
    const movingDeadline = turn?.movingDeadline;
    const queued = { flow: bounds.flow, queuedAt, expiresAt, movingDeadline, isSpared };
    return this.#wait(window, queued, bounds.signal);
  }

  /** Reports that the store has refused an attempt as too much. The call keeps its place. */
  refused(ticket: Ticket | undefined): void {
    ticket?.window.failed(ticket.startedAt, this.#now());
  }

  /** Reports the end of a call. */
  leave(ticket: Ticket | undefined, end: CallEnd): void {
    if (ticket === undefined) return;
    const { window, startedAt } = ticket;
    const now = this.#now();
    // The interval may have ended before this response.
    window.update(now);
    window.tickets.delete(ticket);
    window.movedAt = now;
    window.calls -= 1;
    this.#calls -= 1;
    window.ended(startedAt, end, now);
    for (const each of this.#windows.values()) if (each.queue.size > 0) this.#admit(each, now);
  }

  /** Queues a call behind the writes that wait, if any do. If it waits too long, it goes anyway. */
  #afterWrites({
    flow,
    timeoutMilliseconds,
    signal,
    turn,
  }: CallBounds): Promise<Ticket | undefined> | undefined {
    const window = this.#windows.get("write");
    if (!window?.waiting) return undefined;
    const now = this.#now();
    const movingDeadline = turn?.movingDeadline;
    const queued = { flow, queuedAt: now, expiresAt: now + timeoutMilliseconds, movingDeadline };
    // A `catch` here would resume this call a microtask late, after the writes that were admitted behind it.
    return this.#wait(window, queued, signal, { goesAnyway: true });
  }

  #hasRoom({ tickets, calls, isForLeases, limit: { size } }: CallWindow, factor = 1): boolean {
    const reserved = isForLeases ? RESERVED_LEASE_CALLS : RESERVED_CALLS;
    if (this.#calls >= this.#callsMax && calls >= reserved) return false;
    return tickets.size + 1 <= size * factor;
  }

  /** The call that asks is the probe, because the queue's first one may be stopped too. On a link, none is stopped. */
  #needsProbe({ movedAt }: CallWindow, now: number): boolean {
    return !this.#isOnLink && now - movedAt > STALL_MILLISECONDS;
  }

  #issue(window: CallWindow, expiresAt: number, now: number): Ticket {
    const ticket = { window, startedAt: now, expiresAt };
    window.tickets.add(ticket);
    window.movedAt = now;
    window.calls += 1;
    this.#calls += 1;
    return ticket;
  }

  /** Afterwards, the window is full or its queue is empty. */
  #admit(window: CallWindow, now: number): void {
    window.update(now);
    if (!this.#hasRoom(window)) return;
    while (window.queue.size > 0 && this.#hasRoom(window, GROUP_FACTOR)) {
      const call = window.queue.shift() as WaitingCall;
      const expiresAt = call.movingDeadline?.() ?? call.expiresAt;
      call.settle(window.expiry(call, now) ?? this.#issue(window, expiresAt, now));
      // Stopped calls may have hidden that the window has long been idle.
      if (window.queue.load === 0) window.update(now);
    }
  }

  async #wait(
    window: CallWindow,
    queued: Omit<WaitingCall, "settle">,
    signal: AbortSignal | undefined,
    { goesAnyway = false } = {},
  ): Promise<Ticket | undefined> {
    const { queue } = window;
    const { queuedAt, expiresAt, movingDeadline, isSpared } = queued;
    let cancelTimer = (): void => undefined;
    window.waiting += 1;
    if (isSpared) window.spared += 1;
    const result = await new Promise<Ticket | RpcError>((settle) => {
      const call = { ...queued, settle };
      const fail = (error: RpcError): void => {
        if (queue.delete(call)) settle(error);
      };
      const check = (): void => {
        if (signal?.aborted) return fail(cancelledError({ write: false, cause: signal.reason }));
        const now = this.#now();
        this.#admit(window, now);
        if (!queue.has(call)) return;
        const error = window.expiry(call, now);
        if (error) return fail(error);
        if (this.#needsProbe(window, now) && queue.delete(call))
          return settle(this.#issue(window, expiresAt, now));
        const dueAt =
          movingDeadline?.() ?? queuedAt + queue.waitMax(expiresAt - queuedAt, now, isSpared);
        const left = dueAt - now;
        const milliseconds =
          left > 0 ? Math.ceil(Math.min(left, CHECK_MILLISECONDS)) : TAIL_CHECK_MILLISECONDS;
        cancelTimer = limit({ milliseconds, signal }, check);
      };
      queue.add(call);
      check();
    });
    window.waiting -= 1;
    if (isSpared) window.spared -= 1;
    // Another request may have admitted the call, and in a Worker only the call's own can cancel its timer.
    cancelTimer();
    if (!(result instanceof RpcError)) return result;
    if (goesAnyway) return undefined;
    throw result;
  }
}

/** Returns the admission control of a client with a socket of its own. */
export function linkAdmission(platform: ClientPlatform): CallAdmission {
  return new CallAdmission(() => platform.now(), clientCallsMax);
}

const byLanes = /* @__PURE__ */ new WeakMap<Lanes, CallAdmission>();

/**
 * Returns the admission control for calls without a socket. Clients share it exactly if they share their write lanes,
 * so a server that connects in each request counts as one client.
 */
export function unaryAdmission(lanes: Lanes, platform: ClientPlatform): CallAdmission | undefined {
  if (!byLanes.has(lanes) && mayWakeOtherRequests()) {
    byLanes.set(lanes, new CallAdmission(() => platform.now()));
  }
  return byLanes.get(lanes);
}

/** Before the compatibility date 2024-10-14, workerd continues a promise in whichever request has resolved it. */
export function mayWakeOtherRequests(): boolean {
  const { Cloudflare } = globalThis as {
    Cloudflare?: { compatibilityFlags?: Record<string, boolean> };
  };
  return (
    !isWorkerd() ||
    Cloudflare?.compatibilityFlags?.["handle_cross_request_promise_resolution"] === true
  );
}
