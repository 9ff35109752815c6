/** The Raft log of a Durable Object, run on Node's SQLite: conformance, and what is not stored. */
import { describe, expect, test } from "vitest";
import type { LogStore, LogWrite } from "../../../../shared/raft/log-store.ts";
import type { Entry } from "../../../../shared/raft/types.ts";
import { DeferredLog } from "../../../../worker/sql/deferred-log.ts";
import { SqlLogStore } from "../../../../worker/sql/sql-log-store.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { logStoreConformance } from "../../raft/log-store-conformance.ts";

/** A low `pieceBytes` makes the suite's own entries span several rows. */
function conformanceWith(name: string, pieceBytes?: number): void {
  logStoreConformance(name, () => {
    const sql = new NodeSql();
    return {
      store: new SqlLogStore(sql, { pieceBytes }),
      // A write is durable with its turn.
      settle: () => {},
      reopen: () => new SqlLogStore(sql, { pieceBytes }),
    };
  });
}

conformanceWith("SQLite");
conformanceWith("SQLite, short rows", 16);

function openAlone(sql: NodeSql): DeferredLog {
  const log = new DeferredLog(new SqlLogStore(sql));
  log.setAlone(true);
  return log;
}

logStoreConformance("deferred, with a member added before each crash", () => {
  const sql = new NodeSql();
  return {
    store: openAlone(sql),
    settle: () => {},
    reopen: (store) => {
      store.setAlone?.(false);
      return openAlone(sql);
    },
  };
});

function entry(index: number, more: Partial<Entry> = {}): Entry {
  return { index, term: 1, kind: "normal", data: new Uint8Array(8), ...more };
}

function append(log: LogStore, entries: Entry[], hardState?: LogWrite["hardState"]): void {
  log.append({ sequence: 1, snapshot: undefined, hardState, entries, mustSync: true });
}

describe("the stored log", () => {
  test("tells the fence of a new term or vote, and not of a commit index", () => {
    let writes = 0;
    const log = new SqlLogStore(new NodeSql(), { onWrite: () => void (writes += 1) });
    const counts = [
      { term: 1, vote: undefined, commit: 0 },
      { term: 1, vote: "1", commit: 0 },
      { term: 1, vote: "1", commit: 1 },
    ].map((hardState) => {
      append(log, [], hardState);
      return writes;
    });
    expect(counts).toEqual([1, 2, 2]);
  });

  test("stores the commit index with a membership entry, not by itself", () => {
    const sql = new NodeSql();
    const log = new SqlLogStore(sql);
    append(log, [entry(1)], { term: 1, vote: "1", commit: 0 });
    append(log, [entry(2)], { term: 1, vote: "1", commit: 1 });
    expect(new SqlLogStore(sql).hardState?.commit).toBe(0);
    append(log, [entry(3, { kind: "membership" })]);
    expect(new SqlLogStore(sql).hardState?.commit).toBe(1);
  });

  test("small appends share rows, so that a compaction deletes few", () => {
    const sql = new NodeSql();
    const log = new SqlLogStore(sql);
    for (let index = 1; index <= 600; index += 1) {
      append(log, [entry(index, { data: new Uint8Array(200) })]);
      // This is counted as it goes, and below at once.
      expect(log.bytes).toBeGreaterThan(0);
    }
    expect([...sql.exec("SELECT first FROM log")]).toHaveLength(100);
    expect(log.bytes).toBe(new SqlLogStore(sql).bytes);
  });

  test("knows its size and its surplus after a restart", () => {
    const sql = new NodeSql();
    const before = new SqlLogStore(sql);
    const empty = sql.databaseSize;
    for (let index = 1; index <= 100; index += 1) {
      append(before, [entry(index, { data: new Uint8Array(2100) })]);
    }
    const log = new SqlLogStore(sql);
    expect(log.bytes / (sql.databaseSize - empty)).toBeCloseTo(1, 1);
    expect([log.surplusIndex(log.bytes), log.surplusIndex(log.bytes / 4)]).toEqual([0, 75]);
    log.compact(75);
    expect(log.bytes).toBe(25 * 4096);
  });
});

describe("the log of a lone member", () => {
  test("stores term and vote, but no entry and no commit index beyond the stored entries", () => {
    const sql = new NodeSql();
    append(openAlone(sql), [entry(1), entry(2)], { term: 1, vote: "1", commit: 2 });
    const log = openAlone(sql);
    expect([log.lastIndex, log.hardState]).toEqual([0, { term: 1, vote: "1", commit: 0 }]);
  });

  test("stores its restart at startup only once a member is added", () => {
    const sql = new NodeSql();
    const log = new DeferredLog(new SqlLogStore(sql));
    const hardState = { term: 1, vote: "1", commit: 7 };
    log.append({
      sequence: 1,
      snapshot: { index: 7, term: 1 },
      hardState,
      entries: [],
      mustSync: true,
    });
    log.setAlone(true);
    append(log, [entry(8)]);
    expect([log.firstIndex, log.lastIndex, log.termOf(6), log.termOf(7)]).toEqual([
      8,
      8,
      undefined,
      1,
    ]);
    expect(new SqlLogStore(sql).lastIndex).toBe(0);
    log.setAlone(false);
    const stored = new SqlLogStore(sql);
    expect([stored.firstIndex, stored.termOf(7), stored.slice(8, 9, Infinity)]).toEqual([
      8,
      1,
      [entry(8)],
    ]);
  });

  test("requests a log compaction once its entries take much memory", () => {
    const log = openAlone(new NodeSql());
    append(log, [entry(1, { data: new Uint8Array(400_000) })]);
    expect(log.surplusIndex(Infinity)).toBe(0);
    append(log, [entry(2, { data: new Uint8Array(400_000) })]);
    expect(log.surplusIndex(Infinity)).toBe(2);
  });
});

test("large entries leave the cache early, and are read from their rows again", () => {
  const log = new SqlLogStore(new NodeSql());
  const entries = [1, 2, 3, 4].map((index) => entry(index, { data: new Uint8Array(900_000) }));
  for (const each of entries) append(log, [each]);
  const isCached = (at: number) => log.slice(at + 1, at + 2, Infinity)[0] === entries[at];
  expect([3, 2, 0].map(isCached)).toEqual([true, true, false]);
  expect(log.slice(1, 5, Infinity).map(({ data }) => data.length)).toEqual(Array(4).fill(900_000));
});
