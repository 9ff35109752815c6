/**
 * The heap that function calls really take in workerd, against the limits that their estimates must keep.
 *
 * @module-tag extended
 */
import { join } from "node:path";
import * as fc from "fast-check";
import { Miniflare, Response as WorkerResponse, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { RUNS_BYTES_MAX } from "../../../shared/functions/scheduler.ts";
import { freshSeed } from "../../support/fresh-seed.ts";
import { SIX_MEGABYTES } from "../../support/greedy-functions.ts";
import { Inspector } from "../../support/processes/inspector.ts";

const CALL_BYTES_MAX = 62 * 1024 * 1024;
const MEMORY_LIMIT = /at most 62914560 bytes of memory/;
const REPEATS_MAX = 4;
const RUN = { seed: freshSeed(), endOnFailure: true };

let runtime: Miniflare;
let inspector: Inspector;
const samples: number[] = [];
/** The limit of the calls that are being measured, and how often the current sample was repeated. */
let bytesMax = CALL_BYTES_MAX;
let repeats = 0;

/**
 * A waiting call may start between a collection and its measurement, and leave over 40 MiB of garbage.
 * So a sample above the limit is repeated. The runs can't read or commit meanwhile, and keep what they hold.
 */
async function takeSample(): Promise<"taken" | "again"> {
  const bytes = await inspector.isolateBytes();
  if (bytes - (samples[0] ?? bytes) >= bytesMax && repeats < REPEATS_MAX) {
    repeats += 1;
    return "again";
  }
  repeats = 0;
  samples.push(bytes);
  return "taken";
}

beforeAll(async () => {
  vi.stubEnv("MINIFLARE_WORKERD_V8_FLAGS", "--expose-gc");
  const contents = await bundle(
    join(import.meta.dirname, "..", "..", "worker", "measured", "measured-functions.ts"),
  );
  const worker = {
    name: "measured",
    modules: [{ type: "ESModule" as const, path: "index.js", contents }],
    compatibilityDate: "2026-11-02",
    compatibilityFlags: ["nodejs_compat"],
    serviceBindings: { SAMPLE: async () => new WorkerResponse(await takeSample()) },
    durableObjects: {
      PEER: { className: "PeerObject", useSQLite: true, unsafePreventEviction: true },
    },
  };
  const options = { host: "127.0.0.1", port: 0, inspectorPort: 0, cf: false, workers: [worker] };
  runtime = new Miniflare(convertV4MiniflareOptions(options));
  const { port } = await runtime.getInspectorURL();
  inspector = await Inspector.open(Number(port), worker.name);
  await measure([]);
});
afterAll(async () => {
  inspector.close();
  await runtime.dispose();
  vi.unstubAllEnvs();
});

type Call = readonly [name: string, ...args: unknown[]];

/** Makes the calls at once. A result that would be committed appears as "committed OUTCOME". */
async function measure(calls: readonly Call[]) {
  samples.length = 0;
  bytesMax = calls.length === 1 ? CALL_BYTES_MAX : RUNS_BYTES_MAX;
  const body = JSON.stringify(calls.map(([name, ...args]) => [name, JSON.stringify(args)]));
  const response = await runtime.dispatchFetch("http://localhost/", { method: "POST", body });
  const { outcomes, left } = (await response.json()) as { outcomes: unknown[]; left: number };
  expect([left, samples.length > 0]).toEqual([0, true]);
  const bytes = Math.max(...samples) - (samples[0] as number);
  return { outcomes, bytes };
}

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `n${at}`);
const tinyKeys = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => `tiny/${at}`);
const task = (fields: object) => ({ owner: "ada", tags: [], ...fields });

describe("a call that can't fit is refused with the name of its limit", () => {
  test.for<[string, Call, RegExp]>([
    ["4000 tags", ["saveTask", task({ tags: names(4000) })], /4001 index keys.*4194304 bytes/],
    ["40 000 unique keys", ["saveTask", task({ codes: names(40_000) })], /over 4194304 bytes/],
    ["a long index key", ["saveTask", task({ slug: " ".repeat(1e6) })], /65536 characters/],
    ["many values", ["saveTask", task({ tags: Array(400_000).fill(1) })], MEMORY_LIMIT],
    ["many wrong values", ["saveTask", task({ tags: Array(90_000).fill(1) })], /expected string/],
    ["many wrong arguments", ["validate", Array(130_000).fill(1)], /expected string/],
    ["too many arguments", ["validate", Array(400_000).fill(1)], MEMORY_LIMIT],
    ["many gets", ["getAll", names(49_000)], MEMORY_LIMIT],
    ["many gets of one key", ["getAll", Array(98_000).fill("tiny/1")], MEMORY_LIMIT],
    ["many wrong keys", ["getAll", Array(98_000).fill(1)], MEMORY_LIMIT],
    ["many puts", ["putAll", names(49_000), ""], MEMORY_LIMIT],
    ["many copies of a value", ["putAll", names(100), "x".repeat(1e6)], /over 4194304 bytes/],
    ["many overwrites", ["overwrite", 49_000, "x".repeat(5e5)], /bytes of encoding/],
    ["many entries", ["listAll", ["tiny/", "tiny", "tin", "ti"]], MEMORY_LIMIT],
    ["large values", ["listAll", ["huge/"]], /8388608 bytes read/],
  ])("%s", async ([, call, limit]) => {
    const { outcomes, bytes } = await measure([call]);
    expect(outcomes).toEqual([expect.stringMatching(limit)]);
    expect(bytes).toBeLessThan(CALL_BYTES_MAX);
  });
});

// A run that is stopped before its first read leaves no moment for a sample, so these come close to the limit.
describe("the documented sizes fit", () => {
  test.for<[string, Call, unknown]>([
    ["16 000 gets at once", ["getAll", tinyKeys(16_000)], 16_000],
    ["16 000 gets of one key", ["getAll", Array(16_000).fill("tiny/1")], 16_000],
    ["16 000 puts", ["putAll", names(16_000), "x".repeat(100)], "committed {}"],
    ["16 000 keys that are read and written", ["copyAll", tinyKeys(16_000)], "committed {}"],
    ["90 000 listed entries", ["listAll", ["tiny/", "tiny", "tin"]], 90_000],
    ["8 MB of reads", ["listAll", [...SIX_MEGABYTES, "huge/2", "huge/3"]], 1502],
    ["a key of a megabyte", ["getAll", ["k".repeat(1e6)]], 1],
  ])("%s", async ([, call, outcome]) => {
    const { outcomes, bytes } = await measure([call]);
    expect(outcomes).toEqual([outcome]);
    expect(bytes).toBeGreaterThan(2 ** 20);
    expect(bytes).toBeLessThan(CALL_BYTES_MAX);
  });
});

/** Sizes that are spread over the orders of magnitude, and reach the limits. */
const sizes = (most: number) => fc.nat(20).map((step) => Math.round(most ** (1 - step / 40)));
const text = fc
  .tuple(fc.constantFrom("x", " ", "é", "\u{1f600}"), sizes(250_000))
  .map(([character, count]) => character.repeat(count));
const list = fc.oneof(
  sizes(49_000).map(names),
  sizes(49_000).map(tinyKeys),
  fc
    .tuple(sizes(24_000), fc.constantFrom<unknown>(1, null, {}, []))
    .map(([count, item]) => Array<unknown>(count).fill(item)),
  fc.array(text, { maxLength: 3 }),
);
const fields = fc.record({ slug: text, tags: list, codes: list }, { requiredKeys: [] });
const anyCall: fc.Arbitrary<Call> = fc.oneof(
  fc.tuple(fc.constant("saveTask"), fields.map(task)),
  fc.tuple(fc.constantFrom("validate", "getAll", "copyAll"), list),
  fc.tuple(fc.constant("putAll"), list, fc.oneof(text, fc.constant(""))),
  fc.tuple(fc.constant("listAll"), fc.subarray([...SIX_MEGABYTES, "huge/", "tiny/1", "tiny/"])),
);

test("no generated call takes more than 62 MiB", async () => {
  const property = fc.property(anyCall, async (call) => {
    expect((await measure([call])).bytes).toBeLessThan(CALL_BYTES_MAX);
  });
  await fc.assert(property, { numRuns: Number(process.env["CALLS"] ?? 20), ...RUN });
});

test("a generated mix of calls stays within the isolate's budget", async () => {
  const mixes = fc.array(anyCall, { minLength: 8, maxLength: 8 });
  const property = fc.property(mixes, async (calls) => {
    expect((await measure(calls)).bytes).toBeLessThan(RUNS_BYTES_MAX);
  });
  await fc.assert(property, { numRuns: 1, ...RUN });
});

test("50 calls that read 6 MB each all finish, within the isolate's budget", async () => {
  const { outcomes, bytes } = await measure(
    Array.from({ length: 50 }, (): Call => ["listAll", SIX_MEGABYTES]),
  );
  expect(outcomes).toEqual(Array(50).fill(1500));
  expect(bytes).toBeLessThan(RUNS_BYTES_MAX);
});
