/**
 * Rebuilds the log at startup from the items that `replay.ts` finds: the entries that are still
 * needed, the last hard state, and the segments that hold them. Only the newest entries stay in memory.
 *
 * Compaction deletes segments one by one. If it is interrupted, the oldest remaining segment may be
 * one whose base was overwritten; the log then starts with a later one.
 */
import type { Entry, HardState } from "../../../shared/raft/types.ts";
import type { Files } from "../../system/files/files.ts";
import { type CacheLimits, EntryIndex } from "./entry-index.ts";
import type { Item, LogIdentity, LogPosition } from "./layout.ts";
import { WalDamageError, replay } from "./replay.ts";
import type { LogEnd, RecordPlace } from "./replay.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { readReceipt } from "./receipt.ts";
import { proofOfLoss, tornRemains } from "./tail.ts";

export interface Segment {
  readonly path: string;
  readonly sequence: number;
  readonly base: LogPosition;
  /** An entry at or below the base was replaced later, so the log can't begin with this segment. */
  rewritten: boolean;
}

export interface RecoveredLog {
  readonly entries: EntryIndex;
  readonly hardState: HardState | undefined;
  readonly segments: Segment[];
  readonly end: LogEnd;
}

export interface RecoveryOptions {
  readonly files: Files;
  readonly directory: string;
  readonly identity: LogIdentity;
  readonly cache?: CacheLimits;
  /** Where the receipt is kept (`receipt.ts`). Without one, any bad last record counts as torn. */
  readonly receiptPath?: string | undefined;
  /** Drops damaged records at the end as if they were torn. */
  readonly acceptsLoss?: boolean | undefined;
  /** Called before the remains of a record are erased. */
  readonly onDroppedTail?: (tail: DroppedTail) => void;
}

/** The log is intact but for its last records, so it opens with `acceptsLoss`. */
export class LostTailError extends WalDamageError {}

export interface DroppedTail {
  readonly path: string;
  readonly offset: number;
  readonly remains: Bytes;
}

/** Throws `WalDamageError`, `WalMismatchError` or the disk's errors. Removes segments that were never finished. */
export function recoverLog(options: RecoveryOptions): RecoveredLog {
  const { files, directory } = options;
  files.makeDirectory(directory);
  const found = new Recovery(new EntryIndex(options.cache));
  const end = replay(options, (item, record) => found.take(item, record));
  found.finish(end.position);
  examineTail(options, end);
  for (const path of end.unfinished) files.remove(path);
  if (end.unfinished.length > 0) files.syncDirectory(directory);
  const { entries, hardState, segments } = found;
  return { entries, hardState, segments, end };
}

function examineTail(options: RecoveryOptions, end: LogEnd): void {
  const { files, receiptPath } = options;
  const path = end.segments.at(-1)?.path ?? end.unfinished[0];
  if (path === undefined) return;
  const place = { path, offset: end.position };
  if (receiptPath !== undefined && options.acceptsLoss !== true) {
    const proof = proofOfLoss(end, readReceipt(files, receiptPath));
    if (proof !== undefined) throw new LostTailError(proof, place);
  }
  const remains = tornRemains(end);
  if (remains !== undefined) options.onDroppedTail?.({ ...place, remains });
}

/** Marks the segments whose base is affected when entries from `index` on are replaced. */
export function noteRewritten(segments: readonly Segment[], index: number): void {
  for (const segment of segments) segment.rewritten ||= index <= segment.base.index;
}

class Recovery {
  readonly entries: EntryIndex;
  readonly segments: Segment[] = [];
  hardState: HardState | undefined;
  /** The position after which the log starts. */
  #begin: LogPosition = { index: 0, term: 0 };
  /** True while the log can't start there, and a later segment must provide the start. */
  #skipping = false;
  /** The record whose items are being taken. */
  #record: RecordPlace | undefined;

  constructor(entries: EntryIndex) {
    this.entries = entries;
  }

  take(item: Item, record: RecordPlace): void {
    if (record !== this.#record) this.#endRecord();
    this.#record = record;
    switch (item.kind) {
      case "segment": {
        const { sequence, base } = item.start;
        if (this.segments.length === 0 || this.#skipping) this.#beginAfter(base);
        this.segments.push({ path: record.path, sequence, base, rewritten: false });
        return;
      }
      case "hardState":
        this.hardState = item.hardState;
        return;
      case "entry":
        this.#takeEntry(item.entry);
        return;
      case "restart":
        noteRewritten(this.segments, 0);
        this.#beginAfter(item.position);
        return;
      case "compacted":
        if (!this.#skipping) this.entries.compact(item.position.index);
    }
  }

  /** `offset` is where the log ends in its last segment. */
  finish(offset: number): void {
    this.#endRecord();
    this.#raiseCommit();
    const last = this.segments.at(-1);
    if (last !== undefined) this.#checkEnd(last.path, offset);
  }

  #endRecord(): void {
    if (this.#record === undefined || !this.entries.recorded(this.#record)) return;
    // The applied index isn't known yet, so the lower limit holds for all entries.
    this.entries.evict({ durableOrdinal: Infinity, appliedIndex: Infinity });
  }

  #beginAfter(base: LogPosition): void {
    this.entries.reset(base);
    this.#begin = base;
    this.#skipping = false;
  }

  #takeEntry(entry: Entry): void {
    noteRewritten(this.segments, entry.index);
    this.#skipping ||= entry.index <= this.#begin.index;
    if (!this.#skipping) this.entries.append([entry]);
  }

  /** Only committed entries are compacted, yet the last commit mark may not have been flushed. */
  #raiseCommit(): void {
    const state = this.hardState;
    const compacted = this.entries.firstIndex - 1;
    if (state === undefined || state.commit >= compacted) return;
    this.hardState = { ...state, commit: compacted };
  }

  /**
   * The entries up to the commit mark were durable once; without them this member would forget what
   * it vouched for.
   */
  #checkEnd(path: string, offset: number): void {
    const commit = this.hardState?.commit ?? 0;
    const last = this.entries.lastIndex;
    if (!this.#skipping && commit <= last) return;
    const what = this.#skipping
      ? "older segments are missing"
      : `it ends with entry ${last}, yet ${commit} was committed`;
    throw new WalDamageError(what, { path, offset });
  }
}
