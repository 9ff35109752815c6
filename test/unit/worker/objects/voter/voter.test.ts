/**
 * Which cluster a voter's object belongs to, across upgrades, changed settings and lost storage. The
 * objects run on Node over SQLite, so that they can start from the data of an earlier release.
 *
 * @module-tag slow
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { afterEach, describe, expect, test, vi } from "vitest";
import { timer } from "../../../../../shared/base/time/timers.ts";
import { OWN_CALL, type ClusterService } from "../../../../../shared/peer/services.ts";
import { SqlBackend } from "../../../../../worker/sql/sql-backend.ts";
import { startPeerNode, type PeerNode } from "../../../../../worker/host/peer-node.ts";
import type { EdgeEnv, VoterStub } from "../../../../../worker/upstream/bindings.ts";
import { StoreObjects } from "../../../../../worker/upstream/voters/store-objects.ts";
import { Voter } from "../../../../../worker/objects/voter/voter.ts";
import { votersOf } from "../../../../support/fixed-voters.ts";
import type { ObjectNamespace } from "../../../../../worker/cluster/stubs.ts";
import { peerUrlOf, voterId } from "../../../../../worker/cluster/voter-ids.ts";
import { changeVoters } from "../../../../../worker/api/voters/change.ts";
import { reportOf, survey } from "../../../../../worker/api/voters/survey.ts";
import { VoterRing } from "../../../../../worker/upstream/voters/voter-ring.ts";
import { unpackFolder } from "../../../../released/files.ts";
import { voterStateOf } from "../../../../released/voters.ts";
import { NodeSql } from "../../../../support/disks/node-sql.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { putOp } from "../../../peer/driven-cluster.ts";
import { layoutOf } from "../../sql/support.ts";

const RELEASE = join(import.meta.dirname, "../../../../released/40f91d5");
const POLL = { timeout: 30_000 };
const NODE_OPTIONS = { tickMilliseconds: 20, report: () => undefined };

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
});

/** A Durable Object namespace. Its storage outlives a deploy; an object keeps the settings it started with. */
class Platform {
  readonly databases = new Map<string, DatabaseSync>();
  /** The jurisdiction and location hint of each object's first call. */
  readonly placements = new Map<string, string>();
  readonly deletedAlarms = new Set<string>();
  readonly #voters = new Map<string, Voter>();

  constructor() {
    cleanups.push(() => this.restart());
  }

  env(variables: EdgeEnv): EdgeEnv {
    const namespace = (jurisdiction: string): ObjectNamespace<VoterStub> => ({
      jurisdiction: namespace,
      getByName: (name, options) => {
        const placement = `${jurisdiction} ${options?.locationHint ?? "anywhere"}`;
        if (!this.placements.has(name)) this.placements.set(name, placement);
        return this.#stub(name, env);
      },
    });
    const env: EdgeEnv = {
      QUORATE_CLUSTER: "released",
      ...variables,
      PEER: namespace("any"),
    };
    return env;
  }

  sql(name: string): NodeSql {
    const database = this.databases.get(name) ?? new DatabaseSync(":memory:");
    this.databases.set(name, database);
    return new NodeSql(database);
  }

  voter(name: string, env: EdgeEnv): Voter {
    const known = this.#voters.get(name);
    if (known !== undefined) return known;
    const sql = this.sql(name);
    const storage = {
      sql,
      deleteAll: async () => void this.databases.delete(name),
      deleteAlarm: async () => void this.deletedAlarms.add(name),
      sync: async () => undefined,
    };
    const voter = new Voter({
      context: { id: { name }, storage, abort: () => undefined },
      env,
      after: timer,
      report: () => undefined,
      onFatal: (error) => expect.unreachable(error.message),
      start: (seat) => startPeerNode({ ...NODE_OPTIONS, ...seat, sql }),
    });
    this.#voters.set(name, voter);
    return voter;
  }

  async restart(): Promise<void> {
    const voters = [...this.#voters.values()];
    await Promise.all(voters.map(async ({ node }) => node?.peer.stop()));
    this.#voters.clear();
  }

  #stub(name: string, env: EdgeEnv): VoterStub {
    const method =
      (_: object, key: string) =>
      async (...call: unknown[]): Promise<unknown> => {
        await new Promise((resolve) => setImmediate(resolve));
        // A late message between voters starts no object after the test is over.
        const target = key === "control" ? this.voter(name, env) : this.#voters.get(name)?.receiver;
        return Reflect.apply(Reflect.get(Object(target), key) as () => unknown, target, call);
      };
    return new Proxy({}, { get: method }) as VoterStub;
  }
}

function ringOf(env: EdgeEnv): VoterRing {
  return new VoterRing(new StoreObjects(env));
}

async function statesOf(ring: VoterRing): Promise<string[]> {
  const { available, voters } = reportOf(ring.objects, await survey(ring));
  return [...voters.map(({ state }) => state), available ? "available" : "unavailable"];
}

/** Starts a voter as releases without rosters did, from the settings alone and out of reach of the others. */
function startFormerRelease(platform: Platform, number: number, count: number): PeerNode {
  const name = `released/${number}`;
  return startPeerNode({
    ...NODE_OPTIONS,
    sql: platform.sql(name),
    voters: votersOf("released", count),
    name,
    stubOf: () =>
      new Proxy({}, { get: () => () => Promise.reject(new Error("down")) }) as VoterStub,
    onFatal: (error) => expect.unreachable(error.message),
  });
}

function releasedStore(): Platform {
  const folder = makeTempDir("voters");
  cleanups.push(() => removeTempDir(folder));
  unpackFolder(join(RELEASE, "voters"), folder);
  const platform = new Platform();
  for (const number of [0, 1, 2]) {
    const database = new DatabaseSync(join(folder, `${number}.sqlite`));
    // Each statement is a transaction here, and its flush would stall all three voters.
    database.exec("PRAGMA synchronous = OFF");
    platform.databases.set(`released/${number}`, database);
  }
  return platform;
}

/**
 * Returns a poll that writes before it reads. A migration takes one step for each apply, and the released data need
 * two. A follower may apply all entries of its start at once, so only further writes are sure to finish it.
 */
function afterWrite<Result>(platform: Platform, env: EdgeEnv, read: () => Result) {
  return async () => {
    const { kv } = (await platform.voter("released/1", env).serving()).peer.services;
    await kv.put(putOp("new", ""), { ...OWN_CALL, timeoutMilliseconds: 5000 });
    return read();
  };
}

describe("a store of three voters from before rosters", () => {
  const { voters: state } = JSON.parse(readFileSync(join(RELEASE, "state.json"), "utf8")) as {
    voters: string[];
  };

  test.each(["", "1", "5"])('keeps its voters and data with QUORATE_VOTERS="%s"', async (count) => {
    const platform = releasedStore();
    const env = platform.env({ QUORATE_VOTERS: count });
    await expect.poll(() => statesOf(ringOf(env)), POLL).toEqual(["up", "up", "up", "available"]);
    expect(await voterStateOf(await platform.voter("released/0", env).serving())).toEqual(state);
  });

  test("is not created again by a voter 0 that has lost its storage, and replaces it", async () => {
    const platform = releasedStore();
    platform.databases.delete("released/0");
    const env = platform.env({});
    await expect(platform.voter("released/0", env).serving()).rejects.toMatchObject({
      status: 421,
      headers: { "x-quorate-voters": "0,1,2" },
    });
    await expect.poll(() => statesOf(ringOf(env)), POLL).toEqual(["lost", "up", "up", "available"]);
    const goal = { count: undefined, replace: [], regions: ["weur"] };
    await expect.poll(() => changeVoters(ringOf(env), goal), POLL).toMatchObject({ done: true });
    expect(await statesOf(ringOf(env))).toEqual(["up", "up", "up", "available"]);
    expect(await voterStateOf(await platform.voter("released/3", env).serving())).toEqual(state);
  });

  test("serves in its old layout, and says so, where it has no room to migrate", async () => {
    const platform = releasedStore();
    const sql = platform.sql.bind(platform);
    platform.sql = (name) =>
      name === "released/1"
        ? Object.defineProperty(sql(name), "databaseSize", { value: 500e6 })
        : sql(name);
    const env = platform.env({});
    const ring = ringOf(env);
    await expect.poll(() => statesOf(ring), POLL).toEqual(["up", "up", "up", "available"]);
    expect(await voterStateOf(await platform.voter("released/1", env).serving())).toEqual(state);
    const layouts = () => [0, 1, 2].map((number) => layoutOf(sql(`released/${number}`)));
    await expect.poll(afterWrite(platform, env, layouts), POLL).toEqual([3, 2, 3]);
    expect(reportOf(ring.objects, await survey(ring)).notes).toEqual([
      expect.stringMatching(/^voter released\/1 keeps an older storage layout.* 360 MB/),
    ]);
  });

  test("names a voter for as long as it migrates", async () => {
    const platform = releasedStore();
    const old = new SqlBackend(platform.sql("released/1"), { capacityBytes: 1 });
    old.apply(old.visibleIndex, (to) => {
      for (let row = 0; row < 20; row += 1)
        to.put("meta", Uint8Array.of(row), new Uint8Array(2 ** 20));
    });
    const env = platform.env({});
    const ring = ringOf(env);
    const notes = async () => reportOf(ring.objects, await survey(ring)).notes;
    await expect.poll(() => statesOf(ring), POLL).toEqual(["up", "up", "up", "available"]);
    await expect
      .poll(afterWrite(platform, env, notes), POLL)
      .toEqual([expect.stringMatching(/^voter released\/1 is migrating/)]);
    await expect.poll(afterWrite(platform, env, notes), POLL).toEqual([]);
  });

  test("doesn't look empty under a jurisdiction", async () => {
    const env = releasedStore().env({ QUORATE_JURISDICTION: "us" });
    await expect(survey(ringOf(env))).rejects.toThrow("remove QUORATE_JURISDICTION");
  });

  test("stops waking once QUORATE_CLUSTER names another store", () => {
    const platform = releasedStore();
    const voter = platform.voter("released/1", platform.env({ QUORATE_CLUSTER: "next" }));
    expect([voter.node, [...platform.deletedAlarms]]).toEqual([undefined, ["released/1"]]);
  });
});

test.each([
  ["1", 1, "released/1"],
  ["", 3, "released/0"],
])(
  'of two clusters that a former release left under one name, the one for QUORATE_VOTERS="%s" remains',
  async (setting, count, loser) => {
    const platform = new Platform();
    await startFormerRelease(platform, 0, 1).peer.stop();
    for (const number of [1, 2]) await startFormerRelease(platform, number, 3).peer.stop();
    const env = platform.env({ QUORATE_VOTERS: setting });
    await expect(platform.voter(loser, env).serving()).rejects.toMatchObject({ status: 421 });
    const { roster } = await survey(ringOf(env));
    expect(roster.clusterId).toBe(votersOf("released", count).clusterId.toString(16));
  },
);

describe("a new store", () => {
  test("can't be bootstrapped a second time by a former release", async () => {
    const platform = new Platform();
    await survey(ringOf(platform.env({})));
    await platform.restart();
    expect(() => startFormerRelease(platform, 0, 3)).toThrow("the data belong to cluster");
    expect(() => startFormerRelease(platform, 1, 3)).toThrow("a newer version wrote it");
    expect(() => startFormerRelease(platform, 2, 3)).toThrow("a newer version wrote it");
  });

  test("reports the loss of its only voter instead of starting empty", async () => {
    const platform = new Platform();
    const ring = ringOf(platform.env({}));
    await survey(ring);
    await platform.restart();
    platform.databases.delete("released/0");
    expect(await statesOf(ring)).toEqual(["lost", "unavailable"]);
  });

  test("is created again after all storage was reset, whatever the edge has cached", async () => {
    const ring = ringOf(new Platform().env({}));
    ring.learn({ clusterId: "1", index: 9, size: 1, nextNumber: 8, seats: [{ number: 7 }] });
    expect(await statesOf(ring)).toEqual(["up", "available"]);
  });

  test("is created once by deployments with different jurisdictions that start together", async () => {
    const platform = new Platform();
    const initialVoters = ["released/0@eu", "released/0@us", "released/0"].map((name) =>
      platform.voter(name, platform.env({ QUORATE_JURISDICTION: name.split("@")[1] ?? "" })),
    );
    const results = await Promise.allSettled(initialVoters.map((voter) => voter.serving()));
    expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
  });

  test.each<[EdgeEnv, string[]]>([
    [{}, ["any anywhere"]],
    [{ QUORATE_VOTER_REGIONS: "oc" }, ["any oc"]],
    [{ QUORATE_VOTERS: "3" }, ["any enam", "any wnam", "any weur"]],
    [{ QUORATE_VOTERS: "3", QUORATE_JURISDICTION: "eu" }, ["eu weur", "eu eeur", "eu weur"]],
  ])("places its voters as %j says", async (variables, placements) => {
    const platform = new Platform();
    const { objects } = ringOf(platform.env(variables));
    await objects.call(objects.voter(0), { kind: "status" });
    const names = placements.map((_, number) => objects.nameOf(objects.voter(number)));
    expect(names.map((name) => platform.placements.get(name))).toEqual(placements);
  });

  test.each<[EdgeEnv, string]>([
    [{ QUORATE_JURISDICTION: "EU" }, "expected one of eu, us"],
    [{ QUORATE_VOTER_REGIONS: "weur,mars" }, 'QUORATE_VOTER_REGIONS has "mars"'],
    [
      { QUORATE_JURISDICTION: "eu", QUORATE_VOTER_REGIONS: "enam" },
      "weur, eeur in jurisdiction eu",
    ],
  ])("refuses the settings %j", (variables, text) => {
    expect(() => new StoreObjects(variables)).toThrow(text);
  });
});

test("a voter that hangs is reported as unreachable when the survey's time is up", async () => {
  const platform = new Platform();
  const env = platform.env({ QUORATE_VOTERS: "3" });
  const ring = ringOf(env);
  await expect.poll(() => statesOf(ring), POLL).toEqual(["up", "up", "up", "available"]);
  platform.voter("released/2", env).control = () => new Promise(() => undefined);
  const reasons = async (): Promise<unknown[]> =>
    reportOf(ring.objects, await survey(ring, 300)).voters.map(({ reason }) => reason);
  const late = expect.stringMatching(/no response within \d{1,3} ms/);
  await expect.poll(reasons, POLL).toEqual([undefined, undefined, late]);
});

describe("a roster describes one moment of the log", () => {
  const FIRST = { number: 0 };
  const LEARNER = { number: 3, isLearner: true };

  async function loneVoter() {
    const platform = new Platform();
    const env = platform.env({ QUORATE_VOTERS: "1" });
    const voter = platform.voter("released/0", env);
    const { peer } = await voter.serving();
    await peer.ready();
    return { voter, ring: ringOf(env), cluster: peer.services.cluster };
  }

  /** Adds the learner after the next read of the members is made, and before its caller continues. */
  function addDuringRead(cluster: ClusterService): void {
    const memberList = cluster.memberList.bind(cluster);
    vi.spyOn(cluster, "memberList").mockImplementationOnce(async (...args) => {
      const response = await memberList(...args);
      const peerUrls = [peerUrlOf("released", LEARNER)];
      await cluster.memberAdd({ peerUrls, isLearner: true, id: voterId("released/3") }, OWN_CALL);
      return response;
    });
  }

  test("its index and its members agree when a change is applied during the read", async () => {
    const { ring, cluster } = await loneVoter();
    addDuringRead(cluster);
    expect((await survey(ring)).roster.seats).toMatchObject([FIRST, LEARNER]);
  });

  test("a step is refused when a change is applied during its read", async () => {
    const { voter, cluster } = await loneVoter();
    addDuringRead(cluster);
    const change = { kind: "add", seat: { number: 4 } } as const;
    const step = voter.control({ kind: "change", change, expected: [FIRST] });
    await expect(step).rejects.toThrow("the members have changed");
  });

  test("a number stays used although no voter has stored a roster with it", async () => {
    const { voter, ring } = await loneVoter();
    const add = { kind: "add", seat: LEARNER } as const;
    const remove = { kind: "remove", seat: LEARNER } as const;
    await voter.control({ kind: "change", change: add, expected: [FIRST] });
    await voter.control({ kind: "change", change: remove, expected: [FIRST, LEARNER] });
    const { steps, waiting } = await changeVoters(ring, { count: 2, replace: [], regions: [] });
    expect(steps[0], waiting).toBe("added released/4 as a learner");
  });
});
