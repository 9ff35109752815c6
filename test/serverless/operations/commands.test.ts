/** The operator's commands with `--edge`, against a serverless store with three voters in workerd. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { Child } from "../../support/processes/child.ts";
import { MAIN } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FAST, PATIENT, startServerless } from "../../edge/edge.ts";
import type { Edge } from "../../edge/edge.ts";

const SECRET = "commands-secret-of-32-characters";
const VARIABLES = { ...FAST, ...PATIENT, QUORATE_SECRET: SECRET };
const WAIT = { timeout: 60_000, interval: 200 };

const folder = makeTempDir("serverless-commands");
let edge: Edge;
beforeAll(async () => {
  edge = await startServerless(join(folder, "three"), { ...VARIABLES, QUORATE_VOTERS: "3" });
  await vi.waitFor(() => printed("endpoint health"), WAIT);
});
afterAll(async () => {
  await edge.stop();
  removeTempDir(folder);
});

async function run(...args: string[]) {
  let text = "";
  const take = (piece: string | Uint8Array): void => void (text += Buffer.from(piece).toString());
  return { code: await runCommand(args, { out: take, err: take }), text };
}

/** Returns the output of a command that must succeed. */
async function printed(line: string, { url } = edge): Promise<string> {
  const flags = [`--edge=${url}`, `--token=${SECRET}`, "--command-timeout=60s"];
  const { code, text } = await run(...line.split(" "), ...flags);
  expect(code, `${line}: ${text}`).toBe(0);
  return text;
}

test("status, hashes, health, alarms and compaction", async () => {
  for (const value of ["1", "2"]) await printed(`put a ${value}`);
  const column = (text: string, at: number) =>
    text
      .trim()
      .split("\n")
      .map((row) => row.split(", ")[at]);
  const ids = column(await printed("member list"), 0);
  expect(ids).toHaveLength(3);
  expect(column(await printed("endpoint status --cluster"), 1)).toEqual(ids);
  const hashes = async () => new Set(column(await printed("endpoint hashkv --cluster"), 1)).size;
  await expect.poll(hashes, WAIT).toBe(1);
  expect(await printed("endpoint health")).toContain("is healthy");
  expect(await printed("alarm list")).toBe("");
  expect(await printed("alarm disarm")).toBe("");
  expect(await printed("history a")).toMatch(/created +"1"\n.*changed +"2"\n$/);
  expect(await printed("compaction 2 --physical")).toBe("compacted revision 2\n");
});

test("put --ttl gives a key its own renewable lease, and --durable-ttl a stored expiry", async () => {
  const leaseId = async (key: string) =>
    /"Lease" : (\w+)/.exec(await printed(`get ${key} -w fields --hex`))?.[1] ?? "";
  await printed("put ttl/1 v --ttl=600");
  await printed("put ttl/2 v --ttl=600");
  await printed("put ttl/3 v --durable-ttl=600");
  const [own, shared] = [await leaseId("ttl/1"), await leaseId("ttl/3")];
  expect(await printed(`lease keep-alive --once ${own}`)).toContain("keepalived with TTL(600)");
  expect(await printed(`lease timetolive --keys ${own}`)).toContain("attached keys([ttl/1])");
  expect(await printed(`lease timetolive ${shared}`)).toContain("granted with TTL(600s)");
  expect(await printed(`lease keep-alive ${shared}`)).toContain("expired or revoked");
  await printed(`lease revoke ${own}`);
  expect(await printed("get ttl/ --prefix")).toBe("ttl/2\nv\nttl/3\nv\n");
});

test("doctor and top see every voter", async () => {
  await expect.poll(() => printed("doctor"), WAIT).toContain("3 members hold the same data");
  expect(await printed("doctor")).not.toMatch(/warning|PROBLEM/);
  const screen = await printed("top --interval=100ms");
  expect(screen).toContain("3 of 3 members respond");
  expect(screen).toMatch(/^quorate\/\d +leader +\S+ +\d+ +\d/m);
});

test("a wrong secret is named as the cause", async () => {
  for (const command of ["doctor", "alarm list", "get a"]) {
    const { code, text } = await run(...command.split(" "), `--edge=${edge.url}`, "--token=wrong");
    expect([code, text]).toEqual([1, expect.stringMatching(/Pass the edge's secret.* --token/)]);
  }
});

test("make-mirror copies from an edge to an edge, and follows", async () => {
  await printed("put from/1 one");
  const sides = [
    `--edge=${edge.url}`,
    `--token=${SECRET}`,
    `${edge.url}/`,
    `--dest-token=${SECRET}`,
  ];
  const args = [MAIN, "make-mirror", ...sides, "--prefix=from/", "--dest-prefix=to/"];
  const mirror = await Child.start({ command: process.execPath, args });
  try {
    await expect.poll(() => printed("get to/ --prefix"), WAIT).toBe("to/1\none\n");
    await printed("del from/1");
    await printed("put from/2 two");
    await expect.poll(() => printed("get to/ --prefix"), WAIT).toBe("to/2\ntwo\n");
  } finally {
    await mirror.stop();
  }
});

test("a snapshot moves to an empty store with its history, and to no other", async () => {
  const file = join(folder, "backup.db");
  const { header } = JSON.parse(await printed("put saved yes -w json")) as {
    header: { revision: number };
  };
  expect(await printed(`snapshot save ${file}`)).toContain(`Snapshot saved at ${file}`);
  const status = await run("snapshot", "status", file, "-w", "json");
  expect(JSON.parse(status.text)).toMatchObject({ revision: header.revision });

  const empty = await startServerless(join(folder, "one"), { ...VARIABLES, QUORATE_VOTERS: "1" });
  try {
    expect(await printed(`snapshot restore ${file}`, empty)).toContain(
      `to ${empty.url}: revision ${header.revision}`,
    );
    expect(await printed("export --rev=2", empty)).toBe(await printed("export --rev=2"));
    expect(await printed("get saved", empty)).toBe("saved\nyes\n");
    const restore = ["snapshot", "restore", file, `--edge=${empty.url}`, `--token=${SECRET}`];
    expect(await run(...restore)).toEqual({
      code: 1,
      text: expect.stringContaining("empty") as unknown,
    });
    expect(await run(...restore, `--data-dir=${folder}/d`)).toMatchObject({ code: 2 });
  } finally {
    await empty.stop();
  }
});
