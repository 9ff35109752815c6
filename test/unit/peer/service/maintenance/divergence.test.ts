/**
 * A member whose revision or compaction has diverged is outvoted, and no healthy one is, also beside
 * members of 0.5.0.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import type { Bytes } from "../../../../../shared/base/bytes.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { DEFAULT_UPKEEP } from "../../../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { releasedPeer } from "../../../../support/peers/released-peer.ts";
import { hasLastRelease } from "../../../../workerd-cluster/scripts.ts";
import { compare, get, put, putOp, startDriven, txnOp } from "../../driven-cluster.ts";

const CHECK_MILLISECONDS = 5000;
const released = hasLastRelease() ? await releasedPeer() : undefined;

async function start({ older = 0, sleeps = false }) {
  const upkeep = { ...DEFAULT_UPKEEP, storageCheckMilliseconds: CHECK_MILLISECONDS };
  const driven = await startDriven({
    members: 3,
    sleeps,
    config: { upkeep },
    startPeerOf: (id) => (id > 3 - older ? released : undefined),
  });
  const { cluster, clock, settled } = driven;
  const [odd, healthy] = cluster.members as [InProcessMember, InProcessMember];
  const { kv, maintenance } = healthy.peer.services;
  for (const key of ["a", "b", "c"]) await settled(put(healthy, key, "value"));
  await clock.advance(200);
  const putIfVersion = (version: bigint) =>
    kv.txn(
      txnOp([compare("a", "version", "equal", version)], [putOp("d", "")]),
      { serializable: false },
      OWN_CALL,
    );
  const compact = (revision: number) => kv.compact({ revision, physical: false }, OWN_CALL);
  const alarms = async () => (await settled(maintenance.status(OWN_CALL))).alarms;
  const doubters = (): bigint[] =>
    cluster.members
      .filter(({ fatal, reports }) =>
        `${fatal?.message} ${JSON.stringify(reports)}`.includes("a majority agrees"),
      )
      .map(({ id }) => id);
  /** Removes the rows of "a" at one member, as if its disk had dropped that write. */
  const dropWrite = async (): Promise<void> => {
    await settled(odd.stop());
    odd.crash();
    const { backend } = odd;
    for (const table of ["key", "revision"] as const) {
      const rows: Bytes[] = [];
      backend.scan(table, {}, (row) => rows.push(row) < 1);
      backend.apply(backend.visibleIndex, (writer) => writer.delete(table, rows[0] as Bytes));
    }
    odd.start();
    await settled(odd.peer.ready());
  };
  return { ...driven, odd, healthy, putIfVersion, compact, alarms, doubters, dropWrite };
}

describe.for(released === undefined ? [0] : [0, 1, 2])("beside %i members of 0.5.0", (older) => {
  test.for(["ahead", "behind", "behind, and has missed a compaction"])(
    "a member whose revision is %s doubts itself",
    async (how) => {
      const world = await start({ older });
      await world.dropWrite();
      const { header } = await world.settled(world.putIfVersion(how === "ahead" ? 0n : 1n));
      await world.clock.advance(200);
      const own = await world.settled(get(world.odd, "b"));
      expect(own.header.revision - header.revision).toBe(how === "ahead" ? 1 : -1);
      if (how.endsWith("compaction")) await world.settled(world.compact(header.revision));
      await world.clock.advance(2 * CHECK_MILLISECONDS);
      expect(world.doubters()).toEqual([world.odd.id]);
      expect(await world.alarms()).toEqual([]);
    },
  );

  test("lag, failed comparisons and compactions accuse nobody", async () => {
    const world = await start({ older });
    const { cluster, clock, healthy } = world;
    const prng = new Prng(older);
    for (let round = 0; round < 150; round += 1) {
      if (round % 5 === 0) {
        const lagging = prng.pick(cluster.members).nodeId;
        cluster.network.filter = ({ type, to }) => type !== "append" || to !== lagging;
      }
      const write = prng.chance(0.5) ? put(healthy, "b", "") : world.putIfVersion(0n);
      const compacts = prng.chance(0.3);
      write
        .then(({ header }) => (compacts ? world.compact(header.revision) : undefined))
        .catch(() => {});
      await clock.advance(700);
    }
    expect(world.doubters()).toEqual([]);
    const reports = cluster.members.flatMap((member) => member.reports);
    expect(reports.filter(({ message }) => message.includes("differ"))).toEqual([]);
    expect(world.odd.peer.counts().comparisons.complete).toBeGreaterThan(0);
  });
});

test("a member that has missed a compaction is outvoted while writes go on", async () => {
  const { clock, settled, odd, healthy, ...world } = await start({});
  await world.dropWrite();
  await settled(world.compact((await settled(world.putIfVersion(1n))).header.revision));
  // The others are always some entries further when a call arrives.
  for (const { nodeId } of world.cluster.members.slice(1)) {
    const inbox = world.cluster.network.inbox(odd.nodeId, nodeId) ?? expect.unreachable();
    const respond = inbox.call.bind(inbox);
    inbox.call = async (from, call) => {
      await Promise.all([put(healthy, "b", ""), world.putIfVersion(7n), put(healthy, "c", "")]);
      return respond(from, call);
    };
  }
  await clock.advance(2 * CHECK_MILLISECONDS);
  expect(world.doubters()).toEqual([odd.id]);
});

test("a member that may sleep is checked although its own revision stands still", async () => {
  const world = await start({ sleeps: true });
  await world.dropWrite();
  for (let round = 0; round < 17; round += 1) {
    await world.settled(Promise.all(Array.from({ length: 1000 }, () => world.putIfVersion(1n))));
  }
  await world.clock.advance(5000);
  expect(world.doubters()).toEqual([world.odd.id]);
});

test("the last complete comparison ages while a member is down", async () => {
  const { clock, odd, healthy } = await start({});
  const counts = () => healthy.peer.counts().comparisons;
  await clock.advance(CHECK_MILLISECONDS);
  odd.crash();
  await clock.advance(3 * CHECK_MILLISECONDS);
  expect(counts()).toMatchObject({ complete: 1, incompleteInRow: 3 });
  expect(counts().ageMilliseconds).toBeGreaterThan(3 * CHECK_MILLISECONDS);
  odd.start();
  await clock.advance(CHECK_MILLISECONDS);
  expect(counts()).toMatchObject({ complete: 2, incompleteInRow: 0 });
  expect(counts().ageMilliseconds).toBeLessThan(CHECK_MILLISECONDS);
});
