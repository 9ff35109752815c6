/**
 * The voters of a serverless store in local workerd: creating the store, losing and replacing a voter,
 * changing the count under crashes, jurisdictions, and erasing. Each test goes on with the store of the one before.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import type { RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import type { VotersGoal, VotersProgress, VotersReport } from "../../../shared/api/voters.ts";
import { MAIN } from "../../support/processes/cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { answered, edgeAt, FAST, jsonOf, problemOf, withClient } from "../../edge/edge.ts";
import type { Edge, EdgeVariables } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "faults", "faulty-voters.ts");
const POLL = { timeout: 60_000, interval: 100 };

const dataDir = makeTempDir("voters");
let running: RunningEdge | undefined;
let edge: Edge;

/** Starts the Worker again on the same storage, with an edge that knows nothing. */
async function deploy(variables: EdgeVariables = {}): Promise<void> {
  await running?.stop();
  const [port = 0] = await freePorts(1);
  running = await startStrict({
    port,
    peers: "durable",
    dataDir,
    entry: ENTRY,
    variables: { ...FAST, QUORATE_VOTERS: "", ...variables },
  });
  edge = { ...edgeAt(port), stop: () => Promise.resolve() };
}

afterAll(async () => {
  await running?.stop();
  removeTempDir(dataDir);
});

const fault = async (path: string): Promise<unknown> =>
  jsonOf(await edge.fetch(`/fault/${path}`, { method: "POST" }));
const report = async (): Promise<VotersReport> =>
  jsonOf(await answered(() => edge.fetch("/voters")));
const states = async (): Promise<string[]> =>
  (await report()).voters.map(({ name, state }) => `${name} ${state}`);
const put = (key: string): Promise<Response> =>
  edge.fetch(`/kv/${key}`, { method: "PUT", body: key });
const get = async (key: string): Promise<string> =>
  (await answered(() => edge.fetch(`/kv/${key}`))).text();
const request = (goal: unknown): Promise<Response> =>
  edge.fetch("/voters", { method: "PUT", body: JSON.stringify(goal) });

interface Outcome {
  readonly stdout: string;
  readonly stderr: string;
  readonly code?: number;
}

const quorate = (line: string): Promise<Outcome> =>
  promisify(execFile)(process.execPath, [MAIN, `--edge=${edge.url}`, ...line.split(" ")]).catch(
    (error: Outcome) => error,
  );

/** Repeats the request until it is done, as the command does, and returns the steps. */
async function change(goal: VotersGoal): Promise<string[]> {
  const steps: string[] = [];
  let last = "";
  for (const until = Date.now() + 60_000; Date.now() < until;) {
    const response = await request(goal);
    last = await response.text();
    expect(response.ok, last).toBe(true);
    const progress = JSON.parse(last) as VotersProgress;
    steps.push(...progress.steps);
    if (progress.done) return steps;
  }
  throw new Error(`the change did not finish: ${last}`);
}

/** Increments a counter during `action`, and checks that every acknowledged increment applied once. */
async function underWrites(key: string, action: () => Promise<unknown>): Promise<void> {
  const writes = { acknowledged: 0, unknown: 0, isOver: false };
  const write = async (): Promise<void> => {
    while (!writes.isOver) {
      const response = await edge.fetch(`/increment?key=${key}`, { method: "POST" });
      const { outcome } = (await response.json()) as { outcome?: string };
      if (response.ok) writes.acknowledged += 1;
      else if (outcome !== "none") writes.unknown += 1;
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  };
  await Promise.all([write(), action().finally(() => (writes.isOver = true))]);
  const count = Number(await get(key));
  expect(writes.acknowledged).toBeGreaterThan(0);
  expect(count).toBeGreaterThanOrEqual(writes.acknowledged);
  expect(count).toBeLessThanOrEqual(writes.acknowledged + writes.unknown);
}

describe("a store created with the defaults", { timeout: 180_000 }, () => {
  test("is not created while a witness can't say that there is none", async () => {
    await deploy({ QUORATE_TIMEOUT_MS: "3000" });
    await fault("down/quorate/2");
    const { title } = await problemOf(await edge.fetch("/healthz"), 503);
    expect(title).toContain("can't tell whether the store exists");
    expect(await fault("tables/quorate/0")).toEqual([]);
    await fault("up/quorate/2");
  });

  test("has one voter, and requests make no control calls", async () => {
    await jsonOf(await answered(() => put("first")));
    expect(await report()).toMatchObject({
      available: true,
      problems: [],
      notes: [],
      voters: [{ name: "quorate/0", role: "leader", state: "up" }],
    });
    const before = await fault("calls/");
    await jsonOf(await put("second"));
    expect([await get("second"), await fault("calls/")]).toEqual(["second", before]);
  });

  test("gets its calls by RPC, or by POST while it runs an earlier release", async () => {
    const before = Number(await fault("fetches/"));
    await jsonOf(await put("by-rpc"));
    expect([await get("by-rpc"), await fault("fetches/")]).toEqual(["by-rpc", before]);
    await fault("older/");
    await jsonOf(await put("by-post"));
    expect([await get("by-post"), await fault("fetches/")]).toEqual(["by-post", before + 2]);
    await deploy();
  });

  test.each<[unknown, number, string]>([
    [{ count: 0 }, 400, "from 1 to 7"],
    [{ voters: 3 }, 400, 'unknown field "voters"'],
    [{ regions: ["mars"] }, 400, "expected wnam, enam"],
    [{ replace: ["other/0"] }, 400, "not a voter of this store"],
    [{ replace: ["quorate/9"] }, 404, "no voter quorate/9"],
  ])("refuses the change %j", async (goal, status, text) => {
    expect((await problemOf(await request(goal), status)).title).toContain(text);
  });

  test.each(["add", "remove", "update", "promote"])("refuses etcd's member %s", async (call) => {
    const body = JSON.stringify({ ID: "1", peerURLs: ["http://127.0.0.1:1"] });
    const response = await edge.fetch(`/v3/cluster/member/${call}`, { method: "POST", body });
    expect([response.status, await response.text()]).toEqual([
      400,
      expect.stringContaining("quorate voters set"),
    ]);
  });

  test("keeps its count when the setting changes, and says so", async () => {
    await deploy({ QUORATE_VOTERS: "3" });
    expect(await get("first")).toBe("first");
    const { voters, notes } = await report();
    expect([voters.length, notes]).toEqual([1, [expect.stringContaining("quorate voters set 3")]]);
  });

  test("grows to three voters while it serves and its objects crash", async () => {
    await fault("crash/11");
    await underWrites("grow", () => change({ count: 3, regions: ["weur", "eeur"] }));
    await fault("crash/0");
    await expect.poll(report, POLL).toMatchObject({
      problems: [],
      voters: [{ name: "quorate/0" }, { region: "weur" }, { region: "eeur" }],
    });
  });

  test("is found by a new edge although voter 0 is down", async () => {
    await deploy();
    await fault("down/quorate/0");
    expect(await get("first")).toBe("first");
    await expect
      .poll(states, POLL)
      .toEqual(["quorate/0 unreachable", "quorate/3 up", "quorate/4 up"]);
    await fault("up/quorate/0");
  });

  test("is not created again when voter 0 loses its storage, and reports the loss", async () => {
    await fault("wipe/quorate/0");
    await deploy();
    expect(await get("first")).toBe("first");
    expect(await jsonOf(await answered(() => edge.fetch("/healthz")))).toMatchObject({
      healthy: true,
      voters: { up: 2, total: 3 },
      problems: expect.arrayContaining([expect.stringContaining("voters replace quorate/0")]),
    });
  });

  test("shows the lost voter in the commands", async () => {
    const advice = expect.stringContaining('run "quorate voters replace quorate/0"');
    const [voters, members, doctor] = await Promise.all(
      ["voters list", "member list", "doctor"].map(quorate),
    );
    expect(voters).toMatchObject({
      code: 1,
      stderr: advice,
      stdout: expect.stringContaining("follower, lost"),
    });
    expect(members).toMatchObject({
      stderr: advice,
      stdout: expect.stringContaining("lost, quorate/0"),
    });
    expect(doctor).toMatchObject({ code: 1, stdout: advice });
  });

  test("replaces the lost voter, and a watch misses nothing", async () => {
    await withClient(edge, async (store) => {
      const watch = store.watch("watched");
      await watch.ready;
      await underWrites("replace", async () => {
        const { stdout, code = 0 } = await quorate("voters replace");
        expect([code, stdout]).toEqual([
          0,
          expect.stringContaining("added quorate/5 as a learner in enam\n"),
        ]);
      });
      expect(await states()).toEqual(["quorate/3 up", "quorate/4 up", "quorate/5 up"]);
      await change({ count: 1, replace: ["quorate/3", "quorate/4"] });
      await jsonOf(await answered(() => put("watched")));
      for await (const event of watch) {
        expect(event).toMatchObject({ key: "watched" });
        break;
      }
    });
    expect(await states()).toEqual(["quorate/5 up"]);
    await expect.poll(() => fault("tables/quorate/3"), POLL).toEqual([]);
  });

  test("moves its only voter to another region while its objects crash", async () => {
    await fault("crash/13");
    await underWrites("move", () => change({ replace: ["quorate/5"], regions: ["oc"] }));
    await fault("crash/0");
    await deploy();
    expect(await get("first")).toBe("first");
    expect((await report()).voters).toMatchObject([{ name: "quorate/6", region: "oc" }]);
  });

  test("doesn't look empty under a jurisdiction that it was not created in", async () => {
    await deploy({ QUORATE_JURISDICTION: "eu" });
    for (const response of [await put("first"), await edge.fetch("/healthz")]) {
      expect((await problemOf(response, 400)).title).toContain("remove QUORATE_JURISDICTION");
    }
  });
});

describe("a store created with three voters in a jurisdiction", { timeout: 180_000 }, () => {
  const variables = { QUORATE_CLUSTER: "next", QUORATE_JURISDICTION: "eu" };
  const erase = (cluster: string): Promise<Response> =>
    edge.fetch(`/voters?cluster=${cluster}`, { method: "DELETE" });

  test("has its voters in the jurisdiction's regions, and only the roster outside", async () => {
    await deploy({ ...variables, QUORATE_VOTERS: "3" });
    const { voters } = await report();
    expect(voters.map(({ state, region }) => `${state} ${region}`)).toEqual([
      "up weur",
      "up eeur",
      "up weur",
    ]);
    await jsonOf(await answered(() => put("european")));
    expect(await fault("tables/next/0")).toEqual(["voter", "disk_record"]);
  });

  test("erases the abandoned store, but not itself", async () => {
    expect((await problemOf(await erase("next"), 409)).title).toContain("in use");
    expect(await quorate("voters erase quorate")).toEqual({
      stdout: "erased quorate/6\n",
      stderr: "",
    });
    for (const number of [0, 1, 2, 6]) expect(await fault(`tables/quorate/${number}`)).toEqual([]);
    await problemOf(await erase("quorate"), 404);
  });

  test("retires a voter that was replaced while it was down", async () => {
    await fault("down/next/0@eu");
    await change({ replace: ["next/0"] });
    await fault("up/next/0@eu");
    await deploy({ ...variables, QUORATE_TIMEOUT_MS: "3000" });
    expect(await get("european")).toBe("european");
    await expect.poll(() => fault("tables/next/0@eu"), POLL).toEqual([]);
  });

  test("says what to do when a majority is lost", async () => {
    await fault("wipe/next/1@eu");
    await fault("wipe/next/2@eu");
    expect((await problemOf(await request({}), 409)).title).toContain("restore a snapshot");
    expect(await jsonOf(await edge.fetch("/healthz"), 503)).toMatchObject({ healthy: false });
  });

  test("doesn't look empty without its jurisdiction, and /voters needs the secret", async () => {
    await deploy({ QUORATE_CLUSTER: "next", QUORATE_SECRET: "secret" });
    await problemOf(await request({ count: 1 }), 401);
    const response = await edge.fetch("/kv/european", {
      headers: { authorization: "Bearer secret" },
    });
    expect((await problemOf(response, 400)).title).toContain("QUORATE_JURISDICTION=eu");
  });
});

test("a shrink to one voter survives a restart of the other", { timeout: 180_000 }, async () => {
  await deploy({ QUORATE_CLUSTER: "shrinking", QUORATE_VOTERS: "2" });
  await jsonOf(await answered(() => put("kept")));
  await expect.poll(states, POLL).toEqual(["shrinking/0 up", "shrinking/1 up"]);
  const { voters } = await report();
  const [leaving, staying] = ["leader", "follower"].map(
    (wanted) => voters.find(({ role }) => role === wanted)?.name,
  );
  await fault(`resign/${leaving}`);
  await fault(`restart/${leaving}`);
  expect(await fault(`tables/${leaving}`)).toContain("backend");
  await fault("up/");
  await expect
    .poll(() => fault(`tables/${leaving}`).catch(() => ["backend"]), POLL)
    .not.toContain("backend");
  await change({ count: 1 });
  await jsonOf(await answered(() => put("later")));
  expect([await states(), await get("kept")]).toEqual([[`${staying} up`], "kept"]);
});
