/**
 * A serverless store manages its space: compaction by space and by age, and the quota.
 *
 * @module-tag slow
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { settingsOf } from "../../../../worker/settings/settings.ts";
import { unpackFolder } from "../../../released/files.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { makeTempDir, removeTempDir } from "../../../support/processes/temp-dir.ts";
import { putOp, txnOp } from "../../peer/driven-cluster.ts";
import { settled, StoredVoters, useFakeTimers } from "./stored-voters.ts";

useFakeTimers();

const SMALL = { quotaBytes: 1_000_000 };
const VALUE_BYTES = 50_000;
const HOUR = 3_600_000;
const NO_SPACE = { code: "noSpace", outcome: "none" };

/** Puts new keys until one is refused, and returns how many were accepted. */
async function fill(store: StoredVoters): Promise<number> {
  for (let count = 0; count < 100; count += 1) {
    const error: unknown = await store.put(`live/${count}`, VALUE_BYTES).catch((each) => each);
    if (typeof error === "number") continue;
    expect(error).toMatchObject({ ...NO_SPACE, detail: expect.stringContaining("QUORATE_QUOTA") });
    return count;
  }
  throw new Error("the quota has no effect");
}

describe.each([1, 3])("%i voters", (voters) => {
  test("overwriting a key never fills the store, and recent history stays", async () => {
    const store = await new StoredVoters(voters).start(SMALL);
    for (let count = 0; count < 80; count += 1) {
      const revision = await store.put("key", VALUE_BYTES);
      if (count === 5) expect(store.compactRevision).toBe(-1);
      expect(store.compactRevision).toBeLessThan(revision - 2);
      if (count % 25 === 24) await store.start(SMALL);
    }
    expect((await store.status()).dbSizeInUse).toBeLessThan(0.8 * SMALL.quotaBytes);
  });

  test("only live data fills it; a delete clears the alarm, also after an eviction", async () => {
    const store = await new StoredVoters(voters).start(SMALL);
    for (let count = 0; count < 10; count += 1) await store.put("live/0", VALUE_BYTES);
    expect((await fill(store)) * VALUE_BYTES).toBeGreaterThan(0.8 * SMALL.quotaBytes);
    expect((await store.status()).alarms).toMatchObject([{ alarm: "nospace" }]);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(vi.getTimerCount()).toBe(0);
    await store.start(SMALL);
    expect((await store.status()).alarms).toHaveLength(1);
    await expect(store.put("more", VALUE_BYTES)).rejects.toMatchObject(NO_SPACE);
    await store.delete("live/", "live0");
    expect((await store.status()).alarms).toEqual([]);
    expect((await fill(store)) * VALUE_BYTES).toBeGreaterThan(0.8 * SMALL.quotaBytes);
    // This write arrives before the deleted value is compacted, and waits for that.
    await store.delete("live/1");
    await store.put("more", VALUE_BYTES);
  });

  test("history is compacted by age across evictions, and never early", async () => {
    const settings = { ...SMALL, retentionMilliseconds: HOUR };
    const store = await new StoredVoters(voters).start(settings);
    const first = await store.put("key", 1);
    const second = await store.put("key", 2);
    await store.start(settings, 0.5 * HOUR);
    const third = await store.put("key", 3);
    await store.start(settings, 0.49 * HOUR);
    await store.status();
    expect(await store.get("key", first)).toBe(1);
    await store.start(settings, 0.12 * HOUR);
    await store.status();
    expect(store.compactRevision).toBe(second);
    await store.start(settings, 0.5 * HOUR);
    await store.status();
    expect(store.compactRevision).toBe(third);
  });

  test("it sleeps until history expires, and then indefinitely", async () => {
    const store = await new StoredVoters(voters).start({ ...SMALL, retentionMilliseconds: HOUR });
    const revision = await store.put("key", 1);
    const writtenAt = Date.now();
    await vi.advanceTimersByTimeAsync(60_000);
    expect(vi.getTimerCount()).toBe(0);
    const wakeAt = Math.min(...store.wakeAt.map((time) => time ?? Infinity));
    expect((wakeAt - writtenAt) / HOUR).toBeCloseTo(1.1);
    vi.setSystemTime(wakeAt);
    store.nodes[store.wakeAt.indexOf(wakeAt)]?.peer.wake();
    await vi.advanceTimersByTimeAsync(60_000);
    expect([store.compactRevision, vi.getTimerCount()]).toEqual([revision, 0]);
    expect(store.wakeAt.filter((time) => time !== undefined)).toEqual([]);
  });
});

test("concurrent writes of several quotas are all accepted", async () => {
  const { services } = await new StoredVoters(1).start(SMALL);
  const op = putOp("key", "", { value: new Uint8Array(VALUE_BYTES) });
  await settled(Promise.all(Array.from({ length: 60 }, () => services.kv.put(op, OWN_CALL))));
  expect((await services.maintenance.status(OWN_CALL)).dbSizeInUse).toBeLessThan(1_100_000);
});

test("a full store accepts a smaller write or a lease that fits, and a larger quota ends the alarm", async () => {
  const store = await new StoredVoters(1).start(SMALL);
  await store.put("large", 600_000);
  await expect(store.put("other", 400_000)).rejects.toMatchObject(NO_SPACE);
  expect((await store.status()).alarms).toHaveLength(1);
  await settled(store.services.lease.grant({ id: 0n, ttlSeconds: 60n }, OWN_CALL));
  await store.put("small", 10);
  await expect(store.put("other", 400_000)).rejects.toMatchObject(NO_SPACE);
  expect((await store.status()).alarms).toHaveLength(1);
  await store.start({ quotaBytes: 4_000_000 });
  expect((await store.status()).alarms).toEqual([]);
});

test("a write larger than the quota is refused without costing history", async () => {
  const store = await new StoredVoters(1).start(SMALL);
  await store.put("key", 1);
  await expect(store.put("key", 1_200_000)).rejects.toMatchObject(NO_SPACE);
  expect((await store.status()).alarms).toEqual([]);
  expect(store.compactRevision).toBe(-1);
});

test("a write that needs space doesn't wait until a compaction has sorted a whole window", async () => {
  const store = await new StoredVoters(1).start({ quotaBytes: 100_000_000 });
  for (let batch = 0; batch < 240; batch += 1) {
    const keys = Array.from({ length: 100 }, (_, each) => `${batch >> 1}/${each}`.padEnd(60, "."));
    const puts = keys.map((key) => putOp(key, ""));
    await settled(store.services.kv.txn(txnOp([], puts), { serializable: false }, OWN_CALL));
  }
  await store.start({ quotaBytes: 100_000_000 });
  await store.start({ quotaBytes: (await store.status()).dbSizeInUse });
  const beganAt = Date.now();
  const put = store.services.kv.put(putOp("key", ""), OWN_CALL);
  expect(await settled(put.then(() => Date.now() - beganAt))).toBeLessThan(40);
});

test("the tombstones of one large delete don't keep the store full", async () => {
  const store = await new StoredVoters(1).start(SMALL);
  for (let batch = 0; batch < 20; batch += 1) {
    const keys = Array.from({ length: 100 }, (_, each) => `${batch}/${each}`.padEnd(100, "."));
    const puts = keys.map((key) => putOp(key, ""));
    await settled(store.services.kv.txn(txnOp([], puts), { serializable: false }, OWN_CALL));
  }
  await store.start({ quotaBytes: 400_000 });
  await expect(store.put("key", 1)).rejects.toMatchObject(NO_SPACE);
  await store.delete("0", ":");
  await store.put("key", 1);
  expect((await store.status()).dbSizeInUse).toBeLessThan(200_000);
});

test("history written without a retention counts as new when one is set again", async () => {
  const settings = { ...SMALL, retentionMilliseconds: HOUR };
  const store = await new StoredVoters(1).start(settings);
  await store.put("key", 1);
  await store.start(SMALL, 5 * HOUR);
  const revision = await store.put("key", 2);
  await store.start(settings);
  await store.status();
  expect(store.compactRevision).toBe(-1);
  await store.start(settings, 1.11 * HOUR);
  await store.status();
  expect(store.compactRevision).toBe(revision);
});

test("a CORRUPT alarm stops compaction without a storm of proposals", async () => {
  const store = await new StoredVoters(1).start({ ...SMALL, retentionMilliseconds: 1000 });
  const revision = await store.put("key", 1);
  const alarm = (action: "activate" | "deactivate") =>
    settled(store.services.maintenance.alarm({ action, member: 7n, alarm: "corrupt" }, OWN_CALL));
  await alarm("activate");
  const { appliedIndex } = store.services;
  await vi.advanceTimersByTimeAsync(4000);
  expect(store.services.appliedIndex).toBe(appliedIndex);
  await alarm("deactivate");
  await store.status();
  expect(store.compactRevision).toBe(revision);
});

// The fixture: with a quota of 12 MB, "small" was written once with 1 KiB, and "large" was
// overwritten with 1 MB until every voter had raised its alarm.
test("a released store that is stuck with NOSPACE on every voter recovers", async () => {
  const folder = makeTempDir("stuck");
  onTestFinished(() => removeTempDir(folder));
  unpackFolder(join(import.meta.dirname, "../../../released/40f91d5/stuck-voters"), folder);
  const paths = readdirSync(folder).toSorted();
  const databases = paths.map((name) => new NodeSql(new DatabaseSync(join(folder, name))));
  const store = await new StoredVoters(databases, "released").start({ quotaBytes: 12_000_000 });
  await store.put("new", 1_000_000);
  const { alarms, dbSizeInUse } = await store.status();
  expect(alarms).toEqual([]);
  expect(dbSizeInUse).toBeLessThan(12_000_000);
  expect([await store.get("large"), await store.get("small")]).toEqual([1_000_000, 1024]);
});

describe("settings", () => {
  test.each([
    ["90s", 90_000],
    ["1h30m", 1.5 * HOUR],
    ["30d\n", 720 * HOUR],
    ["", undefined],
  ])("QUORATE_RETENTION=%j", (QUORATE_RETENTION, milliseconds) => {
    expect(settingsOf({ QUORATE_RETENTION }).retentionMilliseconds).toBe(milliseconds);
  });

  test.each(["1", "0s", "-1h", "1 hour", "5ms", "9999d"])("%j is no retention", (text) => {
    expect(() => settingsOf({ QUORATE_RETENTION: text })).toThrow(/RETENTION.*30d/);
  });

  test.each(["0", "2GB", "1000", "20000000000"])("%j is no quota", (text) => {
    expect(() => settingsOf({ QUORATE_QUOTA_BYTES: text })).toThrow(/QUOTA.*8 GiB/);
  });
});

test("the records of idempotent writes don't permanently fill a small quota", async () => {
  const store = await new StoredVoters(1).start(SMALL);
  const { services } = store;
  const op = putOp("key", "", { value: new Uint8Array(3000), previousKv: true });
  const write = (client: number, floor: number) => {
    const identity = { client: Uint8Array.of(client >> 8, client), sequence: 1, floor };
    return settled(services.kv.put(op, { ...OWN_CALL, identity }));
  };
  // Each record holds the previous value, so together they are larger than the quota.
  for (let client = 0; client < 500; client += 1) await write(client, services.appliedIndex);
  await store.put("large", 600_000);
  // A write whose record is gone is refused, and never applied again.
  await expect(write(0, 0)).rejects.toMatchObject({ code: "writeForgotten" });
});
