/** `HttpHandler` over `node:http`. */
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { BodyReceiver, HttpHandler, HttpRequest, HttpResponse } from "./http-handler.ts";
import { http } from "./node-http.ts";
import { keepChunksApart } from "./own-chunk.ts";

/** HTTP/1.1: tokens and forwarded headers fit in it. */
const HTTP1_HEADER_BYTES_MAX = 64 * 1024;
/** HTTP/1.1: time for a request's headers (etcd: ReadHeaderTimeout), and between two requests. */
const HTTP1_HEADERS_SECONDS = 300;
const HTTP1_IDLE_SECONDS = 300;

/**
 * Creates the `node:http` server that `Http2Server` needs. A request body may last as long as its
 * response stream (a watch over the gateway), so only headers and idle connections time out.
 */
export function createHttp1Server(handler: HttpHandler): Server {
  const options = {
    headersTimeout: HTTP1_HEADERS_SECONDS * 1000,
    requestTimeout: 0,
    keepAliveTimeout: HTTP1_IDLE_SECONDS * 1000,
    maxHeaderSize: HTTP1_HEADER_BYTES_MAX,
    // Other upgrades, such as the h2c of `curl --http2`, are ignored, and the request is served.
    shouldUpgradeCallback: ({ headers }: IncomingMessage) =>
      headers.upgrade?.toLowerCase() === "websocket",
  };
  return http.createServer(options, (request, response) => serveHttp1(handler, request, response));
}

/** Serves a request with the same handler as HTTP/2. */
export function serveHttp1(
  handler: HttpHandler,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const exchange = new Http1Exchange(request, response);
  handler(exchange, exchange);
}

class Http1Exchange implements HttpRequest, HttpResponse {
  readonly httpVersion = "1.1";
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #abortCallbacks: (() => void)[] = [];
  #hasHead = false;

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.#request = request;
    this.#response = response;
    // `close` reports a broken connection; an unhandled `error` event would crash the process.
    response.on("error", () => {});
    request.on("error", () => {});
    response.on("close", () => {
      if (response.writableFinished) return;
      for (const callback of this.#abortCallbacks) callback();
    });
  }

  get method(): string {
    return this.#request.method ?? "";
  }

  get target(): string {
    return this.#request.url ?? "";
  }

  get socket(): Socket {
    return this.#request.socket;
  }

  header(name: string): string | undefined {
    const value = this.#request.headers[name];
    return Array.isArray(value) ? value.join(", ") : value;
  }

  receive(receiver: BodyReceiver): void {
    const request = this.#request;
    request.on("data", (chunk: Buffer) => receiver.data(chunk));
    request.on("end", () => receiver.end());
    request.on("close", () => {
      if (!request.complete) receiver.aborted();
    });
  }

  pause(): void {
    this.#request.pause();
  }

  resume(): void {
    this.#request.resume();
  }

  hold(): boolean {
    // HTTP/1.1 has one request at a time, which its reader bounds.
    return true;
  }

  get isOver(): boolean {
    return this.#response.writableEnded || this.#response.destroyed;
  }

  get hasHead(): boolean {
    return this.#hasHead;
  }

  writeHead(status: number, headers: Readonly<Record<string, string>> = {}): void {
    this.#hasHead = true;
    // Node sends the head with the first chunk, so a response that ends at once gets a
    // Content-Length.
    this.#response.statusCode = status;
    for (const [name, value] of Object.entries(headers)) this.#response.setHeader(name, value);
  }

  write(body: Bytes | string): boolean {
    if (this.isOver) return false;
    keepChunksApart(this.#response);
    return this.#response.write(body);
  }

  end(body?: Bytes | string): void {
    if (this.isOver) return;
    if (body === undefined) this.#response.end();
    else this.#response.end(body);
  }

  onDrain(callback: () => void): void {
    this.#response.on("drain", callback);
  }

  onAbort(callback: () => void): void {
    this.#abortCallbacks.push(callback);
  }
}
