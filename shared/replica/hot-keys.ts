/**
 * A cache of single keys that a window keeps current. An entry has its key as of some revision. While the
 * window holds all later events, they tell whether the key has changed since, so no entry needs a TTL.
 */
import { type Bytes, toBinaryString } from "../base/bytes.ts";
import { UNLIMITED, type Reserve } from "../base/fair-share.ts";
import { ownKeyValue } from "../base/key-value.ts";
import { decodeKeyValue, findRow, isTombstoneRow, mainOfKeyRow } from "../mvcc/key-layout.ts";
import type { KeyValue } from "../mvcc/types.ts";
import type { EventWindow } from "./event-window.ts";

const CACHE_BYTES_MAX = 8 * 1024 * 1024;
/** The memory of an entry, apart from its key and value. */
const ENTRY_BYTES = 400;

/** A key as of a revision. Without `kv` it didn't exist. */
export interface KeyAt {
  readonly kv: KeyValue | undefined;
  readonly revision: number;
}

export class HotKeys {
  readonly #window: EventWindow;
  /** The entries, least recently used first. */
  readonly #entries = new Map<string, KeyAt>();
  readonly #reserve: Reserve;
  #bytes = 0;

  constructor(window: EventWindow, reserve = UNLIMITED) {
    this.#reserve = reserve;
    this.#window = window;
  }

  /** Returns the key as of the window's revision or a later one, if that is known here. */
  get(key: Bytes): KeyAt | undefined {
    const { reader, revision, compactRevision } = this.#window;
    const name = toBinaryString(key);
    const cached = this.#entries.get(name);
    const event = findRow(reader, key);
    let kv: KeyValue | undefined;
    if (event !== undefined && mainOfKeyRow(event.row) > (cached?.revision ?? 0)) {
      kv = isTombstoneRow(event.row)
        ? undefined
        : ownKeyValue(decodeKeyValue(event.row, event.value));
    } else if (cached !== undefined && cached.revision >= compactRevision) kv = cached.kv;
    else return undefined;
    return this.#keep(name, { kv, revision: Math.max(revision, cached?.revision ?? 0) });
  }

  /** Takes the result of a read at the source. */
  set(key: Bytes, { kv, revision }: KeyAt): void {
    const name = toBinaryString(key);
    if (revision < (this.#entries.get(name)?.revision ?? 0)) return;
    this.#keep(name, { kv: kv && ownKeyValue(kv), revision });
  }

  /** Drops the least recently used keys, until the rest fit its limit and its share of the host's memory. */
  trim(): void {
    const bytesMax = Math.min(CACHE_BYTES_MAX, this.#reserve(this.#bytes));
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= bytesMax) break;
      this.#drop(oldest);
    }
  }

  #keep(name: string, entry: KeyAt): KeyAt {
    const bytesBefore = this.#bytes;
    this.#drop(name);
    this.#entries.set(name, entry);
    this.#bytes += bytesOf(name, entry);
    if (this.#bytes > bytesBefore) this.trim();
    return entry;
  }

  #drop(name: string): void {
    const entry = this.#entries.get(name);
    if (entry !== undefined) this.#bytes -= bytesOf(name, entry);
    this.#entries.delete(name);
  }
}

function bytesOf(name: string, { kv }: KeyAt): number {
  return ENTRY_BYTES + 2 * name.length + (kv?.value.length ?? 0);
}
