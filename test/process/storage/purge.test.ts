/**
 * A purge of real members with a backup, checked in the bytes of their files.
 *
 * @module-tag extended
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { type Member, startQuorate } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ERASED = "noor@example.org";

function filesWithText({ dataDir }: Member): string[] {
  return readdirSync(dataDir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => readFileSync(path).includes(ERASED));
}

async function purgeAt({ address }: Member): Promise<string> {
  let text = "";
  const take = (piece: string): void => void (text += piece);
  await runCommand(["purge", ERASED, "--yes", `--endpoints=${address}`], { out: take, err: take });
  return text;
}

test("a purge needs all members, and leaves the text in none of their files", async () => {
  const backup = makeTempDir("purge");
  const cluster = await startQuorate({ members: 3, flags: [`--backup-url=file://${backup}`] });
  onTestFinished(async () => {
    await cluster.stop();
    removeTempDir(backup);
  });
  const [first, , third] = cluster.members as [Member, Member, Member];
  await using store = connect({ endpoints: [`http://${first.address}`] });
  await store.put("kept", "value");
  const { revision } = await store.put(`users/${ERASED}`, ERASED);
  await store.txn({ do: [store.op.get(`users/${ERASED}`), store.op.remove(`users/${ERASED}`)] });

  await third.stop();
  expect(await purgeAt(first)).toContain("doesn't respond");
  expect((await store.get(`users/${ERASED}`, { revision }))?.value).toBe(ERASED);
  await third.start();
  expect(cluster.members.map(filesWithText)).not.toContainEqual([]);

  expect(await purgeAt(first)).toContain("Purged all members");
  await Promise.all(cluster.members.map((member) => member.kill()));
  expect(cluster.members.flatMap(filesWithText)).toEqual([]);
  await Promise.all(cluster.members.map((member) => member.start()));
  expect((await store.get("kept"))?.value).toBe("value");
});

test("a full store is purged of values, and the command says what may remain", async () => {
  const cluster = await startQuorate({ members: 1, flags: ["--quota-backend-bytes=500000"] });
  onTestFinished(() => cluster.stop());
  const [member] = cluster.members as [Member];
  await using store = connect({ endpoints: [`http://${member.address}`] });
  await store.put("users/1", ERASED);
  await expect(store.put("large", "x".repeat(600_000))).rejects.toMatchObject({ code: "noSpace" });
  await store.txn({ do: [store.op.remove("users/1")] });

  expect(await purgeAt(member)).toContain("except for the names");
  await member.kill();
  expect(filesWithText(member)).toEqual([]);
});
