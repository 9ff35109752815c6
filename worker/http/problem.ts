/**
 * Errors as problem JSON (RFC 9457): the HTTP status, etcd's message as the title, its gRPC code,
 * and whether the caller may retry (`retryable`, `outcome`).
 */
import { RpcError, STATUS, isTableCode, type TableCode } from "../../shared/api/errors.ts";
import { hidePasswords } from "../../shared/base/hide-passwords.ts";
import { AdvisedError } from "../../shared/api/advised-error.ts";
import { shortened } from "../../shared/base/shortened.ts";
import { httpStatusOfError } from "../../shared/api/http-status.ts";
import { withLocalClusterAdvice } from "./local-cluster-advice.ts";

export const PROBLEM_TYPE = "application/problem+json";
/** With the name of an error in etcd's table, it forms a problem's `type`. */
export const ERROR_TYPE_PREFIX = "urn:quorate:error:";

/** An error of the HTTP layer. The request was not passed to the store. */
export class HttpError extends Error {
  override readonly name = "HttpError";
  /** The problem's type, for an error that callers must tell from others of its status. */
  readonly type: string = "about:blank";
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;

  constructor(status: number, message: string, headers: Record<string, string> = {}) {
    super(message);
    this.status = status;
    this.headers = headers;
  }
}

/** The table has gained these codes since 0.4.0, which sent their errors without a type. */
const UNTYPED: readonly TableCode[] = ["responseTooLarge", "tooManyConflicts", "clientClosed"];

/** Programs identify a problem by its type, so each error keeps the one with which it was released. */
function typeOf({ code }: RpcError): string {
  return isTableCode(code) && !UNTYPED.includes(code) ? ERROR_TYPE_PREFIX + code : "about:blank";
}

function httpStatusOf(error: RpcError): number {
  if (error.code === "compacted") return 410;
  if (error.code === "noSpace" || error.code === "quotaExceeded") return 507;
  if (error.code === "requestTooLarge") return 413;
  if (error.code === "leaseExist") return 409;
  return httpStatusOfError(error);
}

/** `more` adds fields to the standard ones, such as the current state in a 412. */
export function problemResponse(error: unknown, more: object = {}): Response {
  const { status, body, headers } = describe(error);
  return new Response(`${JSON.stringify({ ...body, ...more })}\n`, {
    status,
    headers: {
      "content-type": PROBLEM_TYPE,
      "cache-control": "no-store",
      ...headers,
    },
  });
}

export interface Problem {
  readonly status: number;
  readonly [name: string]: unknown;
}

/** Returns only the problem, for a stream whose headers are already sent. */
export function problemOf(error: unknown): Problem {
  return describe(error).body;
}

function describe(error: unknown): {
  status: number;
  body: Problem;
  headers: Readonly<Record<string, string>>;
} {
  if (error instanceof HttpError) {
    const { type, status, message, headers } = error;
    const title = shortened(hidePasswords(message));
    const body = { type, title, status, retryable: false, outcome: "none" };
    return { status, body, headers };
  }
  const known =
    error instanceof RpcError
      ? withLocalClusterAdvice(error)
      : new RpcError("internal", "the edge failed: see its log", {
          code: "internal",
          outcome: "unknown",
        });
  const status = httpStatusOf(known);
  const wait = status === 503 || status === 429;
  return {
    status,
    body: {
      type: typeOf(known),
      title: known instanceof AdvisedError ? known.fullMessage : shortened(known.message),
      status,
      code: STATUS[known.status],
      grpcStatus: known.status,
      errorCode: known.code,
      retryable: known.retryable,
      outcome: known.outcome,
    },
    headers: wait ? { "retry-after": "1" } : {},
  };
}
