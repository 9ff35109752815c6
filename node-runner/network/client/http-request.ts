/** HTTP/1.1 requests to a member or an edge, with the same TLS options and errors as gRPC. */
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { leadingErrorCodeOf, RpcError } from "../../../shared/api/errors.ts";
import { STATUS_OF_HTTP } from "../../../shared/api/http-status.ts";
import type { StatusName } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { statusNameOf, NoEndpointError } from "./connection.ts";
import { reasonOf, urlOf } from "./endpoint.ts";
import type { Endpoint } from "./endpoint.ts";

export interface HttpRequest {
  /** A GET is retried after a failure, and doesn't sign in. */
  readonly method: "GET" | "POST" | "PUT" | "DELETE";
  readonly path: string;
  /** Anything but bytes is sent as JSON. */
  readonly body?: Bytes | object;
  /** Replaces the client's time limit for a call. */
  readonly timeoutMilliseconds?: number;
  /** Returns a response with an error status, instead of throwing. */
  readonly acceptsAnyStatus?: boolean;
  /** Asks the first endpoint once, without waiting for its gRPC connection. */
  readonly isProbe?: boolean;
}

export interface HttpResult {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** When the request was sent and when the headers arrived, by `Date.now()`. */
  readonly sentAt: number;
  readonly receivedAt: number;
  /** When the server's certificate expires; undefined without TLS. */
  readonly certificateEnd: Date | undefined;
  /** Throws `RpcError` if the body isn't JSON. */
  json(): unknown;
}

export interface HttpOptions {
  readonly tls: ConnectionOptions;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
}

/** Lets the kernel notice that the other end of a quiet stream is gone. */
const TCP_KEEPALIVE_MILLISECONDS = 10_000;
/** The longest body that is read into memory: far above a member's metrics. */
const BODY_BYTES_MAX = 64 * 1024 * 1024;
/** How much of an unexpected body an error quotes. */
const QUOTED_BYTES_MAX = 300;

/** Resolves when the response's headers have arrived, whatever its status. Throws `RpcError`. */
export function sendHttp(
  endpoint: Endpoint,
  { method, path, body }: HttpRequest,
  { tls, headers, signal }: HttpOptions,
): Promise<IncomingMessage> {
  const { isSecure, place } = endpoint;
  // An `import` of these modules would also load Node's `fetch`.
  const { request: send } = isSecure
    ? process.getBuiltinModule("node:https")
    : process.getBuiltinModule("node:http");
  const isBytes = body instanceof Uint8Array;
  const content = isBytes || body === undefined ? body : Buffer.from(JSON.stringify(body));
  const type = isBytes ? "application/octet-stream" : "application/json";
  // An edge may be mounted below a path.
  const base = "path" in place ? "" : new URL(urlOf(endpoint)).pathname.replace(/\/+$/, "");
  return new Promise((resolve, reject) => {
    const request = send({
      ...("path" in place ? { socketPath: place.path } : place),
      ...(isSecure && tls),
      method,
      path: `${base}${path}`,
      headers: {
        ...(content !== undefined && { "content-type": type, "content-length": content.length }),
        ...headers,
      },
      signal,
    });
    let isConnected = false;
    request.setSocketKeepAlive(true, TCP_KEEPALIVE_MILLISECONDS);
    request.once("socket", (socket) => {
      if (!socket.connecting) isConnected = true;
      else socket.once(isSecure ? "secureConnect" : "connect", () => (isConnected = true));
    });
    request.once("response", resolve);
    request.on("error", (cause) => {
      const error = interrupted(cause, signal);
      if (isConnected || signal.aborted) reject(error);
      else reject(new NoEndpointError([[endpoint.name, error]]));
    });
    request.end(content);
  });
}

/** The error of a request that was cut off, by its signal or by the network. */
export function interrupted(cause: unknown, signal: AbortSignal): RpcError {
  if (cause instanceof RpcError) return cause;
  if (!signal.aborted) return new RpcError("unavailable", reasonOf(cause as Error), { cause });
  return (signal.reason as Error).name === "TimeoutError"
    ? new RpcError("deadlineExceeded", "context deadline exceeded")
    : new RpcError("canceled", "the request was canceled");
}

export async function readBody(
  response: IncomingMessage,
  signal: AbortSignal,
  bytesMax = BODY_BYTES_MAX,
): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of response as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > bytesMax) throw new RpcError("resourceExhausted", "the response is too large");
    }
  } catch (cause) {
    throw interrupted(cause, signal);
  }
  return Buffer.concat(chunks);
}

/** Throws the error that a response with a status other than 2xx describes. */
export async function assertOk(response: IncomingMessage, signal: AbortSignal): Promise<void> {
  const { statusCode = 0 } = response;
  if (statusCode >= 200 && statusCode < 300) return;
  const body = await readBody(response, signal);
  const fallback = STATUS_OF_HTTP[statusCode] ?? "unknown";
  let json: unknown;
  try {
    json = JSON.parse(body.toString());
  } catch {
    // A proxy's error page is quoted below.
  }
  const quoted = body.toString("utf8", 0, QUOTED_BYTES_MAX).trim();
  throw (
    errorOfJson(json, fallback) ??
    new RpcError(fallback, `HTTP status ${statusCode} ${quoted}`.trimEnd())
  );
}

type Fields = Readonly<Record<string, unknown>>;

/** Reads the gateway's `{code, message}` and the edge's problem JSON `{code, title}`, which says more. */
export function errorOfJson(json: unknown, fallback: StatusName): RpcError | undefined {
  const outer = (json ?? {}) as Fields;
  // A stream wraps its error. Elsewhere that field is a text.
  const fields = outer["error"] instanceof Object ? (outer["error"] as Fields) : outer;
  const { code, message, title = message } = fields;
  if (typeof title !== "string") return undefined;
  return new RpcError(statusNameOf(code) ?? fallback, title, { code: leadingErrorCodeOf(title) });
}

/** Sends a request and reads its whole response. Throws `RpcError`, also for an error status. */
export async function fetchHttp(
  endpoint: Endpoint,
  request: HttpRequest,
  options: HttpOptions,
): Promise<HttpResult> {
  const sentAt = Date.now();
  const response = await sendHttp(endpoint, request, options);
  const receivedAt = Date.now();
  const end = endpoint.isSecure
    ? // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- `node:https` made the socket
      (response.socket as TLSSocket).getPeerCertificate().valid_to
    : undefined;
  if (request.acceptsAnyStatus !== true) await assertOk(response, options.signal);
  const body = await readBody(response, options.signal);
  const json = (): unknown => {
    try {
      return JSON.parse(body.toString());
    } catch (cause) {
      throw new RpcError("internal", `${request.path} didn't respond with JSON`, { cause });
    }
  };
  const certificateEnd = end === undefined ? undefined : new Date(end);
  const { statusCode: status = 0, headers } = response;
  return { status, headers, body, sentAt, receivedAt, certificateEnd, json };
}
