/** Runs the commands of `docs/operate/disasters.md` against real members, one disaster after the other. */
import { globSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { type Cluster, type Member, startQuorate } from "../../support/processes/cluster.ts";
import { blocksOf } from "../deploy/manual.ts";

const PATIENCE = { timeout: 60_000, interval: 300 };
const key = utf8("account");
let cluster: Cluster;
let members: [Member, Member, Member];

beforeAll(async () => {
  cluster = await startQuorate({ members: 3 });
  members = cluster.members as typeof members;
});

afterAll(() => cluster.stop());

/** Returns the arguments of each command under a heading. */
function commandsOf(heading: string): string[][] {
  const lines = blocksOf("disasters.md", heading).flatMap((block) => block.split("\n"));
  return lines.map((line) => line.replace(/ *#.*/, "").split(" ").slice(2));
}

async function run({ address }: Member, words: readonly string[] = []) {
  let text = "";
  const take = (piece: string): void => void (text += piece);
  const code = await runCommand([...words, `--endpoints=${address}`], { out: take, err: take });
  return { code, text };
}

function clientOf({ address }: Member): EtcdClient {
  const client = new EtcdClient(new GrpcChannel(address));
  onTestFinished(() => client.close());
  return client;
}

async function valueAt(member: Member): Promise<string[]> {
  return (await clientOf(member).range({ key })).kvs.map(({ value }) => textOf(value));
}

function databaseOf({ dataDir }: Member): string {
  const current = readFileSync(`${dataDir}/member/db/CURRENT`, "utf8").trim();
  return `${dataDir}/member/db/${current}/data.mdb`;
}

test("a damaged member is named by doctor, and returns by itself", async () => {
  const [healthy, , odd] = members;
  await clientOf(odd).put({ key, value: utf8("balance=1000") });
  await odd.stop();
  const file = readFileSync(databaseOf(odd), "latin1");
  writeFileSync(databaseOf(odd), file.replaceAll("balance=1000", "balance=9000"), "latin1");
  await odd.start();
  const [doctor] = commandsOf("A damaged member");
  const diagnosis = async (): Promise<string> => (await run(healthy, doctor)).text;
  await expect.poll(diagnosis, PATIENCE).toContain(`${odd.address} has repaired damaged storage`);
  expect(await diagnosis()).toContain("3 members hold the same data");
  expect(await valueAt(odd)).toEqual(["balance=1000"]);
  expect(globSync(`${odd.dataDir}/member/damaged/**/data.mdb`)).toEqual([]);
});

test("the commands for full disks shrink every member's file", async () => {
  const [member] = members;
  const client = clientOf(member);
  const value = new Uint8Array(500_000);
  for (let count = 0; count < 12; count += 1) await client.put({ key: utf8("log"), value });
  const sizes = (): number[] => members.map((each) => statSync(databaseOf(each)).size);
  await expect.poll(() => Math.min(...sizes()), PATIENCE).toBeGreaterThan(6e6);
  const [status, ...remedies] = commandsOf("All disks are full");
  const revision = /"revision":(\d+)/.exec((await run(member, status)).text)?.[1] ?? "";
  for (const words of remedies) {
    const filled = words.map((word) => word.replace("REVISION", revision));
    expect(await run(member, filled)).toMatchObject({ code: 0 });
    if (!words.includes("compaction")) continue;
    for (const each of members) {
      const inUse = async () =>
        Number(/"dbSizeInUse":(\d+)/.exec((await run(each, status)).text)?.[1]);
      await expect.poll(inUse, PATIENCE).toBeLessThan(2e6);
    }
  }
  expect(Math.max(...sizes())).toBeLessThan(2e6);
});

test("after a lost majority, revisions grow, and a watcher of the lost ones must reload", async () => {
  const [first, second, survivor] = members;
  await clientOf(survivor).put({ key, value: utf8("kept") });
  await survivor.stop();
  const lost = await clientOf(first).put({ key, value: utf8("lost") });
  const lostRevision = lost.header?.revision ?? 0n;
  await Promise.all([first.kill(), second.kill()]);
  await survivor.launch();
  const [status, save = [], start = []] = commandsOf("A lost majority");
  await expect.poll(() => run(survivor, status), PATIENCE).toMatchObject({ code: 0 });
  const saving = [...save.slice(0, -1), `${survivor.dataDir}.db`];
  await expect.poll(() => run(survivor, saving), PATIENCE).toMatchObject({ code: 0 });
  // The second start shows that the flags apply only once.
  for (let starts = 0; starts < 2; starts += 1) {
    await survivor.stop();
    await survivor.launch({}, start.slice(1));
    await survivor.ready();
  }
  expect(await valueAt(survivor)).toEqual(["kept"]);
  const client = clientOf(survivor);
  expect((await client.put({ key })).header?.revision).toBe(lostRevision + 1_000_000_000n);
  const watch = client.watch();
  await watch.created({ key, startRevision: lostRevision + 1n });
  expect((await watch.next(PATIENCE.timeout)).compactRevision).toBeGreaterThan(lostRevision);
  watch.cancel();
});
