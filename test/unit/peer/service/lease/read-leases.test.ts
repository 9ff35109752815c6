/** Ranges that are read elsewhere under a lease: no write of them is applied before their readers have let go. */
import { expect, test } from "vitest";
import { EMPTY, prefixEnd, textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import {
  READ_LEASES,
  decodeReadLease,
  encodeReadLease,
} from "../../../../../shared/wire/read-lease.ts";
import type { ReadLease } from "../../../../../shared/wire/read-lease.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import {
  deleteOp,
  get,
  put,
  putOp,
  rangeOp,
  startDriven,
  txnOp,
  valueOf,
} from "../../driven-cluster.ts";
import type { Driven } from "../../driven-cluster.ts";

const PREFIX = utf8("p/");
const RANGE = { key: PREFIX, rangeEnd: prefixEnd(PREFIX) ?? EMPTY };
const TTL_SECONDS = 5;

/** One who reads `p/` under a lease. */
class Holder {
  range = RANGE;
  readonly #driven: Driven;
  readonly #member: InProcessMember;
  readonly #at = utf8(`${textOf(READ_LEASES)}${Math.random()}`);
  lease = 0n;
  ttlSeconds = TTL_SECONDS;

  constructor(driven: Driven, member: InProcessMember) {
    this.#driven = driven;
    this.#member = member;
  }

  async ask(): Promise<void> {
    const { lease } = this.#member.peer.services;
    const grant = lease.grant({ id: 0n, ttlSeconds: BigInt(this.ttlSeconds) }, OWN_CALL);
    this.lease = (await this.#driven.settled(grant)).id;
    await this.#put("asked");
  }

  /** Puts what only members write. */
  claim(): Promise<void> {
    return this.#put("held");
  }

  release(): Promise<void> {
    return this.#put("released");
  }

  async renew(): Promise<number | undefined> {
    const { lease } = this.#member.peer.services;
    return (await this.#driven.settled(lease.keepAlive([this.lease], OWN_CALL))).ttlSeconds[0];
  }

  async look(): Promise<ReadLease["state"] | undefined> {
    const answer = await this.#driven.settled(get(this.#member, textOf(this.#at)));
    const [kv] = answer.kvs;
    return kv && decodeReadLease(kv.value)?.state;
  }

  async #put(state: ReadLease["state"]): Promise<void> {
    const op = {
      ...putOp("", ""),
      key: this.#at,
      value: encodeReadLease({ ...this.range, state }),
    };
    const { kv } = this.#member.peer.services;
    await this.#driven.settled(kv.put({ ...op, lease: this.lease }, OWN_CALL));
  }
}

/** Whether the promise is settled after so long. */
async function isDone(driven: Driven, promise: Promise<unknown>, after = 0): Promise<boolean> {
  let done = false;
  const settled = (): void => {
    done = true;
  };
  promise.then(settled, settled);
  await driven.clock.advance(after);
  return done;
}

async function start(members = 3): Promise<{ driven: Driven; leader: InProcessMember }> {
  const driven = await startDriven({ members });
  return { driven, leader: await driven.leader() };
}

test("a write waits until the reader lets go, and is applied once", async () => {
  const { driven, leader } = await start();
  const [reader, writer] = driven.cluster.members as [InProcessMember, InProcessMember];
  await driven.settled(put(writer, "p/a", "old"));
  const holder = new Holder(driven, reader);
  await holder.ask();
  expect(await holder.look()).toBe("held");
  const written = put(writer, "p/a", "new");
  expect(await isDone(driven, written, 1000)).toBe(false);
  expect(await holder.look()).toBe("wanted");
  for (const member of [reader, writer, leader]) {
    expect(valueOf(await driven.settled(get(member, "p/a")))).toBe("old");
  }
  await holder.release();
  await driven.settled(written);
  const answer = await driven.settled(get(reader, "p/a"));
  expect(valueOf(answer)).toBe("new");
  expect(answer.kvs[0]?.version).toBe(2);
});

test("writes elsewhere don't wait", async () => {
  const { driven, leader } = await start(1);
  const holder = new Holder(driven, leader);
  await holder.ask();
  await driven.settled(put(leader, "o", "1"));
  await driven.settled(put(leader, "p0", "1"));
  await driven.settled(leader.peer.services.kv.deleteRange(deleteOp("a", "p/"), OWN_CALL));
  expect(await holder.look()).toBe("held");
});

test("a reader that doesn't let go can't renew its lease, and is waited for as long as that lasts", async () => {
  const { driven, leader } = await start();
  const holder = new Holder(driven, driven.cluster.members[0] as InProcessMember);
  await holder.ask();
  expect(await holder.renew()).toBe(TTL_SECONDS);
  const written = put(leader, "p/a", "new", {});
  expect(await isDone(driven, written, 1000)).toBe(false);
  expect(await holder.renew()).toBe(0);
  expect(await isDone(driven, written, 1000 * (TTL_SECONDS + 2))).toBe(true);
  await written;
});

test("whatever changes a key of the range waits: ranges, transactions, the end of another lease", async () => {
  const { driven, leader } = await start(1);
  const { kv, lease } = leader.peer.services;
  const other = await driven.settled(lease.grant({ id: 7n, ttlSeconds: 100n }, OWN_CALL));
  await driven.settled(put(leader, "p/leased", "1", { lease: other.id }));
  const writes = [
    () => lease.revoke(other.id, OWN_CALL),
    () => kv.deleteRange(deleteOp("a", "z"), OWN_CALL),
    () =>
      kv.txn(txnOp([], [txnOp([], [], [putOp("p/a", "1")])]), { serializable: false }, OWN_CALL),
  ];
  for (const write of writes) {
    const holder = new Holder(driven, leader);
    await holder.ask();
    const written = write();
    expect(await isDone(driven, written, 500)).toBe(false);
    await holder.release();
    await driven.settled(written);
    // No read lease is granted right after a write has waited.
    await driven.clock.advance(1100);
  }
});

test("keys that a transaction put with one TTL wait for the reader together, and no others do", async () => {
  const { driven, leader } = await start(1);
  const { kv } = leader.peer.services;
  const ttl = { ttlSeconds: 1 };
  const both = txnOp([], [putOp("p/record", "1", ttl), putOp("index", "1", ttl)]);
  await driven.settled(kv.txn(both, { serializable: false }, OWN_CALL));
  await driven.settled(put(leader, "other", "1", ttl));
  const holder = new Holder(driven, leader);
  await holder.ask();
  const present = async (): Promise<string[]> => {
    const read = kv.range(rangeOp("a", "z"), { serializable: true }, OWN_CALL);
    return (await driven.settled(read)).kvs.map(({ key }) => textOf(key));
  };
  await driven.clock.advance(3000);
  expect(await present()).toEqual(["index", "p/record"]);
  await holder.release();
  await driven.clock.advance(1000);
  expect(await present()).toEqual([]);
});

test("only its owner ends a read lease: its key and its lease wait for the reader too", async () => {
  const { driven, leader } = await start(1);
  const { kv, lease } = leader.peer.services;
  const holder = new Holder(driven, leader);
  await holder.ask();
  const all = kv.deleteRange(deleteOp("\0", "\0"), OWN_CALL);
  const revoked = lease.revoke(holder.lease, OWN_CALL);
  expect(await isDone(driven, Promise.race([all, revoked]), 500)).toBe(false);
  await holder.release();
  await driven.settled(Promise.all([all, revoked]));
  expect(await holder.look()).toBeUndefined();
});

test("a lease for all keys blocks neither its own key nor other read leases", async () => {
  const { driven, leader } = await start(1);
  const holders = [new Holder(driven, leader), new Holder(driven, leader)];
  for (const holder of holders) {
    holder.range = { key: utf8("\0"), rangeEnd: utf8("\0") };
    await holder.ask();
  }
  const written = put(leader, "a", "1");
  expect(await isDone(driven, written, 500)).toBe(false);
  for (const holder of holders) await holder.release();
  await driven.settled(written);
});

test("a write that waits longer than its caller fails, and has had no effect", async () => {
  const { driven, leader } = await start(1);
  const holder = new Holder(driven, leader);
  await holder.ask();
  const call = { ...OWN_CALL, timeoutMilliseconds: 1000 };
  const written = leader.peer.services.kv.put(putOp("p/a", "1"), call);
  const failed = expect(written).rejects.toMatchObject({ outcome: "none" });
  await driven.clock.advance(2000);
  await failed;
  await holder.release();
  expect((await driven.settled(get(leader, "p/a"))).kvs).toEqual([]);
});

test("no key that a caller puts blocks writes for longer than a short lease", async () => {
  const { driven, leader } = await start(1);
  const holder = new Holder(driven, leader);
  holder.ttlSeconds = 1_000_000;
  await expect(holder.ask()).rejects.toThrow("at most 5 seconds");
  await holder.claim();
  expect(await isDone(driven, put(leader, "p/a", "1"), 500)).toBe(true);
  await driven.settled(leader.peer.services.lease.revoke(holder.lease, OWN_CALL));
});

test("members of an older version grant no read lease, and don't delay writes for one", async () => {
  const driven = await startDriven({ members: 1, config: { version: 3 } });
  const leader = await driven.leader();
  const holder = new Holder(driven, leader);
  await holder.ask();
  expect(await holder.look()).toBe("asked");
  await holder.claim();
  expect(await holder.look()).toBe("held");
  expect(await isDone(driven, put(leader, "p/a", "1"), 500)).toBe(true);
});

test("all members know of them after a restart", async () => {
  const { driven } = await start();
  const [member] = driven.cluster.members as [InProcessMember];
  const holder = new Holder(driven, member);
  await holder.ask();
  for (const each of driven.cluster.members) each.crash();
  for (const each of driven.cluster.members) each.start();
  const leader = await driven.leader();
  await driven.settled(driven.cluster.ready());
  const written = put(leader, "p/a", "1");
  expect(await isDone(driven, written, 1000)).toBe(false);
  await holder.release();
  await driven.settled(written);
});
