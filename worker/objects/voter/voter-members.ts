/** Reads and changes the membership through a running voter. */
import { RpcError } from "../../../shared/api/errors.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { voterName, type Roster, type Seat } from "../../cluster/roster.ts";
import type { Confirmed, ControlCall, VoterStatus } from "../../cluster/voter-control.ts";
import { peerUrlOf, seatAt, voterId } from "../../cluster/voter-ids.ts";
import type { PeerNode } from "../../host/peer-node.ts";

/** How long a voter waits for a quorum. It is shorter than the deadline of a control call. */
const CONFIRM_MILLISECONDS = 2000;

export async function statusOf(
  { peer, backend }: PeerNode,
  roster: Roster | undefined,
): Promise<VoterStatus> {
  const confirmed = await confirmMembers(peer).catch((error: unknown) => {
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
    migratesAtBytes: backend.migratesAtBytes,
    confirmed,
  };
}

/**
 * Reads members that a quorum has recorded. A voter erases itself when a roster made of them lacks it,
 * so a change that was applied here only during the read needs another round.
 */
async function confirmMembers(peer: Peer): Promise<Confirmed> {
  const { services } = peer;
  const call = { ...OWN_CALL, timeoutMilliseconds: CONFIRM_MILLISECONDS };
  const before = peer.raftStatus().membership.voters;
  const { members } = await services.cluster.memberList({ linearizable: true }, call);
  if (before.some((voter) => !members.some(({ id }) => String(id) === voter))) {
    return confirmMembers(peer);
  }
  const seats = members.map(({ peerUrls: [url = ""], isLearner, name }) => ({
    ...seatAt(url),
    isLearner,
    hasStarted: name !== "",
  }));
  return { index: services.appliedIndex, seats: seats.toSorted((a, b) => a.number - b.number) };
}

/** The caller runs one change at a time, so that none is based on an outdated membership. */
export async function changeMembers(
  peer: Peer,
  cluster: string,
  { change, expected }: ControlCall<"change">,
): Promise<void> {
  const { seats } = await confirmMembers(peer);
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
