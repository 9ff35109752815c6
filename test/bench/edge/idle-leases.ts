/**
 * Benchmark of idle leases beside self-renewing ones, with the production client, hub and lessor in
 * virtual time.
 *
 *   npm run bench -- idle-leases [--clients 5000] [--minutes 10]
 *
 * After all clients have connected, it counts the events that wake hubs, the hubs' requests, and
 * the lease ids in them: first for one hub, then for 50 that renew through another hub. Finally it
 * measures the leader's work, and whether a second level of hubs would reduce it.
 */
import { parseArgs } from "node:util";
import { listOf, nameOf } from "../../../shared/lease/lease-groups.ts";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import { IDLE_LEASES_MAX } from "../../../worker/objects/lease-hub/idle-leases.ts";

const { values } = parseArgs({
  options: {
    clients: { type: "string", default: "5000" },
    minutes: { type: "string", default: "10" },
  },
});
const [clients, minutes] = [Number(values.clients), Number(values.minutes)];

/** Everything from here on runs in virtual time. */
const time = new World(1);
Object.assign(globalThis, {
  setTimeout: (run: () => void, milliseconds = 0) => time.schedule(milliseconds, run),
  clearTimeout: (cancel: unknown) => {
    if (typeof cancel === "function") (cancel as () => void)();
  },
});
Date.now = () => time.now;

const { IdleWorld, ONE_HUB } = await import("../../support/clients/idle-world.ts");

interface Costs {
  readonly wakes: number;
  readonly messages: number;
  readonly ids: number;
}

function print(who: string, before: Costs, after: Costs): void {
  const [wakes, messages, ids] = (["wakes", "messages", "ids"] as const).map(
    (name) => after[name] - before[name],
  );
  console.log(`  ${who}: ${wakes} events, ${messages} messages with ${ids} ids`);
}

const LEVELS = [ONE_HUB, { hubs: 50, isAbove: true }];
for (const levels of LEVELS) {
  for (const isIdle of [true, false]) {
    const world = new IdleWorld({ client: 1, cluster: 1 }, "none", levels);
    for (let place = 0; place < clients; place += 1) {
      time.schedule((place * 60_000) / clients, () => world.client(place, isIdle));
    }
    await time.run(time.now + 180_000);
    const [counts, above] = structuredClone([world.counts, world.above]) as [Costs, Costs];
    await time.run(time.now + minutes * 60_000);
    const kind = isIdle ? "idle leases" : "ordinary leases";
    console.log(`${clients} ${kind} of 300 s, ${minutes} minutes, hubs: ${levels.hubs}`);
    print("the hubs", counts, world.counts);
    if (levels.isAbove) print("a hub above them", above, world.above);
    if (world.violation() !== undefined) throw new Error(world.violation());
  }
}

/** The leader's work for one full hub, in real time. */
const { cluster } = new IdleWorld({ client: 1, cluster: 1 }, "none");
const ids = Array.from({ length: IDLE_LEASES_MAX }, () => cluster.grant());
cluster.renew(listOf(ids));
const { head, tail } = nameOf(ids);
const times = Array.from({ length: 21 }, () => {
  const began = performance.now();
  cluster.renew([head, tail]);
  return performance.now() - began;
});
const median = times.sort((a, b) => a - b)[10] as number;
console.log(`a leader renews ${ids.length} leases by name in ${median.toFixed(1)} ms`);

/** The group names for a million clients, with every hub full. */
const names = Array.from({ length: 1_000_000 / ids.length }, () => [head, tail]);
const spent = (run: () => void): string => {
  const began = performance.now();
  run();
  return (performance.now() - began).toFixed(0);
};
const apart = spent(() => {
  for (const name of names) cluster.renew(name);
});
const together = spent(() => void cluster.renew(names.flat()));
const hubs = `by ${names.length} messages of as many hubs`;
console.log(
  `and a million in ${apart} ms ${hubs}, or in ${together} ms by one of a hub above them`,
);
process.exit(0);
