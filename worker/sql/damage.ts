/**
 * The error for storage whose rows prove that some were lost or cut short. Such storage is never
 * served as if it were whole. Rows have no checksums, so a changed byte of a value proves nothing.
 */
import { BackendError } from "../../shared/backend/backend.ts";

const REMEDY =
  'run "quorate voters replace" if the other voters are a majority, or else "quorate snapshot restore" into a new store';

export class DamagedStorageError extends BackendError {
  constructor(proof: string, options?: ErrorOptions) {
    super(`the storage is damaged (${proof}): ${REMEDY}`, options);
  }
}
