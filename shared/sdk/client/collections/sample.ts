/**
 * Tests a doubtful index (`identity.ts`) on the collection's first records. A difference proves that the
 * index needs `build()`. Equal keys prove nothing about the other records, which only a build compares.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { View } from "../data/operations.ts";
import { ValueError } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import type { Declaration } from "./declaration.ts";
import { MANIFESTS, RECORDS, decodeManifest, entriesIn, idOf } from "./layout.ts";
import type { CatalogIndex } from "./layout.ts";

/** Until the build, each query reads this many records, and so does a put if the index is unique. */
const SAMPLE_RECORDS = 16;

/** Lists the first keys of one of the collection's folders, always at the same revision. */
export type ListFirst = (
  range: { readonly prefix: string },
  options: { readonly limit: number },
) => Promise<{ readonly entries: readonly Entry<Bytes>[] }>;

/** Throws if the index is doubtful, and this release gives a sampled record other keys than it has. */
export async function checkSample<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  view: View<Bytes>,
  list: ListFirst,
): Promise<void> {
  if (index.state !== "ready" || declared.agreementWith(index, view) !== "doubtful") return;
  if (await sampleDiffers(declared, index, list)) throw declared.mismatch(index, view);
}

/** Whether this release gives a sampled record other keys than it has. */
export async function sampleDiffers<Value>(
  declared: Declaration<Value>,
  index: CatalogIndex,
  list: ListFirst,
): Promise<boolean> {
  const [records, manifests] = await Promise.all([
    sampleOf(RECORDS, list),
    sampleOf(MANIFESTS, list),
  ]);
  for (const [id, record] of records) {
    const manifest = decodeManifest(manifests.get(id));
    if (manifest === undefined) continue;
    const listed = entriesIn([index], manifest);
    try {
      const keys = declared.entriesOf(id, record, [index], listed).map(({ key }) => key);
      if (JSON.stringify(keys.sort()) !== JSON.stringify(listed)) return true;
    } catch (error) {
      // An invalid record says nothing about the index, and must not fail the calls for other records.
      if (!(error instanceof ValueError)) throw error;
    }
  }
  return false;
}

/** Returns the values by ID. A token for only a part of the collection gets no sample. */
async function sampleOf(prefix: string, list: ListFirst): Promise<Map<string, Bytes>> {
  try {
    const { entries } = await list({ prefix }, { limit: SAMPLE_RECORDS });
    return new Map(entries.map((entry) => [idOf(entry), entry.bytes]));
  } catch (error) {
    if (error instanceof RpcError && error.status === "permissionDenied") return new Map();
    throw error;
  }
}
