/**
 * Writebacks in steps: their rows in a turn and in total, their timers, and key counts in between.
 *
 * @module-tag slow
 */
import { expect, test, vi } from "vitest";
import type { BatchWriter } from "../../../../shared/backend/backend.ts";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { Prng } from "../../../../shared/base/prng.ts";
import { rowsOfRange } from "../../../../shared/mvcc/key-layout.ts";
import type { MvccStore } from "../../../../shared/mvcc/store.ts";
import { PageStore } from "../../../../worker/sql/page-store.ts";
import { PAGE_LIMITS, type PageLimits } from "../../../../worker/sql/paged-tables.ts";
import type { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { consume, numberOfColumn, oneRow } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { hasLastRelease } from "../../../workerd-cluster/scripts.ts";
import { query } from "../../mvcc/support.ts";
import { CURRENT_CODE, type EngineCode, ManualTimers, SMALL_PAGES } from "./support.ts";
import { NEEDS_HISTORY, releasedCode } from "./support.ts";

vi.setConfig({ testTimeout: 180_000 });

const TURN_ROWS_MAX = 300;
const TURNS_MAX = 1000;

/** A store whose every apply and timer is a turn. */
class Driven {
  readonly sql: NodeSql;
  readonly timers = new ManualTimers();
  readonly backend: SqlBackend;
  readonly store: MvccStore;
  /** The rows that each turn wrote. */
  turns: number[] = [];

  constructor(code: EngineCode, limits = PAGE_LIMITS, sql = new NodeSql()) {
    this.sql = sql;
    this.backend = new code.SqlBackend(sql, { limits });
    this.store = code.createStore(this.backend);
    if (code === CURRENT_CODE) this.backend.startBackground(this.timers);
  }

  get totalRows(): number {
    return this.turns.reduce((sum, rows) => sum + rows, 0);
  }

  /** Waits while the backend is congested, as a member does. No other timer runs. */
  apply(change: (writer: BatchWriter) => void): void {
    for (let turn = 0; this.backend.congested; turn += 1) {
      expect(this.fire() && turn < TURNS_MAX).toBe(true);
    }
    this.#turn(() =>
      this.backend.apply(this.backend.visibleIndex + 1, (writer) => {
        change(writer);
        this.store.finishBatch(writer);
      }),
    );
  }

  /** Puts the keys with values of this size, or deletes them. */
  write(keys: readonly string[], valueBytes: number | "delete"): void {
    this.apply((writer) => {
      for (const key of keys) {
        const txn = this.store.begin(writer);
        if (valueBytes === "delete") txn.delete(utf8(key));
        else txn.put(utf8(key), new Uint8Array(valueBytes), 0n);
        txn.end();
      }
    });
  }

  compact(): void {
    this.apply((writer) => void this.store.compact(this.store.revision, writer));
    const budget = { rows: LIMITS.compactionRowsPerStep, bytes: LIMITS.stepBytesMax };
    for (let step = 0; this.store.compaction() !== undefined; step += 1) {
      expect(step).toBeLessThan(TURNS_MAX);
      this.apply((writer) => void this.store.compaction()?.step(writer, budget));
    }
  }

  fire(): boolean {
    return this.timers.pending.size > 0 && this.#turn(() => this.timers.fire());
  }

  /** Runs the timers until there is none, and calls `check` before each. */
  settle(check = (): void => {}): void {
    for (let turn = 0; this.timers.pending.size > 0; turn += 1) {
      expect(turn).toBeLessThan(TURNS_MAX);
      check();
      this.fire();
    }
  }

  /** Returns what the key index counts, without a scan. */
  count(): number | undefined {
    return this.backend.keyIndex?.count(rowsOfRange(query("\0", "\0")), this.store.revision);
  }

  #turn<Result>(run: () => Result): Result {
    const written = (): number =>
      numberOfColumn(oneRow(this.sql.exec("SELECT total_changes() AS rows"))["rows"]);
    const before = written();
    const result = run();
    this.turns.push(written() - before);
    return result;
  }
}

function keyAt(number: number): string {
  return `k${1_000_000 + number}`;
}

function keysOf(count: number, key: (number: number) => string = keyAt): string[] {
  return Array.from({ length: count }, (_, number) => key(number));
}

function inBatches(driven: Driven, keys: string[], size: number, value: number | "delete"): void {
  for (let from = 0; from < keys.length; from += size) {
    driven.write(keys.slice(from, from + size), value);
    driven.fire();
  }
}

/** Loads 8000 values of 1400 bytes, which fill 1600 pages. */
function load(driven: Driven): void {
  inBatches(driven, keysOf(8000), 500, 1400);
  driven.settle();
  driven.turns = [];
}

function scattered(count: number): string[] {
  const prng = new Prng(1);
  return keysOf(count, () => keyAt(prng.below(8000)));
}

const SHAPES: Record<string, (driven: Driven) => void> = {
  "scattered puts, ten at a time": (driven) => {
    load(driven);
    inBatches(driven, scattered(3000), 10, 1400);
  },
  "scattered deletes, and their compaction": (driven) => {
    load(driven);
    inBatches(driven, [...new Set(scattered(6000))], 1000, "delete");
    driven.compact();
  },
  "writes of 4 MB in key order": (driven) => inBatches(driven, keysOf(4600), 2300, 1700),
  "a compaction of one key's long history": (driven) => {
    inBatches(driven, Array<string>(2300).fill("hot"), 2300, 1700);
    driven.write(["hot"], "delete");
    driven.write(["other"], 1);
    driven.compact();
  },
  "a compaction of large values": (driven) => {
    inBatches(driven, [...keysOf(1500), ...keysOf(1500)], 40, 3000);
    driven.compact();
  },
  "long keys": (driven) => {
    const keys = keysOf(600, (number) => keyAt((number * 7) % 600).padStart(4000));
    inBatches(driven, keys, 150, 10);
  },
};

test.for(Object.keys(SHAPES))("no turn writes many rows: %s", async (name, { skip }) => {
  const play = SHAPES[name] as (driven: Driven) => void;
  const driven = new Driven(CURRENT_CODE);
  play(driven);
  driven.settle();
  expect(Math.max(...driven.turns)).toBeLessThanOrEqual(TURN_ROWS_MAX);

  skip(!hasLastRelease(), NEEDS_HISTORY);
  const released = new Driven(await releasedCode());
  released.backend.startBackground(released.timers);
  play(released);
  released.settle();
  expect(driven.totalRows).toBeLessThanOrEqual(released.totalRows);
});

test("the compaction of a large store writes a third of those rows in a turn", () => {
  const driven = new Driven(CURRENT_CODE);
  load(driven);
  inBatches(driven, scattered(2000), 1000, 1400);
  driven.settle();
  driven.turns = [];
  driven.compact();
  driven.settle();
  expect(driven.totalRows).toBeGreaterThan(TURN_ROWS_MAX);
  expect(Math.max(...driven.turns)).toBeLessThanOrEqual(TURN_ROWS_MAX / 3);
});

test("under writes that leave no pause, the journal and a turn's rows stay bounded", () => {
  const driven = new Driven(CURRENT_CODE);
  load(driven);
  const keys = scattered(6000);
  let mostBytes = 0;
  for (let from = 0; from < keys.length; from += 100) {
    driven.write(keys.slice(from, from + 100), 1400);
    const row = oneRow(driven.sql.exec("SELECT sum(length(record)) AS bytes FROM g1_journal"));
    mostBytes = Math.max(mostBytes, numberOfColumn(row["bytes"]));
  }
  expect(Math.max(...driven.turns)).toBeLessThanOrEqual(TURN_ROWS_MAX);
  expect(mostBytes).toBeLessThan(4.5 * 1024 * 1024);
});

test("a count in mid-writeback reads few pages, and the bytes in use stay steady", () => {
  const driven = new Driven(CURRENT_CODE);
  load(driven);
  driven.write(scattered(1500), 1400);
  const { inUseBytes } = driven.backend.sizes();
  const reads = vi.spyOn(PageStore.prototype, "read");
  driven.settle(() => {
    reads.mockClear();
    expect(driven.count()).toBe(8000);
    expect(reads.mock.calls.length).toBeLessThan(20);
    expect(driven.backend.sizes().inUseBytes / inUseBytes).toBeCloseTo(1, 1);
  });
  reads.mockRestore();
  expect(driven.turns.length).toBeGreaterThan(4);
});

const TINY_STEPS: PageLimits = { ...SMALL_PAGES, writebackBytes: 1e6, stepRows: 3 };

/** Returns a store of 100 keys that has begun to write back new values for all of them. */
function inMidWriteback(): Driven {
  const driven = new Driven(CURRENT_CODE, TINY_STEPS);
  driven.write(keysOf(100), 20);
  driven.settle();
  driven.write(keysOf(100), 20);
  return driven;
}

test("a restart finishes a writeback without a write, and then leaves no timer", () => {
  const restarted = new Driven(CURRENT_CODE, TINY_STEPS, inMidWriteback().sql);
  expect(restarted.timers.pending.size).toBe(1);
  restarted.settle(() => expect(restarted.count()).toBe(100));
  expect(new Driven(CURRENT_CODE, TINY_STEPS, restarted.sql).timers.pending.size).toBe(0);
});

test("a stopped backend leaves no timer, and a failed step stops the host", () => {
  const stopped = inMidWriteback();
  stopped.backend.stopBackground();
  expect(stopped.timers.pending.size).toBe(0);

  const failing = inMidWriteback();
  const fatal = vi.spyOn(failing.timers, "fatal").mockReturnValue();
  consume(failing.sql.exec("DROP TABLE g1_pages"));
  failing.settle();
  expect(fatal).toHaveBeenCalledOnce();
});

test("a writer that ignores congestion, or a key too long for the journal, is merged at once", () => {
  for (const keys of [keysOf(5000), ["k".repeat(TINY_STEPS.recordBytes)]]) {
    const driven = inMidWriteback();
    driven.write(keys, 20);
    const restarted = new Driven(CURRENT_CODE, TINY_STEPS, driven.sql);
    expect(restarted.timers.pending.size).toBe(0);
    expect(restarted.count()).toBe(new Set([...keys, ...keysOf(100)]).size);
  }
});

test.for([5, 100])("no step revives a deleted key with %i compacted rows", (rows) => {
  const driven = new Driven(CURRENT_CODE, { ...TINY_STEPS, stepRows: 1 });
  driven.write(Array<string>(rows).fill("hot"), 45);
  driven.write(["hot"], "delete");
  driven.write(keysOf(100), 20);
  driven.settle();
  driven.compact();
  driven.write(keysOf(100), 20);
  driven.settle(() => expect(driven.count()).toBe(100));
});

test.for(["before", "after"])(
  "the last release counts a key that is compacted %s a rollback in mid-writeback",
  async (when, { skip }) => {
    skip(!hasLastRelease(), NEEDS_HISTORY);
    const code = await releasedCode();
    const limits = { ...TINY_STEPS, writebackRows: 100 };
    const driven = new Driven(CURRENT_CODE, limits);
    driven.write([...keysOf(100), "last"], 20);
    driven.settle();
    // The first steps merge the newest revision, and don't reach the older tombstone.
    driven.write(["last"], "delete");
    driven.write(keysOf(50).toReversed(), 20);
    driven.fire();
    if (when === "before") driven.compact();
    // A store that has grown meanwhile has higher limits, so the overlay's size forces no writeback.
    const released = new Driven(code, { ...limits, writebackRows: 10_000 }, driven.sql);
    if (when === "after") released.compact();
    expect(released.count()).toBe(100);
  },
);
