/** A key's TTL keeps running while members restart. */
import { expect, test } from "vitest";
import { type Driven, get, put, startDriven, valueOf } from "../../driven-cluster.ts";

async function untilGone({ clock, cluster, settled }: Driven, key: string): Promise<void> {
  for (let steps = 0; steps < 2000; steps += 1) {
    if (valueOf(await settled(get(cluster.member(0), key))) === undefined) return;
    await clock.advance(50);
  }
  throw new Error(`${key} did not expire`);
}

test.each([1, 3])("restarts of all %i members don't extend a TTL", async (members) => {
  const driven = await startDriven({ members });
  const { clock, cluster, settled } = driven;
  const from = clock.now();
  await settled(put(cluster.member(0), "a", "x", { ttlSeconds: 40 }));
  for (let restarts = 0; restarts < 3; restarts += 1) {
    await clock.advance(6000);
    for (const member of cluster.members) member.crash();
    await clock.advance(2000);
    for (const member of cluster.members) member.start();
    await driven.leader();
  }
  await untilGone(driven, "a");
  expect(clock.now() - from).toBeGreaterThanOrEqual(40_000);
  expect(clock.now() - from).toBeLessThan(41_100);
  await settled(cluster.stop());
});

test("no request sees the keys that expired while the cluster was down", async () => {
  const { clock, cluster, settled } = await startDriven();
  const member = cluster.member(0);
  const keys = Array.from({ length: 2500 }, (_, at) => `k${at}`);
  await settled(Promise.all(keys.map((key) => put(member, key, "7", { ttlSeconds: 5 }))));
  member.crash();
  await clock.advance(10_000);
  member.start();
  const added = put(member, "k2499", "1", { adds: true });
  expect(valueOf(await settled(get(member, "k2498")))).toBeUndefined();
  await settled(added);
  expect(valueOf(await settled(get(member, "k2499")))).toBe("1");
  await settled(cluster.stop());
});

test("a cluster of version 4 takes a TTL without a stored expiry", async () => {
  const driven = await startDriven({ config: { version: 4 } });
  const from = driven.clock.now();
  await driven.settled(put(driven.cluster.member(0), "a", "x", { ttlSeconds: 2 }));
  await untilGone(driven, "a");
  expect(driven.clock.now() - from).toBeGreaterThanOrEqual(2000);
  await driven.settled(driven.cluster.stop());
});
