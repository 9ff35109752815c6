/**
 * Limits bcrypt on a host that runs it on the member's only thread, as a Durable Object does. Wrong
 * passwords get a tenth of that thread's time. The time is estimated from a hash's cost and not measured,
 * because Cloudflare's clock stands still during CPU work.
 */
import { RpcError } from "../../../api/errors.ts";
import { GuessBudget, type GuessRates } from "../../../base/guess-budget.ts";
import type { Host } from "../../host.ts";

/** One comparison at this cost blocks the event loop for about 0.2 s. Each further step doubles that. */
const USUAL_COST = 10;
/** A comparison at a higher cost would stall the object, and the others in its isolate, for over a second. */
const AFFORDABLE_COST_MAX = 12;

/** A comparison every four seconds takes a twentieth of the time. */
const RATES: GuessRates = {
  address: { everySeconds: 300, burst: 4 },
  occasional: { everySeconds: 4, burst: 12 },
  persistent: { everySeconds: 4, burst: 2 },
};

export class BcryptBudget {
  readonly #host: Pick<Host, "now">;
  readonly #guesses = new GuessBudget(RATES);
  /** Settles when the latest comparison has ended. `PasswordGate` bounds the number that wait. */
  #latest: Promise<unknown> = Promise.resolve();

  constructor(host: Pick<Host, "now">) {
    this.#host = host;
  }

  /**
   * Returns the result of `matches`, or throws `resourceExhausted` without calling it. Comparisons run one
   * at a time, so that a right password has its refund before the next one pays.
   */
  compare(
    attempt: { readonly address: string; readonly hash: string },
    matches: () => Promise<boolean>,
  ): Promise<boolean> {
    const compared = this.#latest.then(async () => {
      const bcryptCost = costOf(attempt.hash);
      // A costly hash from an earlier release or a snapshot still works, but must not use up others' budget.
      const isPersistent = bcryptCost > AFFORDABLE_COST_MAX;
      const guess = {
        address: attempt.address,
        cost: 2 ** (bcryptCost - USUAL_COST),
        isPersistent,
      };
      const payment = this.#guesses.pay(guess, this.#host.now());
      if (payment === undefined) {
        throw new RpcError("resourceExhausted", "too many sign-ins have failed: try again later", {
          code: "rateLimited",
        });
      }
      const isRight = await matches();
      if (isRight) payment.refund();
      return isRight;
    });
    this.#latest = compared.catch(() => undefined);
    return compared;
  }
}

/** Throws `invalidArgument` for a hash that such a host must not store. */
export function checkAffordable(hash: string): void {
  const cost = costOf(hash);
  if (cost <= AFFORDABLE_COST_MAX) return;
  const text = `hashedPassword has the bcrypt cost ${cost}, which would stall a Durable Object`;
  throw new RpcError("invalidArgument", `${text}: use at most ${AFFORDABLE_COST_MAX}`, {
    code: "invalidArgument",
  });
}

/** An unknown user has no hash. It pays the usual cost, so that refusals don't tell which users exist. */
function costOf(hash: string): number {
  return Number(/^\$2\w?\$(\d\d)\$/.exec(hash)?.[1] ?? USUAL_COST);
}
