/**
 * The error for storage whose rows prove that some were lost, changed or cut short. Such storage is never
 * served as if it were whole.
 */
import { type DamageOptions, StorageDamage } from "../../shared/base/storage-damage.ts";

const REMEDY =
  'intact voters repair it if there are any, or else run "quorate snapshot restore" into a new store, ' +
  'if need be after "quorate snapshot save --salvage"';

export class DamagedStorageError extends StorageDamage {
  constructor(proof: string, options?: DamageOptions) {
    super(`the storage is damaged (${proof}): ${REMEDY}`, options);
  }
}
