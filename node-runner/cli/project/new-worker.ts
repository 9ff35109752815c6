/** Creates a Worker in a project that has none: on its own, or beside the pages that the project serves. */
import { basename } from "node:path";
import {
  OLDEST_WRANGLER,
  compatibilityDate,
  testedDate,
  workerdDate,
} from "./compatibility-date.ts";
import type { Draft } from "./draft.ts";
import { findPackage, isOlder } from "./edge-runtime.ts";
import { dependencyOn, isOlderThanTested, versionOf } from "./manifest.ts";
import { configText, tsconfigText, workerText } from "./templates.ts";
import { VITE_MIN, VITE_PLUGIN, addVitePlugin } from "./vite-config.ts";
import { entryPoints } from "./wrangler-config.ts";

export interface AddedWorker {
  readonly config: string;
  /** False if the project had the Worker's code already. */
  readonly isNewWorker: boolean;
  /** The packages that the new files need. */
  readonly tools: readonly string[];
}

const NEW_CONFIG = "wrangler.jsonc";
const TYPE_TOOLS = ["typescript", "@cloudflare/workers-types"];
/** Each of these may bring a workerd of its own. */
const RUNTIME_TOOLS = [
  "wrangler",
  VITE_PLUGIN,
  "@cloudflare/vitest-plugin",
  "@cloudflare/vitest-pool-workers",
];

/** A Worker's name has at most 63 lowercase letters, digits and inner dashes. */
export function workerName(folder: string): string {
  const dashed = basename(folder)
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, "-");
  const name = dashed.slice(0, 63).replaceAll(/^-|-$/g, "");
  // npm refuses to install a package into a project of the same name.
  return name === "" || name === "quorate" ? "my-worker" : name;
}

/** Adds whatever is missing of a Worker's code and configuration. `existing` names the project's configuration. */
export function addWorker(
  draft: Draft,
  { existing, entry }: { existing: string | undefined; entry: string | undefined },
): AddedWorker {
  if (existing !== undefined) {
    const hasCode = entry !== undefined || entryPoints(draft, existing).length > 0;
    if (hasCode || draft.data(existing)["assets"] === undefined) {
      return { config: existing, isNewWorker: false, tools: [] };
    }
    const { main, tools } = createBesidePages(draft);
    draft.insert(existing, { path: ["main"], value: main, isItem: false }, "main");
    return { config: existing, isNewWorker: true, tools };
  }
  const hasPages = isViteApp(draft);
  const create = hasPages ? createBesidePages : createAlone;
  const { main, tools } = entry === undefined ? create(draft) : { main: entry, tools: [] };
  const worker = { name: workerName(draft.folder), main: main.replaceAll("\\", "/") };
  const isBuiltByVite = hasPages || dependencyOn(draft, VITE_PLUGIN) !== undefined;
  const text = configText({ ...worker, date: dateForNewWorker(draft), isBuiltByVite });
  draft.create(NEW_CONFIG, text, "the Worker's settings");
  if (hasPages) {
    const value = { not_found_handling: "single-page-application" };
    draft.insert(NEW_CONFIG, { path: ["assets"], value, isItem: false }, "the pages");
    addVitePlugin(draft);
  }
  return { config: NEW_CONFIG, isNewWorker: entry === undefined, tools };
}

/** Returns a compatibility date that all of the project's tools can run. `appDate` is that of the app's Worker. */
export function dateForNewWorker(draft: Draft, appDate?: unknown): string {
  // A tool that isn't installed yet is only known to run the app, and what the oldest wrangler runs.
  const isLater = typeof appDate === "string" && appDate > OLDEST_WRANGLER.date;
  const certainDate = isLater ? appDate : OLDEST_WRANGLER.date;
  const limitOf = (tool: string): string | undefined => {
    if (dependencyOn(draft, tool) === undefined) return undefined;
    const folder = findPackage(tool, draft.folder);
    const released = folder === undefined ? undefined : workerdDate(folder);
    return released ?? (isOlderThanTested(draft, tool) ? certainDate : undefined);
  };
  const date = compatibilityDate(RUNTIME_TOOLS.map(limitOf));
  if (date !== testedDate()) {
    draft.notes.push(
      `The new Worker has the compatibility_date ${date}, because the project's version of Cloudflare's tools ` +
        `may refuse a later one. Once you have upgraded them, raise it to ${testedDate()}.`,
    );
  }
  return date;
}

/** Whether Vite builds pages here, and can build a Worker with them. */
function isViteApp(draft: Draft): boolean {
  if (dependencyOn(draft, "vite") === undefined || !draft.has("index.html")) return false;
  const version = versionOf(draft, "vite");
  if (version === undefined || !isOlder(version, VITE_MIN)) return true;
  draft.notes.push(
    `The Worker runs apart from your pages, because ${VITE_PLUGIN} needs Vite ${VITE_MIN}, and the project has ${version}.`,
  );
  return false;
}

function createAlone(draft: Draft): { main: string; tools: string[] } {
  const isFree = (stem: string): boolean => !draft.has(`${stem}.ts`) && !draft.has(`${stem}.js`);
  const main = `${["src/index", "src/worker"].find(isFree) ?? "src/quorate"}.ts`;
  draft.create(main, workerText("/", true), "a Worker that uses the store");
  if (draft.has("tsconfig.json")) return { main, tools: [] };
  draft.create("tsconfig.json", tsconfigText("project"), "the types of Workers");
  return { main, tools: TYPE_TOOLS };
}

/** The Worker gets a folder of its own, because its globals conflict with those of the pages. */
function createBesidePages(draft: Draft): { main: string; tools: string[] } {
  const folder = draft.has("worker") ? "quorate-worker" : "worker";
  const isTypeScript = draft.has("tsconfig.json");
  const main = `${folder}/index.${isTypeScript ? "ts" : "js"}`;
  draft.create(main, workerText("/api/visits", isTypeScript), "a Worker that uses the store");
  if (!isTypeScript) return { main, tools: [] };
  draft.create(`${folder}/tsconfig.json`, tsconfigText("folder"), "the types of Workers");
  if (draft.data("tsconfig.json")["references"] !== undefined) {
    const reference = { path: ["references"], value: { path: `./${folder}` }, isItem: true };
    draft.insert("tsconfig.json", reference, "a reference to the Worker");
  }
  return { main, tools: TYPE_TOOLS };
}
