/** The transport of one `POST /link`. It forwards the client's frames, and keeps the member's replies undecoded. */
import { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { limit } from "../../../shared/base/time/timers.ts";
import type { WaitBounds } from "../../../shared/base/time/timers.ts";
import { Aborter } from "../../../shared/transport/aborter.ts";
import { deadlineError } from "../../../shared/transport/caller.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import { brokenError, checkGreeted, postedReplies } from "../../../shared/transport/unary-call.ts";
import {
  attemptTimeout,
  turnMilliseconds,
  type AttemptPlan,
} from "../../../shared/transport/attempt-timeout.ts";
import { reasonAt } from "../../../shared/transport/unreachable.ts";
import { beginsWithFailure, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import {
  isLinkWrite,
  type LinkCallFrame,
  type LinkReplyFrame,
  type LinkRequest,
} from "../../../shared/wire/link.ts";
import { NO_TENANT } from "../../auth/scoped-identity.ts";
import { RPC_DECLINED } from "../../cluster/call-group.ts";
import type { Member } from "../../upstream/members/members.ts";
import type { CallRoute } from "../../upstream/path/call-route.ts";
import { FORWARDED, timeLeft, type Call, type Forwarded } from "../../upstream/path/call.ts";
import { secondMember, settleHedge } from "../../upstream/path/stages/hedge-read.ts";
import { UnaryTransport } from "../../upstream/path/unary-transport.ts";
import { hasBackpressure, knownFrames, reportReplies, withEdgeBlamed } from "./member-failure.ts";

/** A longer reply to a call can't be a rejection, and isn't inspected. */
export const REFUSAL_BYTES_MAX = 1024;

/** A batch of replies. A long one is still in its response, so that it streams through the edge. */
export type MemberReplies = Bytes | Response;

export class PostTransport extends UnaryTransport {
  /** Whether the attempt at a member has ended without replies. */
  hasFailed = false;
  readonly #route: CallRoute;
  readonly #hello: LinkCallFrame;
  #replies: MemberReplies | undefined;

  /** `hello` is the edge's own, for the member. */
  constructor(route: CallRoute, hello: LinkCallFrame) {
    super();
    this.#route = route;
    this.#hello = hello;
  }

  get replies(): MemberReplies {
    assert(this.#replies !== undefined, "a member has replied");
    return this.#replies;
  }

  callMember({ frame, deadline }: Call): Promise<Forwarded> {
    return this.forward([frame], deadline);
  }

  override readMember(member: Member, { frame }: Call, aborter: Aborter): Promise<Forwarded> {
    return this.#send(member, [frame], aborter);
  }

  /** Makes one attempt at the current member. If that member fails, the client's retry goes to another. */
  async forward(frames: readonly LinkCallFrame[], deadline: number): Promise<Forwarded> {
    const route = this.#route;
    const { members } = route;
    const locating = members.locate?.(timeLeft({ deadline, route }));
    if (locating !== undefined) await locating;
    if (frames.some(isKeylessWrite)) await this.#skipSilentMembers(deadline);
    const member = members.current;
    const aborter = new Aborter();
    let isWaiting = true;
    const bounds = this.#timeoutOf(member, frames, deadline);
    // A member that knows when the edge gives up refuses a queued write before that, so that its outcome is known.
    const isTurnOfWrites = members.count > 1 && mayQueue(frames);
    const sent = isTurnOfWrites ? frames.map((frame) => withTimeoutMax(frame, bounds)) : frames;
    const cancelTimeout = limit(bounds, () => {
      // A probe that fails late must not cut off a response that is streaming.
      if (isWaiting) aborter.abort();
    });
    try {
      return await (this.#sendHedged(member, frames, aborter, deadline) ??
        this.#send(member, sent, aborter));
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      const isServing = isTurnOfWrites && route.config.health.of(member).isServingQueue;
      if (!reportFailure(members, member, "attempt", error, isServing)) throw error;
      // If the store is busy, an isolate that gave every member only one turn would never hear that.
      if (isTurnOfWrites && aborter.isAborted) route.config.health.of(members.current).queued();
      const { status, code, outcome } = error;
      throw new RpcError(status, reasonAt(member.name, error), { code, outcome, cause: error });
    } finally {
      isWaiting = false;
      cancelTimeout();
    }
  }

  /** Hedges several reads as one, or returns undefined. A single read is hedged on the call path. */
  #sendHedged(
    first: Member,
    frames: readonly LinkCallFrame[],
    aborter: Aborter,
    deadline: number,
  ): Promise<Forwarded> | undefined {
    const { members, config } = this.#route;
    if (members.count < 2 || frames.length < 2 || !frames.every(isRange)) return undefined;
    const milliseconds = timeLeft({ deadline, route: this.#route });
    const reading = config.hedges?.read({
      signal: aborter.signal,
      milliseconds,
      delayMax: milliseconds / members.count,
      first: (own) => this.#send(first, frames, own),
      second: (own) => this.#sendSecond(first, frames, own),
    });
    return reading?.then((hedged) => settleHedge(this.#route, first, hedged));
  }

  /** Its replies are read whole, because a quick refusal must not win the race. */
  async #sendSecond(
    first: Member,
    frames: readonly LinkCallFrame[],
    aborter: Aborter,
  ): Promise<Forwarded> {
    const second = secondMember(this.#route, first);
    const batch = joinFrames([this.#hello, ...frames].map(encodeCallFrame));
    const response = await aborter.race(post(second, batch, frames, aborter));
    const replies =
      response instanceof Uint8Array ? response : await postedReplies(second.name, response);
    const results = knownFrames(replies).filter(({ kind }) => kind === "result");
    if (results.length < frames.length)
      throw new RpcError("unavailable", `${second.name} has refused a read`, {
        code: "unreachable",
      });
    this.#replies ??= replies;
    return FORWARDED;
  }

  /** Returns how long an attempt may take, and when a probe tells a slow member from a silent one. */
  #timeoutOf(member: Member, frames: readonly LinkCallFrame[], deadline: number): WaitBounds {
    const { members: ring, client, config } = this.#route;
    const left = timeLeft({ deadline, route: this.#route });
    const isOnlyAttempt = turnMilliseconds(left, left / ring.count) === left;
    return attemptTimeout({
      ring,
      endpoint: member,
      kind: kindOf(frames),
      health: mayQueue(frames) ? config.health.of(member) : undefined,
      left,
      turns: ring.count,
      shareMax: isOnlyAttempt ? Infinity : this.#turnMilliseconds(deadline),
      probe: (each, bounds) => client.handshake(each, { ...bounds, requireLeader: false }),
      now: () => config.platform.now(),
    });
  }

  /** Returns how long one of the edge's own calls waits for a silent member. */
  #turnMilliseconds(deadline: number): number {
    const route = this.#route;
    const round = Math.min(
      timeLeft({ deadline, route }),
      route.config.settings.timeoutMilliseconds,
    );
    return round / route.members.count;
  }

  /** Moves the ring to a member that responds, or else to the last one. Nothing has been sent, so this is safe. */
  async #skipSilentMembers(deadline: number): Promise<void> {
    const { members } = this.#route;
    for (let others = members.count - 1; others > 0; others -= 1) {
      const member = members.current;
      try {
        return await this.#probe(member, this.#turnMilliseconds(deadline));
      } catch (error) {
        // The member is there, and will tell the write itself what is wrong.
        if (!reportFailure(members, member, "attempt", error)) return;
      }
    }
  }

  #probe(member: Member, timeoutMilliseconds: number): Promise<void> {
    return this.#route.client.handshake(member, { timeoutMilliseconds, requireLeader: false });
  }

  async #send(
    member: Member,
    frames: readonly LinkCallFrame[],
    aborter: Aborter,
  ): Promise<Forwarded> {
    const batch = joinFrames([this.#hello, ...frames].map(encodeCallFrame));
    const write = frames.some((frame) => frame.kind === "call" && isLinkWrite(frame.request));
    const sentAt = Date.now();
    let replies: MemberReplies;
    try {
      replies = await aborter.race(post(member, batch, frames, aborter));
      if (replies instanceof Uint8Array && member.refused && beginsWithFailure(replies)) {
        checkGreeted(member, knownFrames(replies)[0]);
      }
    } catch (cause) {
      this.hasFailed = true;
      throw aborter.isAborted ? deadlineError({ write, cause }) : brokenError(cause, write);
    }
    const { members, config, client } = this.#route;
    let decoded: readonly LinkReplyFrame[] = [];
    if (replies instanceof Uint8Array && replies.length <= refusalBytesMax(frames)) {
      decoded = knownFrames(replies);
      if (typeof client.greeting.token !== "string") replies = withEdgeBlamed(member, replies);
    }
    if (members.count > 1 && mayQueue(frames)) {
      config.health.of(member).writesEnded({
        sentAt,
        hasSuccess: decoded.some(({ kind }) => kind === "result"),
        hasBackpressure: hasBackpressure(decoded),
      });
    }
    reportReplies(members, member, decoded, config.health);
    this.#replies ??= replies;
    return FORWARDED;
  }
}

/** Like `Member.link`, but it doesn't read a long response. */
async function post(
  member: Member,
  batch: Bytes,
  frames: readonly LinkCallFrame[],
  aborter: Aborter,
): Promise<MemberReplies> {
  const request = soleRequestOf(frames);
  const replies = (await member.rpc?.({ batch, tenant: NO_TENANT, request })) ?? RPC_DECLINED;
  if (replies !== RPC_DECLINED) return replies;
  const headers = { "content-type": "application/cbor" };
  const body = batch as Uint8Array<ArrayBuffer>;
  const response = await member.fetch("/link", {
    method: "POST",
    headers,
    body,
    signal: aborter.signal,
  });
  const length = Number(response.headers.get("content-length") ?? Infinity);
  const isLong = response.status === 200 && length > refusalBytesMax(frames);
  return isLong ? response : postedReplies(member.name, response);
}

function refusalBytesMax(frames: readonly LinkCallFrame[]): number {
  return REFUSAL_BYTES_MAX * Math.max(1, frames.length);
}

function kindOf(frames: readonly LinkCallFrame[]): AttemptPlan<Member>["kind"] {
  const requests = frames.flatMap((frame) => (frame.kind === "call" ? [frame.request] : []));
  if (frames.some(isKeylessWrite) || requests.some(({ method }) => method === "run"))
    return "unrepeatable";
  // If a write's member was only slow, the retry gets the stored outcome.
  return requests.every(isLinkWrite) ? "small" : "large";
}

/** Whether the frames are writes that can be retried, and that a busy member holds in its queue. */
function mayQueue(frames: readonly LinkCallFrame[]): boolean {
  return frames.length > 0 && kindOf(frames) === "small";
}

function withTimeoutMax(frame: LinkCallFrame, { milliseconds }: WaitBounds): LinkCallFrame {
  if (frame.kind !== "call") return frame;
  const timeoutMilliseconds = Math.min(
    frame.timeoutMilliseconds || Infinity,
    Math.ceil(milliseconds),
  );
  return { ...frame, timeoutMilliseconds };
}

function isRange(frame: LinkCallFrame): boolean {
  return frame.kind === "call" && frame.request.method === "range";
}

function isKeylessWrite(frame: LinkCallFrame): boolean {
  return frame.kind === "call" && frame.identity === undefined && isLinkWrite(frame.request);
}

function soleRequestOf(frames: readonly LinkCallFrame[]): LinkRequest | undefined {
  const [first] = frames;
  return frames.length === 1 && first?.kind === "call" ? first.request : undefined;
}
