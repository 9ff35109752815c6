/** No request sees an expired key on an overloaded leader, whose ticks and commits are late. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { wholeRange } from "../../../../../shared/mvcc/types.ts";
import { OBJECT_BUDGETS } from "../../../../../shared/peer/budgets.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { compare, get, put, putOp, startDriven, txnOp, valueOf } from "../../driven-cluster.ts";
import type { Driven } from "../../driven-cluster.ts";

const TTL_SECONDS = 2;
/** A key may be read for a second after its TTL. */
const OVERDUE_MILLISECONDS = TTL_SECONDS * 1000 + 1001;

const EXPIRING = {
  "a TTL": (member: InProcessMember) => put(member, "key", "x", { ttlSeconds: TTL_SECONDS }),
  async "a lease"(member: InProcessMember) {
    await member.peer.services.lease.grant({ id: 5n, ttlSeconds: BigInt(TTL_SECONDS) }, OWN_CALL);
    return put(member, "key", "x", { lease: 5n });
  },
};

/** Drops every entry on its way to a follower, but no heartbeat. Returns a function that ends that. */
function stallCommits({ cluster }: Driven): () => void {
  cluster.network.filter = ({ type }) => type !== "append";
  return () => void (cluster.network.filter = () => true);
}

describe.each(Object.entries(EXPIRING))("a key with %s", (_name, putExpiring) => {
  async function start(options: Parameters<typeof startDriven>[0]) {
    const driven = await startDriven(options);
    const leader = await driven.leader();
    await driven.settled(putExpiring(leader));
    return { driven, leader, clock: driven.clock, settled: driven.settled };
  }

  describe.each([
    { members: 1, sleeps: false },
    { members: 3, sleeps: false },
    { members: 1, sleeps: true },
    { members: 3, sleeps: true },
  ])("after a stall, before the next tick (%o)", (options) => {
    test("is not read", async () => {
      const { driven, leader, clock, settled } = await start(options);
      clock.stall(OVERDUE_MILLISECONDS);
      expect(
        valueOf(await settled(get(driven.cluster.followers[0] ?? leader, "key"))),
      ).toBeUndefined();
    });

    test("is not seen by a transaction", async () => {
      const { driven, leader, clock, settled } = await start(options);
      clock.stall(OVERDUE_MILLISECONDS);
      const { kv } = (driven.cluster.followers[0] ?? leader).peer.services;
      const ifAbsent = txnOp([compare("key", "version", "equal", 0n)], [putOp("key", "new")]);
      await settled(kv.txn(ifAbsent, { serializable: false }, OWN_CALL));
      expect(valueOf(await settled(get(leader, "key")))).toBe("new");
    });
  });

  test.each([false, true])(
    "is not read while its expiry isn't committed (log full: %s)",
    async (isFull) => {
      const budgets = { ...OBJECT_BUDGETS, uncommittedBytes: 1000 };
      const { driven, leader, clock, settled } = await start({ members: 3, config: { budgets } });
      const resume = stallCommits(driven);
      const filling = isFull ? put(leader, "large", "x".repeat(2000)) : undefined;
      await clock.advance(OVERDUE_MILLISECONDS);
      const reads = driven.cluster.members.map((member) => get(member, "key"));
      await clock.advance(100);
      resume();
      expect((await settled(Promise.all(reads))).map(valueOf)).toEqual([
        undefined,
        undefined,
        undefined,
      ]);
      await settled(Promise.resolve(filling));
    },
  );
});

test("thousands of keys that expired during a stall are all gone for the first read", async () => {
  const { cluster, clock, settled } = await startDriven();
  const member = cluster.member(0);
  const keys = Array.from({ length: 2500 }, (_, at) => `k${at}`);
  await settled(Promise.all(keys.map((key) => put(member, key, "", { ttlSeconds: TTL_SECONDS }))));
  clock.stall(OVERDUE_MILLISECONDS);
  await settled(get(member, "k0"));
  expect(member.peer.counts().keys).toBe(0);
});

test("keys that one transaction puts with one TTL expire at one revision", async () => {
  const { cluster, clock, settled } = await startDriven();
  const member = cluster.member(0);
  const puts = (name: string, length: number) =>
    Array.from({ length }, (_, n) => putOp(`${name}${n}`, "", { ttlSeconds: TTL_SECONDS }));
  const write = (ops: ReturnType<typeof puts>) =>
    settled(member.peer.services.kv.txn(txnOp([], ops), { serializable: false }, OWN_CALL));
  // The open lease has room for only some of the keys, and expires before any that opens now.
  await write(puts("earlier", 80));
  await settled(new Promise<void>((resolve) => void clock.schedule(400, resolve)));
  const { header } = await write(puts("k", 128));
  await settled(new Promise<void>((resolve) => void clock.schedule(OVERDUE_MILLISECONDS, resolve)));
  const after = await settled(get(member, "k127"));
  expect(valueOf(after)).toBeUndefined();
  for (let revision = header.revision; revision <= after.header.revision; revision += 1) {
    const query = { ...wholeRange(utf8("k"), utf8("l")), revision };
    const read = member.peer.services.kv.range(query, { serializable: false }, OWN_CALL);
    expect([0, 128]).toContain((await settled(read)).count);
  }
});
