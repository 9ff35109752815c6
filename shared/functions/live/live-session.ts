/**
 * The live functions of one link. They advance in rounds, so that a page can show them all at one
 * revision, although each skips the revisions within a burst:
 *
 * 1. New subscriptions run at the store's current revision.
 * 2. The session picks the revision of the last change that it knows of, as other viewers' sessions do.
 * 3. Each subscription runs at that revision, or confirms that its reads are unchanged until then.
 * 4. All tell their client. Large results don't wait for that, since the client can align them itself.
 *    A round without a run sends nothing, unless the client may be waiting for its revision.
 *
 * One round is in flight at a time, so a slow store gets fewer runs. An idle session holds no timer.
 */
import { RpcError } from "../../api/errors.ts";
import * as LIMITS from "../../base/link-limits.ts";
import { pause, settledWithin } from "../../base/time/timers.ts";
import type { FunctionService } from "../../peer/services.ts";
import { backoff } from "../../transport/retry-loop.ts";
import { closedError } from "../../transport/caller.ts";
import type { Caller, WatchHandle, WatchListener } from "../../transport/caller.ts";
import type { LinkRequestOf, LinkResponse, LinkResponseOf } from "../../wire/link.ts";
import { scheduleOf } from "../timers.ts";
import type { HostTimers } from "../timers.ts";
import { ResultWindow } from "./result-window.ts";
import type { SharedCalls } from "./shared-calls.ts";
import { Subscription } from "./subscription.ts";

/** With `WATCHES_MAX` streams each, these leave room among a link's 1024. */
const SUBSCRIPTIONS_MAX = 100;
/** A subscription's arguments stay in memory, and are sent with each run. */
const ARGUMENT_BYTES_MAX = 16 * 1024;
/** The pause after a round with runs, which coalesces a burst. */
const REST_MILLISECONDS = 50;
/** How long a round waits for a first run. A function that keeps timing out must not stall the others. */
const START_MILLISECONDS = 500;
/** How long a client's progress request is in effect. One that still waits repeats it sooner. */
const ASKED_MILLISECONDS = 1000;

/** The pause of a viewer that is over its rate limit. Its changes are coalesced meanwhile. */
const THROTTLE_MILLISECONDS = 200;
/** The results that a round holds back until its end. */
const HELD_BYTES_MAX = 1024 * 1024;

/** The way to the store, with permission to read all keys. */
export type StoreLink = Pick<Caller, "call" | "watch">;

export interface LiveHost {
  readonly timers: HostTimers;
  /** Present if the host runs the functions itself, and absent if the store does. */
  readonly functions?: FunctionService | undefined;
  /** Present if other sessions in the isolate call the same store. */
  readonly sharedCalls?: SharedCalls | undefined;
  /** Authorizes and counts a subscription, and returns its call with the caller. Throws `RpcError`. */
  admit(call: LinkRequestOf<"run">): LinkRequestOf<"run">;
  /** An admitted subscription has ended. */
  release(): void;
  /** Charges so many reruns to the viewer's rate limit. Returns how long its next ones must wait. */
  chargeReruns?(count: number): number;
  /** Whether results wait until the client has read on. It is false once the client is gone. */
  isBacklogged?(): boolean;
}

export class LiveSession {
  readonly #link: StoreLink;
  readonly #host: LiveHost;
  readonly #window: ResultWindow;
  readonly #subscriptions = new Set<Subscription>();
  /** The subscriptions whose first run is still in flight. They take part in no round. */
  readonly #late = new Set<Subscription>();
  /** No change causes a run before this time, because the viewer is over its rate limit. */
  #throttledUntil = -Infinity;
  #isWorking = false;
  /** Whether something has happened since the last round began. It implies `#isWorking`. */
  #isRoundDue = false;
  #isProgressDue = false;
  /** Until this time, each round reports its revision, because the client has asked for progress. */
  #askedUntil = -Infinity;
  /** Whether the next round reports its revision, because the client has got other responses. */
  #isReportDue = false;

  constructor(link: StoreLink, host: LiveHost) {
    this.#link = link;
    this.#host = host;
    const isBacklogged = (): boolean => host.isBacklogged?.() === true;
    this.#window = new ResultWindow({ timers: host.timers, isBacklogged });
  }

  /** Throws `RpcError` if the subscription is refused. */
  subscribe(call: LinkRequestOf<"run">, client: WatchListener): WatchHandle {
    this.#checkLimits(call);
    const subscription: Subscription = new Subscription(this.#host.admit(call), client, {
      timers: this.#host.timers,
      run: (request, lastBytes) =>
        this.#window.carry(
          { subscriptions: this.#subscriptions.size, lastBytes },
          (resultBytesMax) =>
            this.#subscriptions.has(subscription)
              ? this.#run({ ...request, resultBytesMax }, lastBytes)
              : Promise.reject(closedError()),
        ),
      hasRoomToHold: () => this.#heldBytes() <= HELD_BYTES_MAX,
      watch: (create, listener) => this.#link.watch(create, listener),
      wake: () => this.#wake(),
      closed: () => {
        this.#subscriptions.delete(subscription);
        this.#host.release();
      },
    });
    this.#subscriptions.add(subscription);
    this.#wake();
    return { close: () => subscription.close(), progress: () => this.#requestProgress() };
  }

  /** The client has got other responses. Its views may show them only once the live functions keep up. */
  reportProgress(): void {
    if (!this.#isWorking && ![...this.#subscriptions].some((each) => each.isAhead)) return;
    this.#isReportDue = true;
    this.#wake();
  }

  /** Ends all subscriptions. */
  end(error: RpcError): void {
    for (const subscription of this.#subscriptions) subscription.end(error);
  }

  #checkLimits({ args }: LinkRequestOf<"run">): void {
    if (args.length > ARGUMENT_BYTES_MAX) {
      const text = `a live function's arguments have at most ${ARGUMENT_BYTES_MAX} bytes, these ${args.length}`;
      throw new RpcError("invalidArgument", text, { code: "invalidArgument" });
    }
    if (this.#subscriptions.size >= SUBSCRIPTIONS_MAX) {
      const text = `a connection has at most ${SUBSCRIPTIONS_MAX} live functions: let one return a whole list`;
      throw new RpcError("resourceExhausted", text, { code: "limitExceeded" });
    }
  }

  #run(request: LinkRequestOf<"run">, lastBytes: number): Promise<LinkResponseOf<"run">> {
    const { functions, sharedCalls, timers } = this.#host;
    if (functions === undefined) {
      const send = () => this.#link.call(request);
      return sharedCalls?.call({ request, lastBytes, timers, send }) ?? send();
    }
    return functions.run(request, {
      timeoutMilliseconds: LIMITS.clientTimeoutMilliseconds,
      call: (read, timeoutMilliseconds) =>
        this.#link.call(read, { timeoutMilliseconds }) as Promise<LinkResponse>,
    });
  }

  #heldBytes(): number {
    let bytes = 0;
    for (const subscription of this.#subscriptions) bytes += subscription.heldBytes;
    return bytes;
  }

  /** The subscriptions advance together, so the requests of one batch become one for all of them. */
  #requestProgress(): void {
    if (this.#isProgressDue) return;
    this.#isProgressDue = true;
    queueMicrotask(() => {
      this.#isProgressDue = false;
      this.#askedUntil = this.#host.timers.now() + ASKED_MILLISECONDS;
      this.reportProgress();
      for (const subscription of this.#subscriptions) subscription.requestProgress();
    });
  }

  #wake(): void {
    this.#isRoundDue = true;
    if (this.#isWorking) return;
    this.#isWorking = true;
    // The other frames of the batch that has woken the session belong to the same round.
    queueMicrotask(() => void this.#work());
  }

  async #work(): Promise<void> {
    while (this.#isRoundDue) {
      this.#isRoundDue = false;
      const isAwaited = this.#isReportDue || this.#host.timers.now() < this.#askedUntil;
      this.#isReportDue = false;
      const present = [...this.#subscriptions].filter((each) => !this.#late.has(each));
      await Promise.all(
        present.filter((each) => !each.isFollowing).map((each) => this.#start(each)),
      );
      const members = present.filter((each) => !this.#late.has(each));
      const hasChanges = members.some((each) => each.needed > each.revision);
      const isThrottled = hasChanges && this.#host.timers.now() < this.#throttledUntil;
      if (!isThrottled) await this.#advance(members);
      const hasRun = members.some((each) => each.hasRun);
      for (const each of members) each.endRound(hasRun || isAwaited);
      // A run may have read a key whose later change has arrived already, and so wakes nobody.
      if (members.some((each) => each.needed > each.revision)) this.#isRoundDue = true;
      const failures = Math.max(0, ...members.map((each) => each.failures));
      if (failures > 0)
        await pause(backoff(failures, Math.random()), undefined, scheduleOf(this.#host.timers));
      else if (isThrottled)
        await pause(THROTTLE_MILLISECONDS, undefined, scheduleOf(this.#host.timers));
      else if (hasRun) await pause(REST_MILLISECONDS, undefined, scheduleOf(this.#host.timers));
    }
    this.#isWorking = false;
  }

  /** A subscription may learn of its change only while it advances, so the runs are charged afterwards. */
  async #advance(members: readonly Subscription[]): Promise<void> {
    const idle = members.filter((each) => !each.hasRun);
    await advanceTogether(members);
    const reruns = idle.filter((each) => each.hasRun).length;
    if (reruns === 0) return;
    const milliseconds = this.#host.chargeReruns?.(reruns) ?? 0;
    this.#throttledUntil = this.#host.timers.now() + milliseconds;
  }

  /** Resolves when the subscription has run, or has become late. */
  async #start(subscription: Subscription): Promise<void> {
    let isLate = true;
    const started = subscription.start().finally(() => {
      isLate = false;
      if (this.#late.delete(subscription)) this.#wake();
    });
    await settledWithin(started, {
      milliseconds: START_MILLISECONDS,
      schedule: scheduleOf(this.#host.timers),
    });
    if (isLate) this.#late.add(subscription);
  }
}

/** Viewers share a run only at one revision, so runs are at that of a change, and not at the newest. */
async function advanceTogether(members: readonly Subscription[]): Promise<void> {
  let following = members.filter((each) => each.isFollowing);
  const changedAt = Math.max(...following.map((each) => each.needed));
  await Promise.all(following.map((each) => each.advance(changedAt)));
  following = following.filter((each) => each.isFollowing);
  const knownToAll = Math.min(...following.map((each) => each.known));
  if (knownToAll <= changedAt || following.some((each) => each.needed > changedAt)) return;
  await Promise.all(following.map((each) => each.advance(knownToAll)));
}
