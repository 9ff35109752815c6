/** Recognizes the writes that may release a lock, so that admission control can let them pass. */
import type { Op } from "./command.ts";

/** Every client releases a lock by deleting its one key, perhaps on the condition that the key is its own. */
export function isRelease(op: Op): boolean {
  if (op.kind !== "txn") return op.kind === "deleteRange" && op.rangeEnd.length === 0;
  const { compares, success, failure } = op;
  const isSmall = compares.length <= 1 && success.length === 1 && failure.length === 0;
  if (!isSmall || compares.some(({ rangeEnd }) => rangeEnd.length > 0)) return false;
  return success[0]?.kind === "deleteRange" && isRelease(success[0]);
}
