/** Leases: rows and attachments on every member, the leader's clock, and both against a plain model. */
import { describe, expect, test } from "vitest";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import type { BatchWriter } from "../../../shared/backend/backend.ts";
import { compareBytes, hexOf, textOf, utf8 } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { Lessor } from "../../../shared/lease/lessor.ts";
import { CountedBackend } from "../mvcc/support.ts";
import { attachedKeys } from "../../support/peers/attached-keys.ts";
import { LEASE_TTL_SECONDS_MAX } from "../../../shared/lease/limits.ts";

class Fixture {
  readonly backend: MemoryBackend;
  readonly lessor: Lessor;
  now = 1000;

  constructor(backend = new MemoryBackend()) {
    this.backend = backend;
    this.lessor = new Lessor(backend, this.now);
  }

  apply<Result>(run: (writer: BatchWriter) => Result): Result {
    let result: Result | undefined;
    this.backend.apply(this.backend.visibleIndex + 1, (writer) => {
      result = run(writer);
    });
    this.lessor.batchApplied();
    return result as Result;
  }

  grant(id: bigint, ttlSeconds: number) {
    return this.apply((writer) => this.lessor.grant({ id, ttlSeconds }, writer, this.now));
  }

  revoke(id: bigint) {
    return this.apply((writer) => this.revokeWith(id, writer));
  }

  /** Detaches the keys one by one, as apply does, and returns them. */
  revokeWith(id: bigint, writer: BatchWriter) {
    const { lessor } = this;
    if (lessor.lookup(id) === undefined) return { code: "leaseNotFound" };
    const keys: Uint8Array[] = [];
    for (let hasMore = true; hasMore;) {
      const found = lessor.attachments(id, new Uint8Array(), { rows: 1, bytes: Infinity });
      for (const { key } of found.attachments) {
        lessor.reattach(key, id, 0n, writer);
        keys.push(key);
      }
      ({ hasMore } = found);
    }
    lessor.revoke(id, writer);
    return keys;
  }

  joinedAt(id: bigint): number[] {
    const all = { rows: Infinity, bytes: Infinity };
    return this.lessor
      .attachments(id, new Uint8Array(), all)
      .attachments.map((each) => each.joinedAt);
  }

  attach(key: string, previous: bigint, next: bigint): void {
    this.apply((writer) => this.lessor.reattach(utf8(key), previous, next, writer));
  }

  keys(id: bigint): string[] {
    return attachedKeys(this.lessor, id).map(textOf);
  }

  promote(extendMilliseconds = 0): void {
    this.lessor.promote({ now: this.now, extendMilliseconds });
    while (!this.lessor.takeOver(this.now));
  }

  list(): readonly bigint[] {
    const list = this.lessor.openList();
    while (!list.advance({ rows: 1000 }));
    return [...list.result()];
  }

  expired(countMax = 100, retryMilliseconds = 1000): readonly bigint[] {
    return this.lessor.expired({ now: this.now, countMax, retryMilliseconds });
  }

  rows(): number {
    let rows = 0;
    this.backend.scan("lease", {}, () => {
      rows += 1;
      return true;
    });
    return rows;
  }
}

describe("shared leases", () => {
  const lease = { id: 7n, ttlSeconds: 10 };
  const join = (leases: Fixture, key: string, revision: number, previous = 0n): void => {
    const joining = { key: utf8(key), previous, lease, revision };
    leases.apply((writer) => leases.lessor.join(joining, writer, leases.now));
  };
  const expired = (leases: Fixture) =>
    leases.lessor.expiredShared({ now: leases.now, countMax: 9, retryMilliseconds: 1000 });

  test("a shared lease starts with its first key, expires with its newest, and can't be renewed", () => {
    const leases = new Fixture();
    leases.promote();
    join(leases, "a", 2);
    leases.now += 9000;
    join(leases, "b", 3);
    expect(leases.lessor.renew(7n, leases.now)).toBeUndefined();
    leases.now += 9999;
    expect(expired(leases)).toEqual([]);
    leases.now += 1;
    expect(expired(leases)).toEqual([7n]);
    expect(leases.expired()).toEqual([]);
    expect(leases.revoke(7n)).toHaveLength(2);
    expect(leases.rows()).toBe(0);
  });

  test("a leader change doesn't extend its TTL; a restart does", () => {
    const leases = new Fixture();
    join(leases, "a", 2);
    leases.now += 8000;
    leases.promote(5000);
    leases.now += 2000;
    expect(expired(leases)).toEqual([7n]);
    const restarted = new Fixture(leases.backend);
    restarted.promote();
    expect(restarted.lessor.lookup(7n)).toMatchObject({ ttlSeconds: 10, isShared: true });
    restarted.now += 9999;
    expect(expired(restarted)).toEqual([]);
    restarted.now += 1;
    expect(expired(restarted)).toEqual([7n]);
  });

  test("it knows whether a key has joined after a revision, also one that had joined before", () => {
    const leases = new Fixture();
    leases.grant(1n, 5);
    leases.attach("a", 0n, 1n);
    join(leases, "a", 5, 1n);
    expect([leases.keys(1n), leases.keys(7n)]).toEqual([[], ["a"]]);
    expect(leases.joinedAt(7n)).toEqual([5]);
    join(leases, "a", 8, 7n);
    expect(leases.joinedAt(7n)).toEqual([8]);
    // What its client attached itself ends with it.
    leases.attach("b", 0n, 7n);
    expect(leases.joinedAt(7n)).toEqual([8, 0]);
  });
});

describe("leases on every member", () => {
  test("a lease is granted once, looked up, and revoked once", () => {
    const leases = new Fixture();
    expect(leases.grant(7n, 60)).toBeUndefined();
    expect(leases.grant(7n, 5)).toEqual({ code: "leaseExist" });
    expect(leases.lessor.lookup(7n)).toMatchObject({ id: 7n, ttlSeconds: 60 });
    expect(leases.lessor.lookup(8n)).toBeUndefined();
    expect(leases.revoke(7n)).toEqual([]);
    expect(leases.revoke(7n)).toEqual({ code: "leaseNotFound" });
    expect(leases.rows()).toBe(0);
  });

  test("a revoke returns the attached keys in key order, and only this lease's", () => {
    const leases = new Fixture();
    leases.grant(1n, 10);
    leases.grant(2n, 10);
    for (const key of ["b", "a\0", "ab", "a"]) leases.attach(key, 0n, 1n);
    leases.attach("c", 0n, 2n);
    expect(leases.keys(1n)).toEqual(["a", "a\0", "ab", "b"]);
    const keys = leases.revoke(1n);
    expect(Array.isArray(keys) && keys.map(textOf)).toEqual(["a", "a\0", "ab", "b"]);
    expect(leases.keys(1n)).toEqual([]);
    expect(leases.keys(2n)).toEqual(["c"]);
    expect(leases.rows()).toBe(2);
  });

  test("a key moves between leases and leaves them", () => {
    const leases = new Fixture();
    leases.grant(1n, 10);
    leases.grant(2n, 10);
    leases.attach("k", 0n, 1n);
    leases.attach("k", 1n, 1n);
    expect(leases.keys(1n)).toEqual(["k"]);
    leases.attach("k", 1n, 2n);
    expect([leases.keys(1n), leases.keys(2n)]).toEqual([[], ["k"]]);
    leases.attach("k", 2n, 0n);
    expect(leases.keys(2n)).toEqual([]);
    expect(() => leases.attach("k", 0n, 3n)).toThrow("exists");
  });

  test("one apply can grant a lease, attach keys and revoke it", () => {
    const leases = new Fixture();
    const keys = leases.apply((writer) => {
      leases.lessor.grant({ id: 5n, ttlSeconds: 9 }, writer, 0);
      leases.lessor.reattach(utf8("k"), 0n, 5n, writer);
      return leases.revokeWith(5n, writer);
    });
    expect(Array.isArray(keys) && keys.map(textOf)).toEqual(["k"]);
    expect(leases.rows()).toBe(0);
  });

  test("ids are signed 64-bit; where the member doesn't lead, the list goes by id", () => {
    const leases = new Fixture();
    const ids = [1n, -1n, 2n ** 63n - 1n, -(2n ** 63n), 256n, 255n];
    for (const id of ids) {
      leases.grant(id, 10);
      leases.attach(`key of ${id}`, 0n, id);
    }
    const again = new Fixture(leases.backend);
    const sorted = [-(2n ** 63n), -1n, 1n, 255n, 256n, 2n ** 63n - 1n];
    for (const fixture of [leases, again]) {
      expect(fixture.list()).toEqual(sorted);
      for (const id of ids) expect(fixture.keys(id)).toEqual([`key of ${id}`]);
    }
  });

  test("leases and attachments outlive a restart, ttl of 9 000 000 000 included", () => {
    const leases = new Fixture();
    leases.grant(1n, LEASE_TTL_SECONDS_MAX);
    leases.grant(2n, 2);
    leases.attach("k", 0n, 2n);
    const again = new Fixture(leases.backend);
    expect(again.lessor.lookup(1n)).toMatchObject({ ttlSeconds: 9_000_000_000 });
    expect(again.keys(2n)).toEqual(["k"]);
    again.promote();
    expect(again.lessor.remaining(2n, again.now)).toBe(2000);
  });

  test("a reload takes what the backend holds now", async () => {
    const leases = new Fixture();
    leases.grant(1n, 10);
    leases.promote();
    const source = new Fixture();
    source.grant(2n, 20);
    const shadow = leases.backend.shadow();
    shadow.apply((writer) => {
      source.backend.scan("lease", {}, (key, value) => {
        writer.put("lease", key, value);
        return true;
      });
    });
    await shadow.install(9);
    leases.lessor.reload(leases.now);
    expect(leases.list()).toEqual([2n]);
    expect(leases.lessor.remaining(2n, leases.now)).toBe(20_000);
  });
});

describe("the leader's clock", () => {
  test("only a leader renews, counts down and lets expire", () => {
    const leases = new Fixture();
    leases.grant(1n, 10);
    leases.now += 60_000;
    expect(leases.lessor.renew(1n, leases.now)).toBeUndefined();
    expect(leases.lessor.remaining(1n, leases.now)).toBeUndefined();
    expect(leases.expired()).toEqual([]);
    leases.promote();
    expect(leases.lessor.renew(1n, leases.now)).toBe(10);
    expect(leases.lessor.remaining(1n, leases.now)).toBe(10_000);
    leases.lessor.demote();
    leases.now += 60_000;
    expect(leases.expired()).toEqual([]);
    expect(leases.lessor.renew(1n, leases.now)).toBeUndefined();
  });

  test("a promotion starts every lease again at its full time and the extension", () => {
    const leases = new Fixture();
    leases.grant(1n, 10);
    leases.promote();
    leases.now += 9000;
    leases.promote(1000);
    expect(leases.lessor.remaining(1n, leases.now)).toBe(11_000);
    leases.now += 10_999;
    expect(leases.expired()).toEqual([]);
    leases.now += 1;
    expect(leases.expired()).toEqual([1n]);
  });

  test("a renewal right after a promotion takes the extension back", () => {
    const leases = new Fixture();
    leases.grant(1n, 10);
    leases.promote(60_000);
    leases.now += 1;
    expect(leases.lessor.renew(1n, leases.now)).toBe(10);
    leases.now += 10_000;
    expect(leases.expired()).toEqual([1n]);
  });

  test("an expired lease isn't renewed, and is reported again after the retry time", () => {
    const leases = new Fixture();
    leases.promote();
    leases.grant(1n, 2);
    leases.now += 2000;
    expect(leases.lessor.renew(1n, leases.now)).toBeUndefined();
    expect(leases.lessor.remaining(1n, leases.now)).toBe(0);
    expect(leases.expired(10, 5000)).toEqual([1n]);
    leases.now += 4999;
    expect(leases.expired(10, 5000)).toEqual([]);
    expect(leases.lessor.remaining(1n, leases.now)).toBe(-4999);
    leases.now += 1;
    expect(leases.expired(10, 5000)).toEqual([1n]);
    leases.revoke(1n);
    leases.now += 5000;
    expect(leases.expired(10, 5000)).toEqual([]);
  });

  test("a promotion puts off no lease because another caller has many", () => {
    const leases = new Fixture();
    const [busy, modest] = [7n << 32n, 9n << 32n];
    leases.apply((writer) => {
      for (let low = 1n; low <= 2000n; low += 1n) {
        leases.lessor.grant({ id: busy + low, ttlSeconds: 10 }, writer, 0);
        leases.lessor.grant({ id: low, ttlSeconds: 10, owner: 5 }, writer, 0);
      }
    });
    leases.grant(modest, 10);
    leases.promote();
    const left = [busy + 2000n, 2000n, modest].map((id) => leases.lessor.remaining(id, leases.now));
    expect(left).toEqual([12_000, 12_000, 10_000]);
  });

  test("a caller's leases are counted in steps, and exactly while they change", () => {
    const leases = new Fixture();
    const { lessor } = leases;
    const total = LIMITS.stepRowsMax + 50;
    const grant = (id: number, writer: BatchWriter) =>
      lessor.grant({ id: BigInt(id), ttlSeconds: 10, owner: 5 }, writer, 0);
    leases.apply((writer) => {
      for (let id = 2; id < total + 2; id += 1) grant(id, writer);
    });
    const count = (): number => lessor.counts.count({ kind: "user", tag: 5 });
    expect(count()).toBe(LIMITS.stepRowsMax);
    leases.apply((writer) => [1, total + 2].map((id) => grant(id, writer)));
    for (const id of [2, 3, total]) leases.revoke(BigInt(id));
    expect([count(), count()]).toEqual([total - 1, total - 1]);
    expect(lessor.counts.count({ kind: "user", tag: 6 })).toBe(0);
  });

  test("expired leases are reported up to the limit, and the others next time", () => {
    const leases = new Fixture();
    leases.promote();
    for (let id = 1n; id <= 5n; id += 1n) leases.grant(id, 2);
    leases.now += 2000;
    const first = leases.expired(3);
    const second = leases.expired(3);
    expect(first.length).toBe(3);
    expect(new Set([...first, ...second]).size).toBe(5);
  });

  test("leases with many keys expire a few at a time, one with more than that alone", () => {
    const backend = new CountedBackend();
    const leases = new Fixture(backend);
    leases.promote();
    for (const [id, keys] of [3, 3, 3, 900].entries()) {
      leases.grant(BigInt(id + 1), 2 + id);
      for (let key = 0; key < keys; key += 1) leases.attach(`${id}/${key}`, 0n, BigInt(id + 1));
    }
    leases.now += 60_000;
    const options = { now: leases.now, countMax: 100, keysMax: 6, retryMilliseconds: 1000 };
    backend.rows = 0;
    const passes = Array.from({ length: 4 }, () => leases.lessor.expired(options).length);
    expect(passes).toEqual([2, 1, 1, 0]);
    // No more of a lease's keys are counted than may expire.
    expect(backend.rows).toBeLessThan(50);
  });

  test("a leader lists the soonest expiry first", () => {
    const leases = new Fixture();
    leases.promote();
    leases.grant(1n, 30);
    leases.grant(2n, 10);
    leases.grant(3n, 20);
    expect(leases.list()).toEqual([2n, 3n, 1n]);
    for (let round = 0; round < 2; round += 1) {
      leases.now += 9000;
      leases.lessor.renew(2n, leases.now);
    }
    expect(leases.list()).toEqual([3n, 2n, 1n]);
  });

  test("a thousand leases promoted together don't expire together", () => {
    const leases = new Fixture();
    for (let id = 1n; id <= 2000n; id += 1n) leases.grant(id, 10);
    leases.promote();
    const perSecond: number[] = [];
    for (let second = 0; second < 14; second += 1) {
      perSecond.push(leases.expired(10_000, 1e9).length);
      leases.now += 1000;
    }
    expect(perSecond.slice(0, 10)).toEqual(Array.from({ length: 10 }, () => 0));
    expect(perSecond.slice(10)).toEqual([750, 750, 500, 0]);
  });

  test("a start reads no leases, and a leader takes over a few at a time", () => {
    const backend = new CountedBackend();
    const before = new Fixture(backend);
    const count = 5000n;
    for (let id = 1n; id <= count; id += 1n) before.grant(id, 10);
    backend.rows = 0;
    const leases = new Fixture(backend);
    leases.lessor.promote({ now: leases.now, extendMilliseconds: 2000 });
    expect(backend.rows).toBe(0);
    // One that wasn't taken over yet counts all the same, and expires once.
    expect(leases.lessor.remaining(count, leases.now)).toBe(12_000);
    expect(leases.lessor.renew(count, leases.now)).toBe(10);
    expect(leases.revoke(count - 1n)).toEqual([]);
    const list = leases.lessor.openList();
    for (const step of [
      () => leases.lessor.takeOver(leases.now),
      () => list.advance({ rows: 1 }),
    ]) {
      for (let isDone = false; !isDone;) {
        backend.rows = 0;
        isDone = step();
        expect(backend.rows).toBeLessThan(LIMITS.stepRowsMax / 2);
      }
    }
    expect(list.result().length).toBe(4999);
    leases.now += 60_000;
    const expired = leases.expired(10_000, 1e9);
    expect([expired.length, new Set(expired).size]).toEqual([4999, 4999]);
  });

  test("random grants, renewals, revokes and promotions agree with a model", () => {
    const seed = Number(process.env["SEED"] ?? 12);
    const replay = `replay: SEED=${seed} npx vitest run lease/lessor`;
    const prng = new Prng(seed);
    let leases = new Fixture();
    const model = new Map<
      bigint,
      { ttl: number; deadline: number; keys: Set<string>; retry: number }
    >();
    leases.promote();
    for (let step = 0; step < 8000; step += 1) {
      const id = BigInt(prng.between(-15, 15)) || 99n;
      const lease = model.get(id);
      const action = prng.below(100);
      if (action < 20) {
        const ttl = prng.between(1, 20);
        const refused = leases.grant(id, ttl) !== undefined;
        expect(refused, replay).toBe(lease !== undefined);
        const deadline = leases.now + ttl * 1000;
        if (!refused) model.set(id, { ttl, deadline, keys: new Set(), retry: 0 });
      } else if (action < 55) {
        const alive = lease !== undefined && lease.deadline > leases.now;
        expect(leases.lessor.renew(id, leases.now), replay).toBe(alive ? lease.ttl : undefined);
        if (alive) lease.deadline = leases.now + lease.ttl * 1000;
      } else if (action < 65) {
        const keys = leases.revoke(id);
        const expected = [...(lease?.keys ?? [])].map(utf8).sort(compareBytes).map(hexOf);
        if (lease === undefined) expect(keys).toEqual({ code: "leaseNotFound" });
        else expect(Array.isArray(keys) && keys.map(hexOf), replay).toEqual(expected);
        model.delete(id);
      } else if (action < 80 && lease !== undefined) {
        const key = `k${prng.below(40)}`;
        const owner = [...model].find(([, other]) => other.keys.has(key));
        const next = prng.chance(0.8) ? id : 0n;
        leases.attach(key, owner?.[0] ?? 0n, next);
        owner?.[1].keys.delete(key);
        if (next !== 0n) lease.keys.add(key);
      } else if (action === 80) {
        if (prng.chance(0.5))
          leases = Object.assign(new Fixture(leases.backend), { now: leases.now });
        const extendMilliseconds = prng.below(3000);
        leases.promote(extendMilliseconds);
        for (const other of model.values()) {
          other.deadline = leases.now + other.ttl * 1000 + extendMilliseconds;
          other.retry = 0;
        }
      } else {
        leases.now += prng.below(800);
        const expected = [...model]
          .filter(([, other]) => other.deadline <= leases.now && other.retry <= leases.now)
          .map(([other]) => other);
        const found = leases.expired(1000, 3000);
        expect(new Set(found), replay).toEqual(new Set(expected));
        for (const other of found) (model.get(other) ?? { retry: 0 }).retry = leases.now + 3000;
      }
      expect(leases.lessor.lookup(id)?.ttlSeconds).toBe(model.get(id)?.ttl);
    }
    for (const [id, { keys }] of model) expect(leases.keys(id).length, replay).toBe(keys.size);
  });
});

test("an undone batch leaves the leases and their deadlines as they were", () => {
  const leases = new Fixture();
  const { lessor } = leases;
  const joining = { key: utf8("k"), previous: 0n, lease: { id: 3n, ttlSeconds: 5 }, revision: 2 };
  leases.promote();
  leases.grant(1n, 5);
  leases.grant(2n, 5);
  leases.apply((writer) => lessor.join(joining, writer, leases.now));
  const now = leases.now + 2000;
  const fail = (writer: BatchWriter): void => {
    lessor.revoke(2n, writer);
    for (const id of [2n, 4n]) lessor.grant({ id, ttlSeconds: 60 }, writer, now);
    lessor.join(joining, writer, now);
    throw new StorageDamage("staged");
  };
  expect(() => leases.apply(fail)).toThrow("staged");
  lessor.batchUndone(now);
  expect([1n, 2n, 3n, 4n].map((id) => lessor.remaining(id, now))).toEqual([
    3000,
    3000,
    3000,
    undefined,
  ]);
  const due = { now: now + 3000, countMax: 10, retryMilliseconds: 1000 };
  expect([lessor.expired(due), lessor.expiredShared(due)]).toEqual([[1n, 2n], [3n]]);
});
