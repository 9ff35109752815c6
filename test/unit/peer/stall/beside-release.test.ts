/**
 * Slow and hung logs in a cluster with members of 0.5.0, which send no reports and give up elections early.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { releasedPeer } from "../../../support/peers/released-peer.ts";
import { hasLastRelease } from "../../../workerd-cluster/scripts.ts";
import { get, put, startDriven } from "../driven-cluster.ts";

const HUNG = 60_000;
const released = hasLastRelease() ? await releasedPeer() : undefined;

/** Starts three members whose flushes take that long. Member 1 leads. */
async function start(older: readonly bigint[], flushes: readonly number[]) {
  const { cluster, clock, settled, leader } = await startDriven({
    members: 3,
    explicitFlush: true,
    settle: false,
    startPeerOf: (id) => (older.includes(id) ? released : undefined),
  });
  let delays: readonly number[] = [];
  for (const [place, { log }] of cluster.members.entries()) {
    const append = log.append.bind(log);
    const disk = Object.assign(log, { writeInFlight: undefined as number | undefined });
    log.flush();
    log.append = (write) => {
      append(write);
      if (disk.writeInFlight !== undefined) return;
      if (!write.mustSync) return log.flush();
      disk.writeInFlight = write.sequence;
      clock.schedule(delays[place] ?? 0, () => {
        disk.writeInFlight = undefined;
        log.flush();
      });
    };
  }
  await settled(cluster.ready());
  const first = cluster.member(0);
  await settled((await leader()).peer.services.maintenance.moveLeader(first.id, OWN_CALL));
  await clock.advance(1000);
  delays = flushes;
  return { cluster, clock, settled, first };
}

/** Writes for 15 seconds. */
async function endure(older: readonly bigint[], flushes: readonly number[]) {
  const { cluster, clock, first } = await start(older, flushes);
  const { term } = first.peer.raftStatus();
  let hasRefused = false;
  first.peer.services.watch.open({ send: () => true, end: () => (hasRefused = true) }, OWN_CALL);
  for (let round = 0; round < 5; round += 1) {
    put(first, "key", "value").catch(() => {});
    get(first, "key", { serializable: true }).catch(() => (hasRefused = true));
    await clock.advance(3000);
  }
  return { elections: cluster.member(1).peer.raftStatus().term - term, hasRefused };
}

describe.skipIf(released === undefined)("beside 0.5.0", () => {
  test.for([
    { older: [2n, 3n], flushes: [2500, 1200, 1200], elections: 0, hasRefused: false },
    // The successor can't tell this hand-over from an operator's, so it accepts, and wins at once.
    { older: [1n], flushes: [2500, 1200, 1200], elections: 1, hasRefused: false },
    { older: [2n, 3n], flushes: [HUNG, HUNG, HUNG], elections: 0, hasRefused: false },
    { older: [2n, 3n], flushes: [HUNG, 5, 5], elections: 1, hasRefused: true },
    { older: [1n], flushes: [HUNG, 5, 5], elections: 1, hasRefused: true },
  ])(
    "members $older are older, and flushes take $flushes ms",
    async ({ older, flushes, ...expected }) => {
      expect(await endure(older, flushes)).toEqual(expected);
    },
  );

  test.for([{ older: [1n, 2n, 3n] }, { older: [1n] }, { older: [] }])(
    "an operator moves the leadership to a member with slow flushes (members $older are older)",
    async ({ older }) => {
      const { cluster, clock, settled, first } = await start(older, [5, 900, 5]);
      const slow = cluster.member(1);
      await settled(put(first, "key", "value"));
      await clock.advance(2000);
      await settled(first.peer.services.maintenance.moveLeader(slow.id, OWN_CALL));
      expect(slow.peer.raftStatus().role).toBe("leader");
    },
  );
});
