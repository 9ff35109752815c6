/**
 * Outside `defineFunctions`, a release that changes an index's fields writes before its `build()` has run. Until then
 * the store's index is *outgoing*: only older code can query it, and this release's puts keep it by its stored fields.
 * Older code takes an index for outgoing too, if the newer release has created it.
 *
 * Two cases are refused instead. An index that this release declares unique would admit duplicates of its new keys. And
 * code that a build has replaced may not store the new fields, so the deployed release would miss its records.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { View } from "../data/operations.ts";
import { ValueError, json } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import { Declaration } from "./declaration.ts";
import type { IndexEntry } from "./declaration.ts";
import { FIELDS } from "./identity.ts";
import { declaredName, hasUnbuiltKeys, isIdsOnly } from "./layout.ts";
import type { CatalogIndex } from "./layout.ts";
import { sampleDiffers } from "./sample.ts";
import type { ListFirst } from "./sample.ts";

type Fields = Readonly<Record<string, unknown>>;

export function isOutgoing<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  view: View<Bytes>,
): boolean {
  const { name, isManaged, identity = "", refused = [] } = index;
  if (isManaged || hasUnbuiltKeys(index) || !declared.conflictsWith(index, view)) return false;
  if (declared.index(name).unique || declared.isManagedIn(view)) return false;
  const own = declared.identityOf(name).text;
  return own.startsWith(FIELDS) && identity.startsWith(FIELDS) && !refused.includes(own);
}

/** Returns a record's entries in an outgoing index. It has none if an old field has lost its sortable type. */
export async function outgoingEntries<Value>(
  declared: Declaration<Value>,
  run: StmRun<Bytes>,
  index: CatalogIndex,
  { id, stored }: { readonly id: string; readonly stored: Bytes },
): Promise<IndexEntry[]> {
  const { name, identity = "" } = index;
  const fields = fieldsIn(identity);
  const record = Object(declared.codec.decode(stored)) as Fields;
  // After a rename, the codec drops the old field, but still stores it for older code.
  const fieldOf = (field: string): unknown =>
    record[field] === undefined ? storedFields(stored)[field] : record[field];
  const values = Object.fromEntries(fields.map((field) => [field, fieldOf(field)]));
  const ownFields = fieldsIn(declared.identityOf(name).text);
  const mayBeRenamed = fields.some(
    (field) => values[field] === undefined && !ownFields.includes(field),
  );
  if (mayBeRenamed && (await hasEqualKeys(declared, run, index))) {
    return declared.entriesOf(id, stored, [index]);
  }
  const indexes = { [declaredName(name)]: { fields, idsOnly: isIdsOnly(name) } };
  const codec = { ...json(), decode: () => values };
  const older = new Declaration<unknown>(declared.prefix, { codec, indexes });
  return unlessInvalid(() => older.entriesOf(id, stored, [index]), []);
}

function fieldsIn(identity: string): [string, ...string[]] {
  return JSON.parse(identity.slice(FIELDS.length)) as [string, ...string[]];
}

/**
 * Whether none of the first records has other keys than this release's, as after a rename.
 * It reads beside the run, which would otherwise conflict with their writes.
 */
async function hasEqualKeys<Value>(
  declared: Declaration<Value>,
  { store, state, revision }: StmRun<Bytes>,
  index: CatalogIndex,
): Promise<boolean> {
  const list: ListFirst = (range, first) =>
    store.list(range, { ...state.call, ...first, revision });
  return !(await sampleDiffers(declared, index, list));
}

function storedFields(stored: Bytes): Fields {
  return unlessInvalid(() => Object(json().decode(stored)) as Fields, {});
}

function unlessInvalid<Result>(compute: () => Result, otherwise: Result): Result {
  try {
    return compute();
  } catch (error) {
    if (error instanceof ValueError) return otherwise;
    throw error;
  }
}
