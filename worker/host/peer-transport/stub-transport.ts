/**
 * The transport between voters in Durable Objects, over their stubs. Each call arrives at most once.
 * A batch of Raft messages is one call, and its result carries the receiver's immediate responses,
 * because every call is billed. A snapshot is one call a chunk, so the receiver sets the pace.
 * Messages that have to wait for a call (`voter-calls.ts`) share one, and so do renewals.
 *
 * A response to what arrived as a call's argument needs no fence row (`fence.ts`). A response to what
 * arrived as a call's result does, because a superseded instance still gets its results.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { bytesOf } from "../../../shared/raft/memory-log.ts";
import type { Message, NodeId, SnapshotMark } from "../../../shared/raft/types.ts";
import type { PeerCall, PeerReply } from "../../../shared/wire/peer-call.ts";
import { decodePeerFrame, encodePeerFrame } from "../../../shared/wire/peer-codec.ts";
import type { PeerFrame } from "../../../shared/wire/peer-codec.ts";
import { messageBatches } from "../../../shared/wire/raft-codec.ts";
import { PEER_VERSION, SINCE, tooOldReason } from "../../../shared/wire/versions.ts";
import { NOT_STARTED } from "../../../shared/peer/host.ts";
import type { PeerAddress, PeerInbox, PeerTransport } from "../../../shared/peer/host.ts";
import { AppendBatcher } from "./append-batcher.ts";
import type { CallDepth } from "./call-depth.ts";
import type { Fence } from "../../sql/fence.ts";
import type { ObjectTimers } from "../object-timers.ts";
import { PushedChunks } from "./pushed-chunks.ts";
import { SharedRenewals, type PendingCall } from "./shared-renewals.ts";
import { VoterCalls } from "./voter-calls.ts";

/** The receiver's version, and frames of Raft messages for the caller. */
export type Delivery = readonly [version: number, ...frames: Bytes[]];

/**
 * The methods that a voter's object offers to the others. `from` is the caller's member id in
 * decimal, and `depth` the call's (`call-depth.ts`).
 */
export interface PeerStub {
  /** Receives a frame of Raft messages. It refuses a caller whose version is too old, or absent. */
  deliver(from: string, frame: Bytes, version?: number, depth?: number): Promise<Delivery | void>;
  /** Receives a call's frame, and returns the reply's. */
  ask(from: string, frame: Bytes, depth?: number): Promise<Bytes>;
  /**
   * Receives one frame of a snapshot. It resolves once the frame is consumed or, for the last,
   * installed.
   */
  stream(from: string, frame: Bytes, depth?: number): Promise<void>;
}

export interface StubTransportOptions {
  readonly memberId: bigint;
  readonly fence: Fence;
  /** Absent if the object has no alarm: its calls are then never held. */
  readonly depth?: CallDepth | undefined;
  /** Returns a new stub for a member. A stub that has failed once is unusable. */
  stubOf(id: NodeId): PeerStub | undefined;
  readonly timers: ObjectTimers;
}

/** How a message arrived. `writes` is the fence's count at that moment. */
type Arrival = { readonly kind: "call" } | { readonly kind: "result"; readonly writes: number };

/** A snapshot that is being received. */
interface Intake {
  readonly chunks: PushedChunks;
  /** Cancels the timeout for a silent sender. */
  cancelLook: () => void;
}

export class StubTransport implements PeerTransport {
  inbox: PeerInbox = NOT_STARTED;
  readonly #options: StubTransportOptions;
  readonly #timers: ObjectTimers;
  readonly #calls = new Map<NodeId, VoterCalls<PeerStub>>();
  /** The messages for each member that wait for a call. */
  readonly #waiting = new Map<NodeId, Message[]>();
  readonly #renewals = new Map<NodeId, SharedRenewals>();
  /** Bytes of entries that wait or are in flight to each member. */
  readonly #unsent = new Map<NodeId, number>();
  readonly #intakes = new Map<NodeId, Intake>();
  readonly #versions = new Map<NodeId, number>();
  /** How each member's last message arrived. What covers that one covers the earlier ones too. */
  readonly #arrivals = new Map<NodeId, Arrival>();
  /** Resolves a member's `deliver` call that waits for a response. */
  readonly #responders = new Map<NodeId, (frames: readonly Bytes[]) => void>();
  /**
   * Members whose last `deliver` failed. They get no responses in the result of their own calls: a
   * leader that can call out but can't be called would otherwise keep its quorum, and serve nobody.
   */
  readonly #failing = new Set<NodeId>();
  readonly #batcher = new AppendBatcher({
    now: () => this.#timers.now(),
    after: (milliseconds, run) => this.#timers.after(milliseconds, run),
    send: (to, messages) => this.#send(to, messages),
  });
  #closed = false;

  constructor(options: StubTransportOptions) {
    this.#options = options;
    this.#timers = options.timers;
    if (options.depth === undefined) return;
    options.depth.onRelease = () => {
      for (const calls of this.#calls.values()) calls.drain();
    };
  }

  setPeers(peers: readonly PeerAddress[]): void {
    this.#batcher.hasTwoPeers = peers.length === 2;
  }

  send(to: NodeId, messages: readonly Message[]): void {
    this.#batcher.send(to, messages);
  }

  #send(to: NodeId, messages: readonly Message[]): void {
    if ((this.#unsent.get(to) ?? 0) > LIMITS.peerSendBufferBytesMax) {
      this.#callsTo(to).drain();
      return this.inbox.unreachable(to, messages);
    }
    this.#passFence(to, messages);
    const respond = this.#failing.has(to) ? undefined : this.#responders.get(to);
    // Entries go by calls of their own, which keep their order and count towards the send buffer.
    if (respond !== undefined && !messages.some(hasEntries)) {
      return respond([...messageBatches(messages)].map(frameOf));
    }
    this.#count(to, entryBytesOf(messages));
    const waiting = this.#waiting.get(to);
    if (waiting === undefined) return this.#queueDelivery(to, [...messages]);
    for (const message of messages) waiting.push(message);
    this.#callsTo(to).drain();
  }

  /** Queues a call for the first frame of `waiting`, which grows until the call starts. */
  #queueDelivery(to: NodeId, waiting: Message[]): void {
    this.#waiting.set(to, waiting);
    this.#callsTo(to).add("messages", {
      start: (stub, depth) => {
        const [batch = []] = messageBatches(waiting);
        const rest = waiting.slice(batch.length);
        const delivery = this.#deliver(to, batch, (frame) =>
          stub.deliver(this.#self, frame, PEER_VERSION, depth),
        );
        if (rest.length === 0) this.#waiting.delete(to);
        else this.#queueDelivery(to, rest);
        return delivery;
      },
      refused: () => {
        this.#waiting.delete(to);
        this.#count(to, -entryBytesOf(waiting));
        this.#batcher.failed(to);
        this.inbox.unreachable(to, waiting);
      },
    });
  }

  async #deliver(
    to: NodeId,
    messages: readonly Message[],
    call: (frame: Bytes) => Promise<Delivery | void>,
  ): Promise<void> {
    try {
      const delivery = await call(frameOf(messages));
      const admitted = this.#timers.admit(() => {
        this.#failing.delete(to);
        if (delivery) this.#delivered(to, delivery);
      });
      if (admitted !== undefined) await admitted;
    } catch (error) {
      this.#failing.add(to);
      this.#batcher.failed(to);
      this.#noteFailure(to, error);
      this.inbox.unreachable(to, []);
      throw error;
    } finally {
      this.#count(to, -entryBytesOf(messages));
    }
  }

  /**
   * A superseded instance must not count towards a quorum. What a leader or proposer merely asks of
   * the others is as harmless as a delayed message, and needs no write.
   *
   * A forwarded read also vouches for its sender's term, but only for that read, as a leader counts
   * itself for its own. In both cases the client's call, or its socket's fence, is the proof.
   */
  #passFence(to: NodeId, messages: readonly Message[]): void {
    if (messages.every(({ type }) => UNFENCED.has(type))) return;
    const arrival = this.#arrivals.get(to);
    if (arrival?.kind !== "call") this.#options.fence.pass(arrival?.writes);
  }

  #delivered(from: NodeId, [version, ...frames]: Delivery): void {
    this.#versions.set(from, version);
    // The refusal of a removed member's response must not read as this member's own removal.
    if (this.inbox.isRemoved(from)) return;
    const arrival: Arrival = { kind: "result", writes: this.#options.fence.writes };
    for (const frame of frames) this.#takeMessages(from, frame, arrival);
  }

  #takeMessages(from: NodeId, bytes: Bytes, arrival: Arrival): readonly Message[] {
    const frame = this.#received(from, bytes);
    if (frame.kind !== "messages") throw new Error(`a ${frame.kind} frame for messages`);
    this.#arrivals.set(from, arrival);
    this.#batcher.received(from, frame.messages);
    this.inbox.messages(from, frame.messages);
    return frame.messages;
  }

  /** Resolves with what is sent to the member in the consensus turn that ends this event. */
  #response(to: NodeId): Promise<readonly Bytes[]> {
    this.#responders.get(to)?.([]);
    return new Promise((resolve) => {
      const respond = (frames: readonly Bytes[]): void => {
        if (this.#responders.get(to) === respond) this.#responders.delete(to);
        resolve(frames);
      };
      this.#responders.set(to, respond);
      queueMicrotask(() => respond([]));
    });
  }

  /** A request counts towards no quorum and states only what is durable, so it needs no fence. */
  call(to: NodeId, call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply> {
    const pending =
      call.kind === "leaseRenew" ? this.#renewalsTo(to).add(call.ids) : this.#ask(to, () => call);
    return this.#within(timeoutMilliseconds, pending);
  }

  #ask(to: NodeId, build: () => PeerCall): PendingCall<PeerReply> {
    const pending = this.#queueCall(to, (stub, depth) =>
      stub.ask(this.#self, encodePeerFrame({ kind: "call", id: 1, call: build() }), depth),
    );
    const reply = pending.reply.then((bytes) => {
      const frame = decodePeerFrame(bytes, this.#ends(to), FRAME_BYTES_MAX);
      if (frame.kind !== "reply") throw new Error(`a ${frame.kind} frame for a reply`);
      return frame.reply;
    });
    return { ...pending, reply };
  }

  async sendSnapshot(to: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void> {
    const pass = (frame: PeerFrame): Promise<void> => {
      // A superseded sender would mix its chunks into its successor's snapshot.
      this.#options.fence.pass();
      const bytes = encodePeerFrame(frame);
      const pending = this.#queueCall(to, (stub, depth) => stub.stream(this.#self, bytes, depth));
      return this.#within(CHUNK_MILLISECONDS, pending);
    };
    await pass({ kind: "snapshot", mark });
    for await (const bytes of chunks) await pass({ kind: "chunk", bytes });
    await pass({ kind: "end" });
  }

  idleMilliseconds(id: NodeId): number | undefined {
    const last = this.#calls.get(id)?.heardAt;
    return last === undefined ? undefined : Math.max(0, this.#timers.now() - last);
  }

  versionOf(id: NodeId): number | undefined {
    return this.#versions.get(id);
  }

  /** The receiving side of `PeerStub`. */
  readonly receiver: PeerStub = {
    deliver: async (from, bytes, version = SINCE.core, depth) => {
      this.#options.depth?.calledByVoter(depth);
      const tooOld = tooOldReason(version);
      if (tooOld !== undefined) throw new Error(tooOld);
      const messages = this.#takeMessages(from, bytes, { kind: "call" });
      this.#versions.set(from, version);
      return [PEER_VERSION, ...(messages.some(expectsResponse) ? await this.#response(from) : [])];
    },
    ask: async (from, bytes, depth) => {
      this.#options.depth?.calledByVoter(depth);
      const frame = this.#received(from, bytes);
      if (frame.kind !== "call") throw new Error(`a ${frame.kind} frame for a call`);
      const reply = await this.inbox.call(from, frame.call);
      return encodePeerFrame({ kind: "reply", id: frame.id, reply });
    },
    stream: async (from, bytes, depth) => {
      this.#options.depth?.calledByVoter(depth);
      const frame = this.#received(from, bytes);
      if (frame.kind === "snapshot") {
        this.#cut(from, "replaced by a newer snapshot");
        const chunks = new PushedChunks((given) => this.inbox.snapshot(from, frame.mark, given));
        this.#intakes.set(from, { chunks, cancelLook: this.#cutLater(from) });
        return;
      }
      const intake = this.#intakes.get(from);
      if (intake === undefined) throw new Error("no snapshot was begun");
      intake.cancelLook();
      if (frame.kind === "chunk") await intake.chunks.take(frame.bytes);
      else if (frame.kind === "end") {
        this.#intakes.delete(from);
        await intake.chunks.finish();
      } else throw new Error(`a ${frame.kind} frame within a snapshot`);
      if (this.#intakes.get(from) === intake) intake.cancelLook = this.#cutLater(from);
    },
  };

  close(): void {
    this.#closed = true;
    this.inbox = NOT_STARTED;
    this.#batcher.close();
    for (const from of this.#intakes.keys()) this.#cut(from, "the member is stopping");
  }

  /** Aborts the transfer after a silence: a dead sender would otherwise block every other snapshot. */
  #cutLater(from: NodeId): () => void {
    const cut = (): void => this.#cut(from, "nothing more of the snapshot came");
    return this.#timers.after(SILENCE_MILLISECONDS, cut);
  }

  #cut(from: NodeId, reason: string): void {
    const intake = this.#intakes.get(from);
    this.#intakes.delete(from);
    intake?.cancelLook();
    intake?.chunks.cut(reason);
  }

  /** Queues a call outside Raft. */
  #queueCall<Reply>(
    to: NodeId,
    call: (stub: PeerStub, depth: number | undefined) => Promise<Reply>,
  ): PendingCall<Reply> {
    const { promise, resolve, reject } = Promise.withResolvers<Reply>();
    const start = async (stub: PeerStub, depth: number | undefined): Promise<void> => {
      try {
        const reply = await call(stub, depth);
        resolve(this.#timers.admit(() => reply));
      } catch (error) {
        this.#noteFailure(to, error);
        reject(error);
        throw error;
      }
    };
    return { reply: promise, withdraw: this.#callsTo(to).add("other", { start, refused: reject }) };
  }

  /** The timeout includes the call's wait in the queue. */
  #within<Reply>(milliseconds: number, pending: PendingCall<Reply>): Promise<Reply> {
    const { promise, resolve, reject } = Promise.withResolvers<Reply>();
    const cancelTimeout = this.#timers.after(milliseconds, () => {
      pending.withdraw();
      reject(new Error("the member did not respond in time"));
    });
    pending.reply.then(resolve, reject);
    return promise.finally(cancelTimeout);
  }

  get #self(): string {
    return this.#options.memberId.toString();
  }

  #ends(from: NodeId) {
    return { from, to: this.#self };
  }

  #received(from: NodeId, bytes: Bytes) {
    if (this.#closed) throw new Error("the member is stopping");
    if (this.inbox.isRemoved(from)) throw new Error(REMOVED);
    const frame = decodePeerFrame(bytes, this.#ends(from), FRAME_BYTES_MAX);
    if (frame.kind === "malformed") throw new Error(frame.reason);
    this.#callsTo(from).heardAt = this.#timers.now();
    return frame;
  }

  #callsTo(to: NodeId): VoterCalls<PeerStub> {
    let calls = this.#calls.get(to);
    if (calls === undefined) {
      calls = new VoterCalls({
        depth: this.#options.depth,
        newStub: () => (this.#closed ? undefined : this.#options.stubOf(to)),
        now: () => this.#timers.now(),
      });
      this.#calls.set(to, calls);
    }
    return calls;
  }

  #renewalsTo(to: NodeId): SharedRenewals {
    let renewals = this.#renewals.get(to);
    if (renewals === undefined) {
      renewals = new SharedRenewals({
        add: (build) => this.#ask(to, build),
        drain: () => this.#callsTo(to).drain(),
      });
      this.#renewals.set(to, renewals);
    }
    return renewals;
  }

  #count(to: NodeId, bytes: number): void {
    this.#unsent.set(to, (this.#unsent.get(to) ?? 0) + bytes);
  }

  #noteFailure(to: NodeId, error: unknown): void {
    // This is how a voter learns that it was replaced while it was down.
    if (messageOf(error).endsWith(REMOVED)) this.inbox.removed(to);
  }
}

/** The refusal of a removed caller. Only the text of an error crosses a stub. */
const REMOVED = "the member was removed from the cluster";

const UNFENCED: ReadonlySet<Message["type"]> = new Set([
  "append",
  "heartbeat",
  "propose",
  "readIndex",
  "preVote",
  "preVoteReply",
]);

function hasEntries(message: Message): boolean {
  return "entries" in message && message.entries.length > 0;
}

function frameOf(messages: readonly Message[]): Bytes {
  return encodePeerFrame({ kind: "messages", messages });
}

function entryBytesOf(messages: readonly Message[]): number {
  return messages.reduce((sum, each) => sum + ("entries" in each ? bytesOf(each.entries) : 0), 0);
}

/** Whether the receiver usually responds to the message in its next turn. */
function expectsResponse(message: Message): boolean {
  if (message.type === "append") return hasEntries(message);
  return message.type !== "propose" && !message.type.endsWith("Reply");
}

const FRAME_BYTES_MAX = LIMITS.durableFrameBytesMax;

/** A snapshot is aborted if the receiver doesn't consume a chunk within this time. */
const CHUNK_MILLISECONDS = 30_000;
/** A snapshot is aborted if its sender is silent for this long after a chunk was consumed. */
const SILENCE_MILLISECONDS = 10_000;
