/**
 * The client's part in the order of its writes (ARCHITECTURE.md, "The order of writes"). The writes that
 * have not ended form a list. Each names the one before it, and the store refuses it unless it follows that one.
 *
 * A write that ends with an unknown outcome may still be on its way, and no later write would name it. So
 * it is fenced before another is sent: an empty write on its lane makes the store refuse it for good.
 *
 * A write is sent again only if no later one was applied, or can be. The store alone doesn't ensure that:
 *
 * 1. A and B enter the log. A read lease holds A back, which the store doesn't record, and B is applied.
 * 2. The socket breaks, and both responses are lost.
 * 3. The client sends A again, and the store takes it for a new write.
 *
 * So the client first seals each write whose outcome it doesn't know: it sends an empty write with the same
 * idempotency key. The response says which of the two the store has recorded, and the other is never applied.
 *
 * To avoid refusals, a write is sent on a connection only after the one before it was sent there, or has
 * ended. While nothing fails, no write waits.
 */
import { RpcError } from "../api/errors.ts";
import type { TxnOp, WriteIdentity } from "../wire/command.ts";
import type { LinkRequest, LinkResponse } from "../wire/link.ts";
import type { Attempts } from "./retry-loop.ts";

/** The fences that are in flight at a time, so that they don't overload a store that has just recovered. */
const FENCES_MAX = 256;

const NOTHING: TxnOp = { kind: "txn", compares: [], success: [], failure: [] };
/** A nested transaction goes through the log even if it is empty, and needs no permission. */
const FENCE: LinkRequest = {
  method: "txn",
  op: { ...NOTHING, success: [NOTHING] },
  serializable: false,
};

/** The statuses of a seal that has not reached the deduplication table, or whose response was lost. */
const UNDECIDED = ["unavailable", "deadlineExceeded", "canceled", "unauthenticated"];
/** These refusals look transient. But a seal needs neither space nor a permission, so they are the write's own. */
const RECORDED: readonly unknown[] = ["noSpace", "quotaExceeded", "authOldRevision"];
const OVERTAKEN = "a later write of this client may have been applied, so this one was dropped";
const UNSETTLED = "the connection was lost before the write's outcome was known";

/** Whether the store records this refusal like a result, and the client retries the write with a new key. */
export function isRetriedRefusal(code: unknown): boolean {
  return code === "leaseExist" || code === "authOldRevision";
}

/** An app's own transaction with this result has written nothing either. */
function isEmptyWrite(response: LinkResponse): boolean {
  if (response.method !== "txn" || response.results.length !== 1) return false;
  const [result] = response.results;
  return result?.kind === "txn" && result.results.length === 0;
}

/** One attempt of a write that is in flight. */
export interface Sending {
  readonly connection: object | undefined;
  readonly identity: WriteIdentity | undefined;
}

/**
 * What has become of a write's idempotency key. Only a store that keeps the order moves it from `unused`.
 *
 *     unused -> unknown -> sealing -> sealed -> unused (with a new key)
 *        |         |          |
 *        +---------+----------+-----> recorded
 */
type KeyState = "unused" | "unknown" | "sealing" | "sealed" | "recorded";

type Send = (empty: LinkRequest, identity: WriteIdentity) => Promise<LinkResponse>;

/** A place in the list of a client's writes that have not ended. */
export class WritePlace {
  previous: WritePlace | undefined;
  next: WritePlace | undefined;
  /** Undefined while the write has yet to be sent, or sent again. Later writes wait meanwhile. */
  sending: Sending | undefined;
  /** False once a member of 0.3.0 may hold a copy. It would stop at finding a seal in place of the result. */
  maySeal = true;
  #wake: (() => void) | undefined;
  #key: WriteIdentity | undefined;
  #state: KeyState = "unused";
  /** Resolves once its latest attempt has ended, and `#state` has the result. */
  #attempt: Promise<unknown> | undefined;
  /** The next write was sent, and `settle` has not looked at it since. */
  #isFollowed = false;
  /** A later write was applied, or may have been. */
  #isOvertaken = false;
  /** The store may have recorded a refusal of it, and let the next write pass. */
  #wasRefused = false;

  /** Whether the write must call `settle` before it is sent again. */
  get isUnsettled(): boolean {
    return this.#isFollowed || this.#state === "sealing";
  }

  /** Whether this write or a later one may have had an effect. */
  get #mayOvertake(): boolean {
    return this.#isOvertaken || (this.#state !== "unused" && this.#state !== "sealed");
  }

  /** Adds a write before this place. A client keeps one place as the end of its list. */
  insertBefore(): WritePlace {
    const write = new WritePlace();
    write.previous = this.previous;
    write.next = this;
    if (this.previous) this.previous.next = write;
    this.previous = write;
    return write;
  }

  /** Resolves when the previous write is sent, or has ended. */
  changed(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  sent(sending: Sending): void {
    this.sending = sending;
    if (this.next) this.next.#wake?.();
  }

  /** Follows an attempt at a store that keeps the order. */
  track(response: Promise<unknown>, key: WriteIdentity): void {
    if (this.previous) this.previous.#isFollowed = true;
    this.#key = key;
    this.#attempt = response.then(
      () => (this.#state = "recorded"),
      ({ code, outcome }: RpcError) => {
        this.#wasRefused ||= isRetriedRefusal(code);
        // After `leaseExist` and `writeForgotten`, the write gets a new key (`Attempts.failed`).
        if (code === "leaseExist") {
          this.#state = "unused";
        } else if (this.#state === "unused" && code !== "writeForgotten" && outcome !== "none") {
          this.#state = "unknown";
        }
      },
    );
  }

  /** Returns this write and the later ones, newest first. */
  #fromNewest(): WritePlace[] {
    const writes: WritePlace[] = [this];
    for (let later = this.next; later; later = later.next) writes.push(later);
    return writes.reverse();
  }

  /** Resolves once no later write is in flight. None is sent from now on, until this one is. */
  haltLater(): Promise<unknown> {
    const writes = this.#fromNewest();
    for (const write of writes) write.sending = undefined;
    return Promise.all(writes.map(async (write) => write.#attempt));
  }

  /**
   * Finds out which of this write and the later ones were applied. Each seal names that of the next write as
   * its predecessor, so that a late copy of that write can't enter the log behind a sealed one.
   */
  async settle(send: Send): Promise<void> {
    const writes = this.#fromNewest();
    const seals: Promise<void>[] = [];
    let after: WriteIdentity | undefined;
    for (const write of writes) {
      if (!write.maySeal || (write.#state !== "unknown" && write.#state !== "sealing")) continue;
      seals.push(write.#seal(send, after));
      after = write.#key;
    }
    await Promise.all(seals);
    if (writes.some((write) => write.#state === "sealing")) return;
    for (const write of writes) {
      write.#isFollowed = false;
      if (write.next) write.#isOvertaken ||= write.next.#mayOvertake;
    }
  }

  async #seal(send: Send, after: WriteIdentity | undefined): Promise<void> {
    const key = this.#key as WriteIdentity;
    this.#state = "sealing";
    let state: KeyState = "recorded";
    try {
      const response = await send(FENCE, { ...key, after });
      if (isEmptyWrite(response)) state = "sealed";
    } catch (error) {
      const { code, status, retryable } = error as RpcError;
      if (code === "writeOutOfOrder") return;
      // Any other refusal comes from the deduplication table, which gives the write itself the same.
      const isUndecided = !code || retryable || UNDECIDED.includes(status);
      if (isUndecided && !RECORDED.includes(code)) throw error;
      if (code === "authOldRevision") {
        this.#wasRefused = true;
        state = "sealed";
      }
    }
    if (this.#key === key && this.#state === "sealing") this.#state = state;
  }

  /** Gives a sealed write a new key. Throws if the write might now be applied after a later one. */
  prepare(attempts: Attempts): void {
    if (this.#state === "sealed") {
      attempts.dropKey();
      this.#state = "unused";
    }
    // Nothing follows a function into the log before that is recorded, unless the function only reads.
    const mayBeLate = attempts.request.method === "run" && !this.#wasRefused;
    const mayBeOvertaken = this.#isOvertaken || (this.#wasRefused && this.#isFollowed);
    const isLate = mayBeOvertaken && this.#state !== "recorded" && !mayBeLate;
    // Only a transport that can't seal leaves a write unsettled.
    if (this.#state === "sealing") throw new RpcError("aborted", UNSETTLED, { outcome: "unknown" });
    if (isLate) throw new RpcError("aborted", OVERTAKEN, { code: "writeOvertaken" });
  }

  /** A write that has succeeded vouches for the earlier ones, so no later write needs to name them. */
  end(hasSucceeded: boolean): void {
    const { previous, next } = this;
    if (previous) {
      previous.next = hasSucceeded ? undefined : next;
      previous.#isOvertaken ||= this.#mayOvertake;
    }
    if (!next) return;
    next.previous = hasSucceeded ? undefined : previous;
    next.#wake?.();
  }
}

/** The writes whose outcome is unknown, until they are fenced. */
export class AbandonedWrites {
  /** Each has the last sequence that was used on its lane. */
  readonly identities = new Set<WriteIdentity>();
  #fencing: Promise<unknown> | undefined;

  /** Fences some of them. All waiting writes share that. Rejects if a fence has failed. */
  fence(send: (...args: Parameters<Send>) => Promise<unknown>): Promise<unknown> {
    const fenceOne = async (abandoned: WriteIdentity): Promise<void> => {
      const identity = { ...abandoned, sequence: abandoned.sequence + 1 };
      try {
        await send(FENCE, identity);
      } catch (error) {
        // The store would refuse the abandoned write as forgotten too.
        if ((error as RpcError).code === "writeForgotten") return;
        // The store may have recorded the refusal, and would repeat it for the same sequence.
        // A later round may be fencing it too, and only one may replace it.
        if (this.identities.has(abandoned)) this.identities.add(identity);
        throw error;
      } finally {
        this.identities.delete(abandoned);
      }
    };
    return (this.#fencing ??= Promise.all(
      [...this.identities].slice(0, FENCES_MAX).map(fenceOne),
    ).finally(() => (this.#fencing = undefined)));
  }
}
