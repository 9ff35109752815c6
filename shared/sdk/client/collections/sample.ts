/**
 * Tests an index of another identity (`identity.ts`) on the collection's first records. A difference proves that
 * the index needs `build()`. Equal keys prove nothing about the other records, which only a build compares.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { View } from "../data/operations.ts";
import { ValueError } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import type { Declaration } from "./declaration.ts";
import { fieldsIn } from "./identity.ts";
import { MANIFESTS, RECORDS, decodeManifest, entriesIn, idOf } from "./layout.ts";
import type { CatalogIndex } from "./layout.ts";

/** Until the build, a query or a put reads this many records. */
const SAMPLE_RECORDS = 16;

interface First {
  readonly entries: readonly Entry<Bytes>[];
  readonly more: boolean;
}

/** Lists the first keys of one of the collection's folders, always at the same revision. */
export type ListFirst = (
  range: { readonly prefix: string },
  options: { readonly limit: number },
) => Promise<First>;

export type Fields = Readonly<Record<string, unknown>>;

/**
 * What the sample says about an index that the store has with other fields than this release:
 *
 * - "renamed": the keys are equal, and one release sees its own fields in place of the other's.
 * - "equal": the keys are equal, and the collection has no other records.
 * - "unproven": no key differs, or there is no sample. But two fields such as `createdAt` and `updatedAt` can
 *   be equal in the first records alone.
 * - "different": nothing suggests equal keys.
 */
export type FieldChange = "renamed" | "equal" | "unproven" | "different";

interface Sample {
  /** The records to which this release gives the keys that they have, decoded. */
  readonly equal: readonly Fields[];
  /** The fields that the writer of any of those hides. */
  readonly hidden: readonly string[];
  /** Whether any of those has an entry. */
  readonly hasEntries: boolean;
  /** Whether those are all of the collection's records. */
  readonly isComplete: boolean;
}

/** Throws unless this release may take the index's keys for its own. */
export async function checkKeys<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  view: View<Bytes>,
  list: ListFirst,
): Promise<void> {
  const agreement = declared.agreementWith(index, view);
  if (agreement === "otherFields" && keepsKeys(await fieldChange(declared, index, list))) return;
  declared.checkAgrees(index, view);
  if (agreement !== "doubtful" || index.state !== "ready") return;
  if ((await sampleOf(declared, index, list)) === "different") throw declared.mismatch(index, view);
}

export function keepsKeys(change: FieldChange): boolean {
  return change === "renamed" || change === "equal";
}

export async function fieldChange<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  list: ListFirst,
): Promise<FieldChange> {
  if (index.state !== "ready") return "different";
  const sample = await sampleOf(declared, index, list);
  if (typeof sample === "string") return sample;
  if (showRename(declared, index, sample.equal)) return "renamed";
  const { added } = changedFields(declared, index);
  if (added.length > 0 && added.every((field) => sample.hidden.includes(field))) return "renamed";
  if (sample.isComplete) return "equal";
  return sample.hasEntries ? "unproven" : "different";
}

/** Whether no record has a field that this release removes from the index, and some have one that it adds. */
export function showRename<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  records: readonly Fields[],
): boolean {
  const { removed, added } = changedFields(declared, index);
  const occurs = (field: string): boolean => records.some((record) => record[field] !== undefined);
  return removed.length > 0 && !removed.some(occurs) && added.some(occurs);
}

function changedFields<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
): { readonly removed: string[]; readonly added: string[] } {
  const stored = fieldsIn(index.identity);
  const own = fieldsIn(declared.identityOf(index.name).text);
  return {
    removed: stored.filter((field) => !own.includes(field)),
    added: own.filter((field) => !stored.includes(field)),
  };
}

/** Lists at a run's revision but outside the run, which would otherwise conflict with the sampled records' writes. */
export function listBeside({ store, state, revision }: StmRun<Bytes>): ListFirst {
  return (range, first) => store.list(range, { ...state.call, ...first, revision });
}

/** Returns "different" if this release gives a record other keys than it has, and "unproven" without a sample. */
async function sampleOf<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  list: ListFirst,
): Promise<Sample | "different" | "unproven"> {
  const pages = await firstPages(list);
  if (pages === undefined) return "unproven";
  const [records, manifests] = pages;
  const equal: Fields[] = [];
  const hidden: string[] = [];
  let hasEntries = false;
  for (const entry of records.entries) {
    const id = idOf(entry);
    const manifest = decodeManifest(manifests.entries.find((each) => idOf(each) === id)?.bytes);
    if (manifest === undefined) continue;
    const listed = entriesIn([index], manifest);
    try {
      const keys = declared.entriesOf(id, entry.bytes, [index], listed).map(({ key }) => key);
      if (JSON.stringify(keys.sort()) !== JSON.stringify(listed)) return "different";
      equal.push(Object(declared.codec.decode(entry.bytes)) as Fields);
      hidden.push(...(manifest.hidden ?? []));
      hasEntries ||= keys.length > 0;
    } catch (error) {
      // An invalid record says nothing about the index, and must not fail the calls for other records.
      if (!(error instanceof ValueError)) throw error;
    }
  }
  return {
    equal,
    hidden,
    hasEntries,
    isComplete: !records.more && equal.length === records.entries.length,
  };
}

/** A token for only a part of the collection gets no sample. */
async function firstPages(list: ListFirst): Promise<[First, First] | undefined> {
  const firstOf = (prefix: string): Promise<First> => list({ prefix }, { limit: SAMPLE_RECORDS });
  try {
    return await Promise.all([firstOf(RECORDS), firstOf(MANIFESTS)]);
  } catch (error) {
    if (error instanceof RpcError && error.status === "permissionDenied") return undefined;
    throw error;
  }
}
