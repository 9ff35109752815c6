/** Asks the other members again and again how their databases are, for as long as this member's is damaged. */
import { messageOf } from "../../base/message-of.ts";
import type { NodeId } from "../../raft/types.ts";
import { DATABASE_HEALTHS, type DatabaseHealth, type PeerReply } from "../../wire/peer-call.ts";
import { electionMillisecondsOf } from "../peer.ts";
import { relayAfter } from "./entry-relay.ts";
import type { MemberParts } from "./refill.ts";

/** `older`: a member up to 0.5.0. It gives up a damaged database at once, and sends snapshots only as the leader. */
export type Standing = DatabaseHealth | "older";

/** No member has reached this index, so a request for such a copy only makes one that sleeps catch up. */
const CATCH_UP = { kind: "database", copyFrom: Number.MAX_SAFE_INTEGER } as const;

/** The timeout of a call. A member that sleeps may have to start first. */
export const CALL_MILLISECONDS = 2000;

export class HealthSurvey {
  /** Once this is false, a member up to 0.5.0 counts as one that only applies. */
  hasOlderDonors = true;
  /** The members that were asked for a copy. A lost call explains a failed copy, so it takes one off this list. */
  readonly triedDonors = new Set<NodeId>();
  readonly #parts: MemberParts;
  readonly #others: () => readonly NodeId[];
  /** The latest result for each member. One that doesn't respond, or is behind, is "unable". */
  readonly #standings = new Map<NodeId, Standing>();
  readonly #inFlight = new Set<NodeId>();
  /** The members whose latest reply showed them behind. */
  readonly #behind = new Set<NodeId>();
  /** The index after which the log couldn't be read for a relay. */
  #unreadableAfter: number | undefined;
  #askedAt = -Infinity;
  /** The index that this member wanted in the latest round. */
  #wantedIndex: number | undefined;

  constructor(parts: MemberParts, others: () => readonly NodeId[]) {
    this.#parts = parts;
    this.#others = others;
  }

  get best(): DatabaseHealth | "unknown" {
    const hasLeader = this.#parts.consensus.leadership.leader !== undefined;
    if (hasLeader && this.those("older").length > 0) return "whole";
    const best = DATABASE_HEALTHS.find((health) => this.those(health).length > 0) ?? "unable";
    const isComplete = this.#others().every((id) => this.#standings.has(id));
    return best === "whole" || isComplete ? best : "unknown";
  }

  /** Returns the members with these standings, in that order. */
  those(...standings: readonly Standing[]): readonly NodeId[] {
    const others = this.#others();
    return standings.flatMap((each) => others.filter((id) => this.#standings.get(id) === each));
  }

  /**
   * Begins a round if one is due. Under load, a healthy member is often a few entries behind. So each gets the
   * time between two rounds to reach the index at which a snapshot is wanted.
   */
  refresh(wantedIndex: number): void {
    const now = this.#parts.host.now();
    if (now - this.#askedAt < electionMillisecondsOf(this.#parts.config) / 2) return;
    const goal = this.#wantedIndex ?? wantedIndex;
    this.#askedAt = now;
    this.#wantedIndex = wantedIndex;
    for (const id of this.#others()) if (!this.#inFlight.has(id)) void this.#ask(id, goal);
  }

  /** Asks a member about its database, and for a copy at `copyFrom` or later. Returns nothing if it doesn't respond. */
  async call(id: NodeId, copyFrom?: number): Promise<PeerReply | undefined> {
    try {
      const call = { kind: "database", copyFrom } as const;
      return await this.#parts.host.transport.call(id, call, CALL_MILLISECONDS);
    } catch {
      this.triedDonors.delete(id);
      return undefined;
    }
  }

  async #ask(id: NodeId, goal: number): Promise<void> {
    const { host, consensus } = this.#parts;
    this.#inFlight.add(id);
    const reply = await this.call(id);
    this.#inFlight.delete(id);
    const before = this.best;
    if (reply?.kind !== "database" || reply.appliedIndex >= goal) {
      this.#behind.delete(id);
      this.#standings.set(id, this.#standingOf(reply));
    } else if (this.#behind.has(id)) {
      this.#standings.set(id, "unable");
      if (reply.health === "whole" && this.best !== "whole") this.#relayTo(id, reply.appliedIndex);
    } else {
      // The next round decides, and also shows whether this call has failed.
      this.#behind.add(id);
      this.#standings.delete(id);
      host.transport.call(id, CATCH_UP, CALL_MILLISECONDS).catch(() => undefined);
    }
    // This member may have fallen asleep, and reacts only at a tick.
    if (before !== "unknown" && this.best !== before) consensus.wake();
  }

  /** One append in each round costs little if the leader catches that member up too. */
  #relayTo(id: NodeId, appliedIndex: number): void {
    if (appliedIndex === this.#unreadableAfter) return;
    const { host } = this.#parts;
    try {
      const call = relayAfter(this.#parts, appliedIndex);
      if (call) host.transport.call(id, call, CALL_MILLISECONDS).catch(() => undefined);
    } catch (error) {
      // This member has applied those entries, and giving its log up for them could cost the quorum.
      this.#unreadableAfter = appliedIndex;
      const fields = { index: appliedIndex + 1, reason: messageOf(error) };
      host.report("warn", "can't read the log entries that another member lacks", fields);
    }
  }

  #standingOf(reply: PeerReply | undefined): Standing {
    if (reply?.kind === "snapshotStaged") return this.hasOlderDonors ? "older" : "applying";
    return reply?.kind === "database" ? reply.health : "unable";
  }
}
