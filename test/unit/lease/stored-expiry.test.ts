/** What survives a restart: the expiry of shared leases, and the checkpoint of renewed ones. */
import { expect, test, vi } from "vitest";
import type { BatchWriter } from "../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { storedLeases } from "../../../shared/lease/lease-layout.ts";
import { Lessor, WALL_CLOCK_SKEW_MILLISECONDS as SKEW } from "../../../shared/lease/lessor.ts";
import { attachedKeys } from "../../support/peers/attached-keys.ts";

function setUp() {
  const backend = new MemoryBackend();
  const apply = (run: (writer: BatchWriter) => unknown): void =>
    backend.apply(backend.visibleIndex + 1, (writer) => void run(writer));
  /** A leader that starts at this time. */
  const start = (now: number): Lessor => {
    const lessor = new Lessor(backend, now);
    lessor.promote({ now, extendMilliseconds: 0 });
    while (!lessor.takeOver(now));
    return lessor;
  };
  const join = (lessor: Lessor, id: bigint, expiresAt: number): void => {
    const lease = { id, ttlSeconds: 60, expiresAt };
    apply((writer) => lessor.join({ key: utf8("k"), previous: 0n, lease, revision: 2 }, writer, 0));
  };
  const checkpoint = (lessor: Lessor, startedBy = Infinity): void => {
    const expiries = lessor.expiriesToCheckpoint({ startedBy, countMax: 5000 }) ?? [];
    apply((writer) => lessor.checkpoint.replace(expiries, writer));
  };
  return { backend, apply, start, join, checkpoint };
}

test("leases of both kinds are listed in etcd's order, whatever the step", () => {
  const { backend, apply, start, join } = setUp();
  const lessor = start(0);
  const ids = [1n, 2n, 3n, 4n, 9n, (1n << 63n) - 1n, -(1n << 63n), -5n, -4n, -1n];
  for (const [place, id] of ids.entries()) {
    if (place % 3 === 0) join(lessor, id, 1000 - place);
    else apply((writer) => lessor.grant({ id, ttlSeconds: 5 }, writer, 0));
  }
  for (const count of [1, 2, 3, 100]) {
    expect([...storedLeases(backend, count)].flat().map(({ id }) => id)).toEqual(ids);
  }
});

test("a new leader finds shared leases by their expiry, and a revocation leaves no row", () => {
  const { backend, apply, start, join } = setUp();
  const first = start(0);
  join(first, 8n, 61_000);
  join(first, 7n, 62_000);
  const lessor = start(30_000);
  const expired = (now: number) =>
    lessor.expiredShared({ now, countMax: 9, retryMilliseconds: 1e6 });
  expect(lessor.nextDeadline(30_000)).toBe(61_000 + SKEW);
  expect([expired(61_000), expired(61_000 + SKEW), expired(70_000)]).toEqual([[], [8n], [7n]]);
  apply((writer) => {
    for (const id of [7n, 8n]) {
      for (const key of attachedKeys(lessor, id)) lessor.reattach(key, id, 0n, writer);
      lessor.revoke(id, writer);
    }
  });
  expect(lessor.nextDeadline(70_000)).toBe(Infinity);
  backend.scan("lease", {}, () => expect.unreachable());
});

test("a leader's ticks read no row until a stored expiry is due", () => {
  const { backend, start, join } = setUp();
  join(start(0), 8n, 61_000);
  const lessor = start(30_000);
  const expired = (now: number) =>
    lessor.expiredShared({ now, countMax: 9, retryMilliseconds: 1e6 });
  expect(expired(30_000)).toEqual([]);
  const scan = vi.spyOn(backend, "scan");
  expect([expired(30_100), expired(61_000)]).toEqual([[], []]);
  expect(scan).not.toHaveBeenCalled();
  expect(expired(61_000 + SKEW)).toEqual([8n]);
  expect(expired(62_000)).toEqual([]);
  join(lessor, 9n, 63_000);
  expect(expired(63_000 + SKEW)).toEqual([9n]);
});

test("a member that has caught up ignores the proposer's wall clock", () => {
  const { start, join } = setUp();
  const lessor = start(0);
  lessor.isReplaying = false;
  join(lessor, 1n, 5);
  expect(lessor.remaining(1n, 0)).toBe(60_000);
});

test("a checkpointed deadline doesn't drift over any number of restarts", () => {
  const { apply, start, checkpoint } = setUp();
  let lessor = start(0);
  apply((writer) => lessor.grant({ id: 1n, ttlSeconds: 600 }, writer, 0));
  for (let now = 1000; now < 50_000; now += 1000) {
    checkpoint(lessor);
    lessor = start(now);
  }
  expect(lessor.remaining(1n, 50_000)).toBe(550_000 + SKEW);
});

test("a lease that is granted again doesn't inherit the deadline of its id", () => {
  const { apply, start, checkpoint } = setUp();
  const lessor = start(0);
  apply((writer) => [1n, 2n].map((id) => lessor.grant({ id, ttlSeconds: 20 }, writer, 0)));
  checkpoint(lessor);
  apply((writer) => [
    lessor.revoke(1n, writer),
    lessor.grant({ id: 1n, ttlSeconds: 900 }, writer, 5000),
  ]);
  const next = start(10_000);
  expect([1n, 2n].map((id) => next.remaining(id, 10_000))).toEqual([900_000, 10_000 + SKEW]);
});

test("a busy store checkpoints only quiet leases, and never short ones", () => {
  const { apply, start, checkpoint } = setUp();
  const lessor = start(0);
  const ttls = [600, 600, 10];
  apply((writer) =>
    ttls.map((ttlSeconds, place) => lessor.grant({ id: BigInt(place + 1), ttlSeconds }, writer, 0)),
  );
  lessor.renew(2n, 5000);
  checkpoint(lessor, 1000);
  expect([...lessor.checkpoint.expiries]).toEqual([[1n, 600_000]]);
});

test("one renewal clears a large checkpoint", () => {
  const { apply, start, checkpoint } = setUp();
  const lessor = start(0);
  const ids = Array.from({ length: 1001 }, (_, place) => BigInt(place + 1));
  apply((writer) => ids.map((id) => lessor.grant({ id, ttlSeconds: 60 }, writer, 0)));
  checkpoint(lessor);
  expect(start(0).checkpoint.expiries.size).toBe(1001);
  apply((writer) => lessor.checkpoint.drop([5n], writer));
  expect(start(0).checkpoint.expiries.size).toBe(0);
});
