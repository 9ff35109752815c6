/** Recognizes the empty writes with which a client keeps its writes in order. */
import type { Op } from "./command.ts";

/** Whether it holds no operation at any depth, like a client's fence or seal (`transport/send-order.ts`). */
export function isEmptyTxn(op: Op): boolean {
  return op.kind === "txn" && op.success.every(isEmptyTxn) && op.failure.every(isEmptyTxn);
}
