/** Transfers leadership during a graceful shutdown, so that the others needn't wait for an election. */
import type { NodeId } from "../../raft/types.ts";
import { pauseOn } from "../host.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { PeerConfig } from "../peer.ts";
import type { Consensus } from "./consensus.ts";

/** The minimum wait for a successor, and the wait in election timeouts. */
const MILLISECONDS_MIN = 500;
const ELECTIONS = 1 / 2;
const POLL_MILLISECONDS = 10;

/** Transfers leadership to the most up-to-date active voter, and waits briefly for it to take over. */
export async function handOver(
  consensus: Consensus,
  host: Host,
  config: PeerConfig,
): Promise<void> {
  const successor = successorOf(consensus);
  if (successor === undefined) return;
  consensus.with((raft) => raft.transferLeader(successor));
  const wait = ELECTIONS * electionMillisecondsOf(config);
  const until = host.now() + Math.max(MILLISECONDS_MIN, wait);
  // Wait until the successor is known, not only until stepping down: this member's vote may decide
  // while a connection to the third is being redialled.
  while (!knowsSuccessor(consensus) && host.now() < until) {
    await pauseOn(host, POLL_MILLISECONDS);
  }
  if (knowsSuccessor(consensus)) host.report("info", "handed the lead over");
  else host.report("warn", "nobody took the lead over in time");
}

/** Returns undefined if this member isn't the leader, or nobody else can be. */
function successorOf({ raft }: Consensus): NodeId | undefined {
  const { role, id, progress } = raft.status();
  if (role !== "leader") return undefined;
  let successor: { id: NodeId; match: number } | undefined;
  for (const [member, { match, recentlyActive, learner }] of progress) {
    if (member === id || learner || !recentlyActive) continue;
    if (successor === undefined || match > successor.match) successor = { id: member, match };
  }
  return successor?.id;
}

function knowsSuccessor({ raft }: Consensus): boolean {
  const { id, leader } = raft.status();
  return leader !== undefined && leader !== id;
}
