/**
 * Stores with one and with three voters on three workerd processes in cluster mode. Here the takeovers,
 * the separate isolates and the slow storage are workerd's own, and not those of our model.
 *
 * `ROUNDS=n` repeats the faults, `DELAY=ms` slows each durable write, and `SEED=n` repeats the requests.
 * `APP_VOTERS=3` gives the store with the locks, functions and jobs three voters too.
 *
 * @module-tag extended
 * @module-tag long
 */
import { setTimeout as sleep } from "node:timers/promises";
import { AwsClient } from "aws4fetch";
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, test } from "vitest";
import { eventually } from "../support/processes/eventually.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { BUCKET_NAME, startBucket, type Bucket } from "./bucket.ts";
import { Load } from "./load.ts";
import {
  createCluster,
  createSplitCluster,
  type Cluster,
  type WorkerdProcess,
} from "./processes.ts";
import { currentScript, hasLastRelease, releasedScript, withFewSockets } from "./scripts.ts";
import { contendForLock, recordHistory, runBank } from "./workloads.ts";
import { freshSeed } from "../support/fresh-seed.ts";

const ROUNDS = Number(process.env["ROUNDS"] ?? 1);
const DELAY_MILLISECONDS = Number(process.env["DELAY"] ?? 20);
const SEED = freshSeed();
const ROUND_MILLISECONDS_MAX = 600_000;

const ENTRY = "test/worker/cluster-app.ts";
/** The named stores, with their voters. The default store has one. */
const STORES = { three: 3, apps: Number(process.env["APP_VOTERS"] ?? 1) };

let bucket: Bucket;

async function createStores(cluster: Cluster): Promise<void> {
  const [first] = cluster;
  for (const [name, voters] of Object.entries(STORES)) {
    // An object starts in the process of its first caller, so this gives each voter another one.
    for (const [number, each] of cluster.slice(0, voters).entries()) {
      await eventually("a voter is placed", () => each.inspect(`~${name}~1/${number}`));
    }
    const create = { method: "PUT", body: JSON.stringify({ voters }) };
    await eventually(`${name} exists`, () => first.json(`/stores/${name}`, create));
    await eventually(`${name} is ready`, async () =>
      expect(await first.json(`/stores/${name}`)).toMatchObject({ state: "ready" }),
    );
  }
  await eventually("the default store serves", () => first.json("/kv?prefix=h/"));
}

/** Starts the processes, which end with the test. */
async function start(cluster: Cluster): Promise<Load<Cluster>> {
  console.log(`SEED=${SEED} npm test -- test/workerd-cluster/faults.test.ts`);
  const load = new Load(cluster);
  onTestFailed(() => console.log(cluster.map(({ log }) => log.slice(-4000)).join("\n---\n")));
  onTestFinished(async () => {
    load.close();
    await Promise.all(cluster.map((each) => each.remove()));
  });
  await Promise.all(cluster.map((each) => each.ensureReady()));
  return load;
}

/** Starts a cluster, runs all workloads during the faults, and checks them. */
async function underLoad(
  script: string,
  faults: (load: Load<Cluster>) => Promise<void>,
): Promise<void> {
  const cluster = await createCluster(bucket, withFewSockets(script));
  const load = await start(cluster);
  await createStores(cluster);
  const apps = load.clientsOf("apps");
  const checks = [
    recordHistory(load, undefined, SEED),
    recordHistory(load, "three", SEED + 1),
    contendForLock(load, apps),
    runBank(load, apps),
  ];
  await load.progress("at the start");
  await faults(load);
  await eventually("calls pass a relay", async () =>
    expect((await cluster[0].inspect("relay:quorate/0:0.0")).groups).toBeGreaterThan(0),
  );
  await load.finish();
  console.log(load.successes);
  await Promise.all(checks.map((check) => check()));
}

/** Returns the process that runs the object. */
async function hostOf(cluster: Cluster, name: string): Promise<WorkerdProcess> {
  const found = await eventually(`${name} runs`, () => cluster[0].inspect(name));
  return cluster[found.process] as WorkerdProcess;
}

/** A read waits in the frozen process, whose voter has been superseded. It may fail, and must not be stale. */
async function thawWithRead(cluster: Cluster, frozen: WorkerdProcess): Promise<void> {
  const revisionAt = async (edge: WorkerdProcess): Promise<number> =>
    (await edge.json<{ revision: number }>("/kv?prefix=h/")).revision;
  const other = cluster[0] === frozen ? cluster[1] : cluster[0];
  const current = await eventually("the successor serves", () => revisionAt(other));
  const read = revisionAt(frozen).catch(() => Infinity);
  await sleep(100);
  frozen.thaw();
  expect(await read).toBeGreaterThanOrEqual(current);
}

describeWithTools(["weed"], "a workerd cluster", () => {
  beforeAll(async () => {
    bucket = await startBucket();
    bucket.delayWrites(DELAY_MILLISECONDS);
  });
  afterAll(() => bucket?.stop());

  test("the bucket lets one of several conditional writes win, as takeovers need", async () => {
    const { variables } = bucket;
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = variables;
    const client = new AwsClient({ accessKeyId, secretAccessKey, service: "s3", retries: 0 });
    const url = `${variables.AWS_ENDPOINT_URL}/${BUCKET_NAME}/contested`;
    let headers: Record<string, string> = { "if-none-match": "*" };
    for (let round = 0; round < 3; round += 1) {
      const writes = Array.from({ length: 3 }, (_, writer) =>
        client.fetch(url, { method: "PUT", headers, body: `${round} ${writer}` }),
      );
      const winners = (await Promise.all(writes)).filter(({ ok }) => ok);
      expect(winners).toHaveLength(1);
      headers = { "if-match": winners[0]?.headers.get("etag") ?? "" };
    }
  });

  test("control: the checks fail if every process runs its own instance of a voter", async () => {
    const load = await start(await createSplitCluster(bucket, await currentScript(ENTRY)));
    const checkHistory = recordHistory(load, undefined, SEED);
    const checkLock = contendForLock(load, load.clientsOf("apps"));
    await eventually("every instance has had writes and lock holders", async () => {
      for (const each of load.cluster) {
        const history = await each.json<{ revision: number }>("/kv?prefix=h/");
        const locks = await each.json<{ revision: number }>("/stores/apps/kv?prefix=lock");
        expect(history.revision).toBeGreaterThan(1);
        expect(locks.revision).toBeGreaterThan(5);
      }
    });
    await load.finish();
    await expect(checkHistory()).rejects.toThrow("linearizability");
    // Either violation may come first: each instance has its own holder, and counts its own tokens.
    await expect(checkLock()).rejects.toThrow(/held the lock at once|token \d+ followed/);
  });

  test(
    "stores stay correct while processes are killed with their disks, and frozen past a takeover",
    { timeout: ROUNDS * ROUND_MILLISECONDS_MAX },
    async () => {
      await underLoad(await currentScript(ENTRY), async (load) => {
        for (let round = 0; round < ROUNDS; round += 1) {
          const killed = await hostOf(load.cluster, "~apps~1/0");
          load.strikes += 1;
          await killed.killWithDisk();
          await load.progress("beside a killed process");
          await killed.ensureReady();

          const frozen = await hostOf(load.cluster, "quorate/0");
          load.strikes += 1;
          frozen.freeze();
          await load.progress("beside a frozen process");
          await thawWithRead(load.cluster, frozen);
          await load.progress("after the thaw");
          await frozen.ensureReady();
        }
      });
    },
  );

  test(
    "stores stay correct while the last release is stopped and upgraded, process by process",
    { timeout: ROUND_MILLISECONDS_MAX },
    async ({ skip }) => {
      skip(!hasLastRelease(), 'the last release is not in this clone: run "git fetch --unshallow"');
      const upgrade = withFewSockets(await currentScript(ENTRY));
      await underLoad(await releasedScript(ENTRY), async (load) => {
        for (const [number, each] of load.cluster.entries()) {
          await each.stop();
          each.install(upgrade);
          await each.ensureReady();
          await load.progress(`with ${number + 1} upgraded`);
        }
      });
    },
  );
});
