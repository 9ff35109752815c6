/** Distinguishes a full disk from a broken one; LMDB reports both as an I/O error. */
import { statfsSync } from "node:fs";
import { messageOf } from "../../../shared/base/message-of.ts";

/** A write that fails with less free space than this is blamed on a full disk. */
const FREE_BYTES_MIN = 1024 * 1024;

/** Returns an ENOSPC error if the directory's disk is full, and otherwise undefined. */
export function fullDisk(
  fault: unknown,
  directory: string,
  freeBytes = freeBytesOf,
): Error | undefined {
  if (freeBytes(directory) >= FREE_BYTES_MIN) return undefined;
  const text = `there is no space left on the disk of ${directory} (${messageOf(fault)})`;
  // The CLI distinguishes system errors from bugs by their `code`.
  return Object.assign(new Error(text, { cause: fault }), { code: "ENOSPC" });
}

/** Returns the free space that is available to this user. */
export function freeBytesOf(directory: string): number {
  try {
    const { bavail, bsize } = statfsSync(directory);
    return bavail * bsize;
  } catch {
    return Infinity;
  }
}
