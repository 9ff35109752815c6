/**
 * The WebSocket handshakes in flight. A dial moves on to the next endpoint after two seconds, since
 * this one may be down. But the network may only be slow, so the handshake continues, and the first
 * one that completes is used (as in RFC 8305, "Happy Eyeballs").
 *
 * An endpoint may also be slow because all its clients connect at once, as after a deploy. If each of
 * thousands adds a socket every two seconds, it may never catch up. With `redialMilliseconds`, a dial only waits on.
 */
import { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import { within } from "../base/time/timers.ts";
import type { LinkConnection } from "./link-connection.ts";
import type { Endpoint } from "./platform.ts";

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
    { redialMilliseconds, isSole }: { redialMilliseconds: number; isSole: boolean },
  ): Promise<LinkConnection> | undefined {
    this.#dropClosed();
    const oldest = this.#pendingAt(endpoint);
    if (oldest === undefined || redialMilliseconds === 0) return undefined;
    const age = now - (this.#dialedAt.get(oldest) ?? -Infinity);
    if (age >= redialMilliseconds) return undefined;
    // Without another endpoint to try, a shorter wait would only be repeated.
    const milliseconds = isSole ? redialMilliseconds - age : LIMITS.clientConnectMilliseconds;
    return this.#first(endpoint, milliseconds);
  }

  /** Resolves to the first connection that opens, which may be an earlier one. */
  race(latest: LinkConnection, now: number): Promise<LinkConnection> {
    const oldest = this.#pendingAt(latest.endpoint);
    this.#dialedAt.set(oldest ?? latest, now);
    this.#pending.add(latest);
    return this.#first(latest.endpoint, LIMITS.clientConnectMilliseconds, oldest && latest);
  }

  #dropClosed(): void {
    for (const each of this.#pending) if (each.closed) this.#pending.delete(each);
  }

  #pendingAt(endpoint: Endpoint): LinkConnection | undefined {
    return [...this.#pending].find((each) => each.endpoint === endpoint);
  }

  /** `spare` is a second socket to the endpoint, which lasts only for this wait. */
  async #first(
    endpoint: Endpoint,
    milliseconds: number,
    spare?: LinkConnection,
  ): Promise<LinkConnection> {
    const late = (): RpcError =>
      new RpcError("unavailable", `${endpoint.name} did not respond in time`, {
        code: "unreachable",
      });
    const first = Promise.race([...this.#pending].map((each) => each.opened));
    try {
      return this.#choose(await within(first, { milliseconds }, late));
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
