/**
 * Random histories on the paged layout, and on a store that migrates, beside the layout of rows.
 * Rows, hashes, ranges and counts must be equal, also after a crash at each statement of a turn, and
 * after a rollback in the middle of a writeback.
 * `COUNT=50` runs more seeds.
 *
 * @module-tag slow
 */
import { expect, test, vi } from "vitest";
import { TABLES, type Backend, type BatchWriter } from "../../../../shared/backend/backend.ts";
import { type Bytes, EMPTY, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { Prng } from "../../../../shared/base/prng.ts";
import { rowsOfRange } from "../../../../shared/mvcc/key-layout.ts";
import { UNBOUNDED } from "../../../../shared/mvcc/key-walk.ts";
import { runRange } from "../../../../shared/mvcc/range-work.ts";
import type { MvccStore } from "../../../../shared/mvcc/store.ts";
import type { RangeQuery, RangeResult } from "../../../../shared/mvcc/types.ts";
import { ROW_LIMITS } from "../../../../worker/sql/compat/row-tables.ts";
import type { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { oneRow } from "../../../../worker/sql/sql.ts";
import { hasLastRelease } from "../../../workerd-cluster/scripts.ts";
import { asResult, query } from "../../mvcc/support.ts";
import { allRows, layoutOf, NO_ROOM, SMALL_PAGES, TurnSql, withRowLayout } from "./support.ts";
import { CURRENT_CODE, ManualTimers, NEEDS_HISTORY, releasedCode } from "./support.ts";

const firstSeed = Number(process.env["SEED"] ?? 1);
const seeds = Array.from({ length: Number(process.env["COUNT"] ?? 2) }, (_, n) => firstSeed + n);
const fewSeeds = seeds.slice(0, Math.ceil(seeds.length / 2));

// A seed takes several seconds of CPU, and the machine may be busy.
vi.setConfig({ testTimeout: 180_000 });

type Change = (store: MvccStore, writer: BatchWriter) => void;

/**
 * Runs a change once, on the oracle, and afterwards repeats its writes. A restarted store begins its
 * compaction's window again, so its own steps would remove other rows than the oracle's.
 */
function replayed(change: Change): Change {
  let recorded: ((writer: BatchWriter) => void)[] | undefined;
  return (store, writer) => {
    if (recorded !== undefined) return recorded.forEach((write) => write(writer));
    recorded = [];
    const record = (write: (to: BatchWriter) => void): void => {
      recorded?.push(write);
      write(writer);
    };
    change(store, {
      put: (...row) => record((to) => to.put(...row)),
      delete: (...row) => record((to) => to.delete(...row)),
    });
  };
}

/** A backend with its store, which a test can restart. */
class Engine {
  readonly sql: TurnSql;
  backend: Backend;
  store: MvccStore;
  options: ConstructorParameters<typeof SqlBackend>[1];

  code = CURRENT_CODE;
  /** Without them a writeback is made within its apply. */
  timers: ManualTimers | undefined;

  constructor(sql: TurnSql, options: Engine["options"]) {
    this.sql = sql;
    this.options = options;
    this.backend = new this.code.SqlBackend(sql, options);
    this.store = this.code.createStore(this.backend);
  }

  restart(): void {
    this.timers?.pending.clear();
    this.backend = new this.code.SqlBackend(this.sql, this.options);
    this.store = this.code.createStore(this.backend);
    if (this.timers !== undefined) this.backend.startBackground?.(this.timers);
  }

  apply(index: number, change: Change): void {
    this.backend.apply(index, (writer) => {
      change(this.store, writer);
      this.store.finishBatch(writer);
    });
  }

  get hash(): unknown {
    const cursor = this.store.openHash(0);
    if ("code" in cursor) throw new Error(cursor.code);
    cursor.advance(UNBOUNDED);
    return cursor.result();
  }
}

class History {
  readonly prng: Prng;
  readonly oracle = new Engine(withRowLayout(new TurnSql()), NO_ROOM);
  readonly replay: string;
  index = 0;

  constructor(seed: number) {
    this.prng = new Prng(seed);
    this.replay = `replay: SEED=${seed} COUNT=1 npx vitest run engine-model`;
  }

  /** A few keys are hot, some are prefixes of others or have zero bytes, and a few are long. */
  key(): string {
    const { prng } = this;
    if (prng.chance(0.25)) return prng.pick(["k1", "k1\0", "k5"]);
    return `k${prng.below(150)}${prng.chance(0.02) ? "-".repeat(1200) : ""}`;
  }

  /** Draws the next apply, and makes it on the oracle. */
  next(): Change {
    const change = this.#draw();
    if (this.prng.chance(0.9)) this.index += 1;
    this.oracle.apply(this.index, change);
    return change;
  }

  #draw(): Change {
    const { prng } = this;
    const { revision, compactRevision } = this.oracle.store;
    const value = (): Bytes => new Uint8Array(prng.pick([0, 3, 3, 20, 60, 2500])).fill(this.index);
    if (prng.chance(0.02) && revision > compactRevision) {
      const target = Math.max(revision - prng.below(20), compactRevision + 1, 1);
      const owe = replayed((store, writer) => void store.compact(target, writer));
      return (store, writer) => {
        if (store !== this.oracle.store) store.compact(target, writer);
        owe(store, writer);
      };
    }
    if (prng.chance(0.2)) {
      const budget = { rows: prng.pick([10, 100, 1000]), bytes: Infinity };
      return replayed((store, writer) => void store.compaction()?.step(writer, budget));
    }
    if (prng.chance(0.15)) {
      const [table, key] = [prng.pick(["lease", "dedup", "auth"] as const), utf8(this.key())];
      const content = prng.chance(0.3) ? undefined : value();
      return (_, writer) => (content ? writer.put(table, key, content) : writer.delete(table, key));
    }
    // Phases that delete most keys leave long runs of tombstones.
    const deleteChance = Math.floor(this.index / 40) % 2 === 0 ? 0.2 : 0.97;
    const keys = new Set(Array.from({ length: prng.pick([1, 1, 3, 40]) }, () => this.key()));
    const writes = [...keys].map((key) => ({
      key: utf8(key),
      content: prng.chance(deleteChance) ? undefined : value(),
    }));
    return (store, writer) => {
      const txn = store.begin(writer);
      for (const { key, content } of writes) {
        if (content === undefined) txn.delete(key);
        else txn.put(key, content, 0n);
      }
      txn.end();
    };
  }

  query(): RangeQuery {
    const { prng } = this;
    const { revision, compactRevision } = this.oracle.store;
    const back = prng.pick([0, 0, 0, 1, 5, 50]);
    return query(prng.pick(["\0", this.key()]), prng.pick(["\0", "l", this.key()]), {
      revision: Math.max(revision - back, compactRevision, 1),
      limit: prng.pick([0, 1, 1, 4]),
      sortOrder: prng.pick(["none", "descend"] as const),
    });
  }

  /** Compares with a scan that has no aids. */
  expectEqualRanges(engine: Engine): void {
    for (let count = 0; count < 3; count += 1) {
      const range = this.query();
      const expected = runRange(this.oracle.backend, range, range.revision);
      for (const { store } of [engine, this.oracle]) {
        expect(shown(asResult(store.range(range))), this.replay).toBe(shown(expected));
      }
    }
  }

  /** Asks the key index itself, because a range counts only a few keys by a scan. */
  expectEqualCounts({ backend }: Engine): void {
    const { revision } = this.oracle.store;
    for (const range of [query("\0", "\0", { revision }), this.query()]) {
      const { count } = runRange(this.oracle.backend, range, range.revision);
      expect(backend.keyIndex?.count(rowsOfRange(range), range.revision), this.replay).toBe(count);
    }
  }

  expectEqualContent({ backend, hash }: Engine): void {
    expect(backend.visibleIndex, this.replay).toBe(this.index);
    expect(allRows(backend), this.replay).toEqual(allRows(this.oracle.backend));
    expect(hash, this.replay).toEqual(this.oracle.hash);
    for (const table of TABLES) {
      expect(backend.sizeOf?.(table), this.replay).toEqual(this.oracle.backend.sizeOf?.(table));
    }
  }
}

/** Comparing text is much faster than comparing byte arrays. */
function shown({ kvs, count, more }: RangeResult): string {
  const rows = kvs.map(
    (kv) => `${textOf(kv.key)} ${kv.modRevision} ${kv.value.length} ${kv.value[0]}`,
  );
  return [...rows, count, more].join("\n");
}

test.each(seeds)("pages hold what rows hold, across restarts (seed %i)", (seed) => {
  const history = new History(seed);
  const { prng } = history;
  // Odd seeds have a long journal, and even ones frequent writebacks.
  const journal = seed % 2 === 0 ? {} : { writebackRows: 400, writebackBytes: 100_000 };
  const engine = new Engine(new TurnSql(), { limits: { ...SMALL_PAGES, ...journal } });
  for (let step = 1; step <= 200; step += 1) {
    const change = history.next();
    engine.apply(history.index, change);
    if (prng.chance(0.1)) engine.restart();
    history.expectEqualRanges(engine);
    if (step % 50 === 0) history.expectEqualContent(engine);
  }

  // No page and no large value is left behind.
  const rows = TABLES.flatMap((table) => {
    const keys: Bytes[] = [];
    engine.backend.scan(table, {}, (key) => keys.push(key) > 0);
    return keys.map((key) => ({ table, key }));
  });
  engine.backend.apply(history.index, (writer) => {
    for (const { table, key } of rows) writer.delete(table, key);
    // These writes fill the journal, and leave one row.
    for (let count = 0; count < 25_000; count += 1) writer.put("meta", utf8("last"), EMPTY);
  });
  const counts =
    "SELECT (SELECT count(*) FROM g1_pages) AS pages, count(*) AS large FROM g1_values";
  expect(oneRow(engine.sql.exec(counts)), history.replay).toEqual({ pages: 1, large: 0 });
});

/** Returns an engine whose writebacks take many steps, and whose journal needs several records for one. */
function engineWithSteps(): Engine {
  const limits = { ...SMALL_PAGES, writebackRows: 300, writebackBytes: 100_000, recordBytes: 8000 };
  const engine = new Engine(new TurnSql(), { limits });
  engine.timers = new ManualTimers();
  engine.restart();
  return engine;
}

test.each(fewSeeds)("a writeback in steps survives crashes (seed %i)", (seed) => {
  const history = new History(seed);
  const { prng } = history;
  const engine = engineWithSteps();
  const timers = engine.timers as ManualTimers;
  let crashes = 0;
  for (let step = 1; step <= 200; step += 1) {
    const change = history.next();
    engine.apply(history.index, change);
    for (let turns = prng.below(5); turns > 0 && timers.pending.size > 0; turns -= 1) {
      const statements = prng.chance(0.03) ? prng.below(16) : Infinity;
      if (engine.sql.crashes(statements, () => timers.fire())) {
        crashes += 1;
        engine.restart();
      }
      history.expectEqualCounts(engine);
    }
    history.expectEqualRanges(engine);
    if (step % 50 === 0) history.expectEqualContent(engine);
  }
  expect(crashes, history.replay).toBeGreaterThan(0);
});

test.for(fewSeeds)(
  "the last release takes over in mid-writeback (seed %i)",
  async (seed, { skip }) => {
    skip(!hasLastRelease(), NEEDS_HISTORY);
    const released = await releasedCode();
    const history = new History(seed);
    const engine = engineWithSteps();
    const timers = engine.timers as ManualTimers;
    let rollbacks = 0;
    for (let step = 1; step <= 200; step += 1) {
      const change = history.next();
      engine.apply(history.index, change);
      history.expectEqualCounts(engine);
      for (let turns = history.prng.below(4); turns > 0; turns -= 1) timers.fire();
      const isMidWriteback = timers.pending.size > 0;
      if (engine.code === CURRENT_CODE && !isMidWriteback) continue;
      // A start writes nothing, so the last release may read every state.
      const { code, backend, store } = engine;
      engine.code = released;
      engine.timers = undefined;
      engine.restart();
      engine.timers = timers;
      history.expectEqualCounts(engine);
      history.expectEqualRanges(engine);
      const isFirstChance = rollbacks === 0 && step > 20;
      if (!history.prng.chance(code === released ? 0.4 : 0.1) && !isFirstChance) {
        Object.assign(engine, { code, backend, store });
        continue;
      }
      history.expectEqualContent(engine);
      if (code === released) engine.code = CURRENT_CODE;
      else rollbacks += 1;
      engine.restart();
    }
    expect(rollbacks, history.replay).toBeGreaterThan(0);
  },
);

test.each(seeds)("a migration survives a crash at each statement (seed %i)", (seed) => {
  const history = new History(seed);
  const engine = new Engine(withRowLayout(new TurnSql()), NO_ROOM);
  while (history.index < 12) {
    const change = history.next();
    engine.apply(history.index, change);
  }
  const rowCount = allRows(engine.backend).length;
  const rowLimits = { ...ROW_LIMITS, stepRows: Math.ceil(rowCount / 4) };
  engine.options = { limits: { ...SMALL_PAGES, pageBytes: 1000 }, rowLimits };
  engine.restart();
  const layouts: unknown[] = [];
  while (layouts.filter((layout) => layout === 3).length < 8 && layouts.length < 60) {
    const before = history.index;
    const change = history.next();
    const turn = (): void => engine.apply(history.index, change);
    for (let statements = 0; engine.sql.crashes(statements, turn); statements += 1) {
      expect(() => engine.backend.get("meta", utf8("any")), history.replay).toThrow("unusable");
      engine.restart();
      expect(engine.backend.visibleIndex, history.replay).toBe(before);
    }
    history.expectEqualContent(engine);
    history.expectEqualRanges(engine);
    layouts.push(layoutOf(engine.sql));
  }
  expect([layouts[1], layouts.at(-1)], history.replay).toEqual([2, 3]);
});

test.each(seeds)("a store serves the same while it migrates (seed %i)", (seed) => {
  const history = new History(seed);
  const engine = new Engine(withRowLayout(new TurnSql()), NO_ROOM);
  for (let step = 0; step < 100 || (layoutOf(engine.sql) === 2 && step < 1000); step += 1) {
    if (step === 60)
      engine.options = { limits: SMALL_PAGES, rowLimits: { ...ROW_LIMITS, stepRows: 25 } };
    if (step === 60 || history.prng.chance(0.2)) engine.restart();
    // A read that began before the apply keeps its view, also across the switch.
    const range = history.query();
    const expected = runRange(history.oracle.backend, range, range.revision);
    const cursor = engine.store.openRange(range);
    if ("code" in cursor) throw new Error(cursor.code);
    let isDone = cursor.advance({ rows: 1, bytes: 1 });
    const change = history.next();
    engine.apply(history.index, change);
    while (!isDone) isDone = cursor.advance({ rows: 50, bytes: Infinity });
    expect(shown(cursor.result()), history.replay).toBe(shown(expected));
    cursor.close();
  }
  expect(layoutOf(engine.sql), history.replay).toBe(3);
  history.expectEqualContent(engine);
  history.expectEqualRanges(engine);
  expect([...engine.sql.exec("SELECT name FROM sqlite_master WHERE name GLOB 'g1_*'")]).toEqual([]);
});
