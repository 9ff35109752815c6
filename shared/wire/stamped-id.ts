/**
 * A client id that contains its time of creation, so that its first write needs no floor.
 * `evicted-stamps.ts` in peer/state says why that is safe.
 *
 *   8-byte marker | 8-byte stamp | random bytes
 */
import { concatBytes, eightBytes, equalBytes, readUint64, utf8 } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { clientIdBytes } from "../base/link-limits.ts";

const MARKER = utf8("\0stamped");
const ID_BYTES = MARKER.length + 8 + clientIdBytes;
/** A stamp has 48 bits, so the two bytes before them are zero. */
const STAMP_MAX = 2 ** 48 - 1;
const PREFIX = concatBytes(MARKER, new Uint8Array(2));

/** `random` is an ordinary client id. */
export function stampedId(wallClock: number, random: Bytes): Bytes {
  const stamp = Math.min(Math.max(0, Math.floor(wallClock)), STAMP_MAX);
  return concatBytes(MARKER, eightBytes(stamp), random);
}

/** Returns undefined for an ordinary client id. */
export function stampOf(client: Bytes): number | undefined {
  if (client.length !== ID_BYTES) return undefined;
  if (!equalBytes(client.subarray(0, PREFIX.length), PREFIX)) return undefined;
  return readUint64(client, MARKER.length);
}
