/**
 * Serves HTTP/2 and HTTP/1.1 on one port. With TLS, ALPN selects the protocol. Otherwise the first
 * bytes do: HTTP/2 with prior knowledge starts with its preface, and no HTTP/1.1 method starts like
 * it. A port can also serve TLS and plaintext together, since no request starts with a handshake's
 * first byte.
 *
 * HTTP/1.1 sockets, including WebSocket upgrades, are handed to a `node:http` server with the bytes
 * already read. The h2c upgrade, which RFC 9113 removed, is not offered.
 */
import type { EventEmitter } from "node:events";
import type { Server as Http1Server, ServerResponse } from "node:http";
import type { AddressInfo, ListenOptions, Socket } from "node:net";
import {
  createServer as createTlsServer,
  type SecureContextOptions,
  type Server as TlsServer,
} from "node:tls";
import type { TLSSocket, TlsOptions } from "node:tls";
import { assert } from "../../../shared/base/assert.ts";
import { Http2Connection, type ConnectionOptions } from "./connection.ts";
import { Listeners } from "./listeners.ts";
import { PREFACE } from "./protocol.ts";
import { refuseUpgrade } from "./upgrade.ts";
import { clientsLeft, type Grace, STOP_LINGER_MILLISECONDS } from "../drain.ts";
import { remoteAlert, speaksWithoutTls } from "../tls/remote-alert.ts";
import type { Http2Stream, StreamListener } from "./stream.ts";
import { STREAMS_MAX, HANDSHAKE_SECONDS } from "./limits.ts";

/**
 * Server pings on an idle connection, and the wait for any sign of life (etcd: --grpc-keepalive-interval,
 * -timeout).
 */
const HTTP2_KEEPALIVE_SECONDS = 7200;
const HTTP2_KEEPALIVE_TIMEOUT_SECONDS = 20;
/** The protocols of a TLS port, in order of preference. */
const PROTOCOLS = ["h2", "http/1.1"];

export interface Http2ServerOptions {
  /** A request over HTTP/2 has begun. */
  onStream(stream: Http2Stream, connection: Http2Connection): StreamListener;
  /**
   * Serves connections that don't speak HTTP/2. It is not listening itself; `close` ends its
   * connections too.
   */
  readonly http1: Http1Server;
  /** Set for a TLS port; ALPN is the server's. */
  readonly tls?: TlsOptions;
  /** A TLS port also serves plaintext clients, which present no certificate. */
  readonly acceptsPlaintext?: boolean;
  /**
   * Called after the handshake. Resolves to undefined to accept the client, or to the reason for
   * rejecting it. It validates every certificate, so `tls.rejectUnauthorized` rejects only clients
   * without one.
   */
  admit?(socket: TLSSocket): Promise<string | undefined>;
  /** Reports a rejected client or a failed handshake. */
  onRefused?(socket: TLSSocket, reason: string): void;
  /** SETTINGS_MAX_CONCURRENT_STREAMS (etcd: --max-concurrent-streams). */
  readonly streamsMax?: number;
  readonly keepaliveSeconds?: number;
  readonly keepaliveTimeoutSeconds?: number;
  /**
   * HTTP/2 handshakes are held until this resolves, so that gRPC clients try another server.
   * HTTP/1.1 is served at once, and a TLS client that offers both gets that.
   */
  readonly handshakesFrom?: Promise<unknown> | undefined;
  /** Sockets that listen already, with a connection limit and an `onError` of their own. */
  readonly listeners?: Listeners;
  /** The connection limit; further connections are closed at once. */
  readonly connectionsMax?: number | undefined;
  /** Reports a connection that couldn't be accepted. */
  onError?(error: Error): void;
}

/** Bytes that rule out HTTP/1.1: a method may start with "PR" (PROPFIND), but none with "PRI". */
const SNIFFED_BYTES = 3;

/** A TLS handshake's first byte: the record's type. */
const TLS_HANDSHAKE = 0x16;

export class Http2Server {
  readonly #listeners: Listeners;
  readonly #tls: TlsServer | undefined;
  readonly #http1: Http1Server;
  readonly #options: Http2ServerOptions;
  readonly #connectionOptions: ConnectionOptions;
  readonly #connections = new Set<Http2Connection>();
  /** Responses over HTTP/1.1 that have not ended. */
  readonly #responses = new Set<ServerResponse>();
  /** Sockets whose first bytes haven't arrived, or that wait for `handshakesFrom`. */
  readonly #undecided = new Map<Socket, { seconds: number; readonly look: () => void }>();
  /** Sockets in their TLS handshake, by address: no event links the raw socket to its TLS socket. */
  readonly #shaking = new Map<string, Socket>();
  /** Sockets that wait for `admit`. */
  readonly #waiting = new Set<Socket>();
  /** Runs only while there is a connection to sweep. */
  #sweeper: NodeJS.Timeout | undefined;
  #greets: boolean;
  #isClosing = false;

  constructor(options: Http2ServerOptions) {
    this.#http1 = options.http1;
    this.#options = options;
    this.#greets = options.handshakesFrom === undefined;
    void options.handshakesFrom?.then(() => {
      this.#greets = true;
      for (const { look } of this.#undecided.values()) look();
    });
    this.#connectionOptions = {
      onStream: (stream, connection) => options.onStream(stream, connection),
      onClose: (connection) => this.#connections.delete(connection),
      held: { bytes: 0 },
      streamsMax: Math.min(options.streamsMax ?? STREAMS_MAX, STREAMS_MAX),
      keepaliveSeconds: options.keepaliveSeconds ?? HTTP2_KEEPALIVE_SECONDS,
      keepaliveTimeoutSeconds: options.keepaliveTimeoutSeconds ?? HTTP2_KEEPALIVE_TIMEOUT_SECONDS,
    };
    this.#tls = options.tls === undefined ? undefined : this.#secure(options.tls);
    this.#listeners =
      options.listeners ??
      new Listeners({
        connectionsMax: options.connectionsMax ?? Infinity,
        onError: (error) => options.onError?.(error),
      });
    // A server that doesn't listen itself starts its checks for slow requests with this event.
    this.#http1.emit("listening");
    // Prepended, because the handler may respond at once.
    this.#http1.prependListener("request", (_request, response) => this.#responds(response));
    this.#listeners.serve((socket) => {
      if (this.#tls === undefined || options.acceptsPlaintext === true)
        this.#sniff(socket, this.#tls);
      else this.#tls.emit("connection", socket);
    });
  }

  #secure(tls: TlsOptions): TlsServer {
    const server = createTlsServer({
      ...tls,
      // Node copies `ALPNProtocols` into its buffer pool for each socket, which then keeps a whole
      // block of up to 64 KiB.
      ALPNCallback: ({ protocols }) => this.#protocolAmong(protocols),
      handshakeTimeout: HANDSHAKE_SECONDS * 1000,
    });
    server.on("connection", (socket: Socket) => {
      const caller = callerOf(socket);
      this.#shaking.set(caller, socket);
      socket.once("close", () => {
        if (this.#shaking.get(caller) === socket) this.#shaking.delete(caller);
      });
    });
    server.on("secureConnection", (socket: TLSSocket) => {
      this.#shaking.delete(callerOf(socket));
      void this.#admit(socket);
    });
    const midway = new WeakSet<TLSSocket>();
    // The only event during a handshake that names its socket. The keys are not used.
    server.on("keylog", (_keys, socket: TLSSocket) => {
      // Otherwise Node silently drops clients with an untrusted certificate. No public option
      // prevents that.
      if (this.#options.admit !== undefined) Reflect.set(socket, "_rejectUnauthorized", false);
      if (midway.has(socket) || socket.remoteAddress === undefined) return;
      // Reading the address once keeps it for the log, for when the socket is gone.
      midway.add(socket);
    });
    server.on("tlsClientError", (error, socket) => {
      this.#options.onRefused?.(socket, handshakeFault(error, midway.has(socket)));
      socket.destroy();
    });
    return server;
  }

  /** A health probe may offer both protocols, as curl and Node's `fetch` do. It must not be held like a gRPC client. */
  #protocolAmong(offered: readonly string[]): string | undefined {
    const preferred = this.#greets ? PROTOCOLS : PROTOCOLS.toReversed();
    return preferred.find((each) => offered.includes(each));
  }

  async #admit(socket: TLSSocket): Promise<void> {
    if (this.#options.admit !== undefined) {
      // Until `admit` resolves, nothing else handles the socket's errors.
      const ignore = (): void => {};
      socket.on("error", ignore);
      this.#waiting.add(socket);
      const refusal = await this.#options.admit(socket).catch((error: unknown) => String(error));
      this.#waiting.delete(socket);
      socket.off("error", ignore);
      if (socket.destroyed) return;
      if (refusal !== undefined) return this.#refuse(socket, refusal);
    }
    if (socket.alpnProtocol === "h2" && this.#greets) this.#serveHttp2(socket);
    else this.#sniff(socket);
  }

  #refuse(socket: TLSSocket, reason: string): void {
    this.#options.onRefused?.(socket, reason);
    socket.on("error", () => {});
    if (socket.alpnProtocol === "h2") socket.destroy();
    else refuseUpgrade(socket, 403, `tls: bad certificate: ${reason}`);
  }

  /** Replaces the certificate of a TLS port; connections that exist keep theirs. */
  setSecureContext(context: SecureContextOptions): void {
    assert(this.#tls !== undefined, "only a TLS port has a certificate");
    this.#tls.setSecureContext(context);
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  /**
   * Rejects if the address can't be bound. Later errors, such as running out of descriptors, go to
   * `onError`. Several `sockets` accept a burst of connections faster (`listeners.ts`).
   */
  listen(options: ListenOptions, sockets?: number): Promise<AddressInfo> {
    return this.#listeners.listen(options, sockets);
  }

  /**
   * Shuts down gracefully: stops accepting, and tells clients to go elsewhere (GOAWAY, or
   * `connection: close` with the next response). Requests in flight finish; what remains after the
   * grace period is destroyed. Upgraded sockets are closed by their owners, and this waits for
   * them.
   */
  async close(grace: Grace): Promise<void> {
    if (this.#isClosing) return;
    this.#isClosing = true;
    let isGone = false;
    const closed = this.#listeners.close().then(() => {
      isGone = true;
    });
    for (const connection of this.#connections) connection.shutdown();
    // None of these has sent a request yet.
    for (const sockets of [this.#undecided.keys(), this.#shaking.values(), this.#waiting]) {
      for (const socket of sockets) socket.destroy();
    }
    for (const response of this.#responses) response.shouldKeepAlive = false;
    const clients = {
      isBusy: () => this.#isBusy(),
      isGone: () => isGone,
      looked: (milliseconds: number) => {
        if (milliseconds >= STOP_LINGER_MILLISECONDS / 2) this.#refuseLate();
      },
    };
    await clientsLeft(clients, grace);
    for (const connection of this.#connections) connection.destroy();
    this.#http1.close();
    this.#http1.closeAllConnections();
    await closed;
    clearInterval(this.#sweeper);
  }

  #isBusy(): boolean {
    if (this.#responses.size > 0) return true;
    for (const connection of this.#connections) if (connection.isBusy) return true;
    return false;
  }

  /** Refuses new requests once clients have had time to learn of the shutdown. */
  #refuseLate(): void {
    for (const connection of this.#connections) connection.refuseStreams();
    this.#http1.closeIdleConnections();
  }

  #responds(response: ServerResponse): void {
    if (this.#isClosing) response.shouldKeepAlive = false;
    this.#responses.add(response);
    response.once("close", () => this.#responses.delete(response));
  }

  /** Detects the protocol from the first bytes. `tls` takes connections that start with a handshake. */
  #sniff(socket: Socket, tls?: TlsServer): void {
    let first: Buffer | undefined;
    const look = (): void => {
      socket.resume();
      if (first !== undefined) decide(Buffer.alloc(0));
    };
    this.#undecided.set(socket, { seconds: 0, look });
    this.#startSweeping();
    const forget = (): void => {
      this.#undecided.delete(socket);
      socket.destroy();
    };
    const decide = (chunk: Buffer): void => {
      const received: Buffer = first === undefined ? chunk : Buffer.concat([first, chunk]);
      first = received;
      const length = Math.min(first.length, SNIFFED_BYTES);
      const isHttp2 = PREFACE.subarray(0, length).equals(first.subarray(0, length));
      if (isHttp2 && length < SNIFFED_BYTES) return;
      if (isHttp2 && !this.#greets) return void socket.pause();
      this.#undecided.delete(socket);
      socket.off("data", decide).off("end", forget).off("error", forget).off("close", forget);
      if (isHttp2) this.#serveHttp2(socket).receive(first);
      else if (first[0] === TLS_HANDSHAKE && tls !== undefined) handOver(socket, first, tls);
      else this.#serveHttp1(socket, first);
    };
    socket.on("data", decide).on("end", forget).on("error", forget).on("close", forget);
  }

  #serveHttp2(socket: Socket): Http2Connection {
    const connection = new Http2Connection(socket, this.#connectionOptions);
    this.#connections.add(connection);
    this.#startSweeping();
    if (this.#isClosing) connection.shutdown();
    return connection;
  }

  #serveHttp1(socket: Socket, first: Buffer): void {
    handOver(socket, first, this.#http1);
    socket.resume();
  }

  #startSweeping(): void {
    this.#sweeper ??= setInterval(() => this.#sweep(), 1000).unref();
  }

  #sweep(): void {
    if (this.#connections.size + this.#undecided.size === 0) {
      clearInterval(this.#sweeper);
      this.#sweeper = undefined;
    }
    for (const connection of this.#connections) connection.sweep();
    for (const [socket, waiting] of this.#undecided) {
      waiting.seconds += 1;
      if (waiting.seconds > HANDSHAKE_SECONDS) socket.destroy();
    }
  }
}

function callerOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}

/** Hands a socket, with the bytes already read, to a server that doesn't listen itself. */
function handOver(socket: Socket, first: Buffer, server: EventEmitter): void {
  socket.pause();
  socket.unshift(first);
  server.emit("connection", socket);
}

/** Describes a failed handshake, in Go's words where possible, because etcd's tools look for them. */
function handshakeFault(error: NodeJS.ErrnoException, hasSeenCertificate: boolean): string {
  if (error.code === "ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE") {
    return "tls: client didn't provide a certificate";
  }
  if (speaksWithoutTls(error)) {
    return "tls: first record does not look like a TLS handshake: the caller speaks without TLS";
  }
  const alert = remoteAlert(error);
  if (alert !== undefined) return alert;
  // Node's TLS, and so a member that rejects this certificate, disconnects without an alert.
  if (hasSeenCertificate && error.code === "ECONNRESET") {
    return "remote error: tls: bad certificate: the caller hung up on it";
  }
  return error.message;
}
