/**
 * Runs the manual's steps for a lost majority whose survivor is damaged.
 *
 * @module-tag extended
 */
import { globSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { PAGE_BYTES } from "../../../node-runner/storage/lmdb/page-layout.ts";
import { type Member, startQuorate } from "../../support/processes/cluster.ts";
import { blocksOf } from "../deploy/manual.ts";

const PATIENCE = { timeout: 30_000, interval: 200 };
const KEYS = Array.from({ length: 40 }, (_, each) => `key-${10 + each}`);
const valueOf = (key: string): string => `new-${key}`.padEnd(500, ".");

async function run(words: readonly string[]) {
  let text = "";
  const take = (piece: string): void => void (text += piece);
  return { code: await runCommand(words, { out: take, err: take }), text };
}

async function at({ address }: Member, ...words: string[]): Promise<string> {
  const result = await run([...words, `--endpoints=${address}`]);
  expect(result).toMatchObject({ code: 0, text: expect.any(String) });
  return result.text;
}

/** Returns the arguments of each command under a heading, with this member's paths. */
function commandsOf(page: string, heading: string, { dataDir }: Member): string[][] {
  const lines = blocksOf(page, heading).flatMap((block) => block.split("\n"));
  return lines.map((line) =>
    line
      .split(" ")
      .slice(2)
      .map((word) =>
        word.replace(/^\w+\.db$/, `${dataDir}.db`).replace("/var/lib/quorate", dataDir),
      ),
  );
}

async function fill(member: Member): Promise<void> {
  for (const key of ["key-20", "key-30", "key-30-deleted"])
    await at(member, "put", key, `old-${key}!`);
  for (const key of KEYS) await at(member, "put", key, valueOf(key));
  await at(member, "del", "key-30-deleted");
}

/** Damages every copy of the text in one of the member's files. */
function damage(
  { dataDir }: Member,
  text: string,
  extent: "bit" | "page",
  file = "db/*/data.mdb",
): void {
  const [path = ""] = globSync(`${dataDir}/member/${file}`);
  const bytes = readFileSync(path);
  expect(bytes.includes(text)).toBe(true);
  for (let place = bytes.indexOf(text); place >= 0; place = bytes.indexOf(text)) {
    const page = place - (place % PAGE_BYTES);
    if (extent === "page") bytes.fill(0, page, page + PAGE_BYTES);
    else bytes.writeUInt8(bytes.readUInt8(place) ^ 1, place);
  }
  writeFileSync(path, bytes);
}

/** Restores the salvage in the member's place, and expects exactly these keys, with their newest values. */
async function expectRestored(member: Member, keys: readonly string[]): Promise<void> {
  const { dataDir, name, peerUrl } = member;
  await member.stop();
  const [restore = []] = commandsOf("salvage.md", "Restore it", member);
  expect(
    await run([...restore, `--name=${name}`, `--initial-advertise-peer-urls=${peerUrl}`]),
  ).toMatchObject({ code: 0 });
  renameSync(dataDir, `${dataDir}-old`);
  renameSync(`${dataDir}-new`, dataDir);
  await member.start();
  expect(await at(member, "get", "key-", "--prefix")).toBe(
    keys.map((key) => `${key}\n${valueOf(key)}\n`).join(""),
  );
  await at(member, "put", "key-30", "again");
}

test("a survivor with damaged rows is salvaged while it runs", async () => {
  const cluster = await startQuorate({ members: 3 });
  onTestFinished(() => cluster.stop());
  const [survivor, ...lost] = cluster.members as [Member, Member, Member];
  await fill(survivor);
  await survivor.stop();
  await Promise.all(lost.map((member) => member.kill()));
  for (const text of ["old-key-20!", "new-key-30"]) damage(survivor, text, "bit");
  await survivor.launch();
  const [status = [], save = []] = commandsOf("disasters.md", "A lost majority", survivor);
  await expect.poll(() => at(survivor, ...status), PATIENCE).toContain(survivor.address);
  expect(await run([...save, `--endpoints=${survivor.address}`])).toMatchObject({
    code: 5,
    text: expect.stringContaining("damage"),
  });
  const [online = [], offline = []] = commandsOf("salvage.md", "Save what is intact", survivor);
  expect(await run(offline)).toMatchObject({ code: 5, text: expect.stringContaining("in use") });
  const list = await at(survivor, ...online);
  expect(list.match(/^Skipped .*"/gm)).toEqual([
    'Skipped key "key-30"',
    'Skipped an old version of "key-20"',
  ]);
  await expectRestored(
    survivor,
    KEYS.filter((key) => key !== "key-30"),
  );
});

test("a killed member with a zeroed page is salvaged from its files, with the writes in its log", async () => {
  const cluster = await startQuorate();
  onTestFinished(() => cluster.stop());
  const [member] = cluster.members as [Member];
  await fill(member);
  await member.stop();
  await member.start();
  await at(member, "del", "key-10");
  await at(member, "put", "key-99", valueOf("key-99"));
  await member.kill();
  damage(member, "new-key-30", "page");
  const [, offline = []] = commandsOf("salvage.md", "Save what is intact", member);
  const withoutLog = await run([...offline, `--wal-dir=${member.dataDir}`]);
  expect(withoutLog.text).toContain("the log may have lost writes");
  const { text } = await run(offline);
  expect(text).not.toContain("the log");
  const skipped = KEYS.filter((key) => text.includes(`Skipped key "${key}"`));
  expect(skipped).toContain("key-30");
  expect(skipped.length).toBeLessThan(9);
  await expectRestored(member, [
    ...KEYS.slice(1).filter((key) => !skipped.includes(key)),
    "key-99",
  ]);
});

test.for(["database", "log"])(
  "a survivor that has started with a damaged %s is salvaged from its files",
  async (part) => {
    const cluster = await startQuorate({ members: 3 });
    onTestFinished(() => cluster.stop());
    const [survivor, ...lost] = cluster.members as [Member, Member, Member];
    await fill(survivor);
    await survivor.stop();
    await Promise.all(lost.map((member) => member.kill()));
    if (part === "database") damage(survivor, "new-key-30", "page");
    else damage(survivor, "new-key-30", "bit", "wal/*.wal");
    await survivor.launch();
    await survivor.child.logged("serving peer traffic");
    await survivor.stop();
    const [, offline = []] = commandsOf("salvage.md", "Save what is intact", survivor);
    const { text } = await run(offline);
    expect(text).toContain("Snapshot saved");
    const kept = KEYS.filter((key) => !text.includes(`Skipped key "${key}"`));
    expect(kept.length).toBeGreaterThanOrEqual(KEYS.length - (part === "log" ? 0 : 8));
    await expectRestored(survivor, kept);
  },
);
