/**
 * The `Backend` on Node: an LMDB environment as the committed base, with uncommitted rows in memory
 * on top.
 *
 * `apply` writes only to the active overlay; reads merge the active overlay, the frozen one and the
 * base. A batch freezes the active overlay and commits it, with its index, on another thread
 * (`batch.ts`). Once it is durable, `durableIndex` is its index; once LMDB has all of it, the
 * frozen overlay is dropped. One batch is in flight at a time, and the next takes everything that
 * arrived meanwhile. Readers may see a commit in LMDB before its overlay is dropped; both then
 * agree.
 *
 * A batch waits for `commitLimit`, the log's durable index. Otherwise a crash could leave the
 * backend ahead of the log, with entries that a quorum has but this log doesn't.
 *
 * Memory holds only uncommitted rows, never all keys. A pin holds an LMDB read transaction and O(1)
 * snapshots of the overlays. The first LMDB fault is final: every later call throws it. A commit that
 * meets a damaged page only ends the writes: its batch stays frozen and readable until a shadow is installed.
 */
import { assert, assertCount } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { findDamage, type StorageDamage } from "../../../shared/base/storage-damage.ts";
import { BackendError, GrowthError } from "../../../shared/backend/backend.ts";
import type {
  Backend,
  BackendSizes,
  BatchWriter,
  PinnedReader,
  ScanOptions,
  ShadowBackend,
  Table,
} from "../../../shared/backend/backend.ts";
import type { Files } from "../../system/files/files.ts";
import { Batch } from "./batch.ts";
import { type CopyRows, Defragmentation, sizesWith } from "./defragmentation.ts";
import { Environment } from "./environment.ts";
import { EnvironmentFolders } from "./environment-folders.ts";
import { layeredGet, layeredScan } from "./layers.ts";
import { HeldEnvironment } from "./held-environment.ts";
import { Overlay } from "../../../shared/backend/overlay.ts";
import { LmdbPin } from "./pin.ts";
import { LmdbShadow } from "./shadow.ts";
import {
  BATCH_ROWS_MAX,
  BATCH_BYTES_MAX,
  BATCH_LARGE_BYTES_MAX,
  SMALL_ROW_BYTES,
  PENDING_ROWS_MAX,
  PENDING_BYTES_MAX,
  DEFRAGMENT_BYTES_MAX,
} from "./limits.ts";
import { copyWithChecksums } from "./compat/checked-copy.ts";
import { PLAIN_FORMAT } from "./formats.ts";

/** A batch that is not full starts after this time (etcd: 100 ms). */
const BATCH_MILLISECONDS = 1000;

export interface LmdbBackendOptions {
  readonly files: Files;
  readonly directory: string;
  /** Returns the highest index that may be committed now; unlimited by default. */
  readonly commitLimit?: () => number;
  /** Called at the first fault, no later than a call throws it; the member must stop, unless it is damage. */
  readonly onFault?: (fault: BackendError) => void;
  /** Scales the bytes that may wait in memory, for a small container. The default is 1. */
  readonly memoryShare?: number | undefined;
  /** Receives the duration of each LMDB transaction, in seconds. */
  readonly onCommit?: ((seconds: number) => void) | undefined;
}

/** Interval at which a batch polls whether the log has caught up. */
const LIMIT_POLL_MILLISECONDS = 2;

/**
 * Leaves at least half: committing one huge deletion takes seconds, and must not block all later
 * writes.
 */
function roomBeside(frozen: number, max: number): number {
  return Math.max(max - frozen, max / 2);
}

export class LmdbBackend implements Backend {
  readonly #options: LmdbBackendOptions;
  readonly #folders: EnvironmentFolders;
  readonly #memoryShare: number;
  #base: HeldEnvironment;
  #active = new Overlay();
  #frozen: Batch | undefined;
  #layers: readonly Overlay[] = [this.#active];
  #visibleIndex: number;
  #durableIndex: number;
  #batchTimer: NodeJS.Timeout | undefined;
  #flushWanted = false;
  #state: "open" | "applying" | "closing" | "broken" = "open";
  #fault: BackendError | undefined;
  /** The damage that keeps the frozen batch from being committed. */
  #commitDamage: StorageDamage | undefined;
  #idle: (() => void)[] = [];
  #defragmentation: { readonly work: Defragmentation; readonly done: Promise<void> } | undefined;
  /** True while a defragmentation keeps new batches from starting. */
  #batchesPaused = false;
  /** The batch that is being committed, and the number of transactions that have ended. */
  #committing: Batch | undefined;
  #transactions = 0;

  /** Opens or makes the database. Throws `BackendError` or `StorageDamage`. */
  static open(options: LmdbBackendOptions): LmdbBackend {
    const folders = EnvironmentFolders.open(options.files, options.directory);
    if (folders.current !== 0) {
      return new LmdbBackend(options, folders, Environment.open(folders.currentPath));
    }
    const { number, path } = folders.begin();
    const environment = Environment.open(path);
    folders.switchTo(number);
    return new LmdbBackend(options, folders, environment);
  }

  private constructor(
    options: LmdbBackendOptions,
    folders: EnvironmentFolders,
    environment: Environment,
  ) {
    this.#options = options;
    this.#folders = folders;
    this.#memoryShare = options.memoryShare ?? 1;
    this.#base = new HeldEnvironment(environment);
    try {
      this.#visibleIndex = environment.index;
      this.#durableIndex = this.#visibleIndex;
      this.#frozen = Batch.interrupted(environment);
    } catch (cause) {
      void environment.close();
      throw cause;
    }
    if (this.#frozen === undefined) return;
    this.#layers = [this.#active, this.#frozen.overlay];
    void this.#commit(this.#frozen);
  }

  get visibleIndex(): number {
    return this.#visibleIndex;
  }

  get durableIndex(): number {
    return this.#durableIndex;
  }

  /** The index of the last installed snapshot, if any. */
  get installedIndex(): number | undefined {
    this.#assertUsable();
    return this.#base.environment.installedIndex;
  }

  get writeInFlight(): number | undefined {
    return this.#committing === undefined ? undefined : this.#transactions;
  }

  get congested(): boolean {
    const { rows, bytes } = this.#active;
    if (rows > roomBeside(this.#frozen?.rowsLeft ?? 0, PENDING_ROWS_MAX)) return true;
    const bytesMax = PENDING_BYTES_MAX * this.#memoryShare;
    if (bytes > roomBeside(this.#frozen?.bytesLeft ?? 0, bytesMax)) return true;
    return (this.#defragmentation?.work.keptBytes ?? 0) > DEFRAGMENT_BYTES_MAX;
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    this.#assertUsable();
    try {
      return layeredGet(this.#layers, this.#base.environment, table, key);
    } catch (cause) {
      throw cause instanceof BackendError ? this.#faultOf(cause) : cause;
    }
  }

  scan(table: Table, options: ScanOptions, visit: (key: Bytes, value: Bytes) => boolean): void {
    this.#assertUsable();
    try {
      layeredScan(this.#layers, this.#base.environment, { table, options, visit });
    } catch (cause) {
      throw cause instanceof BackendError ? this.#faultOf(cause) : cause;
    }
  }

  apply(index: number | (() => number), fill: (writer: BatchWriter) => void): void {
    this.#assertUsable();
    assert(this.#state === "open", "no apply inside an apply, nor while closing");
    if (typeof index === "number") this.#assertFollows(index);
    if (this.#commitDamage !== undefined) throw this.#commitDamage;
    this.#state = "applying";
    const { rows } = this.#active;
    try {
      fill(this.#active);
    } catch (cause) {
      if (findDamage(cause) === undefined) this.#state = "broken";
      else this.#rewindTo(rows);
      throw cause;
    }
    this.#state = "open";
    this.#visibleIndex = typeof index === "number" ? index : index();
    this.#startBatchSoon();
  }

  #rewindTo(rows: number): void {
    this.#active = this.#active.rewoundTo(rows);
    this.#layers = [this.#active, ...this.#layers.slice(1)];
    this.#state = "open";
  }

  flush(): void {
    this.#assertUsable();
    this.#flushWanted = true;
    if (this.#frozen === undefined) this.#startBatch();
  }

  /** The number of pinned views. */
  get pinCount(): number {
    return this.#base.pinCount;
  }

  pin(): PinnedReader {
    this.#assertUsable();
    assert(this.#state === "open", "no pin inside an apply");
    const layers = [new Overlay(this.#active)];
    if (this.#frozen !== undefined) layers.push(this.#frozen.overlay);
    return new LmdbPin(this.#visibleIndex, layers, this.#base);
  }

  shadow(): ShadowBackend {
    this.#assertUsable();
    const { number, path } = this.#folders.begin();
    return new LmdbShadow(Environment.open(path, this.#base.environment.format), {
      pendingBytesMax: PENDING_BYTES_MAX * this.#memoryShare,
      install: (environment, index) => this.#install(environment, index, number),
      discard: () => this.#folders.remove(number),
    });
  }

  sizes(): BackendSizes {
    this.#assertUsable();
    return sizesWith(this.#base.environment.sizes(), this.unflushedBytes);
  }

  get unflushedBytes(): number {
    return this.#active.bytes + (this.#frozen?.bytesLeft ?? 0);
  }

  get lacksChecksums(): boolean {
    return this.#base.environment.format === PLAIN_FORMAT;
  }

  addChecksums(inUseBytesMax = Infinity): Promise<void> {
    return this.#rewrite((source, path, owner) =>
      copyWithChecksums(source, path, owner, inUseBytesMax),
    );
  }

  defragment({ isFresh = false }: { readonly isFresh?: boolean } = {}): Promise<void> {
    if (isFresh && this.#defragmentation !== undefined) {
      const begin = (): Promise<void> => this.defragment();
      return this.#defragmentation.done.then(begin, begin);
    }
    const compact = (): Promise<void> => this.#rewrite((source, path) => source.copyTo(path));
    if (!this.lacksChecksums) return compact();
    return compact().catch((error: unknown) => {
      // This call has joined a copy with checksums, which didn't fit. A plain copy still can.
      if (error instanceof GrowthError && this.#state === "open") return compact();
      throw error;
    });
  }

  /** Replaces the environment with a copy, or joins the replacement that is in progress. */
  #rewrite(copyRows: CopyRows): Promise<void> {
    this.#assertUsable();
    assert(this.#state === "open", "no defragmentation inside an apply, nor while closing");
    if (this.#defragmentation !== undefined) return this.#defragmentation.done;
    const base = this.#base;
    base.hold();
    const work = new Defragmentation(
      {
        folders: this.#folders,
        environment: () =>
          this.#state === "open" && this.#canCommit ? this.#base.environment : undefined,
        pauseBatches: () => {
          this.#batchesPaused = true;
          return this.#untilIdle();
        },
        resumeBatches: () => {
          this.#batchesPaused = false;
          if (this.#fault !== undefined || this.#state === "closing") return;
          if (this.#flushWanted && this.#frozen === undefined) this.#startBatch();
          else this.#startBatchSoon();
        },
        switchTo: (environment, number) => this.#replaceBase(environment, number),
      },
      base.environment,
    );
    const done = this.#run(work, base, copyRows);
    this.#defragmentation = { work, done };
    return done;
  }

  async #run(work: Defragmentation, base: HeldEnvironment, copyRows: CopyRows): Promise<void> {
    try {
      await work.run(copyRows);
    } finally {
      this.#defragmentation = undefined;
      await base.release();
    }
  }

  async close(): Promise<void> {
    if (this.#state === "closing") return;
    const wasUsable = this.#fault === undefined && this.#state === "open";
    this.#state = "closing";
    // The defragmentation notices the close and gives up; its errors no longer matter.
    await this.#defragmentation?.done.catch(() => {});
    if (wasUsable) this.#flushWanted = true;
    clearTimeout(this.#batchTimer);
    if (wasUsable && this.#frozen === undefined) this.#startBatch();
    await this.#untilIdle();
    this.#fault ??= new BackendError("the backend is closed");
    await this.#base.release();
  }

  #install(environment: Environment, index: number, number: number): void {
    this.#assertUsable();
    assert(this.#state === "open", "no install inside an apply, nor while closing");
    this.#replaceBase(environment, number);
    this.#commitDamage = undefined;
    this.#active = new Overlay();
    this.#frozen = undefined;
    this.#layers = [this.#active];
    this.#visibleIndex = index;
    this.#durableIndex = index;
    this.#flushWanted = false;
    // The batch that somebody may be waiting for went with the old content.
    this.#becomeIdle();
  }

  /** Durably switches to another environment. The old one is deleted when its last pin is released. */
  #replaceBase(environment: Environment, number: number): void {
    const replaced = this.#folders.current;
    try {
      this.#folders.switchTo(number);
    } catch (cause) {
      // It is unknown which one a restart would open, so neither may be written.
      throw this.#faultOf(cause);
    }
    const old = this.#base;
    this.#base = new HeldEnvironment(environment);
    old.retire(() => this.#folders.remove(replaced)).catch(() => {});
  }

  get #isBatchFull(): boolean {
    const { rows, bytes } = this.#active;
    if (bytes - rows * SMALL_ROW_BYTES >= BATCH_LARGE_BYTES_MAX) return true;
    return rows >= BATCH_ROWS_MAX || bytes >= BATCH_BYTES_MAX * this.#memoryShare;
  }

  #startBatchSoon(): void {
    if (this.#frozen !== undefined || this.#batchesPaused) return;
    if (this.#isBatchFull) return this.#startBatch();
    this.#batchTimer ??= setTimeout(() => {
      this.#batchTimer = undefined;
      if (this.#frozen === undefined && this.#fault === undefined) this.#startBatch();
    }, BATCH_MILLISECONDS).unref();
  }

  /** Freezes the active overlay, and commits it once the log allows. */
  #startBatch(): void {
    assert(this.#frozen === undefined, "one batch at a time");
    clearTimeout(this.#batchTimer);
    this.#batchTimer = undefined;
    if (this.#batchesPaused) return;
    if (this.#visibleIndex === this.#durableIndex && this.#active.rows === 0) {
      this.#flushWanted = false;
      return this.#becomeIdle();
    }
    const frozen = new Batch(this.#active, this.#visibleIndex);
    this.#active = new Overlay();
    this.#frozen = frozen;
    this.#layers = [this.#active, frozen.overlay];
    this.#flushWanted = false;
    this.#commitWhenAllowed(frozen);
  }

  #commitWhenAllowed(frozen: Batch): void {
    if (this.#frozen !== frozen) return;
    const limit = this.#options.commitLimit?.() ?? Infinity;
    if (frozen.index > limit) {
      // The log closed before it caught up. A restart applies the rest again, including later
      // entries.
      if (this.#state === "closing") {
        this.#frozen = undefined;
        this.#active = new Overlay();
        this.#visibleIndex = this.#durableIndex;
        return this.#becomeIdle();
      }
      setTimeout(() => this.#commitWhenAllowed(frozen), LIMIT_POLL_MILLISECONDS).unref();
      return;
    }
    void this.#commit(frozen);
  }

  async #commit(frozen: Batch): Promise<void> {
    // A snapshot may replace the environment meanwhile, and delete its files.
    const isWanted = (): boolean => this.#frozen === frozen;
    const committed = (seconds: number): void => {
      this.#transactions += 1;
      this.#durableIndex = frozen.index;
      this.#options.onCommit?.(seconds);
    };
    this.#committing = frozen;
    try {
      await frozen.commitTo(this.#base.environment, { isWanted, committed });
    } catch (cause) {
      if (!isWanted()) return;
      this.#commitFailed(cause);
      return this.#becomeIdle();
    } finally {
      if (this.#committing === frozen) this.#committing = undefined;
    }
    if (isWanted()) this.#endBatch(frozen);
  }

  #commitFailed(cause: unknown): void {
    const damage = findDamage(cause)?.widenedTo("writes");
    this.#commitDamage = damage;
    if (damage === undefined) this.#faultOf(cause);
    else this.#options.onFault?.(new BackendError(damage.message, { cause: damage }));
  }

  get #canCommit(): boolean {
    return this.#fault === undefined && this.#commitDamage === undefined;
  }

  #endBatch(frozen: Batch): void {
    this.#frozen = undefined;
    this.#layers = [this.#active];
    this.#defragmentation?.work.committed(frozen);
    if (this.#batchesPaused) return this.#becomeIdle();
    if (this.#isBatchFull || this.#flushWanted || this.#state === "closing") this.#startBatch();
    else if (this.#active.rows > 0 || this.#visibleIndex > this.#durableIndex)
      this.#startBatchSoon();
  }

  #untilIdle(): Promise<void> {
    if (this.#frozen === undefined || !this.#canCommit) return Promise.resolve();
    return new Promise((resolve) => this.#idle.push(resolve));
  }

  #becomeIdle(): void {
    for (const resolve of this.#idle.splice(0)) resolve();
  }

  #assertFollows(index: number): void {
    assertCount(index, "index");
    assert(index >= this.#visibleIndex, `index ${index} falls behind ${this.#visibleIndex}`);
  }

  #assertUsable(): void {
    if (this.#fault !== undefined) throw this.#fault;
    if (this.#state === "broken") throw new BackendError("a fill has thrown");
  }

  /** Remembers the first fault. */
  #faultOf(cause: unknown): BackendError {
    if (this.#fault === undefined) {
      const text = messageOf(cause);
      const known = cause instanceof BackendError;
      this.#fault = known ? cause : new BackendError(`the database failed: ${text}`, { cause });
      this.#options.onFault?.(this.#fault);
    }
    return this.#fault;
  }
}
