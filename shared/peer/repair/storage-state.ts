/**
 * What a member thinks of its own storage. `storage-guard.ts` moves it between these states:
 *
 *        +---------+      `StorageDamage`
 *        | healthy | -------------------------------+
 *        +---------+                                |
 *          ^ caught up                              v
 *      +-----------+    the host restarts it   +---------+
 *      | refilling | <------------------------ | damaged |
 *      +-----------+ ------------------------> +---------+
 *                        `StorageDamage`
 *
 * One of fewer than three voters can't be refilled. Damage that a request meets makes it `unrepairable`.
 */

export type StorageState =
  | { readonly kind: "healthy" }
  /** The member has stopped. Its host sets the damaged data aside, and starts it again. */
  | { readonly kind: "damaged"; readonly reason: string }
  /** The member's data may be the last copy. It keeps them, and refuses the requests that meet damage. */
  | { readonly kind: "unrepairable"; readonly reason: string }
  /** The member replicates, but it neither serves, votes nor leads. */
  | { readonly kind: "refilling"; readonly reason: string; readonly step: RefillStep };

export type RefillStep = "waiting for a leader" | "receiving a snapshot" | "catching up";

/** Each description of a state begins with this text, by which tools find it among a status's errors. */
export const STORAGE_PROBLEM = "storage: ";

/** Describes a state for an operator. Returns undefined for a healthy one. */
export function describeStorage(state: StorageState): string | undefined {
  if (state.kind === "healthy") return undefined;
  if (state.kind === "unrepairable") return `${STORAGE_PROBLEM}${state.reason}`;
  if (state.kind === "damaged") return `${STORAGE_PROBLEM}damaged: ${state.reason}`;
  return `${STORAGE_PROBLEM}refilling from the other members (${state.step}): ${state.reason}`;
}
