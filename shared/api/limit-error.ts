/**
 * An error for an exceeded limit. Its `message` is the table's, which etcd clients compare.
 * `detail` names the limit and the remedy; the link protocol appends it, because its clients
 * identify errors by code. gRPC carries it in a trailer. Status details would not do there: Go's
 * `errors.Is` compares them too, so etcd's clients would no longer recognize the error.
 */
import { AdvisedError } from "./advised-error.ts";

export const LIMIT_TRAILER = "quorate-limit";

export class LimitError extends AdvisedError {}

/** The refusal of a call that can't finish in time. */
export class OverloadError extends LimitError {
  constructor(pushbackMilliseconds?: number) {
    super("requestTooManyRequests", "the store is overloaded: retry later", {
      pushbackMilliseconds,
    });
  }
}

/** A peak has thousands of refusals a second, so they have no stack trace, which is most of an error's cost. */
export function overloadError(pushbackMilliseconds?: number): OverloadError {
  const framesMax: unknown = Reflect.get(Error, "stackTraceLimit");
  Reflect.set(Error, "stackTraceLimit", 0);
  try {
    return new OverloadError(pushbackMilliseconds);
  } finally {
    Reflect.set(Error, "stackTraceLimit", framesMax);
  }
}
