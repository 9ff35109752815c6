/** Encodes a gRPC call's status as HTTP/2 headers, with prepared blocks for the common cases. */
import { AssertionError } from "../../../shared/base/assert.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { shortened } from "../../../shared/base/shortened.ts";
import { ADVICE_TRAILER, AdvisedError } from "../../../shared/api/advised-error.ts";
import { RpcError, STATUS } from "../../../shared/api/errors.ts";
import {
  LIMIT_TRAILER,
  LimitError,
  OVERLOADED,
  OverloadError,
} from "../../../shared/api/limit-error.ts";
import { prepareHeaders, type PreparedHeaders } from "../http2/hpack-encoder.ts";

/** Every response repeats these fields, so they are sent as HPACK indexes after the first. */
const indexed = { indexed: true };
export const REPLY_HEADERS = prepareHeaders(
  [
    [":status", "200"],
    ["content-type", "application/grpc"],
  ],
  indexed,
);
export const GZIP_REPLY_HEADERS: PreparedHeaders = [
  ...REPLY_HEADERS,
  ...prepareHeaders([["grpc-encoding", "gzip"]], indexed),
];
export const OK_TRAILERS = prepareHeaders([["grpc-status", "0"]], indexed);

/** A call's outcome other than OK. */
export interface Failure {
  readonly code: number;
  readonly message: string;
  /** Names the limit that the call exceeds, if the message is a fixed one of etcd's. */
  readonly limit?: string;
  /** Says what to do about any other error with such a message. */
  readonly advice?: string;
}

export const OVERLOAD: Failure = {
  code: STATUS[OVERLOADED.status],
  message: OVERLOADED.message,
  limit: OVERLOADED.detail,
};
export const DEADLINE_EXCEEDED: Failure = {
  code: STATUS.deadlineExceeded,
  message: "context deadline exceeded",
};
/** Longer messages are truncated, because clients limit the size of a header list. */
const MESSAGE_BYTES_MAX = 4096;
/** Under overload these failures must cost far less than a call, so they are encoded once, and indexed by HPACK. */
const FREQUENT_REPLIES: ReadonlyMap<Failure, PreparedHeaders> = new Map(
  [OVERLOAD, DEADLINE_EXCEEDED].map((failure) => [
    failure,
    [...REPLY_HEADERS, ...failureTrailers(failure, indexed)],
  ]),
);

/** Converts a handler's error to a status. A failed assertion is rethrown, and stops the member. */
export function failureOf(error: unknown): Failure {
  if (error instanceof OverloadError) return OVERLOAD;
  if (error instanceof AdvisedError) {
    const detail = error instanceof LimitError ? { limit: error.detail } : { advice: error.detail };
    return { code: STATUS[error.status], message: error.message, ...detail };
  }
  if (error instanceof RpcError) return { code: STATUS[error.status], message: error.message };
  if (error instanceof AssertionError) throw error;
  return { code: STATUS.unknown, message: messageOf(error) };
}

export function failureTrailers(
  { code, message, limit, advice }: Failure,
  options?: { indexed: boolean },
): PreparedHeaders {
  const fields: [string, string][] = [
    ["grpc-status", String(code)],
    ["grpc-message", percentEncode(message)],
  ];
  if (limit !== undefined) fields.push([LIMIT_TRAILER, percentEncode(limit)]);
  if (advice !== undefined) fields.push([ADVICE_TRAILER, percentEncode(advice)]);
  return prepareHeaders(fields, options);
}

/** Builds a trailers-only response. `httpStatus` differs from 200 only if the request isn't gRPC. */
export function failureReply(failure: Failure, httpStatus = 200): PreparedHeaders {
  const status = httpStatus === 200 ? REPLY_HEADERS : unusualHeaders(httpStatus);
  return FREQUENT_REPLIES.get(failure) ?? [...status, ...failureTrailers(failure)];
}

function unusualHeaders(httpStatus: number): PreparedHeaders {
  return prepareHeaders([
    [":status", String(httpStatus)],
    ["content-type", "application/grpc"],
  ]);
}

/**
 * UTF-8 with everything but printable ASCII, and the percent sign, as `%XX` (gRPC over HTTP2,
 * "Status-Message").
 */
function percentEncode(text: string): string {
  const bytes = utf8(shortened(text)).subarray(0, MESSAGE_BYTES_MAX);
  let encoded = "";
  for (const byte of bytes) {
    const isPlain = byte >= 0x20 && byte <= 0x7e && byte !== 0x25;
    encoded += isPlain
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  // Leading and trailing spaces would be stripped from a header value.
  return encoded.replace(/^ +| +$/g, (blanks) => "%20".repeat(blanks.length));
}
