/**
 * The Raft log of a Durable Object, stored in its SQLite database. Rows are billed, so one row holds
 * all entries of an append (up to `CHUNK_BYTES_MAX`), and small appends extend the last row, which
 * leaves fewer to delete. A turn's writes are durable before any output leaves the object, so an
 * append is reported as durable at once. Opening the log reads only its last row.
 *
 *   log        first, last: indexes; entries: packed as between members (wire/raft-codec.ts)
 *   log_more   first, piece, entries: the bytes past `pieceBytes`, because a row holds at most 2 MB
 *   log_state  the index and term before the first entry, and the hard state
 *
 * A change of the commit index alone isn't stored: after a restart the applied index takes its place.
 */
import { assert } from "../../shared/base/assert.ts";
import { bufferOf, concatBytes } from "../../shared/base/bytes.ts";
import type { LogStore, LogWrite } from "../../shared/raft/log-store.ts";
import { bytesOf as dataBytes, cutToBytes, type LogBase } from "../../shared/raft/memory-log.ts";
import type { Entry, HardState } from "../../shared/raft/types.ts";
import { packEntries, unpackEntries } from "../../shared/wire/raft-codec.ts";
import { bytesOfBlob, consume, numberOfColumn, oneRow, type Sql, type SqlValue } from "./sql.ts";
import { CheckedTable, type Checksums, COLUMNS } from "./checksums.ts";

/** The most entry data in one row. A single entry may exceed it. */
const CHUNK_BYTES_MAX = 1024 * 1024;
/** The last row is extended up to this many entries and bytes of data. Three such rows fit in a page. */
const EXTENDED_ENTRIES_MAX = 16;
const EXTENDED_BYTES_MAX = 1200;
/** The most bytes in one row. The largest request of the default size fits. */
const PIECE_BYTES = 1792 * 1024;
/** How many rows are cached in decoded form, and their data. Many stores may share an isolate. */
const CACHED_CHUNKS = 16;
const CACHED_BYTES_MAX = 2 * CHUNK_BYTES_MAX;
/** `surplusIndex` names at most this much at a time, so that deleting it doesn't stall the object. */
const SURPLUS_BYTES_MAX = 32 * 1024 * 1024;

/** SQL that estimates the page bytes of a row: small rows share a 4 KiB page, which they don't fill. */
const ROW_BYTES =
  "CASE WHEN length(entries) < 4000 THEN 4096 / (4088 / (length(entries) + 12)) ELSE length(entries) END";

export interface SqlLogOptions {
  readonly checksums?: Checksums;
  /** A smaller row size, for tests. */
  readonly pieceBytes?: number | undefined;
  /** Called after entries were inserted, and after the term or the vote has changed. */
  readonly onWrite?: () => void;
}

/** The consecutive entries of one row. */
interface Chunk {
  readonly first: number;
  readonly entries: readonly Entry[];
}

/** Entries from `first` on have this term, until the next run begins. */
interface TermRun {
  readonly first: number;
  readonly term: number;
}

export class SqlLogStore implements LogStore {
  onDurable: (sequence: number) => void = () => {};
  readonly #sql: Sql;
  readonly #rows: CheckedTable;
  readonly #moreRows: CheckedTable;
  readonly #pieceBytes: number;
  readonly #onWrite: (() => void) | undefined;
  /** Whether `log_more` may have rows. */
  #hasMore: boolean;
  #hardState: HardState | undefined;
  #base: LogBase;
  #lastIndex: number;
  /** The terms of a suffix of the log. Earlier ones are read from their rows. */
  #runs: TermRun[] = [];
  /** Decoded rows by first index, oldest first. */
  readonly #cache = new Map<number, Chunk>();
  /** The size of the rows whose first index is at most `through`. */
  #counted = { through: 0, bytes: 0 };
  /** The row that ends with this entry is not extended. */
  #rotatedAt = 0;

  constructor(sql: Sql, { pieceBytes = PIECE_BYTES, onWrite, checksums }: SqlLogOptions = {}) {
    this.#sql = sql;
    this.#rows = new CheckedTable(sql, "log", COLUMNS.log, checksums);
    this.#moreRows = new CheckedTable(sql, "log_more", COLUMNS.log_more, checksums);
    const { lastColumn } = this.#rows;
    this.#pieceBytes = pieceBytes;
    this.#onWrite = onWrite;
    this.#run(
      `CREATE TABLE IF NOT EXISTS log (first INTEGER PRIMARY KEY, last INTEGER NOT NULL, entries BLOB NOT NULL${lastColumn})`,
    );
    this.#run(
      `CREATE TABLE IF NOT EXISTS log_more (first INTEGER, piece INTEGER, entries BLOB NOT NULL${lastColumn}, PRIMARY KEY (first, piece)) WITHOUT ROWID`,
    );
    this.#hasMore = [...sql.exec("SELECT 1 FROM log_more LIMIT 1")].length > 0;
    this.#run(
      "CREATE TABLE IF NOT EXISTS log_state (one INTEGER PRIMARY KEY, base INTEGER, base_term INTEGER, term INTEGER, vote TEXT, committed INTEGER)",
    );
    this.#run("INSERT OR IGNORE INTO log_state VALUES (1, 0, 0, NULL, NULL, NULL)");
    const state = oneRow(sql.exec("SELECT * FROM log_state"));
    this.#base = {
      index: numberOfColumn(state["base"]),
      term: numberOfColumn(state["base_term"]),
    };
    const { term, vote, committed } = state;
    if (typeof term === "number") {
      this.#hardState = {
        term,
        vote: typeof vote === "string" ? vote : undefined,
        commit: numberOfColumn(committed),
      };
    }
    this.#lastIndex = this.#base.index;
    this.#readLastRow();
  }

  get hardState(): HardState | undefined {
    return this.#hardState;
  }

  get firstIndex(): number {
    return this.#base.index + 1;
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  termOf(index: number): number | undefined {
    if (index === this.#base.index) return this.#base.term;
    if (index < this.#base.index || index > this.#lastIndex) return undefined;
    const run = this.#runs.findLast(({ first }) => first <= index);
    if (run !== undefined) return run.term;
    const { first, entries } = this.#chunkOf(index);
    return entries[index - first]?.term;
  }

  /** An estimate of the database bytes that the log takes. */
  get bytes(): number {
    const counted = this.#counted;
    if (counted.through === this.#lastIndex) return counted.bytes;
    for (const table of this.#hasMore ? ["log", "log_more"] : ["log"]) {
      const query = `SELECT total(${ROW_BYTES}) AS bytes FROM ${table} WHERE first > ?`;
      counted.bytes += numberOfColumn(oneRow(this.#sql.exec(query, counted.through))["bytes"]);
    }
    counted.through = this.#lastIndex;
    return counted.bytes;
  }

  surplusIndex(bytesMax: number): number {
    let surplus = Math.min(this.bytes - bytesMax, SURPLUS_BYTES_MAX);
    let index = 0;
    if (surplus <= 0) return index;
    const rows = [...this.#sql.exec(`SELECT last, ${ROW_BYTES} AS bytes FROM log ORDER BY first`)];
    for (const { last, bytes } of rows) {
      if (surplus <= 0) break;
      index = numberOfColumn(last);
      surplus -= numberOfColumn(bytes);
    }
    return index;
  }

  slice(low: number, high: number, bytesMax: number): readonly Entry[] {
    assert(this.firstIndex <= low && low <= high, `slice [${low}, ${high})`);
    assert(high <= this.#lastIndex + 1, `slice up to ${high} of a log up to ${this.#lastIndex}`);
    const entries: Entry[] = [];
    let bytes = 0;
    while (low + entries.length < high && bytes <= bytesMax) {
      const next = low + entries.length;
      const chunk = this.#chunkOf(next);
      const part = chunk.entries.slice(next - chunk.first, high - chunk.first);
      bytes += dataBytes(part);
      entries.push(...part);
    }
    return entries.slice(0, cutToBytes(entries, 0, entries.length, bytesMax));
  }

  append(write: LogWrite): void {
    const { snapshot, hardState, entries } = write;
    if (snapshot !== undefined) this.#restart(snapshot);
    const before = this.#hardState;
    this.#hardState = hardState ?? before;
    const isNewTermOrVote =
      this.#hardState?.term !== before?.term || this.#hardState?.vote !== before?.vote;
    const mustStore =
      snapshot !== undefined ||
      isNewTermOrVote ||
      // A member that holds a membership change must know, also after a restart, that the previous
      // change is committed. Otherwise it could campaign with a membership that is two changes old.
      entries.some(({ kind }) => kind === "membership");
    if (mustStore) this.storeHardState();
    if (isNewTermOrVote) this.#onWrite?.();
    const first = entries[0];
    if (first !== undefined) {
      assert(
        this.firstIndex <= first.index && first.index <= this.#lastIndex + 1,
        `append at ${first.index} to a log of ${this.firstIndex} to ${this.#lastIndex}`,
      );
      if (first.index <= this.#lastIndex) this.#truncate(first.index);
      this.#addAll(entries);
      this.#onWrite?.();
    }
    this.onDurable(write.sequence);
  }

  /** Stores the last appended hard state, including its commit index. */
  storeHardState(): void {
    if (this.#hardState === undefined) return;
    const { term, vote = null, commit } = this.#hardState;
    this.#run("UPDATE log_state SET term = ?, vote = ?, committed = ?", term, vote, commit);
  }

  compact(index: number): void {
    if (index <= this.#base.index) return;
    const term = this.termOf(index);
    assert(term !== undefined, `compact(${index}) of a log up to ${this.#lastIndex}`);
    this.#setBase({ index, term });
    // A row is deleted with its last entry. Its entries before the base are never read.
    this.#deleteRows("WHERE first <= ? AND last <= ?", index, index);
    for (const chunk of this.#cache.values()) {
      if (chunk.first + chunk.entries.length - 1 <= index) this.#cache.delete(chunk.first);
    }
    const kept = this.#runs.findLastIndex((run) => run.first <= index + 1);
    if (kept > 0) this.#runs.splice(0, kept);
  }

  rotate(index: number): () => boolean {
    this.#rotatedAt = this.#lastIndex;
    return () =>
      [...this.#sql.exec("SELECT 1 FROM log WHERE first <= ? LIMIT 1", index)].length === 0;
  }

  #restart(base: LogBase): void {
    this.#deleteRows("");
    this.#cache.clear();
    this.#runs = [];
    this.#setBase({ index: base.index, term: base.term });
    this.#lastIndex = base.index;
  }

  #setBase(base: LogBase): void {
    this.#base = base;
    this.#run("UPDATE log_state SET base = ?, base_term = ?", base.index, base.term);
  }

  /** Drops the entries from `index` on. */
  #truncate(index: number): void {
    const straddling = this.#chunkOf(index);
    const kept = straddling.entries.slice(0, index - straddling.first);
    this.#deleteRows("WHERE first >= ?", straddling.first);
    for (const first of this.#cache.keys()) {
      if (first >= straddling.first) this.#cache.delete(first);
    }
    this.#runs = this.#runs.filter((run) => run.first < index);
    this.#lastIndex = index - 1;
    if (kept.length > 0) this.#insert({ first: straddling.first, entries: kept });
  }

  #addAll(entries: readonly Entry[]): void {
    if (this.#extendLastRow(entries)) return;
    let from = 0;
    while (from < entries.length) {
      const end = cutToBytes(entries, from, entries.length, CHUNK_BYTES_MAX);
      const part = entries.slice(from, end);
      this.#insert({ first: (part[0] as Entry).index, entries: part });
      for (const entry of part) this.#noteTerm(entry);
      from = end;
    }
  }

  /** Returns false if the entries need a row of their own. */
  #extendLastRow(added: readonly Entry[]): boolean {
    if (this.#lastIndex === this.#base.index || added.length >= EXTENDED_ENTRIES_MAX) return false;
    if (this.#lastIndex <= this.#rotatedAt) return false;
    const { first, entries: before } = this.#chunkOf(this.#lastIndex);
    const entries = [...before, ...added];
    if (entries.length > EXTENDED_ENTRIES_MAX || dataBytes(entries) > EXTENDED_BYTES_MAX)
      return false;
    const packed = packEntries(entries);
    if (packed.length >= this.#pieceBytes) return false;
    if (this.#counted.through >= first) {
      const query = `SELECT ${ROW_BYTES} AS bytes FROM log WHERE first = ?`;
      const bytes = numberOfColumn(oneRow(this.#sql.exec(query, first))["bytes"]);
      this.#counted = { through: first - 1, bytes: this.#counted.bytes - bytes };
    }
    const last = first + entries.length - 1;
    this.#rows.update(first, [first, last, bufferOf(packed)]);
    this.#remember({ first, entries });
    for (const entry of added) this.#noteTerm(entry);
    return true;
  }

  #insert(chunk: Chunk): void {
    const packed = packEntries(chunk.entries);
    const size = this.#pieceBytes;
    this.#rows.put([
      chunk.first,
      chunk.first + chunk.entries.length - 1,
      bufferOf(packed.length > size ? packed.subarray(0, size) : packed),
    ]);
    for (let piece = 1; piece * size < packed.length; piece += 1) {
      this.#hasMore = true;
      const rest = bufferOf(packed.subarray(piece * size, (piece + 1) * size));
      this.#moreRows.put([chunk.first, piece, rest]);
    }
    this.#remember(chunk);
  }

  #deleteRows(where: string, ...bindings: number[]): void {
    this.#run(`DELETE FROM log ${where}`, ...bindings);
    this.#counted = { through: 0, bytes: 0 };
    if (this.#hasMore) this.#run("DELETE FROM log_more WHERE first NOT IN (SELECT first FROM log)");
  }

  #readLastRow(): void {
    const [row] = [...this.#sql.exec("SELECT * FROM log ORDER BY first DESC LIMIT 1")];
    if (row === undefined) return;
    const chunk = this.#decode(row);
    this.#remember(chunk);
    this.#lastIndex = chunk.first - 1;
    for (const entry of chunk.entries) this.#noteTerm(entry);
  }

  #decode(row: Readonly<Record<string, SqlValue>>): Chunk {
    this.#rows.verify(row);
    const first = numberOfColumn(row["first"]);
    let packed = bytesOfBlob(row["entries"]);
    if (packed.length === this.#pieceBytes) {
      const query = "SELECT * FROM log_more WHERE first = ? ORDER BY piece";
      const more = [...this.#sql.exec(query, first)];
      for (const piece of more) this.#moreRows.verify(piece);
      packed = concatBytes(packed, ...more.map(({ entries }) => bytesOfBlob(entries)));
    }
    try {
      return { first, entries: unpackEntries(packed, first) };
    } catch (cause) {
      throw this.#rows.damaged(`the log's row of entry ${first} is malformed`, { cause });
    }
  }

  #noteTerm({ index, term }: Entry): void {
    assert(index === this.#lastIndex + 1, `entry ${index} after ${this.#lastIndex}`);
    if (this.#runs.at(-1)?.term !== term) this.#runs.push({ first: index, term });
    this.#lastIndex = index;
  }

  #chunkOf(index: number): Chunk {
    for (const chunk of this.#cache.values()) {
      if (chunk.first <= index && index < chunk.first + chunk.entries.length) return chunk;
    }
    const query = "SELECT * FROM log WHERE first <= ? ORDER BY first DESC LIMIT 1";
    const [row] = [...this.#sql.exec(query, index)];
    const chunk = row && this.#decode(row);
    if (chunk === undefined || index >= chunk.first + chunk.entries.length) {
      throw this.#rows.damaged(`entry ${index} of the log is missing`);
    }
    this.#remember(chunk);
    return chunk;
  }

  #remember(chunk: Chunk): void {
    this.#cache.delete(chunk.first);
    this.#cache.set(chunk.first, chunk);
    let bytes = 0;
    for (const { entries } of this.#cache.values()) bytes += dataBytes(entries);
    for (const oldest of this.#cache.values()) {
      const fits = this.#cache.size <= CACHED_CHUNKS && bytes <= CACHED_BYTES_MAX;
      if (fits || oldest === chunk) break;
      this.#cache.delete(oldest.first);
      bytes -= dataBytes(oldest.entries);
    }
  }

  #run(query: string, ...bindings: (ArrayBuffer | string | number | null)[]): void {
    consume(this.#sql.exec(query, ...bindings));
  }
}
