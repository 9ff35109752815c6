/**
 * The wrangler settings that the store needs once it is deployed: previews, code updates, routes
 * beside static assets, logs and secrets. Where a setting would also change how the rest of the app
 * behaves, the user gets a note instead of an edit.
 */
import { OLDEST_WRANGLER } from "./compatibility-date.ts";
import { isTable, valueAt } from "./config-format.ts";
import { ProjectError } from "./draft.ts";
import type { Draft } from "./draft.ts";
import { findPackage, isOlder } from "./edge-runtime.ts";
import { versionOf } from "./manifest.ts";
import type { PackageManager } from "./package-manager.ts";
import { SECRET_NAMES } from "./secrets.ts";
import { withoutComments } from "./source-text.ts";
import { STORE_BINDING, STORE_CLASS, setNewStoreDefaults, sectionsIn } from "./wrangler-config.ts";
import type { Section } from "./wrangler-config.ts";

/** The first release of wrangler that knows each setting. */
const SINCE = { previews: "4.135", code_update_strategy: "4.141" };

/** A checkpoint of a large store takes up to about a third of this. */
const CPU_MILLISECONDS_MIN = 1000;

const STORE_ROUTE = "/store/*";
const API_ROUTE = "/api/*";

interface DeployedWorker {
  readonly config: string;
  /** Its entry points. */
  readonly entries: readonly string[];
  readonly manager: PackageManager;
  readonly hasPreviews: boolean;
}

export function addDeploySettings(draft: Draft, worker: DeployedWorker): void {
  const { config, entries, manager, hasPreviews } = worker;
  const version = versionOf(draft, "wrangler");
  const upgrade = `Run \`${manager.add} -D wrangler@latest\`, and then init again`;
  // Without an installation, the version is only the lowest that the project's range allows.
  const isInstalled = findPackage("wrangler", draft.folder) !== undefined;
  if (isInstalled && version !== undefined && isOlder(version, OLDEST_WRANGLER.version)) {
    throw new ProjectError(
      `the store needs wrangler ${OLDEST_WRANGLER.version} or newer, and the project has ${version}. ${upgrade}`,
    );
  }
  const lacking = new Set<string>();
  const knows = (setting: keyof typeof SINCE): boolean => {
    const isKnown = version === undefined || !isOlder(version, SINCE[setting]);
    if (!isKnown) lacking.add(`${setting} (${SINCE[setting]})`);
    return isKnown;
  };
  const source = entries.map((file) => withoutComments(draft.read(file) ?? "")).join("\n");
  const hasOwnObjects = sectionsIn(draft, config).some(namesOwnClass);
  for (const section of sectionsIn(draft, config)) {
    if (knows("code_update_strategy")) updateAtOnce(section, hasOwnObjects, draft.notes);
    if (hasPreviews && knows("previews") && !section.inherits("previews")) bindPreviews(section);
    if (hasFallback(section)) routeStore(section, source, draft.notes);
    checkCpuLimit(section, draft.notes);
    checkLogs(section, draft.notes);
    checkSecrets(section, draft.notes);
  }
  if (lacking.size === 0) return;
  draft.notes.push(
    `wrangler ${version} is too old for these settings, which were left out: ${[...lacking].join(", ")}. ${upgrade}.`,
  );
}

/** An app's Durable Object needs no binding: `ctx.exports` and other Workers reach it too. */
function namesOwnClass(section: Section): boolean {
  const bound = section
    .list("durable_objects", "bindings")
    .filter((binding) => valueAt(binding, ["script_name"]) === undefined)
    .map((binding) => valueAt(binding, ["class_name"]));
  const migrated = section
    .list("migrations")
    .filter(isTable)
    .flatMap((migration) => Object.values(migration).filter(Array.isArray).flat())
    .map((named: unknown) => valueAt(named, ["to"]) ?? named);
  const exported = Object.keys(section.get("exports") ?? {}).filter(
    (name) => section.get("exports", name, "type") === "durable-object",
  );
  return [...bound, ...migrated, ...exported].some((name) => name !== STORE_CLASS);
}

/** Otherwise the store keeps its old code, variables and secrets for up to 5 minutes after a deploy. */
function updateAtOnce(section: Section, hasOwnObjects: boolean, notes: string[]): void {
  const path = ["durable_objects", "code_update_strategy"];
  if (section.get(...path) !== undefined) return;
  if (!hasOwnObjects) return section.set(path, { mode: "immediate" }, "code_update_strategy");
  notes.push(
    "After a deploy, the store may keep its old code and secrets for 5 minutes. To restart it, and your other " +
      `Durable Objects, at once, set ${path.join(".")}.mode to "immediate" in ${section.title}.`,
  );
}

/** A preview inherits no binding. With this one, each gets an empty store of its own. */
function bindPreviews(section: Section): void {
  const path = ["previews", "durable_objects", "bindings"];
  if (section.list(...path).some((each) => valueAt(each, ["name"]) === STORE_BINDING)) return;
  section.append(
    path,
    { name: STORE_BINDING, class_name: STORE_CLASS },
    "a store for each preview",
  );
  setNewStoreDefaults(section, ["previews"]);
}

/** Whether Cloudflare answers a browser's navigation to an unknown path without calling the Worker. */
function hasFallback(section: Section): boolean {
  return (section.get("assets", "not_found_handling") ?? "none") !== "none";
}

/** With a list in `run_worker_first`, no other path reaches the Worker, not even from `fetch`. */
function routeStore(section: Section, source: string, notes: string[]): void {
  const path = ["assets", "run_worker_first"];
  const what = `${STORE_ROUTE} in run_worker_first`;
  const routes = section.get(...path);
  if (routes === true) return;
  if (Array.isArray(routes)) {
    // Wrangler refuses a route that another one covers.
    const covers = (route: unknown): boolean =>
      typeof route === "string" && route.endsWith("*") && "/store/".startsWith(route.slice(0, -1));
    if (routes.some(covers)) return;
    if (!routes.some((route) => String(route).startsWith("/store/"))) {
      return section.append(path, STORE_ROUTE, what);
    }
  }
  const paths = [...source.matchAll(/["'`]\/([^"'`/]*)/g)].map(([, first]) => first);
  const isListComplete = paths.includes("api") && paths.every((p) => p === "api" || p === "store");
  if (routes === undefined && isListComplete) {
    section.set(path, [API_ROUTE, STORE_ROUTE], what);
    notes.push(
      `Only ${API_ROUTE} and ${STORE_ROUTE} reach the Worker; other paths get your pages. ` +
        `List any further route of the Worker in ${path.join(".")} of ${section.title}.`,
    );
    return;
  }
  notes.push(
    "Your fallback page hides the console at /store/console. If you serve it, list " +
      `"${STORE_ROUTE}" and all other routes of the Worker in ${path.join(".")} of ${section.title}.`,
  );
}

function checkCpuLimit(section: Section, notes: string[]): void {
  const limit = section.get("limits", "cpu_ms");
  if (typeof limit !== "number" || limit >= CPU_MILLISECONDS_MIN) return;
  notes.push(
    `limits.cpu_ms also applies to the store, and ${limit} ms can fail its writes once it is large. ` +
      `Raise it to at least ${CPU_MILLISECONDS_MIN} in ${section.title}.`,
  );
}

function checkLogs(section: Section, notes: string[]): void {
  for (const path of [["observability"], ["previews", "observability"]]) {
    const isLogging = section.get(...path, "logs", "enabled") ?? section.get(...path, "enabled");
    if (isLogging !== true || section.get(...path, "logs", "invocation_logs") !== undefined)
      continue;
    notes.push(
      "Invocation logs record the keys in URLs, and the tokens of WebSockets. If you serve the store's " +
        `HTTP API, set ${path.join(".")}.logs.invocation_logs to false in ${section.title}.`,
    );
  }
}

/** Wrangler refuses to deploy without a required secret, so the user decides. */
export function checkSecrets(section: Section, notes: string[]): void {
  if (section.get("secrets") === undefined) return;
  const missing = SECRET_NAMES.filter(
    (name) => !section.list("secrets", "required").includes(name),
  );
  if (missing.length === 0) return;
  notes.push(
    `Wrangler loads only the secrets in secrets.required of ${section.title}. ` +
      `Add ${missing.join(" and ")} there if you use the store's HTTP API.`,
  );
}
