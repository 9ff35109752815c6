/**
 * An in-memory backend with write-behind to a storage. The stored state is always one that existed:
 * whole batches are written in order, each write atomically. Changes accumulate while a write is in
 * flight. If they grow too large, the next write stores the full state instead.
 */
import type { BatchWriter, ShadowBackend } from "../../backend/backend.ts";
import { TABLES } from "../../backend/backend.ts";
import { MemoryBackend } from "../../backend/memory-backend.ts";
import { DELETED, Overlay, OverlayWalk } from "../../backend/overlay.ts";
import { ownBytes } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { messageOf } from "../../base/message-of.ts";
import { pause } from "../../base/time/timers.ts";
import type { OpenStorage, StoredRow } from "./copy-storage.ts";

/**
 * How long changes to a persisted copy are batched, and the bytes of changes past which it is
 * rewritten in full.
 */
const LOCAL_GATHER_MILLISECONDS = 100;
const LOCAL_UNWRITTEN_BYTES_MAX = 8 * 1024 * 1024;

export interface StoredBackendOptions {
  readonly storage: OpenStorage;
  readonly prefix: Bytes;
  readonly rows: readonly StoredRow[];
  /** Returns extra rows to include in each write. */
  also(): readonly StoredRow[];
}

export class StoredBackend extends MemoryBackend {
  readonly #options: StoredBackendOptions;
  #changes = new Overlay();
  /** Whether the next write must store the full state. */
  #needsFullWrite = false;
  #writing: Promise<void> | undefined;
  #isOver = false;
  #trouble: string | undefined;

  constructor(options: StoredBackendOptions) {
    super();
    this.#options = options;
    super.apply(0, (writer) => {
      for (const { table, key, value } of options.rows) {
        if (value !== undefined) writer.put(table, key, value);
      }
    });
  }

  /** Why the storage is out of date; undefined if it is current or about to be. */
  get trouble(): string | undefined {
    return this.#trouble;
  }

  override apply(index: number, fill: (writer: BatchWriter) => void): void {
    const changes = this.#changes;
    super.apply(index, (writer) => {
      fill({
        put: (table, key, value) => {
          writer.put(table, key, value);
          changes.put(table, key, value);
        },
        delete: (table, key) => {
          writer.delete(table, key);
          changes.delete(table, key);
        },
      });
    });
    if (changes.bytes > LOCAL_UNWRITTEN_BYTES_MAX) this.#requireFullWrite();
    // After a failure, only an explicit `store` retries.
    if (this.#trouble === undefined) void this.store();
  }

  override shadow(): ShadowBackend {
    const shadow = super.shadow();
    return {
      ...shadow,
      install: async (index, switched) => {
        await shadow.install(index, () => {
          this.#requireFullWrite();
          switched?.();
        });
        void this.store();
      },
    };
  }

  /** Writes the pending changes and the extra rows. It never rejects; see `trouble`. */
  store(): Promise<void> {
    this.#writing ??= this.#writeOn().finally(() => {
      this.#writing = undefined;
    });
    return this.#writing;
  }

  /** Deletes the copy from the storage, and stops writing. */
  async forget(): Promise<void> {
    this.#isOver = true;
    await this.#writing;
    const { storage, prefix } = this.#options;
    await storage.write(prefix, [], true);
  }

  #requireFullWrite(): void {
    this.#needsFullWrite = true;
    this.#changes = new Overlay();
  }

  /** Writes until the storage is current or a write fails. */
  async #writeOn(): Promise<void> {
    do {
      // Batch the changes of a busy prefix.
      await pause(LOCAL_GATHER_MILLISECONDS);
      if (!this.#isOver) await this.#write();
    } while (this.#isBehind && this.#trouble === undefined && !this.#isOver);
  }

  get #isBehind(): boolean {
    return this.#needsFullWrite || this.#changes.rows > 0;
  }

  async #write(): Promise<void> {
    const { storage, prefix } = this.#options;
    const isWhole = this.#needsFullWrite;
    const rows = isWhole ? this.#allRows() : rowsOf(this.#changes);
    this.#needsFullWrite = false;
    this.#changes = new Overlay();
    try {
      const written = [...rows, ...this.#options.also()].map(withOwnBytes);
      const isWritten = await storage.write(prefix, written, isWhole);
      this.#trouble = isWritten ? undefined : "another page or process stores this copy";
    } catch (error) {
      this.#trouble = messageOf(error);
    }
    if (this.#trouble !== undefined) this.#requireFullWrite();
  }

  #allRows(): StoredRow[] {
    const rows: StoredRow[] = [];
    for (const table of TABLES) {
      this.scan(table, {}, (key, value) => {
        rows.push({ table, key, value });
        return true;
      });
    }
    return rows;
  }
}

function rowsOf(changes: Overlay): StoredRow[] {
  const rows: StoredRow[] = [];
  new OverlayWalk([changes]).take(Infinity, (table, key, value) => {
    rows.push({ table, key, value: value === DELETED ? undefined : value });
  });
  return rows;
}

/** The storage may be the app's own, and may clone what it gets. */
function withOwnBytes({ table, key, value }: StoredRow): StoredRow {
  return { table, key: ownBytes(key), value: value && ownBytes(value) };
}
