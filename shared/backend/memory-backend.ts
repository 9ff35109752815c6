/**
 * An in-memory backend, for the simulator, for tests, and as the model that the durable engines are
 * compared with. Each table is an `OrderedMap`. A pin is a copy-on-write clone of the maps, which
 * costs O(1).
 *
 * With `durability: "flush"` it simulates a disk: only `flush` advances `durableIndex`, and
 * `crashed` returns what a power loss would leave. With `"atOnce"`, the default, every `apply` is
 * durable.
 */
import { assert, assertCount } from "../base/assert.ts";
import { OrderedMap } from "../base/ordered-map.ts";
import type { Bytes } from "../base/bytes.ts";
import { findDamage } from "../base/storage-damage.ts";
import {
  type Backend,
  BackendError,
  type BackendReader,
  type BackendSizes,
  type BatchWriter,
  KEY_BYTES_MAX,
  type PinnedReader,
  type ScanOptions,
  type ShadowBackend,
  type Table,
  byTable,
} from "./backend.ts";

export interface MemoryBackendOptions {
  readonly durability?: "atOnce" | "flush";
}

/** All tables of one state. */
export class Tables implements BackendReader {
  readonly maps: Record<Table, OrderedMap<Bytes>>;
  /** Bytes of all keys and values. */
  bytes: number;
  /** During `atomically`, the rows as they were before each write. */
  #before: [table: Table, key: Bytes, value: Bytes | undefined][] | undefined;

  constructor(source?: Tables) {
    this.maps = byTable((table) => source?.maps[table].clone() ?? new OrderedMap<Bytes>());
    this.bytes = source?.bytes ?? 0;
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    return this.maps[table].get(key);
  }

  scan(table: Table, options: ScanOptions, visit: (key: Bytes, value: Bytes) => boolean): void {
    this.maps[table].scan(options, visit);
  }

  put(table: Table, key: Bytes, value: Bytes): void {
    assert(key.length > 0 && key.length <= KEY_BYTES_MAX, "a key of {} bytes", key.length);
    const replaced = this.maps[table].set(key, value);
    this.#before?.push([table, key, replaced]);
    this.bytes +=
      replaced === undefined ? key.length + value.length : value.length - replaced.length;
  }

  delete(table: Table, key: Bytes): void {
    const removed = this.maps[table].delete(key);
    if (removed !== undefined) this.bytes -= key.length + removed.length;
    this.#before?.push([table, key, removed]);
  }

  /** Runs `fill`, and undoes its writes if it throws. */
  atomically(fill: (writer: BatchWriter) => void): void {
    this.#before = [];
    try {
      fill(this);
    } catch (error) {
      for (const [table, key, value] of this.#before.toReversed()) {
        if (value === undefined) this.delete(table, key);
        else this.put(table, key, value);
      }
      throw error;
    } finally {
      this.#before = undefined;
    }
  }
}

interface State {
  readonly tables: Tables;
  readonly index: number;
}

export class MemoryBackend implements Backend {
  readonly #durability: "atOnce" | "flush";
  #tables = new Tables();
  #visibleIndex = 0;
  /** The state that survives a crash, in "flush" mode. */
  #durable: State = { tables: new Tables(), index: 0 };
  #state: "open" | "applying" | "broken" | "closed" = "open";

  constructor(options: MemoryBackendOptions = {}) {
    this.#durability = options.durability ?? "atOnce";
  }

  get visibleIndex(): number {
    return this.#visibleIndex;
  }

  get durableIndex(): number {
    return this.#durability === "atOnce" ? this.#visibleIndex : this.#durable.index;
  }

  get congested(): boolean {
    return false;
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    this.#assertUsable();
    return this.#tables.get(table, key);
  }

  scan(table: Table, options: ScanOptions, visit: (key: Bytes, value: Bytes) => boolean): void {
    this.#assertUsable();
    this.#tables.scan(table, options, visit);
  }

  apply(index: number | (() => number), fill: (writer: BatchWriter) => void): void {
    this.#assertUsable();
    assert(this.#state === "open", "apply is not reentrant");
    if (typeof index === "number") this.#assertFollows(index);
    this.#state = "applying";
    try {
      this.#tables.atomically(fill);
    } catch (cause) {
      this.#state = findDamage(cause) === undefined ? "broken" : "open";
      throw cause;
    }
    this.#state = "open";
    this.#visibleIndex = typeof index === "number" ? index : index();
  }

  flush(): void {
    this.#assertUsable();
    if (this.#durability === "atOnce") return;
    this.#durable = { tables: new Tables(this.#tables), index: this.#visibleIndex };
  }

  pin(): PinnedReader {
    this.#assertUsable();
    const tables = new Tables(this.#tables);
    let released = false;
    return {
      index: this.#visibleIndex,
      get(table, key) {
        assert(!released, "a released pin must not be read");
        return tables.get(table, key);
      },
      scan(table, options, visit) {
        assert(!released, "a released pin must not be read");
        tables.scan(table, options, visit);
      },
      release() {
        released = true;
      },
    };
  }

  shadow(): ShadowBackend {
    this.#assertUsable();
    const tables = new Tables();
    let open = true;
    return {
      congested: false,
      apply(fill) {
        assert(open, "the shadow is closed");
        fill(tables);
      },
      install: async (index, switched) => {
        assert(open, "the shadow is closed");
        this.#assertUsable();
        open = false;
        this.#tables = tables;
        this.#visibleIndex = assertCount(index, "index");
        this.#durable = { tables: new Tables(tables), index };
        switched?.();
      },
      async discard() {
        open = false;
      },
    };
  }

  sizes(): BackendSizes {
    this.#assertUsable();
    return { totalBytes: this.#tables.bytes, inUseBytes: this.#tables.bytes };
  }

  async defragment(): Promise<void> {
    this.#assertUsable();
  }

  async close(): Promise<void> {
    this.flush();
    this.#state = "closed";
  }

  /** Returns a new backend with the durable state. This one must not be used afterwards. */
  crashed(): MemoryBackend {
    const survivor = new MemoryBackend({ durability: this.#durability });
    const durable =
      this.#durability === "atOnce"
        ? { tables: this.#tables, index: this.#visibleIndex }
        : this.#durable;
    survivor.#tables = new Tables(durable.tables);
    survivor.#visibleIndex = durable.index;
    survivor.#durable = { tables: new Tables(durable.tables), index: durable.index };
    this.#state = "closed";
    return survivor;
  }

  #assertFollows(index: number): void {
    assertCount(index, "index");
    assert(index >= this.#visibleIndex, "index {} falls behind {}", index, this.#visibleIndex);
  }

  #assertUsable(): void {
    if (this.#state === "open" || this.#state === "applying") return;
    throw new BackendError(
      this.#state === "closed"
        ? "the backend is closed"
        : "the backend is unusable after a failed apply",
    );
  }
}
