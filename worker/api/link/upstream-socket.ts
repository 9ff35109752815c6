/**
 * The member's side of a client's link through the edge: one WebSocket, to the nearest member that
 * accepts it. It never reconnects. When it ends the client connects again, and repeats what was in flight.
 *
 * The client's pings pass through, so it notices a socket that has died on either side. But only the edge
 * can choose another member. Where there is one, it runs the client's `FailureDetector` too.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { withJitter } from "../../../shared/base/time/backoff.ts";
import { runtimeTimer, type Schedule } from "../../../shared/base/time/timers.ts";
import { firstRepliedCall } from "../../../shared/peer/link/batch-parts.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import { errorOf } from "../../../shared/transport/caller.ts";
import { reportFailure, type FailureKind } from "../../../shared/transport/endpoint-health.ts";
import { ClusterGuard } from "../../../shared/transport/cluster-guard.ts";
import { endpointsOf } from "../../../shared/transport/endpoints.ts";
import { FailureDetector } from "../../../shared/transport/failure-detector.ts";
import { WATCH_TICK_MILLISECONDS } from "../../../shared/transport/link-tuning.ts";
import { whenOpen, type SocketLike } from "../../../shared/transport/platform.ts";
import {
  CLOSE_NORMAL,
  CLOSE_SERVICE_RESTART,
  CLOSE_TRY_AGAIN_LATER,
} from "../../../shared/wire/close-codes.ts";
import {
  beginsWithFailure,
  encodeCallFrame,
  encodeReplyFrame,
  joinFrames,
} from "../../../shared/wire/link-codec.ts";
import {
  LINK_PING,
  LINK_PONG,
  type LinkCallFrame,
  type LinkWelcome,
} from "../../../shared/wire/link.ts";
import { DialRace } from "../../upstream/members/dial-race.ts";
import { QueuedDial } from "../../upstream/members/dial-window.ts";
import type { Member, Members } from "../../upstream/members/members.ts";
import { knownFrames, reportReplies, withEdgeBlamed } from "./member-failure.ts";
import { READER_BYTES_MAX } from "../../http/slow-readers.ts";
import type { ClientWindow } from "./client-window.ts";
import type { HealthTable } from "../../upstream/members/member-health.ts";
import { WatchCredit } from "./watch-credit.ts";

/** The first check for the end of a detour. A check may cost subrequests, so the time doubles. */
const DETOUR_CHECK_MILLISECONDS = 5000;
const UNADMITTED_BYTES_MAX = 64 * 1024;

interface UpstreamHost {
  readonly members: Members;
  readonly health: HealthTable;
  /** The link's `SharedTimer`, because the failure detector cancels a tick for most calls and pings. */
  readonly after: Schedule;
}

interface OpenOptions {
  /** Tenants take turns in the queue of dials. */
  readonly tenant?: number;
  /** Called now and then while the socket waits in that queue, or behind a crowd at a member. */
  readonly stillQueued?: () => void;
}

export interface UpstreamListener {
  batch(batch: Bytes): void;
  /** Returns one of the edge's own errors as the client may see it. */
  visible(error: unknown): unknown;
  /** The member has responded to the client's ping. */
  pong(): void;
  /** The link can't go on. The listener closes both sides. */
  end(code: number, reason: string): void;
}

export class UpstreamSocket {
  /** The member that was dialled, once the socket is open. */
  member: Member | undefined;
  readonly #members: Members;
  readonly #health: HealthTable;
  readonly #after: Schedule;
  readonly #listener: UpstreamListener;
  readonly #credit: WatchCredit;
  /** The socket, once it is open. Until then batches wait. */
  #socket: SocketLike | undefined;
  #waiting: Bytes[] = [];
  #waitingBytes = 0;
  #isClosed = false;
  #isFirstBatch = true;
  /** The member's batches, while its cluster is in doubt. */
  #unadmitted: Bytes[] | undefined;
  /** Whether the hello has a caller's own credentials, whose refusal is the caller's to hear. */
  readonly #isUser: boolean;
  #detector: FailureDetector | undefined;
  #guard: ClusterGuard | undefined;
  /** The detector's pings in flight, whose pongs the client doesn't get. */
  #ownPings = 0;
  /**
   * The calls since the last ping. Responses pass undecoded, so several calls count as in flight until the next one.
   * But a lone call, whose id this is, ends with its response, or each call of a light client would cost a ping too.
   */
  #inFlight: number | "several" | undefined;
  #hasWatched = false;
  /** Whether messages show that the member lives. A relay's must not hide a failed voter with a substitute. */
  #reportsHealth = false;
  #cancelDetourCheck = (): void => undefined;
  #releaseDial = (): void => undefined;

  constructor(
    { members, health, after }: UpstreamHost,
    listener: UpstreamListener,
    window: ClientWindow,
    isUser = false,
  ) {
    this.#isUser = isUser;
    this.#credit = new WatchCredit(window, (frame) => this.send([frame]));
    this.#members = members;
    this.#health = health;
    this.#after = after;
    this.#listener = listener;
  }

  /** Connects. Nothing has been sent yet, so it is safe to try every member. */
  async open({ tenant, stillQueued = () => undefined }: OpenOptions = {}): Promise<void> {
    const members = this.#members;
    const window = this.#health.dialsTo(members);
    const queued = new QueuedDial(tenant);
    this.#releaseDial = () => window.leave(queued);
    try {
      const slot = window.enter(queued) ?? (await window.wait(queued, stillQueued));
      if (this.#isClosed) return;
      if (slot === undefined)
        return this.#listener.end(CLOSE_TRY_AGAIN_LATER, "too many clients connect: try again");
      const route = { members, health: this.#health, window, slot };
      const race = new DialRace(route, {
        isClosed: () => this.#isClosed,
        stillQueued,
        listen: (member, socket) => this.#listen(member, socket),
      });
      const winner = await race.run();
      if (winner !== undefined) this.#opened(winner.dial.member, winner.socket);
    } catch (error) {
      if (this.#members.current.refused !== undefined) this.#sayBye(error);
      this.#listener.end(CLOSE_TRY_AGAIN_LATER, "no member can be reached: try again");
    } finally {
      window.leave(queued);
    }
  }

  send(frames: readonly LinkCallFrame[]): void {
    this.#guard?.check();
    if (this.#isClosed) return;
    for (const frame of frames) {
      if (frame.kind === "call")
        this.#inFlight = this.#inFlight === undefined ? frame.id : "several";
    }
    this.#hasWatched ||= frames.some(({ kind }) => kind === "watchCreate");
    this.#detector?.sent();
    const batch = joinFrames(this.#credit.addTo(frames).map(encodeCallFrame));
    if (this.#socket === undefined) return this.#hold(batch);
    this.#socket.send(batch);
    // A client's socket can't be paused, and this buffer uses the shared memory of the isolate.
    if ((this.#socket.bufferedAmount ?? 0) > READER_BYTES_MAX) {
      this.#listener.end(CLOSE_TRY_AGAIN_LATER, "sends faster than its member reads");
    }
  }

  ping(): void {
    this.#socket?.send(LINK_PING);
  }

  close(): void {
    this.#isClosed = true;
    this.#waiting = [];
    this.#detector?.stop();
    this.#guard?.stop();
    this.#cancelDetourCheck();
    // The request may end with its client's socket, and then `open` never resumes.
    this.#releaseDial();
    this.#socket?.close(CLOSE_NORMAL, "");
  }

  #hold(batch: Bytes): void {
    this.#waiting.push(batch);
    this.#waitingBytes += batch.length;
    if (this.#waitingBytes > LIMITS.frameBytesMax) {
      this.#listener.end(CLOSE_TRY_AGAIN_LATER, "too much before the link opened");
    }
  }

  #listen(member: Member, socket: SocketLike): void {
    const broke = (code = CLOSE_SERVICE_RESTART, reason = "the link to the member broke"): void => {
      if (this.#socket === socket) this.#listener.end(code, reason);
    };
    socket.binaryType = "arraybuffer";
    socket.addEventListener("message", ({ data }) => {
      // The winner of the dials' race may speak before `open` resumes, but a loser is not heard afterwards.
      if ((this.#socket ?? socket) === socket) this.#receive(member, data);
    });
    socket.addEventListener("close", ({ code, reason }) => broke(code, reason));
    socket.addEventListener("error", () => broke());
  }

  #opened(member: Member, socket: SocketLike): void {
    if (this.#isClosed) return socket.close();
    this.#socket = socket;
    this.member = member;
    for (const batch of this.#waiting) socket.send(batch);
    this.#waiting = [];
    // A serverless store's ring follows each request's origin, so it says nothing about this socket.
    if (this.#members.isOnDetour === true && member.isServerless !== true) {
      this.#checkDetourAfter(DETOUR_CHECK_MILLISECONDS, member);
    }
  }

  #receive(member: Member, data: unknown): void {
    this.#guard?.check();
    if (this.#isClosed) return;
    this.#detector?.received();
    if (data === LINK_PONG) {
      if (this.#reportsHealth) this.#health.of(member).heard();
      if (this.#ownPings > 0) this.#ownPings -= 1;
      else this.#listener.pong();
    }
    if (!(data instanceof ArrayBuffer)) return;
    const batch = new Uint8Array(data);
    if (this.#isFirstBatch) this.#greeted(member, batch);
    this.#isFirstBatch = false;
    if (typeof this.#inFlight === "number" && firstRepliedCall(batch) === this.#inFlight)
      this.#inFlight = undefined;
    if (this.#reportsHealth) this.#health.of(member).heard();
    if (this.#unadmitted === undefined) return this.#deliver(member, batch);
    this.#unadmitted.push(batch);
    // Before its welcome a client only renews leases, so little can arrive meanwhile.
    if (this.#unadmitted.reduce((sum, { length }) => sum + length, 0) > UNADMITTED_BYTES_MAX) {
      this.#listener.end(CLOSE_TRY_AGAIN_LATER, "too much before the link opened");
    }
  }

  /** Holds the member's batches back if it has refused the edge, or its cluster is in doubt. */
  #greeted(member: Member, firstBatch: Bytes): void {
    const [first] = knownFrames(firstBatch);
    if (first?.kind === "bye" && member.refused !== undefined && !this.#isUser) {
      this.#report(member, "attempt", member.refused(errorOf(first.failure)));
    }
    if (first?.kind !== "welcome") return;
    this.#reportsHealth = first.server === "member" || this.#members.count === 1;
    this.#monitor(member, first);
    const doubt = member.admit?.(first, "");
    if (doubt === undefined) return this.#followCensus(member, first);
    const held: Bytes[] = [];
    this.#unadmitted = held;
    doubt.then(
      () => {
        this.#unadmitted = undefined;
        this.#followCensus(member, first);
        for (const batch of held) this.#deliver(member, batch);
      },
      (error: unknown) => this.#report(member, "unfit", error),
    );
  }

  #followCensus(member: Member, welcome: LinkWelcome): void {
    const standing = member.standing?.(welcome, "");
    if (standing === undefined || this.#isClosed) return;
    this.#guard = new ClusterGuard(standing, (error) => this.#report(member, "unfit", error));
    this.#guard.check();
  }

  /** Ends the link if this failure counts against the member. */
  #report(member: Member, kind: FailureKind, error: unknown): void {
    if (!reportFailure(this.#members, member, kind, error)) return;
    this.#sayBye(error);
    this.#listener.end(CLOSE_TRY_AGAIN_LATER, "the edge can't use this member: try again");
  }

  /** A close frame has no room for the reason. */
  #sayBye(error: unknown): void {
    if (this.#isClosed) return;
    const bye = encodeReplyFrame({
      kind: "bye",
      failure: linkFailure(this.#listener.visible(error), true),
    });
    this.#listener.batch(joinFrames([bye]));
  }

  #deliver(member: Member, batch: Bytes): void {
    if (this.#isClosed) return;
    // Looking at the first frame lets most batches pass undecoded.
    const hasFailure = beginsWithFailure(batch);
    if (hasFailure) reportReplies(this.#members, member, knownFrames(batch), this.#health);
    this.#listener.batch(hasFailure && !this.#isUser ? withEdgeBlamed(member, batch) : batch);
    this.#credit.received(batch.length);
  }

  #monitor(member: Member, welcome: LinkWelcome): void {
    // Node members up to 0.2.0 take no pings. Then only the client's detector watches the link.
    if (welcome.respondsToPings !== true) return;
    if (this.#members.count === 1 || welcome.server !== "member") return;
    this.#detector = new FailureDetector({
      endpoint: member,
      socket: this.#socket as SocketLike,
      schedule: this.#after,
      backoff: { addedMilliseconds: 0 },
      siblings: {
        hearMember: () => this.#health.of(member).wasHeardWithin(WATCH_TICK_MILLISECONDS),
        haveGivenUp: () => this.#health.of(member).hasFailed,
        claimRace: () => this.#health.of(member).claimRace(),
        raceLost: () => this.#health.of(member).raceLost(),
      },
      others: () => endpointsOf(this.#members).filter(({ name }) => name !== member.name),
      hasCalls: () => this.#inFlight !== undefined,
      // Responses pass undecoded, so any of them may be large.
      hasBulk: () => true,
      idleTickMilliseconds: () => (this.#hasWatched ? WATCH_TICK_MILLISECONDS : Infinity),
      // The member itself accepts the upgrade.
      probe: whenOpen,
      ping: () => {
        this.#inFlight = undefined;
        this.#ownPings += 1;
        this.ping();
      },
      failed: () => {
        reportFailure(this.#members, member, "lost");
        this.#listener.end(CLOSE_SERVICE_RESTART, "the member stopped responding");
      },
    });
  }

  /** A socket may live for days, so one that was opened on a detour ends with it. */
  #checkDetourAfter(milliseconds: number, member: Member): void {
    const members = this.#members;
    this.#cancelDetourCheck = runtimeTimer(milliseconds, () => {
      if (members.isOnDetour === true) {
        // This socket may be the isolate's only request, and then no other probes the failed member.
        void members.locate?.(0);
        this.#checkDetourAfter(2 * milliseconds, member);
      } else if (this.#health.dialsTo(members).hasQueue) {
        // This socket works, and its client would have to queue for the next one.
        this.#checkDetourAfter(withJitter(2 * milliseconds, Math.random()), member);
      } else if (members.current.name !== member.name) {
        this.#listener.end(CLOSE_SERVICE_RESTART, "a nearer member is back");
      }
    });
  }
}
