/**
 * Performs the steps of `send-order.ts`: it sends writes, fences and seals, waits, and reports each result.
 *
 * At a slow store, a write can time out while its fences or seals are in flight, and the next write needs the same.
 * If each sent them again, n timeouts would cost n² empty writes, which would cause the next timeouts. So a connection
 * has one round of seals or of repeated fences in flight, and a write that needs another waits for the end of that one.
 * A member that loses its leader ends the round (`Proposals.failEmptyWrites`), so that the wait delays no failover.
 */
import { RpcError } from "../api/errors.ts";
import { isCauseCode } from "../base/cause-codes.ts";
import type { TxnOp, WriteIdentity } from "../wire/command.ts";
import type { LinkRequest, LinkResponse } from "../wire/link.ts";
import { withOutcome } from "./caller.ts";
import type { Attempts } from "./retry-loop.ts";
import { neighbourOf, SendOrder } from "./send-order.ts";
import type { AttemptResult, EmptyWrite, Channel, SealResult, Write } from "./send-order.ts";

const NOTHING: TxnOp = { kind: "txn", compares: [], success: [], failure: [] };
/** A nested transaction goes through the log even if it is empty, and needs no permission. */
export const EMPTY_WRITE: LinkRequest = {
  method: "txn",
  op: { ...NOTHING, success: [NOTHING] },
  serializable: false,
};

/** The statuses of a seal that has not reached the deduplication table, or whose response was lost. */
const UNDECIDED = ["unavailable", "deadlineExceeded", "canceled", "unauthenticated"];
const OVERTAKEN = "a later write of this client may have been applied, so this one was dropped";
const UNSETTLED = "the connection was lost before the write's outcome was known";

type SendEmpty = (identity: WriteIdentity) => Promise<LinkResponse>;

/** One write's use of a channel. */
export interface WriteAttempt {
  readonly channel: Channel;
  readonly attempts: Attempts;
  readonly signal: AbortSignal | undefined;
  /** Whether the client orders its function calls too. */
  readonly isOrdered: boolean;
  readonly send: (identity: WriteIdentity | undefined) => Promise<LinkResponse>;
  /** Other writes rely on a fence or a seal, so it must outlast this write's timeout and signal. */
  readonly sendEmpty: SendEmpty;
  /** Bounds a wait by this write's timeout and signal. */
  inTime(awaited: Promise<unknown>): Promise<unknown>;
}

/** The result of a step after which the write must take another. */
export const AGAIN = "again";

export class WriteSender {
  readonly #order = new SendOrder();
  readonly #sendRetrying: SendEmpty;
  readonly #wakes = new Map<Write, () => void>();
  /** The attempts in flight. Each settles after the order has its result. */
  readonly #attempts = new Map<Write, Promise<unknown>>();
  /** The rounds of empty writes in flight, by connection. Fences that travel without a write have none. */
  readonly #rounds = new Map<Channel["connection"], Promise<unknown>>();

  constructor(sendRetrying: SendEmpty) {
    this.#sendRetrying = sendRetrying;
  }

  add(request: LinkRequest): Write {
    return this.#order.add(request.method === "run");
  }

  /** `unknownKey` is the key of a write that may still be applied. */
  end(write: Write, hasSucceeded: boolean, unknownKey?: WriteIdentity): void {
    this.#wakes.delete(write);
    this.#wakeNext(write);
    if (unknownKey) this.#order.abandon(write, unknownKey);
    else this.#order.end(write, hasSucceeded);
  }

  async step(write: Write, attempt: WriteAttempt): Promise<LinkResponse | typeof AGAIN> {
    attempt.attempts.check(attempt.signal);
    const step = this.#order.next(write, attempt.channel);
    if ("isKeySpent" in step && step.isKeySpent) attempt.attempts.dropKey();
    const { connection } = attempt.channel;
    switch (step.kind) {
      case "send": {
        const round = step.repeatsFence && this.#rounds.get(connection);
        return round ? waitFor(round, attempt) : this.#send(write, attempt, step.repeatsFence);
      }
      case "wait":
        return waitFor(new Promise<void>((wake) => void this.#wakes.set(write, wake)), attempt);
      case "drain":
        return waitFor(
          Promise.allSettled(step.writes.map(async (each) => this.#attempts.get(each))),
          attempt,
        );
      case "fence": {
        const fence = (each: Write): Promise<void> =>
          this.#fence(each, this.#sendRetrying(this.#order.fenceOf(each)));
        return waitFor(this.#roundOn(undefined, step.writes, fence), attempt);
      }
      case "seal": {
        const seal = (each: EmptyWrite): Promise<void> => this.#seal(each, attempt);
        return waitFor(this.#roundOn(connection, step.seals, seal), attempt);
      }
      case "overtaken":
        throw new RpcError("aborted", OVERTAKEN, { code: "writeOvertaken" });
      case "unsettled":
        throw new RpcError("aborted", UNSETTLED, { code: "writeUnsettled", outcome: "unknown" });
    }
  }

  async #send(
    write: Write,
    attempt: WriteAttempt,
    repeatsFence: boolean,
  ): Promise<LinkResponse | typeof AGAIN> {
    const { channel, attempts, isOrdered } = attempt;
    // If the store has forgotten a write's floor, it also refuses all writes behind that one. With their old floors,
    // they would then fail one by one, each taking the rest with it. So resent writes and fences get the current floor.
    if (channel.keepsOrder) attempts.raiseFloor();
    const key = attempts.identity(attempt.signal);
    const { fences, after } = this.#order.send(write, channel, key);
    const fencing = fences.map((fence) => {
      // A floor only prevents that a write is applied twice, which is harmless for a fence.
      const identity = attempts.withCurrentFloor(fence.identity);
      return this.#fence(fence.write, attempt.sendEmpty({ ...identity, isOrdered }));
    });
    // A fence's failure matters only if the write is refused because of it.
    const settle = (fence: Promise<void>): Promise<void> => fence.catch(() => undefined);
    if (repeatsFence) void this.#roundOn(channel.connection, fencing, settle);
    else for (const each of fencing) void settle(each);
    const response = attempt.send(key && channel.keepsOrder ? { ...key, after, isOrdered } : key);
    this.#attempts.set(write, response);
    this.#wakeNext(write);
    try {
      const result = await response;
      this.#order.attemptEnded(write, channel, "succeeded");
      return result;
    } catch (error) {
      const result = resultOf(error as RpcError);
      this.#order.attemptEnded(write, channel, result);
      if (result !== "outOfOrder" || after === undefined) throw error;
    } finally {
      this.#attempts.delete(write);
    }
    return waitFor(Promise.all(fencing), attempt);
  }

  /** Returns the connection's round. If none is in flight, it starts one by sending each item. */
  #roundOn<Item>(
    connection: Channel["connection"],
    items: readonly Item[],
    send: (item: Item) => Promise<void>,
  ): Promise<unknown> {
    const round =
      this.#rounds.get(connection) ??
      Promise.all(items.map(send)).finally(() => this.#rounds.delete(connection));
    this.#rounds.set(connection, round);
    return round;
  }

  async #fence(write: Write, response: Promise<unknown>): Promise<void> {
    try {
      await response;
    } catch (error) {
      const { code } = error as RpcError;
      if (code === "writeOutOfOrder") return;
      // If the fence is refused as forgotten, the abandoned write would be too.
      if (code !== "writeForgotten") throw error;
    }
    this.#order.fenced(write);
  }

  async #seal({ write, identity }: EmptyWrite, { sendEmpty }: WriteAttempt): Promise<void> {
    let result: SealResult;
    try {
      result = isEmptyWrite(await sendEmpty(identity)) ? "seal" : "write";
    } catch (error) {
      if ((error as RpcError).code === "writeOutOfOrder") return;
      result = recordedIn(error as RpcError);
    }
    this.#order.sealed(write, identity, result);
  }

  #wakeNext(write: Write): void {
    const next = neighbourOf(write, "next");
    if (next) this.#wakes.get(next)?.();
  }
}

/** The write itself is not in flight meanwhile, so a failure adds no doubt about its outcome. */
async function waitFor(awaited: Promise<unknown>, attempt: WriteAttempt): Promise<typeof AGAIN> {
  await attempt.inTime(
    awaited.catch((error: unknown) => {
      throw error instanceof RpcError ? withOutcome(error, "none") : error;
    }),
  );
  return AGAIN;
}

function resultOf({ code, outcome }: RpcError): AttemptResult {
  if (code === "leaseExist" || code === "authOldRevision") return code;
  if (code === "writeOutOfOrder") return "outOfOrder";
  // `writeForgotten` doubts only the earlier attempts.
  return outcome === "none" || code === "writeForgotten" ? "noEffect" : "unknown";
}

/** Returns what the refusal of a seal reveals, or throws it if that is nothing. */
function recordedIn(refusal: RpcError): SealResult {
  const { code, status, retryable } = refusal;
  // These look transient. But a seal needs neither a permission nor space, so they are the write's own.
  if (code === "authOldRevision") return code;
  if (code === "noSpace" || code === "quotaExceeded") return "write";
  // The store records only errors of the table. Releases up to 0.4.0 send the others without a code.
  const mayBeRecorded = code !== undefined && !isCauseCode(code);
  if (!mayBeRecorded || retryable || UNDECIDED.includes(status)) throw refusal;
  // Any other refusal comes from the deduplication table, which gives the write itself the same.
  return "write";
}

/** An app's own transaction with this result has written nothing either. */
function isEmptyWrite(response: LinkResponse): boolean {
  if (response.method !== "txn" || response.results.length !== 1) return false;
  const [result] = response.results;
  return result?.kind === "txn" && result.results.length === 0;
}
