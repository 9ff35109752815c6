/**
 * Bounds the calls of Durable Objects that wrong passwords cause. One budget serves all stores of an
 * isolate, so that a made-up store name gets no new one. Each store has a fair share of it.
 *
 * A client with Basic authentication presents its password with every request. So the outcome of recent
 * attempts is remembered, and a password that was right costs nothing at the same address.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { RpcError } from "../../shared/api/errors.ts";
import { setNewest } from "../../shared/base/bounded-map.ts";
import { pollWhile } from "../../shared/base/time/poll.ts";
import { hexOf, utf8 } from "../../shared/base/bytes.ts";
import { GuessBudget, type GuessRates, type Payment } from "../../shared/base/guess-budget.ts";
import { realTimer } from "../../shared/base/time/real-time.ts";
import { pause } from "../../shared/base/time/timers.ts";

const SIGN_IN_RATES: GuessRates = {
  address: { everySeconds: 60, burst: 20 },
  occasional: { everySeconds: 1, burst: 100 },
  persistent: { everySeconds: 30, burst: 5 },
};

/** The outcomes that an isolate remembers. Each takes about 150 bytes. */
const OUTCOMES_MAX = 10_000;
/** An attempt over the limit waits this long for the refunds of those in flight. */
const PATIENCE_MILLISECONDS = 1000;
/** A wrong password may become right. An address's allowance grows by one attempt in this time. */
const WRONG_MILLISECONDS = 60_000;
/** How long equal attempts wait for one check, and how often they look. */
const FLIGHT_MILLISECONDS = 5000;
const POLL = { intervalMilliseconds: 25, schedule: realTimer };

export interface SignInAttempt {
  /** The result of `networkOf`. */
  readonly address: string;
  readonly store: string | undefined;
  readonly name: string;
  readonly password: string;
}

/** A check throws this if the store has too many guesses. Unlike after other errors, the address gets no refund. */
export class StoreRefusedError extends RpcError {}

/** The password was right, or it counts as wrong until this time. */
type PasswordVerdict = "right" | { readonly wrongUntil: number };

/** A check that has paid for all equal attempts that arrive meanwhile. */
interface Flight {
  /** Nobody waits any longer, because a check never ends if its request is canceled. */
  readonly until: number;
  end?: "right" | "wrong" | { readonly error: unknown };
}

export class SignInLimit {
  readonly #budget = new GuessBudget(SIGN_IN_RATES);
  /** The outcomes by the digest of their attempt, least recently used first. */
  readonly #outcomes = new Map<string, PasswordVerdict>();
  readonly #flights = new Map<string, Flight>();

  /** Returns the result of `check`, which is undefined for a wrong password. Throws `resourceExhausted`. */
  async try<Result>(
    attempt: SignInAttempt,
    check: () => Promise<Result | undefined>,
  ): Promise<Result | undefined> {
    const { address, store, name, password } = attempt;
    const digest = hexOf(sha256(utf8(JSON.stringify([address, store, name, password]))));
    let hasWaited = false;
    while (this.#outcomes.get(digest) !== "right") {
      const flight = this.#flights.get(digest);
      if (flight !== undefined && Date.now() < flight.until) {
        await pollWhile(() => flight.end === undefined && Date.now() < flight.until, POLL);
        const { end } = flight;
        if (end === "wrong") return undefined;
        if (typeof end === "object") throw end.error;
        continue;
      }
      // A client that repeats an outdated password must not use up the allowance of others at its address.
      const guess = { address, store: store ?? "", isPersistent: this.#isWrong(digest) };
      const payment = this.#budget.pay(guess, Date.now());
      if (payment !== undefined) return this.#fly(digest, payment, check);
      if (hasWaited) {
        throw new RpcError("resourceExhausted", "too many sign-ins have failed: try again later", {
          code: "rateLimited",
        });
      }
      await pause(PATIENCE_MILLISECONDS, undefined, realTimer);
      hasWaited = true;
    }
    const result = await check();
    this.#remember(digest, result !== undefined);
    return result;
  }

  async #fly<Result>(
    digest: string,
    payment: Payment,
    check: () => Promise<Result | undefined>,
  ): Promise<Result | undefined> {
    const flight: Flight = { until: Date.now() + FLIGHT_MILLISECONDS };
    setNewest(this.#flights, digest, flight, OUTCOMES_MAX);
    try {
      const result = await check();
      if (result !== undefined) payment.refund();
      this.#remember(digest, result !== undefined);
      flight.end = result === undefined ? "wrong" : "right";
      return result;
    } catch (error) {
      if (!(error instanceof StoreRefusedError)) payment.refundAddress();
      flight.end = { error };
      throw error;
    } finally {
      if (this.#flights.get(digest) === flight) this.#flights.delete(digest);
    }
  }

  #isWrong(digest: string): boolean {
    const outcome = this.#outcomes.get(digest);
    return typeof outcome === "object" && Date.now() < outcome.wrongUntil;
  }

  #remember(digest: string, isRight: boolean): void {
    // Repeating a wrong password doesn't extend its time.
    if (!isRight && this.#isWrong(digest)) return;
    const outcome = isRight ? "right" : { wrongUntil: Date.now() + WRONG_MILLISECONDS };
    setNewest(this.#outcomes, digest, outcome, OUTCOMES_MAX);
  }
}

/** Returns the caller's IPv4 address, or its IPv6 network, since one subscriber has a whole /64. */
export function networkOf({ headers }: Request): string {
  const address = headers.get("cf-connecting-ip") ?? "unknown";
  if (!address.includes(":") || address.includes(".")) return address;
  const [head = [], tail = []] = address.split("::").map((part) => part.match(/[^:]+/g) ?? []);
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => "0");
  return `${[...head, ...zeros, ...tail].slice(0, 4).join(":")}::/64`;
}
