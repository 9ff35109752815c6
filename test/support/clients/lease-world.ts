/**
 * The base of the lease simulations, which check that a client never trusts a lease that has
 * expired. It runs production clients over a network that partitions, delays and loses responses.
 * Subclasses add the cluster and the hubs. Vitest's fake timers are the true time.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { deadlineError } from "../../../shared/transport/caller.ts";
import type { CallOptions, Caller } from "../../../shared/transport/caller.ts";
import type { Lease } from "../../../shared/sdk/client/store/lease.ts";
import type {
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
} from "../../../shared/wire/link.ts";
import type { HubResponse } from "../../../worker/upstream/hub-stub.ts";
import { RenewalBatcher, type HubHost } from "../../../worker/objects/lease-hub/renewal-batcher.ts";

export const HEADER = { revision: 1, raftTerm: 1 };

export const unavailable = (): RpcError => new RpcError("unavailable", "cut off");
export const pause = (milliseconds: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, milliseconds));

export interface Drift {
  /** The clocks' rates, relative to the true time. */
  readonly client: number;
  readonly cluster: number;
}

/** One incarnation of a lease hub. When it is evicted, its pending callers get only an error. */
export class HubIncarnation {
  readonly #batcher: RenewalBatcher;
  readonly #evicted: Promise<never>;
  evict = (): void => undefined;

  /** `late` returns the current delay of its timers in milliseconds. */
  constructor(host: Omit<HubHost, "after">, late: () => number = () => 0) {
    this.#evicted = new Promise<never>((_, reject) => {
      this.evict = () => reject(new Error("the object was evicted"));
    });
    this.#evicted.catch(() => undefined);
    this.#batcher = new RenewalBatcher({
      ...host,
      after: (milliseconds, run) => {
        const timer = setTimeout(run, milliseconds + late());
        return () => clearTimeout(timer);
      },
    });
  }

  keepAlive(ids: readonly bigint[]): Promise<HubResponse> {
    return Promise.race([this.#batcher.keepAlive(ids), this.#evicted]);
  }
}

export abstract class LeaseWorld {
  readonly #clientRate: number;
  readonly #held = new Map<number, Lease>();
  /** Until these times, requests don't reach the members or responses don't come back. */
  protected cutUntil = 0;
  protected loseUntil = 0;
  /** Extra latency in milliseconds. */
  protected slow = 0;
  /** How often `violation` found a client that trusted a lease. */
  beliefs = 0;

  constructor({ client }: Drift) {
    this.#clientRate = client;
  }

  protected abstract readonly ttlSeconds: number;
  /** Grants a lease in the cluster. */
  protected abstract grant(): bigint;
  /** Sends a renewal from the client. */
  protected abstract keepAlive(ids: readonly bigint[]): Promise<readonly number[]>;
  /** Returns the true time at which the cluster expires a lease, or 0 if it doesn't exist. */
  protected abstract until(id: bigint): number;

  /** Makes a round trip to the members, subject to all network faults. */
  protected async travel<Answer>(answer: () => Answer): Promise<Answer> {
    await pause(5 + this.slow / 2);
    if (Date.now() < this.cutUntil) throw unavailable();
    const answered = answer();
    await pause(5 + this.slow);
    if (Date.now() < this.loseUntil) throw unavailable();
    return answered;
  }

  protected readonly caller: Caller = {
    call: async <Method extends LinkMethod>(
      request: LinkRequestOf<Method>,
      { timeoutMilliseconds = 10_000 }: CallOptions = {},
    ) => {
      const answered = this.#answer(request as LinkRequest);
      answered.catch(() => undefined);
      let timer: ReturnType<typeof setTimeout> | undefined;
      const late = new Promise<never>((_, reject) => {
        timer = setTimeout(() => reject(deadlineError({ write: false })), timeoutMilliseconds);
      });
      const first = await Promise.race([answered, late]).finally(() => clearTimeout(timer));
      return first as unknown as LinkResponseOf<Method>;
    },
    watch: () => Promise.reject(unavailable()),
    close: () => undefined,
  };

  async #answer(
    request: LinkRequest,
  ): Promise<LinkResponseOf<"leaseKeepAlive"> | LinkResponseOf<"leaseGrant">> {
    if (request.method === "leaseKeepAlive") {
      const ttlSeconds = await this.keepAlive(request.ids);
      return { method: "leaseKeepAlive", ttlSeconds, header: HEADER };
    }
    await pause(5 + this.slow / 2);
    const id = this.grant();
    await pause(5 + this.slow);
    return { method: "leaseGrant", id, ttlSeconds: this.ttlSeconds, header: HEADER };
  }

  /** Creates a client's clock, which starts now. */
  protected clientClock(): () => number {
    const zero = Date.now();
    return () => (Date.now() - zero) * this.#clientRate;
  }

  /**
   * Runs a client that always wants a lease. `rest` is its backoff after a failure, in
   * milliseconds.
   */
  protected hold(place: number, take: () => Promise<Lease>, rest: number): void {
    const hold = async (): Promise<void> => {
      try {
        const lease = await take();
        this.#held.set(place, lease);
        await lease.lost;
      } catch {
        await pause(rest);
      }
      void hold();
    };
    void hold();
  }

  /** Removes a client that has gone. */
  protected forget(place: number): void {
    this.#held.delete(place);
  }

  /** Describes the first client that trusts its lease for longer than the cluster has granted. */
  violation(): string | undefined {
    for (const lease of this.#held.values()) {
      const remaining = lease.remainingMilliseconds() / this.#clientRate;
      if (remaining === 0) continue;
      this.beliefs += 1;
      const excess = Date.now() + remaining - this.until(lease.id);
      if (excess > 0) return `lease ${lease.id} is believed in for ${excess} ms too long`;
    }
    return undefined;
  }
}
