/**
 * A short binary message as one WebSocket frame (RFC 6455, section 5.2), in one buffer:
 *
 *     0x82 | masked * 128 + length, or + 126 and the length in 2 bytes | mask, 4 zeros, if masked | payload
 *
 * `ws` writes head and payload apart, which takes 5 % more of three members' CPU for a lone client.
 */
import type { Bytes } from "../../shared/base/bytes.ts";

/** To copy a longer one saves nothing. */
export const SHORT_FRAME_BYTES_MAX = 2048;

const FINAL_BINARY = 0x82;
const MASKED = 0x80;
const LENGTH_FOLLOWS = 126;

/** Who has dialled must mask its frames; `dialler.ts` says why zeros will do. */
export function shortFrame(payload: Bytes, isMasked: boolean): Buffer {
  const { length } = payload;
  const maskStart = length < LENGTH_FOLLOWS ? 2 : 4;
  const start = maskStart + (isMasked ? 4 : 0);
  const frame = Buffer.allocUnsafe(start + length);
  frame[0] = FINAL_BINARY;
  frame[1] = (isMasked ? MASKED : 0) | Math.min(length, LENGTH_FOLLOWS);
  if (length >= LENGTH_FOLLOWS) frame.writeUInt16BE(length, 2);
  if (isMasked) frame.writeUInt32BE(0, maskStart);
  frame.set(payload, start);
  return frame;
}
