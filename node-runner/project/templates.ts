/** The texts of the files that `quorate init` creates. */

export function manifestText(name: string): string {
  return `${JSON.stringify({ name, private: true, type: "module" }, null, 2)}\n`;
}

export function configText(worker: { name: string; main: string; date: string }): string {
  return `// https://developers.cloudflare.com/workers/wrangler/configuration/
{
  "$schema": "node_modules/wrangler/config-schema.json",
  "name": "${worker.name}",
  "main": "${worker.main}",
  "compatibility_date": "${worker.date}"
}
`;
}

export const WORKER_TEXT = `import { createApp, openStore } from "quorate/edge";
import type { StoreEnv } from "quorate/edge";

export { PeerObject } from "quorate/edge";

const edge = createApp({ basePath: "/store" });

export default {
  async fetch(request: Request, env: StoreEnv): Promise<Response> {
    const url = new URL(request.url);
    // The store's HTTP API and its console (/store/console). Callers present QUORATE_SECRET or a token.
    if (url.pathname.startsWith("/store/")) {
      url.pathname = url.pathname.slice("/store".length);
      return edge.fetch(new Request(url, request), env);
    }
    if (url.pathname !== "/") return new Response("not found\\n", { status: 404 });
    return new Response(\`visit \${await openStore(env).increment("visits")}\\n\`);
  },
};
`;

export const TSCONFIG_TEXT = `{
  "compilerOptions": {
    "target": "ES2024",
    "lib": ["ES2024"],
    "module": "ESNext",
    "moduleResolution": "Bundler",
    "types": ["@cloudflare/workers-types"],
    "strict": true,
    "skipLibCheck": true,
    "noEmit": true
  },
  "include": ["src", "test"]
}
`;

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

// This runs in workerd, against the real store.
test("the store keeps a value, and counts", async () => {
  const store = openStore(env${isTypeScript ? " as StoreEnv" : ""});
  await store.put("greeting", "hello", { ttl: 60 });
  expect((await store.get("greeting"))?.value).toBe("hello");
  expect(await store.increment("count")).toBe(1);
});
`;
}
