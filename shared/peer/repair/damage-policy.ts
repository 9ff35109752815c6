/**
 * How a member reacts to damage: **it gives up only what is damaged, and only to somebody healthier.**
 * `reactionTo` is that rule as a pure function, and `storage-guard.ts` carries its result out. The reactions
 * are also the states of a member's storage:
 *
 *                       damaged rows                 an entry needs them
 *          serveAll ---------------> serveIntact ---------------------> serveReads <---> standBy
 *           ^    ^                      ^   |                               ^ |   another member applies
 *           |    |       the copy fails |   | another database is whole     | |
 *           |    |                      |   v                               | |
 *           |    +----------------- replaceDatabase <-----------------------+-+
 *           |    the copy is installed
 *       refillLog
 *
 * Three more reactions end a run, from any state. The next run begins in `standBy` after
 * `restartWithoutDatabase`, and in `refillLog` after `restartWithoutLog`. After `stop`, an operator must act.
 *
 * The member votes and acknowledges in every state but `refillLog`, because its promises are in its log.
 */
import { assert } from "../../base/assert.ts";
import type { Extent } from "../../base/storage-damage.ts";
import type { DatabaseHealth } from "../../wire/peer-call.ts";

export type Reaction =
  | "serveAll"
  /** The member refuses only the requests that meet the damage, and pauses the background work that does. */
  | "serveIntact"
  /** The member applies nothing, and serves reads of the state that it has reached. */
  | "serveReads"
  /** The member applies nothing, and leaves its clients and the leadership to the others. */
  | "standBy"
  /** As `standBy`, while another member sends a snapshot (`database-copy.ts`). */
  | "replaceDatabase"
  /** The member replicates, but it neither serves, votes nor leads (`refill.ts`). */
  | "refillLog"
  | "restartWithoutDatabase"
  | "restartWithoutLog"
  | "stop";

export interface Situation {
  /** The extent of the worst damage in this run, if there is any. */
  readonly extent: Extent | undefined;
  /** An earlier run has set the log aside, and it is not refilled yet. */
  readonly hasLostLog: boolean;
  /** The best database among the other members; "none" if the cluster has no other member. */
  readonly others: DatabaseHealth | "unknown" | "none";
  /** The other voters are enough to elect a leader. */
  readonly isDispensable: boolean;
  /** False in the backoff after a failed copy, and after too many repairs. */
  readonly mayCopy: boolean;
  /** An entry has met the damage, and no member, client or backup can ever see its effect. */
  readonly canRefuseEntry: boolean;
}

/** Returns the smallest safe reaction. */
export function reactionTo(situation: Situation): Reaction {
  const { extent, hasLostLog, others, isDispensable, mayCopy, canRefuseEntry } = situation;
  if (extent === undefined) return hasLostLog ? "refillLog" : "serveAll";
  // A member without its log must abstain, so only a majority of others can refill it.
  if (extent === "log" || hasLostLog) return isDispensable ? "restartWithoutLog" : "stop";
  if (extent === "structure") return others === "none" ? "stop" : "restartWithoutDatabase";
  if (others === "whole" && mayCopy) return "replaceDatabase";
  if (extent === "content") return "standBy";
  if (extent === "rows" || canRefuseEntry) return "serveIntact";
  return others === "whole" || others === "applying" ? "standBy" : "serveReads";
}

/** The successors of each state, besides those that end a run. Any installed snapshot leads to `serveAll`. */
const SUCCESSORS: Readonly<Record<Reaction, readonly Reaction[]>> = {
  serveAll: ["serveIntact", "serveReads", "standBy", "refillLog"],
  serveIntact: ["serveAll", "serveReads", "standBy", "replaceDatabase"],
  serveReads: ["serveAll", "standBy", "replaceDatabase"],
  standBy: ["serveAll", "serveReads", "replaceDatabase"],
  replaceDatabase: ["serveAll", "serveIntact", "serveReads", "standBy"],
  refillLog: ["serveAll"],
  restartWithoutDatabase: [],
  restartWithoutLog: [],
  stop: [],
};

export function endsRun(reaction: Reaction): boolean {
  return SUCCESSORS[reaction].length === 0;
}

export function assertTransition(from: Reaction, to: Reaction): void {
  const isAllowed = endsRun(to) ? !endsRun(from) : SUCCESSORS[from].includes(to);
  assert(isAllowed, "the storage can't go from {} to {}", from, to);
}
