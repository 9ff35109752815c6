/**
 * Reads entries back from their segments, a span at a time, and verifies each record's checksum and ordinal.
 *
 * Every segment stays open, so that a read can't fail for lack of a descriptor. A span that has failed once is not read
 * again. That isn't a fault of the log, because the member itself may never need those entries.
 */
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Entry } from "../../../shared/raft/types.ts";
import type { Files, OpenFile } from "../../system/files/files.ts";
import { alignRecord } from "./layout.ts";
import { readItems, recordAt } from "./record-reader.ts";
import { WalDamageError } from "./replay.ts";

/** Each reader is in the middle of at most one span: two followers, the backup and the state machine. */
const LOADED_SPANS_MAX = 4;
/** Loaded spans are dropped after this many ticks without a read. */
const IDLE_TICKS = 10;
/** A read that takes this many ticks counts as hung: ten seconds by default. */
export const HUNG_TICKS = 100;

/** Consecutive records of one segment, in the bytes [start, end). They hold the entries [first, last]. */
export interface Span {
  readonly path: string;
  readonly start: number;
  end: number;
  readonly firstOrdinal: number;
  lastOrdinal: number;
  readonly first: number;
  /** It is lowered when entries are replaced, so the records may hold later ones that no longer count. */
  last: number;
  damage?: WalDamageError;
}

export interface SpanReaderOptions {
  readonly files: Files;
  readonly salt: number;
  readonly onFetched: () => void;
  readonly onDamage: (damage: WalDamageError) => void;
}

export class SpanReader {
  readonly #options: SpanReaderOptions;
  readonly #files = new Map<string, OpenFile>();
  /** The oldest comes first. */
  readonly #loaded = new Map<Span, readonly Entry[]>();
  /** The age of the read in flight. There is only one, so that the log's writes always find a free thread. */
  #fetchTicks: number | undefined;
  #idleTicks = 0;

  constructor(options: SpanReaderOptions) {
    this.#options = options;
  }

  get isHung(): boolean {
    return (this.#fetchTicks ?? 0) >= HUNG_TICKS;
  }

  openSegment(path: string): void {
    this.#files.set(path, this.#options.files.open(path, { create: false }));
  }

  closeSegment(path: string): void {
    this.#files.get(path)?.close();
    this.#files.delete(path);
  }

  close(): void {
    for (const path of this.#files.keys()) this.closeSegment(path);
  }

  ticked(): void {
    if (this.#fetchTicks !== undefined) this.#fetchTicks += 1;
    this.#idleTicks += 1;
    if (this.#idleTicks === IDLE_TICKS) this.#loaded.clear();
  }

  /** Returns whether the span is loaded. If not, `onFetched` says when to ask again. */
  fetch(span: Span): boolean {
    if (this.#loaded.has(span)) return true;
    if (this.#fetchTicks !== undefined) return false;
    this.#fetchTicks = 0;
    this.#fileOf(span).readInBackground(span.start, span.end - span.start, (result) => {
      this.#fetchTicks = undefined;
      // A compaction may have removed the segment meanwhile, and the next one may have reused its file.
      if (this.#files.has(span.path)) this.#load(span, result);
      this.#options.onFetched();
    });
    return false;
  }

  /** Returns the entries from `span.first` on, and blocks unless they are loaded. Throws `WalDamageError`. */
  read(span: Span): readonly Entry[] {
    this.#idleTicks = 0;
    if (!this.#loaded.has(span) && span.damage === undefined) this.#load(span, this.#bytesOf(span));
    if (span.damage !== undefined) throw span.damage;
    return this.#loaded.get(span) as readonly Entry[];
  }

  unload(span: Span): void {
    this.#loaded.delete(span);
  }

  #fileOf({ path }: Span): OpenFile {
    const file = this.#files.get(path);
    assert(file !== undefined, "a span's segment is open");
    return file;
  }

  #bytesOf(span: Span): Bytes | Error {
    try {
      return this.#fileOf(span).read(span.start, span.end - span.start);
    } catch (cause) {
      if (cause instanceof Error && "code" in cause) return cause;
      throw cause;
    }
  }

  #load(span: Span, read: Bytes | Error): void {
    const result =
      read instanceof Error
        ? new WalDamageError(read.message, { path: span.path, offset: span.start }, { cause: read })
        : decodeSpan(span, read, this.#options.salt);
    if (result instanceof WalDamageError) {
      span.damage = result;
      return this.#options.onDamage(result);
    }
    this.#idleTicks = 0;
    this.#loaded.set(span, result);
    if (this.#loaded.size > LOADED_SPANS_MAX) this.unload(this.#loaded.keys().next().value as Span);
  }
}

function decodeSpan(span: Span, bytes: Bytes, salt: number): readonly Entry[] | WalDamageError {
  const entries: Entry[] = [];
  let position = 0;
  for (let ordinal = span.firstOrdinal; ordinal <= span.lastOrdinal; ordinal += 1) {
    const record = recordAt(bytes, position, salt);
    if (record?.ordinal !== ordinal) {
      const place = { path: span.path, offset: span.start + position };
      return new WalDamageError(`record ${ordinal} can't be read back`, place);
    }
    readItems(bytes, record, (item) => {
      if (item.kind !== "entry") return;
      // If an index occurs twice, the later entry has replaced the earlier one.
      const { index } = item.entry;
      if (index >= span.first && index <= span.last) entries[index - span.first] = item.entry;
    });
    position = alignRecord(record.end);
  }
  assert(entries.length === span.last - span.first + 1, "a span's records hold its entries");
  return entries;
}
