/**
 * The rule that keeps a client's writes in order (ARCHITECTURE.md, "The order of writes"). A write names
 * its predecessor, and enters the log only behind it. Every write passes here, on the member that
 * proposes it, so a hop that delays, repeats or reorders writes can only cause a refusal.
 *
 * A write is behind its predecessor if one of these holds:
 *
 * 1. The deduplication table has recorded the predecessor, and not as refused for a change of roles.
 * 2. The leader of the current term has appended the predecessor: this member leads, or has got the entry.
 * 3. The predecessor comes first in the same message. A leader takes a message whole or not at all, and
 *    drops what it has taken before. So a follower repeats the predecessors that may have been lost.
 *
 * Otherwise the write waits if its predecessor is pending here, and is refused if it isn't. Neither the log
 * nor the messages between members hold the predecessor's name, so members of 0.3.0 apply the same entries.
 *
 * Cases 2 and 3 assume that the predecessor takes effect at its place in the log, which is checked in
 * advance. If the state changes in between, the predecessor is not tried again behind its successor, neither here
 * nor by its client (`send-order.ts`).
 */
import { toBinaryString, type Bytes } from "../../base/bytes.ts";
import type { Role } from "../../raft/types.ts";
import type { Command, WriteIdentity, WriteName } from "../../wire/command.ts";

/**
 * The bytes of predecessors that a follower repeats in one message. That spares a client with a few writes
 * in flight any wait. With more, its writes leave in batches, each when the one before is in its log.
 */
const REPEATED_BYTES_MAX = 4096;

/** What the rule needs to know of the state machine. */
export interface OrderState {
  isRecorded(write: WriteName): boolean;
  /** Whether the entry would now be neither held back by a read lease, nor refused and sent again. */
  wouldRecord(data: Bytes): boolean;
}

/** A write's relation to the other writes of its client. */
export interface Succession {
  readonly key: string;
  /** Undefined if there is no predecessor, or if that was recorded while this write was in flight. */
  after: (WriteName & { readonly key: string }) | undefined;
  /** A function's commit isn't recorded if it conflicts, so its successor must wait for the outcome. */
  readonly mayConflict: boolean;
  /** The successor that Raft has got while this write was pending. */
  pipelined: Succession | undefined;
  /** Raft has got this write while its predecessor was pending. */
  isPipelined: boolean;
  /**
   * Set if a read lease has held the write back although a successor was in the log: the newest proposal
   * of that moment. The write waits until the pipelined proposals up to that one have ended.
   */
  heldAt: number | undefined;
}

/** The part of a proposal that the rule reads. */
export interface OrderedProposal {
  readonly sequence: number;
  readonly data: Bytes;
  /** Undefined without an idempotency key. */
  readonly succession: Succession | undefined;
  readonly takenIn: number | undefined;
  /** The term of its entry in a follower's log. */
  readonly appendedIn: number | undefined;
  copied: boolean;
}

/** The proposals of one call of Raft, in their order. */
export interface ProposalMessage<Proposal> {
  readonly raft: { readonly term: number; readonly role: Role };
  readonly proposals: Set<Proposal>;
  repeatedBytes: number;
}

export function successionOf(identity: WriteIdentity, command: Command): Succession {
  const { after } = identity;
  return {
    key: keyOf(identity),
    // The client id is copied, because it is a view of the batch in which it arrived.
    after: after && { client: after.client.slice(), sequence: after.sequence, key: keyOf(after) },
    mayConflict: command.kind === "txn" && command.receipt !== undefined,
    pipelined: undefined,
    isPipelined: false,
    heldAt: undefined,
  };
}

function keyOf({ client, sequence }: WriteName): string {
  return `${sequence} ${toBinaryString(client)}`;
}

export class WriteOrder<Proposal extends OrderedProposal> {
  readonly #state: OrderState;
  /** The newest pending copy of each write with an idempotency key. */
  readonly #pending = new Map<string, Proposal>();

  constructor(state: OrderState) {
    this.#state = state;
  }

  added(proposal: Proposal): void {
    if (proposal.succession !== undefined) this.#pending.set(proposal.succession.key, proposal);
  }

  removed(proposal: Proposal): void {
    const key = proposal.succession?.key;
    if (key !== undefined && this.#pending.get(key) === proposal) this.#pending.delete(key);
  }

  /** The write's lane may be reused from now on, so its successor can't rely on the table any more. */
  recorded({ succession }: Proposal): void {
    if (succession?.pipelined !== undefined) succession.pipelined.after = undefined;
  }

  /** Adds the proposal to the message if that puts it behind its predecessor. */
  place(proposal: Proposal, message: ProposalMessage<Proposal>): "placed" | "waits" | "refused" {
    const { succession } = proposal;
    if (succession?.heldAt !== undefined && this.#hasPipelined(succession.heldAt)) return "waits";
    if (succession?.after !== undefined) {
      const ahead = this.#pending.get(succession.after.key);
      if (ahead?.succession === undefined) {
        if (!this.#state.isRecorded(succession.after)) return "refused";
      } else {
        if (ahead.succession.mayConflict || !this.#putAhead(ahead, message)) return "waits";
        ahead.succession.pipelined = succession;
        succession.isPipelined = true;
      }
    }
    message.proposals.add(proposal);
    return "placed";
  }

  /** Returns the held-back predecessors of a write that was applied. They must not be proposed again. */
  overtakenBy(applied: Proposal): Proposal[] {
    const overtaken = new Set<Proposal>();
    let ahead = this.#aheadOf(applied);
    while (ahead?.succession?.heldAt !== undefined && !overtaken.has(ahead)) {
      overtaken.add(ahead);
      ahead = this.#aheadOf(ahead);
    }
    return [...overtaken];
  }

  /** Returns whether what is added to the message next will follow `ahead` in the log. */
  #putAhead(ahead: Proposal, message: ProposalMessage<Proposal>): boolean {
    const { raft, proposals } = message;
    const isSent = proposals.has(ahead) || ahead.takenIn === raft.term;
    if (!isSent || !this.#state.wouldRecord(ahead.data)) return false;
    if (raft.role === "leader") return true;
    const repeated: Proposal[] = [];
    let bytes = message.repeatedBytes;
    let each: Proposal | undefined = ahead;
    while (each !== undefined && each.appendedIn !== raft.term && !proposals.has(each)) {
      bytes += each.data.length;
      if (each.takenIn !== raft.term || bytes > REPEATED_BYTES_MAX) return false;
      repeated.push(each);
      const after = each.succession?.after;
      each = this.#aheadOf(each);
      // A predecessor that has timed out here can't be repeated, and may never have arrived.
      if (each === undefined && after !== undefined && !this.#state.isRecorded(after)) return false;
    }
    message.repeatedBytes = bytes;
    for (const proposal of repeated.reverse()) {
      proposal.copied = true;
      proposals.add(proposal);
    }
    return true;
  }

  #aheadOf({ succession }: Proposal): Proposal | undefined {
    return succession?.after && this.#pending.get(succession.after.key);
  }

  #hasPipelined(sequenceMax: number): boolean {
    for (const { sequence, succession, takenIn } of this.#pending.values()) {
      if (sequence <= sequenceMax && takenIn !== undefined && succession?.isPipelined) return true;
    }
    return false;
  }
}
