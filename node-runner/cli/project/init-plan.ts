/**
 * Plans `quorate init`: the store for an existing Worker, a new Worker with the store, or one beside
 * the app. It only adds, and only what is missing, so a second run changes nothing.
 */
import { addAgentsNote } from "./agents-file.ts";
import { addDeploySettings } from "./deploy-settings.ts";
import { Draft, ProjectError } from "./draft.ts";
import { checkIsSource, exportStore } from "./entry-point.ts";
import { addFirstTest } from "./first-test.ts";
import { accessToStore } from "./frameworks.ts";
import type { Access } from "./frameworks.ts";
import { MANIFEST, addQuorate, addScript, addTestScript, addTools, scriptOf } from "./manifest.ts";
import { addWorker, workerName } from "./new-worker.ts";
import { decideBuilds, findPackageManager } from "./package-manager.ts";
import type { PackageManager } from "./package-manager.ts";
import { addSecrets, ignore, variableFiles } from "./secrets.ts";
import { addStoreToTests } from "./store-in-tests.ts";
import { addStoreWorker } from "./store-worker.ts";
import type { StoreWorkerOptions } from "./store-worker.ts";
import { manifestText } from "./templates.ts";
import { VITE_PLUGIN, hasVitePlugin } from "./vite-config.ts";
import { CONFIG_NAMES, bindStore, entryPoints } from "./wrangler-config.ts";
import { environmentsIn, isStoreBound } from "./wrangler-config.ts";

export interface InitOptions {
  /** The source file that gets the export, in place of the configuration's `main`. */
  readonly entry?: string | undefined;
  /** Asks for the store in a Worker of its own, in any project. */
  readonly isBeside?: boolean;
  readonly backupBucket?: string | undefined;
  /** `npm_config_user_agent`, which names the package manager that started init. */
  readonly userAgent?: string | undefined;
}

/** Where the store lives. */
interface Placement {
  /** The wrangler configuration of the Worker that holds the store. */
  readonly config: string;
  /** The packages that develop and deploy it. */
  readonly tools: readonly string[];
  /** The program and arguments that run the test, if one was added. */
  readonly testCommand: string | undefined;
}

/** The store is in the project's own Worker. */
export interface InApp extends Placement {
  readonly kind: "in-app";
  /** What runs and builds that Worker. */
  readonly bundler: "wrangler" | "vite";
  readonly isNewWorker: boolean;
}

/** The store is a Worker beside the app. */
export interface BesideApp extends Placement {
  readonly kind: "beside-app";
  readonly access: Access;
  readonly appConfig: string | undefined;
}

export interface InitPlan<Where = InApp | BesideApp> {
  readonly draft: Draft;
  readonly manager: PackageManager;
  readonly store: Where;
}

const FIRST_DEPLOY =
  "Your next deploy adds a Durable Object class. Cloudflare can't roll a Worker back past that, and " +
  "`wrangler versions upload` can't do it. So deploy this change by itself, with `wrangler deploy`. " +
  "A Worker with such a class also gets no preview URLs for its versions. To avoid all that, undo these changes, and run init with --beside.";

/** Writes nothing. Throws `ProjectError` if the store can't be added safely. */
export function planInit(folder: string, options: InitOptions = {}): InitPlan {
  const { entry, isBeside = false, backupBucket } = options;
  const draft = new Draft(folder);
  if (!draft.has(MANIFEST)) draft.create(MANIFEST, manifestText(workerName(folder)), "scripts");
  if (draft.data(MANIFEST)["name"] === "quorate") {
    throw new ProjectError(
      "this project is named quorate, so it can't depend on that package. Name another folder: npx quorate init ../my-worker",
    );
  }
  const manager = findPackageManager(draft, options.userAgent ?? "");
  const appConfig = CONFIG_NAMES.find((name) => draft.has(name));
  const access = entry === undefined ? accessToStore(draft, appConfig, isBeside) : undefined;
  checkCloudflareConfig(draft, { appConfig, access });
  let store: InApp | BesideApp;
  if (access === undefined) {
    store = addToApp(draft, appConfig, manager, options);
  } else {
    store = addBesideApp(draft, { access, appConfig, manager, backupBucket });
  }
  addQuorate(draft);
  addTools(draft, store.tools);
  decideBuilds(draft, manager);
  addAgentsNote(draft);
  return { draft, manager, store };
}

/**
 * Cloudflare's `cf` reads `cloudflare.config.ts`. That is a program, so init can't add a binding to it.
 * A framework's app needs none, since it can reach the store by its URL.
 */
function checkCloudflareConfig(
  draft: Draft,
  { appConfig, access }: { appConfig: string | undefined; access: Access | undefined },
): void {
  const name = "cloudflare.config.ts";
  if (!draft.has(name)) return;
  if (appConfig === undefined && access === undefined) {
    throw new ProjectError(
      `${name} configures this Worker, and init can't edit it. Export { PeerObject } from "quorate/edge" in the Worker, ` +
        "declare it there as a Durable Object with SQLite storage, bind it as PEER, and add the flag nodejs_compat. " +
        "Or give the store a Worker of its own: npx quorate init ../store",
    );
  }
  draft.notes.push(
    `${name} was not changed, so a Worker that is deployed from it has no binding to the store.`,
  );
}

function addBesideApp(draft: Draft, options: StoreWorkerOptions): BesideApp {
  const { access, appConfig } = options;
  const config = addStoreWorker(draft, options);
  // Only an app with a Worker of its own is sure to run in workerd, where the first test does.
  const hasOwnWorker = access === "objects" && appConfig !== undefined;
  const test = hasOwnWorker
    ? addFirstTest(draft, { config: appConfig, entries: entryPoints(draft, appConfig) })
    : undefined;
  if (test !== undefined) addTestScript(draft, test.command);
  if (appConfig !== undefined) addStoreToTests(draft);
  const tools = ["wrangler", ...(test?.tools ?? [])];
  return { kind: "beside-app", config, tools, access, appConfig, testCommand: test?.command };
}

function addToApp(
  draft: Draft,
  existing: string | undefined,
  manager: PackageManager,
  { entry, backupBucket }: InitOptions,
): InApp {
  const { config, isNewWorker, tools } = addWorker(draft, { existing, entry });

  const isBound = isStoreBound(draft, config);
  bindStore(draft, config, backupBucket);
  if (!isBound && existing !== undefined) draft.notes.push(FIRST_DEPLOY);
  const entries = entry === undefined ? entryPoints(draft, config) : [entry];
  if (entries.length === 0) {
    throw new ProjectError(`${config} has no main: add a Worker script first, and name it there`);
  }
  for (const file of entries) {
    if (entry === undefined) checkIsSource(draft, file);
    exportStore(draft, file, isBound);
  }
  const foreign = entryPoints(draft, config).find((main) => main.startsWith("@"));
  if (entry !== undefined && foreign !== undefined) {
    draft.notes.push(
      `The main of ${config} is ${foreign}, which doesn't export the store. Change it to ${entry}.`,
    );
  }
  addDeploySettings(draft, { config, entries, manager, hasPreviews: true });
  // Wrangler keeps the local store's data there.
  ignore(draft, ".wrangler");
  addSecrets(draft, variableFiles(draft, ".", environmentsIn(draft, config)));

  const test = addFirstTest(draft, { config, entries });
  if (test !== undefined) addTestScript(draft, test.command);
  const bundler = hasVitePlugin(draft) ? "vite" : "wrangler";
  addScript(draft, "dev", bundler === "vite" ? "vite" : "wrangler dev");
  if (bundler === "vite") addScript(draft, "build", "vite build");
  const hasPages = draft.data(config)["assets"] !== undefined;
  const mustBuild = bundler === "vite" || (hasPages && scriptOf(draft, "build") !== undefined);
  addScript(draft, "deploy", `${mustBuild ? `${manager.name} run build && ` : ""}wrangler deploy`);
  const bundlers = bundler === "vite" ? ["wrangler", VITE_PLUGIN] : ["wrangler"];
  const all = [...bundlers, ...tools, ...(test?.tools ?? [])];
  return { kind: "in-app", config, tools: all, bundler, isNewWorker, testCommand: test?.command };
}
