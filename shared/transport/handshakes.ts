/**
 * The WebSocket handshakes in flight. A dial moves on to the next endpoint after two seconds, since
 * this one may be down. But the network may only be slow, so the handshake continues, and the first
 * one that completes is used (as in RFC 8305, "Happy Eyeballs").
 */
import { RpcError } from "../api/errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import { within } from "../base/time/timers.ts";
import type { LinkConnection } from "./link-connection.ts";

export class Handshakes {
  /** Between two dials, it has at most one for each endpoint: the oldest. */
  readonly #pending = new Set<LinkConnection>();

  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** Returns a connection whose handshake has completed since its dial gave up. */
  completed(): LinkConnection | undefined {
    const connection = [...this.#pending].find((each) => each.welcome && !each.closed);
    return connection && this.#choose(connection);
  }

  /** Resolves to the first connection that opens, which may be an earlier one. */
  async race(latest: LinkConnection): Promise<LinkConnection> {
    const { endpoint } = latest;
    const isSecond = [...this.#pending].some((each) => each.endpoint === endpoint);
    this.#pending.add(latest);
    const late = (): RpcError =>
      new RpcError("unavailable", `${endpoint.name} did not respond in time`);
    const first = Promise.race([...this.#pending].map((each) => each.opened));
    try {
      const bounds = { milliseconds: LIMITS.clientConnectMilliseconds };
      return this.#choose(await within(first, bounds, late));
    } catch (error) {
      // A rejected token would be rejected by the others too.
      if ((error as RpcError).status !== "unavailable") this.close();
      if (isSecond) latest.close();
      for (const each of this.#pending) if (each.closed) this.#pending.delete(each);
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
