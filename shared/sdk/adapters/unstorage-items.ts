/**
 * The key layout of the unstorage driver. An item's key is its base, a separator and its name. A base
 * that ends with ":" or "/" has its separator; any other gets ":", as in unstorage's Redis driver.
 *
 * The driver used to add no separator, so the base "app" may have legacy items such as "appuser:1".
 * They stay readable, and a write or a removal replaces them. But such a key may as well belong to
 * the base "appuser" or to another program. So each such base has a marker key, "app:", and:
 *
 * - A key below another base's marker is never taken for a legacy item.
 * - `clear` deletes no legacy item. It hides those that are older than the marker's "cleared".
 * - `migrate` is the app's word that the listed legacy items are its own.
 */
import { prefixEnd, utf8 } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { RESERVED } from "../../base/key-value.ts";
import { bytes, key as keyIs, nested, put, remove } from "../client/index.ts";
import type { Entry, Operation, Store } from "../client/index.ts";

export interface Items {
  /** The view in which an item's key is its name. */
  readonly view: Store<Bytes>;
  read(names: readonly string[]): Promise<(Entry<Bytes> | undefined)[]>;
  write(name: string, value: Bytes, ttl: number | undefined): Promise<unknown>;
  remove(name: string): Promise<unknown>;
  names(prefix: string): Promise<string[]>;
  clear(prefix: string): Promise<unknown>;
  migrate(): Promise<number>;
}

export function itemsAt(store: Store<string>, base: string): Items {
  if (!/(^|[:/])$/.test(base)) return new ItemsWithLegacy(store.namespace(base).as(bytes));
  const view = store.namespace(base).as(bytes);
  return {
    view,
    read: (names) => view.getMany(names),
    write: (name, value, ttl) => view.put(name, value, { ttl }),
    remove: (name) => view.delete(name),
    names: async (prefix) => {
      const { entries } = await view.list({ prefix }, { keysOnly: true });
      return entries.map(({ key }) => key).filter(isItemName);
    },
    migrate: () => Promise.resolve(0),
    clear: (prefix) => {
      if (prefix !== "") return view.delete({ prefix });
      if (view.scope.prefix.length > 0) return view.delete({ all: true });
      // Without a base, the store's quotas and read leases lie among the items.
      return view.txn({
        do: [
          remove({ from: "\0", to: RESERVED }),
          remove({ from: prefixEnd(utf8(RESERVED)) as Bytes }),
        ],
      });
    },
  };
}

/** Whether a key can be an item's. unstorage strips a trailing ":", so those are markers. */
export function isItemName(key: string): boolean {
  return key !== "" && !key.endsWith(":") && !key.startsWith(RESERVED);
}

const MARKER = ":";
const CLEARED = "cleared";
/** unstorage's names have no slash or "?", and "-" or "." after a base most likely continues it. */
const LISTED_LEGACY_NAME = /^[^-.:/\\?][^/\\?]*$/;

/** The items of a base without a separator. Its keys are relative to that base. */
class ItemsWithLegacy implements Items {
  readonly view: Store<Bytes>;
  readonly #keys: Store<Bytes>;

  constructor(keys: Store<Bytes>) {
    this.#keys = keys;
    this.view = keys.namespace(MARKER);
  }

  async read(names: readonly string[]): Promise<(Entry<Bytes> | undefined)[]> {
    const keys = [
      ...new Set(names.flatMap((name) => [MARKER, MARKER + name, name, ...markersAbove(name)])),
    ];
    const entries = await this.#keys.getMany(keys);
    const found = new Map(keys.map((key, position) => [key, entries[position]]));
    return names.map((name) => {
      const current = found.get(MARKER + name);
      const legacy = found.get(name);
      // During a rolling deploy, the legacy item can be the newer one.
      const since = Math.max(current?.modRevision ?? 0, clearedAt(found.get(MARKER)));
      const isForeign = markersAbove(name).some((key) => found.get(key) !== undefined);
      return legacy !== undefined && legacy.modRevision > since && !isForeign ? legacy : current;
    });
  }

  write(name: string, value: Bytes, ttl: number | undefined): Promise<unknown> {
    return this.#keys.txn({ do: [put(MARKER + name, value, { ttl }), mark(), removeLegacy(name)] });
  }

  remove(name: string): Promise<unknown> {
    return this.#keys.txn({ do: [remove(MARKER + name), removeLegacy(name)] });
  }

  async names(prefix: string): Promise<string[]> {
    const [{ entries }, marker] = await Promise.all([
      this.#keys.list({ all: true }, { keysOnly: true }),
      this.#keys.get(MARKER),
    ]);
    const keys = new Set(entries.map(({ key }) => key));
    const names = entries.flatMap(({ key, modRevision }) => {
      if (key.startsWith(MARKER)) return key.slice(MARKER.length);
      return isLegacyName(key, keys) && modRevision > clearedAt(marker) ? key : [];
    });
    return [...new Set(names)].filter((name) => isItemName(name) && name.startsWith(prefix));
  }

  async clear(prefix: string): Promise<void> {
    if (prefix !== "") {
      for (const name of await this.names(prefix)) await this.remove(name);
      return;
    }
    const items = { from: `${MARKER}\0`, to: ";" };
    await this.#keys.txn({ do: [remove(items), put(MARKER, utf8(CLEARED))] });
  }

  async migrate(): Promise<number> {
    await this.#keys.txn({ do: [mark()] });
    const { entries, revision } = await this.#keys.list({ all: true }, { keysOnly: true });
    const keys = new Set(entries.map(({ key }) => key));
    let count = 0;
    for (const { key, lease, modRevision } of entries) {
      // An item with a TTL goes by itself, and a copy would lose that TTL.
      if (lease !== 0n || !isItemName(key) || !isLegacyName(key, keys)) continue;
      const [item] = await this.read([key]);
      // A legacy item that was cleared or replaced is only deleted.
      const copy = item?.key === key ? [put(MARKER + key, item.bytes)] : [];
      const isUncleared = keyIs(MARKER).modRevision.lessThan(revision + 1);
      const { succeeded } = await this.#keys.txn({
        if: [keyIs(key).modRevision.equals(modRevision), isUncleared],
        do: [...copy, remove(key)],
      });
      if (succeeded) count += 1;
    }
    return count;
  }
}

/** Whether a key among all `keys` of a base is listed as a legacy item. */
function isLegacyName(key: string, keys: ReadonlySet<string>): boolean {
  return LISTED_LEGACY_NAME.test(key) && !markersAbove(key).some((each) => keys.has(each));
}

/** Returns the keys at which another base that contains this key would have its marker. */
function markersAbove(key: string): string[] {
  return [...key.matchAll(/:/g)].map(({ index }) => key.slice(0, index + 1));
}

function clearedAt(marker: Entry<Bytes> | undefined): number {
  return marker !== undefined && marker.bytes.length > 0 ? marker.modRevision : 0;
}

function mark(): Operation<Bytes> {
  return nested({ if: [keyIs(MARKER).isMissing()], do: [put(MARKER, utf8(""))] });
}

function removeLegacy(name: string): Operation<Bytes> {
  const isOwn = markersAbove(name).map((key) => keyIs(key).isMissing());
  return nested({ if: isOwn, do: [remove(name)] });
}
