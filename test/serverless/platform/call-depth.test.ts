/** The calls between three voters on the strict platform: their depth, and a voter that hangs. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { VotersReport } from "../../../shared/api/voters.ts";
import { connect, type Store } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { answered, jsonOf, PATIENT, startServerless } from "../../edge/edge.ts";
import type { Platform, StrictOptions } from "../../edge/strict-platform.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "faults", "direct-voters.ts");
const DEPTH_MAX = 8;
const CONNECTIONS_MAX = 6;
const WRITES = 12;

const WITHOUT_REMEDIES: StrictOptions["without"] = [
  {
    file: "worker/host/peer-transport/call-depth.ts",
    find: "DEPTH_MAX = 7",
    replace: "DEPTH_MAX = Infinity",
  },
  {
    file: "worker/host/peer-transport/voter-calls.ts",
    find: "inFlight.size < KIND_CALLS_MAX && total < CALLS_MAX",
    replace: "true",
  },
];

interface Voters {
  readonly platform: Platform;
  readonly leader: string;
  readonly followers: readonly string[];
  readonly open: (voter: string | undefined, transport: "socket" | "post") => Store<string>;
}

/** The store runs without the two limits, so that the peaks show what it would use. */
async function start(without: StrictOptions["without"] = []): Promise<Voters> {
  const dataDir = makeTempDir("call-depth");
  const rules = { depthMax: null, connectionsMax: null };
  const edge = await startServerless(dataDir, PATIENT, { entry: ENTRY, rules, without });
  onTestFinished(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });
  await jsonOf(await answered(() => edge.fetch("/kv/first", { method: "PUT", body: "1" })));
  const { voters } = await jsonOf<VotersReport>(await edge.fetch("/voters"));
  const named = (role: string): string[] =>
    voters.filter((each) => each.role === role).map(({ name }) => name);
  return {
    platform: edge.platform,
    leader: named("leader").join(),
    followers: named("follower"),
    open(voter, transport) {
      const url = `${edge.url}/voter/${voter?.split("/")[1]}`;
      const store = connect({ edge: url, transport, timeoutMilliseconds: 30_000 });
      onTestFinished(() => store.close());
      return store;
    },
  };
}

async function write(stores: readonly Store<string>[]): Promise<void> {
  for (let count = 0; count < WRITES; count += 1) {
    for (const store of stores) await store.increment("writes");
  }
}

/** Writes through sockets at all voters in turn, and then concurrently by calls. Returns the peak depth. */
async function depthOfWrites({ platform, leader, followers, open }: Voters): Promise<number> {
  const sockets = [...followers, leader].map((voter) => open(voter, "socket"));
  await write(sockets.slice(0, 1));
  await write(sockets);
  await Promise.all([...followers, ...followers].map((voter) => write([open(voter, "post")])));
  expect((await sockets[0]?.get("writes"))?.value).toBe(String(8 * WRITES));
  const { peaks } = await platform.report();
  return Math.max(peaks.depthByEvent, peaks.depthByStub);
}

/** Writes until the leader has had many messages for a follower that hangs. Returns the peak. */
async function connectionsBesideHang(voters: Voters): Promise<number> {
  const { platform, leader, followers } = voters;
  const store = voters.open(leader, "socket");
  await write([store]);
  await platform.set({ faults: [{ kind: "hang", objects: `^${followers[0]}$` }] });
  await platform.clear();
  for (let count = 0; count < WRITES; count += 1) {
    await store.put("key", "beside a hang");
    // Appends to the slower follower are batched for 20 ms.
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
  return (await platform.report()).peaks.connections;
}

test("calls stay shallow, and a hanging follower leaves connections for the other", async () => {
  const voters = await start();
  expect(await depthOfWrites(voters)).toBeLessThanOrEqual(DEPTH_MAX);
  await voters.platform.set({ connectionsMax: CONNECTIONS_MAX });
  await connectionsBesideHang(voters);
  const { attempts } = await voters.platform.report();
  expect(attempts[`${voters.followers[0]} deliver`]).toBeLessThan(CONNECTIONS_MAX);
});

test("control: without the remedies, both exceed the platform's limits", async () => {
  const voters = await start(WITHOUT_REMEDIES);
  expect(await depthOfWrites(voters)).toBeGreaterThan(2 * DEPTH_MAX);
  expect(await connectionsBesideHang(voters)).toBeGreaterThan(CONNECTIONS_MAX);
});

test("calls stay shallow while named stores and their directory are created", async () => {
  const dataDir = makeTempDir("call-depth");
  const variables = { ...PATIENT, QUORATE_VOTERS: "3" };
  const edge = await startServerless(dataDir, variables, { rules: { depthMax: null } });
  onTestFinished(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });
  const create = async (name: string): Promise<unknown> =>
    jsonOf(await answered(() => edge.fetch(`/stores/${name}`, { method: "PUT" })), 201);
  await create("first");
  // Concurrent writes to the directory lengthen the chain that a controller's call has begun.
  for (let round = 0; round < 8; round += 1)
    await Promise.all(["a", "b", "c", "d"].map((name) => create(`${name}${round}`)));
  const { peaks } = await edge.platform.report();
  expect(Math.max(peaks.depthByEvent, peaks.depthByStub)).toBeLessThanOrEqual(DEPTH_MAX);
});
