/**
 * The corruption check of members that may sleep costs little, and waits while they are busy.
 *
 * @module-tag slow
 */
import { describe, expect, test, vi } from "vitest";
import { DiskRecord } from "../../../../../shared/peer/admission/disk-record.ts";
import { nextRoutineRevision } from "../../../../../shared/peer/service/maintenance/routine-check.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { releasedPeer } from "../../../../support/peers/released-peer.ts";
import { hasLastRelease } from "../../../../workerd-cluster/scripts.ts";
import { put, startDriven } from "../../driven-cluster.ts";

const STRIDE = 16_384;
const released = hasLastRelease() ? await releasedPeer() : undefined;

/** Returns a cluster whose next 100 writes start a check. Its last `older` members run the last release. */
async function justBeforeCheck({ older = 0 } = {}) {
  const driven = await startDriven({
    members: 3,
    sleeps: true,
    startPeerOf: (id) => (id > 3 - older ? released : undefined),
  });
  const { cluster, settled } = driven;
  const [first] = cluster.members as [InProcessMember];
  const write = (count: number) =>
    settled(Promise.all(Array.from({ length: count }, (_, key) => put(first, `k${key % 9}`, "v"))));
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
  /** Makes each turn of the event loop take this long, and returns the function that ends that. */
  const load = (milliseconds: number) => {
    const { clock } = driven;
    const spy = vi.spyOn(clock, "defer");
    spy.mockImplementation((callback) => void clock.schedule(milliseconds, callback));
    return () => spy.mockRestore();
  };
  const complete = () => cluster.members.map(({ peer }) => peer.counts().comparisons.complete);
  const doubters = () =>
    cluster.members.filter(({ record }) => DiskRecord.stored(record)?.history.count === 1);
  return { ...driven, first, write, historyRows, load, complete, doubters };
}

/** Changes a value behind the member's back, in a way that no checksum shows. */
function damage({ backend }: InProcessMember): void {
  const rows: [Uint8Array, Uint8Array][] = [];
  backend.scan("key", {}, (row, value) => rows.push([row, value]) < 1);
  const [[row, value]] = rows as [[Uint8Array, Uint8Array]];
  const changed = Uint8Array.of(...value, 1);
  backend.apply(backend.visibleIndex, (writer) => writer.put("key", row, changed));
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

test("a hash that a compaction has pinned makes no more pauses", async () => {
  const { clock, settled, first, write, load, complete } = await justBeforeCheck();
  load(50);
  await write(100);
  const compaction = { revision: STRIDE + 10, physical: false };
  await settled(first.peer.services.kv.compact(compaction, OWN_CALL));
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
  test("the stride doubles with a history that is never compacted", () => {
    const checks: number[] = [];
    for (let revision = 1; revision < 2 ** 20;) {
      revision = nextRoutineRevision({ revision, compactRevision: -1, keysAlive: 10 });
      checks.push(revision);
      // A check takes some time, in which writes go on.
      revision += 50;
    }
    expect(checks).toEqual([14, 15, 16, 17, 18, 19, 20].map((power) => 2 ** power));
  });

  test("a member that restarts again and again keeps its due revision", () => {
    const due = [70_000, 100_000, 131_071].map((revision) =>
      nextRoutineRevision({ revision, compactRevision: -1, keysAlive: 10 }),
    );
    expect(due).toEqual([131_072, 131_072, 131_072]);
  });

  test.for([
    { keysAlive: 1000, stride: STRIDE },
    { keysAlive: 5000, stride: 131_072 },
  ])("with a short history and $keysAlive keys, the stride is $stride", ({ keysAlive, stride }) => {
    const revision = 2 ** 30;
    const store = { revision, compactRevision: revision - 5000, keysAlive };
    expect(nextRoutineRevision(store) - revision).toBe(stride);
  });
});
