/**
 * The WebSocket handshakes in flight. A dial moves on to the next endpoint after two seconds, since
 * this one may be down. But the network may only be slow, so the handshake continues, and the first
 * one that completes is used (as in RFC 8305, "Happy Eyeballs").
 *
 * An endpoint may also be slow because all its clients connect at once, as after a deploy. If each of thousands
 * added a socket every two seconds, it would never catch up. So an endpoint with a handshake in flight gets a spare
 * socket only if that handshake makes no progress, and with backoff unless a call is running out of time.
 */
import type { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import { doubledDelay } from "../base/time/backoff.ts";
import { within } from "../base/time/timers.ts";
import type { LinkRequest, LinkResponse } from "../wire/link.ts";
import type { LinkConnection } from "./link-connection.ts";
import { onWake, type Endpoint } from "./platform.ts";
import { unreachableError } from "./unreachable.ts";
import { PROGRESS_FACTOR } from "./link-tuning.ts";

/** The time between two sockets, once two have been silent. gRPC gives each connect 20 seconds. */
const BACKOFF_MILLISECONDS = { first: 12_000, max: 20_000 };

interface Redial {
  /** The app's least time between two sockets to one endpoint. */
  readonly redialMilliseconds: number;
  readonly isSole: boolean;
  /** Whether a call is waiting that the backoff could outlast. */
  readonly isUrgent: boolean;
}

export class Handshakes {
  /** Between two dials, it has at most one for each endpoint: the oldest. */
  readonly #pending = new Set<LinkConnection>();
  /** When the latest socket was opened to the endpoint of each of those. */
  readonly #dialedAt = new WeakMap<LinkConnection, number>();
  /** The sockets that have outlasted their dials, since there was last no handshake in flight. */
  #timeouts = 0;
  /** Set while there are such timeouts. A page that has changed its network starts over. */
  #stopListening: (() => void) | undefined;
  /** The newest socket, until a handshake completes. */
  #latest: LinkConnection | undefined;

  /** Whether the last dial has failed before its socket opened, and no other is in flight. */
  get wasRefused(): boolean {
    return !this.isPending && this.#latest?.progressMilliseconds === undefined;
  }

  /** Whether a socket has opened, and waits for its welcome. */
  get hasOpened(): boolean {
    return [...this.#pending].some((each) => each.progressMilliseconds !== undefined);
  }

  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** Returns a connection whose handshake has completed since its dial gave up. */
  completed(): LinkConnection | undefined {
    const connection = [...this.#pending].find((each) => each.welcome && !each.closed);
    return connection && this.#choose(connection);
  }

  /**
   * Sends a renewal on a socket that waits in its edge's queue of dials, which a crowd may need longer than a TTL to
   * pass. Returns undefined without such a socket. The call's own attempts go on beside it, so it never rejects.
   * Without a welcome, only a renewed lease shows that the right cluster responds. Other responses are ignored.
   */
  renew(request: LinkRequest, timeoutMilliseconds: number): Promise<LinkResponse> | undefined {
    const queued = [...this.#pending].find((each) => each.isQueued);
    if (!queued?.endpoint.admitsAll) return undefined;
    return new Promise((resolve) => {
      const renewed = (response: LinkResponse): void => {
        if (response.method === "leaseKeepAlive" && response.ttlSeconds.some((ttl) => ttl > 0))
          resolve(response);
      };
      queued.call(request, { timeoutMilliseconds, requireLeader: false }).then(renewed, () => {});
    });
  }

  /** Waits for the handshakes in flight, if the endpoint has one and it is too early for a second socket. */
  waitIfRecent(
    endpoint: Endpoint,
    now: number,
    { redialMilliseconds, isSole, isUrgent }: Redial,
  ): Promise<LinkConnection> | undefined {
    this.#dropClosed();
    const oldest = this.#pendingAt(endpoint);
    if (oldest === undefined) return undefined;
    const age = now - (this.#dialedAt.get(oldest) ?? -Infinity);
    if (age >= redialMilliseconds && this.#isSpareDue(now, isUrgent)) return undefined;
    // Without another endpoint to try, a wait that is shorter than the app's would only be repeated.
    const isFixed = isSole && age < redialMilliseconds;
    return this.#first(
      endpoint,
      isFixed ? redialMilliseconds - age : LIMITS.clientConnectMilliseconds,
    );
  }

  /** Resolves to the first connection that opens, which may be an earlier one. */
  race(latest: LinkConnection, now: number): Promise<LinkConnection> {
    const oldest = this.#pendingAt(latest.endpoint);
    this.#dialedAt.set(oldest ?? latest, now);
    this.#pending.add(latest);
    this.#latest = latest;
    return this.#first(latest.endpoint, LIMITS.clientConnectMilliseconds, latest);
  }

  #isSpareDue(now: number, isUrgent: boolean): boolean {
    let silence = Infinity;
    for (const each of this.#pending) {
      if (now - each.dialedAt < PROGRESS_FACTOR * (each.progressMilliseconds ?? 0)) return false;
      silence = Math.min(silence, now - (this.#dialedAt.get(each) ?? each.dialedAt));
    }
    if (isUrgent || this.#timeouts < 2) return true;
    return silence >= doubledDelay(this.#timeouts - 2, BACKOFF_MILLISECONDS);
  }

  #dropClosed(): void {
    for (const each of this.#pending) if (each.closed) this.#pending.delete(each);
    if (this.isPending) return;
    this.#timeouts = 0;
    this.#stopListening?.();
    this.#stopListening = undefined;
  }

  #timedOut(): void {
    this.#timeouts += 1;
    this.#stopListening ??= onWake(() => {
      this.#timeouts = 0;
    });
  }

  #pendingAt(endpoint: Endpoint): LinkConnection | undefined {
    return [...this.#pending].find((each) => each.endpoint === endpoint);
  }

  /** `latest` is the socket that this dial has opened. If it is a spare one, it lasts only for this wait. */
  async #first(
    endpoint: Endpoint,
    milliseconds: number,
    latest?: LinkConnection,
  ): Promise<LinkConnection> {
    const late = (): RpcError => unreachableError(`${endpoint.name} did not respond in time`);
    const first = Promise.race([...this.#pending].map((each) => each.opened));
    const turns = [...this.#pending].flatMap((each) => each.turn ?? []);
    try {
      // A socket that waits in this process says nothing about its endpoint, and another one would wait behind it.
      if (turns.length > 0) await Promise.race([first, Promise.all(turns)]);
      return this.#choose(await within(first, { milliseconds }, late));
    } catch (error) {
      // A rejected token would be rejected by the others too.
      if ((error as RpcError).status !== "unavailable") this.close();
      if (latest?.closed === false) this.#timedOut();
      if (latest !== this.#pendingAt(endpoint)) latest?.close();
      this.#dropClosed();
      throw error;
    }
  }

  close(): void {
    for (const each of this.#pending) each.close();
    this.#dropClosed();
  }

  #choose(connection: LinkConnection): LinkConnection {
    this.#pending.delete(connection);
    this.#latest = undefined;
    this.close();
    return connection;
  }
}
