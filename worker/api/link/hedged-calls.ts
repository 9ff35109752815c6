/**
 * The hedged reads and renewals that are in flight on a member's socket. The hedge must learn when the member has
 * replied, although the reply passes undecoded. And if a second member or a lease hub was faster, the client already
 * has its reply, so the first member's must be dropped.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { repliedCalls } from "../../../shared/peer/link/batch-parts.ts";
import { decodeReplyBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { FORWARDED, type Forwarded } from "../../upstream/path/call.ts";

/** The isolate's budget would allow no hedge for more than these. */
const CALLS_MAX = 64;

interface HedgedCall {
  readonly replied: (outcome: Forwarded) => void;
  /** Whether another reply may replace the member's. */
  readonly isReplaceable: () => boolean;
  isSuperseded: boolean;
}

export class HedgedCalls {
  /** By the calls' ids. A call stays here until the member's reply arrives. */
  readonly #calls = new Map<number, HedgedCall>();

  get hasRoom(): boolean {
    return this.#calls.size < CALLS_MAX;
  }

  /** Resolves when the member replies to this call, or when the link ends. */
  whenReplied(id: number, isReplaceable = (): boolean => true): Promise<Forwarded> {
    return new Promise((replied) => {
      this.#calls.set(id, { replied, isReplaceable, isSuperseded: false });
    });
  }

  /** Returns whether the client may get another reply than the member's to this call. The member's is then dropped. */
  supersede(id: number): boolean {
    const call = this.#calls.get(id);
    if (call === undefined) return true;
    call.isSuperseded = call.isReplaceable();
    return call.isSuperseded;
  }

  /** Takes a member's batch, and returns what is left of it for the client. Throws `WireError`. */
  withoutSuperseded(batch: Bytes): Bytes | undefined {
    if (this.#calls.size === 0) return batch;
    const superseded = new Set<number>();
    for (const id of repliedCalls(batch)) {
      const call = this.#calls.get(id);
      this.#calls.delete(id);
      call?.replied(FORWARDED);
      if (call?.isSuperseded === true) superseded.add(id);
    }
    if (superseded.size === 0) return batch;
    const frames = decodeReplyBatch(batch).filter(
      (frame) => !("id" in frame) || !superseded.has(frame.id),
    );
    return frames.length === 0 ? undefined : joinFrames(frames.map(encodeReplyFrame));
  }

  close(): void {
    for (const call of this.#calls.values()) call.replied(FORWARDED);
    this.#calls.clear();
  }
}
