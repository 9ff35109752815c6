/**
 * Verifies passwords, at sign-in and for callers that send HTTP Basic credentials (RFC 7617) with
 * every call. bcrypt takes a tenth of a second, so results are cached: the credentials' SHA-256 maps
 * to the password hash that they were compared with. A new password or the user's deletion therefore
 * invalidates them on every member that has applied it.
 *
 * Wrong credentials are cached too. A client that repeats an outdated password learns nothing new,
 * so it is refused without a comparison, and takes no turn from the right password.
 */
import { rpcError } from "../../../api/errors.ts";
import { setNewest } from "../../../base/bounded-map.ts";
import { EMPTY, equalBytes, hexOf, textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { pauseOn } from "../../host.ts";
import type { Host } from "../../host.ts";
import type { SignInConfig } from "../../peer.ts";
import type { CallContext, NameAndPassword } from "../../services.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { BcryptBudget } from "./bcrypt-budget.ts";
import { PasswordGate, PASSWORD_REFUSAL_MILLISECONDS } from "./password-gate.ts";

/** Verified passwords that a member caches, for callers that present one with every call. */
const PASSWORDS_KNOWN_MAX = 10_000;

type Caller = Pick<CallContext, "from" | "onCancel">;

/** The auth revision at which a password matched. */
interface Match {
  readonly revision: number;
}

/** One comparison, for all callers that present the same credentials meanwhile. */
interface Verification {
  readonly match: Promise<Match>;
  /** Called when one of them has gone. The last one withdraws a comparison that still waits. */
  leave(): void;
  callers: number;
}

export class Passwords {
  readonly #host: Host;
  readonly #state: StateMachine;
  readonly #gate: PasswordGate;
  readonly #budget: BcryptBudget | undefined;
  readonly #ownUser: NameAndPassword | undefined;
  /** The password hash that each cached credential matched, or failed to match; oldest first. */
  readonly #known = new Map<string, Bytes>();
  readonly #wrong = new Map<string, Bytes>();
  readonly #inFlight = new Map<string, Verification>();
  readonly #keys = new WeakMap<NameAndPassword, string>();

  constructor(host: Host, state: StateMachine, config: SignInConfig) {
    this.#host = host;
    this.#state = state;
    this.#gate = new PasswordGate(host);
    this.#budget = config.blocksEventLoop === true ? new BcryptBudget(host) : undefined;
    this.#ownUser = config.ownUser;
  }

  /** Returns the auth revision at which the password matched. Rejects if it is wrong. */
  async check(presented: NameAndPassword, caller: Caller): Promise<number> {
    return (await this.#check(presented, caller)).revision;
  }

  /** Verifies and caches the credentials. Rejects if they are wrong. */
  async admit(presented: NameAndPassword, caller: Caller): Promise<void> {
    await this.#check(presented, caller);
  }

  /** Whether the credentials need no comparison: they are cached and still valid, or the host's own. */
  isKnown(presented: NameAndPassword, { from }: Caller): boolean {
    const now = this.#state.users.user(presented.name)?.passwordHash;
    if (now === undefined) return false;
    const key = this.#keyOf(presented);
    const own = from === undefined ? this.#ownUser : undefined;
    if (own !== undefined && key === this.#keyOf(own)) return true;
    return this.#hasMatched(presented, now);
  }

  #hasMatched(presented: NameAndPassword, passwordHash: Bytes): boolean {
    const known = this.#known.get(this.#keyOf(presented));
    return known !== undefined && equalBytes(known, passwordHash);
  }

  async #check(presented: NameAndPassword, caller: Caller): Promise<Match> {
    const { users } = this.#state;
    const wrong = this.#wrong.get(this.#keyOf(presented));
    const now = users.user(presented.name)?.passwordHash ?? EMPTY;
    if (wrong !== undefined && equalBytes(wrong, now)) {
      await pauseOn(this.#host, PASSWORD_REFUSAL_MILLISECONDS);
      throw rpcError("authFailed");
    }
    // A comparison with an earlier password says nothing to a caller that has seen the change.
    const key = `${this.#keyOf(presented)} ${users.revision}`;
    const verification = this.#inFlight.get(key) ?? this.#begin(key, presented, caller);
    verification.callers += 1;
    caller.onCancel(() => verification.leave());
    return verification.match;
  }

  #begin(key: string, presented: NameAndPassword, { from = "" }: Caller): Verification {
    let abandon: (() => void) | undefined;
    const attempt = {
      name: presented.name,
      address: from.replace(/:\d+$/, ""),
      onAbandoned: (callback: () => void) => void (abandon = callback),
    };
    const forget = (): void => {
      if (this.#inFlight.get(key) === verification) this.#inFlight.delete(key);
    };
    const verification: Verification = {
      match: this.#gate
        .try(attempt, () => this.#compare(presented, attempt.address))
        .finally(forget),
      callers: 0,
      leave: () => {
        verification.callers -= 1;
        if (verification.callers > 0) return;
        forget();
        abandon?.();
      },
    };
    this.#inFlight.set(key, verification);
    return verification;
  }

  async #compare(presented: NameAndPassword, address: string): Promise<Match> {
    const { name, password } = presented;
    const { users } = this.#state;
    const { revision } = users;
    const user = users.user(name);
    if (user !== undefined && user.passwordHash === undefined) throw rpcError("noPasswordUser");
    const passwordHash = user?.passwordHash ?? EMPTY;
    const hash = textOf(passwordHash);
    const compare = async (): Promise<boolean> =>
      hash !== "" && this.#host.passwords.matches(password, hash);
    // Guessers may have emptied the budget, so credentials that have matched this hash don't need it.
    const matches =
      this.#budget === undefined
        ? await compare()
        : this.#hasMatched(presented, passwordHash) ||
          (await this.#budget.compare({ address, hash }, compare));
    if (!matches) {
      setNewest(this.#wrong, this.#keyOf(presented), passwordHash, PASSWORDS_KNOWN_MAX);
      this.#host.report("warn", "a sign-in was refused", { "user-name": name });
      throw rpcError("authFailed");
    }
    setNewest(this.#known, this.#keyOf(presented), passwordHash, PASSWORDS_KNOWN_MAX);
    return { revision };
  }

  #keyOf(presented: NameAndPassword): string {
    let key = this.#keys.get(presented);
    if (key === undefined) {
      const hasher = this.#host.sha256();
      hasher.update(utf8(JSON.stringify([presented.name, presented.password])));
      key = hexOf(hasher.digest());
      this.#keys.set(presented, key);
    }
    return key;
  }
}
