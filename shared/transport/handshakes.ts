/**
 * The WebSocket handshakes in flight. A dial moves on to the next endpoint after two seconds, since
 * this one may be down. But the network may only be slow, so the handshake continues, and the first
 * one that completes is used (as in RFC 8305, "Happy Eyeballs").
 *
 * An endpoint may also be slow because all its clients connect at once, as after a deploy. If each of them
 * added a socket every two seconds, the endpoint would never catch up. So a dial may just wait on.
 */
import { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import { within } from "../base/time/timers.ts";
import type { LinkConnection } from "./link-connection.ts";
import type { Endpoint } from "./platform.ts";

/** A call adds a socket to a slow handshake after this share of its remaining time: by default at each dial. */
const SPARE_DIAL_SHARE = 1 / 6;
/** A watch that has lost its socket has no deadline, and adds one after this time. */
const SPARE_DIAL_MILLISECONDS_MAX = 30_000;
/** An edge that has accepted a socket is alive, and a second one would only queue there too. So it gets more time. */
const ACCEPTED_MILLISECONDS = 20_000;

/** Returns how long a caller with this much time waits for a handshake before it adds a socket. */
function patience({ isAccepted }: LinkConnection, millisecondsLeft: number): number {
  const usual = Math.min(millisecondsLeft * SPARE_DIAL_SHARE, SPARE_DIAL_MILLISECONDS_MAX);
  if (!isAccepted) return usual;
  // An accepted socket may stall too, so a call keeps a default timeout for other sockets.
  const surplus = Math.max(0, millisecondsLeft - LIMITS.clientTimeoutMilliseconds);
  return usual + Math.min(surplus, ACCEPTED_MILLISECONDS);
}

export class Handshakes {
  /** Between two dials, it has at most one for each endpoint: the oldest. */
  readonly #pending = new Set<LinkConnection>();
  /** When the latest socket was opened to the endpoint of each of those. */
  readonly #dialedAt = new WeakMap<LinkConnection, number>();

  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** Returns a connection whose handshake has completed since its dial gave up. */
  completed(): LinkConnection | undefined {
    const connection = [...this.#pending].find((each) => each.welcome && !each.closed);
    return connection && this.#choose(connection);
  }

  /** Waits for the handshakes in flight, if the endpoint has one and it is too early for a second socket. */
  waitIfRecent(
    endpoint: Endpoint,
    now: number,
    millisecondsLeft: number,
  ): Promise<LinkConnection> | undefined {
    this.#dropClosed();
    const oldest = this.#pendingAt(endpoint);
    if (oldest === undefined) return undefined;
    const age = now - (this.#dialedAt.get(oldest) ?? -Infinity);
    return age < patience(oldest, millisecondsLeft) ? this.#first(endpoint) : undefined;
  }

  /** Resolves to the first connection that opens, which may be an earlier one. */
  race(latest: LinkConnection, now: number): Promise<LinkConnection> {
    const oldest = this.#pendingAt(latest.endpoint);
    this.#dialedAt.set(oldest ?? latest, now);
    this.#pending.add(latest);
    return this.#first(latest.endpoint, oldest && latest);
  }

  #dropClosed(): void {
    for (const each of this.#pending) if (each.closed) this.#pending.delete(each);
  }

  #pendingAt(endpoint: Endpoint): LinkConnection | undefined {
    return [...this.#pending].find((each) => each.endpoint === endpoint);
  }

  /** `spare` is a second socket to the endpoint, which lasts only for this wait. */
  async #first(endpoint: Endpoint, spare?: LinkConnection): Promise<LinkConnection> {
    const late = (): RpcError =>
      new RpcError("unavailable", `${endpoint.name} did not respond in time`, {
        code: "unreachable",
      });
    const first = Promise.race([...this.#pending].map((each) => each.opened));
    try {
      const bounds = { milliseconds: LIMITS.clientConnectMilliseconds };
      return this.#choose(await within(first, bounds, late));
    } catch (error) {
      // A rejected token would be rejected by the others too.
      if ((error as RpcError).status !== "unavailable") this.close();
      spare?.close();
      this.#dropClosed();
      throw error;
    }
  }

  close(): void {
    for (const each of this.#pending) each.close();
    this.#pending.clear();
  }

  #choose(connection: LinkConnection): LinkConnection {
    this.#pending.delete(connection);
    this.close();
    return connection;
  }
}
