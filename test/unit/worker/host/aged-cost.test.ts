/**
 * What a serverless store reads when it wakes with many quotas, leases or past clients.
 *
 * @module-tag slow
 */
import { expect, test, vi } from "vitest";
import type { Backend } from "../../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import { eightBytes } from "../../../../shared/base/bytes.ts";
import { Prng } from "../../../../shared/base/prng.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { DedupTable } from "../../../../shared/peer/state/dedup-table.ts";
import { Quotas, put } from "../../../../shared/sdk/client/index.ts";
import { QUOTAS } from "../../../../shared/wire/quota-keys.ts";
import { DEFAULT_STORAGE } from "../../../../worker/host/storage-config.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { settled, StoredVoters, useFakeTimers } from "./stored-voters.ts";

useFakeTimers();

const NEWEST = { supports: () => true };

/** A wake reads the schema, the journal, and a few pages of each table. */
const WAKE_ROWS_MAX = 100;

/** Counts the rows that statements return. */
class CountingSql extends NodeSql {
  rowsRead = 0;

  override *exec(...call: Parameters<NodeSql["exec"]>): ReturnType<NodeSql["exec"]> {
    for (const row of super.exec(...call)) {
      this.rowsRead += 1;
      yield row;
    }
  }
}

/** Returns the rows that a store reads from its eviction until it sleeps after the work. */
async function wokenRows(stored: StoredVoters, work: () => Promise<unknown>): Promise<number> {
  const sql = stored.databases[0] as CountingSql;
  await stored.status();
  sql.rowsRead = 0;
  await stored.start(DEFAULT_STORAGE, 60_000);
  await work();
  await vi.advanceTimersByTimeAsync(2000);
  return sql.rowsRead;
}

async function setQuotas(stored: StoredVoters, prefixes: readonly string[]): Promise<void> {
  const store = stored.connect();
  for (let first = 0; first < prefixes.length; first += 100) {
    const part = prefixes.slice(first, first + 100);
    await settled(store.txn({ do: part.map((each) => put(QUOTAS + each, '{"keysMax":1000}')) }));
  }
  await vi.advanceTimersByTimeAsync(5000);
}

test("a wake reads only the quotas that its write touches", async () => {
  const stored = await new StoredVoters([new CountingSql()]).start(DEFAULT_STORAGE);
  const tenant = (number: number): string => `tenants/${"long name ".repeat(20)}${number}/`;
  await setQuotas(
    stored,
    Array.from({ length: 2000 }, (_, number) => tenant(number)),
  );
  await settled(new Quotas(stored.connect()).set(tenant(999), { keysMax: 1 }));
  const write = (name: string) => () => stored.put(tenant(999) + name, 1);
  const woken = await wokenRows(stored, write("first"));
  expect(woken).toBeLessThanOrEqual(WAKE_ROWS_MAX);
  await expect(wokenRows(stored, write("second"))).rejects.toMatchObject({ code: "quotaExceeded" });
});

test("quotas that are looked up count every key below nested prefixes, across evictions", async () => {
  const prng = new Prng(3);
  const word = (most: number): string =>
    Array.from({ length: 1 + prng.below(most) }, () => "abc"[prng.below(3)]).join("");
  const prefixes = new Set(Array.from({ length: 400 }, () => word(7)));
  const stored = await new StoredVoters(1).start(DEFAULT_STORAGE);
  await setQuotas(stored, [...prefixes]);
  const keys = new Set<string>();
  for (let wake = 0; wake < 20; wake += 1) {
    const store = (await stored.start(DEFAULT_STORAGE)).connect();
    // The last wake is busy enough to read all quotas in the middle of a transaction.
    for (let round = 0; round < (wake === 19 ? 40 : 1); round += 1) {
      const added = new Set(Array.from({ length: 10 }, () => word(9)));
      await settled(store.txn({ do: [...added].map((each) => put(each, "")) }));
      for (const each of added) keys.add(each);
    }
    const [gone = "", removed = ""] = [[...keys][wake], [...prefixes].at(-1)];
    await settled(store.delete(gone));
    keys.delete(gone);
    if (wake % 5 > 0) continue;
    await settled(store.delete(QUOTAS + removed));
    prefixes.delete(removed);
  }
  expect(prefixes.size).toBeGreaterThan(150);
  const listed = await settled(new Quotas((await stored.start(DEFAULT_STORAGE)).connect()).list());
  const below = (prefix: string): number =>
    [...keys].filter((key) => key.startsWith(prefix)).length;
  expect(listed.map((quota) => quota.keys)).toEqual([...prefixes].sort().map(below));
});

test("a wake reads a row for some hundred granted leases", async () => {
  const stored = await new StoredVoters([new CountingSql()]).start(DEFAULT_STORAGE);
  const grant = () => stored.services.lease.grant({ id: 0n, ttlSeconds: 86_400n }, OWN_CALL);
  for (let round = 0; round < 10; round += 1) {
    await settled(Promise.all(Array.from({ length: 500 }, grant)));
  }
  expect(await wokenRows(stored, () => stored.put("key", 1))).toBeLessThanOrEqual(WAKE_ROWS_MAX);
});

/** Remembers a write of a new client in a table that has just started, and returns the floor. */
function rememberWoken(
  backend: Backend,
  bounds: { rowsMax: number; bytesMax: number },
  { index, client, bytes }: { index: number; client: number; bytes: number },
): number {
  const table = new DedupTable(backend, bounds, NEWEST);
  const identity = { client: eightBytes(client), sequence: index, floor: index };
  const applied = { index, outcome: new Uint8Array(bytes) };
  backend.apply(index, (writer) => table.remember(identity, applied, writer));
  return table.floor;
}

test.each([
  { rowsMax: 100, bytesMax: 1_000_000 },
  { rowsMax: 1000, bytesMax: 200_000 },
])("a full deduplication table evicts as on Node, and is rarely loaded (%j)", (bounds) => {
  const prng = new Prng(5);
  const [eager, lazy] = [new MemoryBackend(), new SqlBackend(new NodeSql())];
  const scan = vi.spyOn(lazy, "scan");
  let floor = 0;
  for (let index = 1; index <= 400; index += 1) {
    const write = { index, client: prng.below(300), bytes: prng.below(4096) };
    floor = rememberWoken(eager, bounds, write);
    expect(rememberWoken(lazy, bounds, write)).toBe(floor);
  }
  expect(floor).toBeGreaterThan(200);
  expect(scan.mock.calls.length).toBeLessThanOrEqual(3);
});
