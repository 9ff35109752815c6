/**
 * An error of etcd's whose text would mislead, with advice for people. Clients compare the text, so the
 * advice travels beside it: in a trailer of gRPC, and in the details of the JSON gateway.
 */
import { RpcError, errorText, rpcError } from "./errors.ts";
import type { TableCode } from "./errors.ts";

export const ADVICE_TRAILER = "quorate-advice";

export class AdvisedError extends RpcError {
  readonly detail: string;

  constructor(
    code: TableCode,
    detail: string,
    options?: { readonly pushbackMilliseconds?: number | undefined },
  ) {
    super(rpcError(code).status, errorText(code), { ...options, code });
    this.detail = detail;
  }

  /** The message with its detail, for callers who don't compare it with etcd's. */
  get fullMessage(): string {
    return `${this.message}: ${this.detail}`;
  }
}
