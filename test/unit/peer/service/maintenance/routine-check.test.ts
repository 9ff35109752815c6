/**
 * The corruption check of members that may sleep costs little, and waits while they are busy.
 *
 * @module-tag slow
 */
import { describe, expect, test, vi } from "vitest";
import { DiskRecord } from "../../../../../shared/peer/admission/disk-record.ts";
import type { Host } from "../../../../../shared/peer/host.ts";
import { nextRoutineRevision } from "../../../../../shared/peer/service/maintenance/routine-check.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { startPeer } from "../../../../../shared/peer/start-peer.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { releasedPeer } from "../../../../support/peers/released-peer.ts";
import { hasLastRelease } from "../../../../workerd-cluster/scripts.ts";
import { deleteOp, put, startDriven } from "../../driven-cluster.ts";
import { damage } from "./damage.ts";

const STRIDE = 16_384;
const released = hasLastRelease() ? await releasedPeer() : undefined;

/** The network in memory lets a call wait for ever. */
function timeCallsOut(host: Host): void {
  const call = host.transport.call.bind(host.transport);
  host.transport.call = (to, asked, milliseconds) =>
    new Promise((resolve, reject) => {
      const cancel = host.schedule(milliseconds, () => reject(new Error("timed out")));
      call(to, asked, milliseconds).finally(cancel).then(resolve, reject);
    });
}

/** Returns a cluster whose next 100 writes start a check. Its last `older` members run the last release. */
async function justBeforeCheck({ older = 0 } = {}) {
  /** How long a turn of the event loop takes at each member. */
  const turns = new Map<bigint, number>();
  const driven = await startDriven({
    members: 3,
    sleeps: true,
    startPeerOf: (id) => (host, config) => {
      const defer = host.defer.bind(host);
      host.defer = (run) => {
        const turn = turns.get(id);
        return turn === undefined ? defer(run) : void host.schedule(turn, run);
      };
      timeCallsOut(host);
      return ((id > 3 - older && released) || startPeer)(host, config);
    },
  });
  const { cluster, settled } = driven;
  const [first, ...others] = cluster.members as [InProcessMember, InProcessMember];
  const write = (count: number) =>
    settled(
      Promise.all(Array.from({ length: count }, (_, key) => put(others[0], `k${key % 9}`, "v"))),
    );
  for (let round = 0; round < 16; round += 1) await write(1020);
  const historyRows = cluster.members.map(() => 0);
  for (const [place, { backend }] of cluster.members.entries()) {
    const scan = backend.scan.bind(backend);
    vi.spyOn(backend, "scan").mockImplementation((table, options, visit) =>
      scan(table, options, (key, value) => {
        if (table === "revision") historyRows[place] = (historyRows[place] ?? 0) + 1;
        return visit(key, value);
      }),
    );
  }
  /** Makes the members' turns take this long, and returns the function that ends that. */
  const load = (milliseconds: number, members: readonly InProcessMember[] = cluster.members) => {
    for (const { id } of members) turns.set(id, milliseconds);
    return () => turns.clear();
  };
  const complete = () => cluster.members.map(({ peer }) => peer.counts().comparisons.complete);
  const doubters = () =>
    cluster.members.filter(({ record }) => DiskRecord.stored(record)?.history.count === 1);
  const compact = (revision: number) =>
    settled(others[0].peer.services.kv.compact({ revision, physical: false }, OWN_CALL));
  return { ...driven, first, others, compact, write, historyRows, load, complete, doubters };
}

test("each member reads its history twice: for one hash, and for the scrub", async () => {
  const { clock, write, historyRows, complete } = await justBeforeCheck();
  await write(100);
  await clock.advance(1000);
  expect(complete()).toEqual([1, 1, 1]);
  for (const rows of historyRows) expect(rows / STRIDE).toBeCloseTo(2, 1);
});

test("a busy member puts the check off, and completes it once it has time", async () => {
  const { clock, write, historyRows, load, complete } = await justBeforeCheck();
  const calm = load(50);
  await write(100);
  await clock.advance(10_000);
  expect(Math.min(...historyRows)).toBeGreaterThan(0);
  expect(Math.max(...historyRows)).toBeLessThan(STRIDE / 10);
  calm();
  await clock.advance(2000);
  expect(complete()).toEqual([1, 1, 1]);
});

test("damage is found at members that stay busy", async () => {
  const { clock, first, write, load, doubters } = await justBeforeCheck();
  damage(first);
  load(50);
  await write(100);
  await clock.advance(200_000);
  expect(doubters()).toEqual([first]);
});

test("a damaged member that got no hash from its busy peers learns of it from them", async () => {
  const { clock, first, others, write, load, doubters } = await justBeforeCheck();
  damage(first);
  const calm = load(50, others);
  await write(100);
  await clock.advance(70_000);
  expect(first.peer.counts().comparisons).toMatchObject({ complete: 0, incompleteInRow: 1 });
  calm();
  await clock.advance(5000);
  expect(doubters()).toEqual([first]);
});

test("so does one whose own check has ended with a restart", async () => {
  const { clock, first, write, load, doubters } = await justBeforeCheck();
  damage(first);
  const calm = load(50);
  await write(100);
  await clock.advance(20_000);
  first.crash();
  first.start();
  calm();
  await write(1);
  await clock.advance(5000);
  expect(doubters()).toEqual([first]);
});

test("a member with another stride is checked although a compaction spoils its routine hash", async () => {
  const { clock, settled, first, others, write, compact, load, doubters } = await justBeforeCheck();
  const spare = Array.from({ length: 2100 }, (_, key) => `spare/${key}`);
  await settled(Promise.all(spare.map((key) => put(others[0], key, "v"))));
  await clock.advance(2000);
  // The others have planned a stride of four. With fewer keys and after a restart, this member plans one.
  await settled(others[0].peer.services.kv.deleteRange(deleteOp("spare/", "spare0"), OWN_CALL));
  first.crash();
  first.start();
  await settled(first.peer.ready());
  await write(STRIDE - spare.length);
  damage(first);
  const calm = load(50);
  await write(100);
  await clock.advance(20_000);
  await compact(STRIDE);
  calm();
  await clock.advance(10_000);
  expect(doubters()).toEqual([first]);
});

test("a member is checked although the routine revision is compacted when its check is due", async () => {
  const { clock, settled, first, write, compact, doubters } = await justBeforeCheck();
  await settled(put(first, "a key that stays", "v"));
  damage(first);
  // A follower that catches up applies many entries at once, and only then looks at its revision.
  first.crash();
  await write(100);
  await compact(STRIDE + 10);
  await clock.advance(5000);
  first.start();
  await write(1);
  await clock.advance(10_000);
  expect(doubters()).toEqual([first]);
});

test("other members start at most one full check a minute, and none beside another", async () => {
  const { clock, cluster, first, load } = await justBeforeCheck();
  const transport = cluster.network.attach("9");
  const checksAfter = async (milliseconds: number) => {
    await clock.advance(milliseconds);
    for (let told = 0; told < 2; told += 1) void transport.call("1", { kind: "outvoted" }, 1000);
    await clock.advance(10_000);
    return first.peer.counts().comparisons.complete;
  };
  load(25);
  expect([await checksAfter(0), await checksAfter(30_000), await checksAfter(30_000)]).toEqual([
    1, 1, 2,
  ]);
});

test("a routine check that finds a difference needn't wait for that minute", async () => {
  const { clock, cluster, first, write, doubters } = await justBeforeCheck();
  void cluster.network.attach("9").call("1", { kind: "outvoted" }, 1000);
  await clock.advance(1000);
  damage(first);
  await write(100);
  await clock.advance(5000);
  expect(doubters()).toEqual([first]);
});

test("three different hashes raise the alarm", async () => {
  const { clock, settled, first, others, write } = await justBeforeCheck();
  damage(first);
  damage(others[0], 2);
  await write(100);
  await clock.advance(5000);
  const { alarms } = await settled(first.peer.services.maintenance.status(OWN_CALL));
  expect(alarms).toEqual([{ member: 0n, alarm: "corrupt" }]);
});

test("another check's hash doesn't yield, so the check before a copy gets it in time", async () => {
  const { clock, cluster, settled, write, load } = await justBeforeCheck();
  load(25);
  await write(100);
  const askedAt = clock.now();
  const call = { kind: "hashKv", revision: STRIDE + 1 } as const;
  const reply = cluster.network.attach("9").call("1", call, 1500);
  expect(await settled(reply)).toMatchObject({ result: { hashRevision: STRIDE + 1 } });
  expect(clock.now() - askedAt).toBeLessThan(1500);
});

test("the scrub after the hash yields too", async () => {
  const { clock, write, historyRows, load, complete } = await justBeforeCheck();
  load(50);
  await write(100);
  await clock.until(() => complete().every((count) => count === 1), 200_000);
  await clock.advance(10_000);
  expect(Math.max(...historyRows)).toBeLessThan(1.1 * STRIDE);
  await clock.advance(30_000);
  expect(Math.min(...historyRows)).toBeGreaterThan(2 * STRIDE);
});

test("a hash that a compaction has pinned makes no more pauses", async () => {
  const { clock, compact, write, load, complete } = await justBeforeCheck();
  load(50);
  await write(100);
  await compact(STRIDE + 10);
  await clock.advance(20_000);
  expect(complete()).toEqual([1, 1, 1]);
});

test("a member that stays busy takes on no second hash for the others", async () => {
  const { clock, cluster, settled, write, load } = await justBeforeCheck();
  await write(100);
  await clock.advance(1000);
  for (let round = 0; round < 16; round += 1) await write(1020);
  load(50);
  await write(100);
  await clock.advance(500);
  const call = { kind: "hashKv", revision: STRIDE } as const;
  const reply = await settled(cluster.network.attach("9").call("1", call, 1000));
  expect(reply).toEqual({ kind: "hashKv", result: undefined });
});

describe.skipIf(released === undefined).for([1, 2])("beside %i members of 0.5.0", (older) => {
  test("healthy members agree", async () => {
    const { clock, first, write, doubters } = await justBeforeCheck({ older });
    await write(100);
    await clock.advance(5000);
    expect(first.peer.counts().comparisons.complete).toBe(1);
    expect(doubters()).toEqual([]);
  });

  test("a damaged member is outvoted", async () => {
    const { clock, first, write, doubters } = await justBeforeCheck({ older });
    damage(first);
    await write(100);
    await clock.advance(5000);
    expect(doubters()).toEqual([first]);
  });
});

describe("the schedule", () => {
  test("a member that restarts again and again keeps its due revision", () => {
    const due = [70_000, 100_000, 131_071].map((revision) =>
      nextRoutineRevision({ revision, keysAlive: 5000 }),
    );
    expect(due).toEqual([131_072, 131_072, 131_072]);
  });

  test.for([
    { keysAlive: 1000, stride: STRIDE },
    { keysAlive: 5000, stride: 131_072 },
  ])("with $keysAlive keys, the stride is $stride", ({ keysAlive, stride }) => {
    const revision = 2 ** 30;
    expect(nextRoutineRevision({ revision, keysAlive }) - revision).toBe(stride);
  });
});
