/**
 * Bounds the watches of a member, and of each of its connections. A connection may not hold more
 * than the member has left. So a client that leaks watches gets at most half of them, a second one
 * half of the rest, and the others can still watch.
 */
import { RpcError } from "../../../api/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { WatchCreate, WatchResponse } from "../../services.ts";

export interface WatchLimits {
  /** The watches of all connections together. */
  readonly total: number;
  readonly perConnection: number;
  /** The names of the settings for `total` and `perConnection`, if the host has them. */
  readonly totalSetting?: string | undefined;
  readonly setting?: string | undefined;
}

const DEFAULT_LIMITS: WatchLimits = {
  total: LIMITS.durableWatchesMax,
  perConnection: LIMITS.watchesPerConnectionMax,
};

/** A watch counts once more for each this many bytes of its keys: about what a watch takes. */
const KEY_BYTES_PER_WATCH = 1024;
const TOO_MANY = "too many watches";

type Keys = Pick<WatchCreate, "key" | "rangeEnd">;

export class WatchBudget {
  readonly #limits: WatchLimits;
  readonly #byConnection = new WeakMap<object, number>();
  #total = 0;

  constructor(limits = DEFAULT_LIMITS) {
    this.#limits = limits;
  }

  /** The watches that fit in the member. */
  get max(): number {
    return this.#limits.total;
  }

  /** Returns why the connection can't have this watch too, or undefined if it can. */
  refusal(connection: object, watch: Keys): string | undefined {
    const { total, totalSetting, perConnection, setting } = this.#limits;
    const held = this.#byConnection.get(connection) ?? 0;
    const wanted = held + weightOf(watch);
    if (wanted > perConnection) {
      return `${TOO_MANY}: the limit is ${perConnection} per connection: ${adviceWith(setting)}`;
    }
    if (wanted <= total - this.#total) return undefined;
    return `${TOO_MANY}: this connection has ${held}, its share of the ${total} that fit in the member's memory: ${adviceWith(totalSetting)}`;
  }

  take(connection: object, watch: Keys): void {
    this.#add(connection, weightOf(watch));
  }

  release(connection: object, watch: Keys): void {
    this.#add(connection, -weightOf(watch));
  }

  #add(connection: object, weight: number): void {
    this.#byConnection.set(connection, (this.#byConnection.get(connection) ?? 0) + weight);
    this.#total += weight;
  }
}

function adviceWith(setting: string | undefined): string {
  const advice = "cancel those that are no longer needed";
  return setting === undefined ? advice : `${advice}, or raise ${setting}`;
}

function weightOf({ key, rangeEnd }: Keys): number {
  return 1 + Math.floor((key.length + rangeEnd.length) / KEY_BYTES_PER_WATCH);
}

/** Returns the error of a call whose own watch was refused by the budget. */
export function budgetError({ cancelReason }: WatchResponse): RpcError | undefined {
  if (!cancelReason.startsWith(TOO_MANY)) return undefined;
  return new RpcError("resourceExhausted", cancelReason, { code: "limitExceeded" });
}
