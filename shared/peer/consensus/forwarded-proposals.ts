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
 * Forwarded proposals that a leader remembers per follower, so that none is appended twice. A write has its sequence
 * while other users' writes pass it in the follower's queue, so this covers minutes of those. It takes up to 512 KiB.
 */
const FORWARDS_REMEMBERED = 2 ** 22;
const PAGE_SEQUENCES = 8192;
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

/** A sliding bitmap of the sequences seen in (newest - size, newest]. It has only the pages that were used. */
export class SequenceWindow {
  readonly #size: number;
  readonly #pageSize: number;
  readonly #pages = new Map<number, Uint8Array>();
  #newest = 0;

  constructor(size: number = FORWARDS_REMEMBERED, pageSize: number = PAGE_SEQUENCES) {
    assert(pageSize > 0 && pageSize % 8 === 0, "whole bytes of bits");
    this.#size = size;
    this.#pageSize = pageSize;
  }

  /** Also returns true for sequences that are too old to tell. */
  has(sequence: number): boolean {
    if (sequence > this.#newest) return false;
    if (sequence <= this.#newest - this.#size) return true;
    const place = sequence % this.#pageSize;
    const byte = this.#pages.get(sequence - place)?.[place >> 3] ?? 0;
    return (byte & (1 << (place & 7))) !== 0;
  }

  /** Sequences that are too old already count as seen. */
  add(sequence: number): void {
    if (this.has(sequence)) return;
    this.#newest = Math.max(this.#newest, sequence);
    const place = sequence % this.#pageSize;
    const page = this.#pages.get(sequence - place) ?? this.#addPage(sequence - place);
    page[place >> 3] = (page[place >> 3] as number) | (1 << (place & 7));
  }

  /** `first` is its lowest sequence. Drops the pages that have become too old. */
  #addPage(first: number): Uint8Array {
    for (const each of this.#pages.keys()) {
      if (each + this.#pageSize <= this.#newest - this.#size) this.#pages.delete(each);
    }
    const page = new Uint8Array(this.#pageSize / 8);
    this.#pages.set(first, page);
    return page;
  }
}
