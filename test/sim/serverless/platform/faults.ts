/**
 * The faults of the simulated platform. Most strike at a call, so every step of a protocol is as likely
 * to be hit as any other, however short it is. Each run draws its own rates and a subset of the faults.
 * A rule that only a rare coincidence would test gets an `Aim` from its scenario.
 */
import type { Prng } from "../../../../shared/base/prng.ts";
import type { World } from "../../../../shared/sdk/testing/simulation/virtual-time.ts";
import type { Strike } from "../../world/nemesis.ts";
import type { Call, Fate } from "./platform.ts";
import type { SimObject } from "./sim-object.ts";

const CALL_FAULTS = [
  "lost request",
  "lost response",
  "late request",
  "late response",
  "crash of the callee",
  "crash of the caller",
  "second instance of the callee",
  "second instance of the caller",
  "outage of the callee",
] as const;

type CallFault = (typeof CALL_FAULTS)[number] | "late request of a crashed caller";

/** A fault that a scenario wants at a certain call, whichever faults the run has drawn. */
export interface Aim {
  readonly kind: CallFault;
  readonly probability: number;
  /** The delay of a late or lost message, at most `DELAY_MILLISECONDS_MAX`. */
  readonly milliseconds: number;
}

/** Longer than every deadline of a control call, so that a caller has moved on when its call arrives. */
export const DELAY_MILLISECONDS_MAX = 25_000;
const OUTAGE_MILLISECONDS_MAX = 8000;
/** Raft's and the clients' calls are the majority, and other runs cover them, so fewer of them are hit. */
const DATA_CALL_SHARE = 0.15;
/** The probability of a fault at a call that the scenario favors, whatever the run's rate is. */
const FAVORED_RATE = 0.35;

export class Faults {
  readonly strikes: Strike[] = [];
  isActive = false;
  /** A scenario names the few calls on which its rules depend, and more of those are hit. */
  isFavored: (call: Call) => boolean = () => false;
  aimAt: (call: Call) => Aim | undefined = () => undefined;
  readonly #world: World;
  readonly #prng: Prng;
  readonly #only: ReadonlySet<number> | undefined;
  readonly #kinds: readonly CallFault[];
  readonly #rate: number;
  readonly #latencyMax: number;
  readonly #flushMax: number;
  #drawn = 0;

  /** With `only`, just the strikes with these numbers happen. */
  constructor(world: World, only: readonly number[] | undefined) {
    const prng = world.prng.fork();
    this.#world = world;
    this.#prng = prng;
    this.#only = only && new Set(only);
    this.#kinds = ["late request", ...CALL_FAULTS.filter(() => prng.chance(0.5))];
    this.#rate = prng.pick([0.02, 0.05, 0.12]);
    this.#latencyMax = prng.pick([5, 30, 100]);
    this.#flushMax = prng.pick([2, 10, 40]);
  }

  /** Returns whether a fault happens now, and records it if so. */
  strike(name: string, probability = 1): boolean {
    if (!this.isActive || !this.#prng.chance(probability)) return false;
    this.#drawn += 1;
    if (this.#only?.has(this.#drawn) === false) return false;
    this.strikes.push({ number: this.#drawn, name });
    this.#world.note(`strike ${this.#drawn}: ${name}`);
    return true;
  }

  flushMilliseconds(): number {
    return this.#prng.between(1, this.#flushMax);
  }

  /** An object may crash when its writes are durable, and nothing that follows them has left. */
  committed(object: SimObject): void {
    if (this.strike(`crash after a commit: ${object.name}`, this.#rate / 20)) object.crash();
  }

  fateOf(call: Call): Fate {
    const { from, to } = call;
    const prng = this.#prng;
    const world = this.#world;
    const leg = () => ({ milliseconds: prng.between(1, this.#latencyMax) });
    const fate = { request: leg(), response: leg() };
    const fault = this.#faultAt(call);
    if (fault === undefined) return fate;
    const { kind, milliseconds } = fault;
    // It is before, during or after the flush of what the call writes.
    const soon = (run: () => void) => () =>
      void world.schedule(prng.below(2 * this.#flushMax), run);
    const fates: Record<CallFault, Partial<Fate>> = {
      "lost request": { request: { milliseconds, isLost: true } },
      "lost response": { response: { milliseconds, isLost: true } },
      "late request": { request: { milliseconds } },
      "late request of a crashed caller": { request: { milliseconds } },
      "late response": { response: { milliseconds } },
      "crash of the callee": { arrived: soon(() => to.crash()) },
      "crash of the caller": {
        request: prng.chance(0.3) ? { milliseconds } : fate.request,
      },
      "second instance of the callee": { arrived: soon(() => to.instance?.supersede()) },
      "second instance of the caller": {
        response: { milliseconds },
        arrived: () => from.supersede(),
      },
      "outage of the callee": {
        arrived: soon(() => {
          to.downUntil = Math.max(to.downUntil, world.now + prng.below(OUTAGE_MILLISECONDS_MAX));
        }),
      },
    };
    // Its call is in flight, or just answered, and may arrive after its successor's.
    if (kind === "crash of the caller" || kind === "late request of a crashed caller") {
      world.schedule(prng.below(this.#latencyMax), () => from.kill());
    }
    return { ...fate, ...fates[kind] };
  }

  #faultAt(call: Call): Omit<Aim, "probability"> | undefined {
    const { from, to, label } = call;
    const prng = this.#prng;
    const where = `${from.name} > ${to.name} ${label}`;
    const aim = this.aimAt(call);
    if (aim !== undefined && this.strike(`${aim.kind}: ${where}`, aim.probability)) return aim;
    const kind = prng.pick(this.#kinds);
    const isData = !label.includes(" ") || label === "fetch link";
    const rate = this.isFavored(call) ? FAVORED_RATE : this.#rate * (isData ? DATA_CALL_SHARE : 1);
    if (!this.strike(`${kind}: ${where}`, rate)) return undefined;
    return { kind, milliseconds: prng.below(prng.pick([500, 5000, DELAY_MILLISECONDS_MAX])) };
  }
}
