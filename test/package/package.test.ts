/**
 * Tests the published package. It is built, packed and unpacked into a fresh project, and used
 * there from Node, a Worker, a browser bundle and TypeScript. The project links this checkout's
 * dependencies, so no registry is contacted.
 *
 * @module-tag long
 */
import { exec as execInShell, execFile } from "node:child_process";
import { createRequire, isBuiltin } from "node:module";
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { CORE_BYTES_MAX } from "../support/bundle-budgets.ts";
import { neededBy } from "../../node-runner/bin/install.js";
import type { LockedPackage } from "../../node-runner/bin/install.js";
import { QUORATE_VERSION } from "../../node-runner/system/version.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import { PATIENT } from "../edge/edge.ts";
import { Child } from "../support/processes/child.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { conditionsSuite } from "./conditions/suite.ts";
import { checkThroughCrash } from "./consistency.ts";
import { followRecipes } from "./recipes.ts";
import { VENDORED_OUTPUT, VENDORED_PROGRAM, serveCredentials } from "./vendored.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const MODULES = join(ROOT, "node_modules");
const EXECUTABLE = join("node_modules", "quorate", "node-runner", "bin", "quorate.js");
/** Unbundled, the edge has over 600 modules. */
const TEST_MODULES_MAX = 80;
const APP_PACKAGES_MAX = 35;
const exec = promisify(execFile);

/** The framework of each adapter. `frameworks/` has an app for each. */
const FRAMEWORKS = {
  unstorage: "unstorage",
  "better-auth": "better-auth",
  "hono-rate-limiter": "hono-rate-limiter",
  openfeature: "@openfeature/server-sdk",
} as const;

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
  readonly exports: Readonly<Record<string, unknown>>;
}

/** The relative targets of Markdown links and images and of HTML attributes, without their anchors. */
function relativeLinks(markdown: string): string[] {
  const prose = markdown.replace(/^```[^]*?^```$/gm, "");
  return [...prose.matchAll(/(?:\]\(|\b(?:src|href)=")([^)"\s#]+)/g)]
    .map(([, target = ""]) => target)
    .filter((target) => !/^[a-z]+:/.test(target));
}

describe("the published package", () => {
  let project: string;
  let tarball: string;

  /** Runs a command in the fresh project, and rejects with its output if it fails. */
  const run = async (command: string, ...args: string[]): Promise<string> => {
    const env = { ...process.env, WRANGLER_SEND_METRICS: "false", CI: "true" };
    const done = exec(command, args, { cwd: project, env });
    const { stdout } = await done.catch((error: Error & { stdout?: string; stderr?: string }) => {
      throw new Error(`${command} ${args.join(" ")}: ${error.stdout}\n${error.stderr}`);
    });
    return stdout;
  };
  const file = (name: string, text: string): string => {
    writeFileSync(join(project, name), text);
    return name;
  };

  beforeAll(async () => {
    project = makeTempDir("package");
    await exec(process.execPath, [join(ROOT, "node-runner", "bin", "build.js")], { cwd: ROOT });
    // On Windows, npm is a script that needs a shell.
    const pack = `npm pack --ignore-scripts --pack-destination "${project}"`;
    await promisify(execInShell)(pack, { cwd: ROOT });
    tarball = join(project, `quorate-${QUORATE_VERSION}.tgz`);
    // The tar of Git for Windows would take a drive letter for a host.
    await exec("tar", ["-xzf", basename(tarball)], { cwd: project });
    mkdirSync(join(project, "node_modules"));
    renameSync(join(project, "package"), join(project, "node_modules", "quorate"));
    const { dependencies } = manifest();
    const others = [
      "@types/node",
      "@cloudflare/workers-types",
      "react",
      "react-dom",
      "@types/react",
      "miniflare",
      "vitest",
      "@cloudflare/vitest-plugin",
      ...Object.values(FRAMEWORKS),
    ];
    for (const name of [...Object.keys(dependencies), ...others]) {
      const path = join(project, "node_modules", name);
      mkdirSync(dirname(path), { recursive: true });
      symlinkSync(join(MODULES, name), path, "junction");
    }
    file("package.json", '{ "type": "module" }');
  }, 300_000);
  afterAll(() => removeTempDir(project));

  const manifest = (): Manifest =>
    JSON.parse(
      readFileSync(join(project, "node_modules", "quorate", "package.json"), "utf8"),
    ) as Manifest;

  describe("under each export condition", () => {
    conditionsSuite(() => project);
  });

  test("publint and attw report no problems", async () => {
    expect(
      await run(process.execPath, join(MODULES, "publint", "src", "cli.js"), tarball, "--strict"),
    ).toContain("All good");
    const attw = join(MODULES, "@arethetypeswrong", "cli", "dist", "index.js");
    // attw fails if a subpath doesn't resolve to code and types, for ESM or a bundler.
    const report = await run(
      process.execPath,
      attw,
      tarball,
      "--profile",
      "esm-only",
      "--no-emoji",
    );
    const subpaths = [
      "client",
      "client/cbor",
      "react",
      "replica",
      "testing",
      "unstorage",
      "better-auth",
      "hono-rate-limiter",
      "openfeature",
      "edge",
      "workers-kv",
      "node",
    ];
    for (const subpath of subpaths) {
      expect(report).toContain(`"quorate/${subpath}"`);
    }
  });

  test.each(["linux x64", "darwin arm64", "win32 x64"])(
    "an app gets few packages on %s",
    (name) => {
      const [os = "", cpu = ""] = name.split(" ");
      const { packages } = JSON.parse(readFileSync(join(ROOT, "package-lock.json"), "utf8")) as {
        packages: Record<string, LockedPackage>;
      };
      const { dependencies, optionalDependencies } = manifest();
      const needed = neededBy({ ...packages, "": { dependencies, optionalDependencies } }, [""]);
      const fits = (list: readonly string[] | undefined, own: string) =>
        list?.includes(own) ?? true;
      const installed = needed.filter(
        (path) => fits(packages[path]?.os, os) && fits(packages[path]?.cpu, cpu),
      );
      expect(installed).toContain(`node_modules/@lmdb/lmdb-${os}-${cpu}`);
      expect(["quorate", ...installed].length).toBeLessThanOrEqual(APP_PACKAGES_MAX);
    },
  );

  test("its modules for Node import only the packages that it declares", async () => {
    const home = join(project, "node_modules", "quorate");
    const { metafile } = await build({
      absWorkingDir: home,
      entryPoints: ["dist/node-runner/**/*.js", "dist/vendor/**/*.cjs"],
      external: ["*"],
      bundle: true,
      write: false,
      metafile: true,
      outdir: "unused",
      platform: "node",
      format: "esm",
      logLevel: "error",
    });
    const imported = Object.values(metafile.inputs)
      .flatMap(({ imports }) => imports.map(({ path }) => path))
      .filter((path) => !isBuiltin(path) && !/^(\.|<runtime>)/.test(path))
      .map((path) => /^(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? path);
    const { dependencies, optionalDependencies, peerDependencies } = manifest();
    const declared = { ...dependencies, ...optionalDependencies, ...peerDependencies };
    expect(imported).toContain("lmdb");
    expect(imported.filter((name) => !(name in declared))).toEqual([]);
  });

  test("the bundled libraries work, and carry their licenses", async () => {
    const node = process.execPath;
    const program = file("vendored.js", VENDORED_PROGRAM);
    expect(await run(node, program, await serveCredentials())).toBe(VENDORED_OUTPUT);
    // A member runs from the executable's bundle, which has its own imports of the libraries.
    const config = file("member.yaml", "name: [");
    await expect(run(node, EXECUTABLE, `--config-file=${config}`)).rejects.toThrow("Flow sequence");

    const vendor = join(project, "node_modules", "quorate", "dist", "vendor");
    const licenses = readFileSync(join(vendor, "licenses.txt"), "utf8");
    expect(licenses).toMatch(/^yaml [\d.]+ \(ISC\)\n\nCopyright/m);
    // The first has no file for its license, and the second is installed below another package.
    expect(licenses).toMatch(/^@aws-sdk\/nested-clients [\d.]+ \(Apache-2\.0\)$/m);
    expect(licenses).toMatch(/^tslib 1\./m);
  });

  test("Node: client, codec and testing cluster", async () => {
    const name = file(
      "app.js",
      `import { connect, Mutex } from "quorate/client";
       import { cbor } from "quorate/client/cbor";
       import { startTestCluster } from "quorate/testing";
       await using cluster = await startTestCluster();
       const store = cluster.connect().as(cbor());
       await store.put("k", { n: 1n });
       await using lock = await new Mutex(store, "m").lock();
       console.log((await store.get("k")).value.n, typeof connect, lock.token > 0);`,
    );
    expect(await run(process.execPath, name)).toBe("1n function true\n");
  });

  test("Node: a store with an in-process replica", async () => {
    const name = file(
      "near.js",
      `import { Store } from "quorate/client";
       import { replicate } from "quorate/replica";
       import { startTestCluster } from "quorate/testing";
       await using cluster = await startTestCluster();
       const near = await replicate(cluster.connect(), { prefix: "flags/" });
       await near.put("flags/a", "on");
       const { value } = await near.get("flags/a");
       console.log(value, near.copies[0].state, near instanceof Store);`,
    );
    expect(await run(process.execPath, name)).toBe("on following true\n");
  });

  test("React: the hooks render on a server, and types know the store's values", async () => {
    const name = file(
      "page.js",
      `import { createElement } from "react";
       import { renderToString } from "react-dom/server";
       import { connect } from "quorate/client";
       import { useLiveValue } from "quorate/react";
       const store = connect({ edge: "http://127.0.0.1:1" });
       const Banner = () => useLiveValue(store, "banner", "hello").value;
       console.log(renderToString(createElement(Banner)));`,
    );
    expect(await run(process.execPath, name)).toBe("hello\n");
    file(
      "page.tsx",
      `import { connect, json } from "quorate/client";
       import { StoreProvider, useLive, useLiveValue, usePresence } from "quorate/react";
       const store = connect({ edge: "https://edge.example" }).as(json<{ size: number }>());
       export function Page() {
         const { value } = useLiveValue(store, "limits", { size: 1 });
         const { entries, isLoading } = useLive(store, "limits/");
         const { present } = usePresence(store, "room/", { size: 1 });
         // @ts-expect-error a size is a number
         useLiveValue(store, "limits", { size: "1" });
         if (isLoading) return null;
         return <p>{value.size + present.length} {entries.get("limits/a")?.value.size}</p>;
       }
       export const app = <StoreProvider userId={null} edge="/store" fallback={<p />}><Page /></StoreProvider>;
       // @ts-expect-error the provider must know who is logged in
       export const nobody = <StoreProvider edge="/store" />;`,
    );
    const compilerOptions = {
      strict: true,
      noEmit: true,
      target: "ES2022",
      lib: ["ES2022", "DOM"],
      jsx: "react-jsx",
      module: "ESNext",
      moduleResolution: "bundler",
      types: [],
    };
    file("tsconfig.react.json", JSON.stringify({ compilerOptions, files: ["page.tsx"] }));
    const tsc = join(MODULES, "typescript", "bin", "tsc");
    expect(await run(process.execPath, tsc, "-p", "tsconfig.react.json")).toBe("");
  });

  test("Node: the command runs a member, and so does quorate/node", async () => {
    expect(await run(process.execPath, EXECUTABLE, "--version")).toMatch(/^etcd Version: 3\.7/);
    const flagsOf = async (name: string): Promise<{ url: string; flags: string[] }> => {
      const [clients, peers] = await freePorts(2);
      const [url, peerUrl] = [`http://127.0.0.1:${clients}`, `http://127.0.0.1:${peers}`];
      const flags = [
        `--name=${name}`,
        `--data-dir=${join(project, name)}`,
        `--listen-client-urls=${url}`,
        `--advertise-client-urls=${url}`,
        `--listen-peer-urls=${peerUrl}`,
        `--initial-advertise-peer-urls=${peerUrl}`,
        `--initial-cluster=${name}=${peerUrl}`,
      ];
      return { url, flags };
    };
    const command = await flagsOf("command");
    const embedded = await flagsOf("embedded");
    const name = file(
      "member.js",
      `import { startQuorate } from "quorate/node";
       await startQuorate(${JSON.stringify(embedded.flags)});`,
    );
    const readyText = "ready to serve client requests";
    const start = (args: string[]): Promise<Child> =>
      Child.start({ command: process.execPath, args, cwd: project, readyText });
    const children = await Promise.all([start([EXECUTABLE, ...command.flags]), start([name])]);
    try {
      for (const { url } of [command, embedded]) {
        const page = await fetch(`${url}/console`, { headers: { accept: "text/html" } });
        expect(await page.text()).toContain("<title>Quorate</title>");
        const store = connect({ endpoints: [url] });
        await store.put("k", "v");
        expect((await store.get("k"))?.value).toBe("v");
        store.close();
      }
      // `npm start` suggests this example, which here resolves `quorate/client` to the build.
      const example = join(project, "first-steps.ts");
      cpSync(join(project, "node_modules", "quorate", "examples", "first-steps.ts"), example);
      expect(await run(process.execPath, example, command.url)).toContain("put config/color green");
    } finally {
      await Promise.all(children.map((child) => child.stop()));
    }
  });

  test("check consistency states its cost, passes through a member's crash, and leaves only the app's keys", () =>
    checkThroughCrash(join(project, EXECUTABLE)));

  test("Node: a member with tracing enabled names the packages that it lacks", async () => {
    const ended = run(
      process.execPath,
      EXECUTABLE,
      "--enable-distributed-tracing",
      "--data-dir=traced",
    );
    await expect(ended).rejects.toThrow("npm install @opentelemetry/api");
  });

  test("the page of recipes runs in workerd, with the calls and rows that it states", () =>
    followRecipes(project));

  test("a Worker of one's own: the edge re-exported, and the client beside it", async () => {
    const main = file(
      "worker.js",
      `import { createApp } from "quorate/edge";
       import { connect } from "quorate/client";
       export { LeaseHub } from "quorate/edge";
       const edge = createApp();
       export default {
         async fetch(request, env, context) {
           if (new URL(request.url).pathname !== "/app") return edge.fetch(request, env, context);
           const store = connect({ fetcher: { fetch: (url, init) => edge.fetch(new Request(url, init), env) } });
           return Response.json({ color: (await store.get("color"))?.value ?? null });
         },
       };`,
    );
    file(
      "wrangler.toml",
      `name = "app"
main = "${main}"
compatibility_date = "2026-11-02"
[[durable_objects.bindings]]
name = "LEASE_HUB"
class_name = "LeaseHub"
[[migrations]]
tag = "v1"
new_sqlite_classes = ["LeaseHub"]
`,
    );
    const wrangler = join(MODULES, "wrangler", "bin", "wrangler.js");
    const output = await run(process.execPath, wrangler, "deploy", "--dry-run", "--outdir", "out");
    expect(output).toContain("--dry-run: exiting now");
    expect(readFileSync(join(project, "out", "worker.js"), "utf8")).not.toMatch(/from\s*"node:/);
    expect(readFileSync(join(project, "out", "worker.js"), "utf8")).toContain(
      "<title>Quorate</title>",
    );
  });

  test("plain miniflare runs the store as the manual shows", async () => {
    const page = readFileSync(join(ROOT, "docs", "install.md"), "utf8");
    const [, code = "", printed] =
      /```js\n([^`]*"miniflare"[^`]*\/\/ (.*\n)[^`]*)```/.exec(page) ?? [];
    const patient = code.replace("cf: false", `$&, bindings: ${JSON.stringify(PATIENT)}`);
    const output = await run(process.execPath, file("plain-miniflare.js", patient));
    // The store's log lines are JSON.
    expect(output.replace(/^\{.*\n/gm, "")).toBe(printed);
  });

  test("init's Worker deploys minified with a source map, and keeps the names of classes and errors", async () => {
    await run(process.execPath, EXECUTABLE, "init", "minified");
    const main = join("minified", "src", "index.ts");
    const route = `if (pathname === "/error") return new Response(await openStore(env).delete({}).catch(String));`;
    file(main, readFileSync(join(project, main), "utf8").replace("if (", `${route}\nif (`));
    const wrangler = join(MODULES, "wrangler", "bin", "wrangler.js");
    await run(process.execPath, wrangler, "deploy", "--cwd=minified", "--dry-run", "--outdir=out");
    const path = join(project, "minified", "out", "index.js");
    const contents = readFileSync(path, "utf8");
    expect(contents).not.toMatch(/\bRpcError ?= ?class\b|\bclass RpcError\b/);
    expect(readFileSync(`${path}.map`, "utf8")).toContain("class RpcError");

    const worker = new Miniflare(
      convertV4MiniflareOptions({
        cf: false,
        modules: [{ type: "ESModule", path: "index.js", contents }],
        compatibilityDate: "2026-11-02",
        compatibilityFlags: ["nodejs_compat"],
        durableObjects: { PEER: { className: "PeerObject", useSQLite: true } },
        bindings: PATIENT,
      }),
    );
    onTestFinished(() => worker.dispose());
    const origin = await worker.ready;
    const get = async (url: string): Promise<string> => (await fetch(new URL(url, origin))).text();
    expect(await get("/")).toBe("visit 1\n");
    expect(await get("/store/kv?key=visits")).toBe("1");
    expect(await get("/error")).toMatch(/^RpcError: /);
  });

  describe("a Worker that only opens a store", () => {
    beforeAll(() => {
      mkdirSync(join(project, "light"));
      file(
        join("light", "worker.js"),
        `import { openStore } from "quorate/edge";
         export { PeerObject } from "quorate/edge";
         export default { fetch: async (_, env) => Response.json(await openStore(env).increment("n")) };`,
      );
      const config = {
        name: "light",
        main: "worker.js",
        compatibility_date: "2026-11-02",
        compatibility_flags: ["nodejs_compat"],
        durable_objects: { bindings: [{ name: "PEER", class_name: "PeerObject" }] },
        migrations: [{ tag: "v1", new_sqlite_classes: ["PeerObject"] }],
      };
      file(join("light", "wrangler.json"), JSON.stringify(config));
    });

    test("carries neither the HTTP API nor the console", async () => {
      const wrangler = join(MODULES, "wrangler", "bin", "wrangler.js");
      const flags = ["--cwd=light", "--dry-run", "--minify", "--outdir=out"];
      await run(process.execPath, wrangler, "deploy", ...flags);
      const text = readFileSync(join(project, "light", "out", "worker.js"), "utf8");
      console.log(`a Worker with a store, gzip: ${Math.round(gzipSync(text).length / 1024)} KiB`);
      const parts = ["PeerObject", "<title>Quorate</title>", "/openapi.json"];
      expect(parts.filter((part) => text.includes(part))).toEqual(["PeerObject"]);
    });

    test("loads few modules under vitest, in which each class exists once", async () => {
      file(
        join("light", "vitest.config.js"),
        `import { cloudflareTest } from "@cloudflare/vitest-plugin";
         const counter = { name: "counter", transform: (_, id) => console.log("loaded", id) };
         export default { plugins: [cloudflareTest({ wrangler: { configPath: "wrangler.json" } }), counter] };`,
      );
      file(
        join("light", "worker.test.js"),
        `import { env } from "cloudflare:workers";
         import { RpcError, Store } from "quorate/client";
         import { createApp, openStore } from "quorate/edge";
         import { expect, test } from "vitest";
         test("the store", async () => {
           expect(openStore(env)).toBeInstanceOf(Store);
           expect(await openStore(env).increment("n")).toBe(1);
           await expect(openStore(env).delete({})).rejects.toBeInstanceOf(RpcError);
           const page = await createApp().request("/console", { headers: { accept: "text/html" } }, env);
           expect(await page.text()).toContain("<title>Quorate</title>");
         });`,
      );
      const vitest = join(MODULES, "vitest", "vitest.mjs");
      const output = await run(process.execPath, vitest, "run", "--root=light", "--no-color");
      expect(output).toContain("1 passed");
      const modules = output.match(/^loaded /gm)?.length ?? 0;
      const [, time] = /import ([\d.]+m?s)/.exec(output) ?? [];
      console.log(`its first test file: ${modules} modules, imported in ${time}`);
      expect(modules).toBeGreaterThan(0);
      expect(modules).toBeLessThanOrEqual(TEST_MODULES_MAX);
    });
  });

  test.each(["browser", "workerd"])(
    "a bundle for %s stays within its budget, and has no Node",
    async (condition) => {
      const name = file(
        "bundle.js",
        `export { connect, key, put, get, remove } from "quorate/client";`,
      );
      const { outputFiles } = await build({
        entryPoints: [join(project, name)],
        bundle: true,
        minify: true,
        write: false,
        format: "esm",
        platform: "browser",
        target: "es2022",
        conditions: [condition],
        logLevel: "error",
      });
      const text = outputFiles[0]?.text ?? "";
      const size = gzipSync(text, { level: 9 }).length;
      console.log(`packed client for ${condition}, gzip: ${size} bytes`);
      expect(size).toBeLessThanOrEqual(CORE_BYTES_MAX);
      expect(text).not.toMatch(/from\s*"(node:|ws")/);
    },
  );

  test.each([
    ["nodenext", "NodeNext", ["node"]],
    ["bundler", "ESNext", ["@cloudflare/workers-types"]],
  ])("TypeScript finds the types (%s)", async (moduleResolution, module, types) => {
    const imports =
      types[0] === "node"
        ? `import { startQuorate } from "quorate/node";
           export const member = startQuorate([]);`
        : `export { default, createApp, LeaseHub } from "quorate/edge";`;
    file(
      "app.ts",
      `import { connect, get, json, key, put } from "quorate/client";
       import type { Entry } from "quorate/client";
       import { cbor } from "quorate/client/cbor";
       import { replicate } from "quorate/replica";
       import type { NearStore } from "quorate/replica";
       import { startTestCluster } from "quorate/testing";
       import { secondaryStorage } from "quorate/better-auth";
       import { QuorateProvider } from "quorate/openfeature";
       import quorate from "quorate/unstorage";
       ${imports}
       const local = connect({ endpoints: "http://127.0.0.1:2379" });
       export const adapters = [secondaryStorage(local), new QuorateProvider(local), quorate({ store: local })];
       export async function app(): Promise<Entry<{ port: number }> | undefined> {
         const cluster = await startTestCluster();
         const store = connect({ edge: "https://edge.example" }).as(json<{ port: number }>());
         const { succeeded, results } = await store
           .txn().if(key("a").version.equals(0)).do(put("a", { port: 1 })).else(get("a")).commit();
         await cluster.connect().as(cbor<number>()).put("n", 1);
         const near: NearStore<{ port: number }> = await replicate(store, { prefix: "a" });
         await near.put("a", { port: 2 });
         // @ts-expect-error a port is a number
         await store.put("a", { port: "80" });
         return succeeded ? results[0].previous : results[0].entry;
       }`,
    );
    const compilerOptions = {
      strict: true,
      noEmit: true,
      skipLibCheck: true,
      target: "ES2023",
      lib:
        types[0] === "node"
          ? ["ES2023", "ESNext.Disposable", "DOM"]
          : ["ES2023", "ESNext.Disposable"],
      module,
      moduleResolution,
      types,
    };
    file("tsconfig.json", JSON.stringify({ compilerOptions, files: ["app.ts"] }));
    expect(await run(process.execPath, join(MODULES, "typescript", "bin", "tsc"), "-p", ".")).toBe(
      "",
    );
  });

  test("the types of the entries for Node need none of the bundled libraries", async () => {
    const name = file(
      "on-node.ts",
      'export * from "quorate/node";\nexport * from "quorate/proxy/node";',
    );
    const compilerOptions = { strict: true, noEmit: true, module: "NodeNext", types: ["node"] };
    file("tsconfig.json", JSON.stringify({ compilerOptions, files: [name] }));
    expect(await run(process.execPath, join(MODULES, "typescript", "bin", "tsc"), "-p", ".")).toBe(
      "",
    );
  });

  test("a library can export values of the client's types without naming them", async () => {
    const name = file(
      "exporting.ts",
      `import { connect, get, json, key, nested, put, remove } from "quorate/client";
       export const store = connect({ edge: "https://edge.example" }).as(json<{ port: number }>());
       export const operations = [put("a", 1), get("a"), remove("a"), nested({ do: [get("a")] })] as const;
       export const condition = key("a").value;
       export const change = () =>
         store.txn({ if: [key("a").isMissing()], do: [put("a", { port: 1 }), nested({})], else: [remove("a")] });
       export const entry = async () => (await store.get("a"))?.toJSON();
       export const about = () => Promise.all([store.status(), store.members()]);
       export const { scope, codec, connection } = store;`,
    );
    const compilerOptions = {
      strict: true,
      declaration: true,
      emitDeclarationOnly: true,
      outDir: "types",
      target: "ES2023",
      module: "NodeNext",
      types: ["node"],
    };
    file("tsconfig.json", JSON.stringify({ compilerOptions, files: [name] }));
    expect(await run(process.execPath, join(MODULES, "typescript", "bin", "tsc"), "-p", ".")).toBe(
      "",
    );
  });

  test("the adapters have the types that their frameworks ask for", async () => {
    const files = Object.keys(FRAMEWORKS).map((name) => {
      const app = `${name}.ts`;
      return file(app, readFileSync(join(import.meta.dirname, "frameworks", app), "utf8"));
    });
    const compilerOptions = {
      strict: true,
      noEmit: true,
      skipLibCheck: true,
      target: "ES2023",
      lib: ["ES2023", "ESNext.Disposable", "DOM", "DOM.Iterable"],
      module: "NodeNext",
      types: ["node"],
    };
    file("tsconfig.json", JSON.stringify({ compilerOptions, files }));
    expect(await run(process.execPath, join(MODULES, "typescript", "bin", "tsc"), "-p", ".")).toBe(
      "",
    );
  });

  // Each throws when the framework doesn't do what it should.
  test.each(Object.keys(FRAMEWORKS))("an app runs with its framework: %s", async (name) => {
    const source = join(import.meta.dirname, "frameworks", `${name}.ts`);
    await run(process.execPath, file(`${name}.ts`, readFileSync(source, "utf8")));
  });

  describe("from CommonJS", () => {
    beforeAll(() => {
      mkdirSync(join(project, "common"));
      file(join("common", "package.json"), '{ "type": "commonjs" }');
    });

    test("Node runs client, codec and testing cluster", async () => {
      const name = file(
        join("common", "app.js"),
        `const { Mutex, RpcError } = require("quorate/client");
         const { cbor } = require("quorate/client/cbor");
         const { startTestCluster } = require("quorate/testing");
         (async () => {
           const cluster = await startTestCluster();
           const store = cluster.connect().as(cbor());
           await store.put("k", { n: 1n });
           const lock = await new Mutex(store, "m").lock();
           const refused = await store.delete({}).catch((error) => error instanceof RpcError);
           console.log((await store.get("k")).value.n, lock.token > 0, refused);
           await lock.release();
           await cluster.stop();
         })();`,
      );
      expect(await run(process.execPath, name)).toBe("1n true true\n");
    });

    /** attw depends on an older TypeScript compiler. */
    const attw = createRequire(join(MODULES, "@arethetypeswrong", "core", "package.json"));
    const compilers = {
      current: join(MODULES, "typescript", "bin", "tsc"),
      older: join(dirname(attw.resolve("typescript")), "tsc.js"),
    };
    test.each([
      ["node16", "Node16", "current"],
      ["node16", "Node16", "older"],
      ["node10", "CommonJS", "older"],
    ] as const)("types resolve with %s (%s), lib ES2020 (%s compiler)", async (...setting) => {
      const [moduleResolution, module, compiler] = setting;
      file(
        join("common", "types.ts"),
        `import { LiveValue, connect, get, json, key, put } from "quorate/client";
         import { cbor } from "quorate/client/cbor";
         import { startTestCluster } from "quorate/testing";
         export async function app(): Promise<number | undefined> {
           const cluster = await startTestCluster();
           const store = connect({ endpoints: "http://127.0.0.1:2379" }).as(json<{ port: number }>());
           const live = new LiveValue(store, "config", { fallback: { port: 80 } });
           await cluster.connect().as(cbor<number>()).put("n", live.current.port);
           const { succeeded, results } = await store
             .txn().if(key("a").exists()).do(put("a", { port: 1 })).else(get("a")).commit();
           // @ts-expect-error a selector has one form
           await store.delete({ prefix: "a/", from: "a/b" });
           return succeeded ? results[0].previous?.value.port : results[0].entry?.value.port;
         }`,
      );
      const lib = ["ES2020", "DOM"];
      const strict = { strict: true, noEmit: true, skipLibCheck: false, target: "ES2020" };
      const compilerOptions = { ...strict, lib, types: [], module, moduleResolution };
      const config = file(
        join("common", "tsconfig.json"),
        JSON.stringify({ compilerOptions, files: ["types.ts"] }),
      );
      expect(await run(process.execPath, compilers[compiler], "-p", config)).toBe("");
    });
  });

  test("wrangler types describes the edge's bindings", async () => {
    const types = join(project, "bindings.d.ts");
    const wrangler = join(MODULES, "wrangler", "bin", "wrangler.js");
    const config = join(ROOT, "wrangler.toml");
    await run(process.execPath, wrangler, "types", types, "--config", config);
    expect(readFileSync(types, "utf8")).toMatch(/LEASE_HUB: DurableObjectNamespace/);
  });

  test("every relative link in its documents leads to a file that it contains", () => {
    const home = join(project, "node_modules", "quorate");
    const links = globSync("**/*.md", { cwd: home }).flatMap((path) =>
      relativeLinks(readFileSync(join(home, path), "utf8")).map((target) => ({ path, target })),
    );
    expect(links.length).toBeGreaterThan(50);
    const broken = links.filter(
      ({ path, target }) => !existsSync(join(home, dirname(path), target)),
    );
    expect(broken.map(({ path, target }) => `${path}: ${target}`)).toEqual([]);
  });

  test("every subpath is there, and its files too", () => {
    const { exports } = manifest();
    const pathsOf = (entry: unknown): string[] =>
      typeof entry === "string" ? [entry] : Object.values(entry as object).flatMap(pathsOf);
    const paths = pathsOf(exports);
    for (const path of paths) {
      expect(readFileSync(join(project, "node_modules", "quorate", path)).length).toBeGreaterThan(
        0,
      );
    }
    expect(Object.keys(exports)).toEqual([
      "./client",
      "./client/cbor",
      "./react",
      "./replica",
      "./testing",
      "./unstorage",
      "./better-auth",
      "./hono-rate-limiter",
      "./openfeature",
      "./edge",
      "./workers-kv",
      "./token",
      "./proxy",
      "./proxy/node",
      "./node",
      "./package.json",
    ]);
  });
});
