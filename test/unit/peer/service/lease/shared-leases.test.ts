/** Which keys share a lease when they are put with a TTL. */
import { expect, test } from "vitest";
import {
  SHARED_LEASE_MILLISECONDS,
  SHARED_LEASES_PER_TTL,
  SharedLeases,
} from "../../../../../shared/peer/service/lease/shared-leases.ts";
import { putOp, txnOp } from "../../driven-cluster.ts";
import { SHARED_LEASE_KEYS_MAX } from "../../../../../shared/lease/limits.ts";

class Fixture {
  now = 0;
  opened = 0n;
  readonly leases = new SharedLeases({
    wallClock: () => undefined,
    isGranted: () => false,
    now: () => this.now,
    newId: () => {
      this.opened += 1n;
      return this.opened;
    },
  });

  put(ttlSeconds: number): bigint {
    return this.leases.place(putOp("a", "1", { ttlSeconds })).lease;
  }
}

test("keys of one TTL share one for half a second", () => {
  const member = new Fixture();
  expect([member.put(60), member.put(60), member.put(30)]).toEqual([1n, 1n, 2n]);
  member.now += SHARED_LEASE_MILLISECONDS - 1;
  expect(member.put(60)).toBe(1n);
  member.now += 1;
  expect(member.put(60)).toBe(3n);
});

test("a lease has a bounded number of keys, and a steady stream of writes a bounded number of leases", () => {
  const member = new Fixture();
  for (let puts = 0; puts < 10_000; puts += 1) member.put(60);
  expect(Number(member.opened)).toBe(10_000 / SHARED_LEASE_KEYS_MAX);
  const days = 30 * 24 * 60 * 60;
  member.opened = 0n;
  for (let second = 0; second < days; second += 10) {
    member.now += 10_000;
    member.put(days);
  }
  expect(Number(member.opened)).toBeLessThanOrEqual(SHARED_LEASES_PER_TTL);
});

test("all puts of a transaction get theirs, at any depth", () => {
  const ending = putOp("a", "1", { ttlSeconds: 60 });
  const plain = putOp("b", "1");
  const txn = txnOp([], [ending, plain], [txnOp([], [ending])]);
  const placed = { ...ending, lease: 1n };
  expect(new Fixture().leases.place(txn)).toEqual(
    txnOp([], [placed, plain], [txnOp([], [placed])]),
  );
});

test.each([
  { name: "the open lease is nearly full", earlier: 80, puts: 30, caller: undefined },
  { name: "they are more than a lease's bound", earlier: 1, puts: 128, caller: undefined },
  { name: "their caller exceeds its share of common leases", earlier: 0, puts: 30, caller: 7 },
])("a transaction's puts with one TTL get one lease when $name", ({ earlier, puts, caller }) => {
  const member = new Fixture();
  for (let count = 0; count < earlier; count += 1) member.put(60);
  const ops = Array.from({ length: puts }, (_, n) => putOp(`k${n}`, "1", { ttlSeconds: 60 }));
  const { success } = member.leases.place(txnOp([], ops), caller);
  const leases = success.map((op) => (op.kind === "put" ? op.lease : 0n));
  expect(leases).toEqual(ops.map(() => member.opened));
  expect(member.opened).toBe(earlier === 0 ? 1n : 2n);
});
