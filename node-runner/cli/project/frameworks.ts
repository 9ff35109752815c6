/**
 * Decides whether the store becomes a Worker of its own. It does unless the project has a Worker
 * whose source can export a Durable Object, or is so empty that init can write one.
 */
import { ProjectError } from "./draft.ts";
import type { Draft } from "./draft.ts";
import { isSource } from "./entry-point.ts";
import { dependencyOn, scriptOf } from "./manifest.ts";
import { hasVitePlugin } from "./vite-config.ts";
import { STORE_CONFIG, entryPoints, isStoreBound } from "./wrangler-config.ts";

/** How an app reaches the store beside it: by its Durable Objects, a service binding or its URL. */
export type Access = "objects" | "service" | "url";

/** These may overwrite a `main` that looks like a source file, or run their dev server without it. */
const IGNORING_MAIN = ["@sveltejs/kit", "astro", "nuxt", "@react-router/dev"];

/**
 * Returns undefined if the store goes into the project's own Worker, which `config` describes.
 * `isAsked` stands for `--beside`.
 */
export function accessToStore(
  draft: Draft,
  config: string | undefined,
  isAsked: boolean,
): Access | undefined {
  const isChosen = isAsked || draft.has(STORE_CONFIG);
  const ignoresMain = IGNORING_MAIN.some((name) => dependencyOn(draft, name) !== undefined);
  if (config === undefined) return isChosen || ignoresMain || isOtherApp(draft) ? "url" : undefined;
  if (isStoreBound(draft, config)) {
    if (!isAsked) return undefined;
    throw new ProjectError(
      `${config} has the store already, and one beside it would be empty. To move the data, make a new store with ` +
        "`npx quorate init ../store`, and use `quorate export` and `quorate import`",
    );
  }
  const mains = entryPoints(draft, config);
  const hasSource = mains.some((main) => isSource(draft, main));
  // With Cloudflare's plugin, the dev server runs the project's own entry point in workerd.
  if (hasSource && (!ignoresMain || hasVitePlugin(draft))) return isChosen ? "objects" : undefined;
  const isGenerated = ignoresMain || mains.length > 0;
  const hasOnlyPages = draft.data(config)["assets"] !== undefined;
  return isChosen || isGenerated || (!hasOnlyPages && isOtherApp(draft)) ? "service" : undefined;
}

/** Whether the project is run or built by a tool to which init can't add a Worker. */
function isOtherApp(draft: Draft): boolean {
  const isVitePage = dependencyOn(draft, "vite") !== undefined && draft.has("index.html");
  if (isVitePage || draft.has("cloudflare.config.ts")) return false;
  const scripts = ["dev", "build", "start"].flatMap((name) => scriptOf(draft, name) ?? []);
  // `tsc` alone makes no app, and a new TypeScript project often has that script.
  return scripts.some((script) => !/^(wrangler\b|quorate\b|tsc\b[^&;|]*$)/.test(script));
}

/** Returns the port that the script `dev` names. */
export function scriptedPort(draft: Draft): number | undefined {
  const [, port] = /\s(?:--port|-p)[= ](\d+)/.exec(scriptOf(draft, "dev") ?? "") ?? [];
  return port === undefined ? undefined : Number(port);
}

/** The default ports of dev servers. The first dependency that a project has decides. */
const PORTS = [
  ["astro", 4321],
  ["nuxt", 3000],
  ["next", 3000],
  ["@sveltejs/kit", 5173],
  ["@react-router/dev", 5173],
  ["vite", 5173],
] as const;

/** Returns the port of the app's dev server. Wrangler takes the one after the store's. */
export function appPort(draft: Draft, access: Access): number {
  const [, usual] = PORTS.find(([name]) => dependencyOn(draft, name) !== undefined) ?? [];
  return scriptedPort(draft) ?? usual ?? (access === "objects" ? 8788 : 3000);
}
