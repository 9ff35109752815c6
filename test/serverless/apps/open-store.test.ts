/** `openStore` in local workerd: at module scope, in an app's Durable Object, and beside a mounted edge. */
import { join } from "node:path";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, expect, test } from "vitest";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { backupLag, localBucket, quorate, r2Variables } from "../../support/backup/commands.ts";
import { edgeAt } from "../../edge/edge.ts";

const CALLS_PER_MINUTE = 50;

let runtime: Miniflare;
let app: ReturnType<typeof edgeAt>;

beforeAll(async () => {
  const contents = await bundle(
    join(import.meta.dirname, "..", "..", "worker", "apps", "embedded-app.ts"),
  );
  runtime = new Miniflare(
    convertV4MiniflareOptions({
      host: "127.0.0.1",
      cf: false,
      name: "app",
      compatibilityDate: "2026-11-02",
      compatibilityFlags: ["nodejs_compat"],
      modules: [{ type: "ESModule", path: "index.js", contents }],
      r2Buckets: { QUORATE_BACKUP: localBucket("backups") },
      serviceBindings: {
        TENANT: {
          name: "app",
          entrypoint: "StoreEntrypoint",
          props: { read: ["acme/"], write: ["acme/"] },
        },
      },
      ratelimits: {
        LIMITER: { namespace_id: "1", simple: { limit: CALLS_PER_MINUTE, period: 60 } },
      },
      workflows: { GREETER: { name: "greeter", className: "Greeter" } },
      durableObjects: {
        PEER: { className: "PeerObject", useSQLite: true },
        FOLLOWER: { className: "Follower", useSQLite: true },
      },
    }),
  );
  app = edgeAt(Number((await runtime.ready).port));
});
afterAll(() => runtime?.dispose());

const json = async (path: string, method = "GET"): Promise<unknown> =>
  JSON.parse(await (await app.fetch(path, { method })).text());

test("concurrent requests share a module's store and its lock, and an object watches them", async () => {
  expect((await app.fetch("/follow", { method: "POST" })).status).toBe(204);
  const counts = await Promise.all(Array.from({ length: 8 }, () => json("/count", "POST")));
  const expected = [1, 2, 3, 4, 5, 6, 7, 8];
  expect(new Set(counts)).toEqual(new Set(expected));
  await expect.poll(() => json("/seen")).toEqual(expected.map(String));
});

test("an object and a Workflow step return entries, without the rest of their response", async () => {
  expect(await json("/entries", "POST")).toEqual(["ada", "Ada", '{"name":"Ada"}'.length]);
  const greeting = async () => (await app.fetch("/store/kv?key=greeting")).text();
  await expect.poll(greeting, { timeout: 20_000 }).toBe("hello Ada");
});

test("the mounted edge serves the same store, without LEASE_HUB or REPLICA", async () => {
  const count = await json("/count", "POST");
  expect(await json("/store/kv?key=counter")).toBe(count);
  await using remote = connect({ edge: `${app.url}/store` });
  expect((await remote.get("counter"))?.value).toBe(String(count));
  const { id } = await remote.lease({ ttl: 60 });
  expect(await json(`/store/lease/${id}/keepalive`, "POST")).toMatchObject({ ttl: 60 });
  const page = await app.fetch("/store/console", { headers: { accept: "text/html" } });
  expect(await page.text()).toContain("<title>Quorate</title>");
});

test("the store is backed up, and a key is put back through the mounted edge", async () => {
  const patient = { timeout: 60_000 };
  const bucket = await runtime.getR2Bucket("QUORATE_BACKUP");
  const names = async () => (await bucket.list()).objects.map(({ key }) => key).join();
  // Only the revisions from the first base on can be restored.
  await json("/count", "POST");
  await expect.poll(names, patient).toContain("/base/");
  const count = await json("/count", "POST");
  await expect.poll(() => backupLag(app.fetch("/store/metrics")), patient).toBe(0);
  await using remote = connect({ edge: `${app.url}/store` });
  const revision = (await remote.get("counter"))?.modRevision;
  await remote.delete("counter");
  const restore = ["backup", "restore", "s3://backups/quorate", `--revision=${revision}`];
  const target = [`--edge=${app.url}/store`, "--prefix=counter", "--yes"];
  const outcome = await quorate([...restore, ...target], r2Variables(app.url ?? ""));
  expect(outcome).toMatchObject({ code: 0, err: "" });
  expect(await json("/count", "POST")).toBe(Number(count) + 1);
}, 120_000);

test("a quota binds the app and its bindings, and a binding with props sees its key's TTL", async () => {
  const full: unknown = expect.stringContaining('"acme/" has 1 of 1 keys');
  expect(await json("/quota", "POST")).toMatchObject({
    secondsLeft: expect.toSatisfy((seconds: number) => seconds > 500 && seconds <= 600) as unknown,
    refusals: [full, full],
    usage: { keys: 1, bytes: 9 },
  });
});

test("Cloudflare's rate limiter counts each call on a link", async () => {
  await using remote = connect({ edge: `${app.url}/limited`, timeoutMilliseconds: 30_000 });
  const gets = Array.from({ length: 3 * CALLS_PER_MINUTE }, () => remote.get("counter"));
  const refused = (await Promise.allSettled(gets)).filter((each) => "reason" in each);
  // A new minute may begin meanwhile.
  expect(refused.length).toBeGreaterThanOrEqual(CALLS_PER_MINUTE);
  expect(refused.length).toBeLessThan(gets.length);
  expect(String(refused[0]?.reason)).toContain("RATE_LIMITER");
});
