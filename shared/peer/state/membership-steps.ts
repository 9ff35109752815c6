/**
 * Validates the steps of a membership change and computes the result, deterministically, for one
 * step or several. Whether enough members are reachable was checked by the proposer.
 */
import { EMPTY } from "../../base/bytes.ts";
import { changeMembership } from "../../raft/membership.ts";
import type { ConfChange, Membership } from "../../raft/types.ts";
import type { MemberCommand, MemberStep } from "../../wire/command.ts";
import type { Member } from "../services.ts";
import { refused, type Refused } from "./apply-operations.ts";

export interface MemberPlan {
  readonly kind: "plan";
  /** Added and promoted members, as they are from now on. */
  readonly changed: readonly Member[];
  readonly removed: readonly Member[];
  /** Raft's new membership, which is joint if several voters change. */
  readonly membership: Membership;
}

export interface KnownMembers {
  readonly members: readonly Member[];
  readonly membership: Membership;
  isRemoved(id: bigint): boolean;
}

/** A command's steps; none for one that leaves raft's members as they are. */
export function stepsOf(command: MemberCommand): readonly MemberStep[] {
  if (command.kind === "memberUpdate") return [];
  return command.kind === "memberChange" ? command.steps : [command];
}

/** Converts the steps for Raft: joint only if several voters change, and left automatically. */
export function confChangeOf(steps: readonly MemberStep[]): ConfChange {
  return {
    steps: steps.map((step) => ({ action: actionOf(step), id: String(step.member) })),
    transition: "auto",
    context: EMPTY,
  };
}

export function planSteps(steps: readonly MemberStep[], known: KnownMembers): MemberPlan | Refused {
  const changed = new Map<bigint, Member>();
  const removed = new Map<bigint, Member>();
  for (const step of steps) {
    const { member: id } = step;
    if (changed.has(id) || removed.has(id)) return refused("memberExist");
    if (known.isRemoved(id)) return refused("memberNotFound");
    const member = known.members.find((each) => each.id === id);
    if (step.kind === "memberAdd") {
      if (member !== undefined) return refused("memberExist");
      const { peerUrls, isLearner } = step;
      // This includes the URLs of members that the change removes, which stay connected until it is
      // done.
      const others = [...known.members, ...changed.values()];
      if (urlsTaken(peerUrls, others)) return refused("peerUrlExist");
      changed.set(id, { id, name: "", peerUrls, clientUrls: [], isLearner });
    } else if (member === undefined) {
      return refused("memberNotFound");
    } else if (step.kind === "memberRemove") {
      removed.set(id, member);
    } else if (!member.isLearner) {
      return refused("memberNotLearner");
    } else {
      changed.set(id, { ...member, isLearner: false });
    }
  }
  if (tooManyLearners(steps, known.members, { changed, removed }))
    return refused("tooManyLearners");
  const membership = changeMembership(known.membership, confChangeOf(steps));
  // A cluster without voters could never decide anything again.
  if (membership === undefined) return refused("memberNotEnoughStarted");
  const lists = { changed: [...changed.values()], removed: [...removed.values()] };
  return { kind: "plan", ...lists, membership };
}

export function urlsTaken(urls: readonly string[], members: readonly Member[]): boolean {
  return members.some((each) => each.peerUrls.some((url) => urls.includes(url)));
}

/** Returns whether the result has more learners than the proposer allows. */
function tooManyLearners(
  steps: readonly MemberStep[],
  members: readonly Member[],
  plan: Record<"changed" | "removed", ReadonlyMap<bigint, Member>>,
): boolean {
  const stay = members.filter(({ id }) => !plan.changed.has(id) && !plan.removed.has(id));
  const learners = [...stay, ...plan.changed.values()].filter((each) => each.isLearner).length;
  return steps.some((step) => {
    return step.kind === "memberAdd" && step.isLearner && learners > step.learnersMax;
  });
}

function actionOf(step: MemberStep): ConfChange["steps"][number]["action"] {
  if (step.kind === "memberRemove") return "remove";
  return step.kind === "memberAdd" && step.isLearner ? "addLearner" : "addVoter";
}
