/**
 * What a serverless store reads at a cold start and writes for a request, and why that is safe.
 *
 * @module-tag slow
 */
import { expect, test, vi } from "vitest";
import type { Backend } from "../../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import { Prng } from "../../../../shared/base/prng.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { DedupTable } from "../../../../shared/peer/state/dedup-table.ts";
import { Fence } from "../../../../worker/sql/fence.ts";
import type { PeerNode } from "../../../../worker/host/peer-node.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { DEFAULT_STORAGE } from "../../../../worker/host/storage-config.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { putOp } from "../../peer/driven-cluster.ts";
import { settled, StoredVoters, useFakeTimers } from "../host/stored-voters.ts";

useFakeTimers();

function rowsWritten(sql: NodeSql): number {
  return Number([...sql.exec("SELECT total_changes() AS rows")][0]?.["rows"]);
}

/** Puts a new key with an idempotency key, as the edge does, and passes the fence. */
async function put({ peer, fence }: PeerNode, client: number): Promise<void> {
  const identity = { client: new Uint8Array(16).fill(client), sequence: 1, floor: 0 };
  const since = fence.writes;
  await settled(peer.services.kv.put(putOp(`key/${client}`, "v"), { ...OWN_CALL, identity }));
  fence.pass(since);
}

test("a put on a lone voter writes one row, and survives an eviction without a log", async () => {
  const sql = new NodeSql();
  const store = await new StoredVoters([sql]).start(DEFAULT_STORAGE);
  await put(store.nodes[0] as PeerNode, 1);
  const before = rowsWritten(sql);
  await put(store.nodes[0] as PeerNode, 2);
  expect(rowsWritten(sql) - before).toBe(1);
  await store.start(DEFAULT_STORAGE);
  await put(store.nodes[0] as PeerNode, 2);
  expect(store.nodes[0]?.peer.counts()).toMatchObject({ keys: 2, puts: 0 });
});

test.each([1, 3])("a cold start reads no more after more writes (%i voters)", async (voters) => {
  const store = await new StoredVoters(voters).start(DEFAULT_STORAGE);
  const sql = store.databases[0] as NodeSql;
  for (let client = 0; client < 100; client += 1) await put(store.nodes[0] as PeerNode, client);
  const exec = sql.exec.bind(sql);
  let rowsRead = 0;
  vi.spyOn(sql, "exec").mockImplementation((...call) => {
    const rows = [...exec(...call)];
    rowsRead += rows.length;
    return rows;
  });
  await store.start(DEFAULT_STORAGE);
  await put(store.nodes[0] as PeerNode, 100);
  expect(rowsRead).toBeLessThan(100);
});

test("a woken second page reads a few rows, also after scattered writes", async () => {
  const sql = new NodeSql();
  const store = await new StoredVoters([sql]).start(DEFAULT_STORAGE);
  const entries = Array.from(
    { length: 11_000 },
    (_, n) => [`k/${100_000 + n}`, "v".repeat(100)] as const,
  );
  const range = { prefix: "k/" };
  const writer = store.connect();
  await settled(writer.putMany(entries));
  const ascending = await settled(writer.listPage(range, { limit: 10 }));
  const descending = await settled(writer.listPage(range, { limit: 10, reverse: true }));
  await settled(
    writer.putMany(entries.filter((_, n) => n % 10 === 0).map(([key]) => [`${key}+`, ""])),
  );
  const reader = (await store.start(DEFAULT_STORAGE)).connect();
  const statements = vi.spyOn(sql, "exec");
  for (const first of [ascending, descending]) {
    const how = { limit: 10, reverse: first === descending };
    const second = await settled(reader.listPage(range, { ...how, cursor: first.cursor }));
    const third = await settled(reader.listPage(range, { ...how, cursor: second.cursor }));
    expect([first.count, second.count, third.count]).toEqual([11_000, 10_990, 10_980]);
  }
  expect(statements.mock.calls.length).toBeLessThan(20);
  // The cursor's count is not that of another order or range.
  const { cursor } = ascending;
  expect((await settled(reader.listPage(range, { cursor, reverse: true }))).count).toBe(10);
  expect((await settled(reader.listPage({ prefix: "k/1000" }, { cursor }))).count).toBe(90);
});

test("the fence skips its row only after a write that followed the input", async () => {
  const sql = new NodeSql();
  const fence = new Fence(sql, () => undefined);
  const rowsOf = async (output: () => void): Promise<number> => {
    await vi.advanceTimersByTimeAsync(1);
    const before = rowsWritten(sql);
    output();
    return rowsWritten(sql) - before;
  };
  const early = fence.writes;
  fence.noteWrite();
  const late = fence.writes;
  expect(await rowsOf(() => fence.pass(early))).toBe(0);
  expect(await rowsOf(() => fence.pass(late))).toBe(1);
  expect(await rowsOf(() => fence.pass())).toBe(1);
  const afterWrite = (): void => {
    fence.noteWrite();
    fence.pass();
  };
  expect(await rowsOf(afterWrite)).toBe(0);
});

test.each([
  { rowsMax: 40, bytesMax: 1_000_000 },
  { rowsMax: 1000, bytesMax: 30_000 },
])("a lazily loaded deduplication table evicts like an eager one (%j)", (bounds) => {
  const history = (backend: Backend): unknown[] => {
    const prng = new Prng(7);
    let table = new DedupTable(backend, bounds);
    return Array.from({ length: 300 }, (_, position) => {
      if (prng.chance(0.2)) table = new DedupTable(backend, bounds);
      const client = Uint8Array.of(prng.below(80));
      const identity = { client, sequence: position - prng.below(30) + 30, floor: position - 40 };
      const applied = { index: position + 1, outcome: new Uint8Array(prng.below(1500)) };
      const { kind } = table.recall({ ...identity, floor: Math.max(identity.floor, 0) });
      backend.apply(applied.index, (writer) => {
        if (kind === "new") table.remember(identity, applied, writer);
      });
      return [kind, table.floor];
    });
  };
  const eager = history(new MemoryBackend());
  expect(eager.at(-1)).not.toContain(0);
  expect(history(new SqlBackend(new NodeSql()))).toEqual(eager);
});

test("a full deduplication table is loaded once, not after every restart", async () => {
  const backend = new SqlBackend(new NodeSql());
  const scan = vi.spyOn(backend, "scan");
  const write = (index: number): number => {
    const table = new DedupTable(backend, { rowsMax: 20, bytesMax: 1_000_000 });
    const identity = { client: Uint8Array.of(index), sequence: 1, floor: index };
    const applied = { index, outcome: new Uint8Array(4) };
    backend.apply(index, (writer) => table.remember(identity, applied, writer));
    return table.floor;
  };
  for (let index = 1; index <= 40; index += 1) expect(write(index)).toBe(Math.max(index - 20, 0));
  expect(scan).toHaveBeenCalledTimes(1);
  await backend.shadow().install(41);
  expect(backend.hint.read()).toBeUndefined();
});
