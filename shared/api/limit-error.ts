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

export const OVERLOADED = /* @__PURE__ */ new OverloadError();
let latest = OVERLOADED;

/** Reuses the last error if it can, because a peak has thousands of refusals a second, and a stack trace is costly. */
export function overloadError(pushbackMilliseconds: number): OverloadError {
  if (pushbackMilliseconds === 0) return OVERLOADED;
  if (latest.pushbackMilliseconds === pushbackMilliseconds) return latest;
  latest = new OverloadError(pushbackMilliseconds);
  // Until an error's stack is read, V8 keeps its frames' objects alive, which would include an evicted member.
  // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the read releases the frames
  void latest.stack;
  return latest;
}
