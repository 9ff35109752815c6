/**
 * Links on hibernatable WebSockets: they stay open while their voter is evicted.
 *
 * An idle link is saved in its socket's attachment, and restored when the object starts again. The
 * attachment is dropped before anything is sent or received, so it is either exact or absent. A
 * socket without one is closed at the start, and its client resumes its watches on a new link.
 * Either way a watch misses no event and sees none twice.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import type { SavedLink } from "../../../shared/peer/link/link-service.ts";
import { CLOSE_SERVICE_RESTART } from "../../../shared/wire/close-codes.ts";
import { LINK_PING, LINK_PONG } from "../../../shared/wire/link.ts";
import { USER_LINK_QUERY } from "../../../shared/wire/user-link.ts";
import { ADDRESS_HEADER } from "../../cluster/http-call.ts";
import type { LinkRoom } from "./link-room.ts";
import { Occupancy, VOTER_SOCKETS_MAX } from "./occupancy.ts";
import { type LinkNode, SocketLink } from "./socket-link.ts";

/** How soon after its last message a link is saved. Until then a timer prevents hibernation. */
const SAVE_MILLISECONDS = 250;
/** Grows when `SavedLink` changes, because a socket may outlive a deployment. */
const ATTACHMENT_VERSION = 1;
/** Stands for the address on a link of an earlier release, which must not pass for the edge's own. */
const UNKNOWN_ADDRESS = "unknown";

interface Attachment {
  readonly version: number;
  readonly saved: SavedLink;
  /** The user's address, or null for the edge's own link. Releases up to 0.3.0 saved neither. */
  readonly from?: string | null;
}

type SocketState = Pick<
  DurableObjectState,
  "acceptWebSocket" | "getWebSockets" | "setWebSocketAutoResponse"
>;

export class HibernatingLinks {
  readonly occupancy: Occupancy;
  readonly #state: SocketState;
  readonly #room: LinkRoom;
  readonly #links = new Map<WebSocket, SocketLink>();
  /** Sockets that have no attachment, and wait for one. */
  readonly #unsaved = new Set<WebSocket>();
  /** The sockets that have sent no hello yet, each with the function that cancels its timeout. */
  readonly #ungreeted = new Map<WebSocket, () => void>();
  #isSaveScheduled = false;

  constructor(state: SocketState, room: LinkRoom) {
    this.#state = state;
    this.#room = room;
    this.occupancy = new Occupancy(room, VOTER_SOCKETS_MAX);
  }

  /** Continues the links that were open before this start. Without a node it closes them. */
  restore(node: LinkNode | undefined): void {
    for (const socket of this.#state.getWebSockets()) {
      const attachment = socket.deserializeAttachment() as Attachment | null;
      const isRestored =
        node !== undefined &&
        attachment?.version === ATTACHMENT_VERSION &&
        this.#open(node, socket, savedAddress(attachment)).session.restore(attachment.saved);
      if (!isRestored) this.closed(socket);
    }
  }

  /** Accepts a WebSocket upgrade. The socket is closed unless it sends a hello in time. */
  accept(node: LinkNode, request: Request): Response {
    const { 0: client, 1: server } = new WebSocketPair();
    this.#state.setWebSocketAutoResponse(new WebSocketRequestResponsePair(LINK_PING, LINK_PONG));
    this.#state.acceptWebSocket(server);
    const link = this.#open(node, server, addressOf(request));
    const refuse = (): void => link.end("no hello came");
    this.#ungreeted.set(server, this.#room.timers.after(LIMITS.linkHelloMilliseconds, refuse));
    return new Response(null, { status: 101, webSocket: client });
  }

  receive(socket: WebSocket, data: string | ArrayBuffer): void {
    const link = this.#links.get(socket);
    if (link === undefined) return;
    this.#touch(socket);
    link.receive(data);
    if (link.session.greeted) this.#stopAwaitingHello(socket);
  }

  closed(socket: WebSocket): void {
    this.#links.get(socket)?.closed();
    this.#close(socket, CLOSE_SERVICE_RESTART, "the store has restarted");
  }

  /**
   * Moves every saved watch to the current revision, so that a compaction can't overtake a watch
   * that has had no events. Called when the voter falls asleep.
   */
  saveAll(): void {
    for (const [socket, link] of this.#links) if (!this.#save(socket, link)) this.#touch(socket);
  }

  #open(node: LinkNode, socket: WebSocket, from: string | undefined): SocketLink {
    const port = {
      get bufferedAmount(): number {
        return (socket as { bufferedAmount?: number }).bufferedAmount ?? 0;
      },
      send: (batch: Uint8Array | string): void => {
        // The close event of a hibernatable socket may come after the socket has closed.
        if (socket.readyState !== WebSocket.OPEN) return;
        this.#touch(socket);
        socket.send(batch);
      },
      close: (code: number, reason: string): void => this.#close(socket, code, reason),
    };
    const { occupancy } = this;
    const link = new SocketLink(node, port, this.#room, { respondsToPings: true, occupancy, from });
    this.#links.set(socket, link);
    return link;
  }

  #close(socket: WebSocket, code: number, reason: string): void {
    this.#links.delete(socket);
    this.#unsaved.delete(socket);
    this.#stopAwaitingHello(socket);
    if (socket.readyState !== WebSocket.CLOSED) socket.close(code, reason);
  }

  /** Cancels the socket's timeout, because a pending timer would keep the object from hibernating. */
  #stopAwaitingHello(socket: WebSocket): void {
    this.#ungreeted.get(socket)?.();
    this.#ungreeted.delete(socket);
  }

  #touch(socket: WebSocket): void {
    if (this.#unsaved.has(socket)) return;
    socket.serializeAttachment(null);
    this.#unsaved.add(socket);
    this.#saveLater();
  }

  #saveLater(): void {
    if (this.#isSaveScheduled) return;
    this.#isSaveScheduled = true;
    this.#room.timers.after(SAVE_MILLISECONDS, () => {
      this.#isSaveScheduled = false;
      for (const socket of this.#unsaved) {
        const link = this.#links.get(socket);
        if (link !== undefined) this.#save(socket, link);
      }
      if (this.#unsaved.size > 0) this.#saveLater();
    });
  }

  /** False if the link is busy, and must be tried again. */
  #save(socket: WebSocket, { session, from }: SocketLink): boolean {
    const saved = session.save();
    if (saved === undefined && session.greeted) return false;
    this.#unsaved.delete(socket);
    try {
      const attachment = saved && { version: ATTACHMENT_VERSION, saved, from: from ?? null };
      socket.serializeAttachment(attachment ?? null);
    } catch {
      // Some hundred watches exceed an attachment's 16 KiB. That client reconnects after a sleep.
      socket.serializeAttachment(null);
    }
    return true;
  }
}

/** Returns undefined for the edge's own link. */
function addressOf({ url, headers }: Request): string | undefined {
  if (!url.endsWith(USER_LINK_QUERY)) return undefined;
  return headers.get(ADDRESS_HEADER) ?? UNKNOWN_ADDRESS;
}

function savedAddress({ from = UNKNOWN_ADDRESS }: Attachment): string | undefined {
  return from ?? undefined;
}
