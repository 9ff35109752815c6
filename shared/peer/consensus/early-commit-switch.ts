/**
 * Decides whether this member takes part in early commits (`shared/raft/early-commits.ts`). They cost messages,
 * and save nothing if a follower near the leader completes the quorum, so both followers must be distant.
 *
 * Durable Objects never take part, because their transports measure no round trips.
 */
import type { NodeId } from "../../raft/types.ts";
import type { Duty } from "../duty.ts";
import type { ServiceContext } from "../service/context.ts";
import { sleepTraits } from "../sleep-traits.ts";

/** The zones of one region are a few milliseconds apart at most. */
const DISTANT_MILLISECONDS_MIN = 10;

export class EarlyCommitSwitch implements Duty {
  readonly #context: ServiceContext;

  constructor(context: ServiceContext) {
    this.#context = context;
  }

  leadershipChanged(): void {
    this.ticked();
  }

  ticked(): void {
    this.#context.consensus.raft.allowEarlyCommits(this.#isWanted());
  }

  #isWanted(): boolean {
    const { config, consensus, host, state, storage } = this.#context;
    const { leads, leader } = consensus.leadership;
    if (config.earlyCommits !== true || sleepTraits(host).electsOnDemand) return false;
    if (leader === undefined || storage.state.kind !== "healthy") return false;
    if (!leads) return this.#isDistant(leader);
    for (const { id, isLearner } of state.members.members) {
      if (id !== config.memberId && !isLearner && !this.#isDistant(String(id))) return false;
    }
    return true;
  }

  #isDistant(id: NodeId): boolean {
    const milliseconds = this.#context.host.transport.roundTripMilliseconds?.(id) ?? 0;
    return milliseconds >= DISTANT_MILLISECONDS_MIN;
  }
}
