/**
 * The `PeerTransport` of a member in a Durable Object beside Node members. They dial it, and it
 * sends everything, snapshots included, over those connections. So their peer ports may be private,
 * and a member that doesn't dial can't be reached.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { NOT_STARTED } from "../../../shared/peer/host.ts";
import type { PeerInbox, PeerTransport } from "../../../shared/peer/host.ts";
import { InboundLink } from "../../../shared/peer/member-links/inbound-link.ts";
import { CLOSE } from "../../../shared/peer/member-links/frame-link.ts";
import { REMOVED } from "../../../shared/peer/member-links/hello-check.ts";
import { SnapshotReceiver } from "../../../shared/peer/member-links/snapshot-receiver.ts";
import type { Message, NodeId, SnapshotMark } from "../../../shared/raft/types.ts";
import type { PeerCall, PeerReply } from "../../../shared/wire/peer-call.ts";
import type { PeerHello } from "../../../shared/wire/peer-codec.ts";
import type { MemberSocket } from "./member-socket.ts";

export interface MemberTransportOptions {
  /** A monotonic clock, in milliseconds. */
  now(): number;
  readonly schedule: Schedule;
}

/** A bidirectional link for Raft messages. */
interface MessageLink {
  readonly link: MemberSocket;
  readonly version: number;
  readonly inbound: InboundLink<MemberSocket>;
}

export class MemberTransport implements PeerTransport {
  inbox: PeerInbox = NOT_STARTED;
  readonly #options: MemberTransportOptions;
  readonly #messageLinks = new Map<NodeId, MessageLink>();
  /** The links on which other members send snapshots. */
  readonly #snapshotLinks = new Map<NodeId, MemberSocket>();
  #cancelIdleCheck = (): void => {};
  #closed = false;

  constructor(options: MemberTransportOptions) {
    this.#options = options;
    this.#closeIdleLinks();
  }

  /** The number of connected members. */
  get linkCount(): number {
    return this.#messageLinks.size;
  }

  /**
   * Takes over a link whose hello was accepted. A link that has closed since is ignored: no close
   * event would follow.
   */
  attach(link: MemberSocket, { purpose, version }: Pick<PeerHello, "purpose" | "version">): void {
    if (!link.isOpen) return;
    if (this.#closed) return link.close(CLOSE.done, "the member stops");
    if (purpose === "messages") this.#takeMessages(link, version);
    else this.#takeSnapshot(link);
  }

  /** The other members do the dialling, so this only disconnects those that were removed. */
  setPeers(): void {
    const links = [...this.#messageLinks.values()].map(({ link }) => link);
    for (const link of [...links, ...this.#snapshotLinks.values()]) {
      if (this.inbox.isRemoved(link.from)) link.close(CLOSE.removed, REMOVED);
    }
  }

  send(to: NodeId, messages: readonly Message[]): void {
    const entry = this.#messageLinks.get(to);
    if (entry === undefined || entry.link.bufferedBytes > LIMITS.peerSendBufferBytesMax) {
      return this.inbox.unreachable(to, messages);
    }
    entry.inbound.send(messages);
  }

  call(to: NodeId, call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply> {
    const entry = this.#messageLinks.get(to);
    if (entry === undefined) return Promise.reject(new Error(`member ${to} is not connected`));
    return entry.inbound.call(call, timeoutMilliseconds);
  }

  async sendSnapshot(to: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void> {
    const entry = this.#messageLinks.get(to);
    if (entry === undefined) throw new Error(`member ${to} is not connected`);
    await entry.inbound.sendSnapshot(mark, chunks);
  }

  idleMilliseconds(id: NodeId): number | undefined {
    const entry = this.#messageLinks.get(id);
    if (entry === undefined) return undefined;
    return Math.max(0, this.#options.now() - entry.link.lastReceived);
  }

  versionOf(id: NodeId): number | undefined {
    return this.#messageLinks.get(id)?.version;
  }

  close(reason: string): void {
    this.#closed = true;
    this.#cancelIdleCheck();
    for (const { link } of this.#messageLinks.values()) link.close(CLOSE.done, reason);
    for (const link of this.#snapshotLinks.values()) link.close(CLOSE.done, reason);
    this.inbox = NOT_STARTED;
  }

  /** Closes links that have been silent for too long. The dialling side pings every second. */
  #closeIdleLinks(): void {
    const oldest = this.#options.now() - LIMITS.peerIdleMillisecondsMax;
    const links = [...this.#messageLinks.values()].map(({ link }) => link);
    for (const link of [...links, ...this.#snapshotLinks.values()]) {
      if (link.lastReceived < oldest) link.close(CLOSE.done, "nothing was received");
    }
    const check = (): void => this.#closeIdleLinks();
    this.#cancelIdleCheck = this.#options.schedule(LIMITS.peerPingMilliseconds, check);
  }

  #takeMessages(link: MemberSocket, version: number): void {
    const { from } = link;
    this.#messageLinks.get(from)?.link.close(CLOSE.replaced, "replaced by a newer connection");
    const { schedule } = this.#options;
    const inbound = new InboundLink(link, { from, inbox: () => this.inbox, schedule });
    const entry: MessageLink = { link, version, inbound };
    this.#messageLinks.set(from, entry);
    link.onFrame = (frame) => {
      if (!inbound.receive(frame))
        link.close(CLOSE.protocol, `unexpected ${frame.kind} frame, or too many`);
    };
    link.onClose = (reason) => {
      if (this.#messageLinks.get(from) === entry) this.#messageLinks.delete(from);
      inbound.closed(reason);
    };
  }

  #takeSnapshot(link: MemberSocket): void {
    const { from } = link;
    this.#snapshotLinks.get(from)?.close(CLOSE.replaced, "replaced by a newer connection");
    this.#snapshotLinks.set(from, link);
    const receiver = new SnapshotReceiver(link, (mark, chunks) =>
      this.inbox.snapshot(from, mark, chunks),
    );
    link.onFrame = (frame) => {
      if (!receiver.receive(frame)) link.close(CLOSE.protocol, `unexpected ${frame.kind} frame`);
    };
    link.onClose = (reason) => {
      if (this.#snapshotLinks.get(from) === link) this.#snapshotLinks.delete(from);
      receiver.closed(reason);
    };
  }
}
