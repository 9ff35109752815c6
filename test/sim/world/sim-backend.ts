/**
 * A member's backend on a simulated disk, using all the freedom of the storage contract. With
 * "behind the log", as in production, its durable state never passes the durable log. With "ahead
 * of the log", an apply may become durable unasked, so that after a crash the backend is anywhere
 * between `durableIndex` and `visibleIndex`.
 */
import type {
  Backend,
  BackendReader,
  BackendSizes,
  BatchWriter,
  PinnedReader,
  ScanOptions,
  ShadowBackend,
  Table,
} from "../../../shared/backend/backend.ts";
import { BackendError } from "../../../shared/backend/backend.ts";
import type { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { takingBack, takingBackPinned } from "../../support/disks/lent-rows.ts";
import type { SimProcess } from "../../../shared/sdk/testing/simulation/sim-process.ts";
import { verifying, type BadRows } from "./damage.ts";

/** Probability that an apply becomes durable without a flush. */
const SPONTANEOUS_FLUSH = 0.2;
/** Maximum delay before the switch to a received snapshot, and again before it is reported. */
const INSTALL_MILLISECONDS_MAX = 50;
/** Probability that a flush takes effect at once and is only reported later. */
const FLUSHED_EARLY = 0.5;
const RETRY_MILLISECONDS = 1;

export type BackendOrder = "behind the log" | "ahead of the log";

/** The most revealing crash points. */
export type DiskPoint = "beforeSwitch" | "switched" | "flushing" | "flushed";

export interface SimBackendOptions {
  readonly order: BackendOrder;
  /** The duration of a log flush in milliseconds. A backend flush takes longer. */
  delay(): number;
  logDurableIndex(): number;
  /** The disk's current fault, if any. */
  fault(): Error | undefined;
  /** While the disk hangs, a commit is in flight and the buffer of writes is full. */
  isHung(): boolean;
  holdsFlushes(): boolean;
  badRows(): BadRows | undefined;
  onFault(fault: Error): void;
  reached(point: DiskPoint): void;
  /** A received snapshot is durable: the log may end before this index. */
  installed(index: number): void;
}

export class SimBackend implements Backend {
  readonly #process: SimProcess;
  readonly #base: MemoryBackend;
  readonly #reader: BackendReader;
  readonly #options: SimBackendOptions;
  #durableIndex: number;
  #flushing = false;
  #wanted = false;

  constructor(process: SimProcess, base: MemoryBackend, options: SimBackendOptions) {
    this.#process = process;
    this.#base = base;
    this.#reader = verifying(base, () => options.badRows());
    this.#options = options;
    this.#durableIndex = base.durableIndex;
  }

  get visibleIndex(): number {
    return this.#base.visibleIndex;
  }
  get durableIndex(): number {
    return Math.min(this.#durableIndex, this.visibleIndex);
  }
  get congested(): boolean {
    return this.#options.isHung();
  }
  get writeInFlight(): number | undefined {
    return this.#options.isHung() ? 1 : undefined;
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    return this.#reader.get(table, key);
  }
  scan(table: Table, options: ScanOptions, visit: (key: Bytes, value: Bytes) => boolean): void {
    takingBack((...scan) => this.#reader.scan(...scan))(table, options, visit);
  }
  pin(): PinnedReader {
    const pin = this.#base.pin();
    const reader = verifying(pin, () => this.#options.badRows());
    return takingBackPinned({ ...reader, index: pin.index, release: () => pin.release() });
  }
  sizes(): BackendSizes {
    return this.#base.sizes();
  }
  defragment(): Promise<void> {
    return this.#base.defragment();
  }
  close(): Promise<void> {
    return Promise.resolve();
  }

  apply(index: number | (() => number), fill: (writer: BatchWriter) => void): void {
    this.#assertAlive();
    this.#base.apply(index, fill);
    if (this.#mayFlush && this.#process.prng.chance(SPONTANEOUS_FLUSH)) this.#base.flush();
  }

  flush(): void {
    this.#assertAlive();
    this.#wanted = true;
    if (!this.#flushing) this.#flush();
  }

  shadow(): ShadowBackend {
    this.#assertAlive();
    const shadow = this.#base.shadow();
    return {
      congested: shadow.congested,
      apply: (fill) => {
        this.#assertAlive();
        shadow.apply(fill);
      },
      install: async (index, switched) => {
        this.#options.reached("beforeSwitch");
        await this.#process.sleep(this.#process.prng.below(INSTALL_MILLISECONDS_MAX));
        this.#assertAlive();
        await shadow.install(index, () => {
          this.#durableIndex = index;
          this.#options.installed(index);
          switched?.();
        });
        this.#options.reached("switched");
        await this.#process.sleep(this.#process.prng.below(INSTALL_MILLISECONDS_MAX));
      },
      discard: () => shadow.discard(),
    };
  }

  /** True if the durable log covers all applied entries, or the order doesn't require it. */
  get #mayFlush(): boolean {
    if (this.#options.isHung() || this.#options.holdsFlushes()) return false;
    if (this.#options.order === "ahead of the log") return true;
    return this.#options.logDurableIndex() >= this.#base.visibleIndex;
  }

  #flush(): void {
    this.#flushing = true;
    if (!this.#mayFlush) {
      this.#process.after(RETRY_MILLISECONDS, () => this.#flush());
      return;
    }
    const fault = this.#options.fault();
    if (fault !== undefined) return this.#options.onFault(fault);
    this.#wanted = false;
    this.#options.reached("flushing");
    // The data may reach the disk long before the flush is reported, or only then.
    const early = this.#process.prng.chance(FLUSHED_EARLY);
    if (early) this.#base.flush();
    const index = this.#base.visibleIndex;
    this.#process.after(this.#options.delay() * 3, () => {
      if (early) this.#flushed(index);
      else this.#flushLate();
    });
  }

  #flushLate(): void {
    if (!this.#mayFlush) {
      this.#process.after(RETRY_MILLISECONDS, () => this.#flushLate());
      return;
    }
    this.#base.flush();
    this.#flushed(this.#base.visibleIndex);
  }

  #flushed(index: number): void {
    this.#durableIndex = Math.max(this.#durableIndex, index);
    this.#flushing = false;
    this.#options.reached("flushed");
    if (this.#wanted) this.#flush();
  }

  #assertAlive(): void {
    if (!this.#process.alive) throw new BackendError("the machine is down");
  }
}
