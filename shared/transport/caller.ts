/**
 * The client's transport interface, and the errors that transports share. `LinkCaller` (WebSocket)
 * and `UnaryCaller` (POST) implement it. Both fail over between endpoints, and retry a
 * write that may have been applied only with its idempotency key (`retry-loop.ts`).
 */
import { RpcError } from "../api/errors.ts";
import type { ErrorCode, Outcome, StatusName } from "../api/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import * as LIMITS from "../base/link-limits.ts";
import { decodeReplyBatch } from "../wire/link-codec.ts";
import type {
  LinkResponseOf,
  LinkFailure,
  LinkMethod,
  LinkReplyFrame,
  LinkRequestOf,
  WatchCreate,
  WatchedEvent,
  LinkWatchResponse,
} from "../wire/link.ts";
import { unreachableError } from "./unreachable.ts";

/** Options that every call accepts. */
export interface CallOptions {
  /** Cancels the call. The outcome of a cancelled write is unknown. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Time until the call fails as `deadlineExceeded`, retries included. Defaults to the client's
   * timeout.
   */
  readonly timeoutMilliseconds?: number | undefined;
  /** A W3C `traceparent` header. The members' spans become part of that trace. */
  readonly traceparent?: string | undefined;
}

/** Picks the call options out of a larger options object. */
export function pickCallOptions(options: CallOptions): CallOptions {
  const { signal, timeoutMilliseconds, traceparent } = options;
  return { signal, timeoutMilliseconds, traceparent };
}

/** Receives a watch's responses. It must be a plain object, because transports spread it. */
export interface WatchListener {
  response(response: LinkWatchResponse): void;
  /** Called once, after the last response. */
  end(error: RpcError): void;
  /** @internal Whether a timeout runs until the watch opens. */
  hasDeadline?(): boolean;
}

export interface WatchHandle {
  close(): void;
  /**
   * Requests a progress notification: a response without events, sent once the watch has caught up.
   */
  progress?(): void;
  /** Adds a watch to the same stream. Only a WebSocket has this and `cancel`. */
  create?(create: WatchCreate): void;
  cancel?(watchId: bigint): void;
}

/** Runs a write that takes several requests, each of which must carry the signal that `work` gets. */
export type InTurn = <Result extends { readonly revision: number }>(
  bounds: Pick<CallOptions, "signal" | "timeoutMilliseconds">,
  work: (signal: AbortSignal | undefined) => Promise<Result>,
) => Promise<Result>;

export interface Caller {
  /** Present if the client is ordered: it gives the write one place among the others. */
  readonly inTurn?: InTurn | undefined;
  /** The default timeout of a call. */
  readonly timeoutMilliseconds?: number;
  /** True once the transport is closed; all further calls fail. */
  readonly closed?: boolean;
  call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options?: CallOptions,
  ): Promise<LinkResponseOf<Method>>;
  /** Opens a watch on a stream of its own. Rejects if no endpoint can be reached in time. */
  watch(create: WatchCreate, listener: WatchListener, traceparent?: string): Promise<WatchHandle>;
  /** Reports events that a watch has dropped as duplicates, for a caller that accounts for memory. */
  discarded?(events: readonly WatchedEvent[]): void;
  close(): void;
}

/** Converts a failure frame to an `RpcError`. */
export function errorOf(failure: LinkFailure): RpcError {
  // A newer member may send names that this client doesn't know; they are passed through.
  return new RpcError(
    failure.status as StatusName,
    failure.message,
    failure as LinkFailure & { code: ErrorCode | undefined },
  );
}

interface Abandoned {
  /** Whether the call was a write that may have been applied. */
  readonly write: boolean;
  readonly cause?: unknown;
}

/** The error of a call that its caller cancelled. */
export function cancelledError(how: Abandoned): RpcError {
  return abandoned("canceled", "the call was cancelled", how);
}

export function deadlineError(how: Abandoned): RpcError {
  return abandoned("deadlineExceeded", "the request timed out", how);
}

function abandoned(
  code: "canceled" | "deadlineExceeded",
  text: string,
  { write, cause }: Abandoned,
): RpcError {
  return new RpcError(code, text, { code, outcome: write ? "unknown" : "none", cause });
}

/** Decodes a member's batch of reply frames. */
export function decodeReplies(
  endpoint: string,
  batch: Bytes,
  outcome: Outcome = "none",
): readonly LinkReplyFrame[] {
  try {
    return decodeReplyBatch(batch);
  } catch (cause) {
    const text = `${endpoint} does not speak the link protocol`;
    throw unreachableError(text, { outcome, cause });
  }
}

/** Rejects a request that exceeds the frame limit, before it is sent. */
export function checkSize(bytes: number): void {
  if (bytes <= LIMITS.frameBytesMax) return;
  const text = `the request is too large: ${bytes} bytes, and the limit is ${LIMITS.frameBytesMax}`;
  throw new RpcError("invalidArgument", text, { code: "requestTooLarge" });
}

/** The error of calls that were in flight when the client was closed, or were made afterwards. */
export function closedError(): RpcError {
  return new RpcError("canceled", "the client was closed", { code: "clientClosed" });
}

export function isClosed(error: unknown): boolean {
  return error instanceof RpcError && error.code === "clientClosed";
}

/** Whether the call had no effect and a retry may succeed. */
export function mayRepeat(error: unknown): error is RpcError & { readonly outcome: "none" } {
  return error instanceof RpcError && error.outcome === "none" && error.status === "unavailable";
}

/** The codes with which a member that was reached says that it can't serve a call now. */
const MEMBER_OUTAGES: readonly (ErrorCode | undefined)[] = [
  "noLeader",
  "leaderChanged",
  "stopped",
  "unhealthy",
  "notCapable",
  "authOldRevision",
  "timeout",
  "timeoutDueToLeaderFail",
  "timeoutDueToConnectionLost",
  "timeoutWaitAppliedIndex",
];

/** Whether an `unavailable` error is a member's own report, and not a failure on the way to it. */
export function isReportedByMember(error: unknown): boolean {
  return MEMBER_OUTAGES.includes((error as RpcError).code);
}

/** Returns a copy of the error with a different outcome. */
export function withOutcome(error: RpcError, outcome: RpcError["outcome"]): RpcError {
  const { status, message, code } = error;
  return new RpcError(status, message, { code, outcome, cause: error });
}
