/**
 * The gRPC server on top of the HTTP/2 server: validates a request's headers, finds its method, and
 * starts the call. Error texts are grpc-go's, because clients and their tests expect them.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { STATUS } from "../../../shared/api/errors.ts";
import { RefusalPacer } from "../../../shared/api/refusal-pacer.ts";
import type { Http2Connection } from "../http2/connection.ts";
import { ERROR } from "../http2/protocol.ts";
import type { RequestHead } from "../http2/request-head.ts";
import { IGNORED, type Http2Stream, type StreamListener } from "../http2/stream.ts";
import { CallThrottle } from "./call-throttle.ts";
import type { GrpcQueue } from "./grpc-queue.ts";
import type { CallEnvironment, CallHead, CallRoute } from "./call.ts";
import { parseTimeout } from "../../../shared/api/grpc-timeout.ts";
import { CallDeadlines } from "./deadline.ts";
import type { GrpcObserver, MethodInfo, Services } from "./service.ts";
import { type Failure, failureReply, OVERLOAD } from "./status.ts";
import { StreamingCall } from "./stream-call.ts";
import { UnaryCall } from "./unary-call.ts";
import { STREAMS_MAX } from "../http2/limits.ts";

export interface GrpcOptions {
  readonly services: Services;
  /** The maximum size of a request message (etcd: --max-request-bytes plus 512 KiB). */
  readonly messageBytesMax?: number;
  readonly observer?: GrpcObserver;
  /** The maximum number of running handlers per connection, including those of cancelled calls. */
  readonly callsMax?: number;
  /** The queues that the unary calls of some services must pass, by the service's name. */
  readonly queues?: Readonly<Record<string, GrpcQueue>>;
  /** The services whose calls wait only behind calls of their own connection, and are never throttled. */
  readonly urgent?: readonly string[];
  /** The paths of the methods of which some calls wait in the service's own queue, while others pass it. */
  readonly partlyQueued?: readonly string[];
  onUnexpectedError?(error: unknown, info: MethodInfo): void;
  onLimitExceeded?(failure: Failure, info: MethodInfo): void;
}

const TYPES = {
  unary: "unary",
  clientStream: "client_stream",
  serverStream: "server_stream",
  bidi: "bidi_stream",
} as const;

const CONTENT_TYPE = "application/grpc";

/** Returns whether `GrpcServer.accept` should handle a request; others are plain HTTP. */
export function isGrpc(head: RequestHead): boolean {
  return head.header("content-type")?.startsWith(CONTENT_TYPE) ?? false;
}

export class GrpcServer {
  readonly #methods = new Map<string, CallRoute>();
  readonly #services: ReadonlySet<string>;
  readonly #environment: CallEnvironment;
  readonly #callsMax: number;

  constructor(options: GrpcOptions) {
    this.#services = new Set(Object.keys(options.services));
    for (const [service, methods] of Object.entries(options.services)) {
      for (const [name, method] of Object.entries(methods)) {
        const info: MethodInfo = { service, method: name, type: TYPES[method.kind] };
        const queue = method.kind === "unary" ? options.queues?.[service] : undefined;
        const path = `/${service}/${name}`;
        const isPartlyQueued = options.partlyQueued?.includes(path) === true;
        const isUrgent = options.urgent?.includes(service) === true;
        const throttle = queue && !isUrgent ? new CallThrottle({ isPartlyQueued }) : undefined;
        this.#methods.set(path, { method, info, queue, throttle, isUrgent });
        options.observer?.serves?.(info);
      }
    }
    this.#callsMax = options.callsMax ?? STREAMS_MAX;
    this.#environment = {
      messageBytesMax:
        options.messageBytesMax ?? LIMITS.requestBytesMax + LIMITS.requestOverheadBytes,
      deadlines: new CallDeadlines(),
      refusals: new RefusalPacer(),
      observer: options.observer,
      onUnexpectedError: (error, info) => options.onUnexpectedError?.(error, info),
      onLimitExceeded: (failure, info) => options.onLimitExceeded?.(failure, info),
    };
  }

  /** Begins the call that this stream carries. */
  accept(stream: Http2Stream, connection: Http2Connection): StreamListener {
    const { head } = stream;
    const contentType = head.header("content-type");
    if (contentType !== CONTENT_TYPE && !isContentType(contentType)) {
      const message = `invalid gRPC request content-type ${quote(contentType ?? "")}`;
      return refuse(stream, STATUS.invalidArgument, message, 415);
    }
    if (head.method !== "POST") {
      const message = `Received a HEADERS frame with :method ${quote(head.method)} which should be POST`;
      return refuse(stream, STATUS.internal, message, 405);
    }
    const route = this.#methods.get(head.path);
    if (route === undefined) return refuse(stream, STATUS.unimplemented, this.#unknown(head.path));
    const encoding = head.header("grpc-encoding");
    if (
      encoding !== undefined &&
      encoding !== "" &&
      encoding !== "gzip" &&
      encoding !== "identity"
    ) {
      const message = `grpc: Decompressor is not installed for grpc-encoding ${quote(encoding)}`;
      return refuse(stream, STATUS.unimplemented, message);
    }
    const timeout = head.header("grpc-timeout");
    const timeoutMilliseconds = timeout === undefined ? Infinity : parseTimeout(timeout);
    if (timeoutMilliseconds === undefined) {
      const message = `malformed grpc-timeout: ${quote(timeout ?? "")}`;
      return refuse(stream, STATUS.internal, message, 400);
    }
    if (connection.runningCalls >= this.#callsMax) {
      stream.reset(ERROR.refusedStream);
      return IGNORED;
    }
    const surplus = route.throttle?.surplusOf(connection);
    if (route.queue && surplus?.refuses(timeoutMilliseconds, performance.now())) {
      route.queue.refusedCount += 1;
      return new ShedCall(stream);
    }
    const call = { route, surplus, timeoutMilliseconds, isGzip: encoding === "gzip" };
    return this.#begin(call, stream, connection);
  }

  #begin(head: CallHead, stream: Http2Stream, connection: Http2Connection): StreamListener {
    const listener = { stream, connection, environment: this.#environment };
    if (head.route.method.kind === "unary") return new UnaryCall(head, listener);
    const call = new StreamingCall(head, listener);
    call.start();
    return call;
  }

  #unknown(path: string): string {
    const slash = path.lastIndexOf("/");
    if (slash <= 0) return `malformed method name: ${quote(path)}`;
    const service = path.slice(1, slash);
    const method = path.slice(slash + 1);
    return this.#services.has(service)
      ? `unknown method ${method} for service ${service}`
      : `unknown service ${service}`;
  }
}

/** Refuses a call without reading it. An earlier response would reset the stream, which counts against the client. */
class ShedCall implements StreamListener {
  readonly #stream: Http2Stream;

  constructor(stream: Http2Stream) {
    this.#stream = stream;
  }

  onEnd(): void {
    this.#stream.respond(failureReply(OVERLOAD), true);
  }

  onData(): void {}
  onWritable(): void {}
  onReset(): void {}
}

/** "application/grpc", alone or with a subtype or parameters. */
function isContentType(contentType: string | undefined): boolean {
  const next = contentType?.[CONTENT_TYPE.length];
  return (
    contentType !== undefined &&
    contentType.startsWith(CONTENT_TYPE) &&
    (next === undefined || next === "+" || next === ";")
  );
}

function refuse(
  stream: Http2Stream,
  code: number,
  message: string,
  httpStatus = 200,
): StreamListener {
  stream.respond(failureReply({ code, message }, httpStatus), true);
  return IGNORED;
}

function quote(text: string): string {
  return JSON.stringify(text);
}
