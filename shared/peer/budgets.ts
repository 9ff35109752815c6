/** What a member's or a replica's requests may hold, for each kind of host. */
import { assert } from "../base/assert.ts";
import { LIMITS } from "../base/limits.ts";

const MIB = 1024 * 1024;

export interface Budgets {
  /** The result of one read. A larger one is refused. */
  readonly readBytes: number;
  /** All long reads in progress. Past it, the large ones run one at a time, and new ones wait. */
  readonly readsBytes: number;
  /** Large results that connections haven't sent yet. Past it, those connections' reads wait. */
  readonly unsentResultBytes: number;
  /** Whether a read that alone exceeds `readsBytes` also waits for other connections' unsent results. */
  readonly awaitsUnsentResults?: boolean;
  /** Proposed commands that aren't committed (etcd-io/raft: MaxUncommittedEntriesSize). */
  readonly uncommittedBytes: number;
  /** Commands that wait on this member until they are applied. Without a leader nothing else bounds them. */
  readonly proposalBytes: number;
  /** The largest window of proposals in flight (`consensus/proposal-window.ts`). */
  readonly proposalsInFlight: number;
}

export const NODE_BUDGETS: Budgets = {
  readBytes: Infinity,
  readsBytes: 256 * MIB,
  unsentResultBytes: 64 * MIB,
  uncommittedBytes: 64 * MIB,
  proposalBytes: 128 * MIB,
  // A leader remembers far more of a follower's proposals (`consensus/forwarded-proposals.ts`).
  proposalsInFlight: 32_768,
};

/**
 * An isolate has 128 MB for all of its Durable Objects, and a request or a response is copied a few
 * times on its way.
 */
export const OBJECT_BUDGETS: Budgets = {
  readBytes: 32 * MIB,
  readsBytes: 16 * MIB,
  unsentResultBytes: 16 * MIB,
  uncommittedBytes: 16 * MIB,
  proposalBytes: 24 * MIB,
  // With 140 ms between voters, that is about 1800 writes a second.
  proposalsInFlight: 256,
};

for (const { readBytes, uncommittedBytes, proposalBytes } of [NODE_BUDGETS, OBJECT_BUDGETS]) {
  assert(readBytes > LIMITS.linkReplyBytesMax, "a read can fill a link's response");
  assert(uncommittedBytes >= LIMITS.appendBytesInFlightMax, "a follower's window can fill");
  assert(proposalBytes > uncommittedBytes, "a leader can commit all that it may while more waits");
}

export function budgetsOf(config: { readonly budgets?: Budgets | undefined }): Budgets {
  return config.budgets ?? NODE_BUDGETS;
}
