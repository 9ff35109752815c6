/**
 * Outside `defineFunctions`, a release that changes an index's fields writes before its `build()` has run. The
 * sample (`sample.ts`) decides which keys such a put gives the record:
 *
 * - After a rename, both releases give the same keys.
 * - If all records have this release's keys, as in an empty collection, the put takes the index over.
 * - Otherwise the store's index is *outgoing*: only the other release can query it, and the put keeps it by its
 *   stored fields. If this release declares it unique, that would admit duplicates of the new keys, so it is refused.
 *
 * Older code does the same in an index that the newer release has created.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { json, unlessInvalid } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import { Declaration } from "./declaration.ts";
import type { IndexEntry } from "./declaration.ts";
import { fieldsIn } from "./identity.ts";
import { declaredName, hasUnbuiltKeys, isIdsOnly } from "./layout.ts";
import type { CatalogIndex } from "./layout.ts";
import { storedFields } from "./renamed-fields.ts";
import { fieldChange, keepsKeys, listBeside, showRename } from "./sample.ts";
import type { FieldChange, Fields } from "./sample.ts";

/** Returns what a put finds in an index of other fields. It throws if the put can't keep that index. */
export async function changeForPut<Value>(
  declared: Declaration<Value>,
  run: StmRun<Bytes>,
  index: CatalogIndex,
): Promise<FieldChange> {
  let change = await fieldChange(declared, index, listBeside(run));
  // A put takes the index over only if no record has changed until its commit.
  if (change === "equal") change = await fieldChange(declared, index, run.list.bind(run));
  const needsOwnKeys = declared.index(index.name).unique || hasUnbuiltKeys(index);
  if (needsOwnKeys && !keepsKeys(change)) throw declared.mismatch(index, run.store.view);
  return change;
}

/** Returns a record's entries in an outgoing index. It has none if an old field has lost its sortable type. */
export function outgoingEntries<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  change: FieldChange,
  { id, stored }: { readonly id: string; readonly stored: Bytes },
): IndexEntry[] {
  const { name, identity } = index;
  const fields = fieldsIn(identity);
  const record = Object(declared.codec.decode(stored)) as Fields;
  // After a rename, the codec drops the old field, but still stores it for older code.
  const fieldOf = (field: string): unknown =>
    record[field] === undefined ? storedFields(stored)[field] : record[field];
  const values = Object.fromEntries(fields.map((field) => [field, fieldOf(field)]));
  // If new code stores no JSON, only old code's own record shows a rename (`renamed-fields.ts`).
  if (change === "unproven" && showRename(declared, index, [{ ...record, ...values }])) {
    return declared.entriesOf(id, stored, [index]);
  }
  const indexes = { [declaredName(name)]: { fields, idsOnly: isIdsOnly(name) } };
  const codec = { ...json(), decode: () => values };
  const older = new Declaration<unknown>(declared.prefix, { codec, indexes });
  return unlessInvalid(() => older.entriesOf(id, stored, [index]), []);
}
