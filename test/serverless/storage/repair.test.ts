/** A voter with damaged tables gets a copy from the others, or else serves what is intact, in local workerd. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { answered, edgeAt, FAST, jsonOf, PATIENT } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "faults", "faulty-voters.ts");
const POLL = { timeout: 25_000, interval: 200 };
/** It is large enough for a row of its own, which only a read of its key meets. */
const VALUE = "v".repeat(300_000);

const KEYS = Array.from({ length: 200 }, (_, number) => `key${1000 + number}`);
const SPOILED = "key1050";
/** It is small enough for a page, and those of all keys are enough for a writeback. */
const SMALL_VALUE = "s".repeat(1800);

async function start(voters: number) {
  const dataDir = makeTempDir("repair");
  const [port = 0] = await freePorts(1);
  const variables = { ...FAST, ...PATIENT, QUORATE_VOTERS: String(voters) };
  const running = await startStrict({ port, peers: "durable", dataDir, entry: ENTRY, variables });
  onTestFinished(async () => {
    await running.stop();
    removeTempDir(dataDir);
  });
  const edge = edgeAt(port);
  const fault = async (path: string): Promise<unknown> =>
    jsonOf(await edge.fetch(`/fault/${path}`, { method: "POST" }));
  const repairs = async (voter: number): Promise<string | undefined> => {
    const headers = { "x-quorate-member": `quorate/${voter}` };
    const metrics = await edge.fetch("/metrics", { headers });
    return /^quorate_storage_repairs_total\S* (\d+)/m.exec(await metrics.text())?.[1];
  };
  const put = (key: string, body: string): Promise<Response> =>
    answered(() => edge.fetch(`/kv/${key}`, { method: "PUT", body }));
  const fill = async (): Promise<void> => {
    await Promise.all(KEYS.map(async (key) => jsonOf(await put(key, SMALL_VALUE))));
  };
  const compact = async (): Promise<void> => {
    const body = JSON.stringify({ revision: KEYS.length + 2 });
    await jsonOf(await answered(() => edge.fetch("/v3/kv/compaction", { method: "POST", body })));
  };
  const unreadable = async (): Promise<string[]> => {
    const read = async (key: string): Promise<string> => (await edge.fetch(`/kv/${key}`)).text();
    const values = await Promise.all(KEYS.map(read));
    return KEYS.filter((_, position) => values[position] !== SMALL_VALUE);
  };
  return { edge, fault, repairs, put, fill, compact, unreadable };
}

test("a sole voter with a flipped bit serves and writes the keys of all other pages", async () => {
  const { edge, fault, put, fill, compact, unreadable } = await start(1);
  await jsonOf(await put(SPOILED, "obsolete"));
  await fill();
  await fault("flip/obsolete/quorate/0");
  const overwrite = await edge.fetch(`/kv/${SPOILED}`, { method: "DELETE" });
  expect(await overwrite.text()).toContain("snapshot restore");
  await compact();
  for (let round = 0; round < 2; round += 1) {
    const lost = await unreadable();
    expect(lost).toContain(SPOILED);
    expect(lost.length).toBeLessThan(10);
    const intact = KEYS.filter((key) => !lost.includes(key));
    await Promise.all(intact.map(async (key) => jsonOf(await put(key, SMALL_VALUE))));
    await fault("restart/quorate/0");
  }
});

test("a sole voter starts and writes although the page beside the reserved keys is damaged", async () => {
  const { fault, put, fill, unreadable } = await start(1);
  await jsonOf(await put("first", "obsolete"));
  await fill();
  await fault("flip/obsolete/quorate/0");
  await jsonOf(await put("later", "value"));
  const lost = await unreadable();
  expect(lost).toContain(KEYS[0]);
  expect(lost.length).toBeLessThan(10);
});

test("a voter with a flipped bit keeps the quorum while another is down, and is repaired", async () => {
  const { fault, repairs, put, fill, compact, unreadable } = await start(3);
  await jsonOf(await put(SPOILED, "obsolete"));
  await fault("down/quorate/2");
  await fill();
  await fault("flip/obsolete/quorate/0");
  await compact();
  await expect.poll(() => repairs(0), POLL).toBe("1");
  await fault("damage/journal/quorate/1");
  await jsonOf(await put("later", "value"));
  await expect.poll(() => repairs(1), POLL).toBe("1");
  expect(await unreadable()).toEqual([]);
});

test("damage that a start or a read meets is repaired, and no client sees it", async () => {
  const { edge, fault, repairs } = await start(3);
  for (const key of ["a", "b", "c", "d", "e", "f"]) {
    await jsonOf(await answered(() => edge.fetch(`/kv/${key}`, { method: "PUT", body: VALUE })));
  }
  for (const [voter, table] of ["values", "journal", "journal"].entries()) {
    await fault(`damage/${table}/quorate/${voter}`);
    const read = await edge.fetch("/kv/a");
    expect([read.status, (await read.text()) === VALUE]).toEqual([200, true]);
    await expect.poll(() => repairs(voter), POLL).toBe("1");
    expect(String(await fault(`tables/quorate/${voter}`))).not.toContain("damaged");
  }
});
