/** What the only copy of a database still does with one damaged key. */
import { expect, test, vi } from "vitest";
import { EMPTY, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { checkStored, StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { Lessor } from "../../../../shared/lease/lessor.ts";
import { createStore } from "../../../../shared/mvcc/mvcc-store.ts";
import { wholeRange } from "../../../../shared/mvcc/types.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { StateMachine } from "../../../../shared/peer/state/state-machine.ts";
import { encodeReadLease, READ_LEASES } from "../../../../shared/wire/read-lease.ts";
import { WATCH_ALL } from "../../../sim/checkers/observers.ts";
import { MemoryBucket } from "../../../support/backup/memory-bucket.ts";
import type {
  InProcessMember,
  InProcessOptions,
} from "../../../support/peers/in-process-cluster.ts";
import { deleteOp, get, put, startDriven, valueOf } from "../driven-cluster.ts";

const DAMAGED = { code: "storageDamaged" };
const DELETION = deleteOp("spoiled");

function verify(value: Uint8Array | undefined): Uint8Array | undefined {
  checkStored(!Buffer.from(value ?? EMPTY).includes("rotten"), "a row has a wrong checksum");
  return value;
}

function damage({ backend }: InProcessMember): void {
  const read = backend.get.bind(backend);
  const scan = backend.scan.bind(backend);
  vi.spyOn(backend, "get").mockImplementation((table, key) => verify(read(table, key)));
  vi.spyOn(backend, "scan").mockImplementation((table, options, visit) =>
    scan(table, options, (key, value) => visit(key, verify(value) ?? EMPTY)),
  );
}

function newBackup() {
  const sizes = { objectBytes: 100_000, logBytesPerBase: 100_000 };
  return { bucket: new MemoryBucket(), sizes, retentionMilliseconds: 86_400_000 };
}

async function start(options: InProcessOptions = {}) {
  const driven = await startDriven({ members: 1, ...options });
  const member = await driven.leader();
  await driven.settled(put(member, "spoiled", "rotten"));
  await driven.settled(put(member, "intact", "value"));
  damage(member);
  const remove = (): Promise<unknown> =>
    driven.settled(member.peer.services.kv.deleteRange(DELETION, OWN_CALL));
  return { ...driven, member, remove };
}

test("only the watches that need the damaged row end", async () => {
  const { member, clock, settled } = await start();
  const watch = (request: Partial<typeof WATCH_ALL>): unknown[] => {
    const seen: unknown[] = [];
    const stream = member.peer.services.watch.open(
      {
        send({ events }) {
          seen.push(...events.map(({ kv }) => kv.modRevision));
          return true;
        },
        end: ({ code }) => void seen.push(code),
      },
      OWN_CALL,
    );
    stream.create({ ...WATCH_ALL, startRevision: 0, previousKv: false, ...request });
    return seen;
  };
  const watches = [watch({ startRevision: 2 }), watch({ previousKv: true }), watch({})];
  await clock.advance(300);
  await settled(put(member, "spoiled", "fresh"));
  await settled(put(member, "intact", "later"));
  expect(watches).toEqual([[DAMAGED.code], [DAMAGED.code], [4, 5]]);
});

test("the writes in a batch with a refused one are applied once, and its retry stays out of the log", async () => {
  const { member, remove, settled } = await start();
  const before = put(member, "before", "v");
  const refused = member.peer.services.kv
    .deleteRange(DELETION, OWN_CALL)
    .catch((error: unknown) => error);
  const results = await settled(Promise.all([before, refused, put(member, "after", "v")]));
  expect(results).toMatchObject([
    { header: { revision: 4 } },
    DAMAGED,
    { header: { revision: 5 } },
  ]);
  await expect(remove()).rejects.toMatchObject({ ...DAMAGED, outcome: "none" });
});

test("a lease expires on time while a client retries a write that is refused", async () => {
  const { member, clock, settled } = await start();
  const { kv, lease } = member.peer.services;
  const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 3n }, OWN_CALL));
  const across = { ...DELETION, rangeEnd: utf8("t") };
  for (const exists of [true, true, false]) {
    await expect(settled(kv.deleteRange(across, OWN_CALL))).rejects.toMatchObject(DAMAGED);
    await clock.advance(1300);
    expect(new Lessor(member.backend, 0).lookup(id) !== undefined).toBe(exists);
  }
});

test("a start finds the read leases although damage prevents a scan of their range", async () => {
  const { settled, leader } = await startDriven({ members: 1 });
  const member = await leader();
  const { backend } = member;
  const grant = member.peer.services.lease.grant({ id: 0n, ttlSeconds: 3n }, OWN_CALL);
  const { id: lease } = await settled(grant);
  const value = encodeReadLease({ state: "asked", key: utf8("cached"), rangeEnd: EMPTY });
  await settled(put(member, `${textOf(READ_LEASES)}reader`, "", { value, lease }));
  const store = createStore(backend);
  vi.spyOn(store, "range").mockImplementation(() => {
    throw new StorageDamage("staged");
  });
  const { readLeases } = new StateMachine({ backend, store, lessor: new Lessor(backend, 0) });
  expect(readLeases.heldUnder(lease)).toMatchObject([{ key: utf8("cached") }]);
});

test("a write that the backup applies halts the member, which serves reads until a new cluster is forced without it", async () => {
  const { member, remove, settled } = await start({ config: { backup: newBackup() } });
  await expect(remove()).rejects.toMatchObject(DAMAGED);
  await expect(settled(put(member, "intact", "later"))).rejects.toMatchObject(DAMAGED);
  const read = member.peer.services.kv.range(
    wholeRange(utf8("intact"), EMPTY),
    { serializable: false },
    OWN_CALL,
  );
  expect((await settled(read)).kvs).toMatchObject([{ value: utf8("value") }]);
  member.crash();
  member.config = { forceNewCluster: true };
  member.start();
  await expect(settled(put(member, "intact", "later"))).rejects.toMatchObject(DAMAGED);
  member.crash();
  member.config = { forceNewCluster: true, backup: undefined };
  member.start();
  expect((await settled(put(member, "intact", "later"))).header.revision).toBe(4);
});

test.for([false, true])(
  "a halted member's linearizable reads end when a lease is due (sleeps: %s)",
  async (sleeps) => {
    const { member, remove, settled, clock } = await start({
      sleeps,
      config: { backup: newBackup() },
    });
    await settled(member.peer.services.lease.grant({ id: 7n, ttlSeconds: 3n }, OWN_CALL));
    await settled(put(member, "lock", "held", { lease: 7n }));
    await expect(remove()).rejects.toMatchObject(DAMAGED);
    expect(valueOf(await settled(get(member, "lock")))).toBe("held");
    for (const milliseconds of [3100, 1000, 8000]) {
      await clock.advance(milliseconds);
      await expect(settled(get(member, "lock"))).rejects.toMatchObject(DAMAGED);
    }
    expect(valueOf(await settled(get(member, "intact", { serializable: true })))).toBe("value");
  },
);

test("a member that is removed while it waits for a copy stops, although it can't apply its removal", async () => {
  const { cluster, clock, settled, leader } = await startDriven({ members: 3 });
  const { peer } = await leader();
  const [halted] = cluster.followers as [InProcessMember];
  vi.spyOn(halted.backend, "shadow").mockImplementation(() => {
    throw new Error("no space left");
  });
  halted.peer.storageFailed(new StorageDamage("staged", { extent: "writes" }));
  await clock.advance(6000);
  await settled(peer.services.cluster.memberRemove(halted.id, OWN_CALL));
  await clock.advance(10_000);
  expect(halted.fatal?.name).toBe("MemberRemovedError");
});
