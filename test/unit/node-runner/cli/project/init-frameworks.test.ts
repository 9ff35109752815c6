/** `quorate init` makes the store a Worker of its own beside a framework's app. */
import { expect, test } from "vitest";
import { testedDate } from "../../../../../node-runner/cli/project/compatibility-date.ts";
import { parseVariables } from "../../../../../node-runner/cli/project/local-secrets.ts";
import {
  PEER,
  TOML,
  data,
  init,
  read,
  run,
  snapshot,
  useProjectFolder,
  write,
} from "./project-folder.ts";

useProjectFolder();

const STORE = "store-worker/wrangler.jsonc";
const uses = (name: string) => ({ "package.json": `{ "dependencies": { "${name}": "1" } }` });
const service = (name: string) => ({ services: [{ binding: "STORE", service: name }] });

test.each([
  ["@sveltejs/kit", ".svelte-kit/cloudflare/_worker.js"],
  // SvelteKit's adapter overwrites its main, wherever that is.
  ["@sveltejs/kit", "src/index.ts"],
  ["nuxt", "./.output/server/index.mjs"],
  ["astro", "@astrojs/cloudflare/entrypoints/server"],
  ["next", ".open-next/worker.js"],
  ["@tanstack/react-start", "@tanstack/react-start/server-entry"],
  ["an-unknown-framework", "dist/worker.js"],
])("%s with the main %s gets only a service binding", async (name, main) => {
  write({
    ...uses(name),
    "wrangler.json": JSON.stringify({ name: "shop", main, account_id: "7" }),
  });
  expect(await init()).toContain("fetcher: env.STORE");
  const app = { name: "shop", main, account_id: "7", ...service("shop-store") };
  expect(data("wrangler.json")).toEqual(app);
  expect(read("src/index.ts")).not.toContain("PeerObject");
  expect(data(STORE)).toMatchObject({
    name: "shop-store",
    account_id: "7",
    durable_objects: { bindings: [PEER] },
  });
  const { QUORATE_URL: _url, ...secrets } = parseVariables(read(".dev.vars"));
  expect(Object.keys(secrets)).toEqual(["QUORATE_SECRET", "QUORATE_JWT_KEYS"]);
  expect(parseVariables(read("store-worker/.dev.vars"))).toMatchObject(secrets);
});

test("environments and previews never call the production store", async () => {
  write({ ...uses("nuxt"), "wrangler.toml": 'name = "shop"\n[previews]\n[env.staging]\n' });
  expect(await init("--backup-bucket=safe")).toContain("--env previews and with --env staging");
  expect(data("wrangler.toml")).toMatchObject({
    previews: service("shop-store-previews"),
    env: { staging: service("shop-store-staging") },
  });
  const own = (name: string) => ({
    name: `shop-store-${name}`,
    durable_objects: { bindings: [PEER] },
    r2_buckets: [{ bucket_name: `safe-${name}` }],
  });
  expect(data(STORE)).toMatchObject({
    env: { staging: own("staging"), previews: own("previews") },
  });
});

test("an app on Pages gets the binding, and the command for its secret", async () => {
  write({ ...uses("astro"), "wrangler.toml": 'name = "shop"\npages_build_output_dir = "dist"\n' });
  expect(await init()).toContain("npx wrangler pages secret put QUORATE_SECRET");
  expect(data("wrangler.toml")).toMatchObject(service("shop-store"));
});

test.each([
  [{}, ".env"],
  [{ ".env": "A=1", ".gitignore": ".env\n" }, ".env"],
  [{ ".env": "A=1" }, ".env.local"],
])("without a wrangler configuration and with %j, the URL goes to %s", async (files, file) => {
  write({ ...uses("@react-router/dev"), ...files });
  expect(await init()).toContain("edge: env.QUORATE_URL");
  expect(parseVariables(read(file))).toMatchObject({ QUORATE_URL: "http://localhost:8787" });
  expect(read(".gitignore").split("\n")).toContain(file);
  expect(snapshot()).not.toHaveProperty(["wrangler.jsonc"]);
});

test("an entry point that Cloudflare's plugin runs holds the store itself", async () => {
  write({
    ...uses("@react-router/dev"),
    "wrangler.json": '{ "main": "src/index.ts" }',
    "vite.config.ts": 'import { cloudflare } from "@cloudflare/vite-plugin";',
  });
  expect(await init()).toContain("openStore(env)");
  expect(snapshot()).not.toHaveProperty([STORE]);
});

test("a store that --entry has put into the app stays there", async () => {
  write({ ...uses("astro"), "wrangler.json": '{ "main": "dist/_worker.js" }' });
  await init("--entry=src/index.ts");
  expect(await run()).toEqual({ code: 1, text: expect.stringContaining("--entry=FILE") });
});

test.each([
  [{ kv_namespaces: [{ binding: "STORE" }] }, "uses the name STORE"],
  [service("billing"), "binds STORE to another Worker"],
])("%j is refused, and nothing is written", async (bindings, message) => {
  write({ ...uses("nuxt"), "wrangler.json": JSON.stringify(bindings) });
  const before = snapshot();
  expect(await run()).toEqual({ code: 1, text: expect.stringContaining(message) });
  expect(snapshot()).toEqual(before);
});

test.each([
  [{ dev: "next dev" }, 3000],
  [{ dev: "unknown serve --port 4100" }, 4100],
  [{ start: "node server.js" }, 3000],
])("a project with the scripts %j is not taken for an empty one", async (scripts, port) => {
  write({ "package.json": JSON.stringify({ scripts }) });
  expect(await init()).toContain("edge: env.QUORATE_URL");
  expect(data("package.json")).not.toHaveProperty("scripts.deploy");
  expect(snapshot()).not.toHaveProperty(["tsconfig.json"]);
  expect(read("store-worker/.dev.vars")).toContain(`http://localhost:${port}`);
});

test("--beside binds a plain Worker to the other's objects, and later runs keep that", async () => {
  write({ "wrangler.toml": `${TOML}[previews]\n[env.staging]\n` });
  expect(await init("--beside")).toContain("openStore(env)");
  const bound = (script_name: string) => ({
    durable_objects: { bindings: [{ ...PEER, script_name }] },
  });
  expect(data("wrangler.toml")).toMatchObject({
    ...bound("app-store"),
    compatibility_flags: ["nodejs_compat"],
    previews: bound("app-store-previews"),
    env: { staging: bound("app-store-staging") },
  });
  expect(data("wrangler.toml")).not.toHaveProperty("migrations");
  expect(read("src/index.ts")).not.toContain("PeerObject");
  expect((await run()).text).toContain("has the store already");
});

test("--beside doesn't abandon a store that is in the app", async () => {
  write({ "wrangler.toml": TOML });
  expect(await init()).toContain("no preview URLs");
  expect(await run("--beside")).toEqual({
    code: 1,
    text: expect.stringContaining("would be empty"),
  });
});

test("--entry says so if the main is a package's", async () => {
  write({ "wrangler.json": '{ "main": "@tanstack/react-start/server-entry" }' });
  expect(await init("--entry=src/index.ts")).toContain("Change it to src/index.ts");
});

test.each([
  [{ "vite.config.ts": 'import { cloudflare } from "@cloudflare/vite-plugin";' }, true],
  [{ "package.json": '{ "dependencies": { "astro": "^7.5.3" } }' }, true],
  [uses("astro"), false],
  [uses("nuxt"), false],
])("with %j, the dev servers need a common registry: %s", async (files, isNeeded) => {
  write({ ...files, "wrangler.json": '{ "main": "dist/worker.js" }' });
  await init();
  expect((snapshot()[".env"] ?? "").includes("CLOUDFLARE_DEV_REGISTRY_PATH=")).toBe(isNeeded);
});

/** The files of an installed tool that has a workerd of its own. */
const installed = (tool: string, workerd: string) => ({
  [`node_modules/${tool}/package.json`]: '{ "version": "4.123.0" }',
  [`node_modules/${tool}/node_modules/workerd/package.json`]: JSON.stringify({ version: workerd }),
});

test.each([
  ["an older workerd", installed("wrangler", "1.20260811.1"), "2026-08-11"],
  ["a newer workerd", installed("wrangler", "1.20990101.0"), testedDate()],
  [
    "a plugin that is older than wrangler",
    {
      ...installed("wrangler", "1.20260811.1"),
      ...installed("@cloudflare/vite-plugin", "1.20260301.0"),
    },
    "2026-03-01",
  ],
  ["an older wrangler that isn't installed", {}, "2026-01-01"],
])("with %s, the store gets a date that runs", async (_case, files, date) => {
  const devDependencies = { wrangler: "4.123.0", "@cloudflare/vite-plugin": "latest" };
  write({ ...files, "wrangler.toml": TOML, "package.json": JSON.stringify({ devDependencies }) });
  const advice = await init("--beside");
  expect(data(STORE)).toMatchObject({ compatibility_date: date });
  expect(advice.includes(date)).toBe(date !== testedDate());
});

test("a new Worker with the store gets such a date too", async () => {
  write({ ...uses("wrangler"), ...installed("wrangler", "1.20260811.1") });
  await init();
  expect(data("wrangler.jsonc")).toMatchObject({ compatibility_date: "2026-08-11" });
});

const vitestConfig = (options: string): string =>
  `import { cloudflareTest } from "@cloudflare/vitest-plugin";\nexport default { plugins: [cloudflareTest(${options})] };\n`;

test("--beside adds a first test, whose configuration starts the store", async () => {
  write({ "wrangler.toml": TOML });
  expect(await init("--beside")).toContain("npx vitest run");
  expect(read("test/quorate.test.ts")).toContain("openStore");
  expect(read("vitest.config.mts")).toContain("workers: [storeWorker()]");
});

test.each([
  ["{ wrangler: { configPath } }", "miniflare: { workers: [storeWorker()] },"],
  ["async () => ({ wrangler: { configPath }, miniflare: {} })", "{workers: [storeWorker()]}"],
  ["{ wrangler: { configPath }, miniflare: { workers: [mock] } }", "[storeWorker(), mock]"],
  ['{ wrangler: { configPath, environment: "test" } }', '[storeWorker("test")]'],
])("a framework's tests with the options %s get the store", async (options, expected) => {
  write({ ...uses("nuxt"), "wrangler.toml": TOML, "vitest.config.js": vitestConfig(options) });
  await init();
  expect(read("vitest.config.js")).toContain(expected);
});

test.each([
  "optionsFor(configPath)",
  "{ wrangler: { configPath }, miniflare }",
  "{ wrangler: { configPath }, miniflare: { workers: all() } }",
  "{ wrangler: { configPath, environment: pick(1, 2) } }",
])("tests with the options %s get a note, and no edit", async (options) => {
  write({ "wrangler.toml": TOML, "vitest.config.js": vitestConfig(options) });
  expect(await init("--beside")).toContain("miniflare.workers");
  expect(read("vitest.config.js")).toBe(vitestConfig(options));
});
