/**
 * The life of a member set as real processes: the rules of `node-runner/member/member-set/README.md`. The
 * tests run in order on one cluster, and act as the StatefulSet controller would.
 *
 * @module-tag long
 * @module-tag extended
 */
import { existsSync, globSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFailed, test } from "vitest";
import { askSet } from "../../../node-runner/member/member-set/set-protocol.ts";
import type { Reply, Running } from "../../../node-runner/member/member-set/set-protocol.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { Child } from "../../support/processes/child.ts";
import { BUNDLED } from "../../support/processes/cluster.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { startKubernetesApi } from "../../support/processes/kubernetes-api.ts";
import type { KubernetesApi } from "../../support/processes/kubernetes-api.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const PATIENT = { timeout: 60_000, interval: 200 };
const SECRET = "peer-secret";
const ALL = [0, 1, 2];

let root: string;
let api: KubernetesApi;
let ports: number[];
const pods = new Map<number, Child>();
const acknowledged: string[] = [];
/** The user that clients sign in as, once authentication is enabled. */
let user: { user: string; password: string } | undefined;

beforeAll(async () => {
  root = makeTempDir("set");
  ports = await freePorts(2 * ALL.length);
  api = await startKubernetesApi(root, { namespace: "apps", name: "db", replicas: 3 });
});

afterAll(async () => {
  await kill(...pods.keys());
  api.stop();
  removeTempDir(root);
});

const peerUrl = (ordinal: number | "{n}"): string => `unix://${root}/${ordinal}.sock`;
const clientUrl = (ordinal: number): string => `http://127.0.0.1:${ports[ordinal]}`;
const probeUrl = (ordinal: number): string => `http://127.0.0.1:${ports[ALL.length + ordinal]}`;
const volume = (ordinal: number): string => join(root, `data-${ordinal}`);
const pod = (ordinal: number): Child => pods.get(ordinal) as Child;

async function start(ordinals: readonly number[], more: readonly string[] = []): Promise<void> {
  for (const ordinal of ordinals) {
    const args = [
      ...BUNDLED.args,
      `--name=db-${ordinal}`,
      `--data-dir=${volume(ordinal)}`,
      `--listen-client-urls=${clientUrl(ordinal)}`,
      `--advertise-client-urls=${clientUrl(ordinal)}`,
      `--listen-metrics-urls=${probeUrl(ordinal)}`,
      `--listen-peer-urls=${peerUrl(ordinal)}`,
      `--member-set-url=${peerUrl("{n}")}`,
      "--member-set-size=statefulset",
      `--kubernetes-credentials-dir=${api.credentialsDir}`,
      ...more,
    ];
    const env = { ...BUNDLED.env, ...api.env, QUORATE_PEER_SECRET: SECRET };
    pods.set(ordinal, await Child.start({ command: process.execPath, args, env }));
  }
}

async function stop(...ordinals: number[]): Promise<void> {
  await Promise.all(ordinals.map((ordinal) => pod(ordinal).stop()));
}

async function kill(...ordinals: number[]): Promise<void> {
  for (const ordinal of ordinals) pod(ordinal).kill("SIGKILL");
  await Promise.all(ordinals.map((ordinal) => pod(ordinal).ended()));
}

const ask = (ordinal: number): Promise<Reply> =>
  askSet(peerUrl(ordinal), { secret: SECRET, tls: () => ({}) });

/** The leader's voters as name to id; empty while there is no leader. */
async function voters(): Promise<Record<string, string>> {
  const replies = await Promise.all(ALL.map(ask));
  const leader = replies.find((each) => each.state === "running" && each.isCurrent);
  const members = leader?.state === "running" ? leader.members : [];
  return Object.fromEntries(members.filter((m) => !m.isLearner).map((m) => [m.name, m.id]));
}

async function untilVoters(...ordinals: number[]): Promise<Record<string, string>> {
  let found: Record<string, string> = {};
  const names = async (): Promise<string[]> => Object.keys((found = await voters())).toSorted();
  await expect.poll(names, PATIENT).toEqual(ordinals.map((ordinal) => `db-${ordinal}`));
  return found;
}

async function probe(ordinal: number, path: string): Promise<string> {
  const response = await fetch(probeUrl(ordinal) + path).catch(() => undefined);
  return `${response?.status} ${await response?.text()}`;
}

/** Writes one more key, and expects each of these members to have every acknowledged one. */
async function expectAllData(...ordinals: number[]): Promise<void> {
  for (const ordinal of ordinals) {
    await using store = connect({
      ...user,
      endpoints: clientUrl(ordinal),
      timeoutMilliseconds: 30_000,
    });
    const key = `key-${String(acknowledged.length).padStart(3, "0")}`;
    await store.put(key, "");
    acknowledged.push(key);
    const { entries } = await store.list({ prefix: "key-" });
    expect(entries.map((entry) => entry.key)).toEqual(acknowledged);
  }
}

function step(title: string, body: () => Promise<void>): void {
  test(title, async () => {
    onTestFailed(() => {
      for (const [ordinal, { log }] of pods) console.log(`db-${ordinal}:\n${log.slice(-4000)}`);
    });
    await body();
  });
}

step("empty members bootstrap only once all of them respond, and are alive meanwhile", async () => {
  await start([0, 1]);
  const waiting = /^503 .*1\.sock is empty.*2\.sock: .*only when all members respond/;
  await expect.poll(() => probe(0, "/readyz"), PATIENT).toMatch(waiting);
  expect(await probe(0, "/livez")).toBe("200 ok\n");
  await start([2]);
  await untilVoters(0, 1, 2);
  await expectAllData(0, 1, 2);
});

step("a change needs the peer secret, and never replaces a connected member", async () => {
  const before = await voters();
  const join = async (secret: string): Promise<string> => {
    const asked = ALL.map((each) =>
      askSet(peerUrl(each), { secret, tls: () => ({}) }, "join?ordinal=1"),
    );
    return JSON.stringify(await Promise.all(asked));
  };
  expect((await join("wrong")).match(/QUORATE_PEER_SECRET is needed/g)).toHaveLength(3);
  expect(await join(SECRET)).toContain("is still connected");
  expect(await voters()).toEqual(before);
});

step(
  "scaled to zero and back, the members keep their ids; a lost volume waits for a quorum",
  async () => {
    const before = await voters();
    api.replicas = 0;
    await stop(0, 1, 2);
    api.replicas = 3;
    // The member that bootstraps comes back first and empty, and only one other has returned.
    rmSync(volume(0), { recursive: true });
    await start([0, 1]);
    await expect
      .poll(() => probe(0, "/readyz"), PATIENT)
      .toMatch(/no member has a quorum.*runs as/);
    expect(existsSync(join(volume(0), "member"))).toBe(false);
    await start([2]);
    await expect
      .poll(async () => (await voters())["db-0"] ?? before["db-0"], PATIENT)
      .not.toBe(before["db-0"]);
    expect(await untilVoters(0, 1, 2)).toMatchObject({
      "db-1": before["db-1"],
      "db-2": before["db-2"],
    });
    await expectAllData(0, 1, 2);
  },
);

step("a majority that is scaled away at once leaves first, and no write is lost", async () => {
  api.replicas = 1;
  await stop(1, 2);
  expect([pod(1).exitCode, pod(2).exitCode]).toEqual([0, 0]);
  await untilVoters(0);
  await expectAllData(0);
});

step("the data of removed members keep an empty member 0 from bootstrapping", async () => {
  await stop(0);
  renameSync(volume(0), `${volume(0)}-unmounted`);
  api.replicas = 3;
  await start([0, 1, 2]);
  const waiting = /1\.sock has a removed member's data.*2\.sock has a removed member's data/;
  await expect.poll(() => probe(0, "/readyz"), PATIENT).toMatch(waiting);
  await kill(0);
  rmSync(volume(0), { recursive: true, force: true });
  renameSync(`${volume(0)}-unmounted`, volume(0));
});

step("scaled up again, removed members rejoin and then delete their old data", async () => {
  await start([0]);
  await untilVoters(0, 1, 2);
  await expectAllData(1, 2);
  const kept = (): number[] =>
    ALL.filter((each) => existsSync(join(volume(each), "removed-member")));
  await expect.poll(kept, PATIENT).toEqual([]);
});

step(
  "a member that crashed before a scale-down is removed, and rejoins after a scale-up",
  async () => {
    await kill(2);
    api.replicas = 2;
    await untilVoters(0, 1);
    api.replicas = 3;
    await start([2]);
    await untilVoters(0, 1, 2);
    await expectAllData(2);
  },
);

step("another URL for a member with data is refused", async () => {
  await stop(2);
  await start([2], [`--member-set-url=unix://${root}/other-{n}.sock`]);
  await pod(2).ended();
  expect([pod(2).exitCode, pod(2).log]).toEqual([
    1,
    expect.stringContaining("restore the former flags"),
  ]);
});

step("with most volumes lost, no new cluster starts until the survivor is named", async () => {
  await expectAllData(1);
  await kill(0);
  for (const lost of [0, 2]) rmSync(volume(lost), { recursive: true });
  await start([0, 2]);
  const { member } = (await ask(1)) as Running;
  const advice = new RegExp(`runs as member ${member}.*is empty.*--member-set-recover-from`);
  await expect.poll(() => probe(0, "/readyz"), PATIENT).toMatch(advice);
  // Member 0 still waits for the survivor after that one is scaled away.
  api.replicas = 1;
  await kill(1, 2);
  await expect.poll(() => probe(0, "/readyz"), PATIENT).toMatch(/quorum \([^;]*1\.sock: [^;]*$/);
  await kill(0);
  api.replicas = 3;
  await start(ALL, [`--member-set-recover-from=${member}`]);
  expect((await untilVoters(0, 1, 2))["db-1"]).toBe(member);
  await expectAllData(0, 1, 2);
});

step("a rollback to the flags of a recovery leaves a healthy cluster as it is", async () => {
  const before = await untilVoters(0, 1, 2);
  for (const flags of [[], [`--member-set-recover-from=${before["db-1"]}`]]) {
    await stop(1);
    await start([1], flags);
    await expect.poll(() => probe(1, "/readyz"), PATIENT).toMatch(/^200/);
  }
  expect(pod(1).log).toContain("ignoring --member-set-recover-from");
  expect(((await ask(1)) as Running).members).toHaveLength(3);
  expect(await untilVoters(0, 1, 2)).toEqual(before);
});

step("a member that waits for its repair doesn't keep the survivor from recovering", async () => {
  const { member } = (await ask(0)) as Running;
  await kill(1, 2);
  rmSync(volume(1), { recursive: true });
  writeFileSync(`${volume(2)}/member/db/CURRENT`, "damaged");
  // With an intact log, it would vote and get a copy from the survivor.
  for (const segment of globSync(`${volume(2)}/member/wal/*.wal`)) truncateSync(segment, 200);
  await start([1, 2]);
  await expect.poll(() => ask(2), PATIENT).toMatchObject({ state: "running", isUnderRepair: true });
  await kill(0);
  await start([0], [`--member-set-recover-from=${member}`]);
  await expect.poll(() => pod(2).exitCode, PATIENT).toBeTypeOf("number");
  await start([2]);
  expect((await untilVoters(0, 1, 2))["db-0"]).toBe(member);
  await expectAllData(0, 1, 2);
});

step("a backup with users is restored into member 0, and waits for all others", async () => {
  const run = async (...args: string[]): Promise<void> => {
    const { code, err } = await runQuorate(args);
    expect(code, err).toBe(0);
  };
  const at = `--endpoints=${clientUrl(0)}`;
  const file = join(root, "backup.db");
  await run("user", "add", "root:password", at);
  await run("user", "grant-role", "root", "root", at);
  await run("auth", "enable", at);
  user = { user: "root", password: "password" };
  await run("snapshot", "save", file, at, "--user=root:password");
  await kill(0, 1, 2);
  for (const lost of [0, 1]) rmSync(volume(lost), { recursive: true });
  const place = [
    `--initial-cluster=db-0=${peerUrl(0)}`,
    `--initial-advertise-peer-urls=${peerUrl(0)}`,
  ];
  await run("snapshot", "restore", file, `--data-dir=${volume(0)}`, "--name=db-0", ...place);
  await start([0, 1]);
  await expect
    .poll(() => probe(0, "/readyz"), PATIENT)
    .toMatch(/could run another cluster.*2\.sock/);
  api.replicas = 2;
  await untilVoters(0, 1);
  await expectAllData(1);
});

step("a member with the data of another cluster refuses to start", async () => {
  api.replicas = 3;
  await start([2]);
  await pod(2).ended();
  expect([pod(2).exitCode, pod(2).log]).toEqual([
    1,
    expect.stringContaining("decide whose data count"),
  ]);
});
