/** The errors for a member whose log lacks entries that it, or another voter, has acknowledged. */
import { StorageDamage } from "../base/storage-damage.ts";
import type { NodeId } from "./types.ts";

const CAUSE =
  "Was an older copy of a data directory put back, or did a disk lose what was written?";

export class LogLostError extends Error {
  override readonly name = "LogLostError";
}

/**
 * The error for a follower that had acknowledged all entries up to `known`, according to its
 * leader.
 */
export function followerLostLog(id: NodeId, known: number, last: number): LogLostError {
  const member = hexOf(id);
  const loss =
    `member ${member} has lost a part of its data: its log ends at entry ${last}, and it told the leader that it had all ` +
    `up to ${known}`;
  return new LogLostError(
    `${loss}. ${CAUSE} Start it with the newest data, or replace it: "etcdctl member remove ${member}", ` +
      '"etcdctl member add NAME --peer-urls=URL" at another member, then empty its data directory, and start it with ' +
      "--initial-cluster-state=existing",
    { cause: new StorageDamage(loss, { extent: "log" }) },
  );
}

/** The error for a leader that was elected without an entry that `by` knows to be committed. */
export function votersLostLog(by: NodeId, known: number, last: number): LogLostError {
  return new LogLostError(
    `member ${hexOf(by)} has committed entries up to ${known}, but this member was elected with a log that ends at ${last}: ` +
      `it, or one that voted for it, has lost a part of its data. ${CAUSE} Replace the members whose data are old`,
  );
}

/** The error for a follower whose leader has another entry in the place of a committed one. */
export function leaderLostEntry(leader: NodeId, index: number): LogLostError {
  return new LogLostError(
    `the log of leader ${hexOf(leader)} conflicts with entry ${index}, which this member has committed: the leader, or a ` +
      `member that voted for it, has lost a part of its data. ${CAUSE} Keep this data directory, because it may hold the ` +
      "only copy of acknowledged writes. To read them, start a copy of it with --force-new-cluster",
  );
}

/** Formats an id as etcdctl does. */
function hexOf(id: NodeId): string {
  return BigInt(id).toString(16);
}
