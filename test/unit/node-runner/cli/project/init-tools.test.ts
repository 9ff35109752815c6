/** `quorate init` follows a project's package manager, bundler, environments and wrangler. */
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { planInit } from "../../../../../node-runner/cli/project/init-plan.ts";
import { parseVariables } from "../../../../../node-runner/cli/project/local-secrets.ts";
import { PEER, TOML, data, folder, init, read, run } from "./project-folder.ts";
import { snapshot, useProjectFolder, write } from "./project-folder.ts";

useProjectFolder();

const manifest = (devDependencies: object, more: object = {}): string =>
  JSON.stringify({ devDependencies, ...more });
const config = (more: object): string => JSON.stringify({ main: "src/index.ts", ...more });

describe("package managers", () => {
  test.each([
    [{ "pnpm-lock.yaml": "" }, "pnpm install", "pnpm exec vitest run", "pnpm run deploy"],
    [{ "yarn.lock": "" }, "yarn install", "yarn vitest run", "yarn run deploy"],
    [{ "bun.lock": "" }, "bun install", "bunx vitest run", "bun run deploy"],
    [
      { "package-lock.json": "", "package.json": '{ "packageManager": "yarn@4.9.1" }' },
      "yarn install",
      "yarn vitest run",
      "yarn run deploy",
    ],
  ])("%j gets its own commands", async (files, install, vitest, deploy) => {
    vi.stubEnv("npm_config_user_agent", "npm/11.1.0 node/v24.0.0");
    write(files);
    const text = await init();
    for (const command of [install, vitest, deploy]) expect(text).toContain(`\n  ${command}\n`);
    expect(text).not.toMatch(/\bnp[mx] (install|run|wrangler|quorate)/);
  });

  test("without a lock file, the manager that started init decides", async () => {
    vi.stubEnv("npm_config_user_agent", "pnpm/12.31.0 npm/? node/v24.0.0");
    expect(await init()).toContain("pnpm install");
    expect(data("pnpm-workspace.yaml")).toMatchObject({
      allowBuilds: { workerd: true, lmdb: false },
    });
  });

  test.each([
    "allowBuilds:\r\n    esbuild: false # mine\r\npackages:\r\n  - apps/*\r\n",
    "packages: [apps/*]\nallowBuilds: { esbuild: false }",
  ])("pnpm's decisions go to the workspace's root, beside the user's: %j", (settings) => {
    write({ "pnpm-workspace.yaml": settings, "apps/api/package.json": "{}" });
    planInit(join(folder, "apps", "api")).draft.write();
    expect(data("pnpm-workspace.yaml")).toMatchObject({
      packages: ["apps/*"],
      allowBuilds: { esbuild: false, workerd: true, koffi: false },
    });
  });

  test("pnpm's placeholders are left to the user", async () => {
    write({ "pnpm-workspace.yaml": "allowBuilds:\n  lmdb: set this to true or false\n" });
    expect(await init()).toContain("set lmdb to false in allowBuilds");
  });

  test("pnpm 9 gets no settings file, which it would take for a workspace", async () => {
    write({
      "pnpm-lock.yaml": "",
      "node_modules/.modules.yaml": "packageManager: pnpm@9.15.0\n",
    });
    await init();
    expect(snapshot()).not.toHaveProperty(["pnpm-workspace.yaml"]);
  });
});

describe("Vite", () => {
  const APP = {
    "index.html": "",
    "package.json": manifest({ vite: "^8.0.0" }, { scripts: { dev: "vite", build: "vite build" } }),
  };
  const PLUGIN = "process.env.VITEST ? [] : cloudflare()";

  test("pages get a Worker beside them, which Vite runs and builds", async () => {
    write({
      ...APP,
      "tsconfig.json": '{ "files": [], "references": [{ "path": "./tsconfig.app.json" }] }',
      "vite.config.ts": "import a from 'a'\n\nexport default define({\n  plugins: [a()],\n})\n",
    });
    const text = await init();
    expect(text).toContain("  npm run dev\n  npm run deploy\n");
    expect(read("vite.config.ts")).toBe(
      "import { cloudflare } from '@cloudflare/vite-plugin'\nimport a from 'a'\n\n" +
        `export default define({\n  plugins: [${PLUGIN}, a()],\n})\n`,
    );
    expect(data("wrangler.jsonc")).toMatchObject({
      main: "worker/index.ts",
      assets: { run_worker_first: ["/api/*", "/store/*"] },
      observability: { logs: { invocation_logs: false } },
      upload_source_maps: true,
    });
    expect(data("wrangler.jsonc")).not.toHaveProperty("minify");
    expect(data("tsconfig.json")).toMatchObject({ references: [{}, { path: "./worker" }] });
    expect(data("package.json")).toMatchObject({
      scripts: { dev: "vite", deploy: "npm run build && wrangler deploy" },
      devDependencies: { "@cloudflare/vite-plugin": expect.any(String) },
    });
  });

  test.each([
    ["{}", "{plugins: [X]}"],
    ["{ base: '/' }", "{plugins: [X],  base: '/' }"],
    [
      "f(({ mode }) => ({ css: { plugins: [] }, /* plugins: [ */ a: ']', plugins: [\n\tb(),\n] }))",
      "f(({ mode }) => ({ css: { plugins: [] }, /* plugins: [ */ a: ']', plugins: [\n\tX,\n\tb(),\n] }))",
    ],
  ])("the plugin is added to %j", async (before, after) => {
    write({ ...APP, "vite.config.js": `export default ${before}` });
    await init();
    expect(read("vite.config.js")).toContain(`export default ${after.replace("X", PLUGIN)}`);
    expect(read("worker/index.js")).toContain("async fetch(request, env)");
  });

  test("a configuration that computes its plugins is refused until it has the plugin", async () => {
    write({ ...APP, "vite.config.js": "export default { plugins }" });
    expect(await run()).toEqual({ code: 1, text: expect.stringContaining("add cloudflare()") });
    write({ "vite.config.js": 'import "@cloudflare/vite-plugin"; export default { plugins }' });
    expect(await init()).toContain("created worker/index.js");
  });

  test("a Vite that is too old for the plugin stays as it is", async () => {
    write({ ...APP, "package.json": manifest({ vite: "^5.4.0" }, { scripts: { dev: "vite" } }) });
    expect(await init()).toMatch(/npx wrangler dev\n[^]*needs Vite 6\.1/);
    expect(snapshot()).not.toHaveProperty(["vite.config.mjs"]);
  });

  test("a deploy script for another host isn't advised", async () => {
    write({ ...APP, "package.json": manifest({ vite: "8" }, { scripts: { deploy: "gh-pages" } }) });
    expect(await init()).toContain("  npm run build && npx wrangler deploy\n");
  });
});

describe("a fallback page", () => {
  const API = 'export default { fetch: (r) => r.url.includes("/api/") }';
  const routesAfter = async (run_worker_first: unknown, source: string) => {
    const assets = { not_found_handling: "single-page-application", run_worker_first };
    write({ "wrangler.json": config({ assets }), "src/index.ts": source });
    const text = await init();
    const after = data("wrangler.json") as { assets: typeof assets };
    return { routes: after.assets.run_worker_first, text };
  };

  test.each([
    [undefined, ["/api/*", "/store/*"]],
    [["/trpc/*"], ["/trpc/*", "/store/*"]],
    [["/*"], ["/*"]],
    [true, true],
  ])("doesn't take /store, with run_worker_first = %j", async (before, after) => {
    expect((await routesAfter(before, API)).routes).toEqual(after);
  });

  test.each([`${API}; app.get("/login")`, 'export { default } from "./app"'])(
    "doesn't get the routes of %j",
    async (source) => {
      const { routes, text } = await routesAfter(undefined, source);
      expect(routes).toBeUndefined();
      expect(text).toContain("hides the console");
    },
  );

  test("a site without code gets a Worker", async () => {
    write({ "wrangler.toml": 'name = "site"\n[assets]\ndirectory = "public"\n' });
    await init();
    expect(data("wrangler.toml")).toMatchObject({ main: "worker/index.js" });
  });
});

describe("environments and previews", () => {
  test("each gets the binding, and the same local secrets", async () => {
    const own = "[env.staging.previews.vars]\nA = 1\n[env.live]\nsecrets = { required = [] }\n";
    write({ "wrangler.toml": TOML + own, ".dev.vars.staging": "A=1\n" });
    const text = await init();
    const previews = { durable_objects: { bindings: [PEER] } };
    expect(data("wrangler.toml")).toMatchObject({ previews, env: { staging: { previews } } });
    expect(data("wrangler.toml")).not.toHaveProperty("env.live.previews");
    expect(Object.keys(parseVariables(read(".dev.vars")))).toHaveLength(2);
    expect(parseVariables(read(".dev.vars.staging"))).toEqual(parseVariables(read(".dev.vars")));
    expect(snapshot()).not.toHaveProperty([".dev.vars.live"]);
    expect(read(".gitignore")).toContain(".dev.vars.staging\n");
    expect(text).toContain("with --env staging and with --env live");
    expect(text).toContain("preview base-config secret put");
    expect(text).toContain("secrets.required of wrangler.toml (environment live)");
  });

  test("the app's own objects and logs stay as they are, with a note", async () => {
    const bindings = [{ name: "ROOM", class_name: "Room" }];
    const settings = { durable_objects: { bindings }, observability: { enabled: true } };
    write({ "wrangler.json": config(settings) });
    expect(await init()).toMatch(/code_update_strategy\.mode[^]*invocation_logs to false/);
    expect(read("wrangler.json")).not.toMatch(/code_update_strategy|invocation_logs/);
  });

  test("a wrangler whose workerd can't run the store is refused", async () => {
    write({ "wrangler.toml": TOML, "package.json": manifest({ wrangler: "^4.20.0" }) });
    expect((await run("--dry-run")).code).toBe(0);
    write({ "node_modules/wrangler/package.json": '{ "version": "4.33.0" }' });
    expect(await run()).toEqual({ code: 1, text: expect.stringContaining("needs wrangler 4.42") });
    expect(read("wrangler.toml")).toBe(TOML);
  });

  test("an old wrangler gets no setting that it doesn't know, until it is upgraded", async () => {
    write({ "wrangler.toml": TOML, "package.json": manifest({ wrangler: "^4.72.0" }) });
    expect(await init()).toMatch(/wrangler 4\.72\.0 is too old.*npm install -D wrangler@latest/);
    expect(read("wrangler.toml")).not.toMatch(/code_update_strategy|previews/);
    write({ "node_modules/wrangler/package.json": '{ "version": "4.141.0" }' });
    expect(await init()).not.toContain("too old");
    expect(read("wrangler.toml")).toMatch(/code_update_strategy[^]*previews/);
  });
});
