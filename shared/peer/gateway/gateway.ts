/**
 * etcd's JSON gateway, for any runtime: POST of JSON to the paths in `proto/gateway-paths.ts`, by
 * grpc-gateway's rules. Field names are accepted in both spellings and written as in the .proto
 * files. 64-bit integers are strings (numbers are accepted too), bytes are base64, and zero values
 * are omitted. The requests of a stream are consecutive JSON values. Its responses are lines of
 * `{"result": ...}`; a failure ends it with a line of `{"error": ...}`.
 */
import { toJson, type JsonValue, type Message } from "@bufbuild/protobuf";
import { ACTIVITY_METHOD, SPACE_METHOD } from "../../api/activity.ts";
import { AdvisedError } from "../../api/advised-error.ts";
import { RpcError, STATUS } from "../../api/errors.ts";
import { parseTimeout } from "../../api/grpc-timeout.ts";
import { HTTP_STATUS, httpStatusOfError } from "../../api/http-status.ts";
import { requestFromJson } from "../../api/message-json.ts";
import { RefusalPacer, isRefusal } from "../../api/refusal-pacer.ts";
import { textOf } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { messageOf } from "../../base/message-of.ts";
import { shortened } from "../../base/shortened.ts";
import { TENANT_HEADER, originOfHeader } from "../../wire/tenant-header.ts";
import { presentedCredentials } from "../presented-credentials.ts";
import { GATEWAY_PATHS, plainPath } from "../proto/gateway-paths.ts";
import type { ResponseSink, ProtoMethod, StreamHandler } from "../proto/method.ts";
import type { ProtoServices } from "../proto/methods.ts";
import type { CallContext, ReportService } from "../services.ts";
import { readBody } from "./exchange.ts";
import type { GatewayRuntime, PushedRequest, PushedResponse } from "./exchange.ts";
import { HEARTBEAT, HEARTBEAT_HEADER, HEARTBEAT_MILLISECONDS } from "./heartbeat.ts";
import { JsonSplitter } from "./json-splitter.ts";
import { sendLongJson } from "./long-json.ts";

export type Gateway<Request> = (request: Request, response: PushedResponse) => void;

/** The size limit of a request as JSON, given its limit as protobuf: base64 and escapes add to it. */
export function jsonBytesMaxOf(requestBytesMax: number): number {
  return 2 * (requestBytesMax + LIMITS.requestOverheadBytes);
}

const REPORT_REQUEST_BYTES_MAX = 1024;
const JSON_HEADERS = { "content-type": "application/json" };

/** Whether the gateway serves this target. */
export function isGatewayTarget(target: string): boolean {
  return pathOf(target) !== undefined;
}

/** Returns the path after the API version, `/v3/` or `/v3beta/`. */
function pathOf(target: string): string | undefined {
  const [, version = "", path] = /^\/([^/?]+)\/([^?]*)/.exec(target) ?? [];
  return ["v3", "v3beta"].includes(plainPath(version)) ? path : undefined;
}

/** `requestBytesMax` is the limit that the services enforce. */
export function serveGateway<Request extends PushedRequest>(
  services: ProtoServices,
  options: {
    readonly runtime: GatewayRuntime<Request>;
    readonly requestBytesMax: number;
    readonly reports?: ReportService | undefined;
  },
): Gateway<Request> {
  const { runtime } = options;
  const jsonBytesMax = jsonBytesMaxOf(options.requestBytesMax);
  const refusals = new RefusalPacer();
  return (request, response) => {
    const refuseUnread = (refusal: { error: RpcError; status?: number }): void =>
      refuseOnceRead(request, response, { ...refusal, jsonBytesMax });
    const name = methodNameOf(request.target);
    const report = name === undefined ? reportAt(request.target, options.reports) : undefined;
    if (name === undefined && report === undefined) {
      return refuseUnread({ error: new RpcError("notFound", "Not Found") });
    }
    if (request.method !== "POST") {
      const error = new RpcError("unimplemented", "Method Not Allowed");
      return refuseUnread({ error, status: 405 });
    }
    const timeout = request.header("grpc-timeout");
    const milliseconds = timeout === undefined ? Infinity : parseTimeout(timeout);
    if (milliseconds === undefined) {
      const error = new RpcError("invalidArgument", `invalid grpc-timeout: ${timeout}`);
      return refuseUnread({ error });
    }
    const begin = () => new GatewayCall(request, response, { runtime, milliseconds, jsonBytesMax });
    if (report !== undefined) return void serveReport(report, begin());
    const [service, methodName] = (name as string).split("/") as [string, string];
    const method = services[service]?.[methodName];
    if (method === undefined) {
      const text =
        services[service] === undefined
          ? `unknown service ${service}`
          : `unknown method ${methodName} for service ${service}`;
      return refuseUnread({ error: new RpcError("unimplemented", text) });
    }
    const call = begin();
    if (method.kind === "unary") void serveUnary(method, call, refusals);
    else serveStream(method, call);
  };
}

/** Whether the target's method is unary. An unknown target counts as unary. */
export function isUnaryTarget(services: ProtoServices, target: string): boolean {
  const [service = "", method = ""] = (methodNameOf(target) ?? "").split("/");
  return (services[service]?.[method]?.kind ?? "unary") === "unary";
}

/** Returns the target's `package.Service/Method`. */
function methodNameOf(target: string): string | undefined {
  return GATEWAY_PATHS.get(plainPath(pathOf(target) ?? ""));
}

/** One call, with the deadline that its client has set. */
class GatewayCall {
  readonly request: PushedRequest;
  readonly response: PushedResponse;
  readonly runtime: GatewayRuntime<PushedRequest>;
  readonly jsonBytesMax: number;
  readonly deadline: number;
  readonly #hasHeartbeats: boolean;
  #cancelTimer: (() => void) | undefined;
  #cancelHeartbeat: (() => void) | undefined;

  constructor(
    request: PushedRequest,
    response: PushedResponse,
    options: { runtime: GatewayRuntime<PushedRequest>; milliseconds: number; jsonBytesMax: number },
  ) {
    this.request = request;
    this.response = response;
    this.runtime = options.runtime;
    this.jsonBytesMax = options.jsonBytesMax;
    this.deadline = this.runtime.now() + options.milliseconds;
    this.#hasHeartbeats = request.header(HEARTBEAT_HEADER) === "true";
    if (this.#hasHeartbeats) this.#scheduleHeartbeat();
  }

  /** The services' context. At the deadline `expire` responds, and the services see a cancellation. */
  context(expire: (error: RpcError) => void): CallContext {
    const context = callOf(this.request, this.response, this.runtime);
    const left = Math.max(0, this.deadline - this.runtime.now());
    // No timer can wait that long: the call has no deadline.
    if (left > LIMITS.timerMillisecondsMax) return context;
    const callbacks: (() => void)[] = [];
    this.#cancelTimer = this.runtime.schedule(left, () => {
      expire(new RpcError("deadlineExceeded", "context deadline exceeded"));
      for (const callback of callbacks) callback();
    });
    return {
      ...context,
      timeoutMilliseconds: left,
      onCancel(callback) {
        context.onCancel(callback);
        callbacks.push(callback);
      },
    };
  }

  /** Throws `RpcError` if a request that begins with this text is refused. */
  screen(method: ProtoMethod, text: string): void {
    method.screen?.(text, callOf(this.request, this.response, this.runtime));
  }

  /** Screens and parses one request. Throws `RpcError`. */
  decode(method: ProtoMethod, text: string): Message {
    this.screen(method, text);
    return requestFromJson(method.input, text);
  }

  /** Sends the head of a successful stream. */
  beginStream(): void {
    this.response.writeHead(200, JSON_HEADERS);
    if (this.#hasHeartbeats) this.#sendHeartbeat();
  }

  /** The call is complete, or its client has disconnected. */
  over(): void {
    this.#cancelTimer?.();
    this.#cancelHeartbeat?.();
  }

  #scheduleHeartbeat(): void {
    this.#cancelHeartbeat = this.runtime.schedule(HEARTBEAT_MILLISECONDS, () => {
      if (this.response.isOver) return;
      this.#scheduleHeartbeat();
      this.#sendHeartbeat();
      this.runtime.onHeartbeat?.();
    });
  }

  #sendHeartbeat(): void {
    const { response } = this;
    if (response.heartbeat !== undefined) response.heartbeat();
    else if (response.hasHead) response.write(HEARTBEAT);
  }
}

type Report = (call: CallContext) => Promise<object>;

/** Quorate's own reports are plain JSON. They are served here so that they have the gateway's access rules. */
function reportAt(target: string, reports: ReportService | undefined): Report | undefined {
  const path = pathOf(target);
  if (path === ACTIVITY_METHOD) return reports?.activity.bind(reports);
  return path === SPACE_METHOD ? reports?.space.bind(reports) : undefined;
}

async function serveReport(report: Report, call: GatewayCall): Promise<void> {
  const { request, response } = call;
  try {
    const body = await readBody(request, REPORT_REQUEST_BYTES_MAX);
    if (body === undefined || !/^(\{\s*\})?$/.test(textOf(body).trim())) {
      throw new RpcError("invalidArgument", "a report takes no options: send an empty body or {}");
    }
    const json = await report(call.context((error) => refuse(response, error)));
    if (response.isOver) return;
    response.writeHead(200, JSON_HEADERS);
    response.end(JSON.stringify(json));
  } catch (error) {
    refuse(response, rpcErrorOf(error));
  } finally {
    call.over();
  }
}

async function serveUnary(
  method: Extract<ProtoMethod, { kind: "unary" }>,
  call: GatewayCall,
  refusals: RefusalPacer,
): Promise<void> {
  const { request, response, runtime, jsonBytesMax, deadline } = call;
  let bytes = 0;
  try {
    const body = await readBody(request, jsonBytesMax, {
      received: (total) => (bytes = total),
      screen: (start) => call.screen(method, textOf(start)),
    });
    if (body === undefined) {
      const text = `the request is longer than ${jsonBytesMax} bytes`;
      throw new RpcError("resourceExhausted", text);
    }
    const message = call.decode(method, textOf(body));
    const context = call.context((error) => refuse(response, error));
    const reply = await method.handle(message, context);
    call.over();
    if (response.isOver) return;
    const long = method.longMessage?.(reply);
    response.writeHead(200, JSON_HEADERS);
    if (long === undefined) response.end(JSON.stringify(jsonOf(method, reply)));
    else await sendLongJson(method.output, long, response, runtime);
  } catch (error) {
    call.over();
    const failure = rpcErrorOf(error);
    const isPaced = isRefusal(STATUS[failure.status]);
    const delay = isPaced ? refusals.delay({ bytes, deadline }, runtime.now()) : 0;
    if (delay === 0) refuse(response, failure);
    else runtime.schedule(delay, () => refuse(response, failure));
  }
}

function serveStream(method: Exclude<ProtoMethod, { kind: "unary" }>, call: GatewayCall): void {
  const { request, response, jsonBytesMax } = call;
  let isOver = false;
  let handler: StreamHandler<Message> | undefined;
  const finish = (error?: unknown): void => {
    if (isOver) return;
    isOver = true;
    call.over();
    if (!response.isOver) {
      const failure = error === undefined ? undefined : rpcErrorOf(error);
      const status = HTTP_STATUS[failure?.status ?? "ok"];
      if (!response.hasHead) response.writeHead(status, JSON_HEADERS);
      if (failure === undefined) response.end();
      else response.end(`${JSON.stringify({ error: statusOf(failure) })}\n`);
    }
    handler?.closed();
  };
  const sink: ResponseSink<unknown> = {
    send(reply) {
      if (isOver) return true;
      if (!response.hasHead) call.beginStream();
      return response.write(`${JSON.stringify({ result: jsonOf(method, reply) })}\n`);
    },
    isCrowded: () => response.isCrowded?.() === true,
    end: finish,
    pause: () => request.pause(),
    resume: () => request.resume(),
  };
  try {
    handler = method.open(sink, call.context(finish));
    if (isOver) handler.closed();
  } catch (error) {
    finish(error);
  }
  response.onDrain(() => {
    if (!isOver) handler?.drained();
  });
  response.onAbort(() => finish());
  const splitter = new JsonSplitter(jsonBytesMax);
  const requestsMax = method.kind === "serverStream" ? 1 : Infinity;
  let requests = 0;
  const take = (texts: () => readonly string[]): void => {
    // As in etcd, input after the single request of a server stream is ignored.
    if (isOver || requests === requestsMax) return;
    try {
      for (const text of texts().slice(0, requestsMax)) {
        requests += 1;
        handler?.receive(call.decode(method, text));
      }
    } catch (error) {
      finish(error);
    }
  };
  request.receive({
    data: (chunk) => take(() => splitter.push(chunk)),
    end() {
      take(() => splitter.end());
      // An empty body is the empty message.
      if (method.kind === "serverStream") take(() => [""]);
      if (!isOver) handler?.halfClose();
    },
    aborted: () => finish(),
  });
}

/** Client certificates are ignored here: the gateway may be behind a proxy that presents its own. */
export function callOf<Request extends PushedRequest>(
  request: Request,
  response: PushedResponse,
  runtime: GatewayRuntime<Request>,
): CallContext {
  const presented = request.header("grpc-metadata-token") ?? request.header("authorization");
  return {
    caller: presentedCredentials(presented),
    from: runtime.addressOf(request),
    origin: originOfHeader(request.header(TENANT_HEADER)),
    connection: runtime.connectionOf?.(request),
    timeoutMilliseconds: undefined,
    requireLeader: request.header("grpc-metadata-hasleader") === "true",
    traceparent: request.header("traceparent"),
    onCancel: (callback) => response.onAbort(callback),
  };
}

function jsonOf(method: ProtoMethod, reply: unknown): JsonValue {
  return toJson(method.output, method.message(reply), { useProtoFieldName: true });
}

export function rpcErrorOf(error: unknown): RpcError {
  if (error instanceof RpcError) return error;
  return new RpcError("unknown", messageOf(error));
}

/** Returns the error as the JSON of google.rpc.Status. Its details have the advice, if any. */
export function statusOf(error: RpcError) {
  const type = "type.googleapis.com/google.rpc.LocalizedMessage";
  const details =
    error instanceof AdvisedError ? [{ "@type": type, locale: "en", message: error.detail }] : [];
  return { code: STATUS[error.status], message: shortened(error.message), details };
}

/**
 * Sends an error after the body has arrived. Over HTTP/2 an earlier response ends in a stream reset,
 * which some clients treat as a connection failure.
 */
function refuseOnceRead(
  request: PushedRequest,
  response: PushedResponse,
  refusal: { error: RpcError; status?: number; jsonBytesMax: number },
): void {
  readBody(request, refusal.jsonBytesMax).then(
    () => refuse(response, refusal.error, refusal.status),
    // The client is gone.
    () => undefined,
  );
}

/** Sends an error response in grpc-gateway's format. */
export function refuse(
  response: PushedResponse,
  error: RpcError,
  status = httpStatusOfError(error),
): void {
  if (response.isOver) return;
  // Clients retry a response with this header by themselves, which is safe only if it had no effect.
  const isRetryable = status === 503 && error.outcome === "none";
  const headers = isRetryable ? { ...JSON_HEADERS, "retry-after": "1" } : JSON_HEADERS;
  if (!response.hasHead) response.writeHead(status, headers);
  // `error` repeats the text for clients of etcd 3.4 and older.
  const body = statusOf(error);
  response.end(JSON.stringify({ error: body.message, ...body }));
}
