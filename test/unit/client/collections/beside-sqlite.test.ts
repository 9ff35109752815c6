/**
 * Random writes and queries on a collection, and on the same table in SQLite, give equal results.
 *
 * @module-tag slow
 */
import { DatabaseSync } from "node:sqlite";
import type { SQLInputValue } from "node:sqlite";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { atomically, collection, json } from "../../../../shared/sdk/client/index.ts";
import type { Records, TxRecords } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

type Row = { readonly team: string; readonly score: number | null; readonly mail: string | null };
type Index = "byScore" | "byMail";

const rows = collection("rows/", {
  codec: json<Row>(),
  indexes: {
    byScore: (row) => [row.team, row.score],
    byMail: { key: (row) => row.mail, unique: true },
  },
});

const id = fc.constantFrom("1", "10", "2", "a/b", "#", "é", "😀");
const text = fc.constantFrom("", "a", "a b", "a!", "a/", "a#1", "ab", "B", "\uffff", "😀");
const team = fc.constantFrom("a", "a b", "");
const score = fc.constantFrom(-1e21, -10, -9.5, -1e-7, 0, 0.1, 2, 10, 2 ** 53);
const row = fc.record({ team, score: fc.option(score), mail: fc.option(text) });
const page = { limit: fc.integer({ min: 1, max: 4 }), reverse: fc.boolean() };
const lower = fc.constantFrom("gt", "gte");
const upper = fc.constantFrom("lt", "lte");
const kind = <Name extends string>(...names: Name[]) => fc.constantFrom(...names);

const write = fc.record({ kind: kind("put", "create", "update", "delete"), id, row });
const operation = fc.oneof(
  { arbitrary: write, weight: 4 },
  fc.record({ kind: kind("scores"), team, lower, upper, from: score, to: score, ...page }),
  fc.record({ kind: kind("teams"), lower, from: team, ...page }),
  fc.record({ kind: kind("mails"), start: text, ...page }),
  fc.record({ kind: kind("all"), ...page }),
);
type Operation = typeof operation extends fc.Arbitrary<infer Each> ? Each : never;
type Read = Extract<Operation, { limit: number }>;

const SIGNS = { gt: ">", gte: ">=", lt: "<", lte: "<=" };

function inSqlite(db: DatabaseSync, op: Operation): unknown {
  if ("limit" in op) return selected(db, op);
  const { team, score, mail } = op.row;
  const insert = "INSERT INTO t VALUES (:id, :team, :score, :mail)";
  const set = "SET team = :team, score = :score, mail = :mail";
  if (op.kind === "delete") return db.prepare("DELETE FROM t WHERE id = ?").run(op.id).changes > 0;
  const sql = {
    put: `${insert} ON CONFLICT (id) DO UPDATE ${set}`,
    create: insert,
    update:
      "UPDATE t SET team = :team, score = coalesce(:score, score), mail = :mail WHERE id = :id",
  }[op.kind];
  try {
    db.prepare(sql).run({ id: op.id, team, score, mail });
    return "done";
  } catch (error) {
    expect(String(error)).toContain("UNIQUE constraint failed");
    return "alreadyExists";
  }
}

function selected(db: DatabaseSync, op: Read): unknown {
  const select = (where: string, order: string[], ...values: SQLInputValue[]) => {
    const by = [...order, "id"].map((column) => `${column} ${op.reverse ? "DESC" : "ASC"}`);
    const found = db.prepare(`SELECT * FROM t WHERE ${where} ORDER BY ${by.join()}`).all(...values);
    return { rows: found.map((each) => ({ ...each })), count: found.length };
  };
  if (op.kind === "all") return select("true", []);
  if (op.kind === "mails") return select("instr(mail, ?) = 1", ["mail"], op.start);
  if (op.kind === "teams") return select(`team ${SIGNS[op.lower]} ?`, ["team", "score"], op.from);
  const where = `team = ? AND score ${SIGNS[op.lower]} ? AND score ${SIGNS[op.upper]} ?`;
  return select(where, ["score"], op.team, op.from, op.to);
}

type Table = Records<Row, Index> | TxRecords<Row, Index>;

async function inCollection(table: Table, op: Operation): Promise<unknown> {
  if ("limit" in op) return queried(table, op);
  if (op.kind === "delete") return table.delete(op.id);
  const change = (old?: Row) => old && { ...op.row, score: op.row.score ?? old.score };
  try {
    await (op.kind === "update" ? table.update(op.id, change) : table[op.kind](op.id, op.row));
    return "done";
  } catch (error) {
    return (error as { status?: string }).status;
  }
}

function queryOf(table: Table, op: Read) {
  const shape = { limit: op.limit, reverse: op.reverse };
  if (op.kind === "all") return table.all(shape);
  if (op.kind === "mails") return table.query("byMail", { startsWith: op.start, ...shape });
  if (op.kind === "teams") return table.query("byScore", { [op.lower]: op.from, ...shape });
  const bounds = { [op.lower]: op.from, [op.upper]: op.to };
  return table.query("byScore", { equals: op.team, ...bounds, ...shape });
}

async function queried(table: Table, op: Read): Promise<unknown> {
  const query = queryOf(table, op);
  const found = [];
  let cursor: string | undefined;
  do {
    const next = await query.list({ cursor });
    ({ cursor } = next);
    expect(next.entries.length).toBeLessThanOrEqual(op.limit);
    if (cursor !== undefined) expect(next.entries).toHaveLength(op.limit);
    found.push(...next.entries.map(({ key, value }) => ({ id: key, ...value })));
  } while (cursor !== undefined);
  return { rows: found, count: await query.count() };
}

const cases = caseStores();

test("single operations and transactions agree with SQLite", async () => {
  const connected = cases.connect();
  let runs = 0;
  const step = fc.oneof(operation, fc.array(operation, { maxLength: 6 }));
  const agrees = fc.property(fc.array(step, { maxLength: 40, size: "max" }), async (steps) => {
    const store = connected.namespace(`${(runs += 1)}/`);
    using db = new DatabaseSync(":memory:");
    db.exec("CREATE TABLE t (id TEXT PRIMARY KEY, team TEXT, score REAL, mail TEXT UNIQUE)");
    const compare = async (table: Table, operations: readonly Operation[]): Promise<void> => {
      for (const op of operations) expect(await inCollection(table, op)).toEqual(inSqlite(db, op));
    };
    for (const each of steps) {
      if (Array.isArray(each)) await atomically(store, (tx) => compare(rows.in(tx), each));
      else await compare(rows.in(store), [each]);
    }
    await compare(rows.in(store), [{ kind: "all", limit: 4, reverse: false }]);
    expect((await rows.in(store).check()).problems).toEqual([]);
  });
  await fc.assert(agrees, { numRuns: 60 });
}, 60_000);
