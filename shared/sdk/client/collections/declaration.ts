/** What an app declares about a collection, validated, and the index entries that follow from it. */
import { RpcError } from "../../../api/errors.ts";
import { textOf } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import {
  checkOptions,
  checkWellFormed,
  invalid,
  kindOf,
  refuse,
  textFrom,
} from "../../../api/arguments.ts";
import type { View } from "../data/operations.ts";
import { ValueError, json } from "../data/values.ts";
import type { Codec } from "../data/values.ts";
import { ProbedIdentity } from "./compat/probed-identity.ts";
import { fingerprintOf } from "./fingerprint.ts";
import { agreementOf, unmanagedAgreementOf } from "./identity.ts";
import type { Agreement, Identity, UnmanagedAgreement } from "./identity.ts";
import { declaredIndex } from "./index-definition.ts";
import type { DeclaredIndex, IndexDefinition } from "./index-definition.ts";
import { ID_MARK, encodeRecordKey, hasNull } from "./index-key.ts";
import type { IndexKey } from "./index-key.ts";
import { FOLDERS, indexPrefix, isMaintained } from "./layout.ts";
import { declaredName, isIdsOnly } from "./layout.ts";
import type { CatalogIndex } from "./layout.ts";
import type { Places } from "./places.ts";

/** Options of `collection`. */
export interface CollectionOptions<Value, Index extends string, Indexes = unknown> {
  /** Encodes and validates the records; `json()` by default. */
  readonly codec?: Codec<Value> | undefined;
  /** The indexes by name. */
  readonly indexes?: (Readonly<Record<Index, IndexDefinition<Value>>> & Indexes) | undefined;
  /**
   * Raise it after a change of other code that the codec calls, so that the store checks all index entries
   * again. A change of the schema is noticed without it.
   */
  readonly version?: number | undefined;
}

export interface IndexEntry {
  readonly index: string;
  readonly key: string;
  /** The prefix under which no other record may have an entry, if the key must be unique. */
  readonly exclusive: string | undefined;
}

/** The store is about to bring an index up to date by itself, so a function waits for that. */
export class IndexPendingError extends RpcError {
  constructor(fault: string) {
    const remedy =
      "try again. If this lasts, see the collection in the console; with Node members, start runJobs or call build()";
    super("unavailable", `${fault}: ${remedy}`, { code: "indexNotReady", outcome: "none" });
  }
}

export class Declaration<Value> {
  readonly prefix: string;
  readonly codec: Codec<Value>;
  readonly indexes: readonly DeclaredIndex<Value>[];
  readonly version: number;
  /** Where the store builds the indexes by itself, by pattern. `defineFunctions` adds to it. */
  readonly managedPlaces = new Map<string, Places>();
  /** The places of all collections that are declared together with this one, by pattern. */
  readonly neighbors = new Map<string, Places>();
  #fingerprint: string | undefined;
  readonly #probed = new Map<string, Identity>();

  constructor(prefix: string, options: CollectionOptions<Value, string>) {
    // Without a separator, the keys of "user" could mix with those of "users".
    if (!/[^\p{L}\p{N}]$/u.test(textFrom(prefix, "a collection's prefix"))) {
      refuse("a collection's prefix", 'a name and a separator, such as "tasks/"', prefix);
    }
    checkOptions(options, ["codec", "indexes", "version"], []);
    this.version = options.version ?? 0;
    if (!Number.isSafeInteger(this.version)) refuse("version", "an integer", this.version);
    this.prefix = prefix;
    this.codec = options.codec ?? json();
    if (typeof this.codec.decode !== "function" || "~standard" in this.codec) {
      refuse("codec", "a codec, such as json() or schema(...)", this.codec);
    }
    const indexes = options.indexes ?? {};
    if (kindOf(indexes) !== "Object") refuse("indexes", "an object of functions", indexes);
    this.indexes = Object.entries(indexes).map(([name, index]) => declaredIndex(name, index));
  }

  get fingerprint(): string {
    this.#fingerprint ??= fingerprintOf(this);
    return this.#fingerprint;
  }

  /** @internal */
  identityOf(name: string): Identity {
    const index = this.index(name);
    const known = index.declaredIdentity ?? this.#probed.get(name);
    if (known !== undefined) return known;
    const description = this.describe(name);
    const probed = new ProbedIdentity({ ...index, description, version: this.version });
    this.#probed.set(name, probed);
    return probed;
  }

  /** Returns what release 0.4.0 compares in place of the identity. That release's types have this method. */
  signatureOf(name: string): string {
    return this.identityOf(name).signature;
  }

  /** Returns a declared index as this release enters it in the catalog. */
  listing(name: string, state: CatalogIndex["state"], view: View<Bytes>): CatalogIndex {
    const { unique } = this.index(name);
    const isManaged = this.isManagedIn(view) || undefined;
    const { text: identity, firstSignature: signature } = this.identityOf(name);
    return { name, unique, state, identity, signature, isManaged };
  }

  /**
   * Whether this release gives an index the keys that it has.
   * @internal
   */
  agreementWith(index: CatalogIndex, view: View<Bytes>): Agreement | UnmanagedAgreement {
    const { name, isManaged = false } = index;
    if (!isMaintained(index) || !this.declares(name)) return "uncompared";
    if (isManaged || this.isManagedIn(view)) return agreementOf(this.identityOf(name), index);
    const own = this.index(name).declaredIdentity;
    return own === undefined ? "uncompared" : unmanagedAgreementOf(own, index);
  }

  conflictsWith(index: CatalogIndex, view: View<Bytes>): boolean {
    const agreement = this.agreementWith(index, view);
    return agreement === "different" || agreement === "otherFields";
  }

  /** Throws if this release would write or look for other keys than the store's index has. */
  checkAgrees(index: CatalogIndex, view: View<Bytes>): void {
    if (this.conflictsWith(index, view)) throw this.mismatch(index, view);
  }

  /**
   * The error for an index that has other keys than this release gives it.
   * @internal
   */
  mismatch(index: CatalogIndex, view: View<Bytes>): RpcError {
    const fault = `the store has ${this.describe(index.name)} with another function or version than this release, or with other fields`;
    if (this.isManagedIn(view)) return new IndexPendingError(fault);
    const remedy = index.isManaged
      ? "reload the page, or run the release that is deployed. If no release has the collection in defineFunctions any more, call build()"
      : "call build() if this release is the current one, or else reload the page";
    return new RpcError("failedPrecondition", `${fault}: ${remedy}`, { code: "indexMismatch" });
  }

  /** Whether a catalog is as this release's upkeep enters it. An index that somebody has dropped may stay so. */
  isEnteredIn(catalog: readonly CatalogIndex[]): boolean {
    if (this.unknownIn(catalog).length > 0) return false;
    return this.indexes.every(({ name, unique }) => {
      const known = catalog.find((index) => index.name === name);
      if (known === undefined) return false;
      if (!isMaintained(known)) return true;
      const isSame = known.unique === unique && known.identity === this.identityOf(name).text;
      return isSame && known.isManaged === true;
    });
  }

  /** Whether the store builds the indexes by itself in this view, which has the collection's namespace. */
  isManagedIn({ space }: View<Bytes>): boolean {
    const place = textOf(space.prefix);
    return [...this.managedPlaces.values()].some((places) => places.includes(place));
  }

  /**
   * Throws if the view's namespace is among the keys of a declared collection. A user who names a board
   * "bob/cards/records" could otherwise add records to the board "bob". A place that matches the app's own
   * pattern may hold records of release 0.3.0, so there only its creation is refused, by the writer.
   */
  checkPlace(view: View<Bytes>): void {
    const error = this.nestingErrorIn(view);
    if (error !== undefined && !this.isManagedIn(view)) throw error;
  }

  /**
   * Returns an error if the view's namespace is among the keys of a declared collection.
   * @internal
   */
  nestingErrorIn({ space }: View<Bytes>): Error | undefined {
    if (this.neighbors.size === 0) return undefined;
    const place = textOf(space.prefix);
    for (const { index } of place.matchAll(FOLDERS)) {
      const outer = place.slice(0, index);
      if (![...this.neighbors.values()].some((places) => places.includes(outer))) continue;
      const fault = `${JSON.stringify(place)} is among the keys of the collection ${JSON.stringify(outer)}`;
      return invalid(`${fault}: choose another namespace, and encode the names in it`);
    }
    return undefined;
  }

  declares(name: string): boolean {
    return this.indexes.some((index) => index.name === name);
  }

  /** Finds an index by its declared or its stored name. */
  index(name: string): DeclaredIndex<Value> {
    const found = this.indexes.find(
      (each) => name === each.name || name === declaredName(each.name),
    );
    if (found !== undefined) return found;
    const names = this.indexes.map((index) => declaredName(index.name)).join(", ") || "none";
    throw invalid(`${this.describe(name)} is not declared; the indexes are: ${names}`);
  }

  describe(index: string): string {
    const kind = isIdsOnly(index) ? "ID-only index" : "index";
    return `the ${kind} ${JSON.stringify(declaredName(index))} of ${JSON.stringify(this.prefix)}`;
  }

  /**
   * Returns a record's entries in these indexes. Their functions get the decoded bytes, as in a
   * later build or check, and not the value that the app has passed. The entries that the record has
   * already, which are `listed`, may exceed the limit on a key's length.
   */
  entriesOf(
    id: string,
    stored: Bytes,
    indexes: readonly Omit<CatalogIndex, "state">[],
    listed: readonly string[] = [],
  ): IndexEntry[] {
    if (indexes.length === 0) return [];
    const record = naming(id, "is invalid", () => this.codec.decode(stored));
    const entries: IndexEntry[] = [];
    for (const { name, unique } of indexes) {
      const fault = `has no key for ${this.describe(name)}`;
      const keys = naming(id, fault, () => encodedKeys(this.index(name), record, listed));
      for (const key of keys) {
        const start = indexPrefix(name) + key + ID_MARK;
        const exclusive = unique && !hasNull(key) ? start : undefined;
        entries.push({ index: name, key: start + id, exclusive });
      }
    }
    return entries;
  }

  /** Returns the store's indexes that a write of this release could not maintain. */
  unknownIn(catalog: readonly CatalogIndex[]): CatalogIndex[] {
    return catalog.filter((index) => isMaintained(index) && !this.declares(index.name));
  }

  checkKnows(catalog: readonly CatalogIndex[], view: View<Bytes>): void {
    for (const index of catalog) this.checkAgrees(index, view);
    const [unknown] = this.unknownIn(catalog);
    if (unknown === undefined) return;
    const fault = `this release doesn't declare ${this.describe(unknown.name)}, and so can't write`;
    if (this.isManagedIn(view)) throw new IndexPendingError(`${fault} until that is dropped`);
    throw new RpcError(
      "failedPrecondition",
      `${fault}: deploy one that does, or call dropIndex()`,
      { code: "indexMismatch" },
    );
  }

  /** The error for an index that queries can't use. One that is building is worth a retry. */
  notReady(name: string, state: CatalogIndex["state"] | undefined, view: View<Bytes>): RpcError {
    if (this.isManagedIn(view)) {
      const advice =
        state === "building" ? "" : ' (if this lasts, run "quorate collection repair")';
      return new IndexPendingError(`${this.describe(name)} is being built${advice}`);
    }
    if (state === "building") {
      const text = `${this.describe(name)} is being built: wait, or resume with build()`;
      return new RpcError("unavailable", text, { code: "indexNotReady", outcome: "none" });
    }
    const why = state === "dropped" ? "was dropped" : "is newer than the records";
    const remedy = "call build(), unless the collection is declared in defineFunctions";
    return new RpcError("failedPrecondition", `${this.describe(name)} ${why}: ${remedy}`, {
      code: "indexMissing",
    });
  }
}

function encodedKeys<Value>(
  index: DeclaredIndex<Value>,
  record: Value,
  listed: readonly string[],
): Set<string> {
  const keys = index.keysOf(record) ?? [];
  if (!Array.isArray(keys)) refuse("the result of keys", "an array", keys);
  const prefix = indexPrefix(index.name);
  const encoded = new Set(keys.map((key: IndexKey) => encodeRecordKey(key, prefix, listed)));
  // The entry's own put would refuse such text too, but only after the record has been buffered.
  for (const key of encoded) checkWellFormed(key, "an index key");
  return encoded;
}

/** Runs the app's code for a record, and names the record in its error. */
function naming<Result>(id: string, fault: string, run: () => Result): Result {
  try {
    return run();
  } catch (cause) {
    const { issues } = Object(cause) as Partial<ValueError>;
    const text = `the record ${JSON.stringify(id)} ${fault}: ${messageOf(cause)}`;
    throw new ValueError(text, { cause, issues });
  }
}
