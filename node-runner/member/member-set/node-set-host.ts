/** The `SetHost` of a Node member. */
import { existsSync, rmSync } from "node:fs";
import { isUnderRepair } from "../../../shared/peer/repair/repair-record.ts";
import { MemberTable } from "../../../shared/peer/state/member-table.ts";
import type { MemberSetConfig } from "../../config/member-set-config.ts";
import { openEngine } from "../../storage/data-dir/engine.ts";
import { noteForced } from "../../storage/data-dir/forced-cluster.ts";
import { memberPath, wasRemoved } from "../../storage/data-dir/identity.ts";
import { DirectoryLock } from "../../storage/data-dir/lock.ts";
import { recordFile, recordPath } from "../../storage/data-dir/record-file.ts";
import { identityOf } from "../../storage/data-dir/storage.ts";
import { NodeFiles } from "../../system/files/node-files.ts";
import { serveProbes } from "../listeners/probe-listeners.ts";
import { deleteRemovedData, holdsRemovedData, setDataAside } from "./removed-data.ts";
import type { SetHost } from "./set-host.ts";
import { askSet, membershipOf } from "./set-protocol.ts";
import type { Membership } from "./set-protocol.ts";
import { readSetSize } from "./set-size.ts";
import { openWaitingListeners } from "./waiting-listeners.ts";
import type { SetParts } from "./waiting-listeners.ts";
import { guardAgainstAborts } from "../../storage/data-dir/abort-guard.ts";
import { findDamage } from "../../../shared/base/storage-damage.ts";

export function createSetHost(set: MemberSetConfig, parts: SetParts): SetHost {
  const { config, logger, peerTls } = parts;
  const { name, dataDir, backup } = config;
  const request = { secret: config.peerSecret, tls: () => peerTls.dialOptions() };
  // A restore that was killed leaves its work here. It is on the volume because /tmp may be memory.
  const workDir = `${dataDir}/backup-restore`;
  if (existsSync(workDir)) rmSync(workDir, { recursive: true });
  return {
    name,
    volume: {
      path: dataDir,
      identity: () => identityOf(dataDir),
      wasRemoved: () => wasRemoved(dataDir),
      hasRun: () => existsSync(recordPath(dataDir)),
      membership: async () => ({
        isUnderRepair: isUnderRepair(recordFile(new NodeFiles(), dataDir)),
        ...(await readMembership(parts)),
      }),
      noteForced: () => noteForced(new NodeFiles(), dataDir),
      holdsRemovedData: () => holdsRemovedData(dataDir),
      setDataAside: () => setDataAside(dataDir),
      deleteRemovedData: () => deleteRemovedData(dataDir),
    },
    ask: (url, change) => askSet(url, request, change),
    readSize: () => readSetSize(set),
    listen: (waiting) => openWaitingListeners(parts, waiting),
    async restore(identity, progress) {
      if (backup === undefined) return false;
      const { restoreSet } = await import("./set-restore.ts");
      return restoreSet({ ...set.restore, backup, identity, dataDir, workDir, logger, progress });
    },
    report: (level, message, fields) => logger.report(level, message, fields),
  };
}

async function readMembership(parts: SetParts): Promise<Membership> {
  const { dataDir } = parts.config;
  const directory = `${memberPath(dataDir)}/db`;
  if (!existsSync(directory)) return { members: [], removed: [] };
  const lock = DirectoryLock.take(memberPath(dataDir));
  const files = new NodeFiles();
  let noteCleanEnd: (() => void) | undefined;
  try {
    noteCleanEnd = await guardAgainstAborts(files, memberPath(dataDir), {
      report: (level, message, fields) => parts.logger.report(level, message, fields),
      serveProbes: (reason) => serveProbes(parts, reason),
    });
    const backend = openEngine({ files, directory });
    try {
      return membershipOf(new MemberTable(backend));
    } finally {
      await backend.close();
    }
  } catch (error) {
    if (findDamage(error) === undefined) throw error;
    // The start meets the same damage, and begins the repair.
    return { members: [], removed: [], isUnderRepair: true };
  } finally {
    noteCleanEnd?.();
    lock.release();
  }
}
