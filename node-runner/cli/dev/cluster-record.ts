/**
 * Records the size and port of the cluster in a local data directory. A start with other
 * options then gets a clear error, where the members could only report a cluster mismatch.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { OptionError, type StartOptions } from "./options.ts";

const FILE = "npm-start.json";

/**
 * Records the cluster of a new directory, and throws `OptionError` if the directory holds a
 * different one. Serverless voters have no ports and keep their data in a separate folder.
 */
export function checkSameCluster({ members }: StartOptions, dataDir: string): void {
  const [first] = members;
  if (first === undefined) return;
  const cluster = { members: members.length, port: first.clientPort };
  const path = join(dataDir, FILE);
  if (!existsSync(path)) {
    writeFileSync(path, `${JSON.stringify(cluster)}\n`);
    return;
  }
  const kept = JSON.parse(readFileSync(path, "utf8")) as typeof cluster;
  if (kept.members === cluster.members && kept.port === cluster.port) return;
  throw new OptionError(
    `${dataDir} holds a cluster of --members ${kept.members} --port ${kept.port}: start it with these options, ` +
      "or choose another --data-dir",
  );
}
