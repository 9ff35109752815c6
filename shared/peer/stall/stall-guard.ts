/** The owner of a member's reaction to a slow or hung disk. Damage is the subject of `../repair`. */
import { AdvisedError } from "../../api/advised-error.ts";
import type { RpcError } from "../../api/errors.ts";
import type { Message } from "../../raft/types.ts";
import type { Duty } from "../duty.ts";
import { STORAGE_PROBLEM } from "../repair/storage-state.ts";
import { type StallParts, WriteDeadlines } from "./write-deadlines.ts";

export class StallGuard implements Duty {
  /** The age of a write that has missed its deadline, and otherwise 0. */
  milliseconds = 0;
  /** The error for a client's request while the member sends its clients to the others. */
  refusal: RpcError | undefined;
  readonly #parts: StallParts;
  readonly #deadlines: WriteDeadlines;

  constructor(parts: StallParts) {
    this.#parts = parts;
    this.#deadlines = new WriteDeadlines(parts);
  }

  /** Describes the stall for an operator. Undefined without one. */
  get problem(): string | undefined {
    if (this.milliseconds === 0) return undefined;
    const seconds = (this.milliseconds / 1000).toFixed(1);
    return `${STORAGE_PROBLEM}stalled: a disk write has been pending for ${seconds} s`;
  }

  /** Returns whether Raft may see this message. */
  admits(message: Message): boolean {
    return message.type !== "timeoutNow" || !this.#deadlines.declinesLeadership;
  }

  ticked(now: number): void {
    const { host, config, state } = this.#parts;
    this.#deadlines.ticked(now);
    const before = this.milliseconds;
    const milliseconds = this.#deadlines.stalledMilliseconds;
    this.milliseconds = milliseconds;
    this.refusal = undefined;
    if (milliseconds === 0) {
      if (before > 0) host.report("info", "the disk works again", { milliseconds: before });
      return;
    }
    if (before === 0) {
      const fields = { member: config.memberId.toString(16), milliseconds };
      host.report("warn", "the disk is stalled: a write has missed its deadline", fields);
    }
    if (!this.#deadlines.blocksRequests || state.members.members.length === 1) return;
    this.refusal = new AdvisedError("stopped", `${this.problem}: use another member`);
    this.#parts.endStreams(this.refusal);
  }
}
