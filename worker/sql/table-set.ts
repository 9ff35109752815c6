/** A table set: one whole content of the SQLite backend, in tables whose names begin with `g<n>_`. */
import type { Bytes } from "../../shared/base/bytes.ts";
import type {
  BatchWriter,
  KeyIndex,
  KeyRange,
  ScanOptions,
  Table,
  TableSize,
} from "../../shared/backend/backend.ts";
import type { Visit } from "../../shared/backend/overlay.ts";
import { consume, textOfColumn, type Sql } from "./sql.ts";

/** The rows that a writeback may still write in this turn. */
export interface TurnBudget {
  rows: number;
}

export interface TableSet extends BatchWriter {
  readonly number: number;
  /** The index of the last `commit`. */
  readonly index: number;
  /** See `BackendReader.touchedBytes`. */
  readonly touchedBytes: number;
  /** The bytes of the database that don't count as in use. They may be negative. */
  readonly surplusBytes: number;
  readonly keyIndex?: KeyIndex;
  /** The damage that a read has found since the start, if any. */
  readonly damage?: Error | undefined;
  /** Whether a writeback needs further commits. */
  readonly isWritingBack?: boolean;
  /** The damage that has paused the writeback, if any. */
  readonly writebackDamage?: Error | undefined;
  /** See `Backend.congested`. */
  readonly congested?: boolean;
  /** See `Backend.isSuperseded`. */
  isSuperseded?(): boolean;
  get(table: Table, key: Bytes): Bytes | undefined;
  /** Returns false if the visitor ended the scan. */
  scan(table: Table, options: ScanOptions, visit: Visit): boolean;
  /** Like `scan` from `start` on, but passes damaged ranges to `skip`. A layout that detects no damage lacks it. */
  scanIntact?(table: Table, start: Bytes, visit: Visit, skip: (range: KeyRange) => void): boolean;
  sizeOf(table: Table): TableSize;
  /**
   * Stores the writes so far with their index, and spends the budget on a writeback if one is due.
   * Returns the table set that replaces this one, if any.
   */
  commit(index: number, budget: TurnBudget): TableSet | undefined;
  /** Has the next commits remove all copies of deleted and replaced rows. Returns a test for whether they have. */
  sweep?(): () => boolean;
  /** Undoes the writes since the last `commit`. */
  rollBack?(): void;
}

export function tableOf(setNumber: number, name: string): string {
  return `g${setNumber}_${name}`;
}

export function tableNames(sql: Sql): string[] {
  const rows = sql.exec("SELECT name FROM sqlite_master WHERE type = 'table'");
  return [...rows].map(({ name }) => textOfColumn(name));
}

/** Drops the tables of the chosen table sets, whatever their layout. */
export function dropTableSets(
  sql: Sql,
  isChosen: (setNumber: number) => boolean,
  names: readonly string[] = tableNames(sql),
): void {
  for (const name of names) {
    const setNumber = Number(/^g(\d+)_/.exec(name)?.[1]);
    if (setNumber > 0 && isChosen(setNumber)) consume(sql.exec(`DROP TABLE ${name}`));
  }
}
