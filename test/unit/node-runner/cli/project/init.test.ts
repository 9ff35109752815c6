/** `quorate init` on files as people save them. `test/package` runs the result in wrangler. */
import * as fs from "node:fs";
import { isAbsolute, join, parse, resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { planInit } from "../../../../../node-runner/cli/project/init-plan.ts";
import { readLocalSecrets } from "../../../../../node-runner/cli/project/local-secrets.ts";
import { packageRoot } from "../../../../../node-runner/system/package-root.ts";
import { PEER, TOML, WORKER, data, folder, init, read, run } from "./project-folder.ts";
import { snapshot, useProjectFolder, write } from "./project-folder.ts";

useProjectFolder();

const ROOM = { name: "ROOM", class_name: "Room" };

test("an empty folder gets a Worker, a test, and secrets that git ignores", async () => {
  expect((await run("--dry-run")).text).toContain("would create wrangler.jsonc");
  expect(snapshot()).toEqual({});
  await init();
  expect(data("wrangler.jsonc")).toMatchObject({
    main: "src/index.ts",
    minify: true,
    keep_names: false,
    upload_source_maps: true,
    compatibility_flags: ["nodejs_compat"],
    durable_objects: { bindings: [PEER] },
    migrations: [{ tag: "v1", new_sqlite_classes: ["PeerObject"] }],
  });
  expect(JSON.parse(read("package.json"))).toMatchObject({
    scripts: { test: "vitest run" },
    dependencies: { quorate: expect.stringMatching(/^file:/) },
    devDependencies: { wrangler: expect.stringMatching(/^\d/) },
  });
  expect(readLocalSecrets(folder).variables["QUORATE_SECRET"]).toMatch(/^[\w-]{43}$/);
  const { mode } = fs.statSync(join(folder, ".dev.vars"));
  if (process.platform !== "win32") expect(mode & 0o077).toBe(0);
  expect(read(".gitignore")).toContain(".dev.vars\n");
});

test("a new project below a link finds the package from its real folder", async () => {
  const real = join(folder, "a", "b");
  fs.mkdirSync(real, { recursive: true });
  fs.symlinkSync(real, join(folder, "link"), "junction");
  planInit(join(folder, "link", "app"), {}).draft.write();
  const source = JSON.parse(read("a/b/app/package.json")).dependencies.quorate as string;
  const path = source.slice("file:".length);
  expect(resolve(fs.realpathSync(join(real, "app")), path)).toBe(packageRoot());
  // On Windows, no relative path leads to another drive.
  expect(isAbsolute(path)).toBe(parse(real).root !== parse(packageRoot()).root);
});

test("AGENTS.md keeps its text, and names pages that the manual has", async () => {
  write({ "AGENTS.md": "# Rules\r\nUse tabs." });
  await init();
  const text = read("AGENTS.md");
  expect(text).toMatch(/^# Rules\r\nUse tabs\.\r\n\r\n## Quorate\r\n/);
  const pages = [...text.matchAll(/`([\w/]+\.md)`/g)].map(([, page = ""]) => page);
  const docs = join(import.meta.dirname, "../../../../../docs");
  expect(pages.map((page) => fs.existsSync(join(docs, page)))).toEqual([true, true, true]);
  await run();
  expect(read("AGENTS.md")).toBe(text);
});

test("npm's placeholder gives way to the first test, also if the manifest then shrinks", async () => {
  await init();
  const expected = read("package.json");
  const placeholder = JSON.stringify('echo "Error: no test specified" && exit 1');
  fs.writeFileSync(join(folder, "package.json"), expected.replace('"vitest run"', placeholder));
  fs.rmSync(join(folder, "test"), { recursive: true });
  await run();
  expect(read("package.json")).toBe(expected);
});

test.for([
  [{}, "vitest run --config vitest.quorate.config.mts"],
  [{ test: "node --test" }, "node --test"],
] as const)(
  "beside other tests, the scripts %j end with the test %j",
  async ([scripts, script]) => {
    write({ "package.json": JSON.stringify({ scripts }), "test/own.test.js": "" });
    await init();
    expect(data("package.json")).toMatchObject({ scripts: { test: script } });
  },
);

test("a Worker with only cloudflare.config.ts is refused, and one with both files is told", async () => {
  write({ "package.json": "{}", "cloudflare.config.ts": "export default {};" });
  const before = snapshot();
  expect(await run()).toEqual({ code: 1, text: expect.stringContaining("bind it as PEER") });
  expect(snapshot()).toEqual(before);
  write({ "wrangler.toml": TOML });
  expect(await init()).toContain("cloudflare.config.ts was not changed");
});

test("a project that is no Worker keeps its files, scripts and tests", async () => {
  const manifest = '{"scripts":{"build":"tsc"},"devDependencies":{"jest":"29"}}';
  write({ "package.json": manifest, "tsconfig.json": "{}" });
  expect(await init()).toContain("npx vitest run --config vitest.quorate.config.mts");
  expect(read("src/index.ts")).toBe(WORKER);
  expect(data("wrangler.jsonc")).toMatchObject({ main: "src/worker.ts" });
  expect(data("package.json")).toMatchObject({ scripts: { build: "tsc" } });
  expect(read("vitest.quorate.config.mts")).toContain("test/quorate.workerd.ts");
});

test("JSONC keeps its tabs, line endings, comments and trailing commas", async () => {
  const crlf = (text: string): string => `\uFEFF${text.replaceAll("\n", "\r\n")}`;
  write({
    "wrangler.jsonc": crlf(`{
\t"main": "src/index.ts", // see https://example.com
\t"compatibility_flags": ["a"],
\t"migrations": [
\t\t{ "tag": "v7" }, // rooms
\t],
\t"previews": { "durable_objects": { "bindings": [{ "name": "PEER" }] } },
\t"durable_objects": {} // none, yet
\t/* "vars": {} */
}`),
  });
  await init();
  expect(read("wrangler.jsonc")).toBe(
    crlf(`{
\t"main": "src/index.ts", // see https://example.com
\t"compatibility_flags": ["a", "nodejs_compat"],
\t"migrations": [
\t\t{ "tag": "v7" }, // rooms
\t\t{
\t\t\t"tag": "v8",
\t\t\t"new_sqlite_classes": ["PeerObject"]
\t\t},
\t],
\t"previews": { "durable_objects": { "bindings": [{ "name": "PEER" }] } },
\t"durable_objects": {
\t\t"bindings": [
\t\t\t{
\t\t\t\t"name": "PEER",
\t\t\t\t"class_name": "PeerObject"
\t\t\t}
\t\t],
\t\t"code_update_strategy": {
\t\t\t"mode": "immediate"
\t\t}
\t}, // none, yet
\t"vars": {
\t\t"QUORATE_ANONYMOUS": "off",
\t\t"QUORATE_RETENTION": "7d"
\t}
\t/* "vars": {} */
}`),
  );
});

describe("TOML", () => {
  const room = '{ name = "ROOM", class_name = "Room" }';
  test.each([
    ["sections", '[[durable_objects.bindings]]\nname = "ROOM"\nclass_name = "Room" # last'],
    ["an array in a section", `[durable_objects]\nbindings = [\n  ${room}, # rooms ]\n]\n`],
    ["an array without a trailing comma", `[durable_objects]\nbindings = [\n  ${room}\n]\n`],
    ["a dotted key", `durable_objects.bindings = [${room}]\n`],
    [
      "an inline table",
      `# durable_objects = { bindings = [] }\ndurable_objects = {bindings=[${room}]}`,
    ],
  ])("bindings as %s are extended", async (_form, bindings) => {
    write({ "wrangler.toml": `${TOML}migrations = [{ tag = "rooms" }]\n${bindings}` });
    await init();
    expect(data("wrangler.toml")).toMatchObject({
      compatibility_flags: ["nodejs_compat"],
      durable_objects: { bindings: [ROOM, PEER] },
      migrations: [{ tag: "rooms" }, { tag: "v2", new_sqlite_classes: ["PeerObject"] }],
    });
  });

  test("each environment gets what it doesn't inherit, and a bucket of its own", async () => {
    const environments = `
[env.staging]
vars = { NOTE = """
compatibility_flags = []""" }
[env."Prod EU"]
main = "src/eu.js"
vars = { QUORATE_JURISDICTION = "eu" }
compatibility_flags = []
migrations = []
durable_objects = {}
`;
    write({
      "wrangler.toml": TOML + environments,
      "src/eu.js": "export { default } from './index'",
    });
    await init("--backup-bucket=safe");
    const { env } = data("wrangler.toml") as { env: Record<string, unknown> };
    const own = (bucket_name: string) => ({
      durable_objects: { bindings: [PEER], code_update_strategy: { mode: "immediate" } },
      r2_buckets: [{ binding: "QUORATE_BACKUP", bucket_name }],
    });
    expect(env["staging"]).toEqual({ vars: expect.anything(), ...own("safe-staging") });
    expect(env["Prod EU"]).toMatchObject({
      ...own("safe-prod-eu"),
      r2_buckets: [{ binding: "QUORATE_BACKUP", bucket_name: "safe-prod-eu", jurisdiction: "eu" }],
      compatibility_flags: ["nodejs_compat"],
      migrations: [{ tag: "v1" }],
    });
    expect(read("src/eu.js")).toMatch(/'\n\nexport \{ PeerObject \} from 'quorate\/edge';\n$/);
  });

  test("classes that `exports` declares get no migration", async () => {
    const exported = { type: "durable-object", storage: "sqlite" };
    write({ "wrangler.toml": `${TOML}[exports.Room]\ntype = "durable-object"\n` });
    await init();
    expect(data("wrangler.toml")).toMatchObject({ exports: { PeerObject: exported } });
    expect(data("wrangler.toml")).not.toHaveProperty("migrations");
  });
});

// On Windows, a link to a file needs a privilege.
test.runIf(process.platform !== "win32")(
  "files keep their encodings, line endings and links",
  async () => {
    write({
      "shared.toml": Buffer.from(`# caf\u00e9\n${TOML}`.replaceAll("\n", "\r\n"), "latin1"),
      "src/index.ts": `// export { PeerObject } from "quorate/edge";\r\n${WORKER.trim()} // end`,
      ".dev.vars": Buffer.from("\uFEFFexport QUORATE_SECRET = mine # old", "utf16le"),
      ".gitignore": ".dev.vars*\r\n.wrangler/\r\n",
    });
    fs.symlinkSync("shared.toml", join(folder, "wrangler.toml"));
    await init();
    expect(read("shared.toml")).toContain('name = "PEER"\r\n');
    expect(read("shared.toml")).not.toMatch(/[^\r]\n/);
    expect(read("src/index.ts")).toMatch(/end\r\n\r\nexport \{ PeerObject \}.*\r\n$/);
    expect(readLocalSecrets(folder).variables).toEqual({
      QUORATE_SECRET: "mine",
      QUORATE_JWT_KEYS: expect.stringMatching(/^\{"keys"/),
    });
    expect(read(".gitignore")).toBe(".dev.vars*\r\n.wrangler/\r\n");
  },
);

test("a project that uses .env gets no .dev.vars, which would hide it", async () => {
  write({ "wrangler.toml": TOML, ".env": "API_KEY=1\n", ".gitignore": ".env*\n!*.local" });
  await init();
  expect(snapshot()).not.toHaveProperty([".dev.vars"]);
  expect(read(".env.local")).toContain("QUORATE_SECRET=");
  expect(read(".gitignore")).toMatch(/\n\.env\.local\n$/);
});

test("a project with Cloudflare's vitest setup gets only the test, and an old vitest none", async () => {
  const manifest = '{ "devDependencies": { "vitest": "~3.2.0" } }';
  write({ "wrangler.toml": TOML, "package.json": manifest });
  expect(await init()).toContain("needs vitest 4.1");
  write({ "vitest.config.js": 'import "@cloudflare/vitest-pool-workers/config"; configPath' });
  expect(await init()).toContain("created test/quorate.test.ts");
  expect(read("package.json")).not.toContain("vitest-plugin");
});

test("--entry puts the store into a generated main", async () => {
  write({ "wrangler.toml": TOML.replace("src/index.ts", "dist/a.js"), "dist/a.js": WORKER });
  await init("--entry=src/index.ts");
  expect(read("dist/a.js")).toBe(WORKER);
  expect(read("src/index.ts")).toContain("PeerObject");
});

test.each([
  [{ "wrangler.toml": "name = " }, "wrangler.toml is invalid"],
  [{ "wrangler.json": '{\n"name" 1 }' }, "ColonExpected in line 2"],
  [{ "package.json": '{ "name": "quorate" }' }, "Name another folder"],
  [{ "package.json": "[]" }, "must hold an object"],
  [{ "wrangler.toml": 'name = "site"' }, "has no main"],
  [{ "wrangler.toml": 'pages_build_output_dir = "dist"' }, "is for Pages"],
  [{ "wrangler.toml": TOML.replace("2026", "2023") }, "raise it first"],
  [{ "wrangler.toml": `${TOML}kv_namespaces = [{ binding = "PEER" }]` }, "uses the name PEER"],
  [{ "wrangler.toml": `${TOML}compatibility_flags = "a"` }, "has an unexpected form"],
  [{ "src/index.ts": "export class PeerObject {}" }, "a PeerObject of its own"],
  [{ "src/index.ts": 'addEventListener("fetch", f)' }, "is a service worker"],
  [{ ".dev.vars/x": "" }, ".dev.vars is a folder"],
])("%j is refused, and nothing is written", async (files, message) => {
  write({ "wrangler.toml": TOML, ...files });
  const before = snapshot();
  expect(await run()).toEqual({ code: 1, text: expect.stringContaining(message) });
  expect(snapshot()).toEqual(before);
});

test.for([
  { date: "2024-09-23", flags: [], warns: true },
  { date: "2024-10-13", flags: [], warns: true },
  { date: "2024-10-13", flags: ["handle_cross_request_promise_resolution"], warns: false },
  { date: "2024-10-14", flags: [], warns: false },
])("with the date $date and the flags $flags, a warning about overload is $warns", async (each) => {
  const flags = `compatibility_flags = ${JSON.stringify(each.flags)}\n`;
  write({ "wrangler.toml": TOML.replace("2026-01-01", each.date) + flags });
  expect((await init()).includes("Raise it to 2024-10-14")).toBe(each.warns);
});

test.for([
  { staging: "", warns: false },
  { staging: 'compatibility_date = "2024-10-02"', warns: false },
  { staging: "compatibility_flags = []", warns: true },
  { staging: 'compatibility_date = "2025-01-01"\ncompatibility_flags = []', warns: false },
  {
    staging:
      'compatibility_date = "2025-01-01"\ncompatibility_flags = ["no_handle_cross_request_promise_resolution"]',
    warns: true,
  },
])("an environment inherits the date and the flags apart: $staging", async ({ staging, warns }) => {
  const flags = 'compatibility_flags = ["handle_cross_request_promise_resolution"]\n';
  const top = TOML.replace("2026-01-01", "2024-10-01") + flags;
  write({ "wrangler.toml": `${top}[env.staging]\n${staging}\n` });
  expect(/\(environment staging\) .* can't hold calls back/.test(await init())).toBe(warns);
});
