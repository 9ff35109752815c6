/**
 * The part of an app's health that concerns records: whether the deployed code can read them. Only that
 * code knows the schemas, so its built-in functions decode the first records of each declared collection.
 * A deploy that breaks a schema breaks most records, so a sample finds it. `collection check` reads all.
 */
import { RpcError } from "../api/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import { Places } from "../sdk/client/collections/places.ts";
import type { Admin, CollectionInfo, Row } from "../sdk/client/functions/admin.ts";
import { functionsOf } from "../sdk/client/functions/client.ts";
import { FunctionError } from "../sdk/client/functions/outcome.ts";
import type { Store } from "../sdk/client/store/store.ts";
import { ifAllowed, keyReaderOf } from "./key-reader.ts";

const COLLECTIONS_MAX = 20;
/** All collections share these calls, and what one leaves goes to those after it. */
const CALLS_MAX = 100;
const RECORDS_PER_COLLECTION = 500;
const PAGE_RECORDS = 100;
/** If a page is too large for one run of a function, this many records are the rest of the sample. */
const LARGE_RECORDS = 3;

export interface CollectionHealth {
  /** Its name in the declaration. */
  readonly name: string;
  readonly checked: number;
  /** How many of the checked records the deployed code can't read. */
  readonly unreadable: number;
  /** The first of those. Its `place` is the collection's whole prefix. */
  readonly example: { readonly place: string; readonly reason: string } | undefined;
  /** Whether all of its records were checked, in all namespaces. */
  readonly isComplete: boolean;
}

export interface RecordSurvey {
  readonly collections: readonly CollectionHealth[];
  /** Whether every record of every declared collection was checked. That takes an administrator. */
  readonly isComplete: boolean;
}

export async function surveyRecords(store: Store<Bytes>): Promise<RecordSurvey> {
  const declared = await ifAllowed(declaredIn(store));
  if (declared === undefined) return { collections: [], isComplete: false };
  const chosen = declared.slice(0, COLLECTIONS_MAX);
  const collections: CollectionHealth[] = [];
  let callsLeft = CALLS_MAX;
  for (const [position, info] of chosen.entries()) {
    const sample = new RecordSample(store, Math.floor(callsLeft / (chosen.length - position)));
    collections.push(await sample.take(info));
    callsLeft -= sample.calls;
  }
  const complete = collections.filter(({ isComplete }) => isComplete);
  return { collections, isComplete: complete.length === declared.length };
}

async function declaredIn(store: Store<Bytes>): Promise<readonly CollectionInfo[]> {
  // A named store without keys may not exist, and the call of a function would create it.
  const { names } = await keyReaderOf(store)("", undefined, 1);
  if (names.length === 0) return [];
  return functionsOf<Admin>(store)["quorate.collections"]().catch(noneIfUndeclared);
}

/** A member, or a Worker without a declaration, has no functions at all. */
export function noneIfUndeclared(error: unknown): readonly never[] {
  if (error instanceof RpcError && error.status === "unimplemented") return [];
  throw error;
}

/** Ends a sample that has reached one of its bounds. */
class SampleFullError extends Error {}

/** The sample of one collection, across its namespaces. */
class RecordSample {
  /** The calls that it has made: `calls <= #callsMax`. */
  calls = 0;
  readonly #callsMax: number;
  readonly #store: Store<Bytes>;
  #checked = 0;
  #unreadable = 0;
  #example: CollectionHealth["example"];

  constructor(store: Store<Bytes>, callsMax: number) {
    this.#store = store;
    this.#callsMax = callsMax;
  }

  async take({ name, namespaces, prefix }: CollectionInfo): Promise<CollectionHealth> {
    const places = new Places(namespaces, prefix);
    const pace = async (): Promise<void> => this.#countCall();
    const found = places.hasWildcard ? places.each(this.#store, { pace }) : [places.pattern];
    let isComplete = true;
    try {
      for await (const place of found) await this.#checkPlace(place);
    } catch (error) {
      if (!(error instanceof SampleFullError)) throw error;
      isComplete = false;
    }
    const counts = { checked: this.#checked, unreadable: this.#unreadable };
    return { name, ...counts, example: this.#example, isComplete };
  }

  async #checkPlace(place: string): Promise<void> {
    let cursor: string | undefined;
    try {
      do {
        cursor = await this.#checkPage(place, cursor, PAGE_RECORDS);
      } while (cursor !== undefined);
    } catch (error) {
      // The run has exceeded its limit of reads, memory or result. Any other failure of it recurs below.
      if (!(error instanceof FunctionError)) throw error;
      await this.#checkPage(place, cursor, LARGE_RECORDS);
      throw new SampleFullError();
    }
  }

  /** Returns the cursor of the next page, if there is one. */
  async #checkPage(
    place: string,
    cursor: string | undefined,
    pageRecords: number,
  ): Promise<string | undefined> {
    this.#countCall();
    const options = { limit: Math.min(pageRecords, RECORDS_PER_COLLECTION - this.#checked) };
    const page = await functionsOf<Admin>(this.#store)["quorate.rows"](place, { options, cursor });
    for (const row of page.rows) this.#add(place, row);
    return page.cursor;
  }

  #add(place: string, { invalid }: Row): void {
    this.#checked += 1;
    if (invalid === undefined) return;
    this.#unreadable += 1;
    this.#example ??= { place, reason: invalid };
  }

  #countCall(): void {
    const isFull = this.calls >= this.#callsMax || this.#checked >= RECORDS_PER_COLLECTION;
    if (isFull) throw new SampleFullError();
    this.calls += 1;
  }
}
