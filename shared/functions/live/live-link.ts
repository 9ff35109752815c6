/**
 * Serves the live functions of a link that passes through a proxy. Their runs and watches share the
 * client's connection to its member, so a viewer takes one socket, which can hibernate.
 *
 * Those calls and streams have numbers that the client may not use. No response with such a number ever
 * reaches the client, even after its subscription has ended: it may hold data that the client must not see.
 */
import { assert } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import { deferred } from "../../base/deferred.ts";
import type { Deferred } from "../../base/deferred.ts";
import * as LIMITS from "../../base/link-limits.ts";
import { within } from "../../base/time/timers.ts";
import { linkFailure } from "../../peer/link/link-calls.ts";
import { closedError, deadlineError, errorOf } from "../../transport/caller.ts";
import type { CallOptions, WatchHandle, WatchListener } from "../../transport/caller.ts";
import { WireError } from "../../wire/cbor.ts";
import { decodeReplyBatch, encodeReplyFrame, joinFrames } from "../../wire/link-codec.ts";
import type { LinkCallFrame, LinkReplyFrame, LinkRequest } from "../../wire/link.ts";
import type { LinkRequestOf, LinkResponse, WatchCreate } from "../../wire/link.ts";
import { watchFrameOf } from "../../wire/link.ts";
import { scheduleOf } from "../timers.ts";
import type { HostTimers } from "../timers.ts";
import { LiveSession } from "./live-session.ts";
import type { LiveHost, StoreLink } from "./live-session.ts";

/** The half-open range of own numbers. Clients count from 1, and the edge's other calls lie above. */
const OWN_NUMBERS = { from: 2 ** 50, to: 2 ** 51 };

/** The size at which a round's results are split into messages, so that responses can pass between them. */
const MESSAGE_BYTES_MAX = 128 * 1024;

export interface LinkEnds {
  toMember(frames: readonly LinkCallFrame[]): void;
  toClient(batch: Bytes): void;
  /** Returns an error as the client may see it. Without this, the client sees every error unchanged. */
  visible?(error: unknown): unknown;
}

export class LiveLink {
  readonly #ends: LinkEnds;
  readonly #timers: HostTimers;
  readonly #session: LiveSession;
  /** The subscriptions, by the client's stream numbers. */
  readonly #subscriptions = new Map<number, WatchHandle>();
  /** The session's calls and watches, by their own numbers. */
  readonly #calls = new Map<number, Deferred<LinkResponse>>();
  readonly #watches = new Map<number, WatchListener>();
  #nextNumber = OWN_NUMBERS.from;
  /** The frames that leave in the next microtask. */
  readonly #forMember: LinkCallFrame[] = [];
  readonly #forClient: LinkReplyFrame[] = [];
  #isClosed = false;

  constructor(ends: LinkEnds, host: LiveHost) {
    this.#ends = ends;
    this.#timers = host.timers;
    const call = (request: LinkRequest, options?: CallOptions) => this.#call(request, options);
    const link: StoreLink = {
      call: call as StoreLink["call"],
      watch: (create, listener) => Promise.resolve(this.#watch(create, listener)),
    };
    this.#session = new LiveSession(link, host);
  }

  /** Serves the client's frames of live functions, and returns those for the member. Throws `WireError`. */
  fromClient(frames: readonly LinkCallFrame[]): LinkCallFrame[] {
    assert(!this.#isClosed, "a closed link gets no frames");
    const onward: LinkCallFrame[] = [];
    for (const frame of frames) {
      if (hasOwnNumber(frame)) {
        throw new WireError(`a call's id and a stream's number are below ${OWN_NUMBERS.from}`);
      }
      if ("stream" in frame) onward.push(...this.#takeWatchFrame(frame));
      else onward.push(frame);
    }
    return onward;
  }

  /** Returns the part of a member's batch that is for the client, if there is one. Throws `WireError`. */
  fromMember(batch: Bytes): Bytes | undefined {
    // A link that never had a live function is not decoded.
    if (this.#nextNumber === OWN_NUMBERS.from) return batch;
    const frames = decodeReplyBatch(batch);
    const onward: LinkReplyFrame[] = [];
    for (const frame of frames) {
      if (hasOwnNumber(frame)) this.#takeOwnReply(frame);
      else onward.push(frame);
      // A member may refuse to open the stream that has since become a subscription.
      if (frame.kind === "watchEnd") this.#unsubscribe(frame.stream);
    }
    if (onward.length > 0) this.#session.reportProgress();
    if (onward.length === frames.length) return batch;
    return onward.length === 0 ? undefined : joinFrames(onward.map(encodeReplyFrame));
  }

  close(): void {
    this.#isClosed = true;
    for (const stream of this.#subscriptions.keys()) this.#unsubscribe(stream);
    for (const call of this.#calls.values()) call.reject(closedError());
  }

  /** Returns the frames that the member gets in its place. */
  #takeWatchFrame(frame: Extract<LinkCallFrame, { stream: number }>): LinkCallFrame[] {
    const { stream } = frame;
    const subscription = this.#subscriptions.get(stream);
    if (subscription !== undefined) {
      if (frame.kind === "watchProgress") subscription.progress?.();
      else if (frame.kind === "watchClose") this.#unsubscribe(stream);
      else throw new WireError("a live function needs a watch stream of its own");
      return [];
    }
    if (frame.kind !== "subscribe") return [frame];
    this.#subscribe(stream, frame.call);
    // The member has got this stream's `watchOpen`.
    return [{ kind: "watchClose", stream }];
  }

  #subscribe(stream: number, call: LinkRequestOf<"run">): void {
    const end = (error: unknown): void => {
      this.#subscriptions.delete(stream);
      // The edge looks for the ends of watches only in batches that begin with a failure.
      this.#flush();
      const failure = linkFailure(this.#ends.visible?.(error) ?? error, false);
      this.#reply({ kind: "watchEnd", stream, failure });
    };
    try {
      const subscription = this.#session.subscribe(call, {
        response: (response) => this.#reply({ kind: "watchResponse", stream, response }),
        end,
      });
      this.#subscriptions.set(stream, subscription);
    } catch (error) {
      end(error);
    }
  }

  #unsubscribe(stream: number): void {
    this.#subscriptions.get(stream)?.close();
    this.#subscriptions.delete(stream);
  }

  async #call(request: LinkRequest, options: CallOptions = {}): Promise<LinkResponse> {
    if (this.#isClosed) throw closedError();
    const { timeoutMilliseconds = LIMITS.clientTimeoutMilliseconds } = options;
    const id = this.#newNumber();
    const response = deferred<LinkResponse>();
    this.#calls.set(id, response);
    this.#send({ kind: "call", id, timeoutMilliseconds, requireLeader: true, request });
    try {
      const late = (): Error => deadlineError({ write: false });
      return await within(
        response.promise,
        { milliseconds: timeoutMilliseconds, schedule: scheduleOf(this.#timers) },
        late,
      );
    } finally {
      this.#calls.delete(id);
    }
  }

  #watch(create: WatchCreate, listener: WatchListener): WatchHandle {
    const stream = this.#newNumber();
    this.#watches.set(stream, listener);
    this.#send({ kind: "watchOpen", stream, requireLeader: true });
    this.#send(watchFrameOf(stream, create));
    return {
      progress: () => this.#send({ kind: "watchProgress", stream }),
      close: () => {
        this.#watches.delete(stream);
        this.#send({ kind: "watchClose", stream });
      },
    };
  }

  #takeOwnReply(frame: LinkReplyFrame): void {
    if (frame.kind === "result") this.#calls.get(frame.id)?.resolve(frame.response);
    if (frame.kind === "error") this.#calls.get(frame.id)?.reject(errorOf(frame.failure));
    if (frame.kind === "watchResponse") this.#watches.get(frame.stream)?.response(frame.response);
    if (frame.kind === "watchEnd") this.#watches.get(frame.stream)?.end(errorOf(frame.failure));
  }

  #newNumber(): number {
    this.#nextNumber += 1;
    return this.#nextNumber;
  }

  #send(frame: LinkCallFrame): void {
    if (this.#forMember.length === 0) queueMicrotask(() => this.#flush());
    this.#forMember.push(frame);
  }

  #reply(frame: LinkReplyFrame): void {
    if (this.#forClient.length === 0) queueMicrotask(() => this.#flush());
    this.#forClient.push(frame);
  }

  #flush(): void {
    const calls = this.#forMember.splice(0);
    const replies = this.#forClient.splice(0);
    if (this.#isClosed) return;
    if (calls.length > 0) this.#ends.toMember(calls);
    for (const message of messagesOf(replies)) this.#ends.toClient(message);
  }
}

/** Joins frames into messages of up to `MESSAGE_BYTES_MAX`, or of one larger frame. */
function* messagesOf(replies: readonly LinkReplyFrame[]): Generator<Bytes> {
  let frames: Bytes[] = [];
  let bytes = 0;
  for (const reply of replies) {
    const frame = encodeReplyFrame(reply);
    if (frames.length > 0 && bytes + frame.length > MESSAGE_BYTES_MAX) {
      yield joinFrames(frames);
      frames = [];
      bytes = 0;
    }
    frames.push(frame);
    bytes += frame.length;
  }
  if (frames.length > 0) yield joinFrames(frames);
}

function hasOwnNumber(frame: LinkCallFrame | LinkReplyFrame): boolean {
  if (!("id" in frame) && !("stream" in frame)) return false;
  const number = "id" in frame ? frame.id : frame.stream;
  return number >= OWN_NUMBERS.from && number < OWN_NUMBERS.to;
}
