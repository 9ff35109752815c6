/**
 * The interface of the durable Raft log: it stores what `Ready` asks for, and the core reads it
 * back. Node implements it with the write-ahead log, Durable Objects with SQLite, and the simulator
 * with a disk that can crash. One conformance suite (`test/unit/raft/log-store-conformance.ts`)
 * runs on each.
 */
import type { Entry, HardState, LogReader } from "./types.ts";

/**
 * The writes of one `Ready`, in this order: snapshot (the log restarts after it), hard state,
 * entries.
 */
export interface LogWrite {
  readonly sequence: number;
  readonly snapshot: { readonly index: number; readonly term: number } | undefined;
  readonly hardState: HardState | undefined;
  readonly entries: readonly Entry[];
  readonly mustSync: boolean;
}

export interface LogStore extends Omit<LogReader, "snapshot"> {
  /**
   * As restored at start, or last appended; `undefined` for a log that was never written. A restored
   * commit index may be older than the last one appended.
   */
  readonly hardState: HardState | undefined;
  /**
   * Accepts the writes: readable at once, durable later. Never throws for I/O; a fault goes to the
   * host, which stops the member. Writes become durable in order, and one flush may cover many
   * (group commit).
   */
  append(write: LogWrite): void;
  /**
   * Called with the highest sequence that is durable, each time it grows; set once, before the
   * first `append`.
   */
  onDurable: (sequence: number) => void;
  /** Called when a read that `fetch` began has ended. */
  onFetched?: () => void;
  /** The last entry that is known to be damaged, or 0. A store provides it if it can go on without such entries. */
  readonly unreadableIndex?: number;
  /** Called at each tick, so that a store can drop the applied entries from its cache. */
  ticked?(appliedIndex: number): void;
  /** A number that identifies the disk write in flight, if any. A store provides it if its disk can hang. */
  readonly writeInFlight?: number | undefined;
  /**
   * Entries up to `index` are no longer needed: the caller guarantees that their effects are
   * durable elsewhere. A store may keep some of them, such as those that aren't durable yet.
   */
  compact(index: number): void;
  /**
   * Puts the next entries into a new file or row, so that a compaction can remove all bytes of those up to `index`.
   * Returns a test for whether it has. A store provides this if compacted entries may stay on its disk.
   */
  rotate?(index: number): () => boolean;
  /**
   * Returns the last entry to compact so that the log stays within `bytesMax`, or 0. A store
   * provides it if its member restarts so often that counting appended bytes would miss most.
   */
  surplusIndex?(bytesMax: number): number;
  /**
   * Tells the store whether its member is the whole cluster; called before any message is sent to a
   * new member. While it is alone, a store whose backend is durable at once may skip storing entries.
   */
  setAlone?(isAlone: boolean): void;
}
