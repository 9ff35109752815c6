/**
 * The renewals that wait for a call to one voter. A voter has only three such calls in flight (`voter-calls.ts`), so
 * with one call each, it would pass on 15 renewals a second to a leader that is 200 ms away.
 */
import { leaseRenewIdsMax } from "../../../shared/base/link-limits.ts";
import { separated } from "../../../shared/lease/lease-groups.ts";
import type { PeerCall, PeerReply } from "../../../shared/wire/peer-call.ts";

export interface PendingCall<Reply> {
  readonly reply: Promise<Reply>;
  /** Drops the call if it still waits. */
  withdraw(): void;
}

export interface RenewalQueue {
  /** Queues a call, which `build` makes once it starts. */
  add(build: () => PeerCall): PendingCall<PeerReply>;
  /** Lets the queue react to calls that hang, as it does when one is added. */
  drain(): void;
}

interface Renewal {
  readonly ids: readonly bigint[];
  /** The position of its ids in the call, once that has started. */
  start: number;
}

/** The renewals of one call. */
class RenewalCall {
  readonly #renewals = new Set<Renewal>();
  #idCount = 0;
  #isWaiting = true;
  #call: PendingCall<PeerReply> | undefined;

  get hasRoom(): boolean {
    return this.#isWaiting && this.#idCount < leaseRenewIdsMax;
  }

  add(ids: readonly bigint[], queue: RenewalQueue): PendingCall<PeerReply> {
    const renewal = { ids, start: 0 };
    this.#renewals.add(renewal);
    this.#idCount += ids.length;
    if (this.#call) queue.drain();
    else this.#call = queue.add(() => this.#build());
    const ownPart = (reply: PeerReply): PeerReply => {
      if (reply.kind !== "leaseRenew") return reply;
      const { start } = renewal;
      return { ...reply, ttlSeconds: reply.ttlSeconds.slice(start, start + ids.length) };
    };
    const refused = (error: unknown): never => {
      this.#isWaiting = false;
      throw error;
    };
    return {
      reply: this.#call.reply.then(ownPart, refused),
      withdraw: () => this.#withdraw(renewal),
    };
  }

  #build(): PeerCall {
    this.#isWaiting = false;
    const ids: bigint[] = [];
    for (const renewal of this.#renewals) {
      renewal.start = ids.length;
      for (const id of separated(renewal.ids)) ids.push(id);
    }
    return { kind: "leaseRenew", ids };
  }

  #withdraw(renewal: Renewal): void {
    this.#renewals.delete(renewal);
    if (this.#renewals.size > 0) return;
    this.#isWaiting = false;
    this.#call?.withdraw();
  }
}

export class SharedRenewals {
  readonly #queue: RenewalQueue;
  #last = new RenewalCall();

  constructor(queue: RenewalQueue) {
    this.#queue = queue;
  }

  add(ids: readonly bigint[]): PendingCall<PeerReply> {
    if (!this.#last.hasRoom) this.#last = new RenewalCall();
    return this.#last.add(ids, this.#queue);
  }
}
