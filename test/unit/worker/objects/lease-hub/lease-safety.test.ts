/**
 * Lease safety through the edge: the production client and hub over a model of the cluster, in
 * virtual time. Timers fire a minute late, members are partitioned or slow, and the hub's clock
 * jumps by a day; the hub is evicted or runs twice. After each step, no client may assume a later
 * expiry than the cluster has granted.
 */
import { array, assert, property, constantFrom, double, nat, record } from "fast-check";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { LeaseKeeper } from "../../../../../shared/sdk/client/store/lease.ts";
import { defaultPlatform } from "../../../../../shared/transport/platform.ts";
import { confirmed } from "../../../../../worker/upstream/lease-hubs.ts";
import type { Renewed } from "../../../../../worker/objects/lease-hub/renewal-batcher.ts";
import { HEADER, HubIncarnation, LeaseWorld } from "../../../../support/clients/lease-world.ts";
import type { Drift } from "../../../../support/clients/lease-world.ts";

const TTL_SECONDS = 5;
const CLIENTS = 3;
const DAY = 86_400_000;
/** Deliberate bugs in the hub, each of which the same check must catch. */
type Mistake = "none" | "invents success" | "answers from memory" | "keeps deadlines by its clock";

interface Step {
  readonly what: "cut" | "lose" | "slow" | "late" | "jump" | "evict" | "twin" | "heal";
  /** The magnitude of the fault, from 0 to 100. */
  readonly size: number;
  /** Milliseconds until the next step. */
  readonly passes: number;
}

/** A model of the cluster's leases. A TTL counts from the request's arrival, by the cluster's clock. */
class Lessor {
  readonly #rate: number;
  readonly #until = new Map<bigint, number>();
  #next = 1n;

  constructor(rate: number) {
    this.#rate = rate;
  }

  /** Returns the lease's expiry in true time, or 0 if there is no such lease. */
  until(id: bigint): number {
    return this.#until.get(id) ?? 0;
  }

  grant(): bigint {
    const id = this.#next++;
    this.#until.set(id, Date.now() + (TTL_SECONDS * 1000) / this.#rate);
    return id;
  }

  renew(ids: readonly bigint[]): Renewed {
    const ttlSeconds = ids.map((id) => {
      if (this.until(id) <= Date.now()) return 0;
      this.#until.set(id, Date.now() + (TTL_SECONDS * 1000) / this.#rate);
      return TTL_SECONDS;
    });
    return { ttlSeconds, header: HEADER };
  }
}

class World extends LeaseWorld {
  protected readonly ttlSeconds = TTL_SECONDS;
  readonly lessor: Lessor;
  readonly #mistake: Mistake;
  #hubs: HubIncarnation[] = [];
  #turn = 0;
  #late = 0;
  #hubClock = 0;

  constructor(drift: Drift, mistake: Mistake) {
    super(drift);
    this.lessor = new Lessor(drift.cluster);
    this.#mistake = mistake;
    this.#hubs = [this.#incarnation()];
  }

  #incarnation(): HubIncarnation {
    const remembered = new Map<bigint, { confirmedAt: number; deadline: number }>();
    const now = (): number => this.#hubNow();
    const renew = (ids: readonly bigint[]) => this.#renewWithMistake(ids, remembered);
    return new HubIncarnation({ now, renew }, () => this.#late);
  }

  #hubNow(): number {
    return Date.now() + this.#hubClock;
  }

  #renew(ids: readonly bigint[]): Promise<Renewed> {
    return this.travel(() => this.lessor.renew(ids));
  }

  async #renewWithMistake(
    ids: readonly bigint[],
    remembered: Map<bigint, { confirmedAt: number; deadline: number }>,
  ): Promise<Renewed> {
    if (this.#mistake === "answers from memory") {
      const fresh = (id: bigint): boolean =>
        Date.now() - (remembered.get(id)?.confirmedAt ?? -Infinity) < 3000;
      if (ids.every(fresh)) return { ttlSeconds: ids.map(() => TTL_SECONDS), header: HEADER };
    }
    try {
      const renewed = await this.#renew(ids);
      for (const id of ids) {
        const deadline = this.#hubNow() + TTL_SECONDS * 1000 - this.slow - 1000;
        remembered.set(id, { confirmedAt: Date.now(), deadline });
      }
      return renewed;
    } catch (error) {
      if (this.#mistake === "invents success") {
        return { ttlSeconds: ids.map(() => TTL_SECONDS), header: HEADER };
      }
      if (this.#mistake === "keeps deadlines by its clock") {
        const left = (id: bigint): number =>
          Math.floor(((remembered.get(id)?.deadline ?? 0) - this.#hubNow()) / 1000);
        if (ids.every((id) => left(id) > 0)) return { ttlSeconds: ids.map(left), header: HEADER };
      }
      throw error;
    }
  }

  /** Renews like the edge's routes: through the hub, or directly if it was evicted. */
  protected async keepAlive(ids: readonly bigint[]): Promise<readonly number[]> {
    const hub = this.#hubs[this.#turn++ % this.#hubs.length] as HubIncarnation;
    const answer = await hub.keepAlive(ids).catch(() => undefined);
    return (answer === undefined ? await this.#renew(ids) : confirmed(answer)).ttlSeconds;
  }

  protected grant(): bigint {
    return this.lessor.grant();
  }

  protected until(id: bigint): number {
    return this.lessor.until(id);
  }

  client(place: number): void {
    const platform = { ...defaultPlatform(), now: this.clientClock() };
    const keeper = new LeaseKeeper(this.caller, platform);
    this.hold(place, () => keeper.grant({ ttl: TTL_SECONDS }), 100);
  }

  strike({ what, size }: Step): void {
    switch (what) {
      case "cut":
        this.cutUntil = Date.now() + size * 200;
        return;
      case "lose":
        this.loseUntil = Date.now() + size * 200;
        return;
      case "slow":
        this.slow = size * 100;
        return;
      case "late":
        this.#late = size * 600;
        return;
      case "jump":
        this.#hubClock += (size - 50) * (DAY / 50);
        return;
      case "evict": {
        for (const hub of this.#hubs) hub.evict();
        this.#hubs = [this.#incarnation()];
        return;
      }
      case "twin":
        this.#hubs = [...this.#hubs.slice(-1), this.#incarnation()];
        return;
      case "heal":
        this.cutUntil = this.loseUntil = this.slow = this.#late = 0;
    }
  }
}

const steps = array(
  record({
    what: constantFrom<Step["what"]>(
      ...(["cut", "lose", "slow", "late", "jump", "evict", "twin", "heal", "heal"] as const),
    ),
    size: nat(100),
    passes: nat(4000),
  }),
  { minLength: 8, maxLength: 16 },
);
/** The client's margin covers a clock drift of 1 %. */
const rates = record({
  client: double({ min: 0.996, max: 1.004, noNaN: true }),
  cluster: double({ min: 0.996, max: 1.004, noNaN: true }),
});

const NO_DRIFT: Drift = { client: 1, cluster: 1 };
const CHECK_EVERY = 200;

/** Throws if a client assumes its lease for too long. Returns how often any client held a lease. */
async function run(drift: Drift, each: readonly Step[], mistake: Mistake): Promise<number> {
  vi.clearAllTimers();
  const world = new World(drift, mistake);
  for (let place = 0; place < CLIENTS; place += 1) world.client(place);
  for (const step of each) {
    for (let passed = 0; passed <= step.passes; passed += CHECK_EVERY) {
      await vi.advanceTimersByTimeAsync(CHECK_EVERY);
      const violation = world.violation();
      if (violation !== undefined) throw new Error(violation);
    }
    world.strike(step);
  }
  return world.beliefs;
}

describe("belief in a lease", () => {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"] });
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  test("is never longer than what the cluster granted, whatever happens to hub, members and clocks", async () => {
    let beliefs = 0;
    await assert(
      property(rates, steps, async (drift, each) => {
        beliefs += await run(drift, each, "none");
      }),
      { numRuns: 40 },
    );
    expect(beliefs).toBeGreaterThan(1000);
  });

  test("lasts while nothing is wrong but the hub's clock and its incarnations", async () => {
    const odd = (["jump", "evict", "twin", "jump", "evict"] as const).map((what, position) => ({
      what,
      size: position * 20,
      passes: 6000,
    }));
    const beliefs = await run({ client: 1.004, cluster: 0.996 }, odd, "none");
    // Every client held its lease at every check.
    expect(beliefs).toBe(CLIENTS * odd.length * (6000 / CHECK_EVERY + 1));
  });

  test.each<[name: string, Mistake, Drift]>([
    ["a hub that invents success when its peers are silent", "invents success", NO_DRIFT],
    ["a hub that answers from memory", "answers from memory", NO_DRIFT],
    ["a hub that keeps deadlines by its clock", "keeps deadlines by its clock", NO_DRIFT],
    ["clocks further apart than the margin", "none", { client: 0.9, cluster: 1.1 }],
  ])("negative control: %s is caught", async (_name, mistake, drift) => {
    const found = assert(
      property(steps, async (each) => {
        await run(drift, each, mistake);
      }),
      { numRuns: 200, seed: 1, endOnFailure: true },
    );
    const message: unknown = expect.stringContaining("too long");
    await expect(found).rejects.toMatchObject({ cause: { message } });
  });
});
