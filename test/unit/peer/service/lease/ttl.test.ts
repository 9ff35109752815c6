/** Keys with a TTL on whole members: when they expire, and what is refused. */
import { expect, test } from "vitest";
import { get, put, startDriven, valueOf } from "../../driven-cluster.ts";
import type { Driven } from "../../driven-cluster.ts";

/** Until it is gone, by the clock. */
async function lifetime({ clock, cluster, settled }: Driven, key: string): Promise<number> {
  const from = clock.now();
  const member = cluster.members.find(({ peer }) => peer !== undefined) ?? cluster.member(0);
  while (valueOf(await settled(get(member, key))) !== undefined) await clock.advance(50);
  return clock.now() - from;
}

test("a value ends within a second after its time, whichever member took it", async () => {
  const driven = await startDriven({ members: 3 });
  const { cluster, settled } = driven;
  for (const [place, member] of cluster.members.entries()) {
    await settled(put(member, `${place}`, "x", { ttlSeconds: 1 + place }));
    const lived = await lifetime(driven, `${place}`);
    expect(lived).toBeGreaterThanOrEqual(1000 * (1 + place));
    expect(lived).toBeLessThan(1000 * (2 + place));
  }
  await settled(cluster.stop());
});

test("a new leader ends it when the old one would have", async () => {
  const driven = await startDriven({ members: 3 });
  const { clock, cluster, settled } = driven;
  const leader = await driven.leader();
  await settled(put(leader, "a", "x", { ttlSeconds: 20 }));
  await clock.advance(10_000);
  leader.crash();
  await clock.until(() => cluster.leader !== undefined && cluster.leader !== leader);
  const asked = cluster.leader ?? leader;
  const from = clock.now();
  while (valueOf(await settled(get(asked, "a"))) !== undefined) await clock.advance(50);
  expect(clock.now() - from).toBeLessThan(11_000);
  await settled(cluster.stop());
});

test("thousands that expire together are all deleted, in batches", async () => {
  const driven = await startDriven();
  const { clock, cluster, settled } = driven;
  const member = cluster.member(0);
  const puts = Array.from({ length: 5000 }, (_, at) =>
    put(member, `k${at}`, "", { ttlSeconds: 2 }),
  );
  await settled(Promise.all(puts));
  await clock.advance(3000);
  expect(member.peer.counts()).toMatchObject({ keys: 0, deletes: 5000 });
  await settled(cluster.stop());
});

test.each([
  [{ ttlSeconds: 0 }, "ttlInvalid"],
  [{ ttlSeconds: -1 }, "ttlInvalid"],
  [{ ttlSeconds: 1.5 }, "ttlInvalid"],
  [{ ttlSeconds: 9_000_000_001 }, "leaseTtlTooLarge"],
  [{ ttlSeconds: 5, lease: 7n }, "leaseProvided"],
  [{ adds: true }, "notANumber"],
])("%o is refused", async (more, code) => {
  const { cluster, settled } = await startDriven();
  await expect(settled(put(cluster.member(0), "a", "x", more))).rejects.toMatchObject({ code });
  await settled(cluster.stop());
});

test("while a member is older, both are refused, and nothing is written", async () => {
  const { cluster, settled } = await startDriven({ config: { version: 3 } });
  for (const more of [{ ttlSeconds: 5 }, { adds: true }]) {
    const asked = put(cluster.member(0), "a", "1", more);
    await expect(settled(asked)).rejects.toMatchObject({ code: "notCapable", outcome: "none" });
  }
  expect(valueOf(await settled(get(cluster.member(0), "a")))).toBeUndefined();
  await settled(cluster.stop());
});
