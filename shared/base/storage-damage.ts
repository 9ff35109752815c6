/**
 * The one error for stored bytes that are not what was written: a wrong checksum, a row that can't
 * be decoded, or rows that contradict each other. It is neither a bug (`AssertionError`) nor a disk
 * that refuses to work (`BackendError`). `peer/repair/damage-policy.ts` decides how a member reacts.
 */

/** What the damage takes from a member, from the least to the most. */
export const EXTENTS = [
  // Some rows of the database can't be read. All others are right.
  "rows",
  // The database can be read, but the next entry can't be applied to it.
  "writes",
  // Any row of the database may be wrong or missing, although no checksum shows that.
  "content",
  // The member can't run on this database at all.
  "structure",
  // The log lacks entries that the member may have acknowledged.
  "log",
] as const;
export type Extent = (typeof EXTENTS)[number];

export interface DamageOptions extends ErrorOptions {
  /** The default is "rows". */
  readonly extent?: Extent;
}

/** Stored bytes are damaged. The message says which, and never contains a value. */
export class StorageDamage extends Error {
  override readonly name: string = "StorageDamage";
  readonly extent: Extent;

  constructor(message: string, options: DamageOptions = {}) {
    super(message, options);
    this.extent = options.extent ?? "rows";
  }

  /** Returns this damage with at least that extent. */
  widenedTo(extent: Extent): StorageDamage {
    if (EXTENTS.indexOf(extent) <= EXTENTS.indexOf(this.extent)) return this;
    return new StorageDamage(this.message, { extent, cause: this.cause });
  }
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

/** For a `catch` that handles only damage: returns the damage, and throws any other error again. */
export function damageOrThrow(error: unknown): StorageDamage {
  const damage = findDamage(error);
  if (damage === undefined) throw error;
  return damage;
}

/** Throws `StorageDamage` unless `condition` holds. It is `assert` for claims about stored bytes. */
export function checkStored(condition: boolean, message: string): asserts condition {
  if (!condition) throw new StorageDamage(message);
}
