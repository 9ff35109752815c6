/**
 * Long leases that cost nothing while their holder is idle, for presence and the like.
 *
 * An idle lease is an ordinary lease. Through an edge with lease hubs, its holder pings a hub,
 * whose replies confirm that the cluster has renewed it (`wire/idle-lease.ts`). Without a hub, or
 * while it is unreachable, the client renews the lease itself.
 */
import { isWorkerd } from "../../../base/is-workerd.ts";
import { CLOSE_GIVEN_UP, PING, pongOf } from "../../../wire/idle-lease.ts";
import { encodeCallFrame, joinFrames } from "../../../wire/link-codec.ts";
import { LINK_VERSION } from "../../../wire/link.ts";
import { refuse } from "../../../api/arguments.ts";
import { socketUrl, openSocket } from "../../../transport/endpoints.ts";
import type { HeldLease, Lease, LeaseOptions } from "../store/lease.ts";
import type { ClientCore } from "../store/core.ts";
import type { SocketLike } from "../../../transport/platform.ts";
import { withToken } from "../../../transport/token.ts";
import { text } from "../data/values.ts";
import { onPage, revokeOnExit } from "./page-exit.ts";
import type { AnyStore } from "./session.ts";

/**
 * The shortest TTL of an idle lease. Its hub renews it once a minute, possibly a minute late, and
 * its owner learns of that by a ping. So the owner's knowledge may be 3 minutes old, and 4 at
 * worst.
 */
const LEASE_SECONDS_MIN = 300;
/** Its owner's ping interval: below the minute or two after which proxies close an idle socket. */
const PING_MILLISECONDS = 50_000;
/** How long it waits for the pong, which needs no running code at the other end. */
const PONG_MILLISECONDS = 10_000;
/**
 * The owner renews the lease itself once only this share of its TTL is left. While a hub renews it,
 * more is left.
 */
const OWN_SHARE = 1 / 3;

/**
 * Grants a lease that an edge's lease hub keeps alive. If its holder crashes, it lasts up to 4
 * minutes longer than its TTL.
 *
 * @example
 * ```ts
 * const lease = await idleLease(store, { ttl: 600 });
 * await store.put("online/ada", "since 9:00", { lease });
 * ```
 * @throws {RpcError} `invalidArgument` if `ttl` is below 300 seconds.
 */
export async function idleLease(anyStore: AnyStore, options: LeaseOptions): Promise<Lease> {
  const { ttl } = options;
  if (!(ttl >= LEASE_SECONDS_MIN)) {
    const least = `${LEASE_SECONDS_MIN} seconds or more, because hubs renew once a minute`;
    refuse("an idle lease's ttl", `${least} (store.lease takes shorter ones)`, ttl);
  }
  const store = anyStore.as(text);
  const { dialer } = store.scope.core;
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- a store makes no other kind
  const lease = (await store.lease(options)) as HeldLease;
  // In a Worker, no socket outlives its request.
  if (dialer !== undefined && !dialer.fallback?.isOn && !isWorkerd())
    new HubKeeper(lease, dialer).start();
  return lease;
}

/** Derives from a hub's replies when a lease was last renewed. */
export class IdleBelief {
  #round: string | undefined;
  /** The send time of the last ping that was answered before the current round began. */
  #sentBefore: number | undefined;
  #lastSent: number | undefined;

  /**
   * Processes the reply to a ping that was sent at `sentAt`. Returns the time from which the TTL
   * may be counted again, or undefined if the reply confirms no renewal.
   */
  heard(response: string, sentAt: number): number | undefined {
    const pong = pongOf(response);
    if (pong === undefined) return undefined;
    if (pong.round !== this.#round) {
      this.#round = pong.round;
      this.#sentBefore = this.#lastSent;
    }
    this.#lastSent = sentAt;
    return pong.granted ? this.#sentBefore : undefined;
  }
}

type Dialer = NonNullable<ClientCore["dialer"]>;

/** Keeps one lease registered at a hub until it is lost. */
class HubKeeper {
  readonly #lease: HeldLease;
  readonly #options: Dialer;
  #socket: SocketLike | undefined;
  /** The pending timer, or 0. */
  #timer: Parameters<typeof clearTimeout>[0] = 0;

  constructor(lease: HeldLease, options: Dialer) {
    this.#lease = lease;
    this.#options = options;
  }

  start(): void {
    // A page that is closed gives up its lease. If the browser restores the page, the lease is
    // lost.
    const stopListening = onPage("pagehide", () => this.#leave());
    void this.#lease.lost.then(() => {
      stopListening();
      this.#end();
    });
    void this.#dial();
  }

  async #dial(): Promise<void> {
    const { endpoints, platform, role, token } = this.#options;
    try {
      const timeout = PONG_MILLISECONDS;
      await withToken(token, timeout, async (presented) => {
        const url = `${socketUrl(endpoints.ring.current.name)}?idle=${this.#lease.id}`;
        const socket = await openSocket(platform, url);
        if (this.#lease.over !== undefined) return socket.close();
        const hello = { kind: "hello", version: LINK_VERSION, role, token: presented } as const;
        const request = { method: "leaseKeepAlive", ids: [this.#lease.id] } as const;
        const how = { timeoutMilliseconds: timeout, requireLeader: true };
        const call = { ...how, kind: "call", id: 1, request } as const;
        this.#attach(socket, joinFrames([hello, call].map(encodeCallFrame)));
      });
    } catch {
      this.#retry();
    }
  }

  /**
   * Runs the ping loop. One message is in flight at a time, so each reply belongs to the latest.
   */
  #attach(socket: SocketLike, first: Uint8Array): void {
    const belief = new IdleBelief();
    const { platform } = this.#options;
    let sentAt = 0;
    this.#socket = socket;
    const send = (message: Uint8Array | string): void => {
      sentAt = platform.now();
      (socket as { send(data: Uint8Array | string): void }).send(message);
      this.#after(PONG_MILLISECONDS, broken);
    };
    const broken = (): void => {
      if (this.#socket !== socket) return;
      this.#socket = undefined;
      socket.close();
      this.#retry();
    };
    socket.binaryType = "arraybuffer";
    if (socket.readyState === 1) send(first);
    else socket.addEventListener("open", () => send(first));
    socket.addEventListener("error", broken);
    socket.addEventListener("close", broken);
    socket.addEventListener("message", ({ data }) => {
      if (this.#socket !== socket) return;
      // There is no hub, or it rejected the lease. The client's own renewals take over and report
      // any error.
      if (typeof data !== "string") return this.#end();
      const countedFrom = belief.heard(data, sentAt);
      const { ttlSeconds } = this.#lease;
      if (countedFrom !== undefined) this.#lease.renewed(countedFrom, ttlSeconds);
      // Leave renewals to the hub until little time is left.
      const spare = this.#lease.remainingMilliseconds() - ttlSeconds * 1000 * OWN_SHARE;
      this.#lease.renewAt = platform.now() + Math.max(0, spare);
      this.#after(PING_MILLISECONDS, () => send(PING));
    });
  }

  /**
   * Reconnects with jitter over one ping interval, because a deploy closes all sockets of a hub at
   * once.
   */
  #retry(): void {
    if (this.#lease.over !== undefined) return;
    this.#after(this.#options.platform.random() * PING_MILLISECONDS, () => {
      void this.#dial();
    });
  }

  #after(milliseconds: number, run: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(run, milliseconds);
  }

  #leave(): void {
    // A hub revokes the lease when its socket closes with this code.
    if (this.#socket === undefined) revokeOnExit(this.#options, this.#lease);
    else this.#lease.close();
    this.#end(CLOSE_GIVEN_UP);
  }

  #end(code = 1000): void {
    clearTimeout(this.#timer);
    const socket = this.#socket;
    this.#socket = undefined;
    socket?.close(code, "");
  }
}
