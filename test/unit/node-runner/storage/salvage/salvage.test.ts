/**
 * A salvage of either engine, exported and restored: every key equals that of an undamaged twin, or is reported.
 *
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { etcdFile } from "../../../../../node-runner/storage/backup/replayed-state.ts";
import { engineRemnants, openEngine } from "../../../../../node-runner/storage/data-dir/engine.ts";
import { KIND, PAGE_BYTES } from "../../../../../node-runner/storage/lmdb/page-layout.ts";
import type { Loss } from "../../../../../node-runner/storage/salvage/loss.ts";
import { salvage } from "../../../../../node-runner/storage/salvage/salvage.ts";
import { openSnapshot } from "../../../../../node-runner/storage/snapshot/open-snapshot.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import type { Backend } from "../../../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../../../shared/backend/memory-backend.ts";
import {
  type Bytes,
  compareBytes,
  EMPTY,
  equalBytes,
  keyAfter,
  textOf,
  utf8,
} from "../../../../../shared/base/bytes.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { findLease } from "../../../../../shared/lease/lease-layout.ts";
import { Lessor } from "../../../../../shared/lease/lessor.ts";
import {
  changeOfRevisionRow,
  findKeyValue,
  mainOfKeyRow,
} from "../../../../../shared/mvcc/key-layout.ts";
import { createStore } from "../../../../../shared/mvcc/mvcc-store.ts";
import {
  decodeSalvage,
  encodeSalvage,
  type SalvageItem,
  salvageOf,
} from "../../../../../shared/peer/backup/salvage-stream.ts";
import { StateMachine } from "../../../../../shared/peer/state/state-machine.ts";
import { MemoryLogStore } from "../../../../../shared/raft/memory-log-store.ts";
import type { Entry } from "../../../../../shared/raft/types.ts";
import { commandOf, encodeCommand } from "../../../../../shared/wire/command-codec.ts";
import type { Command } from "../../../../../shared/wire/command.ts";
import { SqlBackend } from "../../../../../worker/sql/sql-backend.ts";
import { consume } from "../../../../../worker/sql/sql.ts";
import { fileOfBytes } from "../../../../support/disks/file-of-bytes.ts";
import { NodeSql } from "../../../../support/disks/node-sql.ts";
import { freshSeed } from "../../../../support/fresh-seed.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { putOp } from "../../../peer/driven-cluster.ts";
import { SMALL_PAGES } from "../../../worker/sql/support.ts";

const ROUNDS = Number(process.env["QUORATE_SALVAGE_ROUNDS"] ?? 15);
const NAMES = Array.from({ length: 60 }, (_, each) =>
  `k${each}`.padEnd(each % 30 === 7 ? 2500 : 0, "\0"),
);
const files = new NodeFiles();
const seed = freshSeed();

const deleteOp = (name: string): Command => ({
  kind: "deleteRange",
  key: utf8(name),
  rangeEnd: EMPTY,
  previousKv: false,
});

function entriesOf(commands: readonly Command[]): Entry[] {
  return commands.map((command, position) => {
    const data = encodeCommand({ request: undefined, identity: undefined, command });
    return { kind: "normal", term: 1, index: position + 1, data };
  });
}

function randomEntries(prng: Prng): Entry[] {
  const commands = Array.from({ length: 300 }, (_, count): Command => {
    const name = prng.pick(NAMES);
    if (count === 150) return { kind: "compact", revision: 50 };
    return prng.chance(0.25)
      ? deleteOp(name)
      : putOp(name, `${count}`.padEnd(prng.chance(0.05) ? 5000 : 200));
  });
  return entriesOf(commands);
}

function filled<Store extends Backend>(backend: Store, entries: readonly Entry[]): Store {
  const state = new StateMachine({
    backend,
    store: createStore(backend),
    lessor: new Lessor(backend, 0),
  });
  const turn = { isLate: () => false, isAwaited: () => false };
  for (const entry of entries) state.apply([entry], [commandOf(entry.data)], 0, turn);
  return backend;
}

function itemsOf(backend: Backend, entries: readonly Entry[] = []): SalvageItem[] {
  const log = new MemoryLogStore();
  log.append({ sequence: 1, entries, snapshot: undefined, hardState: undefined, mustSync: true });
  return [...salvageOf(backend, log)].flat();
}

async function restoredFrom(items: readonly SalvageItem[]) {
  const losses: Loss[] = [];
  const view = await salvage([decodeSalvage(encodeSalvage(items))], new MemoryBackend(), (loss) =>
    losses.push(loss),
  );
  const blobs: Bytes[] = [];
  for await (const { blob } of etcdFile({ pin: () => view })) blobs.push(blob.slice());
  const restored = new MemoryBackend();
  const source = openSnapshot(fileOfBytes(Buffer.concat(blobs)), { checkHash: "always" });
  for (const fill of source.copy()) restored.apply(1, fill);
  return {
    restored,
    losses,
    kinds: losses.map(({ kind }) => kind).filter((kind) => kind !== "warning"),
  };
}

function versionAt(backend: Backend, name: string, revision?: number): string | undefined {
  const kv = findKeyValue(backend, utf8(name), revision);
  return kv && `${textOf(kv.value)}@${kv.modRevision}`;
}

function explains(loss: Loss, key: Bytes, isAbsent: boolean): boolean {
  if (loss.kind === "unconfirmed" || loss.kind === "write") return equalBytes(loss.key, key);
  if (loss.kind === "key") return isAbsent && equalBytes(loss.key, key);
  if (loss.kind !== "range" || !isAbsent) return false;
  return compareBytes(loss.first ?? key, key) <= 0 && compareBytes(key, loss.last ?? key) <= 0;
}

/** Compares the current state and the oldest readable one. Returns the number of keys that differ. */
async function expectHonest(items: readonly SalvageItem[], twin: Backend): Promise<number> {
  const { restored, losses } = await restoredFrom(items);
  const { compactRevision, revision } = createStore(restored);
  const differing = (at?: number): string[] =>
    NAMES.filter((name) => versionAt(restored, name, at) !== versionAt(twin, name, at));
  const silent = differing().filter(
    (name) =>
      !losses.some((loss) => explains(loss, utf8(name), versionAt(restored, name) === undefined)),
  );
  expect(silent, `SEED=${seed}`).toEqual([]);
  if (compactRevision < revision)
    expect(differing(Math.max(compactRevision, 1)), `SEED=${seed}`).toEqual([]);
  return differing().length;
}

/** Replaces the chosen rows with gaps. A row is named by its table, and its revision or key. */
function withoutRows(items: readonly SalvageItem[], chosen: RegExp): SalvageItem[] {
  return items.map((item) => {
    if (item.kind !== "row") return item;
    const { table, key } = item;
    let name: string | number = textOf(key);
    if (table === "key") name = mainOfKeyRow(key);
    if (table === "revision") name = changeOfRevisionRow(key).main;
    return chosen.test(`${table} ${name}`)
      ? { kind: "gap", table, start: key, end: keyAfter(key) }
      : item;
  });
}

test.for([
  ["an old version", /^key 2$/, ["version"], "new@3"],
  ["a newest version", /^key 3$/, ["key"], undefined],
  ["a tombstone", /^key 5$/, [], "new@3"],
  ["all revisions", /^revision/, [], "new@3"],
  ["both rows of a put", /^(key|revision) 3$/, ["range", "key"], undefined],
  ["both rows of a delete", /^(key|revision) 5$/, ["range", "key"], "new@3"],
  ["a lease", /^lease/, ["lease"], "new@3"],
] as const)("without %s, nothing older returns", async ([, chosen, expected, value]) => {
  const entries = entriesOf([
    putOp("a", "old"),
    putOp("a", "new"),
    putOp("b", "deleted"),
    deleteOp("b"),
    { kind: "leaseGrant", id: 7n, ttlSeconds: 60 },
    { ...putOp("c", "lock"), lease: 7n },
  ]);
  const { restored, kinds } = await restoredFrom(
    withoutRows(itemsOf(filled(new MemoryBackend(), entries)), chosen),
  );
  expect(kinds).toEqual(expected);
  expect(["a", "b", "c"].map((name) => versionAt(restored, name))).toEqual([
    value,
    undefined,
    "lock@6",
  ]);
  expect(findLease(restored, 7n)).toBeDefined();
});

test("the log's last writes are applied, and named if a key is lost", async () => {
  const entries = entriesOf([
    putOp("a", "old"),
    putOp("b", "deleted"),
    putOp("a", "new"),
    deleteOp("b"),
  ]);
  const items = itemsOf(filled(new MemoryBackend(), entries.slice(0, 2)), entries);
  expect((await restoredFrom(items)).losses).toEqual([]);
  const { restored, kinds } = await restoredFrom(withoutRows(items, /^key 2$/));
  expect([versionAt(restored, "a"), versionAt(restored, "b")]).toEqual(["new@4", undefined]);
  expect(kinds).toEqual(["key", "write", "write"]);
  await expect(restoredFrom(items.slice(0, -1))).rejects.toThrow("cut short");
});

test.for([
  [/^auth (enabled|revision)/, "on"],
  [/^auth user.root/, "OFF"],
] as const)("without the rows %s, authentication is %s", async ([chosen, state]) => {
  const changes = [
    { kind: "userAdd", user: "root", passwordHash: undefined },
    { kind: "roleAdd", role: "root" },
    { kind: "userGrant", user: "root", role: "root" },
    { kind: "enable" },
  ] as const;
  const backend = filled(
    new MemoryBackend(),
    entriesOf(changes.map((change) => ({ kind: "auth", change }))),
  );
  const { restored, losses } = await restoredFrom(withoutRows(itemsOf(backend), chosen));
  expect(JSON.stringify(losses)).toContain(`authentication is ${state}`);
  expect(restored.get("auth", utf8("enabled")) !== undefined).toBe(state === "on");
});

test("LMDB: uncommitted rows, lost branches, flipped bits and zeroed pages", async () => {
  const prng = new Prng(seed);
  const entries = randomEntries(prng);
  const twin = filled(new MemoryBackend(), entries);
  const directory = makeTempDir("salvage");
  onTestFinished(() => removeTempDir(directory));
  await filled(openEngine({ files, directory }), entries.slice(0, 290)).close();
  const running = filled(openEngine({ files, directory }), entries.slice(290));
  expect(await expectHonest(itemsOf(running), twin)).toBe(0);
  await running.close();
  const path = `${directory}/1/data.mdb`;
  const whole = readFileSync(path);
  const lostAfter = (bytes: Buffer): Promise<number> => {
    writeFileSync(path, bytes);
    const { index, steps } = engineRemnants(files, directory);
    const log = entries.slice(index).map((entry) => ({ kind: "entry", entry }) as const);
    return expectHonest([...log, ...[...steps].flat(), { kind: "end", index }], twin);
  };
  const pages = Array.from({ length: whole.length / PAGE_BYTES }, (_, page) => page * PAGE_BYTES);
  const holds = (page: number, text: string): boolean =>
    whole.subarray(page, page + PAGE_BYTES).includes(text);
  const heads = pages.filter(
    (page) => page < 2 * PAGE_BYTES || holds(page, "dedup") || holds(page, "format"),
  );
  const branches = pages.filter((page) => whole[page + 18] === KIND.branch && holds(page, "k3"));
  for (const page of [...heads, ...branches]) {
    // Only the two long keys depend on another tree's branches.
    expect(
      await lostAfter(Buffer.from(whole).fill(0, page, page + PAGE_BYTES)),
    ).toBeLessThanOrEqual(2);
  }
  let lost = 0;
  for (let round = 0; round < ROUNDS; round += 1) {
    const bytes = Buffer.from(whole);
    for (let count = prng.between(1, 8); count > 0; count -= 1) {
      const page = prng.pick(pages.filter((each) => !heads.includes(each)));
      const place = page + prng.below(prng.pick([48, PAGE_BYTES]));
      if (prng.chance(0.3)) bytes.fill(0, page, page + PAGE_BYTES);
      else bytes.writeUInt8(bytes.readUInt8(place) ^ (1 << prng.below(8)), place);
    }
    lost += await lostAfter(bytes);
  }
  expect(lost / ROUNDS).toBeLessThan(NAMES.length / 4);
});

test("SQLite: damaged pages and large values", async () => {
  const prng = new Prng(seed);
  const entries = randomEntries(prng);
  const twin = filled(new MemoryBackend(), entries);
  const sql = new NodeSql();
  const options = { limits: { ...SMALL_PAGES, pageBytes: 1024, pieceBytes: 8192 } };
  await filled(new SqlBackend(sql, options), entries).addChecksums();
  const lostNow = (): Promise<number> => expectHonest(itemsOf(new SqlBackend(sql, options)), twin);
  expect(await lostNow()).toBe(0);
  let lost = 0;
  for (let round = 0; round < ROUNDS; round += 1) {
    consume(sql.exec("SAVEPOINT whole"));
    for (const table of ["g1_pages", "g1_pages", "g1_pages", "g1_values"]) {
      const query = `UPDATE ${table} SET v = zeroblob(length(v)) WHERE id = 1 + ? % (SELECT max(id) FROM ${table})`;
      consume(sql.exec(query, prng.below(10_000)));
    }
    lost += await lostNow();
    consume(sql.exec("ROLLBACK TO whole"));
  }
  expect(lost / ROUNDS).toBeLessThan(NAMES.length / 2);
});
