/**
 * Deduplicates forwarded proposals on the leader, so that followers can retransmit: a proposal
 * enters the log once per term, however many copies arrive and in whatever order. This needn't
 * outlast the leadership, because no other leader accepts what was forwarded in this term.
 *
 * Proposals are identified by their request id: proposer (a member's incarnation) and sequence. The
 * newest `FORWARDS_REMEMBERED` sequences of each proposer are remembered, one bit each. Older
 * ones are dropped, since they may be duplicates; their proposer has given up, or will time out.
 */
import { setNewest } from "../../base/bounded-map.ts";
import { assert } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { Forwarded, ProposedEntry, RaftNode } from "../../raft/types.ts";
import { ownSequence, proposerOf } from "../../wire/command-codec.ts";

/**
 * Forwarded proposals that a leader remembers per follower, so that none is appended twice. It is
 * far more than can be in flight, and takes 8 KB.
 */
const FORWARDS_REMEMBERED = 65_536;
/** Followers for which a leader remembers them. Each restart of a follower counts as a new one. */
const FORWARDERS_REMEMBERED = 256;

interface Proposer {
  readonly id: Bytes;
  readonly taken: SequenceWindow;
}

export class ForwardedProposals {
  #term = 0;
  /** The proposers, least recently heard first. */
  readonly #proposers = new Map<string, Proposer>();

  /** Hands a forwarded message's proposals to Raft, except for duplicates. */
  take(raft: Pick<RaftNode, "term" | "takeForwarded">, message: Forwarded): void {
    const { from, term, entries } = message;
    const [first] = entries;
    const id = first === undefined ? undefined : proposerOf(first.data);
    if (id === undefined || term !== raft.term) {
      raft.takeForwarded(message);
      return;
    }
    const { taken, id: own } = this.#proposer(term, id);
    const fresh = entries.filter((entry) => {
      const sequence = sequenceOf(entry, own);
      return sequence === undefined || !taken.has(sequence);
    });
    if (fresh.length === 0) return;
    if (raft.takeForwarded({ from, term, entries: fresh }) !== undefined) return;
    for (const entry of fresh) {
      const sequence = sequenceOf(entry, own);
      if (sequence !== undefined) taken.add(sequence);
    }
  }

  #proposer(term: number, id: Bytes): Proposer {
    if (term !== this.#term) this.#proposers.clear();
    this.#term = term;
    const key = String.fromCharCode(...id);
    const proposer = this.#proposers.get(key) ?? { id: id.slice(), taken: new SequenceWindow() };
    // Each restart creates a proposer. The oldest ones have no messages in flight any more.
    setNewest(this.#proposers, key, proposer, FORWARDERS_REMEMBERED);
    return proposer;
  }
}

/** Membership changes are deduplicated at apply, and may be repeated on purpose. */
function sequenceOf({ kind, data }: ProposedEntry, proposer: Bytes): number | undefined {
  return kind === "normal" ? ownSequence(data, proposer) : undefined;
}

/** A sliding bitmap of the sequences seen in (newest - size, newest]. */
export class SequenceWindow {
  readonly #size: number;
  readonly #bits: Uint8Array;
  #newest = 0;

  constructor(size: number = FORWARDS_REMEMBERED) {
    assert(size > 0 && size % 8 === 0, "whole bytes of bits");
    this.#size = size;
    this.#bits = new Uint8Array(size / 8);
  }

  /** Also returns true for sequences that are too old to tell. */
  has(sequence: number): boolean {
    if (sequence > this.#newest) return false;
    if (sequence <= this.#newest - this.#size) return true;
    const place = sequence % this.#size;
    return ((this.#bits[place >> 3] as number) & (1 << (place & 7))) !== 0;
  }

  /** Sequences that are too old already count as seen. */
  add(sequence: number): void {
    if (this.has(sequence)) return;
    if (sequence - this.#newest >= this.#size) this.#bits.fill(0);
    else for (let next = this.#newest + 1; next < sequence; next += 1) this.#clear(next);
    this.#newest = Math.max(this.#newest, sequence);
    const place = sequence % this.#size;
    this.#bits[place >> 3] = (this.#bits[place >> 3] as number) | (1 << (place & 7));
  }

  #clear(sequence: number): void {
    const place = sequence % this.#size;
    this.#bits[place >> 3] = (this.#bits[place >> 3] as number) & ~(1 << (place & 7));
  }
}
