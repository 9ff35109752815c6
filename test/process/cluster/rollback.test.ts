/**
 * Real members go from the last release to today's code and back. Today's code also runs as if it had a newer
 * protocol version, because a release that adds none would roll back by itself.
 *
 * @module-tag extended
 */
import { globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { PEER_VERSION, PREVIOUS_RELEASE } from "../../../shared/wire/versions.ts";
import { folderOf } from "../../bench/against/checkout.ts";
import {
  BUNDLED,
  Member,
  type Program,
  READY_TEXT,
  startQuorate,
} from "../../support/processes/cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { hasLastRelease, LAST_RELEASE } from "../../workerd-cluster/scripts.ts";
import { CRASHABLE, crashEnv } from "../crashes/crash-plan.ts";

const PATIENCE = { timeout: 60_000, interval: 300 };
const NEWER: Program = {
  ...CRASHABLE,
  env: crashEnv({ disk: "real", seed: 1, peerVersion: PEER_VERSION + 1 }),
};
const VALIDATE = `downgrade validate ${PREVIOUS_RELEASE.name}`;
/** All members start from this object, so it decides the release of the next start. */
const program: Program = { ...BUNDLED };
const stack = new DisposableStack();
let old: Program;

function run({ address }: Member, command: string): Promise<string> {
  return outputOf(`${command} --endpoints=${address}`);
}

async function outputOf(command: string): Promise<string> {
  let text = "";
  const take = (piece: string): void => void (text += piece);
  await runCommand(command.split(" "), { out: take, err: take });
  return text;
}

async function restart(member: Member, release: Program): Promise<void> {
  await member.stop();
  Object.assign(program, release);
  await member.start();
}

async function wipe(member: Member): Promise<void> {
  await member.stop();
  rmSync(member.dataDir, { recursive: true });
}

async function untilThreeVoters(member: Member): Promise<void> {
  const voters = async () => (await run(member, "member list")).match(/ started, .*false$/gm);
  await expect.poll(voters, PATIENCE).toHaveLength(3);
}

/** Starts a member set of the old release, with a backup. */
async function startSet(): Promise<[Member, Member, Member]> {
  const root = makeTempDir("rollback");
  const members = (await freePorts(3)).map((port, ordinal) => {
    const name = `db-${ordinal}`;
    const address = `127.0.0.1:${port}`;
    const dataDir = join(root, name);
    const peerUrl = `unix://${root}/${ordinal}.sock`;
    const flags = [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--listen-client-urls=http://${address}`,
      `--advertise-client-urls=http://${address}`,
      `--listen-peer-urls=${peerUrl}`,
      `--member-set-url=unix://${root}/{n}.sock`,
      "--member-set-size=3",
      `--backup-url=file://${root}/backup`,
    ];
    const env = { QUORATE_PEER_SECRET: "peer-secret" };
    return new Member({
      name,
      address,
      dataDir,
      peerUrl,
      program,
      flags,
      env,
      readyText: READY_TEXT,
    });
  }) as [Member, Member, Member];
  mkdirSync(`${root}/backup`);
  onTestFailed(() => members.forEach(({ child }) => console.log(child.log.slice(-2500))));
  onTestFinished(async () => {
    await Promise.all(members.map((member) => member.stop()));
    removeTempDir(root);
  });
  await Promise.all(members.map((member) => restart(member, old)));
  await untilThreeVoters(members[0]);
  return members;
}

/** Writes new keys until the returned function is called, which resolves to the acknowledged ones. */
function startLoad(members: readonly Member[]): () => Promise<string[]> {
  const store = connect({
    endpoints: members.map(({ address }) => `http://${address}`),
    timeoutMilliseconds: 60_000,
  });
  const over = new AbortController();
  const keys: string[] = [];
  const write = async (): Promise<string[]> => {
    while (!over.signal.aborted) {
      const key = `load/${100_000 + keys.length}`;
      await store.put(key, "v");
      keys.push(key);
      await sleep(10);
    }
    return keys;
  };
  const writing = write().finally(() => store.close());
  // The caller sees a failure when it ends the load.
  writing.catch(() => {});
  onTestFinished(() => over.abort());
  return () => {
    over.abort();
    return writing;
  };
}

/** Removes all volumes once the backup is current, and lets the old release restore it. */
async function restoreBackup(members: readonly [Member, ...Member[]]): Promise<void> {
  const [first] = members;
  expect(await run(first, "put last write")).toBe("OK\n");
  const url = first.flags.find((flag) => flag.startsWith("--backup-url="))?.split("=")[1];
  const revision = /"revision":(\d+)/.exec(await run(first, "get last -w json"))?.[1];
  await expect
    .poll(() => outputOf(`backup verify ${url}`), PATIENCE)
    .toContain(`revision ${revision}`);
  await Promise.all(members.map(wipe));
  await Promise.all(members.map((member) => restart(member, old)));
  await untilThreeVoters(first);
  expect(await run(first, "get last")).toBe("last\nwrite\n");
}

describe.skipIf(!hasLastRelease())("a rollback", { timeout: 400_000 }, () => {
  beforeAll(() => {
    old = { ...BUNDLED, args: [join(folderOf(LAST_RELEASE, stack), "node-runner/bin/quorate.js")] };
  });
  afterAll(() => stack.dispose());

  test("under load and after a repair keeps every write, and the backup", async () => {
    const members = await startSet();
    const [first, , odd] = members;
    const endLoad = startLoad(members);
    for (const member of members) await restart(member, BUNDLED);
    await run(odd, "put account balance=1000");
    await odd.stop();
    const [path = ""] = globSync(`${odd.dataDir}/member/db/*/data.mdb`);
    writeFileSync(
      path,
      readFileSync(path, "latin1").replaceAll("balance=1000", "balance=9000"),
      "latin1",
    );
    await odd.start();
    await expect
      .poll(() => run(first, "doctor"), PATIENCE)
      .toContain(`${odd.address} has repaired`);
    expect(await run(first, VALIDATE)).toContain("success");
    for (const member of members) await restart(member, old);
    const keys = await endLoad();
    expect(keys.length).toBeGreaterThan(50);
    const expectAll = async (member: Member): Promise<void> => {
      expect((await run(member, "get load/ --prefix --keys-only")).match(/^load.*/gm)).toEqual(
        keys,
      );
      expect(await run(member, "get account")).toContain("balance=1000");
    };
    for (const member of members) await expectAll(member);
    await restoreBackup(members);
    await expectAll(first);
  });

  test("from a newer protocol works until the upgrade is finalized", async () => {
    const members = await startSet();
    const [first, , last] = members;
    for (const member of members) await restart(member, NEWER);
    expect(await run(first, "doctor")).toMatch(/a rollback is possible.*\n.*upgrade finalize/);
    for (const command of [VALIDATE, "downgrade validate 3.6", "downgrade enable 3.6"]) {
      expect(await run(first, command)).toContain("success");
    }
    await restart(last, old);
    expect(await run(first, "upgrade finalize")).toContain("runs an older release");
    await wipe(last);
    await restart(last, old);
    await untilThreeVoters(last);
    await restoreBackup(members);

    for (const member of members) await restart(member, NEWER);
    expect(await run(last, "upgrade finalize")).toContain(`cluster version ${PEER_VERSION + 1}`);
    for (const command of ["doctor", VALIDATE, "downgrade validate 3.6", "downgrade enable 3.6"]) {
      expect(await run(first, command)).toContain("the upgrade is final");
    }
    const before = await run(first, "member list");
    await last.stop();
    Object.assign(program, old);
    expect((await last.startAndEnd()).log).toContain("run a newer one");
    expect(await run(first, "doctor")).toContain("It needs a release after");
    await wipe(last);
    await last.launch();
    await last.child.logged("start it with the release that the others run");
    expect(await run(first, "member list")).toBe(before);
    await restart(last, NEWER);
    await untilThreeVoters(last);
  });

  test("stays possible when the last old member of a plain cluster is replaced", async () => {
    const cluster = await startQuorate({ members: 2, program: Object.assign(program, old) });
    onTestFinished(() => cluster.stop());
    const [upgraded, kept] = cluster.members as [Member, Member];
    await restart(upgraded, NEWER);
    const id = new RegExp(`^(\\w+), started, ${kept.name},`, "m").exec(
      await run(kept, "member list"),
    )?.[1];
    await expect
      .poll(() => run(upgraded, `member remove ${id}`), PATIENCE)
      .toContain("removed from");
    expect(await run(upgraded, "doctor")).toContain("a rollback is possible");
    const next = await cluster.prepare([upgraded]);
    const add = `member add ${next.name} --peer-urls=${next.peerUrl}`;
    await expect.poll(() => run(upgraded, add), PATIENCE).toContain("added to");
    await restart(next, old);
    expect(await run(next, "put key value")).toBe("OK\n");
  });
});
