/**
 * A removal is stopped after each of its steps, and a copy of its rows is handed to a new store, as after
 * a crash or in a snapshot. That store, of this release or the last, must read, export and finish it.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { type Backend, type BatchWriter, TABLES } from "../../../shared/backend/backend.ts";
import { RowBlocks } from "../../../shared/backend/row-blocks.ts";
import { eightBytes, hexOf } from "../../../shared/base/bytes.ts";
import { Prng } from "../../../shared/base/prng.ts";
import * as current from "../../../shared/mvcc/backend-compaction.ts";
import { COMPACT_REVISION_ROW } from "../../../shared/mvcc/key-layout.ts";
import { openScrub } from "../../../shared/mvcc/scrub.ts";
import { inOneStep } from "../../../shared/mvcc/step-meter.ts";
import { COMPACTION_WINDOWS } from "../../../worker/host/isolate-budget.ts";
import { SqlBackend } from "../../../worker/sql/sql-backend.ts";
import { numberOfColumn, oneRow } from "../../../worker/sql/sql.ts";
import { LendingBackend } from "../../support/disks/lent-rows.ts";
import { NodeSql } from "../../support/disks/node-sql.ts";
import { makeTempDir } from "../../support/processes/temp-dir.ts";
import { hasLastRelease } from "../../workerd-cluster/scripts.ts";
import { allRows, CURRENT_CODE, type EngineCode, NEEDS_HISTORY } from "../worker/sql/support.ts";
import { releasedCode, SMALL_PAGES } from "../worker/sql/support.ts";
import { asResult, CountedBackend, kvText, query, TestStore, utf8 } from "./support.ts";

vi.setConfig({ testTimeout: 60_000 });

const SEEDS = 12;
const STEPS_MAX = 2000;
const ONE_ROW = { rows: 0.1, bytes: Infinity };
const UNBOUNDED = { rows: Infinity, bytes: Infinity };
const KEYS = ["a", "a\0", "aa", "b", "c", "d", "e", "f"];

function copyRows(source: Backend, writer: BatchWriter): void {
  for (const table of TABLES) {
    source.scan(table, {}, (key, value) => {
      writer.put(table, key, value);
      return true;
    });
  }
}

function copyOf(source: Backend): Backend {
  const copy = new LendingBackend();
  copy.apply(1, (writer) => copyRows(source, writer));
  return copy;
}

/** Returns what clients and backups see of a state, and the rows that its removal leaves. */
function outcomeOf(source: Backend, code: EngineCode): unknown {
  const backend = copyOf(source);
  const store = code.createStore(backend);
  const reads = [store.compactRevision, store.revision].map((revision) => {
    const hash = store.openHash(revision);
    if ("code" in hash) throw new Error(hash.code);
    while (!hash.advance(UNBOUNDED));
    return [hash.result(), asResult(store.range(query("\0", "\0", { revision }))).kvs.map(kvText)];
  });
  expect(openScrub(backend).advance(UNBOUNDED)).toBe(true);
  const exported = [...code.storedChanges(backend, UNBOUNDED)].flat(2).map((each) => hexOf(each));
  const sizes = inOneStep(code.storedSizes(backend, UNBOUNDED));
  backend.apply(1, (writer) => store.compaction()?.step(writer, UNBOUNDED));
  return { reads, exported, sizes, rows: allRows(backend) };
}

/** Returns 30 revisions of puts and deletes, compacted at the tenth. */
function randomHistory(prng: Prng): TestStore {
  const history = new TestStore();
  while (history.store.revision < 30) {
    history.write((txn) => {
      for (const key of KEYS.filter(() => prng.below(4) === 0)) {
        if (prng.below(3) === 0) txn.delete(utf8(key));
        else txn.put(utf8(key), utf8(String(prng.below(100))), 0n);
      }
    });
  }
  history.compactFully(10);
  return history;
}

/** Compacts three times, the first two of them only in part, and checks every state on the way. */
function checkEveryStep(subject: typeof current, successor: EngineCode): void {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const prng = new Prng(seed);
    const untouched = randomHistory(prng);
    const backend = copyOf(untouched.backend);
    const memory = { windowBytes: 1 + prng.below(900), obsoleteBytes: 1 + prng.below(900) };
    const removal = new subject.BackendCompaction(backend, memory);
    for (const target of [18, 20, 28]) {
      backend.apply(1, (writer) => {
        writer.put("meta", COMPACT_REVISION_ROW, eightBytes(target));
        removal.owe({ previous: untouched.store.compactRevision, target }, writer);
      });
      untouched.compact(target);
      const expected = outcomeOf(untouched.backend, successor);
      const steps = target === 28 ? STEPS_MAX : prng.below(70);
      for (let step = 0; step < steps && removal.isPending; step += 1) {
        const budget = { ...ONE_ROW, isUrgent: seed % 3 === 0 && prng.chance(0.2) };
        backend.apply(1, (writer) => removal.step(writer, budget));
        expect(outcomeOf(backend, successor), `seed ${seed}`).toEqual(expected);
      }
    }
    expect(removal.isPending).toBe(false);
  }
}

test("a new store takes over after any step", () => checkEveryStep(current, CURRENT_CODE));

test("the last release takes over after any step", async ({ skip }) => {
  skip(!hasLastRelease(), NEEDS_HISTORY);
  checkEveryStep(current, await releasedCode());
});

test("this release takes over after any step of the last", async ({ skip }) => {
  skip(!hasLastRelease(), NEEDS_HISTORY);
  const released = await releasedCode();
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const history = randomHistory(new Prng(seed));
    history.compact(28);
    const expected = outcomeOf(history.backend, released);
    const store = released.createStore(history.backend);
    while (store.compaction() !== undefined) {
      history.apply((writer) => store.compaction()?.step(writer, ONE_ROW));
      expect(outcomeOf(history.backend, CURRENT_CODE), `seed ${seed}`).toEqual(expected);
    }
  }
});

// The simulator's stores fit into one window, so the mutants of these rules are caught here.
test.for([
  ["a tombstone goes before the rows that it hides", '"key", end, newest', '"key", newest, newest'],
  ["a tombstone at the target goes", "(newest, target - 1)", "(newest, target)"],
  ["a tombstone stays in `revision`", "if (isLastOfKey) this", "if (false) this"],
  [
    "a tombstone leaves `revision` in an earlier step",
    'obsolete.add("key", end, newest)',
    'obsolete.add("key", end, newest), obsolete.add("revision", revisionRowOf(newest))',
  ],
  [
    "the position is stored before its window is clean",
    "yield* this.#cleanKeys",
    "this.#store({ ...this.#owed, ...end }, this.#writer); yield* this.#cleanKeys",
  ],
  ["a window ignores a later target", "latest > target ?", "false ?"],
] as const)("the check fails if %s", async ([, find, replace]) => {
  const folder = join(import.meta.dirname, "../../../shared/mvcc");
  const parts = readFileSync(join(folder, "backend-compaction.ts"), "utf8").split(find);
  expect(parts).toHaveLength(2);
  const directory = makeTempDir("mutant");
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "mutant.ts");
  const { href } = pathToFileURL(folder);
  writeFileSync(file, parts.join(replace).replaceAll('from ".', `from "${href}/.`));
  const mutant = (await import(file)) as typeof current;
  expect(() => checkEveryStep(mutant, CURRENT_CODE)).toThrow(/^seed \d|lacks its row/);
});

test("a snapshot that arrives during a removal discards the window", async () => {
  const sender = randomHistory(new Prng(1));
  sender.compact(28);
  const receiver = randomHistory(new Prng(1));
  receiver.compact(28);
  receiver.stepCompaction({ rows: 20, bytes: Infinity });
  expect(receiver.store.compaction()).toBeDefined();
  const shadow = receiver.backend.shadow();
  shadow.apply((writer) => copyRows(sender.backend, writer));
  await shadow.install(receiver.backend.visibleIndex, () => receiver.store.reload());
  sender.finishCompaction();
  receiver.finishCompaction();
  expect(allRows(receiver.backend)).toEqual(allRows(sender.backend));
});

test("rows are removed although a further compaction precedes every step", () => {
  const history = new TestStore();
  for (let count = 0; count < 100; count += 1) history.put(`k${count % 50}`, "v");
  for (let step = 0; step < 100; step += 1) {
    history.put("k0", "v");
    history.compact(history.store.revision);
    history.stepCompaction({ rows: 10, bytes: Infinity });
  }
  expect(allRows(history.backend).filter((row) => row.startsWith("key")).length).toBeLessThan(55);
});

function putAll(history: TestStore, count: number, keyOf: (number: number) => string): void {
  history.apply((writer) => {
    for (let number = 0; number < count; number += 1) {
      const txn = history.store.begin(writer);
      txn.put(utf8(keyOf(number)), new Uint8Array(20), 0n);
      txn.end();
    }
  });
}

test("a compaction of 10 changes among 3000 keys reads 32 rows", () => {
  const backend = new CountedBackend();
  const history = new TestStore(backend);
  putAll(history, 3000, (number) => `k${number}`);
  history.compactFully(history.store.revision);
  putAll(history, 10, (number) => `k${number * 299}`);
  history.compact(history.store.revision);
  backend.rows = 0;
  history.finishCompaction(UNBOUNDED);
  expect(backend.rows).toBe(32);
});

test.for([1, 1500])(
  "the sorted rows stay within their memory (3000 changes of %i keys)",
  (keys) => {
    const history = new TestStore();
    putAll(history, 3000, (number) => `k${number % keys}`);
    history.compact(history.store.revision);
    const placed = vi.spyOn(RowBlocks.prototype, "placeFor");
    onTestFinished(() => placed.mockRestore());
    const memory = { windowBytes: 4000, obsoleteBytes: 4000 };
    const removal = new current.BackendCompaction(history.backend, memory);
    history.apply((writer) => removal.step(writer, UNBOUNDED));
    expect(removal.removedRows).toBe(3000 - keys);
    const sizes = [...new Set(placed.mock.contexts as RowBlocks[])].map(({ all }) =>
      all.reduce((sum, block) => sum + block.bytes.length, 0),
    );
    expect(sizes).not.toHaveLength(0);
    expect(Math.max(...sizes)).toBeLessThan(4000);
  },
);

/** Returns a store that owes the compaction of 3000 puts. */
function overwritten(keys: number, backend?: Backend): TestStore {
  const history = new TestStore(backend);
  putAll(history, 3000, (number) => `k${number % keys}`.padEnd(200, "."));
  history.compact(history.store.revision);
  return history;
}

test.for([10, 1500])("a step handles as many changes as its budget has rows (%i keys)", (keys) => {
  const history = overwritten(keys);
  for (let step = 0; step < 33; step += 1) history.stepCompaction({ rows: 100, bytes: Infinity });
  expect(history.store.compaction()).toBeUndefined();
});

test("a removal ends although its store restarts after every ten steps", () => {
  const history = overwritten(1500);
  for (let step = 0; step < 200; step += 1) {
    if (step % 10 === 0) history.store.reload();
    history.stepCompaction({ rows: 100, bytes: Infinity });
  }
  expect(history.store.compaction()).toBeUndefined();
});

test("the stores of an isolate share the memory of two windows, and return it", () => {
  const stores = [1, 2, 3, 4].map(() =>
    overwritten(
      1500,
      new SqlBackend(new NodeSql(), { reserveForCompaction: COMPACTION_WINDOWS.join() }),
    ),
  );
  const hasWholeWindow = (history: TestStore): boolean => {
    const compaction = history.store.compaction();
    history.apply((writer) => compaction?.step(writer, { rows: 1500, bytes: Infinity }));
    return compaction?.removedRows === 0;
  };
  const together = stores.splice(0, 3);
  onTestFinished(() => stores.forEach((each) => each.finishCompaction(UNBOUNDED)));
  expect(together.map(hasWholeWindow)).toEqual([true, true, false]);
  for (const each of together) each.finishCompaction(UNBOUNDED);
  expect(stores.map(hasWholeWindow)).toEqual([true]);
});

test("scattered versions share the pages that their removal writes", () => {
  const sql = new NodeSql();
  // As at a million keys, the store has more pages than a writeback has rows.
  const limits = { ...SMALL_PAGES, pageBytes: 1000 };
  const history = new TestStore(new SqlBackend(sql, { limits }));
  const written = (): number =>
    numberOfColumn(oneRow(sql.exec("SELECT total_changes() AS n"))["n"]);
  const prng = new Prng(1);
  putAll(history, 6000, (number) => `k${(number * 1237) % 6000}`);
  history.compact(history.store.revision);
  history.finishCompaction(UNBOUNDED);
  putAll(history, 2000, () => `k${prng.below(6000)}`);
  const before = written();
  history.compact(history.store.revision);
  history.finishCompaction({ rows: 100, bytes: Infinity });
  expect((written() - before) / 2000).toBeLessThan(0.45);
});
