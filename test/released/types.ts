/** The types of all the package's entries, and the file in which a release's are kept. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { readTypes } from "./type-graph.ts";
import type { TypeGraph, TypedModule } from "./type-graph.ts";

const ROOT = join(import.meta.dirname, "..", "..");

export const TYPES_FILE = "types.json.gz";

/** The types whose members may change, although public types mention them. */
const INTERNALS: ReadonlySet<string> = new Set([
  // Apps export these classes, and only the edge calls them.
  "PeerObject",
  "LeaseHub",
  "Replica",
  "VoterStub",
  "LeaseHubStub",
  "ReplicaStub",
  // The package's parts pass these to each other. No entry exports them.
  "AppTypes",
  "Endpoints",
  "FunctionRunner",
  "HttpFallback",
  "QueueDefinition",
  "RunnerOptions",
  "RunState",
  "Surroundings",
]);

interface Conditions {
  readonly types?: string;
  readonly import?: Conditions;
}

/** The source of each entry in the `exports` of `package.json`. */
function entries(): TypedModule[] {
  const manifest = readFileSync(join(ROOT, "package.json"), "utf8");
  const { exports } = JSON.parse(manifest) as { exports: Record<string, Conditions> };
  return Object.entries(exports).flatMap(([entry, conditions]) => {
    const { types } = conditions.import ?? conditions;
    if (types === undefined) return [];
    const source = types.replace("./dist/", "").replace(".d.ts", ".ts");
    const [folder = ""] = source.split("/");
    return {
      name: entry.replace(".", "quorate"),
      file: join(ROOT, source),
      project: join(ROOT, folder, "tsconfig.json"),
    };
  });
}

export function offeredTypes(): TypeGraph {
  return readTypes(entries(), INTERNALS);
}

export function recordTypes(folder: string): void {
  writeFileSync(join(folder, TYPES_FILE), gzipSync(JSON.stringify(offeredTypes()), { level: 9 }));
}

export function recordedTypes(folder: string): TypeGraph {
  return JSON.parse(gunzipSync(readFileSync(join(folder, TYPES_FILE))).toString()) as TypeGraph;
}
