/**
 * Tests members that restart with an empty disk and unchanged flags. In any start order they get no
 * vote, and no acknowledged write is lost. Bootstrapping still needs no manual step, even with one
 * member late.
 *
 * @module-tag long
 */
import { rmSync } from "node:fs";
import { afterEach, describe, expect, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { startQuorate, type Cluster, type Member } from "../../support/processes/cluster.ts";
import { withClient } from "../../support/clients/etcd-client.ts";
import { errorLines, logLines } from "../../support/processes/process-log.ts";

const PATIENT = { timeoutMilliseconds: 60_000 };
const LOST = "has lost its data";

let cluster: Cluster | undefined;

afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

async function start(members: number): Promise<Member[]> {
  cluster = await startQuorate({ members });
  return cluster.members;
}

const put = (member: Member, key: string) =>
  withClient(member, (client) => client.put({ key: utf8(key), value: utf8(key) }, PATIENT));

async function get(member: Member, key: string): Promise<string | undefined> {
  const { kvs } = await withClient(member, (client) => client.range({ key: utf8(key) }, PATIENT));
  return kvs[0] === undefined ? undefined : textOf(kvs[0].value);
}

async function health(member: Member): Promise<string | undefined> {
  try {
    const response = await fetch(`http://${member.address}/health`);
    return ((await response.json()) as { health: string }).health;
  } catch {
    return undefined;
  }
}

function empty(member: Member): void {
  rmSync(member.dataDir, { recursive: true });
}

/** Expects the member to exit, with advice in its last log line. */
async function expectRefused(member: Member): Promise<void> {
  await member.child.ended();
  expect(member.child.exitCode).toBe(1);
  const last = logLines(member.child.log).at(-1);
  expect(last).toMatchObject({ level: "error" });
  expect(last?.msg).toContain(LOST);
  expect(last?.msg).toContain("member remove");
}

describe("a member with an empty disk and the flags of its first start", () => {
  test.each([
    ["before the one with older data", 3, [1, 2]],
    ["behind it", 3, [2, 1]],
    ["before the two with older data", 5, [1, 2, 3]],
    ["behind them", 5, [3, 2, 1]],
  ])("started %s, while the last to know is down (%i members)", async (_, size, order) => {
    const members = await start(size);
    const [first, blank, ...others] = members as [Member, Member, ...Member[]];
    await put(first, "before");
    // Only a majority that includes the member about to be wiped has the last write.
    const older = others.slice(0, Math.floor(size / 2));
    const knowing = members.filter((each) => !older.includes(each));
    await Promise.all(older.map((each) => each.stop()));
    await put(first, "last");
    await Promise.all(knowing.map((each) => each.stop()));
    empty(blank);
    for (const place of order) await (members[place] as Member).launch();
    await expectRefused(blank);
    for (const each of older) expect(await health(each)).not.toBe("true");

    // The members with data form a quorum, and the wiped one stays out at every restart.
    await Promise.all(knowing.filter((each) => each !== blank).map((each) => each.start()));
    await Promise.all(older.map((each) => each.ready()));
    expect(await get(older[0] as Member, "last")).toBe("last");
    await blank.launch();
    await expectRefused(blank);
    expect(await get(first, "last")).toBe("last");
  });

  test("all others healthy: it ends, and is replaced as its log says", async () => {
    const [first, blank, third] = (await start(3)) as [Member, Member, Member];
    await put(first, "k");
    const id = await withClient(blank, async (client) => (await client.status()).header?.memberId);
    await blank.kill();
    empty(blank);
    await blank.launch();
    await expectRefused(blank);
    expect(blank.child.log).toContain(`member remove ${id?.toString(16)}`);
    // It exits at the first response, so only one of the others may have seen its request.
    const complaints = () => [first, third].flatMap((each) => errorLines(each.child.log));
    await expect
      .poll(complaints)
      .toContainEqual(expect.objectContaining({ msg: expect.stringContaining(LOST) }));

    await withClient(first, async (client) => {
      await client.memberRemove(id ?? 0n);
      // This is refused for some seconds, until the remaining members have been connected long
      // enough.
      const add = () => client.memberAdd({ peerURLs: [blank.peerUrl] }).then(Boolean, () => false);
      await expect.poll(add, { timeout: 30_000, interval: 500 }).toBe(true);
    });
    empty(blank);
    await blank.launch({}, ["--initial-cluster-state=existing"]);
    await blank.ready();
    expect(await get(blank, "k")).toBe("k");

    // The same holds for a member that joined later.
    await blank.kill();
    empty(blank);
    await blank.launch({}, ["--initial-cluster-state=existing"]);
    await expectRefused(blank);
    expect(await get(first, "k")).toBe("k");
  });
});

describe("the first start", () => {
  test.each([
    [3, 1],
    [5, 2],
  ])("of %i members with %i late needs no manual step", async (size, late) => {
    const members = await start(size);
    await Promise.all(members.map((each) => each.stop()));
    for (const each of members) empty(each);
    const early = members.slice(late);
    await Promise.all(early.map((each) => each.start()));
    await put(early[0] as Member, "k");
    for (const each of members.slice(0, late)) {
      await each.start();
      expect(await get(each, "k")).toBe("k");
    }
    for (const each of members) expect(errorLines(each.child.log)).toEqual([]);
  });

  test("a member alone waits, and says for whom", async () => {
    const members = await start(3);
    await Promise.all(members.map((each) => each.stop()));
    for (const each of members) empty(each);
    const [alone, other] = members as [Member, Member];
    await alone.launch();
    await alone.child.logged("too few members respond", 60_000);
    expect(await health(alone)).toBe("false");
    await other.start();
    await alone.ready();
  });
});

test("a member that still has its old data stays outside a cluster that was restored without it", async () => {
  const members = await start(3);
  const [first, second, forgotten] = members as [Member, Member, Member];
  await put(first, "saved");
  const file = `${first.dataDir}.snapshot`;
  const command = async (...args: string[]): Promise<void> => {
    let told = "";
    const take = (text: string): void => void (told += text);
    expect(await runCommand(["snapshot", ...args], { out: take, err: take }), told).toBe(0);
  };
  await command("save", file, `--endpoints=${first.address}`);
  await put(first, "later");
  await Promise.all(members.map((each) => each.stop()));
  for (const each of [first, second]) {
    empty(each);
    const asBefore = /^--(name|data-dir|initial-cluster|initial-cluster-token|initial-adv.*)=/;
    await command("restore", file, ...each.flags.filter((flag) => asBefore.test(flag)));
  }
  await forgotten.launch();
  await Promise.all([first, second].map((each) => each.start()));
  for (const each of members) await each.child.logged("decide whose data count");
  expect(await get(first, "saved")).toBe("saved");
  expect(await get(second, "later")).toBeUndefined();
});
