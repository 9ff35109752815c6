/** Restores a run's backup into a new member, and compares its hash with that of every running member. */
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, type Member } from "../../support/processes/cluster.ts";
import { eventually } from "../../support/processes/eventually.ts";
import type { Access, Backup } from "./deployments/deployment.ts";
import { programOf, runPacked } from "./packed.ts";

/** The leader uploads its log at this interval. */
const UPLOAD_MILLISECONDS = 5000;

interface Hash {
  readonly hash: number;
  readonly compact_revision: number;
}

export async function checkRestore(project: string, { url, access }: Backup): Promise<string> {
  const run = ({ flags, env }: Access, command: string): Promise<string> =>
    runPacked(project, [...command.split(" "), ...flags, "--command-timeout=5m"], { env });
  const hashesAt = async (where: Access, revision: number): Promise<[Hash, ...Hash[]]> => {
    const rows = JSON.parse(await run(where, `endpoint hashkv --rev=${revision} -w json`)) as {
      HashKV: Hash;
    }[];
    return rows.map((row) => row.HashKV) as [Hash, ...Hash[]];
  };

  // Hashes can be compared only if no compaction has come between them.
  const { revision, live } = await eventually("the members hash the same history", async () => {
    const { header } = JSON.parse(await run(access, "put last write -w json")) as {
      header: { revision: number };
    };
    const hashes = await hashesAt(access, header.revision);
    if (new Set(hashes.map((each) => each.compact_revision)).size > 1)
      throw new Error(JSON.stringify(hashes));
    return { revision: header.revision, live: hashes };
  });
  const compacted = live[0].compact_revision;
  // A restore of the newest revision includes later compactions, so the hashed one must not be the newest.
  await run(access, "put after hash");

  await using stack = new AsyncDisposableStack();
  const cluster = stack.adopt(new Cluster(programOf(project), {}), (each) => each.stop());
  await cluster.found(1);
  const member = cluster.members[0] as Member;
  const identity = member.flags.filter((flag) =>
    /^--(name|data-dir|initial-(cluster|advertise-peer-urls))=/.test(flag),
  );
  const restore = ["backup", "restore", url, `--revision=${revision}`, ...identity];
  await sleep(UPLOAD_MILLISECONDS);
  await eventually("the backup has the last write", () =>
    runPacked(project, restore, { env: access.env }),
  );
  await member.start();

  const copy = { flags: [`--endpoints=http://${member.address}`], env: access.env };
  let [restored] = await hashesAt(copy, revision);
  // The restore ends at the last write, and the store may have compacted between that write and its hash.
  if (restored.compact_revision < compacted) {
    await run(copy, `compaction ${compacted} --physical`);
    [restored] = await hashesAt(copy, revision);
  }
  if (live.some(({ hash }) => hash !== restored.hash)) {
    throw new Error(
      `the hashes differ at revision ${revision}: ${JSON.stringify({ live, restored })}`,
    );
  }
  return `the restored backup and ${live.length} member(s) have the hash ${restored.hash} at revision ${revision}`;
}
