/**
 * Tests the corruption checks on real members, by modifying a stopped member's database. With the
 * initial check it finds the difference and refills before it serves, and the others keep taking writes.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { NodeFiles } from "../../../node-runner/system/files/node-files.ts";
import { LmdbBackend } from "../../../node-runner/storage/lmdb/lmdb-backend.ts";
import {
  AlarmRequest_AlarmAction as Action,
  Maintenance,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { startQuorate, type Cluster, type Member } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";

let cluster: Cluster;

beforeAll(async () => {
  cluster = await startQuorate({
    members: 3,
    flags: ["--corrupt-check-time=1s", "--feature-gates=InitialCorruptCheck=true"],
  });
});

afterAll(() => cluster.stop());

/** Changes the last byte of the newest value that a stopped member has. */
async function damage(member: Member): Promise<void> {
  const directory = `${member.dataDir}/member/db`;
  const backend = LmdbBackend.open({ files: new NodeFiles(), directory });
  let found: [Uint8Array, Uint8Array] | undefined;
  backend.scan("key", {}, (row, value) => {
    found = [row, value.slice()];
    return false;
  });
  const [row, value] = found ?? [];
  if (row === undefined || value === undefined) throw new Error("nothing to damage");
  value[value.length - 1] = (value.at(-1) ?? 0) ^ 1;
  backend.apply(backend.visibleIndex, (writer) => writer.put("key", row, value));
  await backend.close();
}

test("a changed row with a right checksum takes only its own member out", async () => {
  const [first, , odd] = cluster.members as [Member, Member, Member];
  const client = new EtcdClient(new GrpcChannel(first.address));
  try {
    await client.put({ key: utf8("a"), value: utf8("value") });
    await odd.stop();
    await odd.start(); // Sound, it passes its check.
    await odd.stop();
    await damage(odd);
    await odd.launch();
    await odd.child.logged("found data inconsistency with peers");
    await client.put({ key: utf8("b") });
    const { alarms } = await client.channel.unary(Maintenance.method.alarm, { action: Action.GET });
    expect(alarms).toEqual([]);
    await odd.ready();
    const repaired = new EtcdClient(new GrpcChannel(odd.address));
    const { kvs } = await repaired.range({ key: utf8("a") }).finally(() => repaired.close());
    expect(kvs.map(({ value }) => textOf(value))).toEqual(["value"]);
  } finally {
    client.close();
  }
});
