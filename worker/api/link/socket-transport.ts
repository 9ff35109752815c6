/**
 * The members' side of a client's socket. Each call takes the call path, with this class as its transport.
 *
 * Most frames are taken by no stage, and that is the fast path: they go on to one member's socket in the
 * batch and the order in which they came, and the member's batches return without being decoded.
 *
 * A socket is one request, and Cloudflare limits a request's subrequests. Without them, a voter would write
 * a fence row for each read, and no function could run at the edge. So the socket ends when the first
 * subrequest is refused. Its client connects again, and repeats the calls that were in flight.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { isOutOfSubrequests } from "../../../shared/base/cloudflare-errors.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { LiveLink } from "../../../shared/functions/live/live-link.ts";
import { RUNTIME_TIMERS } from "../../../shared/functions/timers.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import { CLOSE_SERVICE_RESTART } from "../../../shared/wire/close-codes.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { isLinkWrite } from "../../../shared/wire/link.ts";
import type { LinkCallFrame, LinkReplyFrame, LinkWelcome } from "../../../shared/wire/link.ts";
import type { Gate } from "../../auth/gate.ts";
import { SharedTimer } from "../../cluster/shared-timer.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { hostBehind, sharedCallsOf } from "../../upstream/live-functions.ts";
import type { Member } from "../../upstream/members/members.ts";
import { routeCall } from "../../upstream/path/call-path.ts";
import { CallRoute, type RouteOptions } from "../../upstream/path/call-route.ts";
import { DECLINED, FORWARDED } from "../../upstream/path/call.ts";
import type { Call, Forwarded, AttemptEnd, Transport } from "../../upstream/path/call.ts";
import { ENTRY_POINTS } from "../../upstream/path/entry-points.ts";
import { sendUnary } from "../../upstream/path/unary-transport.ts";
import type { ClientWindow } from "./client-window.ts";
import { HedgedCalls } from "./hedged-calls.ts";
import { deadlineOf, errorReply } from "./link-call.ts";
import { knownFrames } from "./member-failure.ts";
import { OrderedCalls } from "./ordered-calls.ts";
import { PacedPages, isPage } from "./paced-pages.ts";
import { PacedResults } from "./paced-results.ts";
import { crowdAt } from "./read-crowd.ts";
import { ReplicaLinks } from "./replica-links.ts";
import { UpstreamSocket, type UpstreamListener } from "./upstream-socket.ts";
import { votersForUser } from "./user-voters.ts";
import { VoterReads } from "./voter-reads.ts";

/** The client's side of the socket. */
export interface ClientEnd {
  /** The result of `networkOf`. */
  readonly address: string;
  /** It counts the delivered batches. */
  readonly window: ClientWindow;
  deliver(batch: Bytes): void;
  /** The member has responded to the client's ping. */
  pong(): void;
  /** Ends the link with a `bye` frame. */
  refuse(error: unknown): void;
  /** Ends the link with a close code. The client then closes the transport. */
  end(code: number, reason: string): void;
}

export class SocketTransport implements Transport {
  readonly #timer = new SharedTimer(() => this.#route.config.platform.now());
  readonly after: Schedule = this.#timer.after;
  readonly #route: CallRoute;
  readonly #client: ClientEnd;
  readonly #socket: UpstreamSocket;
  readonly #replicas: ReplicaLinks;
  readonly #hedged = new HedgedCalls();
  readonly #pages: PacedPages;
  /** Undefined for a user of etcd, whose frames all stay on the socket. */
  readonly #live: LiveLink | undefined;
  /** Undefined for such a user too, and in front of Node members. */
  readonly #voterReads: VoterReads | undefined;
  /** Undefined unless the edge runs the functions. */
  readonly #ordered: OrderedCalls | undefined;
  /** The member's welcome, once it has arrived. */
  #welcome: LinkWelcome | undefined;
  #hasWatched = false;
  #isClosed = false;
  /** The frames that leave in the next microtask. */
  readonly #forMember: LinkCallFrame[] = [];
  readonly #forClient: LinkReplyFrame[] = [];

  constructor(config: EdgeConfig, gate: Gate, options: RouteOptions, client: ClientEnd) {
    const onFailure = (error: unknown): void => {
      if (isOutOfSubrequests(error))
        client.end(CLOSE_SERVICE_RESTART, "no subrequests left: connect again");
    };
    const route = new CallRoute(config, gate.validGrant(), { ...options, onFailure });
    const { voters } = config;
    const isUser = options.entry === ENTRY_POINTS.userSocket;
    this.#route = route;
    this.#client = client;
    this.#replicas = new ReplicaLinks(route.client);
    const members = isUser && voters ? votersForUser(route.members, client.address) : route.members;
    const { window } = client;
    const visible = (error: unknown): unknown => route.visible(error);
    const listener: UpstreamListener = {
      batch: (batch) => this.#fromSocket(batch),
      visible,
      pong: () => {
        if (this.#voterReads?.heardPong() !== "edge") client.pong();
      },
      end: (code, reason) => client.end(code, reason),
    };
    const upstream = { members, health: config.health, after: this.after };
    this.#socket = new UpstreamSocket(upstream, listener, window, isUser);
    this.#pages = new PacedPages(window, {
      send: (frame) => void this.#routeCall(frame)?.catch((error) => this.#fail(frame, error)),
      fail: (frame, error) => this.#fail(frame, error),
    });
    if (isUser) return;
    this.#ordered = route.functions && new OrderedCalls(route.functions.service);
    const toMember = (frames: readonly LinkCallFrame[]): void => {
      this.#flush();
      this.#toMember(frames);
    };
    const results = new PacedResults(window, (batch) => client.deliver(batch));
    const toClient = (batch: Bytes): void => results.send(batch);
    const isBacklogged = (): boolean => results.heldBytes > 0 && !this.#isClosed;
    const sharedCalls = sharedCallsOf(config);
    const timers = { ...RUNTIME_TIMERS, after: this.after };
    const host = { ...hostBehind(gate, route.functions), timers, isBacklogged, sharedCalls };
    this.#live = new LiveLink({ toMember, toClient, visible }, host);
    if (voters === undefined) return;
    this.#voterReads = new VoterReads(
      route.client,
      crowdAt(voters),
      this.#socket,
      this.after,
      (frames) => this.#fromMember(joinFrames(frames.map(encodeReplyFrame))),
    );
  }

  /** Connects to a member, which gets `hello` first. */
  open(hello: LinkCallFrame, stillQueued = (): void => undefined): void {
    this.#socket.send([hello]);
    void this.#socket.open({ tenant: this.#route.tenant, stillQueued });
  }

  /**
   * Takes a batch of authorized frames. The next batch must wait until this resolves. If it rejects,
   * the link must end, because a later write would overtake the retry of the one that has failed.
   */
  async send(frames: readonly LinkCallFrame[]): Promise<void> {
    const { store } = this.#route.config;
    // A live function is no call, but like a write it needs a store that exists.
    if (store?.isReady === false && frames.some(({ kind }) => kind === "subscribe"))
      await store.ensureCreated();
    if (this.#isClosed) return;
    for (const frame of this.#live?.fromClient(frames) ?? frames) {
      if (frame.kind !== "call") {
        this.#hasWatched ||= frame.kind === "watchOpen";
        if (frame.kind === "cancel") this.#pages.cancel(frame.id);
        this.#forward(frame);
        continue;
      }
      if (this.#ordered !== undefined && frame.identity?.isOrdered === true) {
        this.#ordered.add(frame, (next) => this.#routeInTurn(next));
        continue;
      }
      if (isPage(frame)) {
        this.#pages.add(frame);
        continue;
      }
      const routing = this.#routeCall(frame);
      if (routing === undefined) continue;
      // A write that waits for its store to be created must not be overtaken.
      const { request } = frame;
      const isInTurn = isLinkWrite(request) && !this.#route.runsFunction(request);
      if (isInTurn) await routing.catch(asOutage);
      else routing.catch((error: unknown) => this.#fail(frame, error));
    }
  }

  ping(): void {
    this.#socket.ping();
  }

  close(): void {
    this.#isClosed = true;
    this.#live?.close();
    this.#replicas.close();
    this.#hedged.close();
    this.#timer.close();
    this.#socket.close();
  }

  /**
   * A renewal must not wait for its socket's turn to dial, so it takes a hub, or else a call to the voter.
   * At a Node member, such a call could cost the TLS handshake that the queue of dials holds back.
   */
  callMember(call: Call): Forwarded | Promise<AttemptEnd> {
    const { frame } = call;
    if (!this.#socket.member && this.#voterReads && frame.request.method === "leaseKeepAlive")
      return callVoter(call);
    this.#forward(frame);
    return FORWARDED;
  }

  /**
   * The link promises that a watch's progress is at least as new as the reads before it, and a second
   * member may be ahead of this one. So a socket that has watched doesn't hedge.
   */
  firstMember(): Member | undefined {
    // A regional relay or a crowd means a busy store, which needs no further reads.
    const isCalm = this.#welcome?.server === "member" && this.#voterReads?.isInCrowd !== true;
    return isCalm && !this.#hasWatched && this.#hedged.hasRoom ? this.#socket.member : undefined;
  }

  /**
   * The read can't be aborted, so it stays in flight until the member replies or the link ends.
   * If a watch opens meanwhile, only this member's reply may reach the client.
   */
  readMember(_member: Member, { frame }: Call): Promise<Forwarded> {
    this.#forward(frame);
    return this.#hedged.whenReplied(frame.id, () => !this.#hasWatched);
  }

  /** In an election the member must hold the renewal, because its refusal would replace the hub's response. */
  hedgeRenewal({ frame }: Call): Promise<Forwarded> | undefined {
    if (!this.#socket.member || !this.#hedged.hasRoom) return undefined;
    this.#forward({ ...frame, requireLeader: false });
    return this.#hedged.whenReplied(frame.id);
  }

  readReplica(
    replica: Member,
    call: Call,
    milliseconds: number,
  ): ReturnType<Transport["readReplica"]> {
    // Before the welcome, nothing tells whether the replica follows the client's cluster.
    if (this.#welcome === undefined || !this.#replicas.hasRoomFor(replica)) return DECLINED;
    return this.#replicas.read(replica, call.frame.request, milliseconds);
  }

  #routeInTurn(frame: CallFrame): void {
    if (this.#isClosed) return;
    this.#routeCall(frame)?.catch((error: unknown) => this.#fail(frame, error));
  }

  /** Returns undefined if the call has taken the fast path. */
  #routeCall(frame: CallFrame): Promise<void> | undefined {
    const route = this.#route;
    const deadline = deadlineOf(frame, route);
    const clusterId = this.#welcome?.clusterId;
    const routed = routeCall({ frame, deadline, route, transport: this, clusterId });
    if (!(routed instanceof Promise)) return undefined;
    return routed.then((outcome) => this.#settle(frame, outcome));
  }

  #settle({ id }: CallFrame, outcome: AttemptEnd): void {
    if (outcome.kind === "forwarded" || !this.#hedged.supersede(id)) return;
    this.#reply({ kind: "result", id, response: outcome.response });
  }

  #fail(frame: CallFrame, error: unknown): void {
    this.#reply(errorReply(frame, this.#route.visible(error)));
  }

  #deliver(batch: Bytes): void {
    this.#client.deliver(batch);
    this.#pages.delivered(batch);
  }

  #fromSocket(batch: Bytes): void {
    if (this.#welcome === undefined) {
      const [first] = knownFrames(batch);
      if (first?.kind === "welcome") this.#welcome = first;
    }
    this.#voterReads?.heard(this.#welcome);
    this.#ordered?.memberReplied(batch);
    this.#fromMember(batch);
  }

  #fromMember(batch: Bytes): void {
    if (this.#isClosed) return;
    try {
      const current = this.#hedged.withoutSuperseded(batch);
      const forClient = current && this.#live ? this.#live.fromMember(current) : current;
      if (forClient !== undefined) this.#deliver(forClient);
    } catch (error) {
      this.#client.refuse(error);
    }
  }

  #forward(frame: LinkCallFrame): void {
    if (this.#forMember.length === 0) queueMicrotask(() => this.#flush());
    this.#forMember.push(frame);
  }

  #reply(frame: LinkReplyFrame): void {
    if (this.#forClient.length === 0) queueMicrotask(() => this.#flush());
    this.#forClient.push(frame);
    this.#ordered?.replied(frame);
  }

  #flush(): void {
    const calls = this.#forMember.splice(0);
    const replies = this.#forClient.splice(0);
    if (this.#isClosed) return;
    if (calls.length > 0) this.#toMember(calls);
    if (replies.length > 0) this.#deliver(joinFrames(replies.map(encodeReplyFrame)));
  }

  #toMember(frames: readonly LinkCallFrame[]): void {
    (this.#voterReads ?? this.#socket).send(frames);
  }
}

async function callVoter(call: Call): Promise<AttemptEnd> {
  const { response } = await sendUnary(call.route.members.current, call);
  return { kind: "responded", response };
}

/** A write's timeout ends the link here, and the client's watches resume only after `unavailable`. */
function asOutage(error: unknown): never {
  const isLate = error instanceof RpcError && error.status === "deadlineExceeded";
  throw isLate
    ? new RpcError("unavailable", "the store is being created: try again", {
        code: "storeNotReady",
      })
    : error;
}
