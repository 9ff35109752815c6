/** Peaks and bursts at stores whose work takes time. `OVERLOAD_SEEDS=500` runs so many peaks, each with its seed. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { ProposalWindow } from "../../../shared/peer/consensus/proposal-window.ts";
import { BusyMeter } from "../../../shared/peer/link/busy-meter.ts";
import { DelayWindow } from "../../../shared/base/delay-window.ts";
import { connect, type Store } from "../../../shared/sdk/client/index.ts";
import { FixedRing } from "../../../shared/transport/endpoints.ts";
import { Attempts } from "../../../shared/transport/retry-loop.ts";
import { releasedConnect } from "../../support/clients/released-client.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { freshSeed } from "../../support/fresh-seed.ts";
import { hasLastRelease } from "../../workerd-cluster/scripts.ts";
import { BYSTANDERS, onCostlyStore, simulatePeak, type Setting } from "./peak.ts";

/**
 * A window at the client or the edge spares the server the whole call. Where only the member can refuse, it pays
 * for each refusal, so those cases have calls that are mostly work for the apply loop.
 */
const PEAKS: readonly Setting[] = [
  { servers: "members", count: 1, callers: "socket", readShare: 0.5 },
  { servers: "members", count: 3, callers: "socket", readShare: 0.1 },
  { servers: "members", count: 3, callers: "post", readShare: 0.5 },
  { servers: "members", count: 3, callers: "one post each", readShare: 0.03 },
  { servers: "members", count: 1, callers: "gRPC", readShare: 0.1 },
  { servers: "members", count: 3, callers: "gRPC", readShare: 0.1 },
  { servers: "members behind an edge", count: 3, callers: "socket", readShare: 0.1 },
  { servers: "members behind an edge", count: 3, callers: "post", readShare: 0.1 },
  { servers: "voters", count: 1, callers: "socket", readShare: 0.5 },
  { servers: "voters", count: 3, callers: "socket", readShare: 0.5 },
  { servers: "voters", count: 1, callers: "openStore", readShare: 0.5 },
  { servers: "voters", count: 1, callers: "one post each", readShare: 0.5 },
];

/** A seed chooses its setting, so `SEED` repeats a run as the first one. */
const RUNS = Array.from(
  { length: Number(process.env["OVERLOAD_SEEDS"] ?? PEAKS.length) },
  (_, offset) => {
    const seed = freshSeed() + offset;
    return { ...(PEAKS[seed % PEAKS.length] as Setting), seed };
  },
);

test.for(RUNS)(
  "$count $servers keep working through a peak by $callers (SEED=$seed)",
  async ({ seed, ...setting }) => {
    const { phases, calls, unknown, ...harm } = await simulatePeak(setting, seed);
    const [, twice, fourTimes, after] = phases;
    expect(harm).toMatchObject({ leasesLost: 0, elections: 0 });
    // Before the edge's windows close, a voter can be silent for two seconds. Each bystander then probes it once.
    const hasOnlyEdgeWindows = setting.servers === "voters" && setting.callers !== "socket";
    expect(harm.dials).toBeLessThanOrEqual(hasOnlyEdgeWindows ? BYSTANDERS : 0);
    expect(twice?.goodput).toBeGreaterThan(0.8);
    expect(fourTimes?.goodput).toBeGreaterThan(0.5);
    expect(after?.goodput).toBeGreaterThan(0.45);
    expect(after?.medianMilliseconds).toBeLessThan(500);
    expect(unknown / calls).toBeLessThan(0.02);
  },
);

test.for([
  { servers: "members", count: 1 },
  { servers: "voters", count: 1 },
] as const)(
  "if the load rises slowly to twice the capacity, a bystander waits for under four seconds ($count $servers)",
  (servers) =>
    onCostlyStore({ ...servers, readShare: 0.5 }, 1, async (deployment) => {
      await using bystander = deployment.connect("socket");
      const busy = Array.from({ length: 5 }, () => deployment.connect("socket"));
      const latencies: Promise<number>[] = [];
      const timedGet = async (): Promise<number> => {
        const startedAt = performance.now();
        await bystander.get("k");
        return performance.now() - startedAt;
      };
      const puts: Promise<string>[] = [];
      for (let load = 0.7; load < 2; load += 0.0005) {
        if (puts.length % 50 === 0) latencies.push(timedGet());
        puts.push(outcomeOf((busy[puts.length % busy.length] as Store<string>).put("k", "v")));
        await sleep(1000 / (load * deployment.capacity));
      }
      expect(new Set(await Promise.all(puts))).toEqual(new Set(["succeeded", "refused"]));
      expect(Math.max(...(await Promise.all(latencies)))).toBeLessThan(4000);
      for (const store of busy) store.close();
    }),
);

test("clients' windows close in a peak beside a steady load of functions at the edge", async () => {
  const servers = { servers: "members behind an edge", count: 3, readShare: 0.5 } as const;
  const peak = await simulatePeak({ ...servers, callers: "socket", functionRate: 25 }, 1);
  expect(peak.leasesLost).toBe(0);
  // The functions take a part of the capacity.
  expect(peak.phases[1]?.goodput).toBeGreaterThan(0.5);
  expect(peak.phases[2]?.goodput).toBeGreaterThan(0.5);
});

const connectOrdered: typeof connect = (options) => connect({ ...options, ordered: true });
const ORDERED_PEAK = {
  servers: "voters",
  count: 1,
  callers: "socket",
  readShare: 0.5,
  sdk: connectOrdered,
} as const;

test("in a peak by ordered clients, the surplus waits in the clients and then succeeds", async () => {
  const { phases, ...peak } = await simulatePeak(ORDERED_PEAK, 1);
  expect(peak).toMatchObject({ leasesLost: 0, elections: 0, dials: 0, refused: 0, unknown: 0 });
  // The backlog keeps the store at its capacity after the peak too.
  for (const { goodput } of phases.slice(1)) expect(goodput).toBeGreaterThan(0.8);
});

test("in a peak by ordered clients whose calls have their own timeout, the surplus is refused", async () => {
  const setting = { ...ORDERED_PEAK, timeoutMilliseconds: 10_000 };
  const { phases, calls, unknown, ...harm } = await simulatePeak(setting, 1);
  expect(harm).toMatchObject({ leasesLost: 0, elections: 0, dials: 0 });
  expect(phases[1]?.goodput).toBeGreaterThan(0.8);
  expect(phases[2]?.goodput).toBeGreaterThan(0.5);
  expect(phases[3]?.goodput).toBeGreaterThan(0.45);
  expect(phases[3]?.medianMilliseconds).toBeLessThan(500);
  expect(unknown / calls).toBeLessThan(0.02);
});

test("busy POST clients stay with their members, although half of them use one", async () => {
  using leave = vi.spyOn(FixedRing.prototype, "leave");
  const setting = { servers: "members", count: 3, callers: "post", readShare: 0.5 } as const;
  const { phases } = await simulatePeak(setting, 842_282);
  expect(leave).not.toHaveBeenCalled();
  expect(phases[1]?.goodput).toBeGreaterThan(0.9);
});

test("seven of ten POST clients send less to their member once it refuses all their calls", async () => {
  const setting = { servers: "members", count: 3, callers: "post", readShare: 0.5 } as const;
  const { phases } = await simulatePeak(setting, 5_310_146);
  expect(phases[1]?.goodput).toBeGreaterThan(0.8);
});

test("the edge's windows close in time, although a voter's convoys overtake each other", async () => {
  const setting = {
    servers: "voters",
    count: 1,
    callers: "one post each",
    readShare: 0.5,
  } as const;
  expect((await simulatePeak(setting, 8_800_403)).leasesLost).toBe(0);
});

// With three members, the first attempts have only a share of the timeout, so each share still gets one.
test.for([
  { servers: "members", count: 1, readShare: 0.1, refusalsMax: 1.1 },
  { servers: "members", count: 3, readShare: 0.1, refusalsMax: 3.2 },
  { servers: "voters", count: 1, readShare: 0.5, refusalsMax: 1.1 },
] as const)(
  "clients with one call each don't retry while their store sheds ($count $servers)",
  async ({ refusalsMax, ...setting }) => {
    using failed = vi.spyOn(Attempts.prototype, "failed");
    const peak = await simulatePeak({ ...setting, callers: "one post each" }, 9_200_051);
    expect(failed.mock.calls.length / peak.refused).toBeLessThan(refusalsMax);
    expect(peak.phases[1]?.goodput).toBeGreaterThan(0.8);
    expect(peak.phases[2]?.goodput).toBeGreaterThan(0.5);
  },
);

test.for([
  { name: "member's", window: ProposalWindow, callers: "gRPC", readShare: 0.1 },
  { name: "client's", window: DelayWindow, callers: "socket", readShare: 0.5 },
] as const)(
  "control: without the $name window, the store collapses",
  async ({ window, callers, readShare }) => {
    const prototype: { readonly size: number } = window.prototype;
    using _ = vi.spyOn(prototype, "size", "get").mockReturnValue(Infinity);
    const { phases } = await simulatePeak({ servers: "members", count: 1, callers, readShare }, 1);
    expect(phases[2]?.goodput).toBeLessThan(0.1);
  },
);

test.for([
  { servers: "members", callers: "socket" },
  { servers: "voters", callers: "openStore" },
] as const)(
  "$servers that report no busy time recover after a peak by $callers",
  async (setting) => {
    using _ = vi.spyOn(BusyMeter.prototype, "read").mockReturnValue(undefined);
    const { phases } = await simulatePeak({ ...setting, count: 1, readShare: 0.5 }, 1);
    expect(phases[3]?.goodput).toBeGreaterThan(0.45);
  },
);

async function outcomesOfBurst(store: Store<string>, length: number) {
  const puts = Array.from({ length }, (_, key) => outcomeOf(store.put(`${key}`, "v")));
  return new Set(await Promise.all(puts));
}

test.for([
  { servers: "members", count: 1, transport: "socket" },
  { servers: "members", count: 3, transport: "socket" },
  { servers: "members", count: 1, transport: "post" },
  { servers: "voters", count: 1, transport: "socket" },
] as const)(
  "a burst of nine seconds' work succeeds ($count $servers, $transport)",
  ({ transport, ...servers }) =>
    onCostlyStore({ ...servers, readShare: 0.02 }, 1, async (deployment) => {
      await using store = deployment.connect(transport);
      await store.get("k");
      expect(await outcomesOfBurst(store, 450)).toEqual(new Set(["succeeded"]));
    }),
);

test("a burst of POSTs that outlasts two attempts' shares of its timeout succeeds at three members", () =>
  onCostlyStore(
    { servers: "members", count: 3, readShare: 0.02, putMilliseconds: 8 },
    1,
    async (deployment) => {
      await using store = deployment.connect("post");
      await store.get("k");
      expect(await outcomesOfBurst(store, 1050)).toEqual(new Set(["succeeded"]));
    },
  ));

// Retries in the timeout's last quarter would leave part of the larger burst unknown.
test.for([
  { puts: 900, outcomes: ["succeeded"] },
  { puts: 1200, outcomes: ["succeeded", "refused"] },
])("at three voters, a burst of $puts POSTs has no unknown outcome", ({ puts, outcomes }) =>
  onCostlyStore(
    { servers: "voters", count: 3, readShare: 0.02, putMilliseconds: 8 },
    1,
    async (deployment) => {
      await using store = deployment.connect("post");
      await store.get("k");
      expect(await outcomesOfBurst(store, puts)).toEqual(new Set(outcomes));
    },
  ),
);

test("a burst that needs 98 % of its timeout succeeds by gRPC, where nobody retries", () =>
  onCostlyStore(
    { servers: "members", count: 1, readShare: 0.02, putMilliseconds: 5 },
    1,
    async (store) => {
      await store.put("k");
      const puts = Array.from({ length: 980 }, (_, key) => outcomeOf(store.put(`${key}`)));
      expect(new Set(await Promise.all(puts))).toEqual(new Set(["succeeded"]));
    },
  ));

test.for([1, 3])(
  "behind seconds of queued writes, a dead holder's lease ends on time, and a read passes (%i members)",
  (count) =>
    onCostlyStore({ servers: "members", count, readShare: 0.1 }, 1, async (deployment) => {
      await using store = deployment.connect("socket");
      const lease = await store.lease(12);
      await store.put("lock", "mine", { lease });
      lease.close();
      using _ = setInterval(() => void outcomeOf(deployment.put("k")), 500 / deployment.capacity);
      await sleep(10_000);
      // Health checks make such a read.
      const bounds = { timeoutMilliseconds: 1500 };
      expect(await store.get("lock", bounds)).toBeDefined();
      await sleep(2000);
      expect(await store.get("lock", bounds)).toBeUndefined();
    }),
);

test("a revocation doesn't overtake its client's queued writes", () =>
  onCostlyStore(
    { servers: "members", count: 1, readShare: 0.1, putMilliseconds: 0.01 },
    1,
    async (deployment) => {
      await using store = deployment.connect("socket");
      const lease = await store.lease(10);
      const puts = Array.from({ length: 6000 }, (_, key) =>
        outcomeOf(store.put(`${key}`, "v", { lease })),
      );
      await lease.revoke();
      expect(new Set(await Promise.all(puts))).toEqual(new Set(["succeeded"]));
    },
  ));

test.for(["members", "voters"] as const)(
  "10 000 gets that start together succeed, and so does a revocation (%s)",
  (servers) =>
    onCostlyStore({ servers, count: 1, readShare: 0.5 }, 1, async (deployment) => {
      await using store = deployment.connect("socket");
      const lease = await store.lease(10);
      const gets = Array.from({ length: 10_000 }, (_, key) => outcomeOf(store.get(`${key}`)));
      await lease.revoke();
      expect(new Set(await Promise.all(gets))).toEqual(new Set(["succeeded"]));
    }),
);

test.runIf(hasLastRelease()).for(["socket", "post"] as const)(
  "members protect themselves from clients of 0.5.0, which have no window (%s)",
  async (callers) => {
    const sdk = await releasedConnect();
    const setting = {
      servers: "members",
      count: 3,
      callers,
      readShare: 0.02,
      sdk,
    } as const;
    const { phases, leasesLost, elections } = await simulatePeak(setting, 1);
    expect([leasesLost, elections]).toEqual([0, 0]);
    expect(phases[1]?.goodput).toBeGreaterThan(0.8);
    expect(phases[2]?.goodput).toBeGreaterThan(0.5);
    expect(phases[3]?.goodput).toBeGreaterThan(0.45);
  },
);
