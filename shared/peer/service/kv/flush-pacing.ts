/**
 * Backpressure for writers that could overfill a store between two flushes.
 *
 * The quota counts an unflushed row by its size, but in the engine's pages it may take far more. If
 * flushes lag, a full store would therefore keep growing, and lose its reserve. A higher estimate
 * would refuse writes that fit, so the writer waits for the flush instead. Only the response waits,
 * so that writes keep their order.
 */
import { pauseOn } from "../../host.ts";
import type { CallContext } from "../../services.ts";
import type { ServiceContext } from "../context.ts";
import { PAGE_SLACK, reserveBytes } from "./quota-reserve.ts";

/** The interval at which a waiting response checks whether its write is flushed. */
const POLL_MILLISECONDS = 10;

/** Returns whether flushing rows of this size could take more than half of the reserve. */
export function endangersReserve(sizes: {
  readonly unflushedBytes: number;
  readonly usedBytes: number;
  readonly limitBytes: number;
}): boolean {
  const { unflushedBytes, usedBytes, limitBytes } = sizes;
  const freeBytes = Math.max(limitBytes - usedBytes, 0);
  return (PAGE_SLACK - 1) * unflushedBytes > freeBytes + reserveBytes(limitBytes) / 2;
}

/** Returns a write's result once the write is flushed, or once half of the call's time has passed. */
export async function afterFlush<Result>(
  written: Promise<Result>,
  { host, state, consensus }: ServiceContext,
  call: CallContext,
): Promise<Result> {
  const timeout = Math.min(consensus.requestMilliseconds, call.timeoutMilliseconds ?? Infinity);
  const deadline = host.now() + timeout / 2;
  const result = await written;
  const { backend } = state;
  const index = backend.visibleIndex;
  backend.flush();
  while (backend.durableIndex < index && host.now() < deadline) {
    await pauseOn(host, POLL_MILLISECONDS);
  }
  return result;
}
