/**
 * Sends one batch of frames to an endpoint and classifies its failures. A broken connection rarely tells
 * whether the request arrived, and then the outcome of a write is unknown.
 */
import { RpcError } from "../api/errors.ts";
import type { Outcome, StatusName, ErrorCode } from "../api/errors.ts";
import { textOf } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { isOriginUnreached, isRefusedAsOverloaded } from "../base/cloudflare-errors.ts";
import { messageOf } from "../base/message-of.ts";
import { limit, within } from "../base/time/timers.ts";
import type { Schedule } from "../base/time/timers.ts";
import { encodeCallFrame, joinFrames } from "../wire/link-codec.ts";
import { LINK_VERSION } from "../wire/link.ts";
import type {
  LinkResponseOf,
  LinkCallFrame,
  LinkMethod,
  LinkReplyFrame,
  LinkRequest,
  LinkRequestOf,
  LinkWelcome,
} from "../wire/link.ts";
import type { WriteIdentity } from "../wire/command.ts";
import { Aborter } from "./aborter.ts";
import {
  cancelledError,
  checkSize,
  deadlineError,
  errorOf,
  decodeReplies,
  withOutcome,
} from "./caller.ts";
import type { Greeting } from "./token.ts";
import type { Endpoint, ResponseLike } from "./platform.ts";
import { unreachableError } from "./unreachable.ts";

export type CallFrame = LinkCallFrame & { readonly kind: "call" };

export interface BatchOptions {
  readonly greeting: Greeting;
  readonly timeoutMilliseconds: number;
  /** The timeout of the whole call, of which this attempt has a part. */
  readonly callMilliseconds?: number;
  readonly signal?: AbortSignal | undefined;
  /** For a caller that runs its own timer: then only this aborts the POST. */
  readonly aborter?: Aborter | undefined;
  /** The timer of the timeout. */
  readonly schedule?: Schedule | undefined;
  /** Whether the frames contain a write. */
  readonly write: boolean;
  heard(welcome: LinkWelcome): void;
}

export interface UnaryOptions extends BatchOptions {
  readonly traceparent?: string | undefined;
  readonly requireLeader: boolean;
}

/** Returns the reply frames. Without `calls` it is only a handshake. */
export async function exchangeFrames(
  endpoint: Endpoint,
  calls: readonly CallFrame[],
  options: BatchOptions,
): Promise<readonly LinkReplyFrame[]> {
  const { write, greeting } = options;
  const hello = { kind: "hello", version: LINK_VERSION, hasWindow: true, ...greeting } as const;
  const body = joinFrames([hello, ...calls].map(encodeCallFrame));
  checkSize(body.length);
  const soleRequest = calls.length === 1 ? calls[0]?.request : undefined;
  const batch = await post(endpoint, body, soleRequest, options);
  const replies = decodeReplies(endpoint.name, batch, write ? "unknown" : "none");
  const [first] = replies;
  checkGreeted(endpoint, first);
  const doubt = first?.kind === "welcome" && endpoint.admit?.(first, greeting.token);
  if (doubt) {
    const bounds = { milliseconds: options.timeoutMilliseconds, signal: options.signal };
    // The member has run the calls, and its cluster may yet turn out to be a restored one.
    const verdict = doubt.catch((error: RpcError) => {
      throw write ? withOutcome(error, "unknown") : error;
    });
    await within(verdict, bounds, (aborted) =>
      (aborted ? cancelledError : deadlineError)({ write }),
    );
  }
  for (const frame of replies) {
    if (frame.kind === "bye") throw errorOf(frame.failure);
    if (frame.kind === "welcome") options.heard(frame);
  }
  return endpoint.refused ? replies.map((frame) => blameEdge(endpoint, frame)) : replies;
}

/** A member checks the edge's password at each call. Returns its refusal as the edge's own failure. */
export function blameEdge(endpoint: Endpoint, frame: LinkReplyFrame): LinkReplyFrame {
  if (!endpoint.refused || !("failure" in frame) || frame.failure.code !== "authFailed")
    return frame;
  const { status, code, message } = endpoint.refused(errorOf(frame.failure));
  return { ...frame, failure: { ...frame.failure, status, code, message } };
}

/** Throws if the first reply of a listed member refuses the edge's hello. */
export function checkGreeted(endpoint: Endpoint, first: LinkReplyFrame | undefined): void {
  if (first?.kind === "bye" && endpoint.refused) throw endpoint.refused(errorOf(first.failure));
}

/** Sends only a hello, and returns the welcome. */
export async function fetchWelcome(
  endpoint: Endpoint,
  greeting: Greeting,
  timeoutMilliseconds: number,
  signal?: AbortSignal,
): Promise<LinkWelcome> {
  const how = { greeting, timeoutMilliseconds, signal, write: false, heard: () => undefined };
  const [first] = await exchangeFrames(endpoint, [], how);
  if (first?.kind === "welcome") return first;
  throw unreachableError(`${endpoint.name} sent no response`);
}

/** Sends a single call and returns its response, or throws its error. */
export async function unaryCall<Method extends LinkMethod>(
  endpoint: Endpoint,
  call: { readonly request: LinkRequestOf<Method>; readonly identity?: WriteIdentity | undefined },
  options: UnaryOptions,
  exchange = exchangeFrames,
): Promise<LinkResponseOf<Method>> {
  const frame = {
    ...options,
    ...call,
    kind: "call",
    id: 1,
    timeoutMilliseconds: roundedTimeout(options.timeoutMilliseconds),
  } as CallFrame;
  for (const reply of await exchange(endpoint, [frame], options)) {
    if (reply.kind === "result") return reply.response as LinkResponseOf<Method>;
    if (reply.kind === "error") throw errorOf(reply.failure);
  }
  const outcome = options.write ? "unknown" : "none";
  throw unreachableError(`${endpoint.name} sent no response`, { outcome });
}

/** Relays merge equal reads, which must not differ by a millisecond of their timeouts. */
export function roundedTimeout(milliseconds: number): number {
  return Math.ceil(Number(milliseconds.toPrecision(3)));
}

const HTTP_STATUSES: Readonly<Record<number, StatusName>> = {
  401: "unauthenticated",
  403: "permissionDenied",
  413: "invalidArgument",
  429: "resourceExhausted",
};

const HTTP_CODES: Readonly<Record<number, ErrorCode>> = {
  401: "tokenRefused",
  403: "forbidden",
  413: "limitExceeded",
  429: "rateLimited",
};

/** The error of a response whose status is neither 200 nor 101. */
export class ResponseError extends RpcError {
  readonly httpStatus: number;

  constructor(endpoint: string, status: number, body: Bytes, outcome: Outcome = "none") {
    const other = status >= 500 ? "unavailable" : "failedPrecondition";
    const otherCode = status >= 500 ? "unreachable" : "unexpectedResponse";
    const text = `${endpoint} responded with HTTP ${status}${reasonOf(body)}`;
    super(HTTP_STATUSES[status] ?? other, text, { code: HTTP_CODES[status] ?? otherCode, outcome });
    this.httpStatus = status;
  }
}

/**
 * Extracts the title of a problem+json body, as members and edges send it, or one line of plain
 * text, in which wrangler names a Worker that isn't running.
 */
function reasonOf(response: Bytes): string {
  try {
    return `: ${(JSON.parse(textOf(response)) as { title: string }).title}`;
  } catch {
    const text = textOf(response).trim();
    return /^\w[ -~]{0,199}$/.test(text) ? `: ${text}` : "";
  }
}

/** Returns the replies in the response to a POST. Its error has the outcome that a write would have. */
export async function postedReplies(endpoint: string, response: ResponseLike): Promise<Bytes> {
  const { status } = response;
  const body = new Uint8Array(await response.arrayBuffer());
  if (status === 200) return body;
  throw new ResponseError(endpoint, status, body, outcomeAfter(status));
}

async function post(
  endpoint: Endpoint,
  batch: Bytes,
  request: LinkRequest | undefined,
  options: BatchOptions,
): Promise<Bytes> {
  const { signal, timeoutMilliseconds, write, schedule } = options;
  const { token } = options.greeting;
  // The hello frame has the token too, but an edge authenticates by the header before it reads the
  // body.
  const bearer = typeof token === "string" && token && { authorization: `Bearer ${token}` };
  const headers = { "content-type": "application/cbor", ...bearer };
  const aborter = options.aborter ?? new Aborter();
  const off = options.aborter
    ? undefined
    : limit({ milliseconds: timeoutMilliseconds, signal, schedule }, () => aborter.abort());
  try {
    return await aborter.race(endpoint.link(batch, { headers, aborter, request }));
  } catch (cause) {
    if (signal?.aborted) throw cancelledError({ write, cause: signal.reason });
    if (aborter.isAborted) throw deadlineError({ write, cause });
    throw brokenError(cause, write);
  } finally {
    off?.();
  }
}

/** Returns the error of a request that got no reply. It is the one rule for whether a write may have arrived. */
export function brokenError(cause: unknown, write: boolean): RpcError {
  if (cause instanceof RpcError) {
    return write || cause.outcome === "none" ? cause : withOutcome(cause, "none");
  }
  const outcome = write && !neverSent(cause) ? "unknown" : "none";
  return unreachableError(messageOf(cause), { outcome, cause });
}

/** Returns the outcome of a write whose POST got this status. A 4xx rejects it before any of its calls runs. */
export function outcomeAfter(status: number): Outcome {
  return status < 500 || isOriginUnreached(status) ? "none" : "unknown";
}

/** After a refusal by an overloaded object, or a refused connection on Node, the request hasn't arrived. */
function neverSent(cause: unknown): boolean {
  if (isRefusedAsOverloaded(cause)) return true;
  return [cause, Object(cause).cause].some((each) => Object(each).code === "ECONNREFUSED");
}
