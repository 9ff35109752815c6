/**
 * An error for an exceeded limit. Its `message` is the table's, which etcd clients compare.
 * `detail` names the limit and the remedy; the link protocol appends it, because its clients
 * identify errors by code. gRPC carries it in a trailer. Status details would not do there: Go's
 * `errors.Is` compares them too, so etcd's clients would no longer recognize the error.
 */
import { RpcError, errorText, rpcError } from "./errors.ts";
import type { ErrorCode } from "./errors.ts";

export const LIMIT_TRAILER = "quorate-limit";

export class LimitError extends RpcError {
  readonly detail: string;

  constructor(code: ErrorCode, detail: string) {
    super(rpcError(code).status, errorText(code), { code });
    this.detail = detail;
  }

  /** The message with its detail, for callers who don't compare it with etcd's. */
  get fullMessage(): string {
    return `${this.message}: ${this.detail}`;
  }
}
