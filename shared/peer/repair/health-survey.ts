/** Asks the other members again and again how their databases are, for as long as this member's is damaged. */
import type { NodeId } from "../../raft/types.ts";
import { DATABASE_HEALTHS, type DatabaseHealth } from "../../wire/peer-call.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { MemberParts } from "./refill.ts";

/** `older`: a member up to 0.5.0. It gives up a damaged database at once, and sends snapshots only as the leader. */
export type Standing = DatabaseHealth | "older";

/** The timeout of a call. A member that sleeps may have to start first. */
export const CALL_MILLISECONDS = 2000;

export class HealthSurvey {
  readonly #parts: MemberParts;
  readonly #others: () => readonly NodeId[];
  /** The latest result for each member. One that doesn't respond is "unable". */
  readonly #standings = new Map<NodeId, Standing>();
  readonly #inFlight = new Set<NodeId>();
  #askedAt = -Infinity;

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

  ticked(now: number): void {
    if (now - this.#askedAt < electionMillisecondsOf(this.#parts.config) / 2) return;
    this.#askedAt = now;
    for (const id of this.#others()) if (!this.#inFlight.has(id)) void this.#ask(id);
  }

  async #ask(id: NodeId): Promise<void> {
    const { transport } = this.#parts.host;
    this.#inFlight.add(id);
    const call = { kind: "database", copyFrom: undefined } as const;
    const reply = await transport.call(id, call, CALL_MILLISECONDS).catch(() => undefined);
    this.#inFlight.delete(id);
    if (reply?.kind === "database") this.#standings.set(id, reply.health);
    else this.#standings.set(id, reply?.kind === "snapshotStaged" ? "older" : "unable");
  }
}
