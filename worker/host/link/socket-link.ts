/** Serves the link protocol on one WebSocket of a Durable Object, with backpressure. */
import { LIMITS } from "../../../shared/base/limits.ts";
import { serveLink } from "../../../shared/peer/link/link-service.ts";
import type { LinkSession } from "../../../shared/peer/link/link-service.ts";
import type { Services } from "../../../shared/peer/services.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import {
  CLOSE_SERVICE_RESTART,
  CLOSE_TRY_AGAIN_LATER,
  CLOSE_UNSUPPORTED_DATA,
} from "../../../shared/wire/close-codes.ts";
import { decodeReplyBatch } from "../../../shared/wire/link-codec.ts";
import { LINK_PING, LINK_PONG } from "../../../shared/wire/link.ts";
import type { Fence } from "../../sql/fence.ts";
import type { LinkRoom, RoomLink } from "./link-room.ts";
import type { Occupancy } from "./occupancy.ts";

/** The member or replica that a link talks to. */
export interface LinkNode {
  readonly clusterId: bigint;
  /** Undefined at a relay. */
  readonly memberId: bigint | undefined;
  readonly peer: { readonly services: Services; wake?(): void };
  readonly fence: Pick<Fence, "pass" | "tryPass"> & { readonly writes?: number };
}

/** The sending side of an accepted socket. */
export interface LinkSocket {
  readonly bufferedAmount?: number;
  send(data: Bytes | string): void;
  close(code: number, reason: string): void;
}

export interface LinkSocketOptions {
  /** The welcome offers pings, which cost less than a call. */
  readonly respondsToPings?: boolean;
  /** Absent if the link's client can't be sent to a regional relay. */
  readonly occupancy?: Occupancy | undefined;
  /** The address of the caller whose credentials the hello has. Absent if they are the edge's own. */
  readonly from?: string | undefined;
}

/** How often a slow reader's socket is checked. */
const SLOW_POLL_MILLISECONDS = 50;
/** A longer batch has more than a welcome, and isn't decoded to find that out. */
const WELCOME_BYTES_MAX = 64;

export class SocketLink implements RoomLink {
  readonly session: LinkSession;
  readonly from: string | undefined;
  readonly #node: LinkNode;
  readonly #socket: LinkSocket;
  readonly #room: LinkRoom;
  readonly #occupancy: Occupancy | undefined;
  #queuedBytes = 0;
  /** The fence's count of writes when the last message arrived. */
  #writes: number | undefined;
  #hasSent = false;
  #isFull = false;
  #isOpen = true;

  /** The owner passes the socket's events to `receive` and `closed`. */
  constructor(node: LinkNode, socket: LinkSocket, room: LinkRoom, options: LinkSocketOptions = {}) {
    const { respondsToPings, occupancy, from } = options;
    this.from = from;
    this.#occupancy = occupancy;
    this.#node = node;
    this.#socket = socket;
    this.#room = room;
    const { clusterId, memberId } = node;
    this.session = serveLink(
      node.peer.services,
      {
        send: (batch) => this.#send(batch),
        queued: (bytes) => {
          this.#queuedBytes += bytes;
          room.add(bytes);
        },
        unsentBytes: () => this.#buffered,
        isCrowded: () => room.isCrowdedFor(this),
        close: (code, reason) => this.close(code, reason),
        defer: (run) => room.timers.defer(run),
      },
      // Only the Worker can reach the object, and it has authenticated the caller.
      { clusterId, memberId, accepts: () => true, push: true, respondsToPings, from },
    );
    room.enter(this);
  }

  /** The caller has reported the message's arrival to the object's timers. */
  receive(data: unknown): void {
    this.#writes = this.#node.fence.writes;
    if (data instanceof ArrayBuffer) this.session.receive(new Uint8Array(data));
    else if (data === LINK_PING && this.#isOpen) this.#socket.send(LINK_PONG);
    else this.close(CLOSE_UNSUPPORTED_DATA, "frames are binary");
    if (this.session.callsInFlight === 0 || this.#occupancy?.countCall() !== "shed") return;
    this.close(CLOSE_SERVICE_RESTART, "the store is busy: connect again");
  }

  close(code: number, reason: string): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#room.leave(this);
    this.#socket.close(code, reason);
    // The session may be in the middle of delivering events.
    this.#room.timers.defer(() => this.session.closed());
  }

  /** The other side has closed the socket. */
  closed(): void {
    this.#isOpen = false;
    this.#room.leave(this);
    this.session.closed();
  }

  unsentBytes(): number {
    return this.#queuedBytes + this.#buffered;
  }

  drained(): void {
    // A link whose own socket is full is told when that has drained.
    if (!this.#isFull) this.session.drained();
  }

  end(reason = "reads too slowly"): void {
    this.close(CLOSE_TRY_AGAIN_LATER, reason);
  }

  get #buffered(): number {
    return this.#socket.bufferedAmount ?? 0;
  }

  #send(batch: Bytes): boolean {
    // Sending on a closed socket throws, and the caller may be the state machine.
    if (!this.#isOpen) return false;
    // A welcome says nothing that a successor could make wrong, and a client's first read waits for it.
    const needsFence = this.#hasSent || !isSoleWelcome(batch);
    if (needsFence && !this.#node.fence.tryPass(this.#writes)) {
      this.close(CLOSE_SERVICE_RESTART, "the store restarts");
      return false;
    }
    this.#hasSent = true;
    this.#queuedBytes = 0;
    this.#socket.send(batch);
    if (this.#buffered > LIMITS.linkUnsentBytesMax) this.end();
    if (!this.#isFull && this.#buffered > LIMITS.linkUnsentBytesSlow) {
      this.#isFull = true;
      this.#pollLater();
    }
    return !this.#isFull;
  }

  #pollLater(): void {
    this.#room.timers.after(SLOW_POLL_MILLISECONDS, () => {
      if (!this.#isOpen) return;
      if (this.#buffered > LIMITS.linkUnsentBytesSlow / 2) return this.#pollLater();
      this.#isFull = false;
      this.session.drained();
    });
  }
}

function isSoleWelcome(batch: Bytes): boolean {
  if (batch.length > WELCOME_BYTES_MAX) return false;
  return decodeReplyBatch(batch).every(({ kind }) => kind === "welcome");
}
