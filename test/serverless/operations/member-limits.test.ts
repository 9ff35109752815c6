/** Tests the settings for the limits of members in Durable Objects, in workerd. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { get, put } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { PATIENT, startOnNode, startServerless, withClient } from "../../edge/edge.ts";
import type { Edge } from "../../edge/edge.ts";

const LOW = {
  QUORATE_MAX_WRITE_RESPONSE_BYTES: "3000",
  QUORATE_MAX_WRITE_SCANNED_ROWS: "25",
  QUORATE_MAX_WATCHES: "4",
};

const dataDir = makeTempDir("member-limits");
let edge: Edge;

beforeAll(async () => {
  edge = await startServerless(dataDir, { ...PATIENT, ...LOW, QUORATE_VOTERS: "1" });
});

afterAll(async () => {
  await edge.stop();
  removeTempDir(dataDir);
});

test("a write that would return too much is refused with the setting's name", () =>
  withClient(edge, async (store) => {
    await store.put("large", "x".repeat(2000));
    await store.txn({ do: [get("large"), put("written", "once")] });
    const twice = store.txn({ do: [get("large"), get("large"), put("written", "twice")] });
    await expect(twice).rejects.toThrow("3000 bytes (QUORATE_MAX_WRITE_RESPONSE_BYTES)");
    expect((await store.get("written"))?.value).toBe("once");
  }));

test("a write that would scan too much is refused with the setting's name", () =>
  withClient(edge, async (store) => {
    await store.txn({ do: Array.from({ length: 10 }, (_, at) => put(`row/${at}`, "")) });
    const scanning = (scans: number) => {
      const reads = Array.from({ length: scans }, () => get({ prefix: "row/" }));
      return store.txn({ do: [...reads, put("scanned", String(scans))] });
    };
    await scanning(3);
    await expect(scanning(8)).rejects.toThrow("25 rows (QUORATE_MAX_WRITE_SCANNED_ROWS)");
    expect((await store.get("scanned"))?.value).toBe("3");
  }));

test("a watch past the member's limit is refused with the setting's name", () =>
  withClient(edge, async (store) => {
    const keys = Array.from({ length: 5 }, (_, at) => `watched/${at}`);
    const firstEvents = keys.map((key) => store.watch(key)[Symbol.asyncIterator]().next());
    await expect(Promise.all(firstEvents)).rejects.toThrow("or raise QUORATE_MAX_WATCHES");
  }));

test.each([
  ["QUORATE_MAX_WRITE_SCANNED_ROWS", "25", "Node members have --max-write-scanned-rows"],
  ["QUORATE_MAX_WRITE_RESPONSE_BYTES", "40000000", "from 1 to 33554432"],
  ["QUORATE_MAX_WATCHES", "many", "QUORATE_MAX_WATCHES must be an integer"],
])("an edge of Node members refuses %s=%s", async (name, value, advice) => {
  const mistaken = await startOnNode(["http://127.0.0.1:1"], { [name]: value });
  try {
    expect(await (await mistaken.fetch("/healthz")).text()).toContain(advice);
  } finally {
    await mistaken.stop();
  }
});
