/**
 * Follows `docs/move/workers-kv.md` with its configuration, code and command as they are printed. The
 * store is `wrangler.toml`'s, and the app has a compatibility date from before RPC and no flag.
 */
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { parse } from "smol-toml";
import { afterAll, beforeAll, expect, test } from "vitest";
import { PACKAGE_SOURCES } from "../support/package-sources.ts";
import { runQuorate } from "../support/processes/command.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const root = join(import.meta.dirname, "..", "..");
const page = readFileSync(join(root, "docs", "move", "workers-kv.md"), "utf8");
const blocks = (language: string): string[] =>
  [...page.matchAll(new RegExp(`\`\`\`${language}\n([^]*?)\`\`\``, "g"))].map(
    ([, code = ""]) => code,
  );
const [ownWorker = "", app = "", mover = ""] = blocks("ts");
const SECRET = "the secret of the page's store";
const EXPIRATION = 2_100_000_000;
const LARGE = randomBytes(5_000_000);

interface AppConfig {
  readonly kv_namespaces: [{ binding: string; id: string }];
  readonly services: [{ binding: string; service: string; entrypoint: string; props: {} }];
}
interface StoreConfig {
  readonly compatibility_date: string;
  readonly compatibility_flags: string[];
  readonly env: { serverless: { name: string; vars: Record<string, string> } };
}

const folder = makeTempDir("workers-kv-page");
let workers: Miniflare;
let storeUrl: string;

async function modulesOf(contents: string) {
  const { outputFiles } = await build({
    stdin: { contents, loader: "ts", resolveDir: root },
    alias: Object.fromEntries(PACKAGE_SOURCES),
    external: ["cloudflare:*", "node:*", "#console-page"],
    conditions: ["workerd"],
    bundle: true,
    format: "esm",
    write: false,
  });
  return [{ type: "ESModule" as const, path: "index.js", contents: outputFiles[0]?.text ?? "" }];
}

/** Shows an entry's key as `list` has it. The page's app has no route for that. */
const LISTER = `import { kvBinding } from "quorate/workers-kv";
  export default { fetch: async (_, env) => new Response(JSON.stringify((await kvBinding(env.SESSIONS).list()).keys)) };`;

beforeAll(async () => {
  const config = parse(blocks("toml")[0] ?? "") as unknown as AppConfig;
  const store = parse(readFileSync(join(root, "wrangler.toml"), "utf8")) as unknown as StoreConfig;
  const [[old], [{ binding, service, entrypoint, props }]] = [
    config.kv_namespaces,
    config.services,
  ];
  const appWith = async (name: string, code: string, hasOld = true) => ({
    name,
    compatibilityDate: "2021-11-03",
    modules: await modulesOf(code),
    kvNamespaces: hasOld ? { [old.binding]: old.id } : {},
    serviceBindings: { [binding]: { name: service, entrypoint, props } },
  });
  // The page's lines for an own Worker run in a route of the store's.
  const [imports, statements] = ownWorker.split(/\n\n/);
  const storeCode = `${imports}
    import edge from "./worker/index.ts";
    export * from "./worker/index.ts";
    export default { async fetch(request, env, context) {
      if (!request.url.endsWith("/own")) return edge.fetch(request, env, context);
      ${statements}
      return new Response();
    } };`;
  const all = [
    {
      name: store.env.serverless.name,
      compatibilityDate: store.compatibility_date,
      compatibilityFlags: store.compatibility_flags,
      modules: await modulesOf(storeCode),
      bindings: { ...store.env.serverless.vars, QUORATE_SECRET: SECRET },
      durableObjects: { PEER: { className: "PeerObject", useSQLite: true } },
    },
    await appWith("moving", app),
    await appWith("mover", mover),
    await appWith("moved", app.replace(/, \{ movingFrom.*\}/, ""), false),
    await appWith("lister", LISTER),
  ];
  workers = new Miniflare(convertV4MiniflareOptions({ cf: false, workers: all }));
  storeUrl = (await workers.ready).origin;
});
afterAll(async () => {
  await workers?.dispose();
  removeTempDir(folder);
});

async function ask(worker: string, path: string, method = "GET", body?: string | Uint8Array) {
  const fetcher = (await workers.getWorker(worker)) as unknown as { fetch: typeof fetch };
  const response = await fetcher.fetch(`http://app.example${path}`, { method, body: body ?? null });
  const bytes = Buffer.from(await response.arrayBuffer());
  if (response.status === 404) return null;
  if (!response.ok) throw new Error(bytes.toString());
  return bytes.equals(LARGE) ? "the large value" : bytes.toString("latin1");
}

const listed = async (): Promise<{ name: string }[]> =>
  JSON.parse((await ask("lister", "/")) ?? "") as { name: string }[];

test("every block of the page has a test here, except init, which test/package runs", () => {
  expect(["toml", "ts", "sh"].map((language) => blocks(language).length)).toEqual([1, 3, 2]);
});

test("the app moves without a stop", async () => {
  const old = (await workers.getKVNamespace("OLD_SESSIONS", "moving")) as unknown as {
    put(key: string, value: string | Uint8Array, options?: object): Promise<void>;
  };
  await old.put("binary", Uint8Array.of(0xff, 0), { metadata: { n: 1 }, expiration: EXPIRATION });
  await old.put("large", LARGE, { expiration: EXPIRATION });
  for (const key of ["changed", "deleted"]) await old.put(key, "old");
  const expected = ["\xff\0", "new", null, "the large value", "the large value"];
  const values = (worker: string) =>
    Promise.all(
      ["binary", "changed", "deleted", "large", "upload"].map((key) => ask(worker, `/${key}`)),
    );

  await ask("moving", "/changed", "PUT", "new");
  await ask("moving", "/deleted", "DELETE");
  await ask("moving", "/upload", "PUT", LARGE);
  expect(await values("moving")).toEqual(expected);
  expect(JSON.parse((await ask("mover", "/copy")) ?? "")).toEqual({ copied: 2, tooLarge: [] });
  expect(await values("moved")).toEqual(expected);
  await ask("mover", "/finish");
  expect(await listed()).toEqual([
    { name: "binary", metadata: { n: 1 }, expiration: EXPIRATION },
    { name: "changed", expiration: expect.any(Number) },
    { name: "large", expiration: EXPIRATION },
    { name: "upload", expiration: expect.any(Number) },
  ]);
});

test("the own Worker writes the binding's keys", async () => {
  expect((await fetch(`${storeUrl}/own`)).status).toBe(200);
  expect(await ask("moved", "/ada")).toBe("signed in");
});

test("the binding finds what the command imports, and bad records are named", async () => {
  const file = join(folder, "bulk.json");
  const command = (blocks("sh")[1] ?? "").trim().split(" ").slice(2);
  const words = command.map((word) =>
    word
      .replace("bulk.json", file)
      .replace(/https:.*/, storeUrl)
      .replace('"$QUORATE_SECRET"', SECRET),
  );
  const run = async (records: object[], args = words) => {
    writeFileSync(file, JSON.stringify(records));
    const { code, out, err } = await runQuorate(args, { milliseconds: 60_000 });
    return [code, out.toString() + err];
  };
  const records = [
    { key: "i/plain", value: "text" },
    { key: "i/all", value: "/wA=", base64: true, metadata: { n: [2] }, expiration: EXPIRATION },
    { key: "i/ttl", value: "", expiration_ttl: 600 },
    { key: "i/large", value: LARGE.toString("base64"), base64: true },
    { key: "i/expired", value: "", expiration: 1 },
  ];
  expect(await run(records)).toEqual([0, "4 keys written, 0 as they were, 1 expired\n"]);
  expect((await listed()).filter(({ name }) => name.startsWith("i/"))).toEqual([
    { name: "i/all", metadata: { n: [2] }, expiration: EXPIRATION },
    { name: "i/large" },
    { name: "i/plain" },
    { name: "i/ttl", expiration: expect.any(Number) },
  ]);
  const values = await Promise.all(["all", "large"].map((key) => ask("moved", `/i/${key}`)));
  expect(values).toEqual(["\xff\0", "the large value"]);

  expect(await run(records.slice(0, 2))).toEqual([0, "0 keys written, 2 as they were\n"]);
  const long = { key: "i/long", value: "", metadata: "m".repeat(1024) };
  expect(await run([long])).toEqual([
    3,
    expect.stringMatching(/line 1 .* Metadata length of 1026/),
  ]);
  const without = words.filter((word) => !word.startsWith("--kv-namespace"));
  expect(await run(records.slice(0, 1), without)).toEqual([
    0,
    expect.stringContaining("pass --kv-namespace"),
  ]);
});
