/**
 * The journal: the changes since the last writeback, one row for each apply.
 *
 *   slot, sequence, record: the state after the apply, then its changes. `paged-tables.ts` encodes it
 *
 * Deleting a row is billed like writing one, so slots are overwritten instead. The journal is slot 0
 * and the slots after it for as long as their sequence numbers rise. Writing a slot therefore
 * discards all later ones:
 *
 *     slot        0  1  2  3
 *     sequence    1  5  3  4     1 and 5 count; 5 has the changes of 2, 3 and 4 besides its own
 *
 * The highest sequence number therefore always counts. If it doesn't, a row before it was lost.
 */
import { assert } from "../../shared/base/assert.ts";
import { bufferOf, type Bytes } from "../../shared/base/bytes.ts";
import { DamagedStorageError } from "./damage.ts";
import { bytesOfBlob, consume, numberOfColumn, type Sql } from "./sql.ts";
import { CheckedTable, type Checksums, COLUMNS } from "./checksums.ts";

/** Every start reads all slots. */
export const SLOTS = 32;
/** A writeback deletes the records above this size, so that they take no room and slow no start. */
const DISCARDED_BYTES_MAX = 8 * 1024;

export class Journal {
  readonly #sql: Sql;
  readonly #table: string;
  readonly #rows: CheckedTable;
  /** The size of the record in each slot, also of a discarded one. */
  readonly #sizes = Array.from({ length: SLOTS }, () => 0);
  /** The number of records that count. They fill the first slots, without a gap. */
  #length = 0;
  /** The sequence number in slot `#length - 1`, which is the highest of all slots. */
  #sequence = 0;

  constructor(sql: Sql, table: string, checksums?: Checksums) {
    this.#sql = sql;
    this.#rows = new CheckedTable(sql, table, COLUMNS.journal, checksums);
    this.#table = table;
  }

  create(): void {
    const columns = "slot INTEGER PRIMARY KEY, sequence INTEGER NOT NULL, record BLOB NOT NULL";
    consume(this.#sql.exec(`CREATE TABLE ${this.#table} (${columns}${this.#rows.lastColumn})`));
  }

  /** Returns the records, oldest first. It must be called once, before any is written. */
  load(): Bytes[] {
    assert(this.#sequence === 0, "the journal is loaded once, before any write");
    const records: Bytes[] = [];
    const rows = [...this.#sql.exec(`SELECT * FROM ${this.#table} ORDER BY slot`)];
    for (const row of rows) {
      this.#rows.verify(row);
      const slot = numberOfColumn(row["slot"]);
      const sequence = numberOfColumn(row["sequence"]);
      const record = bytesOfBlob(row["record"]);
      this.#sizes[slot] = record.length;
      if (sequence <= this.#sequence) continue;
      if (slot !== this.#length) {
        throw new DamagedStorageError(`row ${this.#length} of the journal is missing`);
      }
      records.push(record);
      this.#length += 1;
      this.#sequence = sequence;
    }
    return records;
  }

  /**
   * The slot of the next record, which must repeat the changes of the records that it discards. In
   * a full journal, that is the first slot whose record is no larger than all later ones together.
   * So a record at least doubles when it is rewritten, and a change is rewritten only a few times.
   */
  get nextSlot(): number {
    if (this.#length < SLOTS) return this.#length;
    let laterBytes = this.storedBytes;
    for (const [slot, size] of this.#sizes.entries()) {
      laterBytes -= size;
      if (size <= laterBytes) return slot;
    }
    return SLOTS - 1;
  }

  /** The bytes that the table holds. */
  get storedBytes(): number {
    return this.#sizes.reduce((sum, size) => sum + size, 0);
  }

  /** Whether another instance has written since `load`. It would have used one of two slots. */
  hasOtherWriter(): boolean {
    const query = `SELECT slot FROM ${this.#table} WHERE slot IN (0, ?) AND sequence > ?`;
    return [...this.#sql.exec(query, this.nextSlot, this.#sequence)].length > 0;
  }

  write(slot: number, record: Bytes): void {
    assert(slot <= this.#length && slot < SLOTS, "slot {} continues the journal", slot);
    this.#rows.put([slot, this.#sequence + 1, bufferOf(record)]);
    this.#sizes[slot] = record.length;
    this.#length = slot + 1;
    this.#sequence += 1;
  }

  /** Frees the room of the records above a size. Slot 0 must be written next, in the same turn. */
  clear(bytesMax: number = DISCARDED_BYTES_MAX): void {
    for (const [slot, size] of this.#sizes.entries()) {
      if (slot === 0 || size <= bytesMax) continue;
      consume(this.#sql.exec(`DELETE FROM ${this.#table} WHERE slot = ?`, slot));
      this.#sizes[slot] = 0;
    }
    this.#length = 0;
  }
}
