/** One command ranks four planted culprits first among 100 ordinary tenants, on both hosts. */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import type { Activity } from "../../../shared/api/activity.ts";
import {
  Mutex,
  ReadWriteLock,
  Semaphore,
  connect,
  functionsOf,
} from "../../../shared/sdk/client/index.ts";
import { inTurns } from "../../../shared/sdk/client/store/concurrent-map.ts";
import type { bank } from "../../support/bank-functions.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import type { TokenKey } from "../../support/clients/tokens.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { PATIENT, startEvictable, startServerless } from "../edge.ts";
import type { Edge } from "../edge.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "functions-app.ts");
const SECRET = "the-culprit-tests-secret-of-32-chars";
const QUOTA_BYTES = 4_000_000;
const WAIT = { timeout: 30_000, interval: 200 };
const HOLD = { ttl: 300 };

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

/** Returns the cells of the first row below the titles that match. */
function firstRow(screen: string, titles: RegExp): string[] {
  const lines = screen.split("\n");
  const at = lines.findIndex((line) => titles.test(line));
  expect(at, screen).toBeGreaterThan(0);
  return (lines[at + 1] ?? "").split(/ {2,}/);
}

describe.each(["Node members", "a serverless store"])("on %s", (host) => {
  const folder = makeTempDir("culprits");
  let cluster: Cluster | undefined;
  let edge: Edge;
  let key: TokenKey;

  beforeAll(async () => {
    key = await makeKey("ES256", "k1");
    const variables = {
      ...PATIENT,
      QUORATE_SECRET: SECRET,
      QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
      QUORATE_JWT_AUDIENCE: "quorate",
    };
    if (host === "Node members") {
      const flags = [
        `--quota-backend-bytes=${QUOTA_BYTES}`,
        "--warning-unary-request-duration=1ns",
        "--log-slow-request-keys",
      ];
      cluster = await startQuorate({ members: 1, flags, env: { QUORATE_SECRET: SECRET } });
      edge = await startEvictable({
        peers: [`http://${cluster.addresses[0]}`],
        dataDir: folder,
        variables,
        entry,
      });
    } else {
      const store = { QUORATE_VOTERS: "1", QUORATE_QUOTA_BYTES: String(QUOTA_BYTES) };
      edge = await startServerless(folder, { ...variables, ...store }, { entry });
    }
  });
  afterAll(async () => {
    await edge?.stop();
    await cluster?.stop();
    removeTempDir(folder);
  });

  async function run(line: string, target = `--edge=${edge.url}`): Promise<string> {
    let text = "";
    const take = (piece: string | Uint8Array): void => void (text += Buffer.from(piece).toString());
    const flags = [target, `--token=${SECRET}`, "--command-timeout=30s"];
    await runCommand([...line.split(" "), ...flags], { out: take, err: take });
    return text;
  }

  function tokenOf(sub: string): Promise<string> {
    const quorate = { read: [`${sub}/`, "flags/"], write: [`${sub}/`] };
    return key.sign({ sub, aud: "quorate", exp: secondsFromNow(600), quorate });
  }

  const open = (token: string) => connect({ edge: edge.url, token, timeoutMilliseconds: 30_000 });

  test("a function's calls are counted under its name", async () => {
    await using store = open(SECRET);
    await functionsOf<typeof bank>(store).transfer("a", "b", 1);
    expect(await run("top --interval=100ms")).toMatch(/FUNCTION\n(.+\n)*.* transfer\n/);
  });

  // The log of slow requests is throttled, so this precedes the tests that make many calls.
  test("a call of the JSON gateway is counted under its tenant", async () => {
    const headers = { authorization: `Bearer ${await tokenOf("zoë")}` };
    const body = JSON.stringify({ key: btoa("flags/json") });
    await (await edge.fetch("/v3/kv/range", { method: "POST", headers, body })).text();
    expect(await run("top --interval=100ms")).toContain("tenant zoë");
    await cluster?.members[0]?.child.logged('"range":"flags/json"');
  });

  test("doctor and the metrics see dead letters, and top names the callers without a tenant", async () => {
    await using store = open(SECRET);
    await store.put("mails/dead/1000000000000000-a-1", "");
    const warning = 'warning  the queue "mails" has 1 dead letter';
    expect(await run("doctor")).toContain(warning);
    if (cluster)
      expect(await run("doctor", `--endpoints=${cluster.addresses[0]}`)).toContain(warning);
    const scrape = (token: string) =>
      edge.fetch("/metrics/app", { headers: { authorization: `Bearer ${token}` } });
    expect(await (await scrape(SECRET)).text()).toContain(
      'quorate_app_dead_letters{queue="mails"} 1',
    );
    expect(await (await scrape(await tokenOf("mails"))).json()).toMatchObject({ status: 403 });

    await (await edge.fetch("/own/labeled")).text();
    await functionsOf<typeof bank>(store).mail({ id: "1" });
    const callers = async (): Promise<string[]> => {
      const init = { method: "POST", headers: { authorization: `Bearer ${SECRET}` } };
      const activity = (await (await edge.fetch("/v3/quorate/activity", init)).json()) as Activity;
      return activity.callers.map(({ name }) => name);
    };
    const labels = ["checkout", "commands", "functions", "metrics"];
    const names = cluster
      ? labels.map((label) => `address 127.0.0.1 (${label})`)
      : [...labels, "jobs"];
    await expect.poll(callers, WAIT).toEqual(expect.arrayContaining(names));
  });

  test("the command lock shows its owner", async () => {
    await using store = open(SECRET);
    const held = await new Mutex(store, "nightly", HOLD).lock();
    const waiting = run("lock nightly true --owner=cron --ttl=300");
    await expect.poll(() => run("locks nightly"), WAIT).toMatch(/waits \(1\).*mutex, "cron", 2/);
    await held.release();
    expect(await waiting).toBe("");
  });

  test("a lock without a label has an empty value, and locks says what it can't know", async () => {
    await using store = open(SECRET);
    await using _mutex = await new Mutex(store, "bare/mutex", HOLD).lock();
    await using _reader = await new ReadWriteLock(store, "bare/shared", HOLD).read();
    await using _permit = await new Semaphore(store, "bare/pool", {
      ...HOLD,
      permits: 2,
    }).acquire();
    const { entries } = await store.list({ prefix: "bare/" });
    expect(entries.map(({ value }) => value)).toEqual(["", "", ""]);
    expect(await run("locks bare/pool")).toMatch(/holds.*may be a semaphore/);
  });

  test("locks tells holders from waiters", async () => {
    await using store = open(SECRET);
    const catalog = (owner: string) => new ReadWriteLock(store, "catalog", { ...HOLD, owner });
    const uploads = new Semaphore(store, "uploads", { ...HOLD, permits: 2, owner: "dee" });
    const readers = [await catalog("ann").read(), await catalog("bob").read()];
    const permits = [await uploads.acquire(), await uploads.acquire()];
    const writer = catalog("cy").write();
    await expect
      .poll(() => run("locks catalog"), WAIT)
      .toMatch(/holds.*"ann", 2.*\n.*holds.*"bob".*\n.*waits \(1\).*"cy"/);
    expect(await run("locks catalog/write")).toMatch(/^catalog\/write, waits \(1\).*\n$/);
    expect((await run("locks")).match(/uploads, holds.*semaphore of 2/g)).toHaveLength(2);
    // Scripts count these columns.
    expect(await run("locks catalog/write")).toMatch(
      /^catalog\/write, waits \(1\), [\da-f]+, revision \d+, \d+s ago, TTL \d+s, "", write[^,]*, "cy", 2[^,]+\n$/,
    );
    await Promise.all([...readers, ...permits].map((held) => held.release()));
    await (await writer).release();
  });

  test("top ranks each culprit first, and doctor names what fills the store", async () => {
    await using admin = open(SECRET);
    await using _harmless = await new Mutex(admin, "t1/lock", HOLD).lock();
    const stuck = await new Mutex(admin, "t9/export", { ...HOLD, owner: "web-3" }).lock();
    const blocked = new Mutex(admin, "t9/export", HOLD).lock();
    await admin.put("t2/largest-value", "v".repeat(100_000));
    await inTurns(upTo(100), 10, async (tenant) => {
      await using store = open(await tokenOf(`t${tenant}`));
      await Promise.all(upTo(3).map((item) => store.put(`t${tenant}/items/${item}`, "ordinary")));
      for (const _ of upTo(4)) await store.get("flags/hot");
    });
    await using lister = open(await tokenOf("t42"));
    for (const _ of upTo(150)) await lister.list({ prefix: "t42/items/" });
    await using writer = open(await tokenOf("t7"));
    for (const _ of upTo(20)) await writer.put("t7/state", "s".repeat(70_000));

    const screen = await run("top --space --locks --interval=100ms");
    expect(firstRow(screen, /^CALLS.* KEY$/).at(-1)).toBe("flags/hot");
    expect(firstRow(screen, /^CALLS.* CALLER$/).at(-1)).toBe("tenant t42");
    expect(firstRow(screen, /^SPACE.* KEY$/)).toEqual(["1.4 MB", "1.3 MB", "20", "t7/state"]);
    expect(firstRow(screen, /^SPACE.* PREFIX$/).at(-1)).toBe("t7/");
    expect(firstRow(screen, /^LOCK/).slice(0, 4)).toEqual(["t9/export", "1", "mutex", '"web-3"']);
    const load = `CALLS BYTES CONFLICTS REFUSALS${cluster === undefined ? " ROWS" : ""}`;
    // Scripts count these columns.
    expect(screen.replaceAll(/ +/g, " ").match(/^[A-Z][A-Z/ ]+$/gm)).toEqual([
      "MEMBER ROLE VERSION LAG CALLS/S PUTS/S LATENCY DISK DB",
      ...["CALLER", "KEY", "PREFIX"].map((name) => `${load} ${name}`),
      // This table appears only while an earlier test's function is recent.
      ...(screen.includes(" FUNCTION\n") ? [`${load} FUNCTION`] : []),
      "TIME BYTES SLOWEST CALLER RANGE",
      "TIME BYTES LARGEST CALLER RANGE",
      "LOCK WAITERS KIND OWNER ASKED LEASE",
      "SPACE HISTORY VERSIONS KEY",
      "SPACE HISTORY VERSIONS PREFIX",
    ]);
    expect(screen).toContain("t42/items/*");
    const direct = cluster && `--endpoints=${cluster.addresses[0]}`;
    const byBytes = await run("top --by=bytes --interval=100ms", direct);
    expect(firstRow(byBytes, /^CALLS.* CALLER$/).at(-1)).toBe("tenant t7");
    await cluster?.members[0]?.child.logged('"caller":"address ');
    await stuck.release();
    await (await blocked).release();

    expect(await run("doctor")).not.toContain("the largest");
    // A serverless store compacts its history when it fills, so only values keep it full.
    const fill = async (): Promise<void> => {
      for (const at of upTo(200))
        await writer.put(cluster ? "t7/state" : `t7/${at}`, "s".repeat(200_000));
    };
    await expect(fill()).rejects.toMatchObject({ code: "noSpace" });
    await new Mutex(admin, "cleanup", HOLD).run(() => undefined);
    expect(await run("doctor")).toMatch(/the largest key is "t7\/.*the largest prefix is "t7\/"/);
  }, 120_000);

  test.each(["activity", "space"])("only an administrator gets the report on %s", async (name) => {
    const statusFor = async (token: string, body = ""): Promise<number> => {
      const headers = { authorization: `Bearer ${token}` };
      const response = await edge.fetch(`/v3/quorate/${name}`, { method: "POST", headers, body });
      await response.text();
      return response.status;
    };
    expect(await statusFor(await tokenOf("t1"))).toBe(403);
    expect(await statusFor(SECRET)).toBe(200);
    expect(await statusFor(SECRET, '{"prefix":"a"}')).toBe(400);
  });
});
