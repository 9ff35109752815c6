/**
 * Decides whether a member may start from its data, as pure functions of the other members' replies.
 *
 * Two clusters can't both have a majority of the set. So a member starts if every quorum of its
 * cluster is such a majority, or if it finds one on its side. Any other member, such as a restored
 * one, could be ready beside another cluster: it needs a reply from every member.
 */
import { DataDirectoryError } from "../../storage/data-dir/identity.ts";
import { describeReply } from "./set-protocol.ts";
import type { Membership, Reply, Running, Starting } from "./set-protocol.ts";

/** A member with data, as it sees itself. */
export interface Own extends Membership {
  readonly dataDir: string;
  readonly cluster: string;
  readonly member: string;
  /** True for a restored directory that no member has run on yet. */
  readonly isUnused: boolean;
}

export type WithData = Reply & (Running | Starting);

export function hasData(reply: Reply): reply is WithData {
  return reply.state === "running" || reply.state === "starting";
}

export function findLeader(replies: readonly Reply[]): (Reply & Running) | undefined {
  return replies.find(
    (each): each is Reply & Running => each.state === "running" && each.isCurrent,
  );
}

/** Restores with equal flags have equal ids, but no other member has yet joined an unused one. */
function isOtherCluster(own: Own, reply: WithData): boolean {
  return reply.cluster !== own.cluster || (own.isUnused && !lists(own, reply.member));
}

function lists({ members }: Membership, member: string): boolean {
  return members.some(({ id }) => id === member);
}

/** The members that share this one's history. A recovery splits a cluster by removing members. */
export function alliesOf(own: Own, replies: readonly Reply[]): WithData[] {
  return replies
    .filter(hasData)
    .filter((reply) => !isOtherCluster(own, reply) && !own.removed.includes(reply.member));
}

/** Throws if one of these members runs another cluster. */
export function checkNoRival(own: Own, replies: readonly Reply[]): void {
  for (const reply of replies) {
    if (reply.state !== "running" || !isOtherCluster(own, reply)) continue;
    const other = reply.cluster === own.cluster ? "an earlier restore" : `cluster ${reply.cluster}`;
    throw new DataDirectoryError(
      `${own.dataDir} belongs to cluster ${own.cluster}, but ${reply.url} runs ${other}: ${DECIDE}`,
    );
  }
}

const DECIDE =
  "decide whose data count, and empty the data directories of the other cluster's members";

/** A removal is final, so any voter's word counts. Only a confirmed list proves an absence. */
export function isRemoved(own: Own, replies: readonly Reply[]): boolean {
  const sameCluster = replies.filter(hasData).filter((reply) => !isOtherCluster(own, reply));
  const voters = sameCluster.filter((reply) => votersOf(reply).includes(reply.member));
  if (voters.some(({ removed }) => removed.includes(own.member))) return true;
  const leader = findLeader(sameCluster);
  return leader !== undefined && !lists(leader, own.member);
}

/** Whether this member and its allies are a quorum, so that there is nothing to recover from. */
export function haveQuorum(own: Own, allies: readonly WithData[]): boolean {
  const voting = allies.filter(({ isUnderRepair }) => isUnderRepair !== true);
  const present = new Set([own.member, ...voting.map(({ member }) => member)]);
  const running = allies.filter(({ state }) => state === "running");
  return [own, ...running].some((membership) => {
    const voters = votersOf(membership);
    return voters.length > 1 && 2 * voters.filter((id) => present.has(id)).length > voters.length;
  });
}

function votersOf({ members }: Membership): string[] {
  return members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
}

/** Returns why this member's cluster could be ready beside another one; undefined if it can't. */
export function riskOfSplit(own: Own, replies: readonly Reply[]): string | undefined {
  const isMajority = (count: number): boolean => 2 * count > replies.length + 1;
  const allies = alliesOf(own, replies);
  if (isMajority(allies.length + 1)) return undefined;
  const rivals = replies.filter(hasData).filter((reply) => !allies.includes(reply));
  if (rivals.length > 0) {
    const found = rivals.map(({ url, cluster }) => `${url} has data of cluster ${cluster}`);
    return `this member has data of cluster ${own.cluster}, but ${found.join(", and ")}: ${DECIDE}`;
  }
  const quorum = Math.floor(votersOf(own).length / 2) + 1;
  const silent = replies.filter(({ state }) => state === "silent");
  if (isMajority(quorum) || silent.length === 0) return undefined;
  return (
    `members that don't respond could run another cluster (${silent.map(describeReply).join("; ")}). ` +
    "Start them, or lower the set's size"
  );
}
