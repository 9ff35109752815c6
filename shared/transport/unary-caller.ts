/**
 * The transport without a socket: each call travels in a POST, or in an RPC to a Durable Object. A failed call
 * is retried on the next endpoint. Reads and lease renewals are idempotent, and a write keeps its
 * idempotency key, so it is applied once. A handshake precedes the client's first write, to learn
 * the floor for that key, unless its lanes can do without (`shared/peer/state/evicted-stamps.ts`).
 */
import { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import type {
  LinkResponse,
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  LinkWelcome,
  WatchCreate,
} from "../wire/link.ts";
import { callWithRetries } from "./retry-loop.ts";
import type { Attempt, Attempter, Attempts, Bounds } from "./retry-loop.ts";
import { isReportedByMember } from "./caller.ts";
import { isEndpointFailure, reportFailure } from "./endpoint-health.ts";
import type { CallOptions, Caller, WatchHandle, WatchListener } from "./caller.ts";
import { LinkCaller, heard } from "./link-caller.ts";
import type { CallerOptions } from "./link-caller.ts";
import { EventLink } from "./link-events.ts";
import type { UnaryOptions } from "./unary-call.ts";
import { unaryCall, exchangeFrames, ResponseError } from "./unary-call.ts";
import { markRequest, type Endpoint } from "./platform.ts";
import { attemptTimeout, type AttemptPlan } from "./attempt-timeout.ts";
import { askedNow, withToken, type Greeting } from "./token.ts";
import { reasonAt, unreachableText } from "./unreachable.ts";

/** A connection that serves one watch. */
export interface WatchLink extends Pick<Caller, "watch" | "close"> {
  closed: boolean;
}

export class UnaryCaller implements Caller {
  readonly timeoutMilliseconds: number;
  readonly #options: CallerOptions;
  readonly #exchange: typeof exchangeFrames;
  /** The connections of open watches, each with a test for the request that owns it. */
  readonly #links = new Map<WatchLink, () => boolean>();
  closed = false;

  /** `exchange` may gather calls into batches (`post-batcher.ts`). */
  constructor(options: CallerOptions, exchange = exchangeFrames) {
    this.#exchange = exchange;
    this.#options = options;
    this.timeoutMilliseconds = options.timeoutMilliseconds;
  }

  call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const { endpoints, admission } = this.#options;
    const { once, beforeWait } = this.attempter();
    const plan = { caller: this, round: endpoints.ring.count, once, beforeWait, admission };
    const response = callWithRetries(request as LinkRequest, options, this.#options, plan);
    return response as Promise<LinkResponseOf<Method>>;
  }

  /**
   * A call has the user who made it, so one that must wait asks for its token at once. Its token isn't replaced after
   * `signIn`, nor after `close` if it has waited, because the app has then had seconds to change its user.
   */
  attempter(): Attempter {
    const { endpoints, platform, role } = this.#options;
    let { token } = this.#options;
    const { signIns } = endpoints;
    let hasWaited = false;
    const hasNewUser = (): boolean => endpoints.signIns !== signIns || (hasWaited && this.closed);
    const beforeWait = (): void => {
      hasWaited = true;
      token = askedNow(token);
    };
    let reasons: string[] = [];
    const once: Attempt = async (attempts, bounds, attempt) => {
      const locating = endpoints.ring.locate?.(bounds.deadline - platform.now());
      if (locating) await locating;
      const { current: endpoint, count } = endpoints.ring;
      const turns = count - ((attempt - 1) % count);
      const window = attempts.ticket?.window;
      try {
        const milliseconds = Math.max(1, bounds.deadline - platform.now());
        const response = await withToken(
          token,
          milliseconds,
          (presented) =>
            this.#try(endpoint, attempts, {
              ...bounds,
              turns,
              greeting: { role, token: presented },
            }),
          hasNewUser,
        );
        window?.healthOf(endpoint)?.served();
        return response;
      } catch (error) {
        // A proxy in front of one member may refuse what the others serve.
        const isBlocked =
          error instanceof ResponseError &&
          [403, 404].includes(error.httpStatus) &&
          attempt < count;
        const isServing = window?.healthOf(endpoint)?.isServingQueue;
        reportFailure(endpoints, endpoint, isBlocked ? "unfit" : "attempt", error, isServing);
        if (!isEndpointFailure(error) && !isBlocked) throw error;
        const { status, outcome, code } = error as RpcError;
        const late = status === "deadlineExceeded";
        reasons = [...reasons, reasonAt(endpoint.name, error as RpcError)].slice(-count);
        // Report the member's error if there is one; otherwise list the endpoints that were tried.
        if (late ? attempts.uncertain || outcome === "unknown" : isReportedByMember(error))
          throw error;
        const text = unreachableText(reasons);
        throw new RpcError("unavailable", text, {
          code: late ? "unreachable" : (code ?? "unreachable"),
          outcome,
          cause: error,
        });
      }
    };
    return { once, beforeWait };
  }

  /** Opens a connection for this watch alone, since a Worker's requests cannot share one. */
  async watch(
    create: WatchCreate,
    listener: WatchListener,
    traceparent?: string,
  ): Promise<WatchHandle> {
    const link = this.linkFor(create);
    link.closed = this.closed;
    // A connection of another Worker request closes with that request, and must not be touched
    // here.
    for (const [other, isHere] of this.#links) if (!isHere()) this.#links.delete(other);
    this.#links.set(link, markRequest());
    const end = (): void => {
      this.#links.delete(link);
      link.close();
    };
    try {
      const handle = await link.watch(
        create,
        {
          ...listener,
          end: (error) => {
            end();
            listener.end(error);
          },
        },
        traceparent,
      );
      return {
        ...handle,
        close: () => {
          handle.close();
          end();
        },
      };
    } catch (error) {
      end();
      throw error;
    }
  }

  protected linkFor(_create: WatchCreate): WatchLink {
    if (this.#options.fallback?.isOn) return new EventLink(this.#options);
    return new LinkCaller({ ...this.#options, isForOneWatch: true });
  }

  close(): void {
    this.closed = true;
    for (const [link, isHere] of this.#links) if (isHere()) link.close();
  }

  /**
   * Makes one attempt on one endpoint. `turns` is the number of attempts left in this round,
   * including this one. Each has an equal share of the time (`attempt-timeout.ts`).
   */
  async #try(
    endpoint: Endpoint,
    attempts: Attempts,
    options: Bounds & { readonly turns: number; readonly greeting: Greeting },
  ): Promise<LinkResponse> {
    const { platform, endpoints } = this.#options;
    const { deadline, turns, signal } = options;
    const { request, write } = attempts;
    const greeted = (welcome: LinkWelcome): void => heard(this.#options, welcome);
    const how = { ...options, write, heard: greeted };
    const turn = (kind: AttemptPlan<Endpoint>["kind"], shareMax = Infinity): UnaryOptions => {
      const { milliseconds, schedule } = attemptTimeout({
        ring: endpoints.ring,
        endpoint,
        kind,
        left: Math.max(1, deadline - platform.now()),
        turns,
        shareMax,
        health: attempts.ticket?.window.healthOf(endpoint),
        probe: (each, bounds) => exchangeFrames(each, [], { ...how, ...bounds, write: false }),
        now: () => platform.now(),
      });
      return { ...how, timeoutMilliseconds: milliseconds, schedule };
    };
    let identity = attempts.identity(signal);
    const floorless = write && !identity && attempts.floorlessIdentity();
    if (floorless) {
      try {
        const call = { request, identity: floorless };
        return (await unaryCall(endpoint, call, turn("small"), this.#exchange)) as LinkResponse;
      } catch (error) {
        if (!needsFloor(error)) throw error;
      }
      identity = attempts.identity(signal);
    }
    if (write && !identity) {
      // The last endpoint of a round gets all the time that is left, since the network may be slow.
      const shareMax = turns > 1 ? LIMITS.clientConnectMilliseconds : Infinity;
      await this.#exchange(endpoint, [], { ...turn("small", shareMax), write: false });
      identity = attempts.identity(signal);
    }
    const last = turn(request.method === "run" ? "unrepeatable" : "small");
    return unaryCall(
      endpoint,
      { request, identity },
      last,
      this.#exchange,
    ) as Promise<LinkResponse>;
  }
}

/** Whether a member has refused a floorless write as such. To one of 0.4.0, its frame is malformed. */
function needsFloor(error: unknown): boolean {
  if (error instanceof ResponseError) return error.httpStatus === 400;
  return error instanceof RpcError && error.code === "notCapable";
}
