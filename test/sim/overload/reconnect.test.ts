/**
 * A crowd loses its sockets once, at servers whose handshakes take time. `OVERLOAD_SEEDS=40` runs that many seeds.
 *
 * @module-tag extended
 */
import { expect, test } from "vitest";
import { releasedConnect } from "../../support/clients/released-client.ts";
import { disconnectCrowd, gatherCrowd, type CrowdFigures } from "../../support/crowd.ts";
import { freshSeed } from "../../support/fresh-seed.ts";
import { hasLastRelease } from "../../workerd-cluster/scripts.ts";
import { onCostlyStore, type Setting } from "./peak.ts";

const CLIENTS = 300;
const SEEDS = Array.from(
  { length: Number(process.env["OVERLOAD_SEEDS"] ?? 1) },
  (_, offset) => freshSeed() + offset,
);

type Crowd = Pick<Setting, "servers" | "count" | "socketCosts" | "sdk"> & {
  readonly slowest: string;
  readonly clients?: number;
  readonly ttl?: number;
};

const SLOW_EDGE = { handshake: 5, edgeUpgrade: 15, edgeDial: 45 };
const SLOW_MEMBER = { handshake: 60, edgeUpgrade: 1, edgeDial: 1 };
/**
 * Behind an edge, one handshake for each client takes the slowest server 18 seconds. Without an edge, nothing tells
 * a client that it is queued. So it dials a sole member twice, or each of three once, which takes as long.
 */
const CROWDS: readonly Crowd[] = [
  { servers: "members", count: 1, slowest: "member", socketCosts: { handshake: 30 } },
  { servers: "members", count: 3, slowest: "member", socketCosts: { handshake: 60 } },
  { servers: "voters", count: 1, slowest: "voter", socketCosts: { handshake: 60 } },
  { servers: "voters", count: 3, slowest: "voter", socketCosts: { handshake: 60 } },
  { servers: "members behind an edge", count: 1, slowest: "edge", socketCosts: SLOW_EDGE },
  { servers: "members behind an edge", count: 3, slowest: "edge", socketCosts: SLOW_EDGE },
  { servers: "members behind an edge", count: 1, slowest: "member", socketCosts: SLOW_MEMBER },
  { servers: "members behind an edge", count: 3, slowest: "member", socketCosts: SLOW_MEMBER },
];

function simulateCrowd(setting: Crowd, seed: number): Promise<CrowdFigures> {
  return onCostlyStore({ ...setting, readShare: 0.9 }, seed, async (deployment) => {
    const connect = () => deployment.connect("socket", setting.sdk);
    const crowd = await gatherCrowd(setting.clients ?? CLIENTS, connect, setting.ttl);
    const figures = await disconnectCrowd(crowd, deployment);
    for (const { store } of crowd) store.close();
    return figures;
  });
}

test.for(CROWDS.flatMap((setting) => SEEDS.map((seed) => ({ ...setting, seed }))))(
  "a crowd returns to $count $servers with a slow $slowest (SEED=$seed)",
  async ({ seed, ...setting }) => {
    const figures = await simulateCrowd(setting, seed);
    expect(figures).toMatchObject({ connected: CLIENTS, leasesLost: 0 });
    expect(figures.dialsPerClient).toBeLessThan(3.5);
  },
);

test.for(SEEDS)(
  "a crowd that needs longer than a TTL to return to its voter keeps its leases (SEED=%i)",
  async (seed) => {
    const crowd = { clients: 1200, ttl: 21, socketCosts: { handshake: 20 } };
    const figures = await simulateCrowd(
      { servers: "voters", count: 1, slowest: "voter", ...crowd },
      seed,
    );
    expect(figures).toMatchObject({ connected: crowd.clients, leasesLost: 0 });
    expect(figures.secondsToReturn).toBeGreaterThan(crowd.ttl);
  },
);

test("spare sockets don't reach a slow voter as a second wave, once the edge's queue has drained", async () => {
  const figures = await simulateCrowd(
    { servers: "voters", count: 1, slowest: "voter", socketCosts: { handshake: 60 } },
    404_469,
  );
  expect(figures).toMatchObject({ connected: CLIENTS, leasesLost: 0 });
  expect(figures.dialsPerClient).toBeLessThan(1.5);
});

test.runIf(hasLastRelease())(
  "the edge gets a crowd of 0.5.0 back, which adds sockets every few seconds",
  async () => {
    const sdk = await releasedConnect();
    const socketCosts = { handshake: 5, edgeUpgrade: 3, edgeDial: 45 };
    const figures = await simulateCrowd(
      { servers: "members behind an edge", count: 1, slowest: "edge", socketCosts, sdk },
      1,
    );
    expect(figures).toMatchObject({ connected: CLIENTS, leasesLost: 0 });
    expect(figures.dialsPerClient).toBeGreaterThan(3.5);
  },
);
