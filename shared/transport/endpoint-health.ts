/**
 * The rule for leaving an endpoint, to which every path of the client and the edge reports its failures.
 * A call that leaves a busy endpoint only queues again at the next one. And since its clients all time out together,
 * they would move as a herd, and use one member at a time.
 */
import type { RpcError } from "../api/errors.ts";
import { isOverloaded } from "../base/cloudflare-errors.ts";
import type { DelayWindow } from "../base/delay-window.ts";
import { CONVOY_MILLISECONDS, SILENCE_MILLISECONDS } from "./call-tuning.ts";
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
 * `isServing` says that the endpoint is completing other calls, so that a queue explains a timeout.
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

/** What other calls have recently heard from an endpoint. */
export interface EndpointHealth {
  readonly isBusy: boolean;
  readonly isSilent: boolean;
  heard(): void;
}

/** What the calls of one window have heard from an endpoint, where no socket's keepalive tells. */
export class WindowHealth implements EndpointHealth {
  readonly #window: DelayWindow;
  readonly #now: () => number;
  #heardAt = -Infinity;
  #servedAt = -Infinity;

  constructor(window: DelayWindow, now: () => number) {
    this.#window = window;
    this.#now = now;
  }

  get isBusy(): boolean {
    return this.#window.size < Infinity;
  }

  get isSilent(): boolean {
    return this.#now() - this.#heardAt > SILENCE_MILLISECONDS;
  }

  /** Whether a queue explains a timeout. A member that can't commit still responds to probes, so they don't count. */
  get isServingQueue(): boolean {
    return this.isBusy && this.#now() - this.#servedAt <= CONVOY_MILLISECONDS;
  }

  heard(): void {
    this.#heardAt = this.#now();
  }

  served(): void {
    this.heard();
    this.#servedAt = this.#heardAt;
  }
}
