/** Reads and changes the membership through a running voter. */
import { RpcError } from "../../../shared/api/errors.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { MemberTable } from "../../../shared/peer/state/member-table.ts";
import { voterName, WITNESSES, type Roster, type Seat } from "../../cluster/roster.ts";
import type { Confirmed, ControlCall, VoterStatus } from "../../cluster/voter-control.ts";
import { peerUrlOf, seatAt, voterId } from "../../cluster/voter-ids.ts";
import type { PeerNode } from "../../host/peer-node.ts";
import { describeStorage } from "../../../shared/peer/repair/storage-state.ts";

/** How long a voter waits for a quorum. It is shorter than the deadline of a control call. */
const CONFIRM_MILLISECONDS = 2000;
/** Each further round needs another removal during a read, and operators remove one member at a time. */
const CONFIRM_ROUNDS_MAX = 4;

export async function statusOf(
  node: PeerNode,
  cluster: string,
  roster: Roster | undefined,
): Promise<VoterStatus> {
  const { peer, backend } = node;
  const confirmed = await confirmMembers(node, cluster).catch((error: unknown) => {
    if (error instanceof RpcError) return undefined;
    throw error;
  });
  // Status must not wait for a leader again.
  const { header, leader, raftAppliedIndex, alarms } = await peer.services.maintenance.status({
    ...OWN_CALL,
    timeoutMilliseconds: 0,
  });
  return {
    state: "up",
    roster,
    leads: leader === header.memberId,
    appliedIndex: raftAppliedIndex,
    revision: header.revision,
    raftTerm: header.raftTerm,
    alarms: [...new Set(alarms.map(({ alarm }) => alarm))],
    hasOlderLayout: backend.hasOlderLayout,
    damage: describeStorage(peer.counts().storage) ?? backend.damage?.message,
    appProblems: node.app?.problems?.(),
    migratesAtBytes: backend.migratesAtBytes,
    confirmed,
  };
}

/**
 * Reads members that a quorum has recorded. A voter erases itself when a roster made of them lacks it,
 * so a removal that was applied here only during the read needs another round.
 *
 * The list in the read's response is not used, because it may be older than the applied index:
 * 1. The read is confirmed, and its response is made.
 * 2. In the same turn, the member applies a change.
 * 3. This function continues, and would give the old members the index of the new ones.
 */
async function confirmMembers(node: PeerNode, cluster: string): Promise<Confirmed> {
  const call = { ...OWN_CALL, timeoutMilliseconds: CONFIRM_MILLISECONDS };
  for (let round = 0; round < CONFIRM_ROUNDS_MAX; round += 1) {
    const before = appliedMembers(node, cluster);
    await node.peer.services.cluster.memberList({ linearizable: true }, call);
    const after = appliedMembers(node, cluster);
    const remaining = new Set(after.seats.map(({ number }) => number));
    if (before.seats.every(({ number }) => remaining.has(number))) return after;
  }
  throw new RpcError("unavailable", "the members keep changing: try again", { code: "contended" });
}

/** Reads the members and their index at one moment. */
function appliedMembers({ backend }: PeerNode, cluster: string): Confirmed {
  const table = new MemberTable(backend);
  const seats = table.members.map(({ peerUrls: [url = ""], isLearner, name }) => ({
    ...seatAt(url),
    isLearner,
    hasStarted: name !== "",
  }));
  return {
    index: backend.visibleIndex,
    seats: seats.toSorted((a, b) => a.number - b.number),
    nextNumber: nextNumberOf(table, cluster),
  };
}

/** Numbers are given out in order. Only those of witnesses are skipped. */
function nextNumberOf(table: MemberTable, cluster: string): number {
  const isUsed = (number: number): boolean =>
    table.isOrWasMember(voterId(voterName(cluster, number)));
  let next = table.members.length + table.removed.length + WITNESSES.length;
  while (next > 0 && !isUsed(next - 1)) next -= 1;
  return next;
}

/** The caller runs one change at a time, so that none is based on an outdated membership. */
export async function changeMembers(
  node: PeerNode,
  cluster: string,
  { change, expected }: ControlCall<"change">,
): Promise<void> {
  const { peer } = node;
  const { seats } = await confirmMembers(node, cluster);
  if (peer.raftStatus().role !== "leader") throw new Error("it is no longer the leader");
  if (fingerprint(seats) !== fingerprint(expected)) throw new Error("the members have changed");
  const { cluster: members, maintenance } = peer.services;
  const id = voterId(voterName(cluster, change.seat.number));
  if (change.kind === "transfer") await maintenance.moveLeader(id, OWN_CALL);
  else if (change.kind === "promote") await members.memberPromote(id, OWN_CALL);
  else if (change.kind === "remove") await members.memberRemove(id, OWN_CALL);
  else {
    const peerUrls = [peerUrlOf(cluster, change.seat)];
    await members.memberAdd({ peerUrls, isLearner: true, id }, OWN_CALL);
  }
}

function fingerprint(seats: readonly Seat[]): string {
  return seats.map(({ number, isLearner }) => `${number}${isLearner === true ? "?" : ""}`).join();
}
