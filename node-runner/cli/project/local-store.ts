/**
 * Finds where a project's store runs during development. The host is always this machine:
 * `QUORATE_URL` is not read, because it may name a deployed store.
 */
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { valueAt } from "./config-format.ts";
import { Draft, ProjectError } from "./draft.ts";
import { scriptedPort } from "./frameworks.ts";
import { readLocalSecrets } from "./local-secrets.ts";
import { MANIFEST, dependencyOn, scriptOf } from "./manifest.ts";
import { withoutComments } from "./source-text.ts";
import { hasVitePlugin } from "./vite-config.ts";
import { CONFIG_NAMES, STORE_CONFIG, entryPoints, isStoreBound } from "./wrangler-config.ts";

export interface LocalStore {
  /** Undefined if the Worker's entry point shows no sign of the HTTP API. */
  readonly url: string | undefined;
  readonly secret: string | undefined;
  /** The script of `package.json` that starts it. */
  readonly script: string;
}

const WRANGLER_PORT = 8787;
const VITE_PORT = 5173;

/** These give a dev server other settings than those that are read here, which may name a deployed store. */
const OTHER_SETTINGS = /\s(--(remote|env|config|var)|-[rec])\b|\bCLOUDFLARE_ENV=/;

/** Returns the store of the project that contains `folder`, if it has one. */
export function findLocalStore(folder: string): LocalStore | undefined {
  try {
    const path = resolve(folder);
    if (existsSync(join(path, MANIFEST))) return storeOf(new Draft(path));
    return dirname(path) === path ? undefined : findLocalStore(dirname(path));
  } catch (error) {
    // A project that can't be read must not stop a command that is meant for a member.
    if (error instanceof ProjectError || Object.hasOwn(Object(error), "syscall")) return undefined;
    throw error;
  }
}

function storeOf(draft: Draft): LocalStore | undefined {
  if (dependencyOn(draft, "quorate") === undefined) return undefined;
  const config = [STORE_CONFIG, ...CONFIG_NAMES].find((name) => draft.has(name));
  if (config === undefined || !isStoreBound(draft, config)) return undefined;
  const { variables } = readLocalSecrets(join(draft.folder, dirname(config)));
  // Such a Worker passes calls on to members, which may be deployed ones.
  const peers =
    variables["QUORATE_PEERS"] ?? valueAt(draft.data(config), ["vars", "QUORATE_PEERS"]);
  if (peers) return undefined;
  const script = config === STORE_CONFIG ? "store:dev" : "dev";
  const command = (scriptOf(draft, script) ?? "").replace(`--config ${config}`, "");
  if (OTHER_SETTINGS.test(command)) return undefined;
  const path = basePathOf(draft, config);
  return {
    url: path === undefined ? undefined : `http://localhost:${portOf(draft, config)}${path}`,
    secret: variables["QUORATE_SECRET"],
    script,
  };
}

function portOf(draft: Draft, config: string): number {
  const given = valueAt(draft.data(config), ["dev", "port"]);
  const port = typeof given === "number" ? given : WRANGLER_PORT;
  if (config === STORE_CONFIG) return port;
  return scriptedPort(draft) ?? (hasVitePlugin(draft) ? VITE_PORT : port);
}

function basePathOf(draft: Draft, config: string): string | undefined {
  const [main = ""] = entryPoints(draft, config);
  const code = withoutComments(draft.read(join(dirname(config), main)) ?? "");
  if (!/\bcreateApp\(|\bdefault\b[^}]*\}\s*from\s*.quorate\/edge/.test(code)) return undefined;
  return /\bbasePath:\s*["'`](\/[\w/-]*)/.exec(code)?.[1] ?? "";
}
