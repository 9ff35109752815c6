/**
 * Benchmark of 100 000 leases at the edge, with hub cores in this process and links to a real
 * cluster.
 *
 *   npm run bench -- leases [--leases 100000] [--ttl 10] [--shards 4] [--seconds 20] [--members 3]
 *
 * Each simulated client renews through its hub every third of the TTL, and a renewal counts once
 * the hub confirms it. It prints renewals and upstream requests per second, the CPU time of the
 * members and of this process, and lost leases, which must be 0. Then it extrapolates to 1 000 000
 * leases: the cores run in simulated time, and the members' share is scaled from the measurement.
 */
import { parseArgs } from "node:util";
import { timer } from "../../../shared/base/time/timers.ts";
import { endpointsAt } from "../../../shared/transport/endpoints.ts";
import { LinkCaller } from "../../../shared/transport/link-caller.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import { HUB_LIMITS, RenewalBatcher } from "../../../worker/objects/lease-hub/renewal-batcher.ts";
import type { HubHost } from "../../../worker/objects/lease-hub/renewal-batcher.ts";
import { ManualClock } from "../../support/peers/clocks.ts";
import { usageOfAll } from "../process-usage.ts";
import { sleep } from "../load/run.ts";
import { startSide } from "../comparison/sides.ts";

const { values } = parseArgs({
  options: {
    leases: { type: "string", default: "100000" },
    ttl: { type: "string", default: "10" },
    shards: { type: "string", default: "4" },
    seconds: { type: "string", default: "20" },
    members: { type: "string", default: "3" },
  },
});
const leaseCount = Number(values.leases);
const ttlSeconds = Number(values.ttl);
const shardCount = Number(values.shards);
const seconds = Number(values.seconds);
const SLOT_MILLISECONDS = 10;
const RENEW_MILLISECONDS = Math.floor((ttlSeconds * 1000) / 3);
const SLOTS = Math.ceil(RENEW_MILLISECONDS / SLOT_MILLISECONDS);

/** One shard: a hub's batching, and what it has counted. */
class Hub {
  readonly #batcher: RenewalBatcher;
  renewals = 0;
  messages = 0;
  failed = 0;
  lost = 0;

  constructor(host: HubHost) {
    const renew: HubHost["renew"] = (ids) => {
      this.messages += 1;
      return host.renew(ids);
    };
    this.#batcher = new RenewalBatcher({ ...host, renew }, { ...HUB_LIMITS, waitingUnitsMax: 1e6 });
  }

  ask(id: bigint): void {
    void this.#batcher.keepAlive([id]).then((response) => {
      if (!response.ok) this.failed += 1;
      else if ((response.ttlSeconds[0] ?? 0) <= 0) this.lost += 1;
      else this.renewals += 1;
    });
  }
}

const sum = (hubs: readonly Hub[], pick: (hub: Hub) => number): number =>
  hubs.reduce((total, hub) => total + pick(hub), 0);

async function measure(): Promise<number> {
  const side = await startSide("quorate", Number(values.members));
  const platform = defaultPlatform();
  const caller = new LinkCaller({
    endpoints: endpointsAt(
      side.addresses.map((address) => `http://${address}`),
      platform,
    ),
    platform,
    lanes: new WriteLanes((count) => platform.randomBytes(count)),
    role: "edge",
    token: "",
    timeoutMilliseconds: 10_000,
  });
  const host: HubHost = {
    now: () => performance.now(),
    after: timer,
    renew: (ids) => caller.call({ method: "leaseKeepAlive", ids }),
  };
  const hubs = Array.from({ length: shardCount }, () => new Hub(host));
  const slots: bigint[][] = Array.from({ length: SLOTS }, () => []);
  let slot = 0;
  const ticker = setInterval(() => {
    const now = performance.now();
    const due = Math.floor(now / SLOT_MILLISECONDS);
    // After a stall, the missed slots are renewed too.
    for (slot = Math.max(slot, due - SLOTS); slot < due; slot += 1) {
      for (const id of slots[slot % SLOTS] ?? []) {
        hubs[Number(id % BigInt(shardCount))]?.ask(id);
      }
    }
  }, SLOT_MILLISECONDS);
  try {
    console.log(`granting ${leaseCount} leases of ${ttlSeconds} s ...`);
    for (let granted = 0; granted < leaseCount; granted += 500) {
      const answers = await Promise.all(
        Array.from({ length: Math.min(500, leaseCount - granted) }, () =>
          caller.call({ method: "leaseGrant", id: 0n, ttlSeconds: BigInt(ttlSeconds) }),
        ),
      );
      for (const [place, { id }] of answers.entries()) slots[(granted + place) % SLOTS]?.push(id);
    }
    // One full round of renewals runs before the measurement.
    await sleep(RENEW_MILLISECONDS * 2);
    const before = { peers: side.pids.map((pid) => usageOfAll([pid]).cpuSeconds) };
    const own = process.cpuUsage();
    const [renewals, messages] = [
      sum(hubs, (hub) => hub.renewals),
      sum(hubs, (hub) => hub.messages),
    ];
    const start = performance.now();
    await sleep(seconds * 1000);
    const took = (performance.now() - start) / 1000;
    const perSecond = (sum(hubs, (hub) => hub.renewals) - renewals) / took;
    const upstream = (sum(hubs, (hub) => hub.messages) - messages) / took;
    const used = side.pids.map((pid, place) => {
      const seen = usageOfAll([pid]).cpuSeconds - (before.peers[place] ?? 0);
      return seen / took;
    });
    const { user, system } = process.cpuUsage(own);
    const { ids } = await caller.call({ method: "leases" });
    const cores = used.map((each) => each.toFixed(2)).join(", ");
    console.log(
      `| ${leaseCount} | ${shardCount} | ${perSecond.toFixed(0)} | ${upstream.toFixed(1)} | ` +
        `${cores} | ${((user + system) / 1e6 / took).toFixed(2)} | ` +
        `${sum(hubs, (hub) => hub.lost)} | ${sum(hubs, (hub) => hub.failed)} | ${ids.length} |`,
    );
    return Math.max(...used) / perSecond;
  } finally {
    clearInterval(ticker);
    caller.close();
    await side.stop();
  }
}

/** Measures the cores in simulated time, and scales the members' cost from the busiest member. */
async function simulate(leases: number, shards: number, peerSecondsPerRenewal: number) {
  const clock = new ManualClock();
  const host: HubHost = {
    now: () => clock.now(),
    after: (milliseconds, run) => clock.schedule(milliseconds, run),
    renew: async (ids) => ({ ttlSeconds: ids.map(() => 10), header: { revision: 1, raftTerm: 1 } }),
  };
  const hubs = Array.from({ length: shards }, () => new Hub(host));
  const used = process.cpuUsage();
  const rounds = 2;
  for (let now = 0; now < rounds * RENEW_MILLISECONDS; now += SLOT_MILLISECONDS) {
    const slot = (now / SLOT_MILLISECONDS) % SLOTS;
    for (let lease = slot; lease < leases; lease += SLOTS)
      hubs[lease % shards]?.ask(BigInt(lease + 1));
    await clock.advance(SLOT_MILLISECONDS);
  }
  const { user, system } = process.cpuUsage(used);
  const simulated = (rounds * RENEW_MILLISECONDS) / 1000;
  const renewals = hubs.reduce((total, hub) => total + hub.renewals, 0) / simulated;
  const messages = hubs.reduce((total, hub) => total + hub.messages, 0) / simulated;
  const hubCores = (user + system) / 1e6 / simulated;
  console.log(
    `| ${leases} | ${shards} | ${renewals.toFixed(0)} | ${messages.toFixed(1)} | ` +
      `${(renewals * peerSecondsPerRenewal).toFixed(2)} | ${hubCores.toFixed(2)} |`,
  );
}

const perRenewal = await measure();
console.log(`a renewal takes ${(perRenewal * 1e6).toFixed(1)} us of the busiest member`);
for (const leases of [10_000, 100_000, 300_000, 1_000_000])
  await simulate(leases, shardCount, perRenewal);
for (const shards of [1, 16, 64]) await simulate(1_000_000, shards, perRenewal);
