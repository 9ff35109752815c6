/**
 * Serverless voters are aborted and evicted repeatedly, one at a time and all at once. The clients'
 * history is linearizable, so no acknowledged write is lost. The control's voters lose their
 * storage, and the same check must catch that.
 *
 * @module-tag long
 */
import { afterEach, expect, test } from "vitest";
import { Prng } from "../../../shared/base/prng.ts";
import { checkLinearizable } from "../../../node-runner/cli/commands/diagnostics/consistency/linearizability.ts";
import type { Operation } from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FAST, startEvictable, untilHealthy } from "../../edge/edge.ts";
import type { FaultyEdge } from "../../edge/edge.ts";
import type { Rules } from "../../worker/platform/rules.ts";
import { takeHistory } from "../../edge/edge-history.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

const VOTERS = ["quorate/0", "quorate/1", "quorate/2"] as const;

const cleanUps: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const each of cleanUps.splice(0).toReversed()) await each();
});

async function startVoters(rules: Partial<Rules> = {}): Promise<FaultyEdge> {
  const dataDir = makeTempDir("storm");
  cleanUps.push(() => removeTempDir(dataDir));
  const edge = await startEvictable({
    peers: "durable",
    dataDir,
    variables: { ...FAST, QUORATE_VOTERS: "3", QUORATE_TIMEOUT_MS: "8000" },
    rules,
  });
  cleanUps.push(() => edge.stop());
  await untilHealthy(edge);
  return edge;
}

/**
 * Clears every voter's memory. Returns true if all three were evicted while none could contact
 * another.
 */
async function evictAll(edge: FaultyEdge): Promise<boolean> {
  for (const name of VOTERS) await edge.still("PEER", name);
  const evicted = [];
  for (const name of VOTERS) evicted.push(await edge.evict("PEER", name));
  return evicted.every(Boolean);
}

/** Records the clients' history while `strikes` run, and until reads succeed afterwards. */
async function historyOver(
  edge: FaultyEdge,
  seed: number,
  strikes: () => Promise<void>,
): Promise<Operation[]> {
  let reads = 0;
  let over = false;
  const counting: Pick<FaultyEdge, "fetch"> = {
    fetch: async (path, init) => {
      const response = await edge.fetch(path, init);
      if (init?.method === undefined && response.status === 200) reads += 1;
      return response;
    },
  };
  const striking = strikes().then(async () => {
    await untilHealthy(edge);
    const before = reads;
    await expect.poll(() => reads, { timeout: 60_000 }).toBeGreaterThan(before + 5);
  });
  const how = { seed, until: () => over, operationsEach: 2000 };
  const [history] = await Promise.all([
    takeHistory(counting, how),
    striking.finally(() => {
      over = true;
    }),
  ]);
  const answers = history.filter(({ outcome }) => typeof outcome === "object").length;
  console.log(`seed ${seed}: ${history.length} asked, ${answers} answered`);
  expect(answers).toBeGreaterThan(20);
  return history;
}

test("over a storm of aborts and evictions the history is linearizable, and nothing is lost", async () => {
  const seed = freshSeed();
  const edge = await startVoters();
  const prng = new Prng(seed);
  const struck = { aborts: 0, evictions: 0, together: 0 };
  const history = await historyOver(edge, seed, async () => {
    for (let strike = 0; strike < 16; strike += 1) {
      const name = prng.pick(VOTERS);
      if (strike % 8 === 7) struck.together += (await evictAll(edge)) ? 1 : 0;
      else if (strike % 2 === 0) struck.evictions += (await edge.evict("PEER", name)) ? 1 : 0;
      else {
        await edge.abort("PEER", name);
        struck.aborts += 1;
      }
      await new Promise((resolve) => setTimeout(resolve, 50 + prng.below(400)));
    }
  });
  console.log("struck:", struck);
  expect(struck.evictions).toBeGreaterThan(3);
  expect(struck.together).toBeGreaterThan(0);
  expect(checkLinearizable(history)).toMatchObject({ ok: true });
});

test("a voter that has lost its storage stays out, and the others continue with all data", async () => {
  const edge = await startVoters({ isForgetful: true });
  const put = async (value: string): Promise<number> =>
    (await edge.fetch("/kv/kept", { method: "PUT", body: value })).status;
  await expect.poll(() => put("first"), { timeout: 60_000 }).toBe(200);
  // All three voters must have joined.
  const hashes = (): Promise<unknown> => Promise.all(VOTERS.map((name) => edge.hashKv(name, 0)));
  await expect.poll(() => hashes().then(Boolean, () => false), { timeout: 60_000 }).toBe(true);
  await edge.abort("PEER", VOTERS[0]);
  await untilHealthy(edge);
  expect(await (await edge.fetch("/kv/kept")).text()).toBe("first");
  await expect.poll(() => put("second"), { timeout: 60_000 }).toBe(200);
  // This is far longer than a voter with its storage needs to rejoin.
  await new Promise((resolve) => setTimeout(resolve, 3000));
  await expect(edge.hashKv(VOTERS[0], 0)).rejects.toThrow();
  expect(await edge.hashKv(VOTERS[1], 0)).toBe(await edge.hashKv(VOTERS[2], 0));
});

test("control: when voters keep nothing, evictions of all of them lose what was acknowledged", async () => {
  const edge = await startVoters({ isForgetful: true });
  const history = await historyOver(edge, 5, async () => {
    const answers = async (): Promise<number> => (await edge.fetch("/kv?prefix=h/")).status;
    await expect.poll(answers, { timeout: 60_000 }).toBe(200);
    await edge.fetch("/kv/h/a", { method: "PUT", body: "acknowledged" });
    await expect.poll(() => evictAll(edge), { timeout: 120_000 }).toBe(true);
  });
  expect(checkLinearizable(history)).toMatchObject({ ok: false });
});
