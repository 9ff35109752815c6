/** A lease hub's batching of keepalives, in virtual time. */
import { describe, expect, test } from "vitest";
import { rpcError } from "../../../../../shared/api/errors.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { LeaseGroups, listOf, nameOf } from "../../../../../shared/lease/lease-groups.ts";
import { newLeaseId, tenantOf } from "../../../../../worker/auth/tenant.ts";
import {
  HUB_LIMITS,
  RenewalBatcher,
} from "../../../../../worker/objects/lease-hub/renewal-batcher.ts";
import type { RelayLimits } from "../../../../../worker/objects/relay/relay-core.ts";
import { ManualClock } from "../../../../support/peers/clocks.ts";

/** A lessor for which every positive id exists. */
const EXISTS = { renew: (id: bigint) => (id > 0n ? 10 : 0), isLease: (id: bigint) => id > 0n };
const DAY = 86_400_000;

interface Batch {
  readonly ids: readonly bigint[];
  readonly sentAt: number;
  respond(ttlSeconds: readonly number[] | Error): Promise<void>;
}

/** A keepalive's TTLs or the status of its failure, once it has a response. */
interface Asked {
  told?: readonly number[] | string;
}

/** Returns a hub whose first batch has just left, so that further keepalives gather. */
function start(limits: Partial<RelayLimits> = {}) {
  const clock = new ManualClock();
  const wall = { offset: 0 };
  const batches: Batch[] = [];
  const hub = new RenewalBatcher(
    {
      now: () => clock.now() + wall.offset,
      after: (milliseconds, run) => clock.schedule(milliseconds, run),
      renew: (ids) =>
        new Promise((resolve, reject) => {
          const respond: Batch["respond"] = (ttlSeconds) => {
            if (ttlSeconds instanceof Error) reject(ttlSeconds);
            else resolve({ ttlSeconds, header: { revision: 1, raftTerm: 1 } });
            return clock.settle();
          };
          batches.push({ ids, sentAt: clock.now(), respond });
        }),
    },
    { ...HUB_LIMITS, ...limits },
  );
  const ask = (ids: readonly bigint[]): Asked => {
    const asked: Asked = {};
    void hub.keepAlive(ids).then((response) => {
      asked.told = response.ok ? response.ttlSeconds : response.status;
    });
    return asked;
  };
  const first = { asked: ask([1n]), batch: batches.shift() as Batch };
  return { clock, wall, batches, ask, first };
}

const toldOf = (asked: readonly Asked[]): unknown[] => asked.map(({ told }) => told);
const idsOf = (batches: readonly Batch[]): unknown[] => batches.map(({ ids }) => ids);

describe("lease hub", () => {
  test("a keepalive after a pause leaves at once, and those of the next 75 ms as one message", async () => {
    const { clock, batches, ask, first } = start();
    const asked = [[1n], [2n, 1n], [3n]].map(ask);
    await clock.advance(74);
    expect([first.batch.ids, batches]).toEqual([[1n], []]);
    await clock.advance(1);
    expect(idsOf(batches)).toEqual([[1n, 2n, 1n, 3n]]);
    await batches[0]?.respond([10, 20, 10, 0]);
    expect(toldOf(asked)).toEqual([[10], [20, 10], [0]]);
  });

  test("a keepalive that arrives while a batch is in flight waits for a confirmation of its own", async () => {
    const { clock, batches, ask, first } = start();
    const late = ask([1n]);
    await first.batch.respond([10]);
    expect(toldOf([first.asked, late])).toEqual([[10], undefined]);
    await clock.advance(75);
    await batches[0]?.respond([9]);
    expect(late.told).toEqual([9]);
  });

  test.each([
    { leases: 3, messages: 100 },
    { leases: 100, messages: 11 },
  ])(
    "100 renewals of $leases leases in 500 ms take $messages messages",
    async ({ leases, messages }) => {
      const { clock, batches, ask, first } = start();
      await first.batch.respond([10]);
      for (let turn = 0; turn < 120; turn += 1) {
        if (turn < 100) ask([BigInt(1 + (turn % leases))]);
        for (const batch of batches.slice(-1)) await batch.respond(batch.ids.map(() => 10));
        await clock.advance(5);
      }
      expect(batches).toHaveLength(messages);
    },
  );

  test("renewals by group name and by id don't affect each other's results", async () => {
    const { clock, batches, ask } = start();
    const [groups, ids] = [new LeaseGroups(), [1n, 2n, 3n]];
    const { head, tail } = nameOf(ids);
    groups.renew(listOf(ids), 0, EXISTS);
    // The first is an expired lease whose id looks like half a group name.
    const lists = [[nameOf([7n]).head], [4n], [head, tail], [5n], listOf(ids), listOf([3n, 6n])];
    const asked = lists.map(ask);
    await clock.advance(75);
    for (const batch of batches) await batch.respond(groups.renew(batch.ids, 0, EXISTS));
    expect(toldOf(asked)).toEqual([[0], ...lists.slice(1).map((each) => each.map(() => 10))]);
  });

  test.each([
    ["a refusal", rpcError("permissionDenied"), "permissionDenied"],
    ["another error", new Error("a bug"), "internal"],
    ["a response of another length", [10, 10], "unavailable"],
  ])("%s confirms nothing", async (_, response, status) => {
    const { first } = start();
    await first.batch.respond(response);
    expect(first.asked.told).toBe(status);
  });

  test("a full batch leaves at once, and no message holds more than the limit", async () => {
    const { clock, batches, ask } = start({ batchUnitsMax: 100, inFlightMax: 10 });
    const sizes = (): number[] => batches.map(({ ids }) => ids.length);
    for (let caller = 0; caller < 7; caller += 1) ask(Array<bigint>(30).fill(1n));
    expect(sizes()).toEqual([90, 90]);
    await clock.advance(75);
    expect(sizes()).toEqual([90, 90, 30]);
  });

  test("while members are slow, renewals gather, and leave as soon as a response makes room", async () => {
    const { clock, batches, ask, first } = start();
    for (const id of [2n, 3n, 4n, 5n, 6n]) {
      ask([id]);
      await clock.advance(100);
    }
    expect(idsOf(batches)).toEqual([[2n], [3n]]);
    await first.batch.respond([10]);
    expect(idsOf(batches)).toEqual([[2n], [3n], [4n, 5n, 6n]]);
  });

  test("waiting ids are bounded, and a batch that leaves frees their space", async () => {
    const { clock, ask } = start({ waitingUnitsMax: 2 });
    const asked = [
      [1n, 2n],
      [1n, 2n],
    ].map(ask);
    await clock.advance(75);
    asked.push(ask([3n]));
    await clock.settle();
    expect(toldOf(asked)).toEqual([undefined, "resourceExhausted", undefined]);
  });

  test.each([
    { length: 5000, keepalives: 8, taken: 3 },
    { length: 1, keepalives: 20_000, taken: 16_000 },
  ])(
    "one tenant's flood of keepalives of $length ids leaves room for another's",
    async ({ length, keepalives, taken }) => {
      const { clock, batches, ask, first } = start({ inFlightMax: 1 });
      const [ann, bob] = [newLeaseId(tenantOf("ann")), newLeaseId(tenantOf("bob"))];
      const flood = Array.from({ length: keepalives }, () => ask(Array<bigint>(length).fill(ann)));
      ask([bob]);
      await clock.settle();
      expect(flood.filter(({ told }) => told === undefined)).toHaveLength(taken);
      await first.batch.respond([10]);
      await batches[0]?.respond(new Error("lost"));
      expect(batches.flatMap(({ ids }) => ids)).toContain(bob);
    },
  );

  test.each([-DAY, DAY])(
    "after its clock has jumped by %i ms, a batch is not late",
    async (jump) => {
      const { clock, wall, batches, ask } = start();
      wall.offset = jump;
      ask([2n]);
      await clock.advance(75);
      expect(idsOf(batches)).toEqual([[2n]]);
    },
  );

  test("random callers get their own TTLs, from batches that were sent after their request", async () => {
    for (let seed = 1; seed <= 10; seed += 1) {
      const [prng, { clock, batches, ask }] = [new Prng(seed), start()];
      const callers: { readonly id: number; readonly at: number; readonly asked: Asked }[] = [];
      for (let step = 0; step < 1000; step += 1) {
        await clock.advance(prng.between(1, 40));
        const id = prng.between(1, 20);
        if (prng.chance(0.6)) callers.push({ id, at: clock.now(), asked: ask([BigInt(id)]) });
        if (batches.length === 0 || !prng.chance(0.3)) continue;
        const [batch] = batches.splice(prng.below(batches.length), 1) as [Batch];
        // A TTL tells when its batch was sent, and for which lease.
        const ttls = batch.ids.map((each) => batch.sentAt * 100 + Number(each));
        await batch.respond(prng.chance(0.2) ? new Error("lost") : ttls);
      }
      const confirmed = callers.filter(({ asked }) => Array.isArray(asked.told));
      expect(confirmed.length).toBeGreaterThan(100);
      const wrong = confirmed.filter(({ id, at, asked }) => {
        const ttl = Number(asked.told?.[0]);
        return ttl % 100 !== id || ttl < at * 100;
      });
      expect(wrong, `seed ${seed}`).toEqual([]);
    }
  });
});
