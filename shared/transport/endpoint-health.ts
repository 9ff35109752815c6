/**
 * The record of an endpoint's health, and the rule for leaving an endpoint. The paths of the client and the edge report
 * responses to the record, and failures to the rule.
 *
 * A call that leaves a busy endpoint only queues again at the next one. And since its clients all time out together,
 * they would move as a herd, and use one member at a time.
 */
import type { RpcError } from "../api/errors.ts";
import { isOverloaded } from "../base/cloudflare-errors.ts";
import type { DelayWindow } from "../base/delay-window.ts";
import { isRecent } from "../base/time/is-recent.ts";
import {
  COMMITTING_MILLISECONDS,
  CONVOY_MILLISECONDS,
  SILENCE_MILLISECONDS,
} from "./call-tuning.ts";
import type { Ring } from "./endpoints.ts";
import type { Endpoint } from "./platform.ts";

export type FailureKind =
  /** A request or handshake has failed, with a timeout that the transport has chosen. */
  | "attempt"
  /** A call on a socket, or a forwarded one, has failed, with a timeout that its caller has chosen. */
  | "call"
  /** A watch's event stream has failed. */
  | "stream"
  /** A watch or a live function on a socket has ended. */
  | "watch"
  /** A connection didn't open, has broken, or has gone silent. */
  | "lost"
  /** The endpoint responds, but is leaderless, blocked by a proxy, in another cluster, or slower than its hedges. */
  | "unfit";

/**
 * Leaves the endpoint if this failure counts against it, and returns whether it counts.
 * `isServing` is the `isServingQueue` of its record, if the caller has one.
 */
export function reportFailure(
  ring: Pick<Ring, "leave">,
  endpoint: Endpoint,
  kind: FailureKind,
  error?: unknown,
  isServing?: boolean,
): boolean {
  const { status, code } = Object(error) as Partial<RpcError>;
  const isTimeout = kind === "call" ? code === "timeout" : status === "deadlineExceeded";
  if (isTimeout && isServing) return false;
  if ((kind === "attempt" || kind === "call") && !isEndpointFailure(error)) return false;
  // A missed deadline may be the caller's own fault. A keepalive finds out whether the endpoint is silent.
  if ((kind === "call" || kind === "stream") && status !== "unavailable") return false;
  // Another socket may cure a link's limit of watches, or its token's rights. Under load, it would only add work.
  if (kind === "watch" && (code === "requestTooManyRequests" || code === "rateLimited"))
    return false;
  ring.leave(endpoint, error);
  return true;
}

/**
 * Whether an error may be its endpoint's fault. A member that reports a new leader is healthy, and an overloaded
 * object's callers would only overload the next one.
 */
export function isEndpointFailure(error: unknown): boolean {
  const { status, code } = Object(error) as Partial<RpcError>;
  if (code === "leaderChanged" || code === "timeoutDueToLeaderFail") return false;
  return (status === "unavailable" || status === "deadlineExceeded") && !isOverloaded(error);
}

/**
 * When an endpoint was last heard, and when it last served a call. The two differ, because a member that can't commit
 * still responds to probes. A socket has one record, a call window has one for each endpoint (`WindowHealth`), and so
 * has an edge's isolate (`member-health.ts`).
 */
export class EndpointHealth {
  readonly #now: () => number;
  #heardAt = -Infinity;
  #servedAt = -Infinity;

  constructor(now: () => number) {
    this.#now = now;
  }

  get isSilent(): boolean {
    return !this.wasHeardWithin(SILENCE_MILLISECONDS);
  }

  /** Whether it completes other calls, so that a queue explains a timeout. */
  get isServingQueue(): boolean {
    return this.hasServedWithin(COMMITTING_MILLISECONDS);
  }

  /** Reports any sign of life. */
  heard(): void {
    this.#heardAt = this.#now();
  }

  /** Reports a call that has succeeded. */
  served(): void {
    this.heard();
    this.#servedAt = this.#heardAt;
  }

  wasHeardWithin(milliseconds: number): boolean {
    return isRecent(this.#heardAt, milliseconds, this.#now());
  }

  protected hasServedWithin(milliseconds: number): boolean {
    return isRecent(this.#servedAt, milliseconds, this.#now());
  }
}

/** A record that also knows whether calls wait in a queue, so that a late response doesn't suggest a failure. */
export interface QueueHealth extends EndpointHealth {
  readonly isBusy: boolean;
}

/**
 * What the calls of one window have heard from an endpoint, where no socket's keepalive tells. Windows don't share a
 * record, because a get that succeeds doesn't show that the member commits writes.
 */
export class WindowHealth extends EndpointHealth implements QueueHealth {
  readonly #window: DelayWindow;

  constructor(window: DelayWindow, now: () => number) {
    super(now);
    this.#window = window;
  }

  get isBusy(): boolean {
    return this.#window.size < Infinity;
  }

  override get isServingQueue(): boolean {
    return this.isBusy && this.hasServedWithin(CONVOY_MILLISECONDS);
  }
}
