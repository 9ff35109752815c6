/**
 * Authenticates, authorizes and meters a link through the edge. The caller is identified by the token in
 * its hello or its HTTP request. Forbidden frames are rejected here, as a member would reject them.
 * The members see the edge's own hello, never a caller's token for the edge.
 */
import { assert } from "../../shared/base/assert.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { RpcError, rpcError } from "../../shared/api/errors.ts";
import { linkFailure } from "../../shared/peer/link/link-calls.ts";
import { WireError } from "../../shared/wire/cbor.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../shared/wire/link.ts";
import { memberHello } from "../../shared/wire/user-link.ts";
import { grantOfToken, type AccessConfig } from "./access.ts";
import { withOrigin } from "./call-origin.ts";
import type { Arrival, CallerMeter } from "./caller-limits.ts";
import { Gate } from "./gate.ts";
import { authorize, checkExpiry } from "./grant.ts";
import type { Grant } from "./grant.ts";
import { HttpError } from "../http/problem.ts";
import { RestrictedLink } from "./restricted-link.ts";

export type Hello = LinkCallFrame & { readonly kind: "hello" };

export interface Sorted {
  /** The frames for the member, in order. */
  readonly onward: readonly LinkCallFrame[];
  /** The errors for the frames that were rejected here. */
  readonly replies: readonly LinkReplyFrame[];
}

export class LinkGuard {
  readonly #config: AccessConfig;
  #grant: Grant | undefined;
  readonly #arrival: Arrival | undefined;
  /** Set by the hello. Only a caller that is no administrator has the second. */
  #gate: Gate | undefined;
  #restricted: RestrictedLink | undefined;
  #hasCalled = false;
  #isClosed = false;

  /**
   * `grant` is that of the request that opened the link. Without one, the hello must present a
   * token.
   */
  constructor(config: AccessConfig, grant: Grant | undefined, arrival?: Arrival) {
    this.#config = config;
    this.#grant = grant;
    this.#arrival = arrival;
  }

  /** What the caller may do. It is defined once the link is greeted. */
  get grant(): Grant | undefined {
    return this.#grant;
  }

  get gate(): Gate {
    assert(this.#gate !== undefined, "only a greeted link has a gate");
    return this.#gate;
  }

  get greeted(): boolean {
    return this.#gate !== undefined;
  }

  /**
   * When the caller's token expires, in milliseconds since the Unix epoch; infinite before the
   * hello.
   */
  get expiresAt(): number {
    return this.#grant?.expiresAt ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Authenticates a link's first frame, and returns the hello for the member. Throws `WireError`,
   * or 401.
   */
  async greet(frame: LinkCallFrame | undefined): Promise<Hello> {
    if (frame?.kind !== "hello") throw new WireError("a link begins with hello");
    const { token } = frame;
    if (typeof token !== "string") {
      throw new HttpError(401, "users sign in at the members: give the edge its secret or a JWT");
    }
    if (this.#grant === undefined || token !== "") {
      this.#grant = await grantOfToken(token, this.#config);
    }
    this.#gate = new Gate(this.#config, this.#grant, this.#arrival);
    if (!this.#grant.admin) this.#restricted = new RestrictedLink(this.#gate);
    // The role tells the member that its messages must fit the edge's runtime.
    return { ...frame, role: "edge", token: this.#config.settings.credentials };
  }

  /** Like `greet`, for the link of one of etcd's users (`user-link.ts`), whom the member authorizes. */
  async greetUser(frame: LinkCallFrame | undefined): Promise<Hello> {
    if (frame?.kind !== "hello" || typeof frame.token === "string") {
      throw new WireError("a user's link begins with a hello that names the user");
    }
    const hello = await this.greet({ ...frame, token: frame.token[0] });
    if (this.#grant?.admin !== true) {
      throw new HttpError(403, "only the secret or a token with admin may act for etcd's users");
    }
    return { ...hello, token: memberHello(frame.token, hello.token) };
  }

  /** Authorizes and counts the frames after the hello. Throws 401 once the token has expired. */
  async sort(frames: readonly LinkCallFrame[], now: number): Promise<Sorted> {
    const grant = this.#grant;
    const meter = this.#gate?.meter;
    if (grant === undefined || meter === undefined) throw new WireError("a link begins with hello");
    checkExpiry(grant, now);
    if (grant.admin) frames = frames.map((frame) => withCaller(grant, frame));
    if (grant.admin && !meter.countsRequests) return { onward: frames, replies: [] };
    const onward: LinkCallFrame[] = [];
    const replies: LinkReplyFrame[] = [];
    const admit = (frame: LinkCallFrame): number =>
      onward.push(this.#restricted?.admit(frame) ?? frame);
    for (const frame of frames) {
      try {
        if (meter.countsRequests) await this.#count(frame, meter);
        if (this.#isClosed) break;
        admit(frame);
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        const failure = linkFailure(error, false);
        if (frame.kind === "call") {
          replies.push({ kind: "error", id: frame.id, failure });
        } else if (frame.kind === "watchCreate" || frame.kind === "subscribe") {
          // The stream is already open at the member, so end it on both sides.
          admit({ kind: "watchClose", stream: frame.stream });
          replies.push({ kind: "watchEnd", stream: frame.stream, failure });
        }
      }
    }
    return { onward, replies };
  }

  async #count(frame: LinkCallFrame, meter: CallerMeter): Promise<void> {
    if (frame.kind === "watchCreate" || frame.kind === "subscribe") meter.upkeep("watch");
    if (frame.kind !== "call") return;
    // The request that opened the link has been counted, and stands for its first call.
    if (!this.#hasCalled) this.#hasCalled = true;
    else if (frame.request.method === "leaseKeepAlive") meter.upkeep("renewal");
    else await meter.request();
  }

  /** Counts the request that opened the link, if it couldn't be counted before its hello. */
  async countRequest(): Promise<void> {
    await this.#gate?.meter.request();
  }

  /** Whether the member's next batch must pass `review`. */
  get isReviewing(): boolean {
    return this.#restricted?.hasQueries === true;
  }

  /** Returns a member's batch as the caller may see it. */
  review(batch: Bytes): Bytes {
    return this.#restricted?.review(batch) ?? batch;
  }

  /** Stops counting the link's watches. */
  close(): void {
    this.#isClosed = true;
    this.#gate?.close();
  }

  /** Throws once the token has expired, so that nothing more is pushed to its caller. */
  checkExpiry(now: number): void {
    if (this.#grant !== undefined) checkExpiry(this.#grant, now);
  }
}

/** An administrator's frames pass no gate, but functions and members must learn who it is. */
function withCaller(grant: Grant, frame: LinkCallFrame): LinkCallFrame {
  if (frame.kind !== "call") return frame;
  const authorized =
    frame.request.method === "run" ? authorize(grant, frame.request) : frame.request;
  const request = withOrigin(grant, authorized);
  return request === frame.request ? frame : { ...frame, request };
}

/**
 * Builds the last frame of a link that the edge ends, as a member would. An invalid or expired
 * token gets a member's error code, so that clients neither retry nor fail over.
 */
export function byeOf(error: unknown): LinkReplyFrame & { readonly kind: "bye" } {
  if (error instanceof HttpError && error.status === 401) {
    const { status, code } = rpcError("invalidAuthToken");
    const failure = { status, code, message: error.message, outcome: "none" } as const;
    return { kind: "bye", failure: { ...failure, retryable: false } };
  }
  if (error instanceof RpcError) return { kind: "bye", failure: linkFailure(error, true) };
  const isForbidden = error instanceof HttpError && error.status === 403;
  const status = isForbidden ? "permissionDenied" : "invalidArgument";
  return {
    kind: "bye",
    failure: linkFailure(
      new RpcError(status, messageOf(error), {
        code: isForbidden ? "forbidden" : "invalidArgument",
      }),
      false,
    ),
  };
}
