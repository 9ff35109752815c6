/**
 * Sends the reads and renewals of a client's socket to its voter as calls, one for each batch. A response on the
 * socket would wait for a fence row (`sql/fence.ts`), which is a durable write, and costs more than a call.
 *
 * The socket remains the fallback for a read that fails, and for reads beyond the limits here. Reads that
 * arrive together with other frames stay on it too, since those cause a write anyway.
 */
import type { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import { isLinkWrite } from "../../../shared/wire/link.ts";
import type {
  LinkCallFrame,
  LinkMethod,
  LinkReplyFrame,
  LinkWelcome,
} from "../../../shared/wire/link.ts";
import type { MemberCaller, ReadReplies } from "../../upstream/members/member-caller.ts";
import type { ReadCrowd } from "./read-crowd.ts";
import type { UpstreamSocket } from "./upstream-socket.ts";
import { isReportedByMember } from "../../../shared/transport/caller.ts";

/** `status` and `memberList` are left out, because they describe the other end of the socket. */
const READ_METHODS: ReadonlySet<LinkMethod> = new Set([
  "range",
  "txn",
  "leaseKeepAlive",
  "leaseTimeToLive",
  "leases",
  "run",
]);
/** Each batch in flight may take one of the request's six connections, and a hub or a hedge needs one too. */
export const BATCHES_MAX = 5;
/** A larger batch shares one fence row among many reads, and needs the socket's backpressure. */
const BATCH_READS_MAX = 128;
/** After this many calls in a row that reach nobody, the reads stay on the socket. */
export const FAILURES_MAX = 3;
/** A socket that has been silent for this long is pinged, and has as long to respond. */
export const SILENCE_MILLISECONDS = 2000;

/** Takes the results of one call. */
type OnResults = (frames: readonly LinkReplyFrame[]) => void;

type VoterSocket = Pick<UpstreamSocket, "member" | "send" | "ping">;

export class VoterReads {
  readonly #caller: MemberCaller;
  readonly #crowd: ReadCrowd;
  readonly #now: () => number;
  readonly #socket: VoterSocket;
  readonly #schedule: Schedule;
  readonly #onResults: OnResults;
  /** The batches in flight. None rejects. */
  readonly #batches = new Set<Promise<void>>();
  #welcome: LinkWelcome | undefined;
  #failures = 0;
  /** When the socket last had a message. Undefined before its first. */
  #heardAt: number | undefined;
  /** When the ping was sent that has no pong yet. */
  #pingedAt: number | undefined;

  constructor(
    caller: MemberCaller,
    crowd: ReadCrowd,
    socket: VoterSocket,
    schedule: Schedule,
    onResults: OnResults,
  ) {
    this.#caller = caller;
    this.#crowd = crowd;
    this.#now = () => caller.options.platform.now();
    this.#socket = socket;
    this.#schedule = schedule;
    this.#onResults = onResults;
  }

  /** Whether so many sockets read that the voter is about saturated. */
  get isInCrowd(): boolean {
    return this.#crowd.isPresent(this.#now());
  }

  /** Reports that a batch has arrived on the socket. `welcome` is the one that the socket began with. */
  heard(welcome: LinkWelcome | undefined): void {
    this.#welcome = welcome;
    this.#heardAt = this.#now();
  }

  /** Takes a pong, and returns whose ping it responds to. */
  heardPong(): "edge" | "client" {
    if (this.#pingedAt === undefined) return "client";
    this.#pingedAt = undefined;
    this.#heardAt = this.#now();
    return "edge";
  }

  /** Sends a batch of the client's authorized frames, as calls or on the socket. */
  send(frames: readonly LinkCallFrame[]): void {
    if (!frames.every(isRead)) return this.#sendOnSocket(frames);
    const now = this.#now();
    this.#crowd.noteRead(this, now);
    if (this.#crowd.isPresent(now) || !this.#mayCall(frames.length, now)) {
      return this.#sendOnSocket(frames);
    }
    this.#pingIfSilent(now);
    const batch = this.#read(frames);
    this.#batches.add(batch);
    void batch.then(() => this.#batches.delete(batch));
  }

  #mayCall(reads: number, now: number): boolean {
    // A regional relay, which has no member id, needs no fence.
    const isAtVoter = this.#welcome?.respondsToPings === true && this.#welcome.server === "member";
    const hasRoom = reads <= BATCH_READS_MAX && this.#batches.size < BATCHES_MAX;
    const pongWait = now - (this.#pingedAt ?? Infinity);
    return isAtVoter && hasRoom && this.#failures < FAILURES_MAX && pongWait < SILENCE_MILLISECONDS;
  }

  /** A client takes any response for a sign of life, so calls must not hide a dead socket from its watches. */
  #pingIfSilent(now: number): void {
    if (this.#pingedAt !== undefined || now - (this.#heardAt ?? now) < SILENCE_MILLISECONDS) return;
    this.#pingedAt = now;
    this.#socket.ping();
  }

  /** The link promises that a watch's progress is at least as new as the reads that were sent before it. */
  #sendOnSocket(frames: readonly LinkCallFrame[]): void {
    if (this.#batches.size === 0) return this.#socket.send(frames);
    const held = frames.filter(({ kind }) => kind === "watchProgress");
    const others = frames.filter(({ kind }) => kind !== "watchProgress");
    if (others.length > 0) this.#socket.send(others);
    if (held.length > 0) void Promise.all(this.#batches).then(() => this.#socket.send(held));
  }

  /** The results leave in one message, so that the callers' next reads arrive together again. */
  async #read(frames: readonly CallFrame[]): Promise<void> {
    const responses = await this.#call(frames);
    const results: LinkReplyFrame[] = [];
    const failed: CallFrame[] = [];
    for (const [position, frame] of frames.entries()) {
      const response = responses[position];
      if (response === undefined) failed.push(frame);
      else results.push({ kind: "result", id: frame.id, response });
    }
    if (results.length > 0) this.#onResults(results);
    if (failed.length > 0) this.#socket.send(failed);
  }

  /** Returns no responses if the call has failed. */
  async #call(frames: readonly CallFrame[]): Promise<ReadReplies["responses"]> {
    const { member } = this.#socket;
    assert(member !== undefined, "a socket that was welcomed has a member");
    try {
      const { responses, welcome } = await this.#caller.sendReads(member, frames, this.#schedule);
      this.#failures = 0;
      // A named store may have been deleted and created again.
      return welcome?.clusterId === this.#welcome?.clusterId ? responses : [];
    } catch (error) {
      const { status } = error as RpcError;
      if (status === "unavailable" && !isReportedByMember(error)) this.#failures += 1;
      return [];
    }
  }
}

function isRead(frame: LinkCallFrame): frame is CallFrame {
  if (frame.kind !== "call") return false;
  // A call responds once all its reads have ended, and a live function's first run may hang.
  if (frame.request.method === "run" && frame.request.liveAt === 0) return false;
  return READ_METHODS.has(frame.request.method) && !isLinkWrite(frame.request);
}
