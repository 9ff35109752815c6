/**
 * Service registration, discovery and client-side load balancing. Keys and values follow etcd's
 * `naming/endpoints`, so gRPC resolvers in Go see the same addresses.
 */
import { RpcError } from "../../../api/errors.ts";
import { checkOptions, nameFrom, textFrom } from "../../../api/arguments.ts";
import { cancelable } from "../store/cancelable-iterator.ts";
import { defaultPlatform } from "../../../transport/platform.ts";
import type { Store } from "../store/store.ts";
import { json } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import { LiveRange } from "../live/live.ts";
import { stayPresent } from "./session.ts";
import type { AnyStore, Session, SessionOptions } from "./session.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { Opaque } from "../data/opaque.ts";

/** How long a failed endpoint of a service is skipped. */
const REST_MILLISECONDS = 5000;

/** One instance of a service. */
export interface ServiceEndpoint {
  /** Where the instance listens, such as "10.0.0.7:8080". It is unique within the service. */
  readonly address: string;
  /** Any JSON value, for the service's clients. */
  readonly metadata?: unknown;
}

/** An endpoint in etcd's format. `Op` 0 means "add". */
interface StoredEndpoint {
  readonly Op: 0;
  readonly Addr: string;
  readonly Metadata?: unknown;
}

/** An endpoint's registration. `await using` removes it at the end of the scope. */
export interface Registration extends AsyncDisposable {
  /** Removes the endpoint. */
  unregister(): Promise<void>;
}

/**
 * Registers an endpoint until `unregister` is called or the process dies. If its lease is lost, it
 * registers again.
 *
 * @example
 * ```ts
 * await using registration = await register(store, "api", { address: "10.0.0.7:8080" });
 * ```
 * @throws {RpcError} If the first registration fails.
 */
export async function register(
  anyStore: AnyStore,
  service: string,
  endpoint: ServiceEndpoint,
  options: SessionOptions = {},
): Promise<Registration> {
  const store = anyStore.as(json<StoredEndpoint>());
  const { address, metadata } = endpoint;
  const key = `${textFrom(service, "a service")}/${textFrom(address, "an address")}`;
  const stored: StoredEndpoint = {
    Op: 0,
    Addr: address,
    ...(metadata === undefined ? {} : { Metadata: metadata }),
  };
  const offer = ({ lease }: Session): Promise<unknown> => store.put(key, stored, { lease });
  const presence = await stayPresent(store, offer, options);
  const unregister = (): Promise<void> => presence.end();
  return { unregister, [Symbol.asyncDispose]: () => presence[Symbol.asyncDispose]() };
}

/** A load-balancing policy. */
export type Balance =
  /** Uses the endpoints in turn. */
  | "roundRobin"
  /** Picks two endpoints at random, and uses the one with fewer calls in flight. */
  | "leastBusy";

/**
 * Follows the endpoints of a service and balances calls over them.
 *
 * @example
 * ```ts
 * const services = new Services(store, "api");
 * await services.ready;
 * const response = await services.use(({ address }) => fetch(`http://${address}/`));
 * ```
 */
export class Services extends Opaque implements AsyncIterable<readonly ServiceEndpoint[]> {
  /** Resolves once the endpoints have been read. */
  readonly ready: Promise<void>;
  readonly #live: LiveRange<StoredEndpoint>;
  readonly #balance: Balance;
  readonly #restMilliseconds: number;
  readonly #platform = defaultPlatform();
  readonly #busy = new Map<string, number>();
  /** Addresses that failed, each with the time until which it is skipped. */
  readonly #resting = new Map<string, number>();
  #turn = 0;

  constructor(
    anyStore: AnyStore,
    service: string,
    options: WaitOptions & {
      /** The load-balancing policy; "roundRobin" by default. */
      readonly balance?: Balance | undefined;
      /** How long an endpoint is skipped after a failure, as long as there are others. */
      readonly restMilliseconds?: number | undefined;
    } = {},
  ) {
    super();
    checkOptions(options, ["balance", "restMilliseconds"]);
    const { balance = "roundRobin", restMilliseconds, ...wait } = options;
    const store: Store<StoredEndpoint> = anyStore.as(json<StoredEndpoint>());
    this.#live = new LiveRange(store, { prefix: `${textFrom(service, "a service")}/` }, wait);
    this.#balance = nameFrom(balance, ["roundRobin", "leastBusy"], "balance");
    this.#restMilliseconds = restMilliseconds ?? REST_MILLISECONDS;
    this.ready = this.#live.ready;
  }

  /** The endpoints that are currently registered. */
  get current(): readonly ServiceEndpoint[] {
    return endpointsIn(this.#live.current);
  }

  /** Stops following the service. */
  close(): void {
    this.#live.close();
  }

  /** Yields the endpoints now and after each change. */
  [Symbol.asyncIterator](): AsyncGenerator<readonly ServiceEndpoint[], void, void> {
    const states = this.#live[Symbol.asyncIterator]();
    return cancelable(endpointsOf(states), () => void states.return());
  }

  /** Returns the next endpoint to call, or undefined if none is registered. */
  pick(): ServiceEndpoint | undefined {
    const all = this.current;
    const now = this.#platform.now();
    const rested = all.filter(({ address }) => (this.#resting.get(address) ?? 0) <= now);
    const usable = rested.length > 0 ? rested : all;
    if (this.#balance === "roundRobin") return usable[this.#turn++ % Math.max(1, usable.length)];
    const draw = (): ServiceEndpoint | undefined =>
      usable[Math.floor(this.#platform.random() * usable.length)];
    const one = draw();
    const other = draw();
    if (one === undefined || other === undefined) return one;
    return this.#busyWith(other) < this.#busyWith(one) ? other : one;
  }

  /**
   * Runs `call` with the next endpoint. If it throws, the error is passed on and the endpoint is
   * skipped for a while.
   *
   * @throws {RpcError} `unavailable` if no endpoint is registered.
   */
  async use<Result>(call: (endpoint: ServiceEndpoint) => Promise<Result>): Promise<Result> {
    const endpoint = this.pick();
    if (endpoint === undefined)
      throw new RpcError("unavailable", "the service has no registered endpoint", {
        code: "noServiceEndpoint",
      });
    const { address } = endpoint;
    this.#busy.set(address, this.#busyWith(endpoint) + 1);
    try {
      const result = await call(endpoint);
      this.#resting.delete(address);
      return result;
    } catch (error) {
      this.#resting.set(address, this.#platform.now() + this.#restMilliseconds);
      throw error;
    } finally {
      const busy = this.#busyWith(endpoint) - 1;
      if (busy > 0) this.#busy.set(address, busy);
      else this.#busy.delete(address);
      this.#forget();
    }
  }

  #busyWith({ address }: ServiceEndpoint): number {
    return this.#busy.get(address) ?? 0;
  }

  /** Drops the failure records of addresses that are no longer registered. */
  #forget(): void {
    const offered = new Set(this.current.map(({ address }) => address));
    for (const address of this.#resting.keys()) {
      if (!offered.has(address)) this.#resting.delete(address);
    }
  }
}

async function* endpointsOf(
  states: AsyncIterable<ReadonlyMap<string, Entry<StoredEndpoint>>>,
): AsyncGenerator<readonly ServiceEndpoint[], void, void> {
  for await (const entries of states) yield endpointsIn(entries);
}

/** Parses the endpoints. Malformed values are skipped, since anybody may write below the prefix. */
function endpointsIn(
  entries: ReadonlyMap<string, Entry<StoredEndpoint>>,
): readonly ServiceEndpoint[] {
  return [...entries.values()].flatMap((entry) => {
    try {
      const { Addr: address, Metadata: metadata } = entry.value;
      if (typeof address !== "string") return [];
      return metadata === undefined ? { address } : { address, metadata };
    } catch {
      return [];
    }
  });
}
