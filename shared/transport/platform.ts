/**
 * The client's runtime dependencies: WebSocket, `fetch`, clock and randomness. The defaults are the
 * globals of Node, browsers and Workers. Tests and other runtimes inject their own.
 */
import type { RpcError } from "../api/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import type { LinkRequest, LinkWelcome, PresentedToken } from "../wire/link.ts";
import type { Aborter } from "./aborter.ts";
import type { Standing } from "./census.ts";

/** The part of the WHATWG WebSocket that the client uses. */
export interface SocketLike {
  /** If this is 1, the socket is already open and no "open" event follows. */
  readonly readyState?: number;
  binaryType: string;
  readonly bufferedAmount?: number;
  /** The bytes that have arrived, also of an incomplete message. Browsers and Workers don't tell. */
  readonly receivedBytes?: number | undefined;
  /** @internal If the socket waits behind the other dials of its process, this resolves when its own begins. */
  readonly turn?: Promise<void> | undefined;
  send(data: Bytes | string): void;
  close(code?: number, reason?: string): void;
  addEventListener(type: "open", listener: () => void): void;
  addEventListener(type: "error", listener: (event: { message?: string }) => void): void;
  addEventListener(type: "message", listener: (event: { data?: unknown }) => void): void;
  addEventListener(
    type: "close",
    listener: (event: { code?: number; reason?: string }) => void,
  ): void;
}

export interface ResponseLike {
  readonly status: number;
  arrayBuffer(): Promise<ArrayBuffer>;
}

/** The part of `fetch` that the client uses. */
export type FetchLike = (
  url: string,
  init: {
    method: string;
    headers: Record<string, string>;
    body: Bytes;
    signal: AbortSignal;
  },
) => Promise<ResponseLike>;

/** A member, an edge or a replica. */
export interface Endpoint {
  /** It tells the endpoint from the others of its ring. An endpoint at a URL has that as its name. */
  readonly name: string;
  /** Whether it is a Durable Object that hibernates while it is idle. */
  readonly isServerless?: boolean;
  /**
   * Sends a batch of frames, and returns the replies. A transport that can't abort ignores `aborter`.
   * `request` is the batch's only call, for an endpoint that routes by it.
   */
  link(
    batch: Bytes,
    how: { headers: Record<string, string>; aborter: Aborter; request?: LinkRequest | undefined },
  ): Promise<Bytes>;
  /** Opens a WebSocket to the link. With `signal`, it may outlast the connect timeout. */
  dial(signal?: AbortSignal): SocketLike | Promise<SocketLike>;
  /** @internal Checks the cluster in its welcome, as `Census.admit` does. No reply counts before that. */
  admit?(welcome: LinkWelcome, token: PresentedToken): Promise<void> | undefined;
  /** @internal Whether `admit` accepts every cluster, so that a reply counts without a welcome. */
  readonly admitsAll?: boolean;
  /** @internal Returns what an open socket must go on checking after `admit`, as `Census.standing` does. */
  standing?(welcome: LinkWelcome, token: PresentedToken): Standing | undefined;
  /** @internal Returns the error for its refusal of credentials that aren't the caller's. */
  refused?(error: RpcError): RpcError;
}

/** The parts of the runtime that the option `platform` can override. */
export interface ClientPlatform {
  /** Opens a WebSocket. */
  openSocket(url: string): SocketLike | Promise<SocketLike>;
  /** Sends the requests of the "post" transport. */
  fetch: FetchLike;
  /** A monotonic clock in milliseconds, with an arbitrary origin. */
  now(): number;
  /** A random number in [0, 1), for jitter. */
  random(): number;
  /** Cryptographically random bytes, for unique IDs. */
  randomBytes(count: number): Bytes;
}

interface Events {
  addEventListener?(type: string, listener: () => void): void;
  removeEventListener?(type: string, listener: () => void): void;
}

/** The globals are read on use, so that importing the client has no side effects. */
interface Globals extends Events {
  readonly document?: Events & { readonly hidden?: boolean };
  readonly WebSocket: new (url: string) => SocketLike;
  readonly fetch: FetchLike;
  /** Only Workers have this. */
  readonly WebSocketPair?: new () => { readonly 0: { readonly readyState: number } };
  readonly crypto: { getRandomValues(bytes: Uint8Array<ArrayBuffer>): Bytes };
}

const globals = globalThis as unknown as Globals;

/**
 * A monotonic clock that advances with the faster of the platform's two clocks. `performance.now`
 * may stop while the machine sleeps, and the wall clock may step back. A lease holder must never
 * underestimate the elapsed time.
 *
 * In workerd each request has a clock of its own, which its timers can hold back. Only a reading above
 * the highest counts there, or each switch from a lagging request to another would add the lag again.
 *
 * The clock starts at its first reading, because Next.js refuses to prerender a page whose `connect` reads the time.
 */
function monotonicClock(): () => number {
  let total = 0;
  let monotonic = Infinity;
  let wall = Infinity;
  let source: DateConstructor | undefined;
  const hasManyClocks = isWorkerd();
  return () => {
    const nextMonotonic = performance.now();
    const nextWall = Date.now();
    const elapsed = Math.max(0, nextMonotonic - monotonic);
    // The wall clock steps by whole milliseconds. Counting each step would make a busy client's time run fast.
    const isWallAhead = nextWall - wall > elapsed + 1;
    total += isWallAhead ? nextWall - wall : elapsed;
    // A test's fake timers replace `Date`, and their readings don't compare with the real ones.
    const keepsHighest = hasManyClocks && source === Date;
    monotonic = keepsHighest ? Math.max(monotonic, nextMonotonic) : nextMonotonic;
    wall = keepsHighest ? Math.max(wall, nextWall) : nextWall;
    source = Date;
    return total;
  };
}

/**
 * Returns a function that tells whether the current Worker request is still the one that called
 * this; in other runtimes it is always true. workerd exposes no request ID, but it throws when one
 * request reads a socket of another.
 */
export function markRequest(): () => boolean {
  const pair = globals.WebSocketPair && new globals.WebSocketPair();
  return () => {
    try {
      return pair?.[0].readyState !== -1;
    } catch {
      return false;
    }
  };
}

export function defaultPlatform(): ClientPlatform {
  return {
    openSocket: (url) => new globals.WebSocket(url),
    fetch: (url, init) => globals.fetch(url, init),
    now: monotonicClock(),
    random: Math.random,
    randomBytes: (count) => globals.crypto.getRandomValues(new Uint8Array(count)),
  };
}

/**
 * Calls `listener` when a page regains its network or becomes visible, as it does after a sleep. Returns a
 * function that stops listening. Servers have no such events.
 */
export function onWake(listener: () => void): () => void {
  const { document } = globals;
  const scope: Events = isWorkerd() ? {} : globals;
  const changed = (): void => {
    if (!document?.hidden) listener();
  };
  scope.addEventListener?.("online", listener);
  document?.addEventListener?.("visibilitychange", changed);
  return () => {
    scope.removeEventListener?.("online", listener);
    document?.removeEventListener?.("visibilitychange", changed);
  };
}

/** Resolves once the socket is open, and rejects if it fails before that. */
export function whenOpen(socket: SocketLike): Promise<void> {
  return new Promise((resolve, reject) => {
    const failed = (): void => reject(new Error("the WebSocket did not open"));
    socket.addEventListener("error", failed);
    socket.addEventListener("close", failed);
    if (socket.readyState === 1) resolve();
    else socket.addEventListener("open", () => resolve());
  });
}
