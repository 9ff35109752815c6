/**
 * A ring that keeps to its nearest working member, for Node members (`listed-ring.ts`) and for voters
 * (`voter-ring.ts`). The nearest member serves a linearizable read in one wide-area round trip, a write
 * in two, and a serializable read in none. Any other member adds a trip to each.
 *
 * Races of probes find that member (`endpoint-race.ts`), less and less often. When it fails, the ring
 * makes a detour, and returns once a probe finds the member working again.
 *
 * All requests of an isolate share the ring. A probe may end with the request that started it, so no
 * state here waits for one to finish. A wrong choice costs latency, and never correctness.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import type { Aborter } from "../../../shared/transport/aborter.ts";
import { raceEndpoints } from "../../../shared/transport/endpoint-race.ts";
import type { Endpoint } from "../../../shared/transport/platform.ts";
import type { Member, Members } from "./members.ts";

/** How long after a failure the ring stays where it is, and the time between its attempts to return. */
const RETURN_MILLISECONDS = 60_000;
/** The same after a member had no leader. That is usually an election, and soon over. */
const ELECTION_RETURN_MILLISECONDS = 5000;
/** The calls before a race. Races start early, because many isolates are short-lived. */
const RACE_CALLS = { first: 2, growth: 4, max: 1024 };
/** How much sooner than the current member another one must respond. Less than this may be jitter. */
const HEAD_START_MILLISECONDS = 20;
export const PROBE_MILLISECONDS = 10_000;

/** What a probe asks: only that the member responds, or also that it can serve calls. */
export type ProbeKind = "responds" | "serves";

export abstract class NearestRing implements Members {
  readonly probeDelay = { milliseconds: 0 };
  readonly #schedule: Schedule;
  #members: readonly Member[] = [];
  /** `0 <= #position < #members.length`, once there are members. */
  #position = 0;
  /** The member whose failure began the detour. It is never the current one. */
  #detourFrom: Member | undefined;
  /** Before this time, only a failure moves the ring. */
  #stayUntil = Number.NEGATIVE_INFINITY;
  /** The calls so far, and their number at the next race. */
  #calls = 0;
  #raceAtCall = RACE_CALLS.first;
  /** Undefined before the first race, and after a failure. */
  #lastWinner: Member | undefined;

  constructor(schedule: Schedule) {
    this.#schedule = schedule;
  }

  get count(): number {
    return this.#members.length;
  }

  get current(): Member {
    return this.at(0);
  }

  get isOnDetour(): boolean {
    return this.#detourFrom !== undefined;
  }

  at(offset: number): Member {
    return this.#members[this.positionAt(offset)] as Member;
  }

  leave(failed: Endpoint, error?: unknown): void {
    if (failed.name !== this.current.name) return;
    const isElection = error instanceof RpcError && error.code === "noLeader";
    this.#stayUntil =
      Date.now() + (isElection ? ELECTION_RETURN_MILLISECONDS : RETURN_MILLISECONDS);
    this.#lastWinner = undefined;
    this.#detourFrom ??= this.current;
    this.#moveTo(this.at(1));
  }

  /** Counts a call, and starts the probes that are due. The call doesn't wait for them. */
  seekNearest(): void {
    if (this.count < 2 || Date.now() < this.#stayUntil) return;
    this.#calls += 1;
    if (this.#detourFrom !== undefined) {
      this.#stayUntil = Date.now() + RETURN_MILLISECONDS;
      void this.#tryReturn(this.#detourFrom);
      // The member may be gone for good, and the next in the list need not be the next nearest.
      void this.race();
    } else if (this.#calls >= this.#raceAtCall) {
      this.#raceAtCall = Math.min(this.#calls * RACE_CALLS.growth, this.#calls + RACE_CALLS.max);
      void this.race();
    }
  }

  /** Resolves if the member passes. Rejects if it doesn't, or when the aborter fires. */
  protected abstract probe(member: Member, aborter: Aborter, kind: ProbeKind): Promise<unknown>;

  /** Returns the position in the list of the member that `at` returns. */
  protected positionAt(offset: number): number {
    return (this.#position + offset) % this.count;
  }

  /** Sets the list of members. The current one stays current if it is still listed. */
  protected setMembers(members: readonly Member[]): void {
    assert(members.length > 0, "a ring has a member");
    const names = members.map(({ name }) => name);
    const former = this.#members.map(({ name }) => name);
    if (names.join() === former.join()) return;
    this.#members = members;
    this.#position = Math.max(0, names.indexOf(former[this.#position] ?? ""));
    this.#detourFrom = undefined;
    this.#lastWinner = undefined;
    this.#raceSoon();
  }

  /** Moves to a member that is known to be the nearest, unless a member has failed lately. */
  protected prefer(position: number): void {
    if (Date.now() >= this.#stayUntil) this.#moveTo(this.#members[position] as Member);
  }

  /** Moves to the member that responds first. It never rejects. */
  protected async race(): Promise<void> {
    const incumbent = this.current;
    const others = this.#members.filter((each) => each !== incumbent && each !== this.#detourFrom);
    const winner = await this.#firstToPass("responds", incumbent, others);
    if (winner === undefined || this.current !== incumbent) return;
    // One pause of a member must not drive its callers away, so a challenger has to win twice in a row.
    const isConfirmed = this.#lastWinner === undefined || this.#lastWinner === winner;
    this.#lastWinner = winner;
    if (isConfirmed) this.#moveTo(winner);
    else if (winner !== incumbent) this.#raceSoon();
  }

  async #tryReturn(member: Member): Promise<void> {
    const passed = await this.#firstToPass("serves", member, []);
    if (passed !== undefined && this.#detourFrom === member) this.#moveTo(member);
  }

  #firstToPass(
    kind: ProbeKind,
    incumbent: Member,
    others: readonly Member[],
  ): Promise<Member | undefined> {
    const race = raceEndpoints({
      incumbent,
      others,
      headStartMilliseconds: HEAD_START_MILLISECONDS,
      timeoutMilliseconds: PROBE_MILLISECONDS,
      schedule: this.#schedule,
      probe: (member, aborter) => this.probe(member, aborter, kind),
    });
    return race.winner;
  }

  #raceSoon(): void {
    this.#calls = 0;
    this.#raceAtCall = RACE_CALLS.first;
  }

  #moveTo(member: Member): void {
    this.#position = this.#members.indexOf(member);
    assert(this.#position >= 0, "the ring moves to one of its members");
    if (member === this.#detourFrom) this.#detourFrom = undefined;
  }
}
