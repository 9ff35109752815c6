/**
 * The edge's own errors in the format of etcd's JSON gateway. Clients decide by the code and the exact text
 * whether to retry or to sign in again. The fields of the problem JSON remain, and `title` has the reason.
 */
import { STATUS, errorText, isTableCode, type RpcError } from "../../../shared/api/errors.ts";
import { STATUS_OF_HTTP } from "../../../shared/api/http-status.ts";
import { statusOf } from "../../../shared/peer/gateway/gateway.ts";
import { ERROR_TYPE_PREFIX, PROBLEM_TYPE } from "../../http/problem.ts";
import { STREAMS, gatewayPath } from "./paths.ts";

interface ProblemFields {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly code?: number;
}

/** Returns the last message of a stream that fails. */
export function streamError(error: RpcError): string {
  return JSON.stringify({ error: statusOf(error) });
}

export function isProblem({ status, headers, body }: Response): boolean {
  return status >= 400 && body !== null && headers.get("content-type") === PROBLEM_TYPE;
}

/** Adds etcd's fields to a response for which `isProblem` holds. */
export async function withEtcdError(response: Response, request: Request): Promise<Response> {
  const problem = JSON.parse(await response.text()) as ProblemFields;
  const code = problem.code ?? STATUS[STATUS_OF_HTTP[problem.status] ?? "unknown"];
  const message = messageFor(problem);
  const error = STREAMS.test(gatewayPath(request)) ? { code, message } : message;
  const { status, headers } = response;
  return new Response(`${JSON.stringify({ error, code, message, ...problem })}\n`, {
    status,
    headers,
  });
}

function messageFor({ type, title, status }: ProblemFields): string {
  const name = type.replace(ERROR_TYPE_PREFIX, "");
  if (isTableCode(name)) return errorText(name);
  return status === 401 ? errorText("invalidAuthToken") : title;
}
