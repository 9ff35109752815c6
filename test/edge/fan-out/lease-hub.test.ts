/**
 * The lease hub in workerd, in front of members that count their messages. It batches many clients'
 * renewals into a few messages, and reports only what the members confirmed.
 */
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { createTestHarness } from "wrangler";
import { rpcError } from "../../../shared/api/errors.ts";
import { endpointsAt } from "../../../shared/transport/endpoints.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { LinkCaller } from "../../../shared/transport/link-caller.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import { startEdge } from "../../../node-runner/cli/dev/edge.ts";
import { HUB_LIMITS } from "../../../worker/objects/lease-hub/renewal-batcher.ts";
import { startStrict } from "../strict-platform.ts";
import { FakeCluster } from "../fake-cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
/** The harness locates requests in North America, so they use that region's hub. */
const HUB = { name: "leases:0:enam" };

interface Renewal {
  readonly status: number;
  readonly ttl?: number;
  readonly title?: string;
}

/** Renews over HTTP. Throws if there is no response. */
async function keep(url: string, id: string): Promise<Renewal> {
  const init = { method: "POST", signal: AbortSignal.timeout(60_000) };
  const response = await fetch(`${url}/lease/${id}/keepalive`, init);
  return { ...((await response.json()) as object), status: response.status };
}

const statusesOf = (answers: readonly Renewal[]): Set<number> =>
  new Set(answers.map(({ status }) => status));

describe("the lease hub in workerd", () => {
  const cluster = new FakeCluster();
  const { services } = cluster;
  const dataDir = makeTempDir("hub");
  let edge: Awaited<ReturnType<typeof startEdge>> | undefined;
  let url: string;

  beforeAll(async () => {
    const peer = await cluster.listen();
    const [port = 0] = await freePorts(1);
    edge = await startEdge({ port, peers: [peer], dataDir });
    url = `http://127.0.0.1:${port}`;
  });
  afterAll(async () => {
    await edge?.stop();
    cluster.stop();
    removeTempDir(dataDir);
  });
  beforeEach(() => {
    services.fault = {};
    services.keepAliveBatches.length = 0;
  });

  /** On a slow machine fewer renewals arrive within the interval between two messages. */
  const gatheringsSince = (began: number): number =>
    1 + (performance.now() - began) / HUB_LIMITS.intervalMilliseconds;

  test("renewals of many clients reach the members as a few messages", async () => {
    const ids = await Promise.all(Array.from({ length: 100 }, () => cluster.grant()));
    const renewals = 500;
    const began = performance.now();
    const answers = await Promise.all(
      Array.from({ length: renewals }, (_, n) => keep(url, ids[n % ids.length] as string)),
    );
    expect(statusesOf(answers)).toEqual(new Set([200]));
    expect(new Set(answers.map(({ ttl }) => ttl))).toEqual(new Set([30]));
    const messages = services.keepAliveBatches.length;
    console.log(`lease hub: ${renewals} renewals of 100 leases in ${messages} messages`);
    expect(messages).toBeLessThan(Math.max(renewals / 5, gatheringsSince(began)));
  });

  test("a lease that the members don't know is reported lost, in a batch with a live one", async () => {
    const [lost, alive] = [await cluster.grant(), await cluster.grant()];
    services.expire(BigInt(lost));
    // The first renewal after a pause leaves alone.
    const answers = await Promise.all([alive, lost, alive].map((id) => keep(url, id)));
    expect(answers.map(({ status }) => status)).toEqual([200, 404, 200]);
  });

  test("no success is reported when the members refuse, and the next renewal works", async () => {
    const id = await cluster.grant();
    services.fault = {
      before: (method) => {
        if (method === "leaseKeepAlive") throw rpcError("notPrimaryLessor");
      },
    };
    const answers = await Promise.all([keep(url, id), keep(url, id), keep(url, id)]);
    expect(statusesOf(answers)).toEqual(new Set([500]));
    expect(answers[0]?.title).toBe("not a primary lessor");
    services.fault = {};
    expect(await keep(url, id)).toMatchObject({ status: 200, ttl: 30 });
  });

  test("2000 clients of one shard cost the members a few messages per round", async () => {
    const clients = 2000;
    const rounds = 2;
    const ids = await Promise.all(Array.from({ length: clients }, () => cluster.grant()));
    const began = performance.now();
    for (let round = 0; round < rounds; round += 1) {
      // The clients connect in waves, because the listen backlog is shorter than 2000.
      for (let first = 0; first < clients; first += 250) {
        const wave = ids.slice(first, first + 250);
        const answers = await Promise.all(wave.map((id) => keep(url, id)));
        expect(statusesOf(answers)).toEqual(new Set([200]));
      }
    }
    const messages = services.keepAliveBatches.length;
    const renewed = services.keepAliveBatches.reduce((sum, size) => sum + size, 0);
    console.log(`lease hub: ${rounds} rounds of ${clients} clients in ${messages} messages`);
    expect(renewed).toBeGreaterThanOrEqual(clients * rounds);
    expect(messages).toBeLessThan(Math.max((clients * rounds) / 20, gatheringsSince(began)));
  });

  test("renewals on links also go through the hub, and other calls bypass it", async () => {
    const stores = Array.from({ length: 8 }, () => connect({ edge: url }));
    try {
      const leases = await Promise.all(stores.map((store) => store.lease(6)));
      await stores[0]?.put("on a link", "v");
      // Each store has one lease, so a message with several leases comes from the hub.
      const largest = (): number => Math.max(...services.keepAliveBatches, 0);
      await expect.poll(largest, { timeout: 60_000 }).toBeGreaterThan(1);
      expect(leases.every((lease) => !lease.signal.aborted)).toBe(true);
    } finally {
      for (const store of stores) store.close();
    }
  });
});

test("a link whose request has used up its subrequests is replaced, and renews at its hub", async () => {
  const cluster = new FakeCluster();
  const dataDir = makeTempDir("subrequests");
  const [port = 0] = await freePorts(1);
  const rules = { subrequestsMax: 3 };
  const edge = await startStrict({ port, peers: [await cluster.listen()], dataDir, rules });
  const link = new LinkCaller({
    endpoints: endpointsAt(`http://127.0.0.1:${port}`, defaultPlatform()),
    platform: defaultPlatform(),
    lanes: new WriteLanes((count) => crypto.getRandomValues(new Uint8Array(count))),
    role: "client",
    token: "",
    timeoutMilliseconds: 30_000,
  });
  try {
    const ids = [BigInt(await cluster.grant()), BigInt(await cluster.grant())];
    for (let renewal = 0; renewal < 8; renewal += 1) {
      const { ttlSeconds } = await link.call({ method: "leaseKeepAlive", ids });
      expect(ttlSeconds).toEqual([30, 30]);
    }
    expect(cluster.services.keepAliveBatches).toEqual(Array(8).fill(2));
    const { attempts, enforced } = await edge.platform.report();
    const refused = enforced.subrequestsMax ?? 0;
    const hubCalls = Object.values(attempts).reduce((sum, count) => sum + count, 0);
    expect([refused > 0, hubCalls - refused]).toEqual([true, 8]);
  } finally {
    link.close();
    await edge.stop();
    cluster.stop();
    removeTempDir(dataDir);
  }
});

/** The Worker in front of its own fake members, with an evictable hub. */
async function withHarness(
  use: (at: {
    readonly cluster: FakeCluster;
    readonly url: string;
    /** Rejects if no hub is running at the moment. */
    readonly evict: () => Promise<void>;
  }) => Promise<void>,
): Promise<void> {
  process.env["WRANGLER_SEND_METRICS"] = "false";
  const cluster = new FakeCluster();
  const vars = { QUORATE_PEERS: await cluster.listen() };
  const harness = createTestHarness({
    root: ROOT,
    workers: [{ configPath: "wrangler.toml", vars }],
  });
  try {
    const url = (await harness.listen()).url.origin;
    const evict = (): Promise<void> => harness.getWorker().evictDurableObject("LEASE_HUB", HUB);
    await use({ cluster, url, evict });
  } finally {
    await harness.close();
    cluster.stop();
  }
}

test("under repeated evictions no false success is reported and no lease is reported lost", () =>
  withHarness(async ({ cluster, url, evict }) => {
    const ids = await Promise.all(Array.from({ length: 20 }, () => cluster.grant()));
    const storm = { over: false };
    const confirmed = new Map<string, number>();
    const statuses = new Set<number>();
    const client = async (id: string): Promise<void> => {
      while (!storm.over) {
        const { status } = await keep(url, id);
        statuses.add(status);
        if (status === 200) confirmed.set(id, (confirmed.get(id) ?? 0) + 1);
      }
    };
    const clients = ids.map((id) => client(id));
    for (const each of clients) each.catch(() => undefined);
    const told = (): number => [...confirmed.values()].reduce((sum, count) => sum + count, 0);
    let evictions = 0;
    // Between two incarnations there is nothing to evict. The call fails, and is retried.
    for (let attempt = 0; attempt < 40 && evictions < 3; attempt += 1) {
      const before = told();
      await expect.poll(told, { timeout: 30_000 }).toBeGreaterThan(before);
      evictions += await evict().then(
        () => 1,
        () => 0,
      );
    }
    expect(evictions).toBeGreaterThan(1);
    storm.over = true;
    await Promise.all(clients);
    // An interrupted caller is served by the members without the hub, or gets a retryable error.
    expect([...statuses].filter((status) => status !== 200 && status !== 503)).toEqual([]);
    const renewed = cluster.services.keepAliveBatches.reduce((sum, size) => sum + size, 0);
    expect(renewed).toBeGreaterThanOrEqual(told());
    for (const id of ids) expect(await keep(url, id)).toMatchObject({ status: 200, ttl: 30 });
  }));

test("an evicted hub gives no wrong response, and its successor continues", () =>
  withHarness(async ({ cluster, url, evict }) => {
    const id = await cluster.grant();
    expect(await keep(url, id)).toMatchObject({ status: 200, ttl: 30 });
    await evict();
    expect(await keep(url, id)).toMatchObject({ status: 200, ttl: 30 });
    expect(cluster.services.keepAliveBatches).toEqual([1, 1]);
  }));
