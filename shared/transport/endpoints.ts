/** The client's endpoints: a ring of servers that speak the link, one of which is current until it fails. */
import { invalid } from "../api/arguments.ts";
import { within } from "../base/time/timers.ts";
import { isBrowser } from "../base/is-browser.ts";
import { CLUSTER_HEADER, OTHER_CLUSTER_STATUS } from "../wire/cluster-identity.ts";
import type { PresentedToken } from "../wire/link.ts";
import type { AskMember } from "./census.ts";
import { RingMemory } from "./ring-memory.ts";
import { Connection } from "./connection.ts";
import { fetchWelcome, postedReplies } from "./unary-call.ts";
import type { ClientPlatform, Endpoint, SocketLike } from "./platform.ts";
import { clientConnectMilliseconds, clientTimeoutMilliseconds } from "../base/link-limits.ts";
import { RpcError } from "../api/errors.ts";
import { unreachableError } from "./unreachable.ts";

export interface Ring<Each extends Endpoint = Endpoint> {
  readonly count: number;
  readonly current: Each;
  /** @internal What recent attempts needed, so that a far store isn't probed in every call (`attempt-timeout.ts`). */
  readonly probeDelay?: { milliseconds: number } | undefined;
  /** @deprecated It has no effect. @hidden */
  readonly pace?: { patienceMilliseconds: number } | undefined;
  /** Returns the endpoint at this distance from the current one. */
  at(offset: number): Each;
  /** Fails over to the next endpoint, unless another call has already left `failed`, or `error` is not its fault. */
  leave(failed: Endpoint, error?: unknown): void;
  /**
   * Called before each use of `current`, on a ring that looks for its nearest endpoint. If it returns
   * a promise, the caller waits for it. That takes at most half of the caller's time, and never rejects.
   */
  locate?(timeoutMilliseconds: number): Promise<void> | undefined;
}

/** Returns all endpoints of a ring, from the one at `offset` on. */
export function endpointsOf<Each extends Endpoint>(ring: Ring<Each>, offset = 0): Each[] {
  return Array.from({ length: ring.count }, (_, position) => ring.at(offset + position));
}

export class FixedRing<Each extends Endpoint> implements Ring<Each> {
  readonly probeDelay = { milliseconds: 0 };
  readonly #all: readonly Each[];
  readonly #memory: RingMemory | undefined;
  /** It is chosen at the first use, because a client that only reads its cache tries no endpoint. */
  #position: number | undefined;

  constructor(all: readonly Each[], memory?: RingMemory) {
    this.#all = all;
    this.#memory = memory;
  }

  get count(): number {
    return this.#all.length;
  }

  get current(): Each {
    return this.at(0);
  }

  at(offset: number): Each {
    this.#position ??= this.#memory?.start() ?? 0;
    return this.#all[(this.#position + offset) % this.count] as Each;
  }

  leave(failed: Endpoint): void {
    if (failed !== this.current) return;
    const from = this.#position as number;
    this.#position = (from + 1) % this.count;
    this.#memory?.left(from);
  }
}

/** One client's connection state over a ring, which other clients may share. */
export class Endpoints extends Connection {
  /** @deprecated Only the SDK uses this. @hidden */
  readonly ring: Ring;
  /** @internal The failure detector's backoff, which outlives each socket. */
  readonly keepaliveBackoff = { addedMilliseconds: 0 };
  /** @deprecated It has no effect. @hidden */
  addedPatienceMilliseconds = 0;

  constructor(ring: Ring) {
    super();
    this.ring = ring;
  }

  /** @deprecated Only the SDK uses this. @hidden */
  leave(failed: Endpoint, error?: unknown): void {
    this.become("disconnected");
    this.ring.leave(failed, error);
  }
}

/** Returns the endpoints at these base URLs, to which `/link` is appended. */
export function endpointsAt(
  given: string | readonly string[],
  platform: ClientPlatform,
  memory: RingMemory = new RingMemory(baseUrls(given), () => platform.now()),
): Endpoints {
  const { census } = memory;
  // With this header, a member of another cluster doesn't run a POST's calls. CORS forbids it in a browser.
  const meantFor = isBrowser() ? undefined : census.pinned?.toString(16);
  const at = (name: string): Endpoint => ({
    name,
    async link(body, { headers: usual, aborter: { signal } }) {
      const headers = meantFor ? { ...usual, [CLUSTER_HEADER]: meantFor } : usual;
      const init = { method: "POST", headers, body, signal };
      const response = await platform.fetch(postUrl(name), init);
      if (!meantFor || response.status !== OTHER_CLUSTER_STATUS)
        return postedReplies(name, response);
      await response.arrayBuffer();
      const text = `${name} belongs to another cluster than ${meantFor}: check endpoints and clusterId`;
      throw new RpcError("unavailable", text, { code: "wrongCluster" });
    },
    dial: () => openSocket(platform, socketUrl(name)),
  });
  const askWith =
    (token: PresentedToken): AskMember =>
    (name) =>
      fetchWelcome(at(name), { role: "client", token }, clientConnectMilliseconds);
  const all = baseUrls(given).map((name, position): Endpoint => ({
    ...at(name),
    admit(welcome, token) {
      const doubt = census.admit(name, welcome, askWith(token));
      if (doubt) return doubt.then(() => memory.responded(position));
      memory.responded(position);
      return undefined;
    },
    admitsAll: census.admitsAll,
    standing: (welcome, token) => census.standing(name, welcome, askWith(token)),
  }));
  return new Endpoints(new FixedRing(all, memory));
}

/**
 * Opens a WebSocket. A binding returns it only once the upgrade is answered. That wait needs a timeout,
 * since all later calls of the client would share a dial that hangs.
 */
export function openSocket(
  platform: ClientPlatform,
  url: string,
): SocketLike | Promise<SocketLike> {
  const opening = platform.openSocket(url);
  if (!("then" in opening)) return opening;
  return within(opening, { milliseconds: clientTimeoutMilliseconds }, () => {
    opening.then((late) => late.close()).catch(() => undefined);
    return unreachableError(`${url} did not respond in time`);
  });
}

/** Accepts http, https, ws and wss URLs, as an array or comma-separated. A path is kept. */
export function baseUrls(given: string | readonly string[]): string[] {
  // An array stringifies to its items, separated by commas.
  const urls = String(given).split(/\s*,\s*/);
  for (const url of urls) {
    if (!/^(http|ws)s?:\/\/[^/?#\s][^?#\s]*$/.test(url)) {
      throw invalid(`endpoint ${JSON.stringify(url)} is not a URL of the form http://host:port`);
    }
  }
  return urls.map((url) => url.replace(/\/+$/, ""));
}

export function socketUrl(base: string): string {
  return `${base.replace(/^http/, "ws")}/link`;
}

export function postUrl(base: string): string {
  return `${base.replace(/^ws/, "http")}/link`;
}
