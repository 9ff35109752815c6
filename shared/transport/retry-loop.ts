/**
 * The retry loop of a call. A read is retried until its deadline. A write that may have been
 * applied is retried only with the same idempotency key. The final error accounts for all attempts:
 * a later rejection says nothing about an earlier attempt whose response was lost.
 */
import { isOverloaded } from "../base/cloudflare-errors.ts";
import { RpcError } from "../api/errors.ts";
import type { ErrorCode } from "../api/errors.ts";
import { doubledDelay, withJitter } from "../base/time/backoff.ts";
import { pause } from "../base/time/timers.ts";
import type { WriteIdentity } from "../wire/command.ts";
import { isRelease } from "../wire/is-release.ts";
import { isLinkWrite } from "../wire/link.ts";
import type { LinkResponse, LinkRequest } from "../wire/link.ts";
import type { CallAdmission, Ticket } from "./call-admission.ts";
import {
  BACKOFF_MILLISECONDS,
  BACKOFF_MILLISECONDS_MAX,
  BACKPRESSURE_DOUBLINGS,
} from "./call-tuning.ts";
import { cancelledError, closedError, mayRepeat, withOutcome } from "./caller.ts";
import type { Caller, CallOptions } from "./caller.ts";
import type { ClientPlatform } from "./platform.ts";
import type { Lanes } from "./write-lanes.ts";

/** The options of a call that only transports and proxies set. */
export interface SendOptions extends CallOptions {
  /** The write's idempotency key, in place of a lane's. An earlier call may have sent it too. */
  readonly identity?: WriteIdentity | undefined;
  /** Returns the call's deadline, which may move, in place of its timeout. */
  readonly deadline?: () => number;
  /** Orders the write only among the others with this flag, because the app's writes may wait for it. */
  readonly isApart?: boolean;
  /** Takes the idempotency key of a write that ends with an unknown outcome. Its lane is not reused. */
  readonly abandon?: (identity: WriteIdentity) => void;
}

/** The settings that apply to an attempt. */
export interface Bounds extends Pick<CallOptions, "signal" | "traceparent"> {
  /** The call's deadline, on the platform's clock. */
  readonly deadline: number;
  /** The call's whole timeout. */
  readonly callMilliseconds?: number;
  /** Makes a member without a leader reject the call, so that the next endpoint is tried. */
  readonly requireLeader: boolean;
}

/** Makes one attempt of a call. `attempt` starts at 1. */
export type Attempt = (
  attempts: Attempts,
  bounds: Bounds,
  attempt: number,
) => Promise<LinkResponse>;

/** A transport's part of one call. */
export interface Attempter {
  readonly once: Attempt;
  /** Runs as the call starts, if it must wait for its window. */
  readonly beforeWait?: (() => void) | undefined;
}

export interface CallPlan extends Attempter {
  readonly caller: Pick<Caller, "closed">;
  /** The number of attempts between two backoffs. */
  readonly round: number;
  /** Where the call waits before its first attempt, in its `flow`. */
  readonly admission?: CallAdmission | undefined;
  readonly flow?: number | undefined;
}

/** A connect has hit the deadline. The previous attempt's error, if any, is reported instead. */
export class ConnectTimeoutError extends RpcError {
  constructor() {
    super("unavailable", "timed out while connecting to an endpoint", { code: "unreachable" });
  }
}

/** Whether the store has refused the call, without effect, because it has too much to do. */
export function isBackpressure({ code }: RpcError): boolean {
  return code === "requestTooManyRequests";
}

/**
 * Returns the time left with which a retry would be shed too, after the store has paid for reading it.
 * The retry of a lock's release may pass the queue, so it ignores that.
 */
function pushbackFor(request: LinkRequest, { pushbackMilliseconds = 0 }: RpcError): number {
  const releases = "op" in request ? isRelease(request.op) : request.method === "leaseRevoke";
  return releases ? 0 : pushbackMilliseconds;
}

/**
 * Retries a call until it succeeds, fails permanently or reaches its deadline.
 *
 * A closed caller starts no call and makes no retry. But a POST that had left at once would complete, so a call that
 * waits for its window still gets its first attempt, unless that could run as the next user.
 */
export async function callWithRetries(
  request: LinkRequest,
  options: SendOptions,
  parts: {
    readonly lanes: Lanes;
    readonly platform: ClientPlatform;
    readonly timeoutMilliseconds: number;
    readonly mayChangeUser?: boolean;
  },
  { caller, round, once, beforeWait, admission, flow }: CallPlan,
): Promise<LinkResponse> {
  const { platform } = parts;
  const { serializable } = request as { readonly serializable?: boolean };
  const { signal, traceparent } = options;
  const timeoutMilliseconds = options.timeoutMilliseconds ?? parts.timeoutMilliseconds;
  let deadline = options.deadline?.() ?? platform.now() + timeoutMilliseconds;
  const attempts = new Attempts(request, parts, options.identity);
  let last: RpcError | undefined;
  const end: { error?: unknown; response?: LinkResponse } = {};
  try {
    attempts.check(signal);
    if (caller.closed) throw closedError();
    const turn = options.deadline && {
      deadline: options.deadline,
      movingDeadline: options.timeoutMilliseconds ? undefined : options.deadline,
    };
    const entering = admission?.enter(request, { timeoutMilliseconds, signal, flow, turn });
    if (entering instanceof Promise) {
      beforeWait?.();
      attempts.ticket = await entering;
    } else attempts.ticket = entering;
    deadline = options.deadline?.() ?? deadline;
    for (let attempt = 1; ; attempt += 1) {
      attempts.check(signal);
      try {
        if (caller.closed && (attempt > 1 || parts.mayChangeUser)) throw closedError();
        // A serializable read prefers a member with a leader, and takes any member after one round.
        const requireLeader = attempt <= round || !serializable;
        const bounds = {
          deadline,
          callMilliseconds: timeoutMilliseconds,
          signal,
          traceparent,
          requireLeader,
        };
        return (end.response = await once(attempts, bounds, attempt));
      } catch (error) {
        const failure = attempts.failed(error);
        if (last?.outcome !== failure.outcome || !(error instanceof ConnectTimeoutError))
          last = failure;
        // Back off after every endpoint was tried: an election takes about a second.
        let delay = attempt % round === 0 ? backoff(attempt / round, platform.random()) : 0;
        deadline = options.deadline?.() ?? deadline;
        let latest = deadline;
        if (isBackpressure(failure)) {
          admission?.refused(attempts.ticket);
          delay = backoff(attempt + BACKPRESSURE_DOUBLINGS, platform.random());
          // A write that a busy store accepts at the last moment would end with an unknown outcome, and
          // an emptied queue accepts it at once. But if its outcome is unknown already, only a retry can tell it.
          if (!attempts.uncertain)
            latest -= Math.max(timeoutMilliseconds / 4, pushbackFor(request, failure));
        }
        if (platform.now() + delay >= latest) {
          if (last.code === "deadlineExceeded") last.message += `: ${timeoutMilliseconds} ms`;
          throw last;
        }
        if (delay === 0) continue;
        const isInVain = attempts.roundFailed(failure, attempt > round);
        await pause(delay, signal);
        // In an outage, one call's retry stands for the others. Only a call's last rounds are always made.
        while (isInVain() && platform.now() + BACKOFF_MILLISECONDS_MAX < latest) {
          attempts.check(signal);
          attempt += round;
          await pause(backoff(attempt / round, platform.random()), signal);
        }
      }
    }
  } catch (error) {
    end.error = error;
    if (options.abandon) attempts.abandonTo(options.abandon);
    throw error;
  } finally {
    attempts.end();
    admission?.leave(attempts.ticket, end);
  }
}

/** Returns the delay after a call's failed attempt, counted from 1. `random` is in [0, 1). */
export function backoff(attempt: number, random: number): number {
  const delays = { first: BACKOFF_MILLISECONDS, max: BACKOFF_MILLISECONDS_MAX };
  return withJitter(doubledDelay(attempt - 1, delays), random);
}

/**
 * Errors from the state machine. It deduplicates them too, so they hold for all attempts of a
 * write.
 */
const DECISIVE: readonly ErrorCode[] = [
  "leaseNotFound",
  "leaseExist",
  "keyNotFound",
  "compacted",
  "futureRev",
];

export class Attempts {
  readonly write: boolean;
  readonly request: LinkRequest;
  /** The call's place in its window, which it keeps through all attempts. */
  ticket: Ticket | undefined;
  readonly #lanes: Lanes;
  #identity: WriteIdentity | undefined;
  /** False if the caller has given the idempotency key, which is then never replaced. */
  readonly #usesLane: boolean;
  /** Whether an earlier attempt may have been applied. */
  #uncertain = false;

  constructor(request: LinkRequest, parts: { readonly lanes: Lanes }, identity?: WriteIdentity) {
    this.#identity = identity;
    this.#usesLane = !identity;
    this.write = isLinkWrite(request);
    this.#lanes = parts.lanes;
    this.request = request;
  }

  get uncertain(): boolean {
    return this.#uncertain;
  }

  /** Throws if the call was cancelled. */
  check(signal: AbortSignal | undefined): void {
    if (signal?.aborted) throw cancelledError({ write: this.#uncertain, cause: signal.reason });
  }

  /**
   * Returns the write's idempotency key, the same for all attempts. It is undefined for reads, and
   * before the first handshake. Callers ask right before sending, so that a request that was
   * cancelled during the connect is never sent.
   */
  identity(signal: AbortSignal | undefined): WriteIdentity | undefined {
    this.check(signal);
    if (this.write && !this.#uncertain) this.#identity ??= this.#lanes.begin();
    return this.#identity?.isFloorless ? this.#addFloor(this.#identity) : this.#identity;
  }

  /** Returns a key for one attempt before the first handshake, if the lanes have such keys. */
  floorlessIdentity(): WriteIdentity | undefined {
    // A function would run in vain at a store that refuses the key.
    if (this.#identity || this.request.method === "run") return undefined;
    this.#identity = this.#lanes.beginFloorless?.();
    return this.#identity;
  }

  /** Gives the key the floor of a write that starts now. Returns undefined if there is none yet. */
  #addFloor(floorless: WriteIdentity): WriteIdentity | undefined {
    const floor = this.#currentFloor();
    if (floor === undefined) return undefined;
    this.#identity = { ...floorless, floor, isFloorless: false };
    return this.#identity;
  }

  /** Returns the key with the floor of a write that starts now, unless its own is higher. */
  withCurrentFloor(key: WriteIdentity): WriteIdentity {
    return { ...key, floor: Math.max(key.floor, this.#currentFloor() ?? 0) };
  }

  /** Raises the key's floor if no attempt has had an effect, because the write is then as good as new. */
  raiseFloor(): void {
    if (this.#identity && this.#usesLane && !this.#uncertain)
      this.#identity = this.withCurrentFloor(this.#identity);
  }

  #currentFloor(): number | undefined {
    const lane = this.#lanes.begin();
    if (lane) this.#lanes.end(lane);
    return lane?.floor;
  }

  /** Hands the idempotency key over if an attempt may still be applied. */
  abandonTo(take: (identity: WriteIdentity) => void): void {
    if (!this.#uncertain || !this.#identity || !this.#usesLane) return;
    take(this.#identity);
    this.#identity = undefined;
  }

  /** Gives up a key under which no attempt was applied, or can be. The next attempt gets a new one. */
  dropKey(): void {
    this.#uncertain = false;
    this.end();
  }

  /** Releases the idempotency key. Every call ends here, whatever its outcome. */
  end(): void {
    if (this.#identity && this.#usesLane) this.#lanes.end(this.#identity);
    this.#identity = undefined;
  }

  /** Returns the error if the call may be retried; otherwise throws the call's final error. */
  failed(error: unknown): RpcError {
    if (!(error instanceof RpcError)) throw error;
    if (isOverloaded(error)) {
      this.#uncertain ||= error.outcome === "unknown";
      throw this.#overall(error);
    }
    const isKeySpent = error.code === "writeForgotten" || error.code === "authOldRevision";
    if (this.#usesLane && isKeySpent && !this.#uncertain) {
      // The write was not applied and never will be. It needs a key with a newer floor, or one under
      // which no refusal is stored after a change of users or roles.
      this.end();
      return withOutcome(error, "none");
    }
    if (
      this.#usesLane &&
      error.code === "leaseExist" &&
      ["put", "txn", "run"].includes(this.request.method)
    ) {
      // Another client has just granted the id that the member chose for a TTL. No attempt was
      // applied, and the refusal is stored under this key, so the retry needs a new one.
      this.dropKey();
      return error;
    }
    const late = error.status === "deadlineExceeded";
    if (error.outcome === "unknown") {
      this.#uncertain = true;
      if ((late || error.status === "unavailable") && this.#identity) return error;
      throw error;
    }
    const known = this.#overall(error);
    if (late || isBackpressure(error) || mayRepeat(error)) return known;
    throw known;
  }

  /** Reports a round of attempts that has failed. Returns a test whether the next one would be in vain. */
  roundFailed({ code }: RpcError, isRetry: boolean): () => boolean {
    const isOutage = code === "unreachable" || code === "noLeader";
    return (isOutage && this.ticket?.window.foundOutage(isRetry)) || (() => false);
  }

  /** Adjusts an attempt's error so that its outcome covers the whole call. */
  #overall(error: RpcError): RpcError {
    if (!this.#uncertain) return error;
    const decisive = DECISIVE.includes(error.code as ErrorCode);
    return decisive ? error : withOutcome(error, "unknown");
  }
}
