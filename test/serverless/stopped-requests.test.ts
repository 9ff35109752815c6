/** A request that the runtime stops, as at its CPU limit, fails no later request of its isolate. */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { PATIENT, jsonOf, startServerless, type StrictEdge } from "../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const entry = join(import.meta.dirname, "..", "worker", "stopped-app.ts");
/** A request's first calls have left after fewer microtasks than this. */
const MICROTASKS = 40;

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
