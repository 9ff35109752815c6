/** A purge of real members with a backup, checked in the bytes of their files. */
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

test("a purge needs all members, and leaves the text in none of their files", async () => {
  const backup = makeTempDir("purge");
  const cluster = await startQuorate({ members: 3, flags: [`--backup-url=file://${backup}`] });
  onTestFinished(async () => {
    await cluster.stop();
    removeTempDir(backup);
  });
  const [first, , third] = cluster.members as [Member, Member, Member];
  const purge = async (): Promise<string> => {
    let text = "";
    const take = (piece: string): void => void (text += piece);
    await runCommand(["purge", ERASED, "--yes", `--endpoints=${first.address}`], {
      out: take,
      err: take,
    });
    return text;
  };
  await using store = connect({ endpoints: [`http://${first.address}`] });
  await store.put("kept", "value");
  const { revision } = await store.put(`users/${ERASED}`, ERASED);
  await store.txn({ do: [store.op.get(`users/${ERASED}`), store.op.remove(`users/${ERASED}`)] });

  await third.stop();
  expect(await purge()).toContain("doesn't respond");
  expect((await store.get(`users/${ERASED}`, { revision }))?.value).toBe(ERASED);
  await third.start();
  expect(cluster.members.map(filesWithText)).not.toContainEqual([]);

  expect(await purge()).toContain("Purged all members");
  await Promise.all(cluster.members.map((member) => member.kill()));
  expect(cluster.members.flatMap(filesWithText)).toEqual([]);
  await Promise.all(cluster.members.map((member) => member.start()));
  expect((await store.get("kept"))?.value).toBe("value");
});
