/**
 * Implements --force-new-cluster, by which one member continues after quorum is lost for good.
 * Entries that remove the others are appended to its log and declared committed, with everything
 * before them. That breaks Raft's rules on purpose, and is safe only because the operator
 * guarantees that the others are gone. Their ids count as removed, so one that returns anyway is
 * rejected.
 *
 * Entries that may be uncommitted are kept: some may have been acknowledged to clients, and nobody
 * is left who could hold conflicting ones.
 *
 * The lost members may have given out later revisions, which are also fencing tokens. So a last entry
 * can advance the revision. It is in the log because it must follow all earlier entries, also in a
 * backup's replay.
 */
import { assert } from "../../base/assert.ts";
import { type Bytes, EMPTY } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { LogStore } from "../../raft/log-store.ts";
import type { Entry, HardState } from "../../raft/types.ts";
import { commandOf, encodeCommand } from "../../wire/command-codec.ts";
import type { Command, MemberCommand } from "../../wire/command.ts";
import type { PeerConfig } from "../peer.ts";
import { stepsOf } from "../state/membership-steps.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { SINCE } from "../../wire/versions.ts";

/** The warning for a recovery that leaves the revision as it is. */
export const REVISIONS_REUSED =
  "if the lost members had later writes, their revisions and fencing tokens will be given out again, and clients may keep lost values: " +
  "restart all clients, or recover with --bump-revision=1000000000 --mark-compacted (docs/operate/disasters.md)";

export interface ForcedLog {
  /** To be appended: they replace what the log holds from the first one's index on. */
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
  /** The ids of the members that are removed. */
  readonly removed: readonly bigint[];
}

/** Returns undefined if this member is already alone, and the revision stays. */
export function forcedLog(
  log: LogStore,
  { memberId, bumpRevision = 0 }: Pick<PeerConfig, "memberId" | "bumpRevision">,
  stored: { readonly state: StateMachine; readonly hardState: HardState },
): ForcedLog | undefined {
  const { state, hardState } = stored;
  const others = new Set<bigint>();
  for (const { id } of state.members.members) if (id !== memberId) others.add(id);
  let last = log.lastIndex;
  // No other change is valid until a joint one has ended, and that end isn't in the log or isn't
  // known to be committed.
  let joint = state.members.isJoint;
  for (const entry of membershipEntries(log, state.appliedIndex + 1)) {
    const steps = entry.data.length === 0 ? [] : stepsOf(commandOf(entry.data) as MemberCommand);
    const removes = steps.some(
      ({ kind, member }) => kind === "memberRemove" && member === memberId,
    );
    if (removes && entry.index > hardState.commit) {
      last = entry.index - 1;
      break;
    }
    for (const { kind, member } of steps) {
      if (kind === "memberAdd" && member !== memberId) others.add(member);
    }
    joint = entry.data.length === 0 ? false : joint || steps.length > 1;
  }
  if (others.size === 0 && bumpRevision === 0) return undefined;
  const changes: MemberCommand[] = [...others].map((member) => ({ kind: "memberRemove", member }));
  // A learner couldn't lead. For a voter, apply rejects this without effect.
  changes.unshift({ kind: "memberPromote", member: memberId });
  const { term } = hardState;
  const data = changes.map(encode);
  if (joint) data.unshift(EMPTY);
  const entries = data.map((bytes, position): Entry => {
    return { term, index: last + 1 + position, kind: "membership", data: bytes };
  });
  for (const command of bumpCommands(bumpRevision)) {
    entries.push({ term, index: last + 1 + entries.length, kind: "normal", data: encode(command) });
  }
  assert((log.termOf(last) ?? 0) <= term, "the log is not ahead of the term");
  return {
    entries,
    hardState: { ...hardState, commit: last + entries.length },
    removed: [...others],
  };
}

/** A member that is alone needs nobody's consent to raise the version. */
function bumpCommands(revisions: number): Command[] {
  if (revisions === 0) return [];
  return [
    { kind: "clusterVersion", version: String(SINCE.revisionBump) },
    { kind: "revisionBump", revisions },
  ];
}

function encode(command: Command): Bytes {
  return encodeCommand({ request: undefined, identity: undefined, command });
}

function* membershipEntries(log: LogStore, from: number): Generator<Entry> {
  let next = Math.max(from, log.firstIndex);
  while (next <= log.lastIndex) {
    const entries = log.slice(next, log.lastIndex + 1, LIMITS.committedBytesMax);
    for (const entry of entries) {
      if (entry.kind === "membership") yield entry;
    }
    next += entries.length;
  }
}
