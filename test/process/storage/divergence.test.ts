/** A real member misses a write and a compaction, because its disk has dropped a key. */
import { spawnSync } from "node:child_process";
import { expect, onTestFinished, test } from "vitest";
import { LmdbBackend } from "../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { NodeFiles } from "../../../node-runner/system/files/node-files.ts";
import { type Bytes, utf8 } from "../../../shared/base/bytes.ts";
import { REPAIRED } from "../../../shared/peer/repair/storage-guard.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { BUNDLED, type Member, startQuorate } from "../../support/processes/cluster.ts";

const WAIT = { timeout: 60_000 };

async function dropFirstKey({ dataDir }: Member): Promise<void> {
  const backend = LmdbBackend.open({ files: new NodeFiles(), directory: `${dataDir}/member/db` });
  for (const table of ["key", "revision"] as const) {
    const rows: Bytes[] = [];
    backend.scan(table, {}, (row) => rows.push(row.slice()) < 1);
    backend.apply(backend.visibleIndex, (writer) => writer.delete(table, rows[0] as Bytes));
  }
  await backend.close();
}

test("doctor names it, and its next check repairs it", async () => {
  const cluster = await startQuorate({ members: 3, flags: ["--storage-check-interval=1s"] });
  onTestFinished(() => cluster.stop());
  const [healthy, , odd] = cluster.members as [Member, Member, Member];
  const client = new EtcdClient(new GrpcChannel(healthy.address));
  onTestFinished(() => client.close());
  const doctor = (): string =>
    String(
      spawnSync(BUNDLED.command, [...BUNDLED.args, "doctor", `--endpoints=${healthy.address}`])
        .stdout,
    );
  const direct = new EtcdClient(new GrpcChannel(odd.address));
  for (const key of ["a", "b"]) await direct.put({ key: utf8(key) });
  direct.close();
  await odd.stop();
  await dropFirstKey(odd);
  await odd.launch({}, ["--storage-check-interval=1h"]);
  await odd.ready();
  const { header } = await client.deleteRange({ key: utf8("a") });
  await client.compact({ revision: header?.revision ?? 0n });
  await expect.poll(doctor, WAIT).toMatch(new RegExp(`outvotes \\S*${odd.address}`));
  await odd.stop();
  await odd.launch();
  await odd.child.logged(REPAIRED, WAIT.timeout);
  expect(doctor()).not.toContain("different data");
  await client.put({ key: utf8("c") });
  await expect.poll(doctor, WAIT).toMatch(/3 members hold the same data\n.*has compared its data/);
  expect(healthy.child.log).not.toContain("found data inconsistency");
});
