/**
 * `PeerTransport` over WebSocket. Each member dials every other member's advertised peer URL and
 * sends on the connections that it dialled, so a proxy can cut one direction. An RPC's response
 * returns on the request's connection. A pair has up to four connections: messages and snapshots,
 * in each direction.
 *
 * If a member's address is unknown, or couldn't be dialled for a while, everything is sent on the
 * connection that it dialled, and both sides keep logging a warning. A member in a Durable Object
 * never dials, and always sends this way.
 *
 * Guarantees: `send` never blocks, keeps the order per destination, and bounds its queue. Pings
 * detect a connection that is dead in either direction, and it is replaced. Bad input closes only
 * the sender's connection.
 */
import type { IncomingMessage, Server } from "node:http";
import type { Duplex } from "node:stream";
import type { ConnectionOptions } from "node:tls";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { InboundLink } from "../../../shared/peer/member-links/inbound-link.ts";
import { CLOSE } from "../../../shared/peer/member-links/frame-link.ts";
import type { PeerIdentity } from "../../../shared/peer/member-links/hello-check.ts";
import { TwinError } from "../../../shared/peer/member-links/twin-check.ts";
import type { Message, NodeId, SnapshotMark } from "../../../shared/raft/types.ts";
import type { PeerCall, PeerReply } from "../../../shared/wire/peer-call.ts";
import { NOT_STARTED } from "../../../shared/peer/host.ts";
import type { Host, PeerAddress, PeerInbox, PeerTransport } from "../../../shared/peer/host.ts";
import type { FrameSocket } from "./frame-socket.ts";
import { PeerListener } from "./listener.ts";
import { MessageLink } from "./message-link.ts";
import { sendSnapshot } from "./snapshot-link.ts";
import type { PeerTraffic } from "./traffic.ts";

/**
 * A member that couldn't be dialled for this long, longer than a restart takes, is sent its
 * messages on the connection that it dialled itself. The second value is how often both log that.
 */
const PEER_DETOUR_MILLISECONDS = 3000;
const PEER_DETOUR_REPORT_MILLISECONDS = 30_000;

export interface WsPeerTransportOptions {
  readonly identity: PeerIdentity;
  /** Returns the current TLS options for `https:` URLs. */
  readonly tls?: () => ConnectionOptions;
  readonly report: Host["report"];
  readonly traffic?: PeerTraffic;
  /** Called if another process runs as the same member; this one must exit. */
  readonly onTwin: (error: TwinError) => void;
}

const NO_TLS = (): ConnectionOptions => ({});

interface Destination {
  readonly link: MessageLink;
  peer: PeerAddress;
  /** Why the last dial failed. */
  reason: string;
  /** When the last warning about one-way reachability was logged. */
  reportedAt: number;
}

export class WsPeerTransport implements PeerTransport {
  inbox: PeerInbox = NOT_STARTED;
  readonly #options: WsPeerTransportOptions;
  readonly #listener: PeerListener;
  readonly #destinations = new Map<NodeId, Destination>();
  readonly #snapshots = new Set<() => void>();
  readonly #reports: NodeJS.Timeout;
  #ownUrls: readonly string[] = [];
  #closed = false;

  constructor(options: WsPeerTransportOptions) {
    this.#options = options;
    const { identity, report, traffic } = options;
    const inbox = (): PeerInbox => this.inbox;
    this.#listener = new PeerListener({ identity, report, inbox, traffic });
    this.#reports = setInterval(() => this.#reportDetours(), PEER_DETOUR_MILLISECONDS);
    this.#reports.unref();
  }

  /** Takes the upgrades of `/raft` on the server of the peer port. */
  attach(server: Server): void {
    this.#listener.attach(server);
  }

  /** The same for servers that dispatch upgrades themselves. */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    this.#listener.upgrade(request, socket, head);
  }

  setPeers(peers: readonly PeerAddress[], own: readonly string[] = []): void {
    if (this.#closed) return;
    this.#ownUrls = own;
    const self = this.#options.identity.memberId.toString();
    const wanted = new Map(peers.filter(({ id }) => id !== self).map((peer) => [peer.id, peer]));
    for (const [id, { link }] of this.#destinations) {
      if (wanted.has(id)) continue;
      link.close();
      this.#destinations.delete(id);
    }
    for (const peer of wanted.values()) {
      const known = this.#destinations.get(peer.id);
      if (known === undefined) {
        const link = this.#linkTo(peer.id, peer.peerUrls);
        this.#destinations.set(peer.id, {
          link,
          peer,
          reason: "",
          reportedAt: Number.NEGATIVE_INFINITY,
        });
      } else {
        known.link.setUrls(peer.peerUrls);
        known.peer = peer;
      }
    }
    this.#listener.dropRemoved();
  }

  send(to: NodeId, messages: readonly Message[]): void {
    const detour = this.#detourTo(to);
    if (detour === undefined) return this.#destinations.get(to)?.link.send(messages);
    if (detour.link.bufferedBytes <= LIMITS.peerSendBufferBytesMax) detour.send(messages);
    else this.inbox.unreachable(to, messages);
  }

  call(to: NodeId, call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply> {
    const detour = this.#detourTo(to);
    if (detour !== undefined) return detour.call(call, timeoutMilliseconds);
    const destination = this.#destinations.get(to);
    if (destination === undefined) return Promise.reject(new Error(`member ${to} is unknown`));
    return destination.link.call(call, timeoutMilliseconds);
  }

  async sendSnapshot(to: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void> {
    const detour = this.#detourTo(to);
    if (detour !== undefined) return detour.sendSnapshot(mark, chunks);
    const { link, peer } = this.#destinations.get(to) ?? {};
    // Prefer the URL that is known to work from here.
    const url = peer?.peerUrls.find((each) => each === link?.url) ?? peer?.peerUrls[0];
    if (url === undefined || this.#closed) throw new Error(`member ${to} is unknown`);
    const { identity, traffic, tls = NO_TLS } = this.#options;
    let started: (() => void) | undefined;
    try {
      await sendSnapshot({
        identity,
        tls,
        traffic,
        to: BigInt(to),
        url,
        mark,
        chunks,
        onStart: (giveUp) => {
          started = giveUp;
          this.#snapshots.add(giveUp);
        },
      });
    } finally {
      if (started !== undefined) this.#snapshots.delete(started);
    }
  }

  idleMilliseconds(id: NodeId): number | undefined {
    const outgoing = this.#destinations.get(id)?.link.lastReceived;
    const incoming = this.#listener.lastReceived(BigInt(id));
    if (outgoing === undefined && incoming === undefined) return undefined;
    return Math.max(0, performance.now() - Math.max(outgoing ?? 0, incoming ?? 0));
  }

  roundTripMilliseconds(id: NodeId): number | undefined {
    return this.#destinations.get(id)?.link.roundTripMilliseconds;
  }

  versionOf(id: NodeId): number | undefined {
    // A member in a Durable Object never dials, so the outgoing connection's version applies.
    return this.#listener.versionOf(BigInt(id)) ?? this.#destinations.get(id)?.link.version;
  }

  /** Ends all connections; nothing is received any more. */
  close(): void {
    this.#closed = true;
    clearInterval(this.#reports);
    for (const { link } of this.#destinations.values()) link.close();
    this.#destinations.clear();
    for (const giveUp of this.#snapshots) giveUp();
    this.#listener.close();
  }

  /** Returns the connection that a member dialled, if it can't be dialled from here. */
  #detourTo(id: NodeId): InboundLink<FrameSocket> | undefined {
    const down = this.#destinations.get(id)?.link.downMilliseconds ?? Number.POSITIVE_INFINITY;
    return down < PEER_DETOUR_MILLISECONDS ? undefined : this.#listener.inbound(id);
  }

  #reportDetours(): void {
    const now = performance.now();
    for (const [id, destination] of this.#destinations) {
      if (now - destination.reportedAt < PEER_DETOUR_REPORT_MILLISECONDS) continue;
      const { link, peer, reason } = destination;
      const isHeard = this.#listener.inbound(id) !== undefined;
      const dials = isHeard || peer.isSilent === true;
      if (isHeard && link.downMilliseconds >= PEER_DETOUR_MILLISECONDS) {
        this.#options.report(
          "warn",
          "a member can't be dialled at the URL that it advertises, so messages to it use the connection that it opened",
          { peer: BigInt(id), urls: peer.peerUrls.join(","), reason },
        );
      } else if (!dials && link.upMilliseconds >= PEER_DETOUR_MILLISECONDS) {
        this.#options.report(
          "warn",
          "another member doesn't reach this member at the URL that it advertises, and uses the connection that this one opened",
          { peer: BigInt(id), urls: this.#ownUrls.join(",") },
        );
      } else continue;
      destination.reportedAt = now;
    }
  }

  #linkTo(id: NodeId, urls: readonly string[]): MessageLink {
    const { identity, report, traffic, onTwin, tls = NO_TLS } = this.#options;
    // A member that is down is logged once, not at every attempt.
    let lastReason: string | undefined;
    return new MessageLink({
      identity,
      tls,
      traffic,
      to: BigInt(id),
      urls,
      onUnsent: (messages) => {
        traffic?.unsent(id);
        this.inbox.unreachable(id, messages);
      },
      inbox: () => this.inbox,
      onUp: () => {
        lastReason = undefined;
        report("info", "connected to a peer", { peer: BigInt(id) });
      },
      onDown: (code, reason) => {
        if (code === CLOSE.removed) this.inbox.removed(id);
        if (code === CLOSE.twin) onTwin(new TwinError(identity.memberId, BigInt(id)));
        const destination = this.#destinations.get(id);
        if (destination !== undefined) destination.reason = reason;
        if (reason === lastReason) return;
        lastReason = reason;
        const refused = code >= CLOSE.malformed && code <= CLOSE.protocol;
        report(refused ? "error" : "warn", "lost a peer", { peer: BigInt(id), code, reason });
      },
    });
  }
}
