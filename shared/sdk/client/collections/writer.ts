/**
 * Writes a collection's records with their manifests and index entries, in a run of `atomically`.
 * The run's commit compares the catalog, so no write misses an index that a build has registered,
 * and the range of each unique key, so no two records get it.
 */
import { RpcError } from "../../../api/errors.ts";
import { assert } from "../../../base/assert.ts";
import { equalBytes, prefixEnd, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { putOp } from "../data/operations.ts";
import type { ExpiryOptions, PutOptions } from "../data/operations.ts";
import { ValueError, json } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import { StmRun } from "../transactions/stm.ts";
import type { ListOptions } from "../transactions/stm.ts";
import { IndexPendingError } from "./declaration.ts";
import type { Declaration, IndexEntry } from "./declaration.ts";
import { afterPresumedWrite, takenOver } from "./identity.ts";
import { BUILD, CATALOG, MANIFESTS, RECORDS } from "./layout.ts";
import {
  decodeCatalog,
  decodeManifest,
  encodeCatalog,
  entriesIn,
  agreesWith,
  declaredName,
  entryValue,
  hasUnbuiltKeys,
  indexOfEntry,
  isIdsOnly,
  isMaintained,
  isOwnManifest,
  keyAfterPosition,
} from "./layout.ts";
import type { CatalogIndex, Manifest } from "./layout.ts";
import { changeForPut, outgoingEntries } from "./outgoing-index.ts";
import { hiddenFields } from "./renamed-fields.ts";
import { checkKeys, keepsKeys } from "./sample.ts";
import type { FieldChange } from "./sample.ts";

/** Another record has the same key in a unique index. Nothing was written. */
export class UniqueError extends RpcError {
  /** The index's name. */
  readonly index: string;
  /** The record that was to get the key. */
  readonly id: string;
  /** The record that has it. The message, which may reach a page, doesn't name it. */
  readonly holder: string;

  constructor({ index, id, holder }: Pick<UniqueError, "index" | "id" | "holder">) {
    const name = JSON.stringify(declaredName(index));
    const record = JSON.stringify(id);
    super("alreadyExists", `another record has the key of ${record} in the unique index ${name}`, {
      code: "notUnique",
    });
    this.index = declaredName(index);
    this.id = id;
    this.holder = holder;
  }

  /**
   * What the caller of a function gets as `FunctionError.data`.
   * @deprecated Only the SDK uses this. @hidden
   */
  get data(): Pick<UniqueError, "index" | "id"> {
    return { index: this.index, id: this.id };
  }
}

/** A record's index entries exceed what a transaction can write. */
export class OversizeError extends RpcError {
  constructor(id: string, fault: string, remedy = "give it fewer index keys, or make it smaller") {
    const text = `the record ${JSON.stringify(id)} ${fault}: ${remedy}`;
    super("invalidArgument", text, { code: "requestTooLarge" });
  }
}

/** Whether a record can't be indexed until somebody changes it. */
export function isRecordError(error: unknown): boolean {
  return [UniqueError, ValueError, OversizeError].some((kind) => error instanceof kind);
}

/** Returns the time in milliseconds since 1970. It is called only for records with a TTL. */
export type Clock = () => Promise<number>;

/** Returns the clock of the server that runs a function, or else this process's. */
export function hostClockOf({ state }: StmRun<unknown>): Clock {
  return async () => state.host.wallClock?.() ?? Date.now();
}

/** What a write does with a record's TTL or lease: it sets these options, or keeps what is there. */
export type Expiry = ExpiryOptions | "keep";

type Lifetime = Pick<Manifest, "expiresAt" | "lease">;

/** A record's entries in ID-only indexes. A write that replaces all of them still fits one commit. */
const ID_ENTRIES_MAX = 4000;

/** While a unique index is built, a write compares a new key with at most this many records, or else waits. */
const UNBUILT_RECORDS_MAX = 200;

/**
 * Its invariants:
 *
 * - After each method, a record's manifest lists exactly its entries, which agree with it.
 * - A method that throws has buffered nothing, since the app may catch the error and commit.
 */
export class CollectionWriter<Value> {
  readonly #declared: Declaration<Value>;
  /** The run, in the collection's namespace. */
  readonly #run: StmRun<Bytes>;
  readonly #clock: Clock;

  constructor(declared: Declaration<Value>, run: StmRun<Bytes>, clock: Clock) {
    this.#declared = declared;
    this.#run = StmRun.untracked(run);
    this.#clock = clock;
  }

  /**
   * Starts the reads that writing a record will need, so that they share one request. The write
   * repeats them, and reports their errors.
   */
  prefetch(id: string, stored?: Bytes): void {
    const run = this.#run;
    const unique = this.#declared.indexes.filter((index) => index.unique);
    const readUniqueKeys = async (): Promise<void> => {
      if (stored === undefined) return;
      const entries = this.#entriesOf(id, stored, unique);
      await this.#checkUnique(id, entries);
    };
    void Promise.allSettled([run.get(CATALOG), run.get(MANIFESTS + id), readUniqueKeys()]);
  }

  /** Reads what `repair` will need, so that several records share requests. */
  async prefetchRepair(id: string): Promise<void> {
    const run = this.#run;
    const [stored, manifest] = await Promise.all([run.get(RECORDS + id), this.#manifestOf(id)]);
    this.prefetch(id, stored);
    await Promise.all(manifest?.entries.map((key) => run.entry(key)) ?? []);
  }

  async put(id: string, stored: Bytes, expiry: Expiry): Promise<void> {
    const run = this.#run;
    const catalog = await run.get(CATALOG);
    if (catalog === undefined) await checkMayCreate(this.#declared, run);
    const listed = decodeCatalog(catalog);
    const changes = new Map<CatalogIndex, FieldChange>();
    for (const index of this.#withOtherFields(listed)) {
      changes.set(index, await changeForPut(this.#declared, run, index));
    }
    const others = listed.filter((index) => !changes.has(index));
    this.#declared.checkKnows(others, run.store.view);
    // A build corrects the entries that this write gives a doubtful index, but can't undo a duplicate.
    for (const index of others.filter(({ unique }) => unique)) {
      await checkKeys(this.#declared, index, run.store.view, (range, first) =>
        run.list(range, first),
      );
    }
    const added = await this.#indexesToRegister(listed);
    const kept = listed.filter(({ name }) => !added.some((index) => index.name === name));
    const indexes = [...kept, ...added].filter(isMaintained);
    const before = await this.#manifestOf(id);
    // This covers an outgoing index too, since a record without its new keys would stop the build.
    let entries = this.#entriesOf(id, stored, indexes, before);
    for (const [index, change] of changes) {
      if (keepsKeys(change)) continue;
      entries = entries.filter((entry) => entry.index !== index.name);
      entries.push(...outgoingEntries(this.#declared, index, change, { id, stored }));
    }
    const building = indexes.filter(({ state }) => state === "building");
    await this.#checkUnique(id, entries);
    await this.#checkUnbuilt(id, entries, building, { isRestarted: added.length > 0 });

    const keys = keysOf(entries);
    const lifetime = expiry === "keep" ? (before ?? {}) : await this.#lifetimeOf(expiry);
    // A record keeps its TTL's lease only while all writers give it an equal manifest.
    const hidden =
      lifetime.expiresAt === undefined ? hiddenFields(this.#declared, indexes, stored) : undefined;
    const manifest = encodeManifest({ entries: keys, hidden }, lifetime);
    const committed = await run.entry(MANIFESTS + id);
    const isCommitted = committed !== undefined && equalBytes(committed.bytes, manifest);
    // A manifest still lists the entries of a dropped index, which may be building again.
    const allKeysExist = isCommitted && building.length === 0;
    const options = expiry === "keep" ? await this.#keeping(lifetime, { allKeysExist }) : expiry;
    if (options === "expired") {
      await this.delete(id);
      return;
    }

    this.#deleteOthers(before, keys);
    run.put(RECORDS + id, stored, options);
    const keepsLease = options.ttl === undefined && isSameLifetime(before ?? {}, lifetime);
    const complete = indexes.filter(({ name, state }) => isIdsOnly(name) && state === "ready");
    const unchanged = new Set(keepsLease ? entriesIn(complete, before) : []);
    for (const key of keys) {
      if (!unchanged.has(key)) run.put(key, entryValue(key, stored), options);
    }
    // An earlier write of this run may have replaced the committed manifest.
    const isCurrent =
      isCommitted && before !== undefined && equalBytes(encodeManifest(before, before), manifest);
    if (!isCurrent || lifetime.expiresAt !== undefined) run.put(MANIFESTS + id, manifest, options);
    // Even a collection without indexes gets its catalog, by which the store notices a new place. But a
    // namespace whose records all expire, such as a session's, must leave nothing behind.
    const expires = !isSameLifetime(lifetime, {});
    const taken = kept
      .filter((index) => changes.get(index) === "equal")
      .map((index) => takenOver(this.#declared.identityOf(index.name), index));
    const changed = [...added, ...taken, ...this.#indexesToCompare(kept)];
    if (changed.length === 0 && (catalog !== undefined || expires)) return;
    run.put(CATALOG, encodeCatalog(listed, changed));
    if (added.some(({ state }) => state === "building")) run.delete(BUILD);
  }

  /** Gives a stored record its entries in the indexes that are building, even if they are duplicates. */
  async index(id: string, record: Entry<Bytes>): Promise<void> {
    const listed = await this.#catalog();
    const building = listed.filter(({ state }) => state === "building");
    assert(building.length > 0, "a build has registered its indexes");
    const manifest = await this.#manifestOf(id);
    const entries = this.#entriesOf(id, record.bytes, building, manifest);
    await this.#addToBuilding(id, record, entries);
  }

  /** After `index` has refused a record, gives it those of its entries that it can have. */
  async indexDespiteFault(id: string, record: Entry<Bytes>): Promise<void> {
    const building = (await this.#catalog()).filter(({ state }) => state === "building");
    const manifest = await this.#manifestOf(id);
    const entries = building.flatMap((index) => {
      try {
        return index.unique ? this.#entriesOf(id, record.bytes, [index], manifest) : [];
      } catch {
        // The build's second pass reports the error.
        return [];
      }
    });
    await this.#addToBuilding(id, record, entries);
  }

  async #addToBuilding(
    id: string,
    record: Entry<Bytes>,
    entries: readonly IndexEntry[],
  ): Promise<void> {
    const ready = (await this.#catalog()).filter(({ state }) => state === "ready");
    const others = entriesIn(ready, await this.#manifestOf(id));
    const added = keysOf(entries);
    await this.#rewrite(id, record, { keys: [...others, ...added].sort(), changed: added });
  }

  /** Whether an index has other fields. A repair is then refused, and the coming build makes one anyway. */
  async awaitsBuild(): Promise<boolean> {
    return this.#withOtherFields(decodeCatalog(await this.#run.get(CATALOG))).length > 0;
  }

  /** Makes a record's manifest and entries agree with it. Returns whether they didn't. */
  async repair(id: string): Promise<boolean> {
    const run = this.#run;
    const record = await run.entry(RECORDS + id);
    const manifest = await this.#manifestOf(id);
    if (record === undefined) return isOwnManifest(id, manifest) ? this.delete(id) : false;
    const indexes = (await this.#catalog()).filter(isMaintained);
    const listedKeys = entriesIn(indexes, manifest);
    const copies = await Promise.all(listedKeys.map((key) => run.entry(key)));
    const isIntact = manifest !== undefined && copies.every((copy) => agreesWith(record, copy));
    // Queries return such a record as `get` does, with an error in place of its value.
    if (isIntact && !this.#isReadable(record)) return false;
    const entries = this.#entriesOf(id, record.bytes, indexes, manifest);
    await this.#checkHolders(id, entries);
    const keys = keysOf(entries);
    if (isIntact && JSON.stringify(keys) === JSON.stringify(listedKeys)) return false;
    const sound = new Set(isIntact ? listedKeys : []);
    const changed = keys.filter((key) => !sound.has(key));
    await this.#rewrite(id, record, { keys, changed });
    return true;
  }

  /**
   * Deletes a key that has the form of an entry of this record, unless it is listed in a maintained index. If
   * neither the catalog nor the manifest knows its index, the key may be somebody else's data, and stays.
   */
  async deleteIfStray(key: string, id: string): Promise<void> {
    const catalog = await this.#catalog();
    const manifest = await this.#manifestOf(id);
    if (entriesIn(catalog.filter(isMaintained), manifest).includes(key)) return;
    const isInOwnIndex = catalog.some(({ name }) => name === indexOfEntry(key));
    if (isInOwnIndex || manifest?.entries.includes(key)) this.#run.delete(key);
  }

  /**
   * Deletes a record, or what is left of it, and returns whether there was anything. The manifest
   * names all entries, so even a release that doesn't know an index may delete.
   */
  async delete(id: string): Promise<boolean> {
    const run = this.#run;
    const [record, manifest] = await Promise.all([run.get(RECORDS + id), run.get(MANIFESTS + id)]);
    if (record === undefined && manifest === undefined) return false;
    const entries = decodeManifest(manifest)?.entries ?? [];
    for (const key of [RECORDS + id, MANIFESTS + id, ...entries]) run.delete(key);
    return true;
  }

  /** Writes the manifest of a stored record, and the `changed` ones among its entries. */
  async #rewrite(
    id: string,
    record: Entry<Bytes>,
    { keys, changed }: { readonly keys: readonly string[]; readonly changed: readonly string[] },
  ): Promise<void> {
    const listed = new Set(keys);
    assert(
      changed.every((key) => listed.has(key)),
      "a manifest lists each entry that is written",
    );
    const run = this.#run;
    const committed = await run.entry(MANIFESTS + id);
    const before = decodeManifest(committed?.bytes);
    // A write around the collection may have changed the record's expiry, which then counts.
    const isAgreed = before !== undefined && committed?.lease === record.lease;
    const lifetime = isAgreed ? before : lifetimeWith(record.lease);
    const options = await this.#keeping(lifetime, { allKeysExist: false });
    if (options === "expired") {
      await this.delete(id);
      return;
    }
    this.#deleteOthers(before, keys);
    const movesToNewLease = options.ttl !== undefined;
    if (movesToNewLease) run.put(RECORDS + id, record.bytes, options);
    for (const key of movesToNewLease ? keys : changed) {
      run.put(key, entryValue(key, record.bytes), options);
    }
    run.put(MANIFESTS + id, encodeManifest({ ...before, entries: keys }, lifetime), options);
  }

  /** Throws before any copy is made if no commit could hold them. The members limit the request itself. */
  #entriesOf(
    id: string,
    stored: Bytes,
    indexes: readonly Omit<CatalogIndex, "state">[],
    manifest?: Manifest,
  ): IndexEntry[] {
    const entries = this.#declared.entriesOf(id, stored, indexes, manifest?.entries);
    const copies = entries.filter(({ index }) => !isIdsOnly(index)).length;
    if (copies * stored.length > LIMITS.frameBytesMax) {
      const fault = `has ${copies} index keys, and without idsOnly their copies take over ${LIMITS.frameBytesMax} bytes`;
      throw new OversizeError(id, fault);
    }
    const ids = entries.length - copies;
    if (ids > ID_ENTRIES_MAX) {
      const fault = `has ${ids} keys in ID-only indexes, but the limit is ${ID_ENTRIES_MAX}`;
      throw new OversizeError(id, fault);
    }
    return entries;
  }

  #deleteOthers(before: Manifest | undefined, keys: readonly string[]): void {
    const kept = new Set(keys);
    for (const key of before?.entries ?? []) {
      if (!kept.has(key)) this.#run.delete(key);
    }
  }

  async #manifestOf(id: string): Promise<Manifest | undefined> {
    return decodeManifest(await this.#run.get(MANIFESTS + id));
  }

  #withOtherFields(listed: readonly CatalogIndex[]): CatalogIndex[] {
    const { view } = this.#run.store;
    return listed.filter((index) => this.#declared.agreementWith(index, view) === "otherFields");
  }

  /** Throws unless this release can maintain all indexes. */
  async #catalog(): Promise<readonly CatalogIndex[]> {
    const listed = decodeCatalog(await this.#run.get(CATALOG));
    this.#declared.checkKnows(listed, this.#run.store.view);
    return listed;
  }

  /** Returns the declared indexes that a write must add to the catalog. */
  async #indexesToRegister(listed: readonly CatalogIndex[]): Promise<CatalogIndex[]> {
    const declared = this.#declared;
    const added = declared.indexes.filter(({ name, unique }) => {
      const known = listed.find((index) => index.name === name);
      return known === undefined || (unique && !known.unique && isMaintained(known));
    });
    if (added.length === 0) return [];
    const { entries: records } = await this.#run.list({ prefix: RECORDS }, { limit: 1 });
    const { view } = this.#run.store;
    // Without records there is nothing to build.
    if (records.length === 0) return added.map(({ name }) => declared.listing(name, "ready", view));
    // A plain index waits for its build. To pass over a unique one would let duplicates in.
    const unique = added.filter((index) => index.unique);
    if (unique[0] !== undefined && !declared.isManagedIn(view)) {
      throw declared.notReady(unique[0].name, undefined, view);
    }
    return unique.map(({ name }) => declared.listing(name, "building", view));
  }

  /** Returns the indexes in which the deployed code must compare this write's keys with its own. */
  #indexesToCompare(listed: readonly CatalogIndex[]): CatalogIndex[] {
    const declared = this.#declared;
    const { view } = this.#run.store;
    return listed
      .filter((index) => declared.agreementWith(index, view) === "presumed")
      .flatMap((index) => afterPresumedWrite(declared.identityOf(index.name), index) ?? []);
  }

  #isReadable({ bytes }: Entry<Bytes>): boolean {
    try {
      this.#declared.codec.decode(bytes);
      return true;
    } catch {
      return false;
    }
  }

  /** Returns the options of puts that keep a lifetime. */
  async #keeping(
    { expiresAt, lease }: Lifetime,
    { allKeysExist }: { readonly allKeysExist: boolean },
  ): Promise<PutOptions | "expired"> {
    if (expiresAt === undefined) return { lease: BigInt(lease ?? 0) };
    if (allKeysExist) return { keepLease: true };
    // Not every caller may add a key to a TTL's lease, so all keys move to a new one.
    const now = await this.#clock();
    const ttl = Math.ceil((expiresAt - now) / 1000);
    return ttl < 1 ? "expired" : { ttl };
  }

  async #lifetimeOf(expiry: ExpiryOptions): Promise<Lifetime> {
    // Building the operation validates the options.
    const { lease, ttlSeconds } = putOp(this.#run.store.view, CATALOG, new Uint8Array(), expiry);
    if (ttlSeconds === undefined) return lifetimeWith(lease);
    const now = Math.round(await this.#clock());
    return { expiresAt: now + ttlSeconds * 1000 };
  }

  /** Throws if another record has an entry under one of these unique keys. */
  async #checkUnique(id: string, entries: readonly IndexEntry[]): Promise<void> {
    const check = async (entry: IndexEntry): Promise<void> => {
      const [holder] = await this.#othersUnder(entry, { limit: 2 });
      if (holder !== undefined) throw new UniqueError({ index: entry.index, id, holder });
    };
    await Promise.all(entries.map(check));
  }

  /** `#checkUnique` for a repair, which ignores entries that are themselves out of date. */
  async #checkHolders(id: string, entries: readonly IndexEntry[]): Promise<void> {
    const found = await Promise.all(entries.map((entry) => this.#othersUnder(entry, { limit: 2 })));
    for (const entry of entries.filter((_, position) => found[position]?.length !== 0)) {
      for (const holder of await this.#othersUnder(entry, {})) {
        const stored = await this.#run.get(RECORDS + holder);
        if (this.#hasKey(stored, entry)) throw new UniqueError({ index: entry.index, id, holder });
      }
    }
  }

  /**
   * The records after a build's position have no entries yet, so a new unique key is compared with those
   * records themselves. A write that registers an index restarts the build from the first record.
   */
  async #checkUnbuilt(
    id: string,
    entries: readonly IndexEntry[],
    building: readonly CatalogIndex[],
    { isRestarted }: { readonly isRestarted: boolean },
  ): Promise<void> {
    const run = this.#run;
    const names = building.filter(hasUnbuiltKeys).map(({ name }) => name);
    const unbuilt = entries.filter(
      ({ index, exclusive }) => exclusive !== undefined && names.includes(index),
    );
    if (unbuilt.length === 0) return;
    const before = await run.get(RECORDS + id);
    const claimed = unbuilt.filter((entry) => !this.#hasKey(before, entry));
    if (claimed[0] === undefined) return;
    const position = isRestarted ? undefined : await run.get(BUILD);
    const rest = { from: keyAfterPosition(position), to: prefixEnd(utf8(RECORDS)) };
    const records = await run.list(rest, { limit: UNBUILT_RECORDS_MAX });
    for (const { key, bytes } of records.entries) {
      const taken = claimed.find((entry) => this.#hasKey(bytes, entry));
      const holder = key.slice(RECORDS.length);
      if (taken !== undefined) throw new UniqueError({ index: taken.index, id, holder });
    }
    if (!records.more) return;
    const index = this.#declared.describe(claimed[0].index);
    throw new IndexPendingError(
      `${index} is being built, and can't tell yet whether a key is free`,
    );
  }

  /** Returns the IDs of other records that have an entry under this one's key, if that is unique. */
  async #othersUnder({ key, exclusive }: IndexEntry, options: ListOptions): Promise<string[]> {
    if (exclusive === undefined) return [];
    const { entries } = await this.#run.list({ prefix: exclusive }, options);
    const others = entries.filter((entry) => entry.key !== key);
    return others.map((entry) => entry.key.slice(exclusive.length));
  }

  /** Whether a record has an entry's unique key. A record that can't be indexed has no key. */
  #hasKey(stored: Bytes | undefined, { index, exclusive }: IndexEntry): boolean {
    assert(exclusive !== undefined, "only a unique key has a holder");
    if (stored === undefined) return false;
    try {
      const entries = this.#declared.entriesOf(
        "",
        stored,
        [{ name: index, unique: true }],
        [exclusive],
      );
      return entries.some((entry) => entry.exclusive === exclusive);
    } catch {
      return false;
    }
  }
}

/** Throws if a place without a catalog is among another collection's keys, unless it has records already. */
export async function checkMayCreate<Value>(
  declared: Declaration<Value>,
  run: StmRun<Bytes>,
): Promise<void> {
  const error = declared.nestingErrorIn(run.store.view);
  if (error === undefined) return;
  const { entries } = await run.list({ prefix: RECORDS }, { limit: 1 });
  if (entries.length === 0) throw error;
}

function keysOf(entries: readonly IndexEntry[]): string[] {
  return entries.map(({ key }) => key).sort();
}

function isSameLifetime(one: Lifetime, other: Lifetime): boolean {
  return one.expiresAt === other.expiresAt && one.lease === other.lease;
}

function lifetimeWith(lease: bigint): Lifetime {
  return lease === 0n ? {} : { lease: `${lease}` };
}

function encodeManifest({ entries, hidden }: Manifest, { expiresAt, lease }: Lifetime): Bytes {
  return json<Manifest>().encode({ entries, hidden, expiresAt, lease });
}
