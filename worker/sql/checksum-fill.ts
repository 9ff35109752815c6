/**
 * Adds checksums to a database that has none (`checksums.ts`): first the columns, and then a value for
 * each row, in steps. Each row is written once. A restart continues with the rows that still lack one.
 */
import { LIMITS } from "../../shared/base/limits.ts";
import { checksumOf, COLUMNS } from "./checksums.ts";
import { consume, numberOfColumn, type Sql, textOfColumn } from "./sql.ts";

interface FoundTable {
  readonly name: string;
  readonly columns: readonly string[];
  readonly hasColumn: boolean;
}

export class ChecksumFill {
  readonly #sql: Sql;
  /** For each table, the first column of the row that was filled last. */
  readonly #positions = new Map<string, number>();

  /** Adds the missing columns, which changes only the schema. */
  constructor(sql: Sql) {
    this.#sql = sql;
    for (const { name, hasColumn } of findTables(sql)) {
      if (!hasColumn) consume(sql.exec(`ALTER TABLE ${name} ADD COLUMN checksum INTEGER`));
    }
  }

  /** Writes at most `rowsMax` rows. Returns true once every row has its checksum. */
  step(rowsMax: number): boolean {
    let rows = 0;
    let bytes = 0;
    // A snapshot may replace the tables between two steps.
    for (const table of findTables(this.#sql)) {
      for (let size = this.#fillNext(table); size !== undefined; size = this.#fillNext(table)) {
        rows += 1;
        bytes += size;
        if (rows >= rowsMax || bytes >= LIMITS.stepBytesMax) return false;
      }
    }
    return true;
  }

  /** Returns the size of the row that it has filled, or undefined if none is left. */
  #fillNext({ name, columns }: FoundTable): number | undefined {
    const [key] = columns;
    const query = `SELECT * FROM ${name} WHERE ${key} >= ? AND checksum IS NULL ORDER BY ${key} LIMIT 1`;
    const [row] = [...this.#sql.exec(query, this.#positions.get(name) ?? 0)];
    if (row === undefined) {
      this.#positions.set(name, Number.MAX_SAFE_INTEGER);
      return undefined;
    }
    const values = columns.map((column) => row[column] ?? null);
    const conditions = columns.slice(0, -1).map((column) => `${column} = ?`);
    const update = `UPDATE ${name} SET checksum = ? WHERE ${conditions.join(" AND ")}`;
    consume(this.#sql.exec(update, checksumOf(values), ...values.slice(0, -1)));
    this.#positions.set(name, numberOfColumn(values[0]));
    const content = values.at(-1);
    return content instanceof ArrayBuffer ? content.byteLength : 0;
  }
}

function findTables(sql: Sql): FoundTable[] {
  const rows = [...sql.exec("SELECT name, sql FROM sqlite_master WHERE type = 'table'")];
  return rows.flatMap((row) => {
    const name = textOfColumn(row["name"]);
    const kind = name.replace(/^g\d+_/, "");
    if (!Object.hasOwn(COLUMNS, kind)) return [];
    const hasColumn = textOfColumn(row["sql"]).includes("checksum");
    return [{ name, columns: COLUMNS[kind as keyof typeof COLUMNS], hasColumn }];
  });
}
