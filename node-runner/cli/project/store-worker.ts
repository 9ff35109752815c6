/**
 * Sets up the store as a Worker of its own, in a folder of the app's project. An app with a
 * wrangler configuration reaches it through a binding, and any other by its URL.
 */
import { valueAt } from "./config-format.ts";
import { addDeploySettings, checkSecrets } from "./deploy-settings.ts";
import type { Draft } from "./draft.ts";
import { appPort } from "./frameworks.ts";
import type { Access } from "./frameworks.ts";
import { addScript, dependencyOn, versionOf } from "./manifest.ts";
import { isOlder } from "./edge-runtime.ts";
import { hasVitePlugin } from "./vite-config.ts";
import { dateForNewWorker, workerName } from "./new-worker.ts";
import type { PackageManager } from "./package-manager.ts";
import { addSecrets, addVariable, ignore, isIgnored, variableFiles } from "./secrets.ts";
import { STORE_WORKER_TEXT, configText } from "./templates.ts";
import {
  STORE_BINDING,
  STORE_CLASS,
  STORE_CONFIG,
  STORE_FOLDER,
  bindStore,
  prepareRuntime,
  checkNameIsFree,
  environmentsIn,
  sectionsIn,
} from "./wrangler-config.ts";
import type { Section } from "./wrangler-config.ts";

const MAIN = `${STORE_FOLDER}/index.ts`;
const LOCAL_PORT = 8787;

/** The store's environment that all previews of the app share. A preview's service binding calls a deployed Worker. */
const PREVIEWS = "previews";

export interface StoreWorkerOptions {
  readonly access: Access;
  /** The app's wrangler configuration, if it has one. */
  readonly appConfig: string | undefined;
  readonly manager: PackageManager;
  readonly backupBucket: string | undefined;
}

/** Returns the name of the store's configuration. */
export function addStoreWorker(draft: Draft, options: StoreWorkerOptions): string {
  const { access, appConfig, manager, backupBucket } = options;
  if (!draft.has(STORE_CONFIG)) createWorker(draft, appConfig);
  const form = access === "objects" ? OBJECTS : SERVICE;
  for (const section of appConfig === undefined ? [] : sectionsIn(draft, appConfig)) {
    if (access === "objects") prepareRuntime(section);
    bind(section, [], form, storeName(draft, section.environment));
    if (section.get("previews") !== undefined) {
      bind(section, ["previews"], form, storeName(draft, PREVIEWS));
    }
    checkSecrets(section, draft.notes);
  }
  bindStore(draft, STORE_CONFIG, backupBucket);
  addDeploySettings(draft, { config: STORE_CONFIG, entries: [MAIN], manager, hasPreviews: false });

  ignore(draft, ".wrangler");
  const own = variableFiles(draft, STORE_FOLDER, environmentsIn(draft, STORE_CONFIG));
  const app =
    appConfig === undefined
      ? [dotEnvFile(draft)]
      : variableFiles(draft, ".", environmentsIn(draft, appConfig));
  addSecrets(draft, [...own, ...app]);
  addVariable(draft, own, {
    name: "QUORATE_ORIGINS",
    comment: "The origins whose pages may call the store.",
    make: () => `http://localhost:${appPort(draft, access)}`,
  });
  addVariable(draft, app, {
    name: "QUORATE_URL",
    comment: "The URL of the store's Worker.",
    make: () => `http://localhost:${LOCAL_PORT}`,
  });
  if (appConfig !== undefined) shareRegistry(draft);
  addScript(draft, "store:dev", `wrangler dev --config ${STORE_CONFIG}`);
  addScript(draft, "store:deploy", `wrangler deploy --config ${STORE_CONFIG}`);
  return STORE_CONFIG;
}

/**
 * A local binding finds its Worker in a registry. Wrangler and Cloudflare's plugin for Vite have
 * different ones by default, and both read this variable from `.env`.
 */
function shareRegistry(draft: Draft): void {
  const name = "CLOUDFLARE_DEV_REGISTRY_PATH";
  // From version 6 on, Astro's adapter contains the plugin.
  const usesPlugin = hasVitePlugin(draft) || !isOlder(versionOf(draft, "astro") ?? "0", "6");
  if (!usesPlugin || draft.read(".env")?.includes(name)) return;
  const lines = [
    "# The dev server finds the local store through this folder.",
    `${name}=.wrangler/registry`,
  ];
  draft.append(".env", lines, name);
  draft.notes.push(
    `If the app is bound to other local Workers, set their ${name} to the same folder.`,
  );
}

function createWorker(draft: Draft, appConfig: string | undefined): void {
  const {
    name: appName,
    account_id: account,
    compatibility_date: appDate,
  } = appConfig === undefined ? {} : draft.data(appConfig);
  const app = workerName(typeof appName === "string" ? appName : draft.folder);
  const date = dateForNewWorker(draft, appDate);
  // The name leaves room for an environment's suffix.
  const worker = { name: `${app.slice(0, 40)}-store`, main: "index.ts", date };
  draft.create(MAIN, STORE_WORKER_TEXT, "the store's Worker");
  draft.create(STORE_CONFIG, configText({ ...worker, root: "../" }), "its settings");
  const set = (path: string[], value: unknown): void =>
    draft.insert(STORE_CONFIG, { path, value, isItem: false }, "its settings");
  // Otherwise wrangler moves to a free port, and the app's URL would be wrong.
  set(["dev", "port"], LOCAL_PORT);
  // A service binding stays within one account.
  if (account !== undefined) set(["account_id"], account);
}

/** Returns the Worker's name in one of the store's environments, and creates that environment. */
function storeName(draft: Draft, environment: string | undefined): unknown {
  const store = draft.data(STORE_CONFIG);
  if (environment === undefined) return store["name"];
  const own = valueAt(store, ["env", environment]);
  const name = valueAt(own, ["name"]) ?? `${String(store["name"])}-${environment}`;
  if (own !== undefined) return name;
  const insertion = { path: ["env", environment], value: { name }, isItem: false };
  draft.insert(STORE_CONFIG, insertion, `the environment ${environment}`);
  return name;
}

/** How a configuration spells a binding to another Worker. */
interface BindingForm {
  readonly list: readonly string[];
  readonly name: string;
  readonly nameKey: string;
  readonly workerKey: string;
  readonly more?: object;
}

const SERVICE: BindingForm = {
  list: ["services"],
  name: "STORE",
  nameKey: "binding",
  workerKey: "service",
};
const OBJECTS: BindingForm = {
  list: ["durable_objects", "bindings"],
  name: STORE_BINDING,
  nameKey: "name",
  workerKey: "script_name",
  more: { class_name: STORE_CLASS },
};

/** Binds `worker` in the part of the app's section at `path`. */
function bind(section: Section, path: readonly string[], form: BindingForm, worker: unknown): void {
  const { list, name, nameKey, workerKey, more } = form;
  const bound = section.list(...path, ...list).find((each) => valueAt(each, [nameKey]) === name);
  if (bound !== undefined) {
    if (valueAt(bound, [workerKey]) === worker) return;
    throw section.refusal(`binds ${name} to another Worker: rename that binding first`);
  }
  if (path.length === 0) checkNameIsFree(section, name);
  const binding = { [nameKey]: name, ...more, [workerKey]: worker };
  section.append([...path, ...list], binding, `the binding ${name}`);
}

/** Every framework reads `.env`. One that git doesn't ignore may be committed, so it gets no secret. */
function dotEnvFile(draft: Draft): string {
  if (!draft.has(".env") || isIgnored(draft, ".env")) return ".env";
  if (dependencyOn(draft, "nuxt")) draft.notes.push("Start Nuxt with `--dotenv .env.local`.");
  return ".env.local";
}
