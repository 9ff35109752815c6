/**
 * A member's dealings with the others while its database is damaged: it learns who is healthier, hands the
 * leadership to one of those, and gets a copy. `storage-guard.ts` says which of that is due.
 */
import { doubledDelay } from "../../base/time/backoff.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import { electionMillisecondsOf } from "../peer.ts";
import { type DatabaseCopy, ProvokedCopy, RequestedCopy } from "./database-copy.ts";
import { HealthSurvey } from "./health-survey.ts";
import type { MemberParts } from "./refill.ts";

/** The backoff after a failed copy, in election timeouts. The member serves its intact rows meanwhile. */
const COPY_RETRY_ELECTIONS = { first: 1, max: 64 } as const;
/** An older leader hashes its database before the first chunk, and doesn't say so. Each attempt waits longer. */
const OLDER_LEADER_ELECTIONS = { first: 12, max: 768 } as const;
/** A transfer that fails holds writes back for an election timeout, so the pause after each doubles. */
const TRANSFER_RETRY_ELECTIONS = { first: 2, max: 32 } as const;

export class DatabaseRepair {
  readonly survey: HealthSurvey;
  readonly #parts: MemberParts;
  readonly #electionMilliseconds: number;
  #copy: DatabaseCopy | undefined;
  #failures = { count: 0, nextAt: -Infinity };
  /** The transfers that this member has tried as the leader of `term`. */
  #transfers = { term: 0, count: 0, nextAt: -Infinity };

  constructor(parts: MemberParts, others: () => readonly NodeId[]) {
    this.survey = new HealthSurvey(parts, others);
    this.#parts = parts;
    this.#electionMilliseconds = electionMillisecondsOf(parts.config);
  }

  get isCopying(): boolean {
    return this.#copy !== undefined;
  }

  get isBackingOff(): boolean {
    return this.#parts.host.now() < this.#failures.nextAt;
  }

  /** Returns whether Raft may see this message. */
  admits(message: Message): boolean {
    return this.#copy?.admits?.(message) ?? true;
  }

  /** Begins or continues an attempt to get a snapshot at `index` or later. */
  copy(index: number, now: number): void {
    this.#copy ??= this.#beginCopy(index);
    if (this.#copy.advance(now)) return;
    const { count } = this.#failures;
    const milliseconds = doubledDelay(count, COPY_RETRY_ELECTIONS) * this.#electionMilliseconds;
    this.#copy = undefined;
    this.#failures = { count: count + 1, nextAt: now + milliseconds };
    this.#parts.host.report("warn", "got no copy of another member's database", {
      retryMilliseconds: milliseconds,
    });
  }

  #beginCopy(index: number): DatabaseCopy {
    const { count } = this.#failures;
    const donors = this.survey.those("whole");
    const donor = donors[count % Math.max(donors.length, 1)];
    if (donor !== undefined) return new RequestedCopy(this.#parts, donor, index);
    const timeout = doubledDelay(count, OLDER_LEADER_ELECTIONS) * this.#electionMilliseconds;
    return new ProvokedCopy(this.#parts, this.survey.those("older"), timeout);
  }

  /** A leader that applies nothing can't run the leases' clock, so it hands over to a voter that does apply. */
  handOver(now: number): void {
    const { host, consensus } = this.#parts;
    const { leads, term } = consensus.leadership;
    if (!leads) return;
    if (this.#transfers.term !== term) this.#transfers = { term, count: 0, nextAt: now };
    const { count, nextAt } = this.#transfers;
    const { voters } = consensus.raft.status().membership;
    const healthier = this.survey.those("whole", "older", "applying");
    const successors = healthier.filter((id) => voters.includes(id));
    if (now < nextAt || successors.length === 0) return;
    const successor = successors[count % successors.length] as NodeId;
    const pause = doubledDelay(count, TRANSFER_RETRY_ELECTIONS) * this.#electionMilliseconds;
    this.#transfers = { term, count: count + 1, nextAt: now + pause };
    host.report("warn", "hands the leadership over, because its database is damaged", {
      to: BigInt(successor).toString(16),
    });
    consensus.with((raft) => raft.transferLeader(successor));
  }
}
