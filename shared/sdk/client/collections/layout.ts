/**
 * The keys of a collection, below its prefix:
 *
 *   records/ID              the record
 *   index/NAME/KEY#ID       an index entry: a copy of the record, so that a query is one range read.
 *                           KEY is encoded as in `index-key.ts`
 *   index/NAME.ids/KEY#ID   an entry of an index with `idsOnly`. It is empty
 *   manifests/ID            `Manifest` as JSON. A write removes the entries that it lists, and so
 *                           needs neither the old record nor the functions that once indexed it
 *   catalog                 `Catalog` as JSON. Every write compares it
 *   build                   the ID of the last record that a running build has indexed. It is not
 *                           in the catalog, where each step would conflict with every write
 *   verified                `Verified` as JSON: what `repair.ts` has checked
 *
 * The invariants, which `writer.ts` keeps, `check.ts` checks and `repair.ts` restores:
 *
 * - A record and its manifest exist together, and change in one transaction with the entries.
 * - In a ready index, a record has exactly the entries that the index's function gives it.
 * - Each entry is listed in its record's manifest, and has the record's lease. A copy has its value.
 * - In a unique index, no two entries have one key, unless that contains null. Only a build enters
 *   duplicates, which the records had already. Each repair reports them until a person corrects one.
 */
import { RpcError } from "../../../api/errors.ts";
import { assert } from "../../../base/assert.ts";
import { EMPTY, equalBytes, textOf } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { refuse } from "../../../api/arguments.ts";
import { json } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import { idAfterKey } from "./index-key.ts";

export const RECORDS = "records/";
export const INDEXES = "index/";
export const MANIFESTS = "manifests/";
/** Finds the three folders in a key. */
export const FOLDERS = /records\/|index\/|manifests\//g;
export const CATALOG = "catalog";
export const BUILD = "build";
export const VERIFIED = "verified";

/**
 * It ends the stored name of an index with `idsOnly`. No app can declare such a name, so release 0.3.0
 * takes that index for an unknown one: it refuses to write, and never reads an empty entry as a record.
 */
const IDS_ONLY = ".ids";

export interface Manifest {
  /** The keys of the record's index entries, sorted. */
  readonly entries: readonly string[];
  /**
   * The fields that its writer stores only for older code (`renamed-fields.ts`). Releases up to 0.5.0 ignore them.
   * @internal
   */
  readonly hidden?: readonly string[] | undefined;
  /** When its TTL ends, in milliseconds since 1970. */
  readonly expiresAt?: number | undefined;
  /** The ID of its lease in decimal, if the app has named one. */
  readonly lease?: string | undefined;
}

export interface CatalogIndex {
  /** As `storedName` returns it. */
  readonly name: string;
  readonly unique: boolean;
  /**
   * Writers maintain an index that is building or ready, and queries need it ready. A dropped one
   * stays listed, so that a release that still declares it can write, and doesn't add it again.
   */
  readonly state: "building" | "ready" | "dropped";
  /**
   * The identity of the code that gives the entries their keys. `identity.ts` explains it and the next three
   * fields, which release 0.4.0 ignores. Release 0.3.0 ignores all optional fields, and removes them.
   */
  readonly identity?: string | undefined;
  /** Other identities that are presumed to give the same keys. */
  readonly accepted?: readonly string[] | undefined;
  /** The identities that it had accepted before it was rebuilt; absent if it never was. */
  readonly refused?: readonly string[] | undefined;
  /**
   * It is present while the keys of presumed code are yet to be compared with the records.
   * @internal
   */
  readonly comparison?: "due" | "running" | undefined;
  /** What release 0.4.0 compares in place of the identity. Without it, that release accepts the index. */
  readonly signature?: string | undefined;
  /** Whether the store keeps the index, so that code with other keys may neither put nor query. */
  readonly isManaged?: true | undefined;
  /**
   * How a build has dealt with records that it can't index. "passing": it has met one, and goes on to
   * give every record its entries. "passed": all have them, and it now stops at such a record.
   */
  readonly faults?: "passing" | "passed" | undefined;
}

export interface Catalog {
  readonly indexes: readonly CatalogIndex[];
}

export interface Verified {
  readonly fingerprint: string;
  /** The keys up to this revision have been checked; 0 if none have. */
  readonly revision: number;
  /** The unfinished pass over the newer keys. */
  readonly pass?: Pass | undefined;
}

export interface Pass {
  readonly startRevision: number;
  /** The last key that it has checked. */
  readonly after?: string | undefined;
  /** The first record that it could not repair. */
  readonly failedId?: string | undefined;
}

export const DAMAGED_CATALOG =
  'the collection\'s key "catalog" was overwritten: call build(), or run `quorate collection repair`';

/** Whether some records may lack their entries, so that an entry's absence proves no unique key free. */
export function hasUnbuiltKeys({ unique, state, faults }: CatalogIndex): boolean {
  return unique && state === "building" && faults !== "passed";
}

export function isMaintained({ state }: CatalogIndex): boolean {
  return state !== "dropped";
}

/** Returns the ID in the key of a record or of a manifest. */
export function idOf({ key }: { readonly key: string }): string {
  assert(
    key.startsWith(RECORDS) || key.startsWith(MANIFESTS),
    "only these keys end with a bare ID",
  );
  return key.slice(key.indexOf("/") + 1);
}

/** Returns the first key that a build has not passed, from the value of `BUILD`. */
export function keyAfterPosition(position: Bytes | undefined): string {
  return position === undefined ? RECORDS : `${RECORDS}${textOf(position)}\0`;
}

export function indexPrefix(name: string): string {
  return `${INDEXES}${name}/`;
}

/** Returns the entries that a manifest lists in these indexes. */
export function entriesIn(
  indexes: readonly CatalogIndex[],
  manifest: Manifest | undefined,
): string[] {
  const prefixes = indexes.map(({ name }) => indexPrefix(name));
  const listed = manifest?.entries ?? [];
  return listed.filter((key) => prefixes.some((prefix) => key.startsWith(prefix)));
}

/** Returns the name of an index in the catalog and in its entries' keys. */
export function storedName(name: string, { idsOnly }: { readonly idsOnly: boolean }): string {
  return idsOnly ? name + IDS_ONLY : name;
}

export function isIdsOnly(stored: string): boolean {
  return stored.endsWith(IDS_ONLY);
}

/** Returns the name by which the app knows an index. */
export function declaredName(stored: string): string {
  return isIdsOnly(stored) ? stored.slice(0, -IDS_ONLY.length) : stored;
}

/** Returns the stored name of the index that an entry belongs to. */
export function indexOfEntry(key: string): string {
  const [index = ""] = key.slice(INDEXES.length).split("/", 1);
  return index;
}

/** Returns the ID in an entry's key; undefined if the key has another form. */
export function idOfEntry(key: string): string | undefined {
  return idAfterKey(key.slice(indexPrefix(indexOfEntry(key)).length));
}

/**
 * Whether the collection has written this manifest for this ID. A collection in a namespace named
 * "manifests" has its keys in the same folder.
 */
export function isOwnManifest(id: string, manifest: Manifest | undefined): boolean {
  if (manifest === undefined) return false;
  if (manifest.entries.length === 0) return id.search(FOLDERS) < 0;
  return manifest.entries.every((key) => idOfEntry(key) === id);
}

/** Returns the value of the entry with this key, for a record with this value. */
export function entryValue(key: string, record: Bytes): Bytes {
  return isIdsOnly(indexOfEntry(key)) ? EMPTY : record;
}

/** Whether an entry has the value and the lease that its record gives it. */
export function agreesWith(record: Entry<Bytes>, entry: Entry<Bytes> | undefined): boolean {
  if (entry?.lease !== record.lease) return false;
  return equalBytes(entry.bytes, entryValue(entry.key, record.bytes));
}

export function checkId(id: string): string {
  const isValid = typeof id === "string" && id !== "";
  return isValid ? id : refuse("an ID", "a non-empty string", id);
}

export function checkIndexName(name: string): string {
  const isValid = typeof name === "string" && /^[\w-]+$/.test(name);
  return isValid ? name : refuse("an index's name", "letters, digits, _ and -", name);
}

/** Returns undefined if the value is no catalog. */
export function parseCatalog(stored: Bytes | undefined): readonly CatalogIndex[] | undefined {
  if (stored === undefined) return [];
  const { indexes } = fieldsOf<Catalog>(stored);
  return Array.isArray(indexes) && indexes.every(isCatalogIndex) ? indexes : undefined;
}

function isCatalogIndex(index: unknown): index is CatalogIndex {
  const {
    name,
    state,
    identity = "",
    accepted = [],
    refused = [],
  } = Object(index) as Partial<CatalogIndex>;
  if (typeof identity !== "string" || !Array.isArray(accepted) || !Array.isArray(refused))
    return false;
  return typeof name === "string" && ["building", "ready", "dropped"].includes(state ?? "");
}

export function decodeCatalog(stored: Bytes | undefined): readonly CatalogIndex[] {
  const indexes = parseCatalog(stored);
  if (indexes === undefined)
    throw new RpcError("failedPrecondition", DAMAGED_CATALOG, { code: "catalogDamaged" });
  return indexes;
}

/** Returns the catalog in which `changed` replaces the indexes of the same names. */
export function encodeCatalog(
  before: readonly CatalogIndex[],
  changed: readonly CatalogIndex[],
): Bytes {
  const byName = new Map([...before, ...changed].map((index) => [index.name, index]));
  return json<Catalog>().encode({ indexes: [...byName.values()] });
}

/** Returns undefined if it is absent or damaged. A repair then finds the entries that it has listed. */
export function decodeManifest(stored: Bytes | undefined): Manifest | undefined {
  const manifest = fieldsOf<Manifest>(stored);
  const { entries, hidden = [] } = manifest;
  const isEntryKey = (key: unknown): boolean => typeof key === "string" && key.startsWith(INDEXES);
  const isValid = Array.isArray(entries) && entries.every(isEntryKey) && Array.isArray(hidden);
  return isValid ? (manifest as Manifest) : undefined;
}

/** Returns undefined if it is absent or damaged, so that everything is checked again. */
export function decodeVerified(stored: Bytes | undefined): Verified | undefined {
  const verified = fieldsOf<Verified>(stored);
  return Number.isSafeInteger(verified.revision) ? (verified as Verified) : undefined;
}

/** Any client can overwrite these keys, so their fields are yet to be validated. */
function fieldsOf<Fields>(stored: Bytes | undefined): Partial<Fields> {
  if (stored === undefined) return {};
  try {
    return Object(json().decode(stored)) as Partial<Fields>;
  } catch {
    return {};
  }
}
