/**
 * An error for an exceeded limit. Its `message` is the table's, which etcd clients compare.
 * `detail` names the limit and the remedy; the link protocol appends it, because its clients
 * identify errors by code. gRPC carries it in a trailer. Status details would not do there: Go's
 * `errors.Is` compares them too, so etcd's clients would no longer recognize the error.
 */
import { AdvisedError } from "./advised-error.ts";

export const LIMIT_TRAILER = "quorate-limit";

export class LimitError extends AdvisedError {}

/** The refusal of a call that can't finish in time. It is built once, since a peak has thousands a second. */
export const OVERLOADED = /* @__PURE__ */ new LimitError(
  "requestTooManyRequests",
  "the store is overloaded: retry later",
);
