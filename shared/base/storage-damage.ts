/**
 * The one error for stored bytes that are not what was written: a wrong checksum, a row that can't
 * be decoded, or rows that contradict each other. It is neither a bug (`AssertionError`) nor a disk
 * that refuses to work (`BackendError`). The other members still have the right bytes, so a member
 * that meets it stops serving, and refills from them.
 */

/** Stored bytes are damaged. The message says which, and never contains a value. */
export class StorageDamage extends Error {
  override readonly name: string = "StorageDamage";
}

/** No layer wraps an error more often than this, and the bound also ends a cycle of causes. */
const CAUSES_MAX = 8;

/** Returns the damage that `error` is or was caused by, or undefined for any other error. */
export function findDamage(error: unknown): StorageDamage | undefined {
  let cause = error;
  for (let depth = 0; depth < CAUSES_MAX && cause instanceof Error; depth += 1) {
    if (cause instanceof StorageDamage) return cause;
    cause = cause.cause;
  }
  return undefined;
}

/** Throws `StorageDamage` unless `condition` holds. It is `assert` for claims about stored bytes. */
export function checkStored(condition: boolean, message: string): asserts condition {
  if (!condition) throw new StorageDamage(message);
}
