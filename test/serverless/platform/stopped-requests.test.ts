/** A request that the runtime stops, as at its CPU limit, fails no later request of its isolate. */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { PATIENT, jsonOf, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { STOPPED } from "../../worker/platform/rules.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "runtime", "stopped-app.ts");
/** A request's first calls have left after fewer microtasks than this. */
const MICROTASKS = 40;
const SEED = freshSeed();

let edge: StrictEdge;

beforeAll(async () => {
  const dataDir = makeTempDir("stopped");
  edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: "1" }, { entry });
  return async () => {
    await edge.stop();
    removeTempDir(dataDir);
  };
});

test.each(["/store", "/kv"])(
  "%s serves the next request, wherever one was stopped",
  async (path) => {
    expect(await jsonOf(await edge.fetch(`${path}?key=first`))).toBe("first");
    for (let stop = 0; stop < MICROTASKS; stop += 1) {
      const stopped = await edge.fetch(`${path}?key=stopped&stop=${stop}`);
      expect(await stopped.text()).toContain("stopped by the test");
      expect(await jsonOf(await edge.fetch(`${path}?key=after-${stop}`))).toBe(`after-${stop}`);
    }
  },
);

test("requests that are stopped at random points fail no other", async () => {
  console.log(`SEED=${SEED} npm test -- test/serverless/platform/stopped-requests.test.ts`);
  await edge.platform.set({ stopSeed: SEED });
  /** Repeats a request until it isn't stopped. Any other failure fails the test. */
  const send = async (path: string, init?: RequestInit): Promise<string> => {
    for (let attempt = 0; attempt < 200; attempt += 1) {
      const response = await edge.fetch(path, init);
      const text = await response.text();
      if (response.ok) return text;
      expect(text, path).toContain(STOPPED);
    }
    throw new Error(`${path} was always stopped`);
  };
  const useApi = async (base: string, key: string): Promise<void> => {
    const put = { method: "PUT", body: key, headers: { "idempotency-key": `the-put-of-${key}` } };
    await send(`${base}/kv/${key}`, put);
    expect(await send(`${base}/kv/${key}`)).toBe(key);
    expect(JSON.parse(await send(`${base}/kv?prefix=${key}`))).toMatchObject({
      kvs: [{ version: 1 }],
    });
    const range = { method: "POST", body: JSON.stringify({ key: btoa(key) }) };
    expect(await send(`${base}/v3/kv/range`, range)).toContain(`"value":"${btoa(key)}"`);
  };
  const useBinding = async (path: string, key: string): Promise<void> =>
    expect(await send(`${path}?key=${key}`)).toBe(`"${key}"`);
  for (let round = 0; round < 8; round += 1) {
    // A new store has no cached route, so two requests look it up and create it at once.
    await Promise.all([
      useApi("/api", `a${round}`),
      useApi(`/api/stores/store-${round}`, "b"),
      useApi(`/api/stores/store-${round}`, "c"),
      useBinding("/store", `d${round}`),
      useBinding("/kv", `e${round}`),
    ]);
  }
  expect((await edge.platform.report()).enforced.stopSeed).toBeGreaterThan(30);
});
