/**
 * Serves reads that pass `cacheTtl` from the client's cache. A result is served while it is younger than the
 * reader's `cacheTtl`, and never past its key's expiry. Missing keys are cached too; values in pieces
 * are not. A write drops its key for every namespace, so an isolate sees its own writes through any
 * binding.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import {
  dropSlots,
  ownerId,
  takeSlot,
  type Span,
} from "../../../shared/sdk/client/store/cache/slots.ts";
import type { KeyPage, KvBody, KvStorage, LargeValue, PageQuery } from "./kv-storage.ts";
import type { Stored, Wanted, Write } from "./kv-storage.ts";

interface Cached {
  readonly stored: Stored;
  readonly wanted: Wanted;
  /** When the read began. */
  readonly at: number;
}

/** A function is asked at each read. If it gives no name, that read is not cached. */
type Name = string | (() => string | undefined);

export class CachedStorage implements KvStorage {
  readonly #inner: KvStorage;
  readonly #ownerId: number;
  readonly #name: Name;

  /** Storages with the same `owner` and `name` share results, so they must have the same permissions. */
  constructor(inner: KvStorage, owner: object, name: Name = "") {
    this.#inner = inner;
    this.#ownerId = ownerId(owner);
    this.#name = name;
  }

  async read(keys: readonly string[], asked: Wanted): Promise<readonly Stored[]> {
    const { cacheSeconds, ...rest } = asked;
    const name = typeof this.#name === "string" ? this.#name : this.#name();
    if (cacheSeconds === undefined || name === undefined) return this.#inner.read(keys, rest);
    const at = Date.now();
    const wanted = { ...rest, expiry: true };
    const reads = keys.map((key) => {
      const slot = takeSlot<Cached>(spanOf(key), `${this.#ownerId} ${name}`);
      const cached = slot.value;
      const isUsable = cached !== undefined && serves(cached, asked, at);
      return { key, slot, stored: isUsable ? cached.stored : undefined };
    });
    const misses = reads.filter(({ stored }) => stored === undefined);
    const names = misses.map(({ key }) => key);
    const found = names.length === 0 ? [] : await this.#inner.read(names, wanted);
    for (const [position, miss] of misses.entries()) {
      miss.stored = found[position] as Stored;
      const { value, metadata = "" } = miss.stored;
      if (value !== undefined && "id" in value) continue;
      // A view would keep the buffer of its whole response.
      const stored = { ...miss.stored, value: value?.slice() };
      miss.slot.store({ stored, wanted, at }, (value?.length ?? 0) + 2 * metadata.length);
    }
    return reads.map(({ stored }) => stored as Stored);
  }

  /** A write that fails may still have been applied. */
  put(key: string, body: KvBody, write: Write): Promise<boolean> {
    return this.#inner.put(key, body, write).finally(() => dropSlots(spanOf(key)));
  }

  delete(key: string, write: Pick<Write, "role">): Promise<void> {
    return this.#inner.delete(key, write).finally(() => dropSlots(spanOf(key)));
  }

  chunks(key: string, value: LargeValue): AsyncIterable<Bytes> {
    return this.#inner.chunks(key, value);
  }

  list(query: PageQuery): Promise<KeyPage> {
    return this.#inner.list(query);
  }

  finishMove(): Promise<void> {
    return this.#inner.finishMove();
  }
}

function serves({ stored, wanted, at }: Cached, asked: Wanted, now: number): boolean {
  if ((asked.metadata && !wanted.metadata) || (asked.isMoved && !wanted.isMoved)) return false;
  const until = Math.min(at + (asked.cacheSeconds ?? 0) * 1000, stored.expiresAt ?? Infinity);
  return at <= now && now < until;
}

/** All namespaces share a key's slot. The mark keeps it apart from the slots of the store's keys. */
function spanOf(key: string): Span {
  return { key: `kv ${key}` };
}
