/**
 * What a Worker keeps from one request to the next either works, or throws with advice. The adapters
 * and recipes run as docs/client prints them: while the module loads, once, and in overlapping requests.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Plugin } from "esbuild";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { bundle, startEdge, type RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { PATIENT } from "../../edge/edge.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { REFUSED, SNIPPETS, blocksOf, writeSnippets } from "./page-snippets.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");

/** What each block of adapters.md does in a request, after its set-up. */
const USES = {
  unstorage: `await storage.setItem("n", 7); return storage.getItem("n");`,
  auth: `await auth.options.secondaryStorage.set("n", "7", 60); return auth.options.secondaryStorage.get("n");`,
  limiter: `return (await app.request("/login")).status;`,
  flags: `return OpenFeature.getClient().getBooleanValue("checkout", false);`,
};

function workerSource(): string {
  const blocks = blocksOf("adapters").map((code) => code.split("\n\n"));
  expect(blocks).toHaveLength(Object.keys(USES).length);
  const setUps = Object.entries(USES).map(
    ([name, use], position) => `async ${name}() {
      const [store, app] = [openStore(env), new Hono()];
      ${blocks[position]?.[1]}
      app.get("*", (c) => c.text(""));
      return async () => { ${use} };
    }`,
  );
  return `import { env } from "cloudflare:workers";
    import { Hono } from "hono";
    import { openStore } from "quorate/edge";
    import production from "../../worker/index.ts";
    import { useKept } from "../../test/worker/runtime/kept-objects.ts";
    import { runSnippet, workers } from "./snippets.js";
    export * from "../../worker/index.ts";
    export { PeerObject } from "./quota.ts";
    ${blocks.map(([imports]) => imports).join("\n")}
    const [edge, token, keyGenerator] = [env.OWN_URL, undefined, () => "ada"];
    const setUps = { ${setUps.join(",\n")} };
    const kept = {};
    if (env.SET_UP === "at load") for (const name in setUps) kept[name] = await setUps[name]();
    export default { async fetch(request, ...rest) {
      const [, folder, name, step] = new URL(request.url).pathname.split("/");
      if (folder === "kept") return Response.json(await useKept(openStore(env), name, step));
      if (folder === "snippet") return Response.json(await runSnippet(name));
      if (folder === "recipe") return workers[name].fetch(request, ...rest);
      if (folder !== "adapter") return production.fetch(request, ...rest);
      const use = env.SET_UP === "in each request" ? await setUps[name]() : (kept[name] ??= await setUps[name]());
      return Response.json(await use());
    } };`;
}

/** As wrangler does, it leaves Node's modules to `nodejs_compat`, also without their prefix. */
const BUILT_INS: Plugin = {
  name: "built-ins",
  setup: (build) =>
    build.onResolve({ filter: /^(async_hooks|events)$/ }, ({ path }) => ({
      path: `node:${path}`,
      external: true,
    })),
};

let script: string;

beforeAll(async () => {
  // The file must be in the checkout, where the frameworks and `quorate/...` resolve.
  const entry = join(ROOT, ".cache", "kept-objects", "worker.js");
  mkdirSync(join(entry, ".."), { recursive: true });
  writeFileSync(join(entry, "..", "tsconfig.json"), '{ "extends": "../../tsconfig.base.json" }');
  writeSnippets(join(entry, ".."));
  writeFileSync(entry, workerSource());
  script = await bundle(entry, [BUILT_INS]);
});

describe.each(["at load", "once", "in each request"])("set up %s", (when) => {
  const dataDir = makeTempDir("kept");
  let edge: RunningEdge;
  let url: string;
  const ask = async (path: string): Promise<unknown> => {
    const response = await fetch(url + path, { signal: AbortSignal.timeout(60_000) });
    const text = await response.text();
    expect(response.status, text).toBe(200);
    return JSON.parse(text);
  };
  const overlapping = (name: string) =>
    Promise.all(Array.from({ length: 20 }, () => ask(`/adapter/${name}`)));

  beforeAll(async () => {
    const [port = 0] = await freePorts(1);
    url = `http://127.0.0.1:${port}`;
    const variables = {
      ...PATIENT,
      SET_UP: when,
      OWN_URL: url,
      BETTER_AUTH_URL: url,
      BETTER_AUTH_TELEMETRY: "0",
    };
    edge = await startEdge({ port, peers: "durable", dataDir, script, variables });
  });
  afterAll(async () => {
    await edge?.stop();
    removeTempDir(dataDir);
  });

  test("flags follow the store, in overlapping requests", async () => {
    await using store = connect({ edge: url, timeoutMilliseconds: 60_000 });
    await store.put("flags/checkout", "true");
    expect(await overlapping("flags")).toEqual(Array(20).fill(true));
    await store.put("flags/checkout", "false");
    await expect.poll(() => ask("/adapter/flags"), { interval: 500 }).toBe(false);
  });

  test("the other adapters work in overlapping requests, and in later ones", async () => {
    expect([await ask("/adapter/unstorage"), await ask("/adapter/auth")]).toEqual([7, "7"]);
    expect(await overlapping("unstorage")).toEqual(Array(20).fill(7));
    expect(await overlapping("auth")).toEqual(Array(20).fill("7"));
    const statuses = [await ask("/adapter/limiter"), ...(await overlapping("limiter"))];
    expect(statuses.filter((status) => status === 200)).toHaveLength(5);
    expect(statuses.filter((status) => status === 429)).toHaveLength(16);
  });

  test("the Workers of recipes.md are exact in overlapping requests", async () => {
    const many = async (name: string, init?: RequestInit) => {
      const responses = await Promise.all(
        Array.from({ length: 12 }, () => fetch(`${url}/recipe/${name}`, init)),
      );
      const texts = await Promise.all(responses.map((response) => response.text()));
      const having = (status: number) => texts.filter((_, at) => responses[at]?.status === status);
      return { texts, having };
    };
    const post = { method: "POST", body: "ada" };
    expect((await many("flag")).having(200)).toHaveLength(12);
    expect((await many("quota", post)).having(200)).toHaveLength(12);
    expect(new Set((await many("session", post)).having(200)).size).toBe(12);
    expect(new Set((await many("names")).having(200)).size).toBe(12);
    const names = await many("names", post);
    expect([names.having(200).length, names.having(409).length]).toEqual([1, 11]);
    const spread = await many("spread");
    expect([spread.having(204).length, spread.having(429).length]).toEqual([10, 2]);
    // This limiter allows a request for which a busy machine takes over a second.
    const limit = await many("limit");
    expect(limit.having(200).length).toBeGreaterThanOrEqual(10);
    expect(limit.having(200).length + limit.having(429).length).toBe(12);
    const once = await many("once", { headers: { "idempotency-key": "a" } });
    expect(new Set(once.having(200)).size).toBe(1);
    expect(once.having(200).length + once.having(409).length).toBe(12);
    const lock = await many("lock");
    expect(lock.having(200)).not.toEqual([]);
    expect(new Set(lock.having(200)).size + lock.having(409).length).toBe(12);
  });

  test.each(Object.entries(SNIPPETS))("%s works, or says what to do", async (name, snippet) => {
    await using store = connect({ edge: url, timeoutMilliseconds: 60_000 });
    let isOver = false;
    const asked = (async () => {
      const first = await ask(`/snippet/${name}`);
      const later = await Promise.all([1, 2, 3].map(() => ask(`/snippet/${name}`)));
      return [first, ...later];
    })().finally(() => (isOver = true));
    // The snippet of a watch waits for a change.
    const change = async () => (await store.put("config/color", "red"), isOver);
    const [results] = await Promise.all([
      asked,
      name === "watch" && expect.poll(change).toBe(true),
    ]);
    const { atLoad, fresh, kept = fresh } = snippet;
    const first = when === "at load" ? atLoad : fresh;
    const later = when === "once" ? kept : first;
    expect(results).toEqual([first, later, later, later]);
  });

  if (when !== "once") return;

  test.each([
    ["liveValue", REFUSED],
    ["liveLoop", REFUSED],
    ["services", REFUSED],
    ["watch", REFUSED],
    ["observer", REFUSED],
    ["jobWorker", REFUSED],
    ["schedule", REFUSED],
    ["outbox", REFUSED],
    ["closedView", "closed"],
    ["pausedView", "new"],
    ["presence", 0],
    ["lock", 0],
    ["mutex", true],
    ["sharedSession", true],
    ["limiter", false],
    ["socketClient", "new"],
  ])("in a later request: %s", async (name, expected) => {
    expect(await ask(`/kept/${name}/create`)).toBe("created");
    expect(await ask(`/kept/${name}/use`)).toEqual(expected);
  });
});
