/**
 * The server side of a link, independent of the transport: batches of frames in, batches out. The
 * host provides a port (a WebSocket, or one POST) and the member's services.
 *
 * Guarantees: a session starts with a valid hello or is closed. Every call gets exactly one
 * response, unless the link closes first. If a client sends a linearizable read and then a progress
 * request, the read completes first and the progress is at least as new. Calls and watch streams
 * are bounded. Malformed input ends the session with `bye` and never crashes the process. Closing
 * the link cancels its calls and closes its watch streams.
 * Puts, deletes and transactions are proposed in the order of their frames. An ordered client's calls
 * also wait for its functions (`call-sequencer.ts`).
 * Events wait while the link has no credit (`link-credit.ts`), and responses never do.
 * Sockets, TLS and origin checks belong to the host.
 */
import { assert } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { RpcError, rpcError } from "../../api/errors.ts";
import { LIVE_REFUSAL } from "../../api/live-refusal.ts";
import { itemLimit, type ItemLimit } from "../../api/request-items.ts";
import {
  CLOSE_GOING_AWAY,
  CLOSE_POLICY_VIOLATION,
  CLOSE_PROTOCOL_ERROR,
} from "../../wire/close-codes.ts";
import { WireError } from "../../wire/cbor.ts";
import { urlTag } from "../../wire/cluster-identity.ts";
import {
  encodeEvents,
  encodeReplyFrame,
  encodeWatchResponse,
  joinFrames,
} from "../../wire/link-codec.ts";
import { LINK_VERSION, isKeyWrite, isLinkWrite } from "../../wire/link.ts";
import type { LinkCallFrame, LinkReplyFrame, PresentedToken } from "../../wire/link.ts";
import type { WriteIdentity } from "../../wire/command.ts";
import { batchParts } from "./batch-parts.ts";
import { CallSequencer } from "./call-sequencer.ts";
import { JoinedRevision, WORKER_MESSAGE_BYTES_MAX } from "./joined-revision.ts";
import { linkFailure, performLinkCall } from "./link-calls.ts";
import type { LinkServer, LinkWatchResponse } from "../../wire/link.ts";
import { LinkCarrier, type ResponseUse } from "./link-carrier.ts";
import { LinkCredit, type SavedCredit } from "./link-credit.ts";
import { learnerRefusal } from "../learner-rules.ts";
import { presentedInHello } from "../presented-credentials.ts";
import { responseTooLarge } from "../service/kv/read-bounds.ts";
import { responseOutgrown } from "../service/kv/write-bounds.ts";
import type {
  CallContext,
  Carrier,
  Connection,
  Credentials,
  Header,
  SavedWatchStream,
  Services,
  WatchResponse,
  WatchStream,
} from "../services.ts";

/** A link's batch is sent before the turn ends once its frames have this many bytes. */
export const LINK_BATCH_BYTES = 1024 * 1024;
/** Watch streams of one link; each holds any number of watches. */
const LINK_STREAMS_MAX = 1024;

/** A member has no live functions. Clients know that by this refusal, which older members give too. */
const NO_LIVE_FUNCTIONS: LinkWatchResponse = {
  header: { revision: 0, raftTerm: 0 },
  watchId: -1n,
  created: true,
  canceled: true,
  fragment: false,
  compactRevision: 0,
  cancelReason: LIVE_REFUSAL,
  events: [],
};

export interface LinkPort {
  /**
   * Sends one batch. Returns false on backpressure: watch streams then pause until
   * `LinkSession.drained`.
   */
  send(batch: Bytes): boolean;
  /** The largest batch that it can send, if that is more than a Worker receives. */
  readonly messageBytesMax?: number;
  /** Returns the bytes of sent batches that the host still holds. */
  unsentBytes?(): number;
  /** Reports bytes queued for the next batch. */
  queued?(bytes: number): void;
  /** True while the connection is congested: no events are queued until `LinkSession.drained`. */
  isCrowded?(): boolean;
  close(code: number, reason: string): void;
  /** Runs the callback after the input received so far has been handled. This delimits a batch. */
  defer(callback: () => void): void;
}

export interface LinkOptions {
  readonly clusterId: bigint;
  /** Undefined at a relay. */
  readonly memberId: bigint | undefined;
  /** False over POST: watch frames are refused. */
  readonly push: boolean;
  /** The client's address, if known. */
  readonly from?: string | undefined;
  /** Checks the shared secret in the hello. With authentication enabled, a user is required instead. */
  accepts(secret: string): boolean;
  /** The connection that carries its responses, if other sessions share that. */
  readonly connection?: Connection | undefined;
  /** Callers have this member's URL in a list, so its welcome tells them of its fellows. */
  readonly isListed?: boolean | undefined;
  /** The port answers `LINK_PING`. */
  readonly respondsToPings?: boolean | undefined;
  /** Reports a batch of this size that had a call with too many items, or that ended the session. */
  refused?(bytes: number): void;
}

/** An idle session as plain data, so that its host can hibernate with the socket open. */
export interface SavedLink {
  readonly token: PresentedToken;
  readonly hasWindow?: true;
  readonly credit?: SavedCredit;
  readonly streams: readonly {
    readonly number: number;
    readonly requireLeader: boolean;
    readonly isEager?: true;
    readonly watch: SavedWatchStream;
  }[];
}

export interface LinkSession {
  /** Handles one incoming batch. */
  receive(batch: Bytes): void;
  /** The port is writable again. */
  drained(): void;
  /** Sends `bye` after the queued responses, because this member is stopping. */
  leave(): void;
  /** The connection has closed; nothing more is sent. */
  closed(): void;
  /** The number of calls without a response yet. */
  readonly callsInFlight: number;
  /** False once either side has ended the session. */
  readonly open: boolean;
  /** True after a valid hello. The host closes links that never send one. */
  readonly greeted: boolean;
  /** Undefined before the hello, and while a call, a response or a lagging watcher is pending. */
  save(): SavedLink | undefined;
  /** Continues a saved session in place of a hello. False if its credentials are no longer valid. */
  restore(saved: SavedLink): boolean;
}

export function serveLink(services: Services, port: LinkPort, options: LinkOptions): LinkSession {
  return new ServedLink(services, port, options);
}

type CallFrame = LinkCallFrame & { readonly kind: "call" };

/** The response to a write without key-values is sent even if a POST's response is full. */
const PLAIN_WRITE_BYTES = 64;

/** Built once, since one batch may be refused thousands of times. */
const TOO_MANY_CALLS = linkFailure(
  new RpcError(
    "resourceExhausted",
    `at most ${LIMITS.linkCallsMax} calls may be in flight on a link`,
    {
      code: "limitExceeded",
    },
  ),
  false,
);

const CANCELLED = linkFailure(
  new RpcError("canceled", "the call was cancelled", { code: "canceled" }),
  false,
);

/** A call in flight, which is also its `CallContext`. */
class LinkCall implements CallContext {
  readonly caller: Credentials;
  readonly from: string | undefined;
  readonly timeoutMilliseconds: number | undefined;
  readonly requireLeader: boolean;
  identity: WriteIdentity | undefined;
  readonly traceparent: string | undefined;
  connection: Connection | undefined;
  carrier: LinkCarrier | undefined;
  origin: CallContext["origin"];
  readonly hasReserve = true;
  hasWindow = false;
  /** The check that delays its write, if there is one. */
  check: Promise<void> | undefined;
  /** Tells the sequencer whether the call has succeeded. */
  ended: ((hasSucceeded: boolean) => void) | undefined;
  #onCancel: (() => void)[] = [];

  constructor(
    caller: Credentials,
    from: string | undefined,
    asked: Omit<CallFrame, "kind" | "id" | "request">,
  ) {
    const { timeoutMilliseconds } = asked;
    this.caller = caller;
    this.from = from;
    this.timeoutMilliseconds = timeoutMilliseconds === 0 ? undefined : timeoutMilliseconds;
    this.requireLeader = asked.requireLeader;
    this.identity = asked.identity;
    this.traceparent = asked.traceparent;
  }

  delayedBy(check: Promise<void>): void {
    this.check = check;
  }

  onCancel(callback: () => void): void {
    this.#onCancel.push(callback);
  }

  cancel(): void {
    const callbacks = this.#onCancel;
    this.#onCancel = [];
    for (const callback of callbacks) callback();
  }
}

interface Stream {
  readonly watch: WatchStream;
  readonly call: LinkCall;
}

class ServedLink implements LinkSession {
  readonly #services: Services;
  readonly #port: LinkPort;
  readonly #options: LinkOptions;
  readonly #itemLimit: ItemLimit;
  readonly #calls = new Map<number, LinkCall>();
  readonly #streams = new Map<number, Stream>();
  /** The open streams that have asked for `eagerProgress`. */
  readonly #eagerStreams = new Set<number>();
  /** The writes that wait, in order, while an earlier one is checked. Undefined if none is checked. */
  #heldWrites: Map<LinkCall, CallFrame> | undefined;
  /** Undefined until an ordered client calls. */
  #sequencer: CallSequencer | undefined;
  /** The latest linearizable read, until it completes. Never rejects. */
  #reading: Promise<void> | undefined;
  readonly #credit = new LinkCredit();
  #outbox: Bytes[] = [];
  #outboxBytes = 0;
  /** Over POST, the results are held until the last one, and form one response. */
  readonly #postedResponse: ResponseUse | undefined;
  #flushing = false;
  #greeted = false;
  #isEdge = false;
  #hasWindow = false;
  /** The credentials from the hello, used while authentication is enabled. */
  #caller: Credentials = {};
  #token: PresentedToken = "";
  #open = true;
  /** The port has signalled backpressure. */
  #full = false;

  constructor(services: Services, port: LinkPort, options: LinkOptions) {
    this.#services = services;
    this.#port = port;
    this.#options = options;
    if (!options.push) this.#postedResponse = { bytes: 0 };
    this.#itemLimit = services.itemLimit ?? itemLimit();
  }

  get callsInFlight(): number {
    return this.#calls.size;
  }

  /** A session is the `Connection` of its calls. */
  get unsentBytes(): number {
    return this.#open ? this.#outboxBytes + (this.#port.unsentBytes?.() ?? 0) : 0;
  }

  get open(): boolean {
    return this.#open;
  }

  get greeted(): boolean {
    return this.#greeted;
  }

  receive(batch: Bytes): void {
    if (!this.#open) return;
    let hasRefused = false;
    try {
      if (batch.length > LIMITS.frameBytesMax) {
        throw new WireError(`a batch holds at most ${LIMITS.frameBytesMax} bytes`);
      }
      for (const { frames, refused } of batchParts(batch, this.#itemLimit)) {
        if (refused.length > 0 && !this.#greeted) throw new WireError("a link begins with hello");
        for (const frame of frames) if (this.#open) this.#handle(frame);
        for (const reply of refused) this.#reply(reply);
        hasRefused ||= refused.length > 0;
        if (!this.#open) break;
      }
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.#bye(
        CLOSE_PROTOCOL_ERROR,
        new RpcError("invalidArgument", error.message, { code: "invalidArgument" }),
      );
    }
    if (hasRefused || !this.#open) this.#options.refused?.(batch.length);
  }

  save(): SavedLink | undefined {
    if (!this.#greeted || this.#calls.size > 0 || this.#outbox.length > 0) return undefined;
    const streams: SavedLink["streams"][number][] = [];
    for (const [number, { watch, call }] of this.#streams) {
      const saved = watch.save?.();
      if (saved === undefined) return undefined;
      const eager = this.#eagerStreams.has(number) && ({ isEager: true } as const);
      streams.push({ number, requireLeader: call.requireLeader, watch: saved, ...eager });
    }
    const credit = this.#credit.save();
    const window = this.#hasWindow && ({ hasWindow: true } as const);
    return { token: this.#token, streams, ...window, ...(credit && { credit }) };
  }

  restore({ token, streams, credit, hasWindow }: SavedLink): boolean {
    const { auth } = this.#services;
    this.#token = token;
    this.#hasWindow = hasWindow === true;
    this.#caller = presentedInHello(token).caller;
    if (auth.isEnabled && !auth.opens(this.#caller)) return false;
    this.#greeted = true;
    if (credit !== undefined) this.#credit.restore(credit);
    for (const { number, requireLeader, watch, isEager } of streams) {
      if (isEager) this.#eagerStreams.add(number);
      this.#openStream(number, requireLeader);
      this.#streams.get(number)?.watch.restore?.(watch);
    }
    return true;
  }

  drained(): void {
    this.#full = false;
    for (const { watch } of this.#streams.values()) {
      if (this.#full) return;
      watch.resume();
    }
  }

  leave(): void {
    if (this.#open) this.#bye(CLOSE_GOING_AWAY, rpcError("stopped"));
  }

  closed(): void {
    this.#open = false;
    this.#outbox = [];
    for (const { watch, call } of this.#streams.values()) {
      watch.close();
      call.cancel();
    }
    this.#streams.clear();
    for (const call of this.#calls.values()) call.cancel();
    this.#calls.clear();
  }

  #handle(frame: LinkCallFrame): void {
    if (!this.#greeted) {
      this.#greet(frame);
      return;
    }
    if (this.#isOver()) return;
    switch (frame.kind) {
      case "hello":
        throw new WireError("a link may send only one hello");
      case "call":
        this.#call(frame);
        return;
      case "cancel":
        this.#calls.get(frame.id)?.cancel();
        return;
      case "synced":
        // Only an edge sends syncs.
        return;
      case "credit":
        this.#credit.grant(frame);
        if (!this.#full) this.drained();
        return;
      default:
        this.#handleWatch(frame);
    }
  }

  #greet(frame: LinkCallFrame): void {
    if (frame.kind !== "hello") throw new WireError("a link begins with hello");
    if (frame.version !== LINK_VERSION) {
      const text = `link version ${frame.version} is not spoken here: use version ${LINK_VERSION}`;
      this.#bye(
        CLOSE_POLICY_VIOLATION,
        new RpcError("failedPrecondition", text, { code: "unsupported" }),
      );
      return;
    }
    const { secret, caller } = presentedInHello(frame.token);
    this.#caller = caller;
    this.#token = frame.token;
    this.#isEdge = frame.role === "edge";
    this.#hasWindow = frame.hasWindow === true;
    if (this.#isOver()) return;
    if (!this.#services.auth.isEnabled && !this.#options.accepts(secret)) {
      this.#bye(CLOSE_POLICY_VIOLATION, rpcError("invalidAuthToken"));
      return;
    }
    this.#greeted = true;
    const { clusterId, memberId } = this.#options;
    const { appliedIndex } = this.#services;
    const offers = this.#options.respondsToPings === true && ({ respondsToPings: true } as const);
    const version = LINK_VERSION;
    const server: LinkServer =
      memberId === undefined ? { server: "intermediary" } : { server: "member", memberId };
    const isKept = frame.asksForOrder === true && this.#services.order?.isKept === true;
    const welcome = { kind: "welcome", version, clusterId, ...server, appliedIndex } as const;
    const urls = this.#options.isListed ? this.#services.cluster.clientUrls?.() : undefined;
    const fellows = urls && { memberTags: urls.map((each) => each.map(urlTag)) };
    this.#reply({ ...welcome, ...offers, ...fellows, ...(isKept && { keepsOrder: true }) });
  }

  /** Closes the link if its token is no longer valid, so that the client authenticates again. */
  #isOver(): boolean {
    const { auth } = this.#services;
    if (!auth.isEnabled || auth.opens(this.#caller)) return false;
    this.#bye(CLOSE_POLICY_VIOLATION, rpcError("invalidAuthToken"));
    return true;
  }

  #call(frame: CallFrame): void {
    const { id } = frame;
    if (this.#calls.has(id)) throw new WireError(`call ${id} is already in flight`);
    if (this.#calls.size >= LIMITS.linkCallsMax) {
      this.#reply({ kind: "error", id, failure: TOO_MANY_CALLS });
      return;
    }
    const call = new LinkCall(this.#caller, this.#options.from, frame);
    call.connection = this.#options.connection ?? this;
    call.hasWindow = this.#hasWindow;
    this.#calls.set(id, call);
    if (frame.identity?.isOrdered === true) this.#sequence(frame, call);
    else this.#start(frame, call);
  }

  #sequence(frame: CallFrame, call: LinkCall): void {
    const { id } = frame;
    const { order, relay } = this.#services;
    this.#sequencer ??= new CallSequencer({
      isReadOnly: (name) => order?.isReadOnlyFunction(name) === true,
      runsFunctions: relay === undefined,
    });
    call.onCancel(() => {
      if (call.ended !== undefined || !this.#settle(id, call)) return;
      this.#reply({ kind: "error", id, failure: CANCELLED });
    });
    this.#sequencer.add(
      frame,
      ({ identity }) =>
        new Promise((ended) => {
          if (this.#calls.get(id) !== call) return ended(false);
          call.identity = identity;
          call.ended = ended;
          this.#start(frame, call);
        }),
    );
  }

  #start(frame: CallFrame, call: LinkCall): void {
    const { id, request } = frame;
    if (this.#heldWrites === undefined || !isKeyWrite(request)) return this.#perform(frame, call);
    const held = this.#heldWrites.set(call, frame);
    call.onCancel(() => {
      if (!held.delete(call) || !this.#settle(id, call)) return;
      this.#reply({ kind: "error", id, failure: CANCELLED });
    });
  }

  /** Holds back later writes until the one under `check` is proposed, and then starts them in order. */
  async #holdWrites(check: Promise<void>): Promise<void> {
    const held = new Map<LinkCall, CallFrame>();
    this.#heldWrites = held;
    await Promise.allSettled([check]);
    for (const [call, frame] of held) {
      held.delete(call);
      this.#perform(frame, call);
      if (call.check !== undefined) await Promise.allSettled([call.check]);
    }
    this.#heldWrites = undefined;
  }

  #perform({ id, request }: CallFrame, call: LinkCall): void {
    const carrier = new LinkCarrier(this.#postedResponse);
    call.carrier = carrier;
    call.origin = request.origin;
    const write = isLinkWrite(request);
    const failed = (error: unknown): void => {
      if (!this.#settle(id, call)) return;
      carrier.reserve(0);
      this.#reply({ kind: "error", id, failure: linkFailure(error, write) });
    };
    let pending: ReturnType<typeof performLinkCall>;
    try {
      pending = performLinkCall(this.#services, request, call);
    } catch (error) {
      failed(error);
      return;
    }
    if (call.check !== undefined && this.#heldWrites === undefined)
      void this.#holdWrites(call.check);
    const answered = pending
      .then((response) => {
        call.ended?.(true);
        if (this.#settle(id, call)) this.#respond({ kind: "result", id, response }, carrier, write);
      })
      .catch(failed);
    if (request.method === "range" && !request.serializable) this.#reads(answered);
  }

  #reads(answered: Promise<void>): void {
    this.#reading = answered;
    void answered.then(() => {
      if (this.#reading === answered) this.#reading = undefined;
    });
  }

  /** Removes a pending call. Returns false if it is no longer pending. */
  #settle(id: number, call: LinkCall): boolean {
    // A call that has succeeded has said so before.
    call.ended?.(false);
    return this.#calls.get(id) === call && this.#calls.delete(id);
  }

  #respond(frame: LinkReplyFrame & { kind: "result" }, carrier: Carrier, write: boolean): void {
    const bytes = encodeReplyFrame(frame);
    if (carrier.reserve(bytes.length) || (write && bytes.length <= PLAIN_WRITE_BYTES)) {
      return this.#queue(bytes);
    }
    carrier.reserve(0);
    const error = write
      ? responseOutgrown(frame.response.header.revision)
      : responseTooLarge(carrier.limitText);
    this.#reply({ kind: "error", id: frame.id, failure: linkFailure(error, write) });
  }

  #handleWatch(frame: Extract<LinkCallFrame, { stream: number }>): void {
    if (!this.#options.push) {
      throw new WireError("watching needs push: open the link as a WebSocket");
    }
    if (frame.kind === "watchOpen") {
      this.#openStream(frame.stream, frame.requireLeader, frame.traceparent);
      return;
    }
    // The stream may have ended while this frame was in flight.
    const stream = this.#streams.get(frame.stream);
    if (stream === undefined) return;
    switch (frame.kind) {
      case "watchCreate":
        if (frame.create.eagerProgress) this.#eagerStreams.add(frame.stream);
        stream.watch.create(frame.create);
        return;
      case "subscribe":
        this.#reply({ kind: "watchResponse", stream: frame.stream, response: NO_LIVE_FUNCTIONS });
        return;
      case "watchCancel":
        stream.watch.cancel(frame.watchId);
        return;
      case "watchProgress":
        this.#progress(frame.stream);
        return;
      case "watchClose":
        this.#streams.delete(frame.stream);
        this.#eagerStreams.delete(frame.stream);
        stream.watch.close();
        stream.call.cancel();
    }
  }

  /**
   * Waits for the pending read, so that one round trip gives the cluster's revision and confirms
   * that all events up to it were sent.
   */
  #progress(stream: number): void {
    const tell = (): void => this.#streams.get(stream)?.watch.progress();
    if (this.#reading === undefined) tell();
    else void this.#reading.then(tell);
  }

  #openStream(number: number, requireLeader: boolean, traceparent?: string): void {
    if (this.#streams.has(number)) throw new WireError(`watch stream ${number} is open already`);
    const refused = (error: unknown): void => {
      this.#reply({ kind: "watchEnd", stream: number, failure: linkFailure(error, false) });
    };
    if (this.#streams.size >= LINK_STREAMS_MAX) {
      const text = `at most ${LINK_STREAMS_MAX} watch streams may be open on a link`;
      return refused(new RpcError("resourceExhausted", text, { code: "limitExceeded" }));
    }
    const refusal = learnerRefusal(this.#services, false);
    if (refusal !== undefined) return refused(refusal);
    const asked = { timeoutMilliseconds: 0, requireLeader, traceparent };
    const call = new LinkCall(this.#caller, this.#options.from, asked);
    call.connection = this;
    let over = false;
    let watch: WatchStream;
    try {
      watch = this.#services.watch.open(
        {
          send: (response) => {
            // A token may turn out invalid only now. Closing the link makes the client authenticate
            // again.
            if (response.canceled && this.#open && this.#isOver()) return false;
            this.#queue(watchFrame(number, response));
            return !this.#full;
          },
          isCrowded: () => this.#roomBytes() <= 0 || this.#port.isCrowded?.() === true,
          roomBytes: () => this.#roomBytes(),
          // Unless a watch is resumable, its client resumes after the last revision it received.
          joinRevision: () => this.#joinRevision(number),
          end: (error) => {
            over = true;
            this.#streams.delete(number);
            this.#eagerStreams.delete(number);
            refused(error);
          },
        },
        call,
      );
    } catch (error) {
      return refused(error);
    }
    if (!over) this.#streams.set(number, { watch, call });
  }

  #roomBytes(): number {
    return this.#credit.bytesLeft - this.#outboxBytes;
  }

  #joinRevision(stream: number): JoinedRevision {
    const send = (batch: Bytes): boolean => {
      this.#flush();
      if (!this.#open) return false;
      this.#port.queued?.(batch.length);
      this.#send(batch);
      return !this.#full;
    };
    const own = this.#isEdge ? undefined : this.#port.messageBytesMax;
    return new JoinedRevision({ stream, bytesMax: own ?? WORKER_MESSAGE_BYTES_MAX, send });
  }

  #reply(frame: LinkReplyFrame): void {
    this.#queue(encodeReplyFrame(frame));
  }

  #queue(bytes: Bytes): void {
    if (!this.#open) return;
    this.#outbox.push(bytes);
    this.#outboxBytes += bytes.length;
    this.#port.queued?.(bytes.length);
    if (this.#outboxBytes >= LINK_BATCH_BYTES) {
      this.#flush();
    } else if (!this.#flushing) {
      this.#flushing = true;
      this.#port.defer(() => {
        for (const number of this.#eagerStreams)
          this.#streams.get(number)?.watch.notifyProgress?.();
        this.#flushing = false;
        this.#flush();
      });
    }
  }

  #flush(): void {
    if (!this.#open || this.#outbox.length === 0) return;
    const batch = joinFrames(this.#outbox);
    this.#outbox = [];
    this.#outboxBytes = 0;
    this.#send(batch);
  }

  #send(batch: Bytes): void {
    this.#credit.sent(batch.length);
    if (!this.#port.send(batch)) this.#full = true;
  }

  #bye(code: number, error: RpcError): void {
    assert(this.#open, "a link closes once");
    const bye = encodeReplyFrame({ kind: "bye", failure: linkFailure(error, true) });
    const batch = joinFrames([...this.#outbox, bye]);
    this.closed();
    this.#port.send(batch);
    // A close reason is limited to 123 bytes of UTF-8.
    this.#port.close(code, error.message.slice(0, 40));
  }
}

/**
 * An encoded frame, cached with its events. Clients that watch the same key tend to use the same
 * stream and watch ids.
 */
interface SharedFrame {
  readonly header: Header;
  readonly stream: number;
  readonly watchId: bigint;
  readonly events: Bytes;
  readonly frame: Bytes;
}

const SHARED_SLOT = "link";

function watchFrame(stream: number, response: WatchResponse): Bytes {
  const { header, watchId, encoded } = response;
  const known = encoded.get(SHARED_SLOT) as SharedFrame | undefined;
  const isSame = known?.stream === stream && known.watchId === watchId && known.header === header;
  if (isSame) return known.frame;
  const events = known?.events ?? encodeEvents(response.events);
  const frame = encodeWatchResponse(stream, response, events);
  encoded.set(SHARED_SLOT, { header, stream, watchId, events, frame });
  return frame;
}
