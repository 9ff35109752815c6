/**
 * The network between the members of an in-memory cluster. Messages are passed by reference, in
 * order, in a later event-loop iteration. Each direction can be partitioned.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Message, NodeId, SnapshotMark } from "../../raft/types.ts";
import type { PeerCall, PeerReply } from "../../wire/peer-call.ts";
import { PEER_VERSION } from "../../wire/versions.ts";
import { NOT_STARTED } from "../../peer/host.ts";
import type { PeerInbox, PeerTransport } from "../../peer/host.ts";

export class MemoryNetwork {
  readonly #defer: (callback: () => void) => void;
  readonly #transports = new Map<NodeId, MemoryTransport>();
  /** The partitioned directions, as "from>to". */
  readonly #cuts = new Set<string>();

  constructor(defer: (callback: () => void) => void) {
    this.#defer = defer;
  }

  /** Creates a member's transport, replacing any earlier one. */
  attach(id: NodeId): PeerTransport {
    const transport = new MemoryTransport(this, id);
    this.#transports.set(id, transport);
    return transport;
  }

  /** Removes a stopped member, and fails the requests in flight to it. */
  detach(id: NodeId): void {
    this.#transports.get(id)?.end();
    this.#transports.delete(id);
  }

  cut(from: NodeId, to: NodeId): void {
    this.#cuts.add(`${from}>${to}`);
  }

  /** Partitions a member from all others, in both directions. */
  isolate(id: NodeId, others: Iterable<NodeId> = this.#transports.keys()): void {
    for (const other of others) {
      if (other === id) continue;
      this.cut(id, other);
      this.cut(other, id);
    }
  }

  heal(): void {
    this.#cuts.clear();
  }

  /** Returns the receiver's transport; undefined if it is partitioned or stopped. */
  reach(from: NodeId, to: NodeId): MemoryTransport | undefined {
    return this.#cuts.has(`${from}>${to}`) ? undefined : this.#transports.get(to);
  }

  inbox(from: NodeId, to: NodeId): PeerInbox | undefined {
    return this.reach(from, to)?.inbox;
  }

  /** Returns the peer protocol version of a member. */
  versionOf(_id: NodeId): number {
    return PEER_VERSION;
  }

  /** Returns the distance between two members, for a network that delays its messages. */
  roundTripMilliseconds(_from: NodeId, _to: NodeId): number {
    return 0;
  }

  /** Carries a snapshot's stream. Subclasses inject faults here. */
  carry(chunks: AsyncIterable<Bytes>): AsyncIterable<Bytes> {
    return chunks;
  }

  deliver(from: NodeId, to: NodeId, messages: readonly Message[]): void {
    this.#defer(() => this.handOver(from, to, messages));
  }

  handOver(from: NodeId, to: NodeId, messages: readonly Message[]): void {
    const inbox = this.inbox(from, to);
    if (inbox === undefined) return;
    if (inbox.isRemoved(from)) this.inbox(to, from)?.removed(to);
    else inbox.messages(from, messages);
  }
}

class MemoryTransport implements PeerTransport {
  inbox: PeerInbox = NOT_STARTED;
  readonly #network: MemoryNetwork;
  readonly #self: NodeId;
  /** Functions that each fail one request in flight to this member. */
  readonly #requests = new Set<() => void>();

  constructor(network: MemoryNetwork, self: NodeId) {
    this.#network = network;
    this.#self = self;
  }

  /**
   * Serves another member's request. It rejects if this member stops first, like a broken
   * connection.
   */
  serve<Result>(request: (inbox: PeerInbox) => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const cut = (): void => reject(new Error(`${this.#self} has ended`));
      this.#requests.add(cut);
      void request(this.inbox)
        .then(resolve, reject)
        .finally(() => this.#requests.delete(cut));
    });
  }

  end(): void {
    for (const cut of this.#requests) cut();
    this.#requests.clear();
  }

  setPeers(): void {
    // Every member of the process is reachable without addresses.
  }

  send(to: NodeId, messages: readonly Message[]): void {
    this.#network.deliver(this.#self, to, messages);
  }

  async call(to: NodeId, call: PeerCall): Promise<PeerReply> {
    const peer = this.#peer(to);
    if (peer.inbox.isRemoved(this.#self)) {
      this.inbox.removed(to);
      throw new Error(`${to} refuses removed members`);
    }
    const reply = await peer.serve((inbox) => inbox.call(this.#self, call));
    if (this.#network.inbox(to, this.#self) === undefined) {
      throw new Error(`the reply of ${to} is lost`);
    }
    return reply;
  }

  async sendSnapshot(to: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void> {
    const peer = this.#peer(to);
    const carried = this.#network.carry(chunks);
    await peer.serve((inbox) => inbox.snapshot(this.#self, mark, carried));
  }

  idleMilliseconds(id: NodeId): number | undefined {
    const isThere = this.#network.inbox(this.#self, id) !== undefined;
    return isThere && this.#network.inbox(id, this.#self) !== undefined ? 0 : undefined;
  }

  roundTripMilliseconds(id: NodeId): number | undefined {
    return this.#network.roundTripMilliseconds(this.#self, id);
  }

  versionOf(id: NodeId): number | undefined {
    return this.idleMilliseconds(id) === undefined ? undefined : this.#network.versionOf(id);
  }

  #peer(to: NodeId): MemoryTransport {
    const peer = this.#network.reach(this.#self, to);
    if (peer === undefined) throw new Error(`${to} is unreachable`);
    return peer;
  }
}
