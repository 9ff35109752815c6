/**
 * The places of a collection. A *place* is its whole prefix in a store: a namespace, and then the
 * collection's own prefix. In a pattern of namespaces, a star matches one name up to its slash.
 */
import { compareBytes, keyAfter, prefixEnd, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { refuse, textFrom } from "../../../api/arguments.ts";
import type { Store } from "../store/store.ts";

const WILDCARD = "*/";
const SLASH = 0x2f;
const SOME_NAMES = { limit: 100, keysOnly: true, skipsCount: true };

export interface FindOptions {
  readonly limit: number;
  readonly after?: string | undefined;
  /** It is awaited before each read. Folders without the collection cost reads too. */
  readonly pace?: (() => Promise<void>) | undefined;
}

type WalkOptions = Omit<FindOptions, "limit">;

export class Places {
  /** The pattern of namespaces, and then the collection's prefix. */
  readonly pattern: string;
  /** The texts before, between and after the wildcards. There is at least one. */
  readonly #literals: readonly string[];

  constructor(namespaces: string, prefix: string) {
    const literals = textFrom(namespaces, "a pattern").split(WILDCARD);
    if (literals.some((literal) => literal.includes("*"))) {
      refuse(
        "a pattern",
        'a namespace with a slash after each star, such as "boards/*/"',
        namespaces,
      );
    }
    this.pattern = namespaces + prefix;
    const last = literals.pop() ?? "";
    this.#literals = [...literals, last + prefix];
  }

  get hasWildcard(): boolean {
    return this.#literals.length > 1;
  }

  includes(place: string): boolean {
    let position = 0;
    for (const [number, literal] of this.#literals.entries()) {
      if (number > 0) {
        const slash = place.indexOf("/", position);
        if (slash < 0) return false;
        position = slash + 1;
      }
      if (!place.startsWith(literal, position)) return false;
      position += literal.length;
    }
    return position === place.length;
  }

  /** Returns the places after `after` that have keys, in order. It skips over each one's keys. */
  async find(store: Store<Bytes>, options: FindOptions): Promise<string[]> {
    const found: string[] = [];
    for await (const place of this.each(store, options)) {
      found.push(place);
      if (found.length === options.limit) break;
    }
    return found;
  }

  /** @internal Yields the same places as `find`, without a limit. */
  each(store: Store<Bytes>, options: WalkOptions): AsyncGenerator<string, void, void> {
    return placesBelow(store, "", this.#literals, options);
  }
}

async function* placesBelow(
  store: Store<Bytes>,
  base: string,
  [literal = "", ...rest]: readonly string[],
  options: WalkOptions,
): AsyncGenerator<string, void, void> {
  const prefix = base + literal;
  if (rest.length > 0) {
    for await (const folder of foldersIn(store, prefix, options)) {
      yield* placesBelow(store, folder, rest, options);
    }
    return;
  }
  if (compareBytes(utf8(prefix), utf8(options.after ?? "")) <= 0) return;
  await options.pace?.();
  const { entries } = await store.list({ prefix }, { ...SOME_NAMES, limit: 1 });
  if (entries.length > 0) yield prefix;
}

/** Yields the folders directly below a prefix, from the one that contains `after`. */
async function* foldersIn(
  store: Store<Bytes>,
  prefix: string,
  { after = "", pace }: WalkOptions,
): AsyncGenerator<string, void, void> {
  const keys = store.namespace(prefix);
  const first = after.startsWith(prefix) ? after.slice(prefix.length) : "";
  let from = utf8(first === "" ? "\0" : first);
  let hasMore = true;
  while (hasMore) {
    await pace?.();
    const { entries, more } = await keys.list({ from }, SOME_NAMES);
    for (const { key, keyBytes } of entries) {
      if (compareBytes(keyBytes, from) < 0) continue;
      const slash = keyBytes.indexOf(SLASH);
      if (slash < 0) {
        from = keyAfter(keyBytes);
        continue;
      }
      // The folder's name ends with a slash, so some key follows it.
      from = prefixEnd(keyBytes.subarray(0, slash + 1)) as Bytes;
      yield prefix + key.slice(0, key.indexOf("/") + 1);
    }
    hasMore = more;
  }
}
