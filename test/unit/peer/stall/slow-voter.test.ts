/** The leader crashes, and the election needs the vote of a member whose flushes outlast the election timeout. */
import { expect, test } from "vitest";
import { put, startDriven } from "../driven-cluster.ts";

test.for([{ flushes: [5, 2500] }, { flushes: [5, 4000] }, { flushes: [5, 5, 2500] }])(
  "survivors whose flushes take $flushes ms elect a leader, and keep it",
  async ({ flushes }) => {
    for (const seed of [1, 2, 3]) {
      const members = 2 * flushes.length - 1;
      const driven = await startDriven({ members, explicitFlush: true, settle: false, seed });
      const { cluster, clock } = driven;
      const delays = new Map<unknown, number | undefined>();
      for (const { log } of cluster.members) {
        const append = log.append.bind(log);
        let isFlushing = false;
        log.flush();
        log.append = (write) => {
          append(write);
          if (isFlushing) return;
          isFlushing = true;
          clock.schedule(write.mustSync ? (delays.get(log) ?? 0) : 0, () => {
            isFlushing = false;
            log.flush();
          });
        };
      }
      await driven.settled(cluster.ready());
      const leader = await driven.leader();
      const survivors = cluster.members.filter((each) => each !== leader).slice(0, flushes.length);
      // The slow voter misses an entry, so that only a quick one can win.
      for (const slow of survivors.slice(-1)) cluster.network.isolate(slow.nodeId);
      await driven.settled(put(leader, "missed", "value"));
      cluster.network.heal();
      for (const [place, { log }] of survivors.entries()) delays.set(log, flushes[place]);
      for (const member of cluster.members) if (!survivors.includes(member)) member.crash();
      await clock.advance(40_000);
      expect(cluster.leader, `seed ${seed}`).toBeDefined();
      await driven.settled(put(await driven.leader(), "key", "value"));
    }
  },
);
