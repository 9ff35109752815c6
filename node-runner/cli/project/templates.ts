/** The texts of the files that `quorate init` creates. */

export function manifestText(name: string): string {
  return `${JSON.stringify({ name, private: true, type: "module" }, null, 2)}\n`;
}

const MINIFY_SETTINGS = `
  // A minified Worker starts faster. The source maps keep its stack traces readable.
  "minify": true,
  "keep_names": false,`;

/** `root` is the path from the configuration to the project. Vite ignores wrangler's `minify`, with a warning. */
export function configText(worker: {
  name: string;
  main: string;
  date: string;
  root?: string;
  isBuiltByVite?: boolean;
}): string {
  return `// https://developers.cloudflare.com/workers/wrangler/configuration/
{
  "$schema": "${worker.root ?? ""}node_modules/wrangler/config-schema.json",
  "name": "${worker.name}",
  "main": "${worker.main}",
  "compatibility_date": "${worker.date}",${worker.isBuiltByVite === true ? "" : MINIFY_SETTINGS}
  "upload_source_maps": true,
  // Invocation logs would record the keys in URLs, and the tokens of WebSockets.
  "observability": { "enabled": true, "logs": { "invocation_logs": false } }
}
`;
}

/** A Worker that serves the store below `/store`, and counts the visits of `route`. */
export function workerText(route: string, isTypeScript: boolean): string {
  const [types, parameters] = isTypeScript
    ? [
        '\nimport type { StoreEnv } from "quorate/edge";',
        "(request: Request, env: StoreEnv): Promise<Response>",
      ]
    : ["", "(request, env)"];
  return `import { createApp, openStore } from "quorate/edge";${types}

export { PeerObject } from "quorate/edge";

const edge = createApp({ basePath: "/store" });

export default {
  async fetch${parameters} {
    const { pathname } = new URL(request.url);
    // The store's HTTP API and its console (/store/console). Callers present QUORATE_SECRET or a token.
    if (pathname.startsWith("/store/")) return edge.fetch(request, env);
    if (pathname !== "${route}") return new Response("not found\\n", { status: 404 });
    return new Response(\`visit \${await openStore(env).increment("visits")}\\n\`);
  },
};
`;
}

export const STORE_WORKER_TEXT = `// The store, its HTTP API and its console (/console). Callers present QUORATE_SECRET or a token.
export { default, PeerObject } from "quorate/edge";
`;

/** vitest reads Vite's configuration too, and doesn't start with this plugin. */
export const PLUGIN_CALL = "process.env.VITEST ? [] : cloudflare()";

export const VITE_CONFIG_TEXT = `import { cloudflare } from "@cloudflare/vite-plugin";
import { defineConfig } from "vite";

export default defineConfig({ plugins: [${PLUGIN_CALL}] });
`;

/** For a whole project, or for a Worker's folder beside code that has other globals. */
export function tsconfigText(scope: "project" | "folder"): string {
  const buildInfo = '\n    "tsBuildInfoFile": "../node_modules/.tmp/worker.tsbuildinfo",';
  return `{
  "compilerOptions": {${scope === "folder" ? buildInfo : ""}
    "target": "ES2024",
    "lib": ["ES2024"],
    "module": "ESNext",
    "moduleResolution": "Bundler",
    "types": ["@cloudflare/workers-types"],
    "allowImportingTsExtensions": true,
    "strict": true,
    "skipLibCheck": true,
    "noEmit": true
  },
  "include": ${scope === "folder" ? '[".", "../test/quorate.*"]' : '["src", "test"]'}
}
`;
}

/** With `only`, the configuration runs just that file. */
export function vitestConfigText(configPath: string, only?: string): string {
  const include = only === undefined ? "" : `\n  test: { include: ["${only}"] },`;
  return `import { cloudflareTest } from "@cloudflare/vitest-plugin";
import { defineConfig } from "vitest/config";

export default defineConfig({
  plugins: [cloudflareTest({ wrangler: { configPath: "./${configPath}" } })],${include}
});
`;
}

export function testText(isTypeScript: boolean): string {
  const types = isTypeScript ? '\nimport type { StoreEnv } from "quorate/edge";' : "";
  return `import { env } from "cloudflare:workers";
import { openStore } from "quorate/edge";${types}
import { expect, test } from "vitest";

// This runs in workerd, against the real store. Its first call loads a whole Worker.
test("the store keeps a value, and counts", { timeout: 30_000 }, async () => {
  const store = openStore(env${isTypeScript ? " as StoreEnv" : ""}, { timeoutMilliseconds: 30_000 });
  await store.put("greeting", "hello", { ttl: 60 });
  expect((await store.get("greeting"))?.value).toBe("hello");
  expect(await store.increment("count")).toBe(1);
});
`;
}

/** Vitest doesn't compile an auxiliary Worker, so wrangler bundles it. */
export const TEST_WORKER_TEXT = `// Bundles the store's Worker for vitest, which runs it beside your app. Nothing is uploaded.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, parse } from "node:path";
import { fileURLToPath } from "node:url";
import { unstable_getMiniflareWorkerOptions, unstable_readConfig } from "wrangler";

/** @param {string} [env] The wrangler environment that the tests use. */
export function storeWorker(env) {
  const folder = dirname(fileURLToPath(import.meta.url));
  const config = join(folder, "wrangler.jsonc");
  const outdir = join(folder, ".wrangler", "test");
  const wrangler = dirname(createRequire(import.meta.url).resolve("wrangler/package.json"));
  const args = ["deploy", "--dry-run", "--minify=false", "--config", config, "--outdir", outdir];
  if (env !== undefined) args.push("--env", env);
  execFileSync(process.execPath, [join(wrangler, "bin", "wrangler.js"), ...args], { stdio: "pipe" });

  const { name, main = "" } = unstable_readConfig({ config, env });
  const path = join(outdir, \`\${parse(main).name}.js\`);
  const { workerOptions } = unstable_getMiniflareWorkerOptions(config, env);
  const modules = [{ type: "ESModule", path, contents: readFileSync(path, "utf8") }];
  return { ...workerOptions, name, modules, modulesRoot: outdir, modulesRules: undefined };
}
`;

export const TEST_WORKER_TYPES = `export function storeWorker(env?: string): {
  name: string;
  modules: { type: "ESModule"; path: string; contents: string }[];
};
`;
