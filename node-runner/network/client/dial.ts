/**
 * Connects to the first of several endpoints that completes the HTTP/2 handshake. The kernel accepts
 * TCP connections for a process that hangs, so only the server's SETTINGS frame shows that it runs.
 *
 * Attempts overlap, as in Happy Eyeballs (RFC 8305): the next endpoint is tried when the previous
 * one has failed or been silent for a moment. No request is sent before one has won.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { ConnectionOptions } from "node:tls";
import { deferred } from "../../../shared/base/deferred.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { timerDelay } from "../../../shared/base/timer-delay.ts";
import { NoEndpointError, NotHttp2Error } from "./connection.ts";
import type { Connection } from "./connection.ts";
import { openSocket } from "./endpoint.ts";
import type { Endpoint } from "./endpoint.ts";
import { GrpcConnection } from "./grpc-connection.ts";
import type { GrpcOptions } from "./grpc-connection.ts";

const HEAD_START_MILLISECONDS = 250;
/** The pause between two attempts at one endpoint. */
const RETRY_MILLISECONDS = 100;

export interface DialOptions extends Omit<GrpcOptions, "authority"> {
  readonly tls: ConnectionOptions;
  readonly dialMilliseconds: number;
  /** A busy server has this long for the handshake, as it would have for a request. */
  readonly callMilliseconds: number;
  readonly signal: AbortSignal;
}

export interface Dialed {
  readonly endpoint: Endpoint;
  readonly connection: Connection;
}

export type Dial = (endpoints: readonly Endpoint[], options: DialOptions) => Promise<Dialed>;

/** Throws `NoEndpointError`. */
export const dialGrpc: Dial = async (endpoints, options) => {
  const { dialMilliseconds } = options;
  const deadline = performance.now() + dialMilliseconds;
  const headStart = Math.min(HEAD_START_MILLISECONDS, dialMilliseconds / endpoints.length);
  const won = new AbortController();
  const signal = AbortSignal.any([options.signal, won.signal]);
  const reasons = new Map<Endpoint, Error>();

  const keepTrying = async (endpoint: Endpoint, onFailure: () => void): Promise<Dialed> => {
    for (;;) {
      signal.throwIfAborted();
      try {
        const connection = await connect(endpoint, deadline, { ...options, signal });
        if (signal.aborted) connection.close();
        signal.throwIfAborted();
        won.abort();
        return { endpoint, connection };
      } catch (error) {
        // The first reason is kept: a later attempt may only have run out of time.
        if (!reasons.has(endpoint)) reasons.set(endpoint, error as Error);
        onFailure();
        const isLate = performance.now() + RETRY_MILLISECONDS >= deadline;
        if (isLate || error instanceof NotHttp2Error) throw error;
        await pause(RETRY_MILLISECONDS, undefined, { signal });
      }
    }
  };

  let turn = Promise.resolve();
  const attempts = endpoints.map((endpoint) => {
    const failed = deferred();
    const start = turn;
    turn = start
      .then(() =>
        Promise.race([failed.promise, pause(headStart, undefined, { signal, ref: false })]),
      )
      .catch(() => undefined);
    return start.then(() => keepTrying(endpoint, failed.resolve));
  });
  try {
    return await Promise.any(attempts);
  } catch {
    throw new NoEndpointError(endpoints.map((each) => [each.name, reasons.get(each)]));
  }
};

async function connect(
  endpoint: Endpoint,
  deadline: number,
  options: DialOptions,
): Promise<GrpcConnection> {
  const { tls, callMilliseconds, signal } = options;
  const left = (): number => Math.max(1, Math.ceil(deadline - performance.now()));
  const socket = await openSocket(endpoint, tls, { milliseconds: left(), signal });
  const authority = "host" in endpoint.place ? endpoint.place.host : "localhost";
  const connection = new GrpcConnection(socket, { ...options, authority });
  const milliseconds = Math.max(left(), callMilliseconds);
  const giveUp = (): void => {
    const reason = `it accepted the connection, but didn't respond within ${milliseconds} ms`;
    connection.close(new RpcError("unavailable", reason));
  };
  const timer = setTimeout(giveUp, timerDelay(milliseconds));
  signal.addEventListener("abort", giveUp);
  try {
    if (signal.aborted) giveUp();
    await connection.ready;
    return connection;
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", giveUp);
  }
}
