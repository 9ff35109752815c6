/**
 * Lets an app's tests reach the store beside it. Cloudflare's plugin for vitest starts only the app's
 * Worker, so the store's must be listed among its auxiliary Workers.
 */
import type { Draft } from "./draft.ts";
import { workerdTestConfigs } from "./first-test.ts";
import { literalAt, withFirstItem, withImport, withoutComments } from "./source-text.ts";
import { TEST_WORKER_TEXT, TEST_WORKER_TYPES } from "./templates.ts";
import { STORE_FOLDER } from "./wrangler-config.ts";

const STEM = `${STORE_FOLDER}/test-worker`;
const MODULE = `./${STEM}.mjs`;

/** The beginning of the plugin's options, which an arrow function may return. */
const PLUGIN_OPTIONS = /\bcloudflareTest\s*\(\s*(?:(?:async\s*)?\([^()]*\)\s*=>\s*\(\s*)?\{/;

export function addStoreToTests(draft: Draft): void {
  for (const file of workerdTestConfigs(draft)) {
    const text = draft.read(file) ?? "";
    // The project may start the store in a way of its own.
    if (withoutComments(text).includes(`${STORE_FOLDER}/`)) continue;
    if (!draft.has(`${STEM}.mjs`)) {
      draft.create(`${STEM}.mjs`, TEST_WORKER_TEXT, "builds the store for tests");
    }
    if (file.endsWith("ts") && !draft.has(`${STEM}.d.mts`)) {
      draft.create(`${STEM}.d.mts`, TEST_WORKER_TYPES, "its types");
    }
    const edited = withStoreWorker(text);
    if (edited === undefined) {
      draft.notes.push(
        `Your tests need the store. In ${file}, import { storeWorker } from "${MODULE}", ` +
          "and add storeWorker() to the list miniflare.workers in the options of Cloudflare's plugin.",
      );
    } else {
      draft.extend(file, withImport(edited, "storeWorker", MODULE), "the store's Worker");
    }
  }
}

/** Returns undefined unless the plugin's options are a literal whose list of Workers is certain. */
function withStoreWorker(text: string): string | undefined {
  const code = withoutComments(text);
  const [wrangler = ""] = /\bwrangler\s*:\s*\{[^}]*\}/.exec(code) ?? [];
  const [, environment = ""] = /\benvironment\s*:\s*(["'][\w-]+["'])\s*[,}]/.exec(wrangler) ?? [];
  if (environment === "" && /\benvironment\b/.test(wrangler)) return undefined;
  const call = `storeWorker(${environment})`;
  const insert = (path: readonly string[], item: string): string | undefined => {
    const offset = literalAt(text, path, PLUGIN_OPTIONS);
    return offset === undefined ? undefined : withFirstItem(text, offset, item);
  };
  if (/\bworkers\s*[:,}]/.test(code)) return insert(["miniflare", "workers"], call);
  if (/\bminiflare\s*[:,}]/.test(code)) return insert(["miniflare"], `workers: [${call}]`);
  return insert([], `miniflare: { workers: [${call}] }`);
}
