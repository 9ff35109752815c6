/**
 * Transfers leadership during a graceful shutdown, so that the others needn't wait for an election.
 *
 * In a rolling restart, the member that has just stopped still looks up to date. So only connected members
 * are asked, and one that doesn't take over is passed over. A member that is stopping never does.
 */
import type { NodeId } from "../../raft/types.ts";
import { pauseOn } from "../host.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { PeerConfig } from "../peer.ts";
import type { Consensus } from "./consensus.ts";

/** The minimum wait for a successor, and the wait in election timeouts. */
const MILLISECONDS_MIN = 500;
const ELECTIONS = 1 / 2;
/** The share of that wait after which the next member is asked, if this one still leads. */
const RESPONSE_SHARE = 1 / 2;
const SUCCESSORS_MAX = 3;
const POLL_MILLISECONDS = 10;

/** Transfers leadership to the most up-to-date voter that responds, and waits briefly for it to take over. */
export async function handOver(
  consensus: Consensus,
  host: Host,
  config: PeerConfig,
): Promise<void> {
  const wait = Math.max(MILLISECONDS_MIN, ELECTIONS * electionMillisecondsOf(config));
  const asked = new Set<NodeId>();
  let askedAt = 0;
  const waitWhile = async (milliseconds: number, isPending: () => boolean): Promise<void> => {
    while (isPending() && host.now() < askedAt + milliseconds) {
      await pauseOn(host, POLL_MILLISECONDS);
    }
  };
  while (asked.size < SUCCESSORS_MAX) {
    const successor = successorOf(consensus, (id) => !asked.has(id) && mayRespond(host, id));
    if (successor === undefined) break;
    asked.add(successor);
    askedAt = host.now();
    consensus.with((raft) => raft.transferLeader(successor));
    const isAwaited = (): boolean => consensus.leadership.leads && mayRespond(host, successor);
    await waitWhile(RESPONSE_SHARE * wait, isAwaited);
  }
  if (asked.size === 0) return;
  // Wait until the successor is known, not only until stepping down: this member's vote may decide
  // while a connection to the third is being redialled.
  const mayFollow = (): boolean => [...asked].some((id) => mayRespond(host, id));
  await waitWhile(wait, () => !knowsSuccessor(consensus) && mayFollow());
  if (knowsSuccessor(consensus)) host.report("info", "handed the lead over");
  else if (mayFollow()) host.report("warn", "nobody took the lead over in time");
}

/** A member that sleeps keeps no connection, and any message wakes it. */
export function mayRespond(host: Host, id: NodeId): boolean {
  return host.sleep !== undefined || host.transport.idleMilliseconds(id) !== undefined;
}

/**
 * Returns undefined if this member isn't the leader, or nobody else can be. Each quorum check clears
 * `recentlyActive` for all members until they reply, so it only decides who is asked first.
 */
function successorOf({ raft }: Consensus, isEligible: (id: NodeId) => boolean): NodeId | undefined {
  const { role, id, progress } = raft.status();
  if (role !== "leader") return undefined;
  const [first] = [...progress]
    .filter(([member, { learner }]) => member !== id && !learner && isEligible(member))
    .sort(
      ([, a], [, b]) => Number(b.recentlyActive) - Number(a.recentlyActive) || b.match - a.match,
    );
  return first?.[0];
}

function knowsSuccessor({ raft }: Consensus): boolean {
  const { id, leader } = raft.status();
  return leader !== undefined && leader !== id;
}
