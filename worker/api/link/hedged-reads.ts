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
const READS_MAX = 64;

interface HedgedRead {
  readonly replied: (outcome: Forwarded) => void;
  isSuperseded: boolean;
}

export class HedgedReads {
  /** By the calls' ids. A read stays here until the member's reply arrives. */
  readonly #reads = new Map<number, HedgedRead>();

  get hasRoom(): boolean {
    return this.#reads.size < READS_MAX;
  }

  /** Whether this call is a hedged read to which the member has not replied. */
  has(id: number): boolean {
    return this.#reads.has(id);
  }

  /** Resolves when the member replies to this call, or when the link ends. */
  whenReplied(id: number): Promise<Forwarded> {
    return new Promise((replied) => {
      this.#reads.set(id, { replied, isSuperseded: false });
    });
  }

  /** Records that the client has got another reply to this call. Any other call is ignored. */
  supersede(id: number): void {
    const read = this.#reads.get(id);
    if (read !== undefined) read.isSuperseded = true;
  }

  /** Takes a member's batch, and returns what is left of it for the client. Throws `WireError`. */
  withoutSuperseded(batch: Bytes): Bytes | undefined {
    if (this.#reads.size === 0) return batch;
    const superseded = new Set<number>();
    for (const id of repliedCalls(batch)) {
      const read = this.#reads.get(id);
      this.#reads.delete(id);
      read?.replied(FORWARDED);
      if (read?.isSuperseded === true) superseded.add(id);
    }
    if (superseded.size === 0) return batch;
    const frames = decodeReplyBatch(batch).filter(
      (frame) => !("id" in frame) || !superseded.has(frame.id),
    );
    return frames.length === 0 ? undefined : joinFrames(frames.map(encodeReplyFrame));
  }

  close(): void {
    for (const read of this.#reads.values()) read.replied(FORWARDED);
    this.#reads.clear();
  }
}
