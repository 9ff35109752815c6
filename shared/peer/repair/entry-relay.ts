/**
 * Catches a whole database up from a damaged follower's log. A damaged leader can send no snapshot, so if the only
 * whole member is behind that leader's log, nobody could be repaired. A member that has halted has a longer log.
 *
 * Only applied entries are relayed. They are committed, so the leader of the sender's term has had the same ones, and
 * the receiver takes them as an append of that leader. Its election timer keeps running, since that leader may be dead.
 */
import { LIMITS } from "../../base/limits.ts";
import type { Message } from "../../raft/types.ts";
import type { RelayCall } from "../../wire/peer-call.ts";
import type { MemberParts } from "./refill.ts";

/** Returns the call with the entries after `previousIndex`, if this member has them and Raft wouldn't send them. */
export function relayAfter(parts: MemberParts, previousIndex: number): RelayCall | undefined {
  const { log } = parts.host;
  const { leads, term } = parts.consensus.leadership;
  const previousTerm = log.termOf(previousIndex);
  const last = Math.min(parts.state.appliedIndex, log.lastIndex);
  if (leads || previousTerm === undefined || last <= previousIndex) return undefined;
  const entries = log.slice(previousIndex + 1, last + 1, LIMITS.appendBytesMax);
  return { kind: "relay", term, previousIndex, previousTerm, entries };
}

/** Returns the append that a relay stands for, or none unless this member follows the leader of the relay's term. */
export function appendsOf({ raft }: MemberParts["consensus"], call: RelayCall): readonly Message[] {
  const { term, previousIndex, previousTerm, entries } = call;
  const { id: to, leader: from } = raft.status();
  if (from === undefined || from === to || term !== raft.term) return [];
  const commit = previousIndex + entries.length;
  return [
    {
      type: "append",
      from,
      to,
      term,
      previousIndex,
      previousTerm,
      entries,
      commit,
      isRelayed: true,
    },
  ];
}
