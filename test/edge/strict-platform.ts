/** Starts a Worker in local workerd inside the strict platform (`../worker/platform`), and operates it. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Plugin } from "esbuild";
import { bundle, startEdge, WORKER_NAME } from "../../node-runner/cli/dev/edge.ts";
import type { EdgeOptions, RunningEdge } from "../../node-runner/cli/dev/edge.ts";
import type { Edit } from "../sim/mutants/mutants.ts";
import { violations } from "../support/platform-violations.ts";
import { Inspector } from "../support/processes/inspector.ts";
import { checkReasons } from "../worker/platform/invariants.ts";
import type { Exemptions } from "../worker/platform/invariants.ts";
import { PLATFORM_PATH, RULES_VARIABLE, VIOLATIONS_PATH } from "../worker/platform/rules.ts";
import type { Invariant, Report, Rules, Violations } from "../worker/platform/rules.ts";
import { watchMemory } from "./memory-watch.ts";
import { originProxyAddress } from "./origin-proxy.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const WRAPPER = join(ROOT, "test", "worker", "platform", "index.ts");
const CLASSES = ["PeerObject", "LeaseHub", "Replica"];
const RESPONSE_MILLISECONDS = 60_000;

export interface StrictOptions {
  /** The Worker's module. The default is the production Worker. */
  readonly entry?: string;
  /** The rules that differ from `DEFAULT_RULES`. */
  readonly rules?: Partial<Rules>;
  /** Edits that take a remedy out of the sources, for a control. Each text must occur exactly once. */
  readonly without?: readonly Edit[];
  /** The invariants that the test breaks on purpose, each with its reason. */
  readonly exempt?: Exemptions;
}

export interface Platform {
  /** Changes rules. Objects keep running. */
  set(rules: Partial<Rules>): Promise<void>;
  /** The bill and the peaks since the start, or since the last `clear`. */
  report(): Promise<Report>;
  /** Returns the report, and starts a new one. That also starts a new day of the free plan. */
  clear(): Promise<Report>;
}

/** Returns edits of one file for `without`, such as lower limits. */
export function edits(file: string, replaced: Readonly<Record<string, string>>): Edit[] {
  return Object.entries(replaced).map(([find, replace]) => ({ file, find, replace }));
}

/** Like `startEdge`, on the strict platform. In a test, a violated invariant fails that test. */
export async function startStrict(
  options: EdgeOptions & StrictOptions,
): Promise<RunningEdge & { readonly platform: Platform }> {
  const rules = { originProxy: await originProxyAddress(), ...options.rules };
  const variables = { ...options.variables, [RULES_VARIABLE]: JSON.stringify(rules) };
  const { exempt = {} } = options;
  checkReasons(exempt);
  const script = await strictBundle(options);
  const inspectorPort = violations.isChecked ? 0 : undefined;
  const running = await startEdge({ ...options, variables, script, inspectorPort });
  const url = `http://127.0.0.1:${options.port}`;
  const edge = violations.isChecked ? await checked(running, url, exempt) : running;
  return { ...edge, platform: platformAt(url) };
}

/** Registers the edge as a source of violations. It keeps those that it has when it stops. */
async function checked(edge: RunningEdge, url: string, exempt: Exemptions): Promise<RunningEdge> {
  let found: Violations = {};
  let stopped: Promise<void> | undefined;
  const collect = async (): Promise<void> => {
    const signal = AbortSignal.timeout(RESPONSE_MILLISECONDS);
    const response = await fetch(url + VIOLATIONS_PATH, { signal });
    const taken = (await response.json()) as Violations;
    found = { ...taken, ...found };
  };
  const take = async (): Promise<string[]> => {
    if (stopped !== undefined) violations.sources.delete(take);
    // A concurrent test may stop its edge during the request. Stopping collects too.
    else await collect().catch((error: unknown) => stopped ?? Promise.reject(error as Error));
    const entries = Object.entries(found) as [Invariant, string][];
    found = {};
    return entries.filter(([name]) => !(name in exempt)).map((entry) => entry.join(": "));
  };
  violations.sources.add(take);

  const { port } = await edge.runtime.getInspectorURL();
  const inspector = await Inspector.open(Number(port), `user:${WORKER_NAME}`);
  void watchMemory(inspector, collect, (invariant, text) => (found[invariant] ??= text));
  const stop = async (): Promise<void> => {
    inspector.close();
    try {
      await collect();
    } finally {
      await edge.stop();
    }
  };
  return { ...edge, stop: () => (stopped ??= stop()) };
}

export function platformAt(url: string): Platform {
  const ask = async (method: string, body: string | null = null): Promise<Report> =>
    (await (await fetch(url + PLATFORM_PATH, { method, body })).json()) as Report;
  return {
    set: async (rules) => {
      await ask("PATCH", JSON.stringify(rules));
    },
    report: () => ask("GET"),
    clear: () => ask("DELETE"),
  };
}

/** Bundles the Worker and the wrapper into one module. */
export function strictBundle(options: Pick<StrictOptions, "entry" | "without">): Promise<string> {
  const { entry = join(ROOT, "worker", "index.ts"), without = [] } = options;
  const key = JSON.stringify([entry, without, readFileSync(import.meta.filename, "utf8")]);
  return bundle("strict:", [wrapping(entry), editing(without)], key);
}

function wrapping(entry: string): Plugin {
  const contents = [
    `import { strictObject, strictWorker } from ${JSON.stringify(WRAPPER)};`,
    `import * as worker from ${JSON.stringify(entry)};`,
    `export * from ${JSON.stringify(entry)};`,
    ...CLASSES.map((name) => `export const ${name} = strictObject(worker.${name});`),
    "export default strictWorker(worker.default);",
  ].join("\n");
  return {
    name: "strict",
    setup(build) {
      build.onResolve({ filter: /^strict:$/ }, () => ({ path: "entry", namespace: "strict" }));
      build.onLoad({ filter: /^/, namespace: "strict" }, () => ({ contents, resolveDir: ROOT }));
    },
  };
}

function editing(edits: readonly Edit[]): Plugin {
  const edited = new Map<string, string>();
  for (const { file, find, replace } of edits) {
    const path = join(ROOT, file);
    const parts = (edited.get(path) ?? readFileSync(path, "utf8")).split(find);
    if (parts.length !== 2) throw new Error(`${file} has ${parts.length - 1} times: ${find}`);
    edited.set(path, parts.join(replace));
  }
  return {
    name: "edits",
    setup(build) {
      if (edits.length === 0) return;
      build.onLoad({ filter: /\.ts$/, namespace: "file" }, ({ path }) => {
        const contents = edited.get(path);
        return contents === undefined ? undefined : { contents, loader: "ts" };
      });
    },
  };
}
