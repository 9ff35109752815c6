/**
 * The drill of `docs/operate/kubernetes.md`: the page's commands, on the pods that the chart renders.
 *
 * @module-tag extended
 * @module-tag long
 */
import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { describeWithTools } from "../../support/processes/tools.ts";
import { blocksOf } from "./manual.ts";
import { PATIENT, PODS, Release } from "./release.ts";

const URL = "file:///backups";
/** It starts a cluster four times. */
const DRILL_MILLISECONDS = 400_000;

async function drill(): Promise<void> {
  const release = await Release.create();
  onTestFailed(() => console.log(release.containers.logs));
  onTestFinished(() => release.dispose());
  const quorate = (command: string) => release.run(`kubectl exec quorate-0 -- quorate ${command}`);
  const hashes = async (): Promise<unknown[]> => {
    const all = JSON.parse(await quorate("endpoint hashkv --cluster -w json")) as {
      HashKV: { hash: number; header: { revision: number } };
    }[];
    return all.map(({ HashKV }) => [HashKV.header.revision, HashKV.hash]);
  };
  /** Resolves to the hashes once all members have the write, and so has the backup. */
  const write = async (command: string): Promise<unknown[]> => {
    const { header } = JSON.parse(await quorate(`${command} -w json`)) as {
      header: { revision: number };
    };
    const lags = async (): Promise<string[]> => {
      const texts = await Promise.all(PODS.map((pod) => release.probe(pod, "/metrics")));
      return texts.map((text) => {
        const value = (name: string) => new RegExp(`^${name} (\\S+)$`, "m").exec(text)?.[1];
        return `${value("etcd_debugging_mvcc_current_revision")} ${value("quorate_backup_lag_seconds")}`;
      });
    };
    await expect.poll(lags, PATIENT).toEqual(PODS.map(() => `${header.revision} 0`));
    const found = await hashes();
    expect(found).toEqual(PODS.map(() => found[0]));
    return found;
  };

  const [install = ""] = blocksOf("kubernetes.md", "Install")[0]?.split("\n") ?? [];
  await release.run(`${install} --set backup.url=${URL},backup.existingClaim=shared`);
  for (const command of ["put first 1", "put second 2"]) {
    const before = await write(command);
    await release.loseEverything();
    await release.untilReady();
    await expect.poll(hashes, PATIENT).toEqual(before);
  }

  const good = await write("put third 3");
  const moment = new Date().toISOString();
  expect(await write("del first")).not.toEqual(good);
  const [goBack = ""] = blocksOf("kubernetes.md", "Restore the backup");
  await release.run(goBack.replace(/s3:\S+/, URL).replace("2026-03-14T09:30:00Z", moment));
  await expect.poll(hashes, PATIENT).toEqual(good);

  // The operator forgets the page's last step, and the old moment would drop this write.
  await write("put fourth 4");
  await release.loseEverything();
  await expect
    .poll(() => release.probe("quorate-0", "/readyz"), PATIENT)
    .toMatch(/^503 .*remove --member-set-restore-at/);
}

describeWithTools(["helm"], "the restore drill", () => {
  test("all is lost twice and restored, and then restored to a moment", drill, DRILL_MILLISECONDS);
});
