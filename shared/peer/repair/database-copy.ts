/**
 * One attempt to have another member send a snapshot in the place of a damaged database. The snapshot is
 * installed like any other (`consensus/incoming-snapshots.ts`), so the old database stays until the new one is
 * whole. This member applies nothing meanwhile, because its state must not go back in time.
 */
import type { Message, NodeId } from "../../raft/types.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { HealthSurvey } from "./health-survey.ts";
import type { MemberParts } from "./refill.ts";
import { TermChange } from "./term-change.ts";

/** Election timeouts in which a donor must begin. It may have to catch up with this member first. */
const DONOR_ELECTIONS = 3;
/** Ticks that a leader gets to begin a snapshot, which an acknowledgement would cancel until then. */
const REJECTION_TICKS = 3;

export interface DatabaseCopy {
  /** Does the work of one tick in which no snapshot is arriving. Returns false once the attempt has failed. */
  advance(now: number): boolean;
  /** Returns whether Raft may see this message. */
  admits?(message: Message): boolean;
}

/** Any member with a whole database can be the donor, so this needs neither a leader nor a quorum. */
export class RequestedCopy implements DatabaseCopy {
  readonly #survey: HealthSurvey;
  readonly #donor: NodeId;
  readonly #index: number;
  readonly #deadline: number;
  #stage: "requesting" | "accepted" | "failed" = "requesting";
  #isCalling = false;

  /** The snapshot must be at `index` or later. */
  constructor(parts: MemberParts, survey: HealthSurvey, donor: NodeId, index: number) {
    this.#survey = survey;
    this.#donor = donor;
    this.#index = index;
    this.#deadline = parts.host.now() + DONOR_ELECTIONS * electionMillisecondsOf(parts.config);
  }

  advance(now: number): boolean {
    if (this.#isCalling) return true;
    if (this.#stage === "requesting" && now >= this.#deadline) this.#stage = "failed";
    if (this.#stage === "failed") return false;
    void this.#call();
    return true;
  }

  async #call(): Promise<void> {
    const copyFrom = this.#stage === "requesting" ? this.#index : undefined;
    this.#isCalling = true;
    const reply = await this.#survey.call(this.#donor, copyFrom);
    this.#isCalling = false;
    if (reply?.kind !== "database" || reply.health !== "whole") this.#stage = "failed";
    else if (reply.isSending) this.#stage = "accepted";
    else if (this.#stage === "accepted") this.#stage = "failed";
  }
}

/**
 * Members up to 0.5.0 know no request for a copy. But their leader sends a snapshot to a member that has
 * acknowledged nothing in its term, and rejects an append at index 0, as a joining member does. So this member
 * asks for a new term, and rejects its first appends. Raft gets the first of them a moment later, and
 * acknowledges as usual from then on.
 */
export class ProvokedCopy implements DatabaseCopy {
  readonly #parts: MemberParts;
  readonly #termChange: TermChange;
  readonly #oldTerm: number;
  readonly #deadline: number;
  /** The latest term in which appends were rejected, and until when they are. */
  #rejection: { readonly term: number; readonly until: number } | undefined;

  constructor(parts: MemberParts, leaders: readonly NodeId[], timeoutMilliseconds: number) {
    this.#parts = parts;
    this.#termChange = new TermChange(parts.host, parts.config, () => leaders);
    this.#oldTerm = parts.consensus.raft.term;
    this.#deadline = parts.host.now() + timeoutMilliseconds;
  }

  advance(now: number): boolean {
    const { leader, leads, term } = this.#parts.consensus.leadership;
    const followsOldLeader = term === this.#oldTerm && leader !== undefined && !leads;
    if (followsOldLeader) this.#termChange.ask(leader, term);
    return now < this.#deadline;
  }

  admits(message: Message): boolean {
    const { host, config, consensus } = this.#parts;
    const { type, term, from, to } = message;
    if (type !== "append" || term <= this.#oldTerm) return true;
    const milliseconds = REJECTION_TICKS * config.tickMilliseconds;
    if (this.#rejection === undefined || term > this.#rejection.term) {
      this.#rejection = { term, until: host.now() + milliseconds };
      host.schedule(milliseconds, () => consensus.receive([message]));
    }
    if (host.now() >= this.#rejection.until) return true;
    const rejection = { index: 0, reject: true, hintIndex: 0, hintTerm: 0 } as const;
    host.transport.send(from, [{ type: "appendReply", from: to, to: from, term, ...rejection }]);
    return false;
  }
}
