/**
 * A `LogStore` that doesn't store entries while its member is the whole cluster. That saves the only
 * voter of a serverless store two billed rows per write: the insert and the later delete.
 *
 * This is safe because nobody can learn of such an entry before it is applied, and the SQLite
 * backend makes an applied entry durable before any output leaves the object. A restart loses only
 * entries that nobody has heard of. It finds the backend ahead of the log and restarts the log
 * there (`openRaft`). The term and the vote are always stored. That restart of the log isn't, since
 * the next start would repeat it: so a store that wakes for a read writes nothing.
 *
 * The entries stay in memory until the log is compacted. When a second member is added, they are
 * stored before any message can be sent to it.
 */
import { assert } from "../../shared/base/assert.ts";
import type { LogStore, LogWrite } from "../../shared/raft/log-store.ts";
import { bytesOf, cutToBytes } from "../../shared/raft/memory-log.ts";
import type { Entry, HardState } from "../../shared/raft/types.ts";
import type { SqlLogStore } from "./sql-log-store.ts";

/**
 * Applied entries are of no use to a lone member, so it drops them once they take this much memory. That
 * writes a row. Many stores may share an isolate.
 */
const DEFERRED_BYTES_MAX = 512 * 1024;

const NO_WRITE = {
  sequence: 0,
  snapshot: undefined,
  hardState: undefined,
  entries: [],
  mustSync: true,
} as const satisfies LogWrite;

export class DeferredLog implements LogStore {
  onDurable: (sequence: number) => void = () => {};
  readonly #stored: SqlLogStore;
  /** The entries that follow the stored ones. Empty unless `#isAlone`. */
  #deferred: Entry[] = [];
  #hardState: HardState | undefined;
  /** Undefined until the member has said, which it does as it starts. */
  #isAlone: boolean | undefined;
  /** Where the log restarted, if that isn't stored. The stored log is then empty. */
  #base: LogWrite["snapshot"];

  constructor(stored: SqlLogStore) {
    this.#stored = stored;
    this.#hardState = stored.hardState;
  }

  get hardState(): HardState | undefined {
    return this.#hardState;
  }

  get firstIndex(): number {
    return this.#base === undefined ? this.#stored.firstIndex : this.#base.index + 1;
  }

  get lastIndex(): number {
    return this.#indexBeforeDeferred + this.#deferred.length;
  }

  termOf(index: number): number | undefined {
    const position = this.#positionOf(index);
    if (position >= 0) return this.#deferred[position]?.term;
    if (this.#base === undefined) return this.#stored.termOf(index);
    return index === this.#base.index ? this.#base.term : undefined;
  }

  slice(low: number, high: number, bytesMax: number): readonly Entry[] {
    const end = this.#positionOf(high);
    if (low === high) return [];
    if (end <= 0) return this.#stored.slice(low, high, bytesMax);
    assert(low <= high && end <= this.#deferred.length, `slice [${low}, ${high})`);
    const start = this.#positionOf(low);
    const storedCount = Math.max(-start, 0);
    const head = storedCount > 0 ? this.#stored.slice(low, low + storedCount, bytesMax) : [];
    if (head.length < storedCount) return head;
    const entries = [...head, ...this.#deferred.slice(Math.max(start, 0), end)];
    return entries.slice(0, cutToBytes(entries, 0, entries.length, bytesMax));
  }

  append(write: LogWrite): void {
    const { snapshot, entries } = write;
    this.#hardState = write.hardState ?? this.#hardState;
    const position = this.#positionOf(entries[0]?.index ?? this.lastIndex + 1);
    const isEmpty = this.#stored.lastIndex < this.#stored.firstIndex && entries.length === 0;
    if (this.#isAlone === undefined && snapshot !== undefined && isEmpty) {
      this.#base = snapshot;
      this.#storeTermAndVote();
    } else if (this.#isAlone === true && snapshot === undefined && position >= 0) {
      assert(position <= this.#deferred.length, "appended entries leave no gap");
      this.#deferred.length = position;
      for (const entry of entries) this.#deferred.push(entry);
      this.#storeTermAndVote();
    } else {
      // A snapshot, or entries that overwrite stored ones, replace all deferred entries.
      this.#deferred = [];
      this.#store({ ...write, hardState: this.#hardState });
    }
    this.onDurable(write.sequence);
  }

  compact(index: number): void {
    const position = this.#positionOf(index);
    if (position < 0) {
      if (this.#base === undefined) this.#stored.compact(index);
      return;
    }
    const last = this.#deferred[position];
    assert(last !== undefined, `compact(${index}) of a log up to ${this.lastIndex}`);
    this.#deferred = this.#deferred.slice(position + 1);
    this.#store({ ...NO_WRITE, snapshot: last });
  }

  rotate(index: number): () => boolean {
    return this.#stored.rotate(index);
  }

  setAlone(isAlone: boolean): void {
    this.#isAlone = isAlone;
    if (isAlone || (this.#deferred.length === 0 && this.#base === undefined)) return;
    const entries = this.#deferred;
    this.#deferred = [];
    this.#store({ ...NO_WRITE, hardState: this.#hardState, entries });
    this.#stored.storeHardState();
  }

  surplusIndex(bytesMax: number): number {
    if (bytesOf(this.#deferred) > DEFERRED_BYTES_MAX) return this.lastIndex;
    return this.#stored.surplusIndex(bytesMax);
  }

  /** An entry's position among the deferred ones; negative for a stored entry. */
  #positionOf(index: number): number {
    return index - this.#indexBeforeDeferred - 1;
  }

  get #indexBeforeDeferred(): number {
    return this.#base?.index ?? this.#stored.lastIndex;
  }

  #store(write: LogWrite): void {
    const snapshot = write.snapshot ?? this.#base;
    this.#base = undefined;
    this.#stored.append({ ...write, snapshot });
  }

  #storeTermAndVote(): void {
    if (this.#hardState === undefined) return;
    // The stored commit index must not name an entry that a restart would lose.
    const commit = Math.min(this.#hardState.commit, this.#stored.lastIndex);
    this.#stored.append({ ...NO_WRITE, hardState: { ...this.#hardState, commit } });
  }
}
