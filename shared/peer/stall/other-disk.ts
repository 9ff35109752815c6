/**
 * What a member has learned about another voter's disk while its own disk is busy. A leader times the
 * voter's acknowledgements. Any member asks for reports, which cover the database too.
 */
import type { NodeId } from "../../raft/types.ts";
import type { PeerReply } from "../../wire/peer-call.ts";
import type { Host } from "../host.ts";
import type { OtherVoter } from "./stall-rules.ts";

/** The pause between a report and the request for the next. */
const PAUSE_MILLISECONDS = 500;
/** A member of 0.5.0 responds after a second. */
const REPORT_MILLISECONDS = 3000;

export class OtherDisk implements OtherVoter {
  readonly id: NodeId;
  acknowledgeMilliseconds = Infinity;
  declines = false;
  goodReports = 0;
  readonly #host: Host;
  /** The entry whose acknowledgement is being timed. */
  #awaited: { readonly index: number; milliseconds: number } | undefined;
  /** Infinite while a request is in flight. */
  #askAt = -Infinity;

  constructor(host: Host, id: NodeId) {
    this.#host = host;
    this.id = id;
  }

  /** Takes the voter's match index at a tick. It is undefined unless this member leads and reaches the voter. */
  ticked(match: number | undefined, tickMilliseconds: number): void {
    if (match === undefined) {
      this.#awaited = undefined;
      this.acknowledgeMilliseconds = Infinity;
      return;
    }
    const awaited = this.#awaited;
    if (awaited !== undefined && match < awaited.index) {
      awaited.milliseconds += tickMilliseconds;
      this.acknowledgeMilliseconds = Math.max(this.acknowledgeMilliseconds, awaited.milliseconds);
      return;
    }
    if (awaited !== undefined) this.acknowledgeMilliseconds = awaited.milliseconds;
    const index = this.#host.log.lastIndex;
    // On average, the entry was appended half a tick ago, and is acknowledged half a tick before that is seen.
    if (index !== awaited?.index) this.#awaited = { index, milliseconds: tickMilliseconds };
  }

  /** Requests a report if one is due. `isBlocked` says whether the own disk blocks requests by now. */
  ask(isBlocked: boolean): void {
    const host = this.#host;
    if (host.now() < this.#askAt) return;
    this.#askAt = Infinity;
    host.transport.call(this.id, { kind: "diskReport" }, REPORT_MILLISECONDS).then(
      (reply) => this.#take(reply, isBlocked),
      () => this.#take(undefined, isBlocked),
    );
  }

  #take(reply: PeerReply | undefined, wasBlocked: boolean): void {
    this.#askAt = this.#host.now() + PAUSE_MILLISECONDS;
    // A member of 0.5.0 refuses only once its own disk blocks requests, so an earlier response says nothing.
    const isGood =
      reply?.kind === "diskReport" ? reply.keepsUp : reply?.kind === "hashKv" && wasBlocked;
    this.goodReports = isGood ? this.goodReports + 1 : 0;
    this.declines = reply?.kind === "diskReport" ? !reply.volunteers : reply?.kind === "refused";
  }
}
