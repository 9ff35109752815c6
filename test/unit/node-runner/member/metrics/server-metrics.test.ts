/** A member's own metrics, read from an in-memory member. */
import { Registry } from "prom-client";
import { expect, test } from "vitest";
import { ownProgress } from "../../../../../node-runner/member/http/progress.ts";
import { addServerMetrics } from "../../../../../node-runner/member/metrics/register-metrics.ts";
import { EMPTY, prefixEnd, textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { READ_LEASES, encodeReadLease } from "../../../../../shared/wire/read-lease.ts";
import type { ReadLease } from "../../../../../shared/wire/read-lease.ts";
import { put, putOp, startDriven } from "../../../peer/driven-cluster.ts";

const RANGE = { key: utf8("p/"), rangeEnd: prefixEnd(utf8("p/")) ?? EMPTY };

test("read leases are counted: held, revoked, and revoked without a response", async () => {
  const { clock, cluster, leader, settled } = await startDriven({ members: 1 });
  const { peer } = await leader();
  const registry = new Registry();
  addServerMetrics(registry, { peer, memberId: 1n });
  const counted = async (): Promise<number[]> => {
    const text = await settled(registry.metrics());
    const names = ["", "_revoked_total", "_unanswered_total"];
    return names.map((name) =>
      Number(new RegExp(`^quorate_read_leases${name} (.*)$`, "m").exec(text)?.[1]),
    );
  };
  const leases: bigint[] = [];
  const tell = async (holder: number, state: ReadLease["state"]): Promise<void> => {
    const key = utf8(`${textOf(READ_LEASES)}${holder}`);
    const value = encodeReadLease({ ...RANGE, state });
    const op = { ...putOp("", ""), key, value, lease: leases[holder] as bigint };
    await settled(peer.services.kv.put(op, OWN_CALL));
  };
  for (const holder of [0, 1, 2]) {
    const { id } = await settled(peer.services.lease.grant({ id: 0n, ttlSeconds: 5n }, OWN_CALL));
    leases.push(id);
    await tell(holder, "asked");
  }
  expect(await counted()).toEqual([3, 0, 0]);

  const written = put(await leader(), "p/a", "new");
  await clock.advance(100);
  expect(await counted()).toEqual([3, 3, 0]);
  // The third one is silent.
  for (const holder of [0, 1]) await tell(holder, "released");
  await settled(written);
  expect(await counted()).toEqual([0, 3, 1]);
  const progress = ownProgress({ raft: () => peer.raftStatus(), counts: () => peer.counts() });
  expect(await progress.json()).toMatchObject({ readLeasesRevoked: 3, readLeasesUnanswered: 1 });
  await settled(cluster.stop());
});
