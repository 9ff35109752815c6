/**
 * A member's dealings with the others while its database is damaged: it learns who is healthier, and gets
 * a copy. `storage-guard.ts` says which of that is due.
 */
import { doubledDelay } from "../../base/time/backoff.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import { electionMillisecondsOf } from "../peer.ts";
import { type DatabaseCopy, ProvokedCopy, RequestedCopy } from "./database-copy.ts";
import { HealthSurvey } from "./health-survey.ts";
import type { MemberParts } from "./refill.ts";

/** The backoff after a failed copy, in election timeouts. */
const COPY_RETRY_ELECTIONS = { first: 1, max: 64 } as const;
/** A member serves nothing during an attempt. If it has intact rows, it then serves them this many times as long. */
const SERVICE_PER_ATTEMPT = 20;
/** An older leader hashes its database before the first chunk, and doesn't say so. Each attempt waits longer. */
const OLDER_LEADER_ELECTIONS = { first: 12, max: 192 } as const;
/** Each attempt with an older leader costs the cluster an election. */
const PROVOKED_COPIES_MAX = 5;

export class DatabaseRepair {
  readonly survey: HealthSurvey;
  readonly #parts: MemberParts;
  readonly #electionMilliseconds: number;
  #copy: DatabaseCopy | undefined;
  #begunAt = 0;
  #failures = { count: 0, nextAt: -Infinity, servesUntil: -Infinity };
  #provokedCount = 0;

  constructor(parts: MemberParts, others: () => readonly NodeId[]) {
    this.survey = new HealthSurvey(parts, others);
    this.#parts = parts;
    this.#electionMilliseconds = electionMillisecondsOf(parts.config);
  }

  get isCopying(): boolean {
    return this.#copy !== undefined;
  }

  /** `canServe`: the member has something to lose by another attempt. A new donor is still worth one. */
  isBackingOff(canServe: boolean): boolean {
    if (this.isCopying) return false;
    const now = this.#parts.host.now();
    const { nextAt, servesUntil } = this.#failures;
    return now < nextAt || (canServe && now < servesUntil && this.#untriedDonor === undefined);
  }

  get #untriedDonor(): NodeId | undefined {
    return this.survey.those("whole").find((id) => !this.survey.triedDonors.has(id));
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
    const attemptMilliseconds = now - this.#begunAt;
    const servesUntil = now + SERVICE_PER_ATTEMPT * attemptMilliseconds;
    this.#failures = { count: count + 1, nextAt: now + milliseconds, servesUntil };
    this.survey.hasOlderDonors = this.#provokedCount < PROVOKED_COPIES_MAX;
    this.#parts.host.report("warn", "got no copy of another member's database", {
      attemptMilliseconds,
    });
  }

  #beginCopy(index: number): DatabaseCopy {
    const { count } = this.#failures;
    const donors = this.survey.those("whole");
    const donor = this.#untriedDonor ?? donors[count % Math.max(donors.length, 1)];
    this.#begunAt = this.#parts.host.now();
    if (donor !== undefined) {
      this.survey.triedDonors.add(donor);
      return new RequestedCopy(this.#parts, this.survey, donor, index);
    }
    const timeout =
      doubledDelay(this.#provokedCount, OLDER_LEADER_ELECTIONS) * this.#electionMilliseconds;
    this.#provokedCount += 1;
    return new ProvokedCopy(this.#parts, this.survey.those("older"), timeout);
  }
}
