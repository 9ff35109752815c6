/**
 * The client's part in the order of its writes (ARCHITECTURE.md, "The order of writes"), as a state machine
 * without I/O, promises or time. `write-sender.ts` performs its steps, and reports their results.
 *
 * The writes that have not ended form a list. Each names the one before it, and the store refuses it unless it
 * follows that one. While nothing fails, no write waits.
 *
 * A write that ends with an unknown outcome is *abandoned*, and may still be on its way. So a later write
 * travels behind its *fence*: an empty write on its lane, which makes the store refuse it for good.
 *
 * A write is sent again only if no later one was applied, or can be. The store alone doesn't ensure that:
 *
 * 1. A and B enter the log. A read lease holds A back, which the store doesn't record, and B is applied.
 * 2. The socket breaks, and both responses are lost.
 * 3. The client sends A again, and the store takes it for a new write.
 *
 * So the client first *seals* each write whose outcome it doesn't know: it sends an empty write with the same
 * idempotency key. The response says which of the two the store has recorded, and the other is never applied.
 * An abandoned write stays in the list until it is fenced, so that it is sealed like the others.
 */
import { assert } from "../base/assert.ts";
import type { WriteIdentity } from "../wire/command.ts";

/** The fences that leave at a time, so that they don't overload a store that has just recovered. */
const FENCES_MAX = 256;

/** The way to the store for one attempt. */
export interface Channel {
  /** Undefined for a POST. */
  readonly connection: object | undefined;
  /** Whether the store enforces predecessors, as it does on a socket since 0.4.0. */
  readonly keepsOrder: boolean;
  /** Whether a write may leave while the one before it is in flight. */
  readonly mayPipeline: boolean;
}

/** A fence or a seal of `write`. */
export interface EmptyWrite {
  readonly write: Write;
  readonly identity: WriteIdentity;
}

/** What a write must do next. After each of the first four, it asks again. */
export type Step =
  /** It waits until the write before it is sent, or has ended. */
  | { readonly kind: "wait" }
  /** It waits for the end of these writes' attempts. */
  | { readonly kind: "drain"; readonly writes: readonly Write[] }
  /** It waits until these writes are fenced. */
  | { readonly kind: "fence"; readonly writes: readonly Write[] }
  | { readonly kind: "seal"; readonly seals: readonly EmptyWrite[] }
  /** It fails, because a later write may have been applied. */
  | { readonly kind: "overtaken"; readonly isKeySpent: boolean }
  /** It fails, because its seal is unanswered and the channel can't seal. */
  | { readonly kind: "unsettled" }
  | { readonly kind: "send"; readonly isKeySpent: boolean; readonly repeatsFence: boolean };

/** The fences that leave just before a write, and the predecessor that it names. */
export interface Departure {
  readonly fences: readonly EmptyWrite[];
  readonly after: WriteIdentity | undefined;
}

/** The end of an attempt. The store records the last two refusals like results, and a retry needs a new key. */
export type AttemptResult =
  | "succeeded"
  | "unknown"
  | "noEffect"
  | "outOfOrder"
  | "leaseExist"
  | "authOldRevision";

/** What the store has recorded under a sealed key: the seal, the write, or a refusal of the write. */
export type SealResult = "seal" | "write" | "authOldRevision";

/**
 * What has become of a write's idempotency key. Only a store that keeps the order moves it from `unused`.
 *
 *     unused -> unknown -> sealing -> sealed -> unused (with a new key)
 *        |         |          |
 *        +---------+----------+-----> recorded
 */
type KeyState = "unused" | "unknown" | "sealing" | "sealed" | "recorded";

interface Sending {
  readonly channel: Channel;
  readonly key: WriteIdentity | undefined;
  /** The number of writes that had been abandoned by then. It follows the fences of the earlier ones among them. */
  readonly abandonments: number;
}

/** A write's handle. Only `SendOrder` changes it. */
export type Write = Readonly<WriteState>;

class WriteState {
  readonly number: number;
  readonly isFunction: boolean;
  previous: WriteState | undefined;
  next: WriteState | undefined;
  /** `idle <-> inFlight`, and then `idle -> ended` or `idle -> abandoned -> ended`. */
  phase: "idle" | "inFlight" | "abandoned" | "ended" = "idle";
  key: WriteIdentity | undefined;
  state: KeyState = "unused";
  /** The attempt that the next write may follow. Without one, later writes wait. */
  sending: Sending | undefined;
  /** The attempt that its own latest one has followed, and one that it must not follow again. */
  sentBehind: Sending | undefined;
  refusedBehind: Sending | undefined;
  /** False once a member of 0.3.0 may hold a copy. It would stop at finding a seal in place of the result. */
  maySeal = true;
  /** Before it is sent again, it must find out what has become of it and of the later writes. */
  mustSettle = false;
  /** A later write was applied, or may have been. */
  isOvertaken = false;
  /** The store may have recorded a refusal of it, and let the next write pass. */
  wasRefused = false;
  /** Its number among the abandoned writes, and the fences that were sent for it. */
  abandonment = 0;
  fences = 0;

  constructor(number: number, isFunction: boolean) {
    this.number = number;
    this.isFunction = isFunction;
  }
}

/** Whether this write or a later one may have had an effect. */
function mayOvertake({ isOvertaken, state }: Write): boolean {
  return isOvertaken || (state !== "unused" && state !== "sealed");
}

/** Returns the nearest write on one side that is not abandoned. */
export function neighbourOf(write: Write, side: "previous" | "next"): Write | undefined {
  let neighbour = write[side];
  while (neighbour?.phase === "abandoned") neighbour = neighbour[side];
  return neighbour;
}

export class SendOrder {
  #newest: WriteState | undefined;
  /** Exactly the writes in the phase `abandoned`. */
  readonly #abandoned = new Set<WriteState>();
  #writes = 0;
  #abandonments = 0;

  add(isFunction: boolean): Write {
    this.#writes += 1;
    const write = new WriteState(this.#writes, isFunction);
    this.#link(this.#newest, write);
    this.#newest = write;
    return write;
  }

  next(write: WriteState, channel: Channel): Step {
    assertIdle(write);
    const unfenced = this.#toFenceFirst(write, channel);
    if (unfenced.length > 0) return { kind: "fence", writes: unfenced.slice(0, FENCES_MAX) };
    if (!this.#mayFollow(write, channel)) return { kind: "wait" };
    const settling = channel.keepsOrder && write.mustSettle && this.#settle(write);
    if (settling) return settling;
    if (write.state === "sealing") return { kind: "unsettled" };
    const isKeySpent = write.state === "sealed";
    if (isKeySpent) write.state = "unused";
    if (this.#isLate(write)) return { kind: "overtaken", isKeySpent };
    const repeatsFence = this.#toFenceWith(write).some(({ fences }) => fences > 0);
    return { kind: "send", isKeySpent, repeatsFence };
  }

  /** Must directly follow the step `send`. A POST may not have its key yet. */
  send(write: WriteState, channel: Channel, key: WriteIdentity | undefined): Departure {
    assertIdle(write);
    assert(this.#mayFollow(write, channel) && !this.#isLate(write), "a write leaves in its turn");
    assert(write.state !== "sealing" && write.state !== "sealed", "a sealed key is not used");
    const previous: WriteState | undefined = neighbourOf(write, "previous");
    const ahead = previous?.sending;
    write.phase = "inFlight";
    write.key = key;
    write.sending = { channel, key, abandonments: this.#abandonments };
    write.sentBehind = ahead;
    if (!channel.keepsOrder) {
      write.maySeal = false;
      return { fences: [], after: undefined };
    }
    if (previous) previous.mustSettle = true;
    // A fence erases what a seal would find, so it must not pass the writes that may need to know that.
    let after = ahead?.key;
    const fences: EmptyWrite[] = [];
    for (const abandoned of this.#toFenceWith(write)) {
      const fence = this.fenceOf(abandoned);
      fences.push({ write: abandoned, identity: { ...fence, after } });
      after = fence;
    }
    return { fences, after };
  }

  attemptEnded(write: WriteState, channel: Channel, result: AttemptResult): void {
    assert(write.phase === "inFlight", "only an attempt in flight ends");
    write.phase = "idle";
    if (result !== "succeeded") write.sending = undefined;
    if (result === "outOfOrder") write.refusedBehind = write.sentBehind;
    const isRefusal = result === "leaseExist" || result === "authOldRevision";
    write.wasRefused ||= isRefusal;
    if (!channel.keepsOrder) {
      // A store before 0.4.0 applies the next write regardless, so a retry would come behind that.
      const isFollowed = write.next
        ? write.next.phase !== "idle" || !!write.next.sending
        : write !== this.#newest;
      write.isOvertaken ||= isRefusal && isFollowed;
      return;
    }
    if (result === "succeeded") write.state = "recorded";
    if (result === "leaseExist") write.state = "unused";
    if (result === "unknown" && write.state === "unused") write.state = "unknown";
    // Only a seal tells whether the refusal also holds for an attempt whose response was lost.
    if (result === "authOldRevision" && write.state === "unknown") write.mustSettle = true;
  }

  /** The response may be late: the write may have been sealed by another, and may have a new key. */
  sealed(write: WriteState, seal: WriteIdentity, result: SealResult): void {
    const isSameKey = write.key?.client === seal.client && write.key.sequence === seal.sequence;
    if (!isSameKey || write.state !== "sealing") return;
    write.wasRefused ||= result === "authOldRevision";
    write.state = result === "write" ? "recorded" : "sealed";
  }

  /** Returns the key of another fence. Each has its own, since the store may have recorded a refusal of the last. */
  fenceOf(write: WriteState): WriteIdentity {
    assert(
      write.phase === "abandoned" && write.key !== undefined,
      "only an abandoned write is fenced",
    );
    write.fences += 1;
    return { ...write.key, sequence: write.key.sequence + write.fences };
  }

  /** Several of a write's fences may succeed. */
  fenced(write: WriteState): void {
    assert(write.fences > 0, "a fence was sent");
    if (this.#abandoned.delete(write)) this.#remove(write, false);
  }

  /** Ends a write that may still be applied under this key. */
  abandon(write: WriteState, key: WriteIdentity): void {
    assertIdle(write);
    this.#abandonments += 1;
    write.abandonment = this.#abandonments;
    write.phase = "abandoned";
    write.key = key;
    this.#abandoned.add(write);
  }

  end(write: WriteState, hasSucceeded: boolean): void {
    assertIdle(write);
    this.#remove(write, hasSucceeded);
  }

  /** Returns the abandoned writes whose fences can't travel with this write. */
  #toFenceFirst(write: Write, channel: Channel): readonly Write[] {
    const all = [...this.#abandoned];
    if (!channel.keepsOrder) return all;
    const earlier = all.filter(({ number }) => number < write.number);
    if (earlier.length > FENCES_MAX) return earlier;
    return all.filter(({ maySeal }) => !maySeal);
  }

  /** Returns the earlier abandoned writes whose fences have not left with the write before this one. */
  #toFenceWith(write: Write): readonly Write[] {
    const previous = neighbourOf(write, "previous");
    const ahead = previous?.sending;
    return [...this.#abandoned].filter((abandoned) => {
      const isCovered =
        ahead && abandoned.number < previous.number && abandoned.abandonment <= ahead.abandonments;
      return !(isCovered || abandoned.number > write.number);
    });
  }

  /** To avoid refusals, a write is sent on a connection only after the one before it was sent there. */
  #mayFollow(write: Write, channel: Channel): boolean {
    const previous = neighbourOf(write, "previous");
    if (previous === undefined) return true;
    const ahead = previous.sending;
    if (ahead === undefined || ahead === write.refusedBehind) return false;
    return channel.mayPipeline && ahead.channel.connection === channel.connection;
  }

  /** Returns the next step in finding out which of this write and the later ones were applied, if one is left. */
  #settle(first: WriteState): Step | undefined {
    const newestFirst: WriteState[] = [];
    for (let each: WriteState | undefined = first; each; each = each.next) newestFirst.push(each);
    newestFirst.reverse();
    // No later write leaves from now on, until this one has.
    for (const write of newestFirst) write.sending = undefined;
    const inFlight = newestFirst.filter(({ phase }) => phase === "inFlight");
    if (inFlight.length > 0) return { kind: "drain", writes: inFlight };
    const seals: EmptyWrite[] = [];
    for (const write of newestFirst) {
      if (!write.maySeal || (write.state !== "unknown" && write.state !== "sealing")) continue;
      assert(write.key !== undefined, "a write that was sent has a key");
      write.state = "sealing";
      write.mustSettle = true;
      // It follows the next write's seal, so that a late copy of that write can't enter the log behind it.
      seals.push({ write, identity: { ...write.key, after: seals.at(-1)?.write.key } });
    }
    if (seals.length > 0) return { kind: "seal", seals };
    for (const write of newestFirst) {
      write.mustSettle = false;
      if (write.next) write.isOvertaken ||= mayOvertake(write.next);
    }
    return undefined;
  }

  /** Whether the write might now be applied after a later one. */
  #isLate(write: Write): boolean {
    // The store only repeats its response.
    if (write.state === "recorded") return false;
    // Nothing follows a function into the log before that is recorded, unless the function only reads.
    if (write.isFunction && !write.wasRefused) return false;
    return write.isOvertaken || (write.wasRefused && write.mustSettle);
  }

  #remove(write: WriteState, hasSucceeded: boolean): void {
    const { previous, next } = write;
    assert(
      (previous?.next ?? write) === write && (next?.previous ?? write) === write,
      "the list is whole",
    );
    if (previous) previous.isOvertaken ||= mayOvertake(write);
    // A write that has succeeded vouches for the earlier ones, so no later write needs to name them.
    const kept = hasSucceeded ? undefined : previous;
    this.#link(previous, undefined);
    this.#link(kept, next);
    if (this.#newest === write) this.#newest = kept;
    write.phase = "ended";
  }

  #link(previous: WriteState | undefined, next: WriteState | undefined): void {
    assert((previous?.number ?? 0) < (next?.number ?? Infinity), "the list is in order");
    if (previous) previous.next = next;
    if (next) next.previous = previous;
  }
}

function assertIdle({ phase }: Write): void {
  assert(phase === "idle", "a write has one attempt at a time");
}
