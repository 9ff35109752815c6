/**
 * Counts the keys of a range without scanning it. The key space is divided into blocks of a few
 * hundred keys. Once a block has been counted, its count follows every key that is created or
 * deleted. A range's count is the sum of the blocks within it plus a scan of the two at its ends,
 * so it costs the same for a thousand keys as for ten million. Counting is lazy, so a start costs
 * nothing. Memory holds one key per block.
 *
 * An example with blocks of at most 4 keys: [..d) 3, [d..m) 4, [m..) unknown.
 *
 *     count of [b, k)     scans b and c, then d to k: two scans within known blocks
 *     count of [a, p)     3 + 4, and a scan from m to p, which divides [m..p) into blocks
 *     put e (new)         [d..m) has 5 keys, too many, so it is unknown until it is counted again
 *     delete d, f, g, h   [d..m) has 1 key, so the next pruning merges it with its neighbour
 *
 * Each count of a new range adds blocks at its bounds, which may never hold a key, as with a lock for
 * each order. So small blocks are forgotten from time to time, and memory follows the number of keys.
 *
 * Blocks count the newest revision, but a `CountWork` may scan an earlier one. So the latest
 * changes are kept. They are added to a scan's result before it becomes a block, and subtracted
 * from the blocks for a count at an earlier revision.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, compareBytes, EMPTY } from "../base/bytes.ts";
import type { BackendReader } from "../backend/backend.ts";
import { isOpenEnd, keyOfRow } from "./key-layout.ts";
import { KeyWalk } from "./key-walk.ts";
import type { LiveKeys } from "./live-keys.ts";
import { type Change, RecentChanges } from "./recent-changes.ts";
import type { StepBudget } from "./store.ts";
import { OPEN_END } from "./types.ts";

/** Keys per counted block: fewer shorten the scans at a count's two ends, but cost more memory. */
export const BLOCK_KEYS = 128;
/** The count of a block that hasn't been counted. */
const UNKNOWN = -1;
/** The most blocks in a chunk. Chunks keep both searches and insertions short. */
const CHUNK_BLOCKS_MAX = 512;
/** Blocks are pruned once their `#churn` reaches this many bytes, plus some for each key. */
const CHURN = { bytesMin: 256 * 1024, bytesPerKey: 8 };
/** The memory of a block, apart from the bytes of its start. */
const BLOCK_BYTES = 200;

/** Consecutive blocks. Block i holds the keys from `starts[i]` to the next block's start. */
interface Chunk {
  readonly starts: Bytes[];
  readonly counts: number[];
  /** The sum of the known counts, and how many are unknown. */
  known: number;
  unknown: number;
}

interface BlockPosition {
  readonly chunk: number;
  readonly block: number;
}

/** Keys from `start` to `end` (undefined: to the last one). */
interface Span {
  readonly start: Bytes;
  readonly end: Bytes | undefined;
}

interface Block {
  readonly start: Bytes;
  readonly count: number;
}

export class KeyCounts {
  #chunks: Chunk[] = [blank()];
  /** The memory of the blocks that were added, or may have been emptied, since the last pruning. */
  #churn = 0;
  #all: number;
  /** Undefined until the first count. */
  #changes: RecentChanges | undefined;
  /** Lets the scans of a count skip deleted keys. */
  readonly live: LiveKeys | undefined;

  /** Starts with only the total number of keys. */
  constructor(all: number, live?: LiveKeys) {
    this.live = live;
    this.#all = all;
  }

  /** The number of keys that exist now. */
  get all(): number {
    return this.#all;
  }

  get blockCount(): number {
    return this.#chunks.reduce((sum, { starts }) => sum + starts.length, 0);
  }

  /** Must be called at once for each key that is created or deleted, in revision order. */
  changed(key: Bytes, revision: number, difference: 1 | -1): void {
    this.#all += difference;
    assert(this.#all >= 0, "the key count is not negative");
    if (this.#changes === undefined) return;
    this.#changes.add(key, revision, difference);
    this.#adjust(key, difference);
    if (difference < 0) this.#addChurn(CHURN.bytesPerKey);
  }

  /**
   * Starts counting a range at `revision`, the state that `reader` shows. `newest` is the revision
   * of the latest change. Returns undefined if the range must be scanned instead: it is empty, or
   * too much has changed since `revision`.
   */
  open(
    reader: BackendReader,
    range: { readonly key: Bytes; readonly rangeEnd: Bytes },
    { revision, newest }: { readonly revision: number; readonly newest: number },
  ): CountWork | undefined {
    this.#changes ??= new RecentChanges(newest);
    if (revision < this.#changes.floor) return undefined;
    const span = { start: range.key, end: isOpenEnd(range.rangeEnd) ? undefined : range.rangeEnd };
    if (span.end !== undefined && compareBytes(span.start, span.end) >= 0) return undefined;
    const isAll =
      span.end === undefined && span.start.every((byte) => byte === 0) && span.start.length <= 1;
    const gaps: Gap[] = [];
    let known = isAll ? this.#all : this.#sum(span, gaps);
    for (const { key, difference } of this.#changesSince(revision, span)) {
      if (isAll || this.#isKnownWithin(key, span)) known -= difference;
    }
    return new CountWork({ counts: this, reader, revision, known, gaps });
  }

  /** Records the counted blocks of `span` at `revision`. The first one begins at the span's start. */
  learn(span: Span, blocks: readonly Block[], revision: number): void {
    if (this.#changes === undefined || revision < this.#changes.floor) return;
    const place = this.#find(span.start);
    const chunk = this.#chunkAt(place.chunk);
    const start = chunk.starts[place.block] as Bytes;
    const end = this.#endOf(place);
    // Another count has covered it meanwhile.
    if (chunk.counts[place.block] !== UNKNOWN || isBefore(end, span.end)) return;
    const parts = [...blocks];
    if (compareBytes(start, span.start) < 0) parts.unshift({ start, count: UNKNOWN });
    if (span.end !== undefined && isBefore(span.end, end)) {
      parts.push({ start: span.end, count: UNKNOWN });
    }
    // A range's bound is a view of its request, and would keep that whole message in memory.
    const added = parts.slice(1).map((part) => new Uint8Array(part.start));
    chunk.starts.splice(place.block + 1, 0, ...added);
    chunk.counts.splice(place.block, 1, ...parts.map((part) => part.count));
    chunk.unknown += parts.filter(({ count }) => count === UNKNOWN).length - 1;
    for (const { count } of blocks) chunk.known += count;
    this.#divide(place.chunk);
    for (const { key, difference } of this.#changesSince(revision, span)) {
      this.#adjust(key, difference);
    }
    this.#addChurn(added.reduce((sum, { length }) => sum + BLOCK_BYTES + length, 0));
  }

  /** Adds up the known blocks that lie within the span, and lists the gaps that must be scanned. */
  #sum(span: Span, gaps: Gap[]): number {
    let known = 0;
    let { chunk, block } = this.#find(span.start);
    for (; chunk < this.#chunks.length; chunk += 1, block = 0) {
      const { starts, counts, known: sum, unknown } = this.#chunkAt(chunk);
      if (!isBefore(starts[block], span.end)) break;
      const end = this.#endOf({ chunk, block: starts.length - 1 });
      const isWithin =
        compareBytes(span.start, starts[0] as Bytes) <= 0 && !isBefore(span.end, end);
      if (isWithin && unknown === 0) {
        known += sum;
        continue;
      }
      for (; block < starts.length && isBefore(starts[block], span.end); block += 1) {
        const start = starts[block] as Bytes;
        const count = counts[block] as number;
        const blockEnd = starts[block + 1] ?? end;
        const isCut = compareBytes(start, span.start) < 0 || isBefore(span.end, blockEnd);
        if (count !== UNKNOWN && !isCut) {
          known += count;
          continue;
        }
        gaps.push({
          start: compareBytes(start, span.start) < 0 ? span.start : start,
          end: isBefore(span.end, blockEnd) ? span.end : blockEnd,
          learns: count === UNKNOWN,
        });
      }
    }
    return known;
  }

  /** Whether `#sum` used the stored count of the key's block. */
  #isKnownWithin(key: Bytes, span: Span): boolean {
    const place = this.#find(key);
    const { starts, counts } = this.#chunkAt(place.chunk);
    return (
      counts[place.block] !== UNKNOWN &&
      compareBytes(span.start, starts[place.block] as Bytes) <= 0 &&
      !isBefore(span.end, this.#endOf(place))
    );
  }

  /** Yields the changes in their order, so that a key is never subtracted before it was added. */
  *#changesSince(revision: number, { start, end }: Span): Iterable<Change> {
    for (const change of this.#changes?.after(revision) ?? []) {
      if (compareBytes(start, change.key) <= 0 && isBefore(change.key, end)) yield change;
    }
  }

  #adjust(key: Bytes, difference: number): void {
    const place = this.#find(key);
    const chunk = this.#chunkAt(place.chunk);
    const count = chunk.counts[place.block] as number;
    if (count === UNKNOWN) return;
    assert(count + difference >= 0, "a block's count is not negative");
    chunk.known += difference;
    chunk.counts[place.block] = count + difference;
    if (count + difference > 2 * BLOCK_KEYS) {
      chunk.known -= count + difference;
      chunk.unknown += 1;
      chunk.counts[place.block] = UNKNOWN;
    }
  }

  #addChurn(bytes: number): void {
    this.#churn += bytes;
    if (this.#churn < CHURN.bytesMin + CHURN.bytesPerKey * this.#all) return;
    this.#churn = 0;
    this.#chunks = chunksOf(pruned(this.#chunks.flatMap(blocksOf)));
  }

  #divide(position: number): void {
    const chunk = this.#chunkAt(position);
    if (chunk.starts.length <= CHUNK_BLOCKS_MAX) return;
    this.#chunks.splice(position, 1, ...chunksOf(blocksOf(chunk)));
  }

  /** Finds the block that holds the key. */
  #find(key: Bytes): BlockPosition {
    const chunk = lastAtMost(
      this.#chunks.length,
      (at) => this.#chunkAt(at).starts[0] as Bytes,
      key,
    );
    const { starts } = this.#chunkAt(chunk);
    return { chunk, block: lastAtMost(starts.length, (at) => starts[at] as Bytes, key) };
  }

  #endOf({ chunk, block }: BlockPosition): Bytes | undefined {
    return this.#chunkAt(chunk).starts[block + 1] ?? this.#chunks[chunk + 1]?.starts[0];
  }

  #chunkAt(position: number): Chunk {
    return this.#chunks[position] as Chunk;
  }
}

interface Gap extends Span {
  /** Whether the gap is uncounted, so that the scan's result is kept. */
  readonly learns: boolean;
}

/** One count, in bounded steps. */
export class CountWork {
  readonly #counts: KeyCounts;
  readonly #reader: BackendReader;
  readonly #revision: number;
  readonly #gaps: Gap[];
  #count: number;
  #walk: KeyWalk | undefined;
  /** The block of the current gap that is being filled. */
  #filling: { readonly start: Bytes; count: number } = { start: EMPTY, count: 0 };

  constructor(parts: {
    readonly counts: KeyCounts;
    readonly reader: BackendReader;
    readonly revision: number;
    readonly known: number;
    readonly gaps: Gap[];
  }) {
    this.#counts = parts.counts;
    this.#reader = parts.reader;
    this.#revision = parts.revision;
    this.#count = parts.known;
    this.#gaps = parts.gaps;
  }

  get count(): number {
    return this.#count;
  }

  /** Returns true once the count is complete. */
  advance(budget: StepBudget): boolean {
    let { rows } = budget;
    while (this.#gaps.length > 0) {
      const before = this.#count;
      const isDone = this.#advanceGap(this.#gaps[0] as Gap, { ...budget, rows });
      if (!isDone) return false;
      this.#gaps.shift();
      this.#walk = undefined;
      rows -= this.#count - before + 1;
      if (rows <= 0 && this.#gaps.length > 0) return false;
    }
    return true;
  }

  #advanceGap(gap: Gap, budget: StepBudget): boolean {
    if (this.#walk === undefined) {
      const range = { key: gap.start, rangeEnd: gap.end ?? OPEN_END, revision: this.#revision };
      const { live } = this.#counts;
      this.#walk = new KeyWalk(this.#reader, { ...range, lent: true, live }, false);
      this.#filling = { start: gap.start, count: 0 };
    }
    const blocks: Block[] = [];
    const isDone = this.#walk.advance(budget, (row) => {
      this.#count += 1;
      if (this.#filling.count === BLOCK_KEYS && gap.learns) {
        blocks.push(this.#filling);
        this.#filling = { start: keyOfRow(row).slice(), count: 0 };
      }
      this.#filling.count += 1;
    });
    if (!gap.learns) return isDone;
    if (isDone) blocks.push(this.#filling);
    const [first] = blocks;
    const end = isDone ? gap.end : this.#filling.start;
    if (first !== undefined)
      this.#counts.learn({ start: first.start, end }, blocks, this.#revision);
    return isDone;
  }
}

function blank(): Chunk {
  return { starts: [EMPTY], counts: [UNKNOWN], known: 0, unknown: 1 };
}

function blocksOf({ starts, counts }: Chunk): Block[] {
  return starts.map((start, position) => ({ start, count: counts[position] as number }));
}

/** Returns chunks that are half full. */
function chunksOf(blocks: readonly Block[]): Chunk[] {
  const chunks: Chunk[] = [];
  for (let from = 0; from < blocks.length; from += CHUNK_BLOCKS_MAX / 2) {
    const part = blocks.slice(from, from + CHUNK_BLOCKS_MAX / 2);
    const known = part.filter(({ count }) => count !== UNKNOWN);
    chunks.push({
      starts: part.map(({ start }) => start),
      counts: part.map(({ count }) => count),
      known: known.reduce((sum, { count }) => sum + count, 0),
      unknown: part.length - known.length,
    });
  }
  return chunks;
}

/** Merges small neighbours, forgets a small block between unknown ones, and merges unknown neighbours. */
function pruned(blocks: readonly Block[]): Block[] {
  const kept: Block[] = [];
  for (const block of blocks) {
    const last = kept.at(-1);
    if (block.count === UNKNOWN) {
      const isLastAlone = kept.at(-2)?.count === UNKNOWN;
      if (last !== undefined && isLastAlone && last.count < BLOCK_KEYS / 2) kept.pop();
      else if (last?.count !== UNKNOWN) kept.push(block);
    } else if (
      last !== undefined &&
      last.count !== UNKNOWN &&
      last.count + block.count <= BLOCK_KEYS
    ) {
      kept[kept.length - 1] = { start: last.start, count: last.count + block.count };
    } else {
      kept.push(block);
    }
  }
  return kept;
}

/** Compares range ends, where undefined sorts after every key. */
function isBefore(a: Bytes | undefined, b: Bytes | undefined): boolean {
  if (a === undefined) return false;
  return b === undefined || compareBytes(a, b) < 0;
}

/**
 * Returns the position of the last of `length` ascending keys that is at most `key`. The first one
 * always is.
 */
function lastAtMost(length: number, at: (position: number) => Bytes, key: Bytes): number {
  let low = 0;
  let high = length - 1;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if (compareBytes(at(middle), key) <= 0) low = middle;
    else high = middle - 1;
  }
  return low;
}
