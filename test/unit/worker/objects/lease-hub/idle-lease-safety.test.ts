/**
 * The owner of an idle lease never assumes a later expiry than the cluster has granted, whatever
 * happens to hubs, sockets, alarms and leaders. And a dead owner's lease expires soon. Both hold
 * for one and for two levels of hubs. Each negative control drops one rule, and the same check
 * catches it.
 *
 * @module-tag slow
 */
import { array, assert, property, constantFrom, double, nat, record } from "fast-check";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { IdleBelief } from "../../../../../shared/sdk/client/coordination/idle-lease.ts";
import { pongOf } from "../../../../../shared/wire/idle-lease.ts";
import {
  HUBS_OF_A_HUB,
  IdleWorld,
  ONE_HUB,
  STRIKES,
} from "../../../../support/clients/idle-world.ts";
import type { Levels, Mistake, Strike } from "../../../../support/clients/idle-world.ts";
import type { Drift } from "../../../../support/clients/lease-world.ts";

const CLIENTS = 4;
const CHECK_EVERY = 5000;
/** A generous timeout, for busy machines. */
const PATIENCE = { timeout: 120_000 };

interface Step {
  readonly what: Strike;
  readonly size: number;
  /** Milliseconds until the next step. */
  readonly passes: number;
}

const steps = array(
  record({ what: constantFrom(...STRIKES, "heal" as const), size: nat(100), passes: nat(120_000) }),
  { minLength: 6, maxLength: 14 },
);
/** The client's margin covers a clock drift of 1 %. */
const rates = record({
  client: double({ min: 0.996, max: 1.004, noNaN: true }),
  cluster: double({ min: 0.996, max: 1.004, noNaN: true }),
});
const QUIET = { what: "heal", size: 0, passes: 165_000 } as const;
const APART: Drift = { client: 0.996, cluster: 1.004 };

/** Throws if a client assumes its lease for too long. Returns how often any client held a lease. */
async function run(
  drift: Drift,
  each: readonly Step[],
  mistake: Mistake,
  levels: Levels,
): Promise<number> {
  vi.clearAllTimers();
  const world = new IdleWorld(drift, mistake, levels);
  for (let place = 0; place < CLIENTS; place += 1) {
    setTimeout(() => world.client(place), place * 13_000);
  }
  for (const step of each) {
    for (let passed = 0; passed <= step.passes; passed += CHECK_EVERY) {
      await vi.advanceTimersByTimeAsync(CHECK_EVERY);
      const violation = world.violation();
      if (violation !== undefined) throw new Error(violation);
    }
    world.strike(step.what, step.size);
  }
  return world.beliefs;
}

describe("belief in an idle lease", () => {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"] });
  });
  afterEach(() => {
    vi.restoreAllMocks();
    vi.useRealTimers();
  });

  test.each([
    ["a hub", ONE_HUB],
    ["three hubs, and one that renews for them", HUBS_OF_A_HUB],
  ])(
    "through %s is never longer than what the cluster granted",
    PATIENCE,
    async (_name, levels) => {
      let beliefs = 0;
      await assert(
        property(rates, steps, async (drift, each) => {
          beliefs += await run(drift, each, "none", levels);
        }),
        { numRuns: 15, endOnFailure: true },
      );
      expect(beliefs).toBeGreaterThan(1000);
    },
  );

  test("a hub that was replaced during a round doesn't confirm it to its successor's clients", async () => {
    const drift = { client: 0.996, cluster: 0.996 };
    const slow = { what: "slow them down", size: 67, passes: 5000 } as const;
    const deploy = { what: "deploy", size: 0, passes: 50_000 } as const;
    expect(await run(drift, [QUIET, slow, deploy, QUIET], "none", ONE_HUB)).toBeGreaterThan(0);
  });

  const wrongClient =
    (heard: (this: IdleBelief, text: string, sentAt: number) => unknown) => () => {
      vi.spyOn(IdleBelief.prototype, "heard").mockImplementation(heard as IdleBelief["heard"]);
    };
  const firstSent = new WeakMap<IdleBelief, { round: string; sentAt: number }>();
  test.each<[name: string, Mistake, prepare?: () => void]>([
    ["a hub that says nothing before it asks the peers", "says nothing before it asks"],
    ["a hub that invents success", "grants what the peers didn't confirm"],
    ["a leader that confirms groups that it doesn't know", "confirms names that it doesn't know"],
    [
      "a client that counts from the ping whose answer said so",
      "none",
      wrongClient((said, sentAt) => (pongOf(said)?.granted === true ? sentAt : undefined)),
    ],
    [
      "a client that believes in the round during which it came",
      "none",
      wrongClient(function heard(said, sentAt) {
        const pong = pongOf(said);
        const first = firstSent.get(this) ?? { round: pong?.round ?? "", sentAt };
        firstSent.set(this, first);
        return pong?.granted === true && pong.round === first.round ? first.sentAt : undefined;
      }),
    ],
  ])("negative control: %s is caught", PATIENCE, async (_name, mistake, prepare) => {
    prepare?.();
    const found = assert(
      property(steps, async (each) => {
        await run(APART, each, mistake, ONE_HUB);
      }),
      { numRuns: 300, seed: 1, endOnFailure: true },
    );
    const message: unknown = expect.stringContaining("too long");
    await expect(found).rejects.toMatchObject({ cause: { message } });
  });

  test.each<[name: string, Mistake, Strike, Levels]>([
    [
      "a hub above the hubs that invents success",
      "grants what the peers didn't confirm",
      "cut off the peers",
      HUBS_OF_A_HUB,
    ],
    [
      "a hub that keeps the leases of the dead",
      "keeps the leases of the dead",
      "kill a client",
      ONE_HUB,
    ],
  ])("negative control: %s is caught", async (_name, mistake, what, levels) => {
    const each = [QUIET, { ...QUIET, what, size: 100 }, QUIET, QUIET, QUIET];
    await expect(run(APART, each, mistake, levels)).rejects.toThrow("too long");
  });

  test(
    "idle clients cost a hub one wake-up a minute, and the peers one short message",
    PATIENCE,
    async () => {
      const clients = 128;
      const world = new IdleWorld({ client: 1, cluster: 1 }, "none");
      for (let place = 0; place < clients; place += 1) {
        setTimeout(() => world.client(place), place * 300);
      }
      // All clients are connected, and the leader knows their groups.
      await vi.advanceTimersByTimeAsync(180_000);
      Object.assign(world.counts, { wakes: 0, messages: 0, ids: 0 });
      await vi.advanceTimersByTimeAsync(600_000);
      // The leases form 4 groups, and each group's name takes two ids.
      expect(world.counts).toEqual({ wakes: 10, messages: 10, ids: 80 });
      expect(world.violation()).toBeUndefined();
      expect(world.beliefs).toBe(clients);
    },
  );
});
