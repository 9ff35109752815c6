/**
 * Tests that data stored by released versions still opens: directories of Node members (one killed,
 * one lagging), a backup, and the storage of voters and a replica in Durable Objects.
 * `test/released/record.ts` describes the fixtures and records new ones.
 *
 * @module-tag long
 */
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { SqlBackend } from "../../../worker/sql/sql-backend.ts";
import { releasedMembers, stateOf } from "../../released/cluster.ts";
import { unpackFile, unpackFolder } from "../../released/files.ts";
import { startVoters, voterStateOf } from "../../released/voters.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { NodeSql } from "../../support/disks/node-sql.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { read, shown, startReplica } from "../../unit/replica/driven-replica.ts";

const RELEASED = join(import.meta.dirname, "../../released");

const versions = readdirSync(RELEASED, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map((entry) => entry.name);

let work = "";
beforeEach(() => {
  work = makeTempDir("released");
});
afterEach(() => {
  removeTempDir(work);
});

describe.each(versions)("data of %s", (version) => {
  const kept = join(RELEASED, version);
  const state = JSON.parse(readFileSync(join(kept, "state.json"), "utf8"));
  const { revision, ...seen } = state.members;

  // The peer URLs use loopback addresses that only Linux has by default.
  test.runIf(process.platform === "linux")("three members go on where they were", async () => {
    unpackFolder(join(kept, "members"), work);
    const members = releasedMembers(work);
    try {
      for (let start = 1; start <= 2; start += 1) {
        await Promise.all(members.map((member) => member.start()));
        for (const [place, { address }] of members.entries()) {
          const client = new EtcdClient(new GrpcChannel(address));
          await client.range({ key: utf8("any") });
          const { today, ...rest } = await stateOf(client, revision);
          expect({ ...rest, today: today.filter((row) => !row.startsWith('"since/')) }).toEqual(
            seen,
          );
          await client.put({ key: utf8(`since/${place}`), value: utf8(`start ${start}`) });
          client.close();
        }
        await Promise.all(members.map((member) => member.stop()));
      }
    } finally {
      await Promise.all(members.map((member) => member.stop()));
    }
  });

  test("a backup is restored to a new cluster", async () => {
    const backup = join(work, "backup.snapshot");
    writeFileSync(backup, unpackFile(join(kept, "backup.snapshot.gz")));
    const [member] = releasedMembers(work, 1);
    if (member === undefined) throw new Error("no member");
    const flags = member.flags.filter((each) => /^--(name|data-dir|initial-)/.test(each));
    let said = "";
    const take = (text: string): void => void (said += text);
    const code = await runCommand(["snapshot", "restore", backup, ...flags], {
      out: take,
      err: take,
    });
    expect(code, said).toBe(0);
    try {
      await member.start();
      const client = new EtcdClient(new GrpcChannel(member.address));
      const { members: _, ...data } = seen;
      expect(await stateOf(client, revision)).toMatchObject(data);
      client.close();
    } finally {
      await member.stop();
    }
  });

  test("voters in Durable Objects open their stored data", async () => {
    unpackFolder(join(kept, "voters"), work);
    const paths = readdirSync(work)
      .toSorted()
      .map((name) => join(work, name));
    const nodes = startVoters(paths);
    await Promise.all(nodes.map(({ peer }) => peer.ready()));
    for (const node of nodes) expect(await voterStateOf(node)).toEqual(state.voters);
    await Promise.all(nodes.map(({ peer }) => peer.stop()));
  });

  test("a replica in a Durable Object serves what it had", async () => {
    mkdirSync(join(work, "replica"));
    const path = join(work, "replica", "replica.sqlite");
    writeFileSync(path, unpackFile(join(kept, "replica.sqlite.gz")));
    const replica = startReplica({ backend: new SqlBackend(new NodeSql(new DatabaseSync(path))) });
    replica.cluster.isDown = true;
    expect(shown(await read(replica))).toEqual(state.replica);
    replica.replica.stop();
  });
});
