/** The cost gate, `npm run cost`: counts what ordinary calls cost, and fails if a count has changed. */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ensurePinnedNode, pinnedVersion } from "../../../node-runner/bin/download-node.js";
import { freePorts } from "../../support/processes/ports.ts";
import { folderOf, ROOT } from "../against/checkout.ts";
import { compareCosts, type Costs, RISE_MAX } from "./counts.ts";
import { runCounted } from "./run-counted.ts";

const FOLDER = "test/bench/cost";
const BASELINE = `${FOLDER}/baseline.json`;
const UPDATE = `run \`npm run cost -- --write\`, and commit ${BASELINE}`;
const USAGE = `npm run cost                       compares the counts with ${BASELINE}
npm run cost -- --write            also replaces that file
npm run cost -- --against COMMIT   compares them with a commit's, from 0.5.0 on`;
const NODE_VERSION = `v${pinnedVersion()}`;
const PROGRAMS = ["count-member.ts", "count-serverless.ts"];

interface Baseline {
  /** Another version of Node has other counts. */
  readonly node: string;
  readonly costs: Costs;
}

async function countCheckout(root: string): Promise<Costs> {
  const node = ensurePinnedNode();
  const [port] = await freePorts(1);
  const costs: Costs = {};
  for (const program of PROGRAMS) {
    Object.assign(costs, runCounted(join(root, FOLDER, program), String(port), node));
  }
  return costs;
}

/** Counts a commit's sources with this checkout's uses and libraries. */
async function countCommit(name: string): Promise<Costs> {
  using stack = new DisposableStack();
  const resolve = ["rev-parse", "--verify", `${name}^{commit}`];
  const commit = execFileSync("git", resolve, { cwd: ROOT, encoding: "utf8" }).trim();
  const root = folderOf(commit, stack);
  cpSync(join(ROOT, "test/bench"), join(root, "test/bench"), { recursive: true });
  return await countCheckout(root);
}

/** Returns whether the gate passes. */
async function main(): Promise<boolean> {
  const { values } = parseArgs({
    options: { write: { type: "boolean" }, against: { type: "string" }, help: { type: "boolean" } },
  });
  const { write = false, against, help = false } = values;
  if (help) {
    console.log(USAGE);
    return true;
  }
  if (!existsSync("/proc/self/io")) {
    throw new Error("The counts need /proc/self/io. Run this on Linux, such as in a container.");
  }
  const baseline: Baseline =
    against === undefined
      ? JSON.parse(readFileSync(join(ROOT, BASELINE), "utf8"))
      : { node: NODE_VERSION, costs: await countCommit(against) };
  if (baseline.node !== NODE_VERSION && !write) {
    const versions = `The baseline is for Node ${baseline.node}, and the pinned one is ${NODE_VERSION}.`;
    throw new Error(`${versions} So ${UPDATE}.`);
  }
  const costs = await countCheckout(ROOT);
  const { table, failures, hasFallen } = compareCosts(baseline.costs, costs);
  console.log(`The cost of one call, and its ratio to ${against ?? "the baseline"}:`);
  console.log([table, ...failures].join("\n\n"));
  if (write) {
    const written: Baseline = { node: NODE_VERSION, costs };
    writeFileSync(join(ROOT, BASELINE), `${JSON.stringify(written, undefined, 2)}\n`);
    console.log(`\nWrote ${BASELINE}. Give the reason for each rise in its commit.`);
    return true;
  }
  if (against === undefined && failures.length > 0) {
    const rule = `a count may rise by at most ${100 * RISE_MAX} %`;
    console.log(`\nFAILED cost: ${rule}. If the change is worth it, ${UPDATE} with the reason.`);
  } else if (against === undefined && hasFallen) {
    console.log(`\nFAILED cost: a count has fallen, which would hide a later rise. So ${UPDATE}.`);
    return false;
  }
  return failures.length === 0;
}

try {
  process.exitCode = (await main()) ? 0 : 1;
} catch (error) {
  console.log(`FAILED cost: ${(error as Error).message}`);
  process.exitCode = 2;
}
