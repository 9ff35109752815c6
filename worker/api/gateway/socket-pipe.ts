/**
 * Pipes messages from one WebSocket to another, checking each. A socket can't be paused, so if the
 * receiver's send buffer grows too large, both are closed with 1013, provided that the runtime
 * reports the buffer's size.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import {
  CLOSE_NORMAL,
  CLOSE_POLICY_VIOLATION,
  CLOSE_SERVICE_RESTART,
  CLOSE_TRY_AGAIN_LATER,
} from "../../../shared/wire/close-codes.ts";
import type { ServerSocket } from "../../http/workerd.ts";

export type Frame = string | Bytes;

/** These close codes are reserved, and must not be sent. */
const UNSENDABLE_CODES: ReadonlySet<number> = new Set([1004, 1005, 1006, 1015]);

/** The room for a reason in a close frame (RFC 6455, 5.5). */
const REASON_BYTES_MAX = 123;

/**
 * Pipes one direction, until `from` closes or `pass` throws, and then calls `ended`. `pass` drops a frame
 * by returning undefined.
 */
export function pipeSocket(
  from: ServerSocket,
  to: ServerSocket,
  pass: (frame: Frame) => Frame | undefined,
  ended?: () => void,
): void {
  const endBoth = (code: number, text: string): void => {
    const reason = text.replace(/[^ -~]/g, "?").slice(0, REASON_BYTES_MAX);
    ended?.();
    from.close(code, reason);
    to.close(code, reason);
  };
  from.binaryType = "arraybuffer";
  from.addEventListener("message", ({ data }) => {
    try {
      const frame = pass(typeof data === "string" ? data : new Uint8Array(data as ArrayBuffer));
      if (frame !== undefined) to.send(frame);
    } catch (error) {
      endBoth(CLOSE_POLICY_VIOLATION, messageOf(error));
      return;
    }
    const unsent = to.bufferedAmount ?? 0;
    if (unsent > LIMITS.linkUnsentBytesSlow)
      endBoth(CLOSE_TRY_AGAIN_LATER, "too slow a reader: begin again");
  });
  from.addEventListener("close", ({ code, reason }) => {
    ended?.();
    to.close(code === undefined || UNSENDABLE_CODES.has(code) ? CLOSE_NORMAL : code, reason ?? "");
  });
  from.addEventListener("error", () => {
    ended?.();
    to.close(CLOSE_SERVICE_RESTART, "the other connection failed");
  });
}
