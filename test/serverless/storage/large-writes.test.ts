/** A delete that takes many steps in a Durable Object, which is aborted meanwhile. */
import { afterEach, expect, test } from "vitest";
import { connect, put } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FAST, PATIENT, startEvictable, untilHealthy } from "../../edge/edge.ts";
import type { FaultyEdge } from "../../edge/edge.ts";

const KEYS = 15_000;
const PUTS_PER_TXN = 500;
const PATIENCE = { timeoutMilliseconds: 20_000 };

const dataDir = makeTempDir("large-writes");
let running: FaultyEdge | undefined;

afterEach(async () => {
  await running?.stop();
  removeTempDir(dataDir);
});

/** The number of keys in the voter's storage, which falls with each step of a delete. */
async function storedKeys(edge: FaultyEdge): Promise<number> {
  const metrics = await (await edge.fetch("/metrics")).text();
  return Number(/^etcd_debugging_mvcc_keys_total\S* (\d+)/m.exec(metrics)?.[1]);
}

// This voter stores no log, so only the record of the unfinished entry tells it what was committed.
test(
  "the only voter completes a delete that it was aborted in, once and at one revision",
  { timeout: 120_000 },
  async () => {
    const variables = { ...FAST, ...PATIENT, QUORATE_VOTERS: "1", QUORATE_MAX_TXN_OPS: "500" };
    const edge = await startEvictable({ peers: "durable", dataDir, variables });
    running = edge;
    await untilHealthy(edge);
    const store = connect({ edge: edge.url ?? "", transport: "post" });
    try {
      for (let from = 0; from < KEYS; from += PUTS_PER_TXN) {
        const puts = Array.from({ length: PUTS_PER_TXN }, (_, at) => put(`k/${from + at}`, ""));
        await store.txn({ do: puts }, PATIENCE);
      }
      const { revision } = await store.put("before", "");
      const deleting = store.delete({ prefix: "k/" }, PATIENCE);
      let left = KEYS;
      const hasBegun = async (): Promise<boolean> => (left = await storedKeys(edge)) < KEYS;
      await expect.poll(hasBegun, { timeout: 20_000, interval: 1 }).toBe(true);
      await edge.abort("PEER", "quorate/0");
      console.log(`aborted with ${left} of ${KEYS} keys left`);
      expect(await deleting).toMatchObject({ deleted: KEYS, revision: revision + 1 });
      const { entries } = await store.listPage({ prefix: "" });
      expect([entries.map(({ key }) => key), await storedKeys(edge)]).toEqual([["before"], 1]);
    } finally {
      store.close();
    }
  },
);
