/** The chain of calls through the deepest trees of relays, on the strict platform. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { answered, jsonOf, PATIENT, startServerless } from "../../edge/edge.ts";
import { edits } from "../../edge/strict-platform.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { treeAfter } from "./tree-edits.ts";
import { DEFAULT_RULES } from "../../worker/platform/rules.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "crowd-app.ts");
const CALLERS = 8;
const ROUNDS_MAX = 20;

/** Each relay has two children, and the tree gains a leaf with every ten calls until it is widest. */
const NARROW = [
  ...edits("worker/cluster/relay-tree.ts", { "FAN_OUT = 13": "FAN_OUT = 2" }),
  ...treeAfter(10, 10),
];

test.for([
  { voters: "1", levels: 4, query: "" },
  { voters: "1", levels: 4, query: "?store=named" },
  { voters: "3", levels: 3, query: "" },
  { voters: "3", levels: 3, query: "?store=named" },
])(
  "calls through $levels levels of relays to $voters voters stay within the depth limit $query",
  { timeout: 180_000 },
  async ({ voters, levels, query }) => {
    const dataDir = makeTempDir("relay-depth");
    // Without the limit, the peaks show what the store would use.
    const options = { entry: ENTRY, rules: { depthMax: null }, without: NARROW };
    const edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: voters }, options);
    onTestFinished(async () => {
      await edge.stop();
      removeTempDir(dataDir);
    });
    const ask = async (route: string): Promise<unknown> =>
      jsonOf(await edge.fetch(`/crowd/${route}${query}`));
    await jsonOf(await answered(() => edge.fetch(`/crowd/puts/1${query}`)));
    await edge.platform.clear();

    /** Returns the deepest level that has got more calls than those that create its relays. */
    async function levelsInUse(): Promise<number> {
      const calls = Object.entries((await edge.platform.report()).attempts);
      const levelOf = (call: string): number =>
        Number(/^relay:.*:(\d)\.\d+ /.exec(call)?.[1] ?? -1);
      return 1 + Math.max(...calls.map(([call, count]) => (count > 1 ? levelOf(call) : -1)));
    }
    async function round(): Promise<void> {
      const caller = async (): Promise<unknown> => [await ask("increments/3"), await ask("gets/2")];
      await Promise.all(Array.from({ length: CALLERS }, caller));
    }

    // The voter creates relays while calls reach it through the others.
    for (let count = 0; count < ROUNDS_MAX && (await levelsInUse()) < levels; count += 1)
      await round();
    for (let count = 0; count < 4; count += 1) await round();
    expect(await levelsInUse()).toBe(levels);
    const { depthByEvent, depthByStub } = (await edge.platform.report()).peaks;
    // The Worker and the voter are part of the chain.
    expect(Math.min(depthByEvent, depthByStub)).toBeGreaterThanOrEqual(levels + 2);
    expect(Math.max(depthByEvent, depthByStub)).toBeLessThanOrEqual(DEFAULT_RULES.depthMax ?? 0);
  },
);
