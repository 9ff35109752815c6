/**
 * Checks a collection's indexes against its records: each record must have its entries, and each entry
 * and manifest its record. Each page is compared at its own revision, so a check sees no false problem
 * while writes go on, and outlasts compactions.
 */
import { assert } from "../../../base/assert.ts";
import { keyAfter, prefixEnd, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Store } from "../store/store.ts";
import type { Entry } from "../data/values.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { Declaration } from "./declaration.ts";
import { ID_MARK, hasNull, idAfterKey } from "./index-key.ts";
import { CATALOG, DAMAGED_CATALOG, INDEXES, MANIFESTS, RECORDS } from "./layout.ts";
import { decodeCatalog, decodeManifest, entriesIn, idOf, indexPrefix } from "./layout.ts";
import { agreesWith, declaredName, indexOfEntry, isMaintained, parseCatalog } from "./layout.ts";
import type { CatalogIndex, Manifest } from "./layout.ts";

/** Options of `build` and `check`. */
export interface ProgressOptions extends WaitOptions {
  /** Called after each step, with the number of records that this call has passed. */
  readonly onProgress?: ((records: number) => void) | undefined;
}

/** One finding of `check`. */
export interface IndexProblem {
  /**
   * - `missing`: a record lacks an entry.
   * - `stale`: an entry differs from its record, in value or expiry.
   * - `orphan`: an entry belongs to no record, or not under this key.
   * - `duplicate`: two records have one key in a unique index.
   * - `invalid`: a record can't be indexed, or was not written through the collection; or the
   *   catalog is damaged.
   * - `unbuilt`: an index is incomplete.
   */
  readonly kind: "missing" | "stale" | "orphan" | "duplicate" | "invalid" | "unbuilt";
  readonly index?: string | undefined;
  /** The record's ID. */
  readonly id?: string | undefined;
  readonly message: string;
}

/** The result of `check`. */
export interface CheckResult {
  /** The numbers of records and of index entries that were checked. */
  readonly records: number;
  readonly entries: number;
  /** The number of problems; 0 if all is well. */
  readonly problemCount: number;
  /** The first 100 of them. */
  readonly problems: readonly IndexProblem[];
}

export interface Finding extends IndexProblem {
  /** A key among the entries that belongs to no record. */
  readonly strayKey?: string;
  /** The record before a duplicate, which has the same key. */
  readonly twinId?: string | undefined;
  /** Whether the declaration gives the record other keys than its writer did. */
  readonly hasOtherKeys?: boolean;
}

export interface CheckedPage extends Pick<CheckResult, "records" | "entries"> {
  readonly findings: readonly Finding[];
  readonly lastKey: string;
}

/** The part of a collection that is checked. */
interface Scope {
  /** Only keys that were written after this revision. */
  readonly newerThan?: number;
  /** Only what follows the page with this `lastKey`. */
  readonly after?: string | undefined;
}

const PROBLEMS_MAX = 100;
/** A page is held in memory with each index's copy of it. */
const PAGE = { limit: 128, limitBytes: 1024 * 1024, skipsCount: true };

interface Page {
  readonly entries: readonly Entry<Bytes>[];
  /** The last entry of the page before, if it still exists. */
  readonly previous: Entry<Bytes> | undefined;
  readonly catalog: readonly CatalogIndex[];
  /** The check skips the keys up to this revision. */
  readonly newerThan: number;
  /** Reads other keys at the page's revision. */
  read(keys: readonly string[]): Promise<ReadonlyMap<string, Entry<Bytes> | undefined>>;
}

/** Without a declaration, the manifests alone say which entries a record must have. */
export async function check<Value>(
  declared: Declaration<Value> | undefined,
  keys: Store<Bytes>,
  { onProgress, ...call }: ProgressOptions,
): Promise<CheckResult> {
  const problems: IndexProblem[] = [];
  const result = { records: 0, entries: 0, problemCount: 0, problems };
  const report = ({ kind, index, id, message }: Finding): void => {
    result.problemCount += 1;
    if (problems.length < PROBLEMS_MAX)
      problems.push({ kind, index: index && declaredName(index), id, message });
  };
  const stored = await keys.get(CATALOG, call);
  if (parseCatalog(stored?.bytes) === undefined) {
    report({ kind: "invalid", message: DAMAGED_CATALOG });
    return result;
  }
  for await (const page of checkedPages(declared, keys, call)) {
    for (const finding of page.findings) report(finding);
    result.records += page.records;
    result.entries += page.entries;
    onProgress?.(result.records);
  }
  if (result.records === 0) return result;
  // The first write may have registered the indexes since the check began.
  const newest = decodeCatalog((await keys.get(CATALOG, call))?.bytes);
  for (const { name, unique } of declared?.indexes ?? newest.filter(isMaintained)) {
    const known = newest.find((index) => index.name === name);
    const isBuilt = known?.state === "ready" && (known.unique || !unique);
    if (!isBuilt)
      report({ kind: "unbuilt", index: name, message: `the index ${name} is not built` });
  }
  return result;
}

/** Checks the records, then the entries, and then the manifests. It yields no empty page. */
export async function* checkedPages<Value>(
  declared: Declaration<Value> | undefined,
  keys: Store<Bytes>,
  call: CallOptions,
  scope: Scope = {},
): AsyncGenerator<CheckedPage, undefined, void> {
  const folders = [
    { prefix: RECORDS, checkPage: (page: Page) => checkRecords(declared, page) },
    { prefix: INDEXES, checkPage: checkEntries },
    { prefix: MANIFESTS, checkPage: checkManifests },
  ];
  const begun = folders.findIndex(({ prefix }) => scope.after?.startsWith(prefix));
  for (const { prefix, checkPage } of folders.slice(Math.max(begun, 0))) {
    for await (const page of pagesOf(keys, prefix, call, scope)) {
      const last = page.entries.at(-1);
      assert(last !== undefined, "no page is empty");
      yield {
        findings: await checkPage(page),
        records: prefix === RECORDS ? page.entries.length : 0,
        entries: prefix === INDEXES ? page.entries.length : 0,
        lastKey: last.key,
      };
    }
  }
  return undefined;
}

async function* pagesOf(
  keys: Store<Bytes>,
  prefix: string,
  call: CallOptions,
  { newerThan = 0, after }: Scope,
): AsyncGenerator<Page, void, void> {
  const to = prefixEnd(utf8(prefix));
  const modified = newerThan > 0 ? { from: newerThan + 1 } : undefined;
  let lastKey = after?.startsWith(prefix) ? utf8(after) : undefined;
  let hasMore = true;
  while (hasMore) {
    const from = lastKey === undefined ? prefix : keyAfter(lastKey);
    const { entries, more, revision } = await keys.list(
      { from, to },
      { ...call, ...PAGE, modified },
    );
    if (entries.length === 0) return;
    const at = { ...call, revision };
    const context = lastKey === undefined ? [CATALOG] : [CATALOG, lastKey];
    const [catalog, previous] = await keys.getMany(context, at);
    const read: Page["read"] = async (names) => {
      const found = await keys.getMany(names, at);
      return new Map(names.map((name, position) => [name, found[position]]));
    };
    yield { entries, catalog: decodeCatalog(catalog?.bytes), read, previous, newerThan };
    hasMore = more;
    lastKey = entries.at(-1)?.keyBytes;
  }
}

async function checkRecords<Value>(
  declared: Declaration<Value> | undefined,
  page: Page,
): Promise<Finding[]> {
  const findings: Finding[] = [];
  const ready = page.catalog.filter(({ state }) => state === "ready");
  const manifests = await page.read(page.entries.map((record) => MANIFESTS + idOf(record)));
  const wanted: { record: Entry<Bytes>; index: string; key: string; hasOtherKeys: boolean }[] = [];
  for (const record of page.entries) {
    const id = idOf(record);
    const manifest = manifestIn(manifests, id);
    if (manifest === undefined) {
      const message = `${quoted(id)} was not written through the collection`;
      findings.push({ kind: "invalid", id, message });
      continue;
    }
    try {
      for (const index of ready) {
        const { name } = index;
        const listed = entriesIn([index], manifest);
        const computed = declared?.declares(name)
          ? declared.entriesOf(id, record.bytes, [index], listed)
          : undefined;
        const due = computed?.map(({ key }) => key) ?? listed;
        const listedKeys = new Set(listed);
        for (const key of due) {
          wanted.push({ record, index: name, key, hasOtherKeys: !listedKeys.has(key) });
        }
        const dueKeys = new Set(due);
        for (const key of listed.filter((each) => !dueKeys.has(each))) {
          const message = `${quoted(id)} has the entry ${key}, which the index's function doesn't give`;
          findings.push({ kind: "orphan", index: name, id, message, hasOtherKeys: true });
        }
      }
    } catch (error) {
      findings.push({ kind: "invalid", id, message: messageOf(error) });
    }
  }
  const found = await page.read(wanted.map(({ key }) => key));
  for (const { record, index, key, hasOtherKeys } of wanted) {
    const id = idOf(record);
    const entry = found.get(key);
    if (entry === undefined) {
      findings.push({
        kind: "missing",
        index,
        id,
        message: `${quoted(id)} lacks the entry ${key}`,
        hasOtherKeys,
      });
    } else if (!agreesWith(record, entry)) {
      findings.push(staleEntry(key, { index, id }));
    }
  }
  return findings;
}

async function checkEntries(page: Page): Promise<Finding[]> {
  const findings: Finding[] = [];
  const maintained = page.catalog.filter(isMaintained);
  const ids = [...new Set(page.entries.flatMap(({ key }) => parseEntry(key).id ?? []))];
  const found = await page.read(ids.flatMap((id) => [RECORDS + id, MANIFESTS + id]));
  const listed = new Map(ids.map((id) => [id, entriesIn(maintained, manifestIn(found, id))]));
  let previous = page.previous && parseEntry(page.previous.key);
  for (const entry of page.entries) {
    const { key } = entry;
    const parsed = parseEntry(key);
    const { index, id, encoded } = parsed;
    const record = id === undefined ? undefined : found.get(RECORDS + id);
    const isListed = id !== undefined && listed.get(id)?.includes(key) === true;
    if (record === undefined || !isListed) {
      const message = `no record has the entry ${key}`;
      findings.push({ kind: "orphan", index, id, message, strayKey: key });
      continue;
    }
    const wasRecordSkipped = record.modRevision <= page.newerThan;
    if (wasRecordSkipped && !agreesWith(record, entry))
      findings.push(staleEntry(key, { index, id }));
    const isUnique = maintained.some(({ name, unique }) => name === index && unique);
    const isShared = previous?.index === index && previous.encoded === encoded;
    if (isShared && isUnique && !hasNull(encoded)) {
      const message = `${quoted(id)} has the same key as ${JSON.stringify(previous?.id)} in the unique index ${index}`;
      findings.push({ kind: "duplicate", index, id, twinId: previous?.id, message });
    }
    previous = parsed;
  }
  return findings;
}

/** Finds what the records and the entries have not shown already. */
async function checkManifests(page: Page): Promise<Finding[]> {
  const findings: Finding[] = [];
  const records = await page.read(page.entries.map((manifest) => RECORDS + idOf(manifest)));
  for (const stored of page.entries) {
    const id = idOf(stored);
    const record = records.get(RECORDS + id);
    const manifest = decodeManifest(stored.bytes);
    if (record === undefined) {
      const entries = await page.read(manifest?.entries ?? []);
      if ([...entries.values()].some((entry) => entry !== undefined)) continue;
      findings.push({ kind: "orphan", id, message: `no record has the key ${stored.key}` });
    } else if (manifest === undefined && record.modRevision <= page.newerThan) {
      findings.push({ kind: "invalid", id, message: `the key ${stored.key} was overwritten` });
    }
  }
  return findings;
}

function staleEntry(key: string, { index, id }: { index: string; id: string }): Finding {
  return { kind: "stale", index, id, message: `${quoted(id)} differs from its entry ${key}` };
}

/** Splits an entry's key. It has no `id` if it is malformed. */
function parseEntry(key: string): { index: string; encoded: string; id?: string } {
  const index = indexOfEntry(key);
  const rest = key.slice(indexPrefix(index).length);
  const id = idAfterKey(rest);
  if (!id) return { index, encoded: rest };
  return { index, encoded: rest.slice(0, -(ID_MARK + id).length), id };
}

function manifestIn(found: Awaited<ReturnType<Page["read"]>>, id: string): Manifest | undefined {
  return decodeManifest(found.get(MANIFESTS + id)?.bytes);
}

function quoted(id: string): string {
  return `the record ${JSON.stringify(id)}`;
}
