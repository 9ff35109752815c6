/**
 * What the call path does with renewals when their lease hub responds, fails or is silent.
 *
 * @module-tag slow
 */
import { expect, onTestFinished, test } from "vitest";
import { openStore } from "../../../../worker/api/binding/open-store.ts";
import { EVERYTHING } from "../../../../worker/auth/grant.ts";
import { configOf } from "../../../../worker/upstream/edge-config.ts";
import type { HubResponse } from "../../../../worker/upstream/hub-stub.ts";
import { ENTRY_POINTS } from "../../../../worker/upstream/path/entry-points.ts";
import { Upstream } from "../../../../worker/upstream/upstream.ts";
import { FakeCluster } from "../../../edge/fake-cluster.ts";

/** The edge in front of one fake member, with three hubs that handle renewals as given. */
async function start(respond: (ids: readonly string[]) => Promise<HubResponse>) {
  const cluster = new FakeCluster();
  onTestFinished(() => cluster.stop());
  const hubCalls: string[] = [];
  const getByName = (name: string) => ({
    keepAlive: (ids: readonly string[]) => {
      hubCalls.push(`${name} ${ids.join()}`);
      return respond(ids);
    },
  });
  const settings = { QUORATE_HUB_SHARDS: "3", QUORATE_TIMEOUT_MS: "20000" };
  const env = { QUORATE_PEERS: await cluster.listen(), ...settings, LEASE_HUB: { getByName } };
  const upstream = new Upstream(configOf(env), EVERYTHING, { entry: ENTRY_POINTS.http, env });
  const renew = async (ids: readonly bigint[], timeoutMilliseconds?: number) =>
    (await upstream.call({ method: "leaseKeepAlive", ids }, { timeoutMilliseconds })).ttlSeconds;
  return { cluster, env, hubCalls, renew };
}

/** Confirms each lease with its id as the TTL. */
const echo = async (ids: readonly string[]): Promise<HubResponse> => ({
  ok: true,
  ttlSeconds: ids.map((id) => Math.abs(Number(id))),
  revision: 1,
  raftTerm: 1,
});

test("renewals that arrive together share one call of each hub, and each gets its own TTLs", async () => {
  const { hubCalls, renew } = await start(echo);
  const calls = [[3n, 4n], [-4n], [7n, 6n, 9n]];
  expect(await Promise.all(calls.map((ids) => renew(ids)))).toEqual([[3, 4], [4], [7, 6, 9]]);
  // The 0 keeps a negative id from forming a group's name with the next caller's id.
  expect(hubCalls).toEqual(["leases:0 3,-4,0,6,9", "leases:1 4,7"]);
});

test("the members renew the leases of a hub that is evicted", async () => {
  const { cluster, hubCalls, renew } = await start(() => Promise.reject(new Error("it was reset")));
  expect(await renew([BigInt(await cluster.grant())])).toEqual([30]);
  expect(hubCalls).toHaveLength(1);
});

test("a silent hub gets the full timeout, and its callers don't flood the members", async () => {
  const { cluster, renew } = await start(() => new Promise(() => undefined));
  const renewing = renew([BigInt(await cluster.grant())], 200);
  await expect(renewing).rejects.toMatchObject({ status: "unavailable", retryable: true });
  expect(cluster.services.keepAliveBatches).toEqual([]);
});

test("a hub that is too busy says so, and its caller may try again", async () => {
  const busy = { status: "resourceExhausted", message: "try again" };
  const { renew } = await start(async () => ({ ok: false, ...busy }));
  await expect(renew([1n])).rejects.toMatchObject({ ...busy, retryable: true });
});

test("a renewal with more ids than a hub's message goes to the members", async () => {
  const { cluster, hubCalls, renew } = await start(echo);
  const ids = Array.from({ length: 5001 }, (_, id) => BigInt(id));
  await renew(ids.slice(1));
  expect([hubCalls.length, cluster.services.keepAliveBatches]).toEqual([3, []]);
  await renew(ids);
  expect([hubCalls.length, cluster.services.keepAliveBatches]).toEqual([3, [5001]]);
});

test("a hub of another cluster confirms no renewal of openStore, and is asked only once", async () => {
  const { cluster, env, hubCalls } = await start(async (ids) => ({
    ...(await echo(ids)),
    clusterId: 999n,
  }));
  const { caller } = openStore(env).scope.core;
  const ids = [BigInt(await cluster.grant())];
  // The first renewal comes before the client knows its cluster.
  for (const asked of [0, 1, 1]) {
    const { ttlSeconds } = await caller.call({ method: "leaseKeepAlive", ids });
    expect([ttlSeconds, hubCalls.length]).toEqual([[30], asked]);
  }
});
