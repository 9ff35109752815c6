/**
 * The whole log as the core sees it: the host's durable log, `Unstable` on top, and three indexes.
 *
 *   applied <= applying <= commit <= lastIndex
 *
 * `commit` is known to be durable on a quorum, `applying` was handed to the host, and `applied` is
 * in the state machine. The entries between the last two are bounded in bytes.
 */
import { assert } from "../base/assert.ts";
import { bytesOf } from "./memory-log.ts";
import type { Entry, Fetch, LogReader, SnapshotMark } from "./types.ts";
import { Unstable } from "./unstable.ts";
import { type DurableClaim, PendingWrites } from "./pending-writes.ts";

const NO_ENTRIES: readonly Entry[] = [];

export class RaftLog {
  readonly #reader: LogReader;
  readonly #unstable: Unstable;
  readonly #writes = new PendingWrites();
  readonly #committedBytesMax: number;
  #lastIndex: number;
  #lastTerm: number;
  #commit: number;
  #applying: number;
  #applied: number;
  /** Batches handed out and not yet applied, and their bytes in all. */
  #applyBatches: { readonly lastIndex: number; readonly bytes: number }[] = [];
  #applyingBytes = 0;

  constructor(
    reader: LogReader,
    options: {
      readonly commit: number;
      readonly applied: number;
      readonly committedBytesMax: number;
    },
  ) {
    const { commit, applied, committedBytesMax } = options;
    const lastTerm = reader.termOf(reader.lastIndex);
    assert(lastTerm !== undefined, "the log knows its last entry's term");
    assert(applied <= reader.lastIndex, "applied {}, log up to {}", applied, reader.lastIndex);
    assert(applied >= reader.firstIndex - 1, "applied {}, log from {}", applied, reader.firstIndex);
    this.#reader = reader;
    this.#unstable = new Unstable(reader.lastIndex + 1);
    this.#committedBytesMax = committedBytesMax;
    this.#lastIndex = reader.lastIndex;
    this.#lastTerm = lastTerm;
    // A hard state is written before the entries of its batch: a crash between the two leaves a
    // commit index ahead of the log. Nobody was told of that batch, so it may be forgotten.
    this.#commit = Math.max(Math.min(commit, reader.lastIndex), applied);
    this.#applying = applied;
    this.#applied = applied;
  }

  get firstIndex(): number {
    const { snapshot } = this.#unstable;
    return snapshot === undefined ? this.#reader.firstIndex : snapshot.index + 1;
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  get lastTerm(): number {
    return this.#lastTerm;
  }

  get commit(): number {
    return this.#commit;
  }

  get applied(): number {
    return this.#applied;
  }

  /** Entries up to here are durable on this node. */
  get durableIndex(): number {
    return this.#unstable.offset - 1;
  }

  get snapshotPending(): boolean {
    return this.#unstable.snapshot !== undefined;
  }

  /** `undefined` for what is compacted or not there yet. */
  termOf(index: number): number | undefined {
    if (index === this.#lastIndex) return this.#lastTerm;
    if (index > this.#lastIndex) return undefined;
    const term = this.#unstable.termOf(index);
    if (term !== undefined || index >= this.#unstable.offset) return term;
    return this.snapshotPending ? undefined : this.#reader.termOf(index);
  }

  matches(index: number, term: number): boolean {
    return this.termOf(index) === term;
  }

  /** Entries of [low, high): the longest run of at most `bytesMax` bytes, or one entry. */
  slice(low: number, high: number, bytesMax: number): readonly Entry[] {
    assert(this.firstIndex <= low && high <= this.#lastIndex + 1, "slice [{}, {})", low, high);
    if (low === high) return NO_ENTRIES;
    const { offset } = this.#unstable;
    if (low >= offset) return this.#unstable.slice(low, high, { bytesMax, mayBeEmpty: false });
    if (high <= offset) return this.#reader.slice(low, high, bytesMax);
    const lower = this.#reader.slice(low, offset, bytesMax);
    if (lower.length < offset - low) return lower;
    const rest = bytesMax - bytesOf(lower);
    const upper = this.#unstable.slice(offset, high, { bytesMax: rest, mayBeEmpty: true });
    return upper.length === 0 ? lower : [...lower, ...upper];
  }

  /** See `LogReader.fetch`. Returns undefined if there is nothing to wait for. */
  fetch(index: number): Fetch | undefined {
    return index < this.#unstable.offset ? this.#reader.fetch?.(index) : undefined;
  }

  /** A snapshot that can be sent now. */
  snapshot(): SnapshotMark | undefined {
    return this.snapshotPending ? undefined : this.#reader.snapshot();
  }

  /** Adds entries after the last one (leader). */
  append(entries: readonly Entry[]): void {
    const first = entries[0];
    assert(first !== undefined && first.index === this.#lastIndex + 1, "a leader only appends");
    this.#appendFrom(entries, 0);
  }

  /**
   * Merges a leader's entries that follow a matching one (thesis section 3.5). Entries that are
   * already here stay; a conflicting one is dropped with everything after it.
   */
  merge(entries: readonly Entry[]): void {
    let position = 0;
    while (position < entries.length) {
      const entry = entries[position] as Entry;
      if (!this.matches(entry.index, entry.term)) break;
      position += 1;
    }
    if (position === entries.length) return;
    const { index } = entries[position] as Entry;
    assert(index > this.#commit, "entry {} conflicts with commit {}", index, this.#commit);
    if (index <= this.#lastIndex) this.#writes.overwritten(index);
    this.#appendFrom(entries, position);
  }

  /** Restarts the log after a snapshot. */
  restore(snapshot: SnapshotMark): void {
    assert(snapshot.index > this.#commit, "snapshot {} below {}", snapshot.index, this.#commit);
    this.#writes.overwritten(1);
    this.#unstable.restore(snapshot);
    this.#lastIndex = snapshot.index;
    this.#lastTerm = snapshot.term;
    this.#commit = snapshot.index;
    this.#applying = snapshot.index;
  }

  /** Returns whether the commit index advanced. */
  commitTo(index: number): boolean {
    if (index <= this.#commit) return false;
    assert(index <= this.#lastIndex, "commit {} of a log up to {}", index, this.#lastIndex);
    this.#commit = index;
    return true;
  }

  /**
   * Returns whether a log with this last entry is at least as up to date as ours (thesis section
   * 3.6.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    if (lastTerm !== this.#lastTerm) return lastTerm > this.#lastTerm;
    return lastIndex >= this.#lastIndex;
  }

  /**
   * The greatest index <= `index` whose term is at most `term`: two logs that disagree at `index`,
   * where one has `term`, can't match above. Skips whole terms at a time. 0 when nothing is known.
   */
  lastAtOrBelowTerm(index: number, term: number): number {
    let candidate = Math.min(index, this.#lastIndex);
    for (; candidate > 0; candidate -= 1) {
      const ours = this.termOf(candidate);
      if (ours === undefined || ours <= term) break;
    }
    return candidate;
  }

  get hasWrites(): boolean {
    return this.#unstable.hasWork;
  }

  takeEntries(): readonly Entry[] {
    return this.#unstable.takeEntries();
  }

  takeSnapshot(): SnapshotMark | undefined {
    return this.#unstable.takeSnapshot();
  }

  /** Records what a batch will make durable. */
  handedOut(sequence: number, claim: DurableClaim): void {
    this.#writes.add(sequence, claim);
  }

  /** Marks the batches up to `sequence` as durable. Returns undefined if they already were. */
  persisted(sequence: number): DurableClaim | undefined {
    const claim = this.#writes.settle(sequence);
    if (claim === undefined) return undefined;
    if (claim.snapshotIndex > 0) {
      this.#unstable.installed(claim.snapshotIndex);
      if (claim.snapshotIndex > this.#applied) this.#setApplied(claim.snapshotIndex);
    }
    this.#unstable.durableTo(claim.lastIndex);
    return claim;
  }

  get hasCommitted(): boolean {
    if (this.#commit === this.#applying || this.snapshotPending) return false;
    return this.#applyingBytes < this.#committedBytesMax;
  }

  /** The committed entries that have not been handed out yet, within the bound. */
  takeCommitted(): readonly Entry[] {
    if (!this.hasCommitted) return NO_ENTRIES;
    const budget = this.#committedBytesMax - this.#applyingBytes;
    const entries = this.slice(this.#applying + 1, this.#commit + 1, budget);
    const last = entries.at(-1);
    assert(last !== undefined && entries[0]?.index === this.#applying + 1, "committed in order");
    const bytes = bytesOf(entries);
    this.#applying = last.index;
    this.#applyingBytes += bytes;
    this.#applyBatches.push({ lastIndex: last.index, bytes });
    return entries;
  }

  /** Whether a committed membership entry after `index` has not been handed out yet. */
  hasMembershipInBacklog(index: number): boolean {
    return this.hasCommittedMembershipAfter(Math.max(index, this.#applying));
  }

  hasCommittedMembershipAfter(index: number): boolean {
    let next = index + 1;
    const stableEnd = Math.min(this.#commit + 1, this.#unstable.offset);
    if (next < stableEnd && this.#reader.hasMembership !== undefined) {
      if (this.#reader.hasMembership(next, stableEnd)) return true;
      next = stableEnd;
    }
    while (next <= this.#commit) {
      const entries = this.slice(next, this.#commit + 1, this.#committedBytesMax);
      if (entries.some((entry) => entry.kind === "membership")) return true;
      next += entries.length;
    }
    return false;
  }

  /** The state machine holds all entries up to `index`. */
  appliedTo(index: number): void {
    assert(index <= this.#applying, "applied {}, handed out up to {}", index, this.#applying);
    if (index > this.#applied) this.#setApplied(index);
  }

  #setApplied(index: number): void {
    this.#applied = index;
    let done = 0;
    for (const batch of this.#applyBatches) {
      if (batch.lastIndex > index) break;
      this.#applyingBytes -= batch.bytes;
      done += 1;
    }
    if (done > 0) this.#applyBatches = this.#applyBatches.slice(done);
    assert(this.#applyingBytes >= 0, "bytes under application");
  }

  #appendFrom(entries: readonly Entry[], from: number): void {
    const first = entries[from] as Entry;
    const last = entries.at(-1) as Entry;
    assert(first.term >= (this.termOf(first.index - 1) ?? 0), "terms never fall along the log");
    this.#unstable.append(entries, from);
    this.#lastIndex = last.index;
    this.#lastTerm = last.term;
  }
}
