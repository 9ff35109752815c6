/**
 * The error for storage whose rows prove that some were lost, changed or cut short. Such storage is never
 * served as if it were whole.
 */
import { StorageDamage } from "../../shared/base/storage-damage.ts";

const REMEDY =
  'the other voters repair it if they are a majority, or else run "quorate snapshot restore" into a new store';

export class DamagedStorageError extends StorageDamage {
  constructor(proof: string, options?: ErrorOptions) {
    super(`the storage is damaged (${proof}): ${REMEDY}`, options);
  }
}
