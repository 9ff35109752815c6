/**
 * Builds and drops indexes while writes go on. A build first registers its indexes in the catalog.
 * From then on every write maintains them, so one pass over the older records completes them. Each
 * step of that pass is a transaction that also stores its position: a build can be resumed, and several
 * can run at once. Then the build repairs the other indexes (`repair.ts`).
 *
 * Duplicates in a unique index all get their entries, so that the index is complete and serves queries.
 * The repair then reports them.
 *
 * A record that can't be indexed stops a build until a person corrects it. But a write of a new unique
 * key must wait until the other records have their entries. So the build of a unique index first passes
 * over such records, and stops at them in a second pass (`CatalogIndex.faults`).
 */
import { RpcError } from "../../../api/errors.ts";
import { assert } from "../../../base/assert.ts";
import { compareBytes, keyAfter, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { key, put, remove } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import type { Entry } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import { Batches, besideWriters } from "./batches.ts";
import type { ProgressOptions } from "./check.ts";
import { adopted, refusalsAfter, takenOver } from "./identity.ts";
import { KEY_SPANS } from "./index-key.ts";
import { BUILD, CATALOG, RECORDS, VERIFIED, idOf, indexPrefix } from "./layout.ts";
import {
  declaredName,
  decodeCatalog,
  encodeCatalog,
  hasUnbuiltKeys,
  isMaintained,
  keyAfterPosition,
  parseCatalog,
} from "./layout.ts";
import type { CatalogIndex } from "./layout.ts";
import { Repair } from "./repair.ts";
import type { Site } from "./repair.ts";
import { fieldChange, listBeside } from "./sample.ts";
import { CollectionWriter, checkMayCreate, isRecordError } from "./writer.ts";
import { STM_ATTEMPTS_MAX } from "../transactions/stm-retry.ts";

/** Options of `build`. */
export interface BuildOptions extends ProgressOptions {
  /** Checks all keys, and not only those that have changed since the last build. */
  readonly full?: boolean | undefined;
}

/** What a call of `build` has done. */
export interface BuildResult {
  /** The indexes that were incomplete when it began. */
  readonly indexes: readonly string[];
  /** The records that it has added to those. */
  readonly records: number;
  /** The records whose entries in other indexes it has corrected; absent if there were none. */
  readonly repaired?: number;
}

export async function build<Value>(
  site: Site<Value>,
  { full, onProgress }: Pick<BuildOptions, "full" | "onProgress">,
): Promise<BuildResult> {
  const steps = buildSteps(site, { full });
  let step = await steps.next();
  while (step.done !== true) {
    onProgress?.(step.value);
    step = await steps.next();
  }
  return step.value;
}

/** Yields the number of records that it has passed, wherever another call could resume. */
export async function* buildSteps<Value>(
  site: Site<Value>,
  { full }: Pick<BuildOptions, "full">,
): AsyncGenerator<number, BuildResult, void> {
  const { declared, keys, wait } = site;
  if (full === true) await keys.delete(VERIFIED, wait);
  const catalog = await enterIndexes(site);
  const building = catalog.filter(
    ({ name, state }) => state === "building" && declared.declares(name),
  );
  const indexes = building.map(({ name }) => declaredName(name));

  const batches = new Batches(keys, wait);
  const pass: Pass = {};
  let records = 0;
  let isDone = indexes.length === 0;
  while (!isDone) {
    const batch = await batches.commit(
      (run, size) => indexNext(site, run, size, pass),
      () => pass.firstId,
    );
    records += batch.records;
    isDone = batch.isDone;
    yield records;
  }

  // A release that lacks one of the indexes may not write, so it leaves repairs to the newer one.
  const mayRepair = declared.indexes.length > 0 && declared.unknownIn(catalog).length === 0;
  if (!mayRepair) return { indexes, records };
  const compared = catalog.filter(isBeingCompared).map(({ name }) => name);
  const repair = new Repair(site, compared);
  for await (const checked of repair.steps()) yield Math.max(records, checked);
  if (repair.differing.length > 0) {
    await restart(site, ({ name }) => repair.differing.includes(name));
    return yield* buildSteps(site, {});
  }
  if (compared.length > 0) await endComparisons(site, repair.startRevision);
  const { repaired } = repair;
  return repaired === 0 ? { indexes, records } : { indexes, records, repaired };
}

function isBeingCompared({ comparison }: CatalogIndex): boolean {
  return comparison === "running";
}

/** If the catalog has changed since the repair began, presumed code may have written, and another build follows. */
async function endComparisons<Value>(
  { keys, wait }: Site<Value>,
  startRevision: number,
): Promise<void> {
  const end = async (run: StmRun<Bytes>): Promise<void> => {
    const catalog = await run.entry(CATALOG);
    if (catalog === undefined || catalog.modRevision > startRevision) return;
    const listed = decodeCatalog(catalog.bytes);
    const ended = listed
      .filter(isBeingCompared)
      .map((index) => ({ ...index, comparison: undefined }));
    if (ended.length > 0) run.put(CATALOG, encodeCatalog(listed, ended));
  };
  await besideWriters(keys, end, wait);
}

/**
 * Drops the indexes that are no longer declared. One of them may be a unique index that has been renamed.
 * So the declared ones are registered first, or old code could write while neither guards the keys.
 */
export async function dropUndeclared<Value>(site: Site<Value>): Promise<void> {
  const { declared, keys, wait } = site;
  const catalog = await enterIndexes({ ...site, dropsUndeclared: true });
  for (const { name } of declared.unknownIn(catalog)) {
    await dropFirst(keys, wait, (index) => index.name === name);
  }
}

interface Registration<Value> extends Site<Value> {
  /** Whether the catalog may have indexes that the declaration lacks, because those are dropped next. */
  readonly dropsUndeclared?: boolean;
}

/** Makes the catalog follow the declaration, and returns it. */
async function enterIndexes<Value>(site: Registration<Value>): Promise<readonly CatalogIndex[]> {
  const { declared, keys, wait } = site;
  const conflicts = (index: CatalogIndex): boolean => declared.conflictsWith(index, keys.view);
  const enter = async (run: StmRun<Bytes>): Promise<readonly CatalogIndex[]> => {
    const listed = await withEqualFields(site, run);
    return listed.some(conflicts) ? listed : register(site, run, listed);
  };
  const first = await besideWriters(keys, enter, wait);
  const changed = first.result.filter(conflicts).map(({ name }) => name);
  if (changed.length === 0) return first.result;
  await restart(site, (index) => changed.includes(index.name) && conflicts(index));
  const second = await besideWriters(keys, enter, wait);
  // Another release may have built an index in between.
  for (const index of second.result) declared.checkAgrees(index, keys.view);
  return second.result;
}

/**
 * Returns the catalog, with this release's fields in each index whose sample has their keys. The build then
 * compares all records. Only after a rename will later records have equal keys too, so that old code is accepted.
 */
async function withEqualFields<Value>(
  { declared, keys }: Site<Value>,
  run: StmRun<Bytes>,
): Promise<CatalogIndex[]> {
  const entered = async (index: CatalogIndex): Promise<CatalogIndex> => {
    if (declared.agreementWith(index, keys.view) !== "otherFields") return index;
    const own = declared.identityOf(index.name);
    const change = await fieldChange(declared, index, listBeside(run));
    if (change === "renamed") return adopted(own, index);
    return change === "equal" ? { ...takenOver(own, index), comparison: "running" } : index;
  };
  const listed = parseCatalog(await run.get(CATALOG)) ?? [];
  return Promise.all(listed.map(entered));
}

/**
 * Empties each index whose keys have changed, so that it is built again. That also ends the live
 * queries of older code, which would otherwise follow the new keys.
 */
async function restart<Value>(
  { declared, keys, wait, dropsUndeclared }: Registration<Value>,
  hasChanged: (index: CatalogIndex) => boolean,
): Promise<void> {
  const { view } = keys;
  for (const { name } of declared.indexes) {
    await emptyIndex(keys, wait, (stored) => {
      const listed = parseCatalog(stored) ?? [];
      const known = listed.find((index) => index.name === name);
      if (known === undefined || !hasChanged(known)) return undefined;
      if (!dropsUndeclared) declared.checkKnows(declared.unknownIn(listed), view);
      const refusals = refusalsAfter(declared.identityOf(name), known);
      return { ...declared.listing(name, "building", view), ...refusals };
    });
  }
}

/** Enters the declared indexes in the `listed` ones, and stores and returns that catalog. A damaged one is rebuilt. */
async function register<Value>(
  { declared, keys, dropsUndeclared }: Registration<Value>,
  run: StmRun<Bytes>,
  listed: readonly CatalogIndex[],
): Promise<readonly CatalogIndex[]> {
  const stored = await run.get(CATALOG);
  if (stored === undefined) await checkMayCreate(declared, run);
  const changed: CatalogIndex[] = [];
  for (const { name, unique } of declared.indexes) {
    const known = listed.find((index) => index.name === name);
    const fresh = declared.listing(name, "building", keys.view);
    if (known === undefined || !isMaintained(known) || (unique && !known.unique)) {
      changed.push(fresh);
      run.delete(BUILD);
      continue;
    }
    const { identity, signature, isManaged = known.isManaged } = fresh;
    const isCompared = isManaged || declared.agreementWith(known, keys.view) === "doubtful";
    const identified = isCompared
      ? adopted(declared.identityOf(name), known)
      : { ...known, identity, signature };
    const entered = { ...identified, unique, isManaged };
    if (JSON.stringify(entered) !== JSON.stringify(known)) changed.push(entered);
  }
  const isStored = JSON.stringify(listed) === JSON.stringify(parseCatalog(stored));
  if (changed.length === 0 && isStored) return listed;
  // A build is a write, so it is refused like one, and before it locks other releases out.
  const staying = dropsUndeclared ? listed.filter(({ name }) => declared.declares(name)) : listed;
  declared.checkKnows(staying, run.store.view);
  // Without records there is nothing to build, and queries must not fail meanwhile. Only that case
  // is read in the run, since a comparison of the first records would conflict with their writes.
  const first = { ...run.state.call, ...NAMES, limit: 1, revision: run.revision };
  const some = await keys.list({ prefix: RECORDS }, first);
  const isEmpty = some.entries.length === 0 && (await run.count({ prefix: RECORDS })) === 0;
  const catalog = encodeCatalog(listed, isEmpty ? changed.map(asReady) : changed);
  run.put(CATALOG, catalog);
  return decodeCatalog(catalog);
}

/** What the steps of one pass remember. */
interface Pass {
  backlog?: Backlog;
  /** The first record that the last attempt has indexed. */
  firstId?: string | undefined;
}

/** The records at a revision after the registration. Any newer one got its entries from its writer. */
interface Backlog {
  readonly revision: number;
  /** The key after the last of those records. */
  readonly end: Bytes;
}

const NAMES = { keysOnly: true, skipsCount: true };

async function backlogOf(keys: Store<Bytes>, { state, revision }: StmRun<Bytes>): Promise<Backlog> {
  assert(revision !== undefined, "a step has read the catalog");
  const last = { limit: 1, sort: { by: "key", order: "descend" } } as const;
  const options = { ...state.call, ...NAMES, ...last, revision };
  const { entries } = await keys.list({ prefix: RECORDS }, options);
  return { revision, end: keyAfter(entries[0]?.keyBytes ?? utf8(RECORDS)) };
}

/** Lists keys beside the run, because a range that it compared would conflict with every write in it. */
async function nextKeys(
  keys: Store<Bytes>,
  { state, revision }: StmRun<Bytes>,
  { from, to, limit }: { readonly from: Bytes; readonly to: Bytes; readonly limit: number },
): Promise<{ readonly entries: readonly Entry<Bytes>[]; readonly more: boolean }> {
  if (compareBytes(from, to) >= 0) return { entries: [], more: false };
  return keys.list({ from, to }, { ...state.call, ...NAMES, limit, revision });
}

/** Indexes the backlog after the stored position. With its last record, the indexes become ready. */
async function indexNext<Value>(
  { declared, keys, clock }: Site<Value>,
  run: StmRun<Bytes>,
  limit: number,
  pass: Pass,
): Promise<{ readonly records: number; readonly isDone: boolean }> {
  const [catalog, position] = await Promise.all([run.entry(CATALOG), run.get(BUILD)]);
  const listed = decodeCatalog(catalog?.bytes);
  const building = listed.filter(({ state }) => state === "building");
  if (catalog === undefined || building.length === 0) return { records: 0, isDone: true };
  // A newer catalog may have an index that the writers since then didn't maintain.
  if (pass.backlog === undefined || pass.backlog.revision < catalog.modRevision) {
    pass.backlog = await backlogOf(keys, run);
  }
  const { revision, end } = pass.backlog;
  const from = utf8(keyAfterPosition(position));
  const { entries: passed, more } = await nextKeys(keys, run, { from, to: end, limit });
  const older = passed.filter(({ modRevision }) => modRevision <= revision);
  const found = await Promise.all(older.map((record) => run.entry(record.key)));
  const entries = found.filter((record) => record !== undefined);
  pass.firstId = entries[0] && idOf(entries[0]);
  const writer = new CollectionWriter(declared, run, clock);
  for (const record of entries) writer.prefetch(idOf(record));
  let hasPassedFault = false;
  for (const record of entries) {
    try {
      await writer.index(idOf(record), record);
    } catch (error) {
      if (!isRecordError(error) || !building.some(hasUnbuiltKeys)) throw error;
      await writer.indexDespiteFault(idOf(record), record);
      hasPassedFault = true;
    }
  }
  const records = passed.length;
  const save = (change: (index: CatalogIndex) => CatalogIndex): void =>
    run.put(CATALOG, encodeCatalog(listed, building.map(change)));
  const wasPassing = building.some(({ faults }) => faults === "passing");
  if (more) {
    const last = passed.at(-1);
    assert(last !== undefined, "a build's position advances with each step");
    run.put(BUILD, utf8(idOf(last)));
    if (hasPassedFault && !wasPassing) save((index) => ({ ...index, faults: "passing" }));
    return { records, isDone: false };
  }
  run.delete(BUILD);
  const needsSecondPass = hasPassedFault || wasPassing;
  save(needsSecondPass ? (index) => ({ ...index, faults: "passed" }) : asReady);
  return { records, isDone: !needsSecondPass };
}

function asReady(index: CatalogIndex): CatalogIndex {
  return { ...index, state: "ready", faults: undefined };
}

/** Marks an index as dropped and deletes its entries. Returns whether it existed. */
export function dropIndex(keys: Store<Bytes>, name: string, call: CallOptions): Promise<boolean> {
  return dropFirst(keys, call, (index) => declaredName(index.name) === declaredName(name));
}

function dropFirst(
  keys: Store<Bytes>,
  call: CallOptions,
  matches: (index: CatalogIndex) => boolean,
): Promise<boolean> {
  return emptyIndex(keys, call, (stored) => {
    const known = decodeCatalog(stored).find((index) => matches(index) && isMaintained(index));
    return known && { name: known.name, unique: known.unique, state: "dropped" };
  });
}

/**
 * Enters the index that `select` returns in the catalog and deletes its entries, in one transaction.
 * Manifests list those until their records' next write, which deletes keys that are already gone.
 * Returns whether there was such an index.
 */
async function emptyIndex(
  keys: Store<Bytes>,
  call: CallOptions,
  select: (catalog: Bytes) => CatalogIndex | undefined,
): Promise<boolean> {
  // `atomically` deletes no ranges.
  for (let attempt = 0; attempt < STM_ATTEMPTS_MAX; attempt += 1) {
    const catalog = await keys.get(CATALOG, call);
    const changed = catalog && select(catalog.bytes);
    if (catalog === undefined || changed === undefined) return false;
    // A collection with the index's name, in a namespace named "index", has its keys below the same prefix.
    const prefix = indexPrefix(changed.name);
    const removals = KEY_SPANS.map(({ from, to }) =>
      remove({ from: prefix + from, to: prefix + to }),
    );
    if (isMaintained(changed)) removals.push(remove(BUILD));
    const transaction = {
      if: [key(CATALOG).modRevision.equals(catalog.modRevision)],
      do: [put(CATALOG, encodeCatalog(decodeCatalog(catalog.bytes), [changed])), ...removals],
    };
    const { succeeded } = await keys.txn(transaction, call);
    if (succeeded) return true;
  }
  throw new RpcError("aborted", "the collection's indexes keep changing: try again later", {
    code: "contended",
  });
}
