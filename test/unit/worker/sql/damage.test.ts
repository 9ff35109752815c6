/** Storage that has lost a row, or a part of one, either serves all its data or says that it is damaged. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { consume, oneRow } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { allRows, SMALL_PAGES } from "./support.ts";

const DAMAGED = /the storage is damaged .*quorate snapshot restore/;
const options = { limits: SMALL_PAGES };

function filled(valueSizes: readonly number[]): NodeSql {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql, options);
  for (const [position, size] of valueSizes.entries()) {
    backend.apply(position + 1, (writer) =>
      writer.put("lease", utf8(`k${position}`), new Uint8Array(size)),
    );
  }
  return sql;
}

/** Returns the content after a statement and a restart, or the error. The statement is then undone. */
function contentAfter(sql: NodeSql, statement: string): string {
  let backend: SqlBackend | undefined;
  consume(sql.exec("BEGIN"));
  try {
    consume(sql.exec(statement));
    backend = new SqlBackend(sql, options);
    return allRows(backend).join();
  } catch (error) {
    if (backend !== undefined) expect(backend.damage).toBe(error);
    return String(error);
  } finally {
    consume(sql.exec("ROLLBACK"));
  }
}

test("no row but the newest record can be lost unnoticed, and none cut short", async () => {
  const sizes = fc.array(fc.constantFrom(1, 1, 9, 30, 60), {
    minLength: 2,
    maxLength: 130,
    size: "max",
  });
  const property = fc.property(sizes, (valueSizes) => {
    const sql = filled(valueSizes);
    const whole = contentAfter(sql, "SELECT 1");
    expect(whole).not.toMatch(DAMAGED);
    const newest = oneRow(sql.exec("SELECT slot FROM g1_journal ORDER BY sequence DESC"))["slot"];
    for (const [table, column] of Object.entries({
      g1_journal: "record",
      g1_pages: "v",
      g1_values: "v",
    })) {
      const ids = Array.from(sql.exec(`SELECT rowid AS id FROM ${table}`), ({ id }) => Number(id));
      for (const id of ids) {
        const damages = [
          `UPDATE ${table} SET ${column} = substr(${column}, 1, length(${column}) - 1)`,
        ];
        if (table !== "g1_journal" || id !== newest) damages.push(`DELETE FROM ${table}`);
        for (const damage of damages) {
          const content = contentAfter(sql, `${damage} WHERE rowid = ${id}`);
          if (content !== whole) expect(content, `${damage}, row ${id}`).toMatch(DAMAGED);
        }
      }
    }
  });
  await fc.assert(property, { numRuns: 6 });
});

test.each([
  ["pages", Array.from({ length: 40 }, () => 1)],
  ["large values", [60]],
])("%s without a journal are no empty store", (_, valueSizes) => {
  expect(contentAfter(filled(valueSizes), "DELETE FROM g1_journal")).toMatch(DAMAGED);
});
