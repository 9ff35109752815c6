/**
 * Serves the link at `/link`: POSTs over HTTP/1.1 and HTTP/2, and WebSocket upgrades.
 *
 * Without a secret or users it serves loopback only, checking both the remote address and the
 * `Host` header, which defeats DNS rebinding. `Origin` must be absent, the same host, or listed,
 * because CORS doesn't cover WebSocket. Bodies and messages are size-checked before they are
 * buffered.
 */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocketServer } from "ws";
import type { WebSocket } from "ws";
import { RefusalPacer } from "../../../shared/api/refusal-pacer.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { readBody } from "../../../shared/peer/gateway/exchange.ts";
import {
  HelloRefusedError,
  exchangeLink,
  screenBatch,
} from "../../../shared/peer/link/link-exchange.ts";
import { serveLink } from "../../../shared/peer/link/link-service.ts";
import type { LinkOptions, LinkSession } from "../../../shared/peer/link/link-service.ts";
import type { Services } from "../../../shared/peer/services.ts";
import { CLOSE_POLICY_VIOLATION, CLOSE_PROTOCOL_ERROR } from "../../../shared/wire/close-codes.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { joinBatches } from "../../../shared/wire/link-codec.ts";
import { LINK_PING, LINK_PONG } from "../../../shared/wire/link.ts";
import type { HttpRequest, HttpResponse } from "../../network/http2/http-handler.ts";
import {
  isOriginAllowed,
  originRefusal,
  refuseUpgrade,
  type OriginHeaders,
} from "../../network/http2/upgrade.ts";
import { clientsLeft, type Grace } from "../../network/drain.ts";
import { sameSecret, secretsOf } from "../../network/same-secret.ts";
import { isLoopbackName } from "../../network/url.ts";
import { addressOf } from "../../network/address-of.ts";

export interface LinkListenerOptions {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The secret that clients present in their hello. Without it, only loopback is served. */
  readonly secret: string | undefined;
  /** A second accepted secret, for a rotation. */
  readonly secretAlso?: string | undefined;
  /** Checks the token of a client that has signed in with the secret. */
  readonly acceptsToken?: (token: string) => boolean;
  /** True if TLS requires a trusted client certificate, which is as good as a secret. */
  readonly knowsCallers: boolean;
  /** Allowed browser origins besides the member's own, such as `https://app.example`. */
  readonly origins: readonly string[];
}

/** Returns whether a request target belongs to the link. */
export function isLinkTarget(target: string): boolean {
  return target === "/link" || target.startsWith("/link?");
}

/** The interval between liveness pings. */
const PING_MILLISECONDS = 20_000;
/** Unanswered pings after which a client with unread data is disconnected. */
const PINGS_BEHIND_MAX = LIMITS.streamStallMilliseconds / PING_MILLISECONDS;

export class LinkListener {
  readonly #services: Services;
  readonly #options: LinkListenerOptions;
  readonly #link: Omit<LinkOptions, "push">;
  readonly #sockets = new WebSocketServer({
    noServer: true,
    perMessageDeflate: false,
    maxPayload: LIMITS.frameBytesMax,
  });
  readonly #sessions = new Map<WebSocket, LinkSession>();
  /** For each link, how many more pings it may miss; undefined if it responded to the last one. */
  readonly #patience = new Map<WebSocket, number | undefined>();
  readonly #refusals = new RefusalPacer();
  #isLeaving = false;
  readonly #pings: NodeJS.Timeout;

  constructor(services: Services, options: LinkListenerOptions) {
    this.#services = services;
    this.#options = options;
    const { clusterId, memberId } = options;
    const secrets = secretsOf(options.secret, options.secretAlso);
    this.#link = {
      clusterId,
      memberId,
      isListed: true,
      accepts: (token) =>
        secrets.length === 0 ||
        secrets.some((each) => sameSecret(token, each)) ||
        options.acceptsToken?.(token) === true,
    };
    this.#pings = setInterval(() => this.#ping(), PING_MILLISECONDS);
    this.#pings.unref();
  }

  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const refusal = this.#refusal(request.socket, request.headers);
    if (refusal !== undefined) {
      return refuseUpgrade(socket, 403, refusal);
    }
    this.#sockets.handleUpgrade(request, socket, head, (link) =>
      this.#serve(link, addressOf(request.socket)),
    );
  }

  request(request: HttpRequest, response: HttpResponse): void {
    const headers = { host: request.header("host"), origin: request.header("origin") };
    const refusal = this.#refusal(request.socket, headers);
    if (refusal !== undefined) {
      refuse(response, 403, refusal);
    } else if (request.method !== "POST") {
      refuse(response, 405, "POST a batch of frames, or open a WebSocket", { allow: "POST" });
    } else if (request.header("content-type") !== "application/cbor") {
      // This also keeps other origins out: browsers send this type only after a CORS preflight.
      refuse(response, 415, "a batch of frames has the content type application/cbor");
    } else {
      void this.#post(request, response);
    }
  }

  /**
   * Drains the links: stops reading, finishes the calls in flight, sends `bye`, and closes the rest
   * after the grace period.
   */
  async leave(grace: Grace): Promise<void> {
    this.#isLeaving = true;
    clearInterval(this.#pings);
    for (const link of this.#sessions.keys()) link.pause();
    const clients = {
      isBusy: () => [...this.#sessions].some(([link, { open }]) => open || link.bufferedAmount > 0),
      isGone: () => this.#sessions.size === 0,
      looked: () => this.#dismiss(),
    };
    await clientsLeft(clients, grace);
    this.close();
  }

  /** Sends `bye` on links without calls in flight. */
  #dismiss(): void {
    for (const [link, session] of this.#sessions) {
      if (!session.open || session.callsInFlight > 0) continue;
      session.leave();
      // Resume to read the client's half of the closing handshake.
      link.resume();
    }
  }

  /** Terminates all links. */
  close(): void {
    clearInterval(this.#pings);
    for (const link of this.#patience.keys()) link.terminate();
    this.#patience.clear();
    this.#sockets.close();
  }

  async #post(request: HttpRequest, response: HttpResponse): Promise<void> {
    const options = { ...this.#link, from: addressOf(request.socket) };
    let bytes = 0;
    let isRefused = false;
    const refused = (): void => void (isRefused = true);
    let respond: () => void;
    try {
      const body = await readBody(request, LIMITS.frameBytesMax, {
        received: (total) => (bytes = total),
        screen: (start) => screenBatch(this.#services, plainBytes(start), options),
      });
      if (body === undefined) return refuseBody(response, bytes);
      const defer = (callback: () => void): void => void setImmediate(callback);
      const exchange = exchangeLink(this.#services, plainBytes(body), {
        ...options,
        defer,
        refused,
      });
      response.onAbort(() => exchange.cancel());
      const batch = joinBatches(await exchange.response);
      respond = () => sendBatch(response, batch);
    } catch (error) {
      refused();
      respond = () => {
        if (error instanceof HelloRefusedError) sendBatch(response, joinBatches(error.batches));
        else refuse(response, error instanceof WireError ? 400 : 500, messageOf(error));
      };
    }
    const delay = isRefused ? this.#delayRefusal(bytes) : 0;
    if (delay > 0) await sleep(delay);
    respond();
  }

  #delayRefusal(bytes: number): number {
    return this.#refusals.delay({ bytes }, performance.now());
  }

  #serve(link: WebSocket, from: string): void {
    this.#patience.set(link, undefined);
    let full = false;
    // The link's other responses mustn't wait, so its next batch does.
    const refused = (bytes: number): void => {
      const delay = this.#delayRefusal(bytes);
      if (delay === 0) return;
      link.pause();
      setTimeout(() => {
        if (!session.open || (!full && !this.#isLeaving)) link.resume();
      }, delay);
    };
    const session = serveLink(
      this.#services,
      {
        send: (batch) => {
          link.send(batch, () => {
            if (!full || link.bufferedAmount > LIMITS.linkUnsentBytesSlow / 2) return;
            full = false;
            if (!this.#isLeaving) link.resume();
            session.drained();
          });
          if (link.bufferedAmount > LIMITS.linkUnsentBytesMax) link.terminate();
          if (!full && link.bufferedAmount > LIMITS.linkUnsentBytesSlow) {
            full = true;
            link.pause();
          }
          return !full;
        },
        // A WebSocket frame's header takes up to 14 bytes.
        messageBytesMax: LIMITS.linkUnsentBytesMax - 14,
        unsentBytes: () => link.bufferedAmount,
        close: (code, reason) => link.close(code, reason),
        defer: (callback) => void setImmediate(callback),
      },
      { ...this.#link, from, refused, push: true, respondsToPings: true },
    );
    const hello = setTimeout(() => {
      if (!session.greeted) link.close(CLOSE_POLICY_VIOLATION, "no hello came");
    }, LIMITS.linkHelloMilliseconds);
    this.#sessions.set(link, session);
    if (this.#isLeaving) link.pause();
    link.binaryType = "nodebuffer";
    link.on("message", (data: Buffer, isBinary) => {
      if (isBinary) session.receive(plainBytes(data));
      else if (session.greeted && data.toString() === LINK_PING) pong(link);
      else link.close(CLOSE_PROTOCOL_ERROR, "frames are binary messages");
    });
    link.on("pong", () => this.#patience.set(link, undefined));
    // The `close` event that follows an error cleans up.
    link.on("error", () => undefined);
    link.on("close", () => {
      clearTimeout(hello);
      this.#patience.delete(link);
      this.#sessions.delete(link);
      session.closed();
    });
  }

  #ping(): void {
    for (const [link, patience] of this.#patience) {
      if (patience === 0) {
        link.terminate();
        continue;
      }
      const first = link.bufferedAmount > 0 ? PINGS_BEHIND_MAX : 1;
      this.#patience.set(link, (patience ?? first) - 1);
      link.ping();
    }
  }

  /** Returns why this client is rejected, or undefined if it is accepted. */
  #refusal(socket: Socket, headers: OriginHeaders): string | undefined {
    const host = headers.host ?? "";
    const isOpen = this.#options.secret === undefined && !this.#options.knowsCallers;
    if (isOpen && !this.#services.auth.isEnabled) {
      if (!isLoopbackAddress(socket.remoteAddress) || !isLoopbackName(host)) {
        return "without a configured secret or clients' certificates the link serves loopback only: set one, or call 127.0.0.1";
      }
    }
    if (isOriginAllowed(headers, this.#options.origins)) return undefined;
    return originRefusal(headers.origin);
  }
}

/** Unsent bytes are a sign of life already, so a client that doesn't read can't pile up pongs. */
function pong(link: WebSocket): void {
  if (link.bufferedAmount === 0) link.send(LINK_PONG);
}

function isLoopbackAddress(address: string | undefined): boolean {
  return address === "::1" || address?.replace(/^::ffff:/, "").startsWith("127.") === true;
}

function plainBytes(buffer: Bytes): Bytes {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.byteLength);
}

function sendBatch(response: HttpResponse, batch: Bytes): void {
  if (response.isOver) return;
  response.writeHead(200, {
    "content-type": "application/cbor",
    "content-length": `${batch.length}`,
    "cache-control": "no-store",
  });
  response.end(batch);
}

/** Refuses a body that wasn't read past its first `bytes`. */
function refuseBody(response: HttpResponse, bytes: number): void {
  if (bytes > LIMITS.frameBytesMax) {
    const text = `a batch holds at most ${LIMITS.frameBytesMax} bytes`;
    refuse(response, 413, text, { connection: "close" });
  } else {
    // An edge's callers share one HTTP/2 connection, so this batch may be small.
    refuse(response, 429, "this connection has too many bytes in flight: try again later");
  }
}

function refuse(
  response: HttpResponse,
  status: number,
  text: string,
  headers: Readonly<Record<string, string>> = {},
): void {
  if (response.isOver) return;
  response.writeHead(status, {
    "content-type": "application/problem+json",
    "cache-control": "no-store",
    ...headers,
  });
  response.end(JSON.stringify({ status, title: text }));
}
