/** Finds the collection that a key belongs to, for tools that must not write around its indexes. */
import type { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { CATALOG, RECORDS, isMaintained, parseCatalog } from "./layout.ts";

export interface Owner {
  /** The collection's whole prefix. */
  readonly place: string;
  /** The record's ID, if the key is a record. */
  readonly id: string | undefined;
}

/** Matches the names of `layout.ts` after a separator. */
const OWN_NAME =
  /(?<=[^\p{L}\p{N}])(?:(?:records|index|manifests)(?:\/|$)|(?:catalog|build|verified)$)/gu;
/** The places whose result is remembered. Keys mostly arrive in order. */
const KNOWN_PLACES_MAX = 1000;

export class Owners {
  readonly #read: (key: string) => Promise<Bytes | undefined>;
  readonly #hasIndexes = new Map<string, boolean>();

  constructor(read: (key: string) => Promise<Bytes | undefined>) {
    this.#read = read;
  }

  /**
   * Returns the indexed collection that has this key, or this prefix among its keys. It reads nothing
   * unless the name looks like one of a collection.
   */
  async of(key: string): Promise<Owner | undefined> {
    for (const { index } of key.matchAll(OWN_NAME)) {
      const place = key.slice(0, index);
      if (!(await this.#isIndexed(place))) continue;
      const isRecord = key.startsWith(RECORDS, index);
      return { place, id: isRecord ? key.slice(index + RECORDS.length) : undefined };
    }
    return undefined;
  }

  async #isIndexed(place: string): Promise<boolean> {
    const known = this.#hasIndexes.get(place);
    if (known !== undefined) return known;
    const catalog = await this.#read(place + CATALOG).catch((error: unknown) => {
      // A caller that may only write, or only use this one key, must still be able to.
      if ((error as Partial<RpcError>).status === "permissionDenied") return undefined;
      throw error;
    });
    const hasIndexes = parseCatalog(catalog)?.some(isMaintained) ?? false;
    if (this.#hasIndexes.size >= KNOWN_PLACES_MAX) this.#hasIndexes.clear();
    this.#hasIndexes.set(place, hasIndexes);
    return hasIndexes;
  }
}
