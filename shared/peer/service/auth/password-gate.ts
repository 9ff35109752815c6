/**
 * Throttles password guessing. Only a few attempts per user name run at once, and every failure is
 * delayed to the same duration, whatever its reason. A correct password succeeds without delay. So
 * an attacker gets a few attempts a second, and learns nothing from their timing.
 *
 * The addresses that wait for one name take turns, and each address has a fair share of all
 * attempts. So guesses from one address keep nobody at another from signing in.
 */
import { RpcError } from "../../../api/errors.ts";
import { Tally } from "../../../base/fair-share.ts";
import { pauseOn } from "../../host.ts";
import type { Host } from "../../host.ts";

/**
 * The delay before a wrong password is refused: long for a guesser, short for somebody who
 * mistyped.
 */
export const PASSWORD_REFUSAL_MILLISECONDS = 500;

/** Concurrent password checks for one user name. With the delay of a refusal, this caps the guess rate. */
const PASSWORD_TRIES_AT_ONCE = 4;
/** Clients that are authenticating or waiting to. */
const PASSWORD_TRIES_MAX = 1000;

/** Different passwords that wait for one name from one address: two seconds of wrong ones. */
const WAITING_MAX = 16;

export interface Attempt {
  readonly name: string;
  readonly address: string;
  /** Registers what to call once nobody waits for the result. */
  onAbandoned(callback: () => void): void;
}

interface SignInQueue {
  inFlight: number;
  /** The waiting attempts by address. The first address is next. */
  readonly waiting: Map<string, Set<() => void>>;
}

export class PasswordGate {
  readonly #host: Pick<Host, "now" | "schedule">;
  readonly #queues = new Map<string, SignInQueue>();
  readonly #attempts = new Tally<string>();

  constructor(host: Pick<Host, "now" | "schedule">) {
    this.#host = host;
  }

  /** Runs `verify` when it is the attempt's turn, and delays its failure. */
  async try<Result>(attempt: Attempt, verify: () => Promise<Result>): Promise<Result> {
    const { name, address } = attempt;
    const queue: SignInQueue = this.#queues.get(name) ?? { inFlight: 0, waiting: new Map() };
    const isCrowded = (queue.waiting.get(address)?.size ?? 0) >= WAITING_MAX;
    if (isCrowded || !this.#attempts.hasShare(address, PASSWORD_TRIES_MAX)) {
      throw new RpcError(
        "resourceExhausted",
        "too many sign-ins are in progress: try again later",
        { code: "rateLimited" },
      );
    }
    this.#queues.set(name, queue);
    this.#attempts.add(address, 1);
    try {
      if (queue.inFlight < PASSWORD_TRIES_AT_ONCE) queue.inFlight += 1;
      else await waitForTurn(queue, attempt);
      return await this.#run(verify).finally(() => this.#passOn(name, queue));
    } finally {
      this.#attempts.add(address, -1);
    }
  }

  async #run<Result>(verify: () => Promise<Result>): Promise<Result> {
    const startedAt = this.#host.now();
    try {
      return await verify();
    } catch (error) {
      const rest = startedAt + PASSWORD_REFUSAL_MILLISECONDS - this.#host.now();
      await pauseOn(this.#host, Math.max(0, rest));
      throw error;
    }
  }

  /** Passes a slot to the next address, which then goes to the end of the queue. */
  #passOn(name: string, queue: SignInQueue): void {
    const [first] = queue.waiting;
    if (first === undefined) {
      queue.inFlight -= 1;
      if (queue.inFlight === 0) this.#queues.delete(name);
      return;
    }
    const [address, waiting] = first;
    const [next] = waiting;
    queue.waiting.delete(address);
    if (next !== undefined) waiting.delete(next);
    if (waiting.size > 0) queue.waiting.set(address, waiting);
    next?.();
  }
}

/** Resolves once the attempt has a slot. Rejects if it is abandoned before. */
function waitForTurn(queue: SignInQueue, attempt: Attempt): Promise<void> {
  return new Promise((resolve, reject) => {
    const waiting = queue.waiting.get(attempt.address) ?? new Set();
    queue.waiting.set(attempt.address, waiting.add(resolve));
    attempt.onAbandoned(() => {
      if (!waiting.delete(resolve)) return;
      if (waiting.size === 0) queue.waiting.delete(attempt.address);
      reject(new RpcError("canceled", "the sign-in was canceled", { code: "canceled" }));
    });
  });
}
