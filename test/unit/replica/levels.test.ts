/**
 * Cascaded replicas, in virtual time: a replica that is fed by another keeps the same guarantees.
 * The tests count what the extra level costs and saves.
 */
import { expect, test } from "vitest";
import type { Caller } from "../../../shared/transport/caller.ts";
import type { Services } from "../../../shared/peer/services.ts";
import type { LinkRequest } from "../../../shared/wire/link.ts";
import { GATHER_MILLISECONDS } from "../../../shared/replica/read-points.ts";
import { DistantLink } from "../../support/peers/distant-link.ts";
import { put, startDriven } from "../peer/driven-cluster.ts";
import {
  LINEARIZABLE,
  Watching,
  driven,
  point,
  read,
  shown,
  startReplica,
} from "./driven-replica.ts";
import type { Driven } from "./driven-replica.ts";

const ONE_WAY = 50;
/** One event-loop iteration on each side, and a clock tick for deferred work. */
const SLACK = 5;
const FED = 8;
const WRITES = 30;

/** Counts the requests and responses of one level. */
interface Level {
  confirmations: number;
  events: number;
  readonly links: Caller[];
}

const newLevel = (): Level => ({ confirmations: 0, events: 0, links: [] });

function counted(link: Caller, level: Level): Caller {
  level.links.push(link);
  return {
    call: (request, options) => {
      const asked = request as LinkRequest;
      if (asked.method === "range" && asked.op.countOnly) level.confirmations += 1;
      return link.call(request, options);
    },
    watch: (create, listener) =>
      link.watch(create, {
        response: (response) => {
          if (response.events.length > 0) level.events += 1;
          listener.response(response);
        },
        end: (error) => listener.end(error),
      }),
    close: () => link.close(),
  };
}

test("cascaded replicas: each event once and in order, no stale read, and one more round trip per read", async () => {
  const { clock, cluster, leader, settled } = await startDriven({ members: 3 });
  const member = await leader();
  await settled(put(member, "p/a", "0"));
  const distance = { clock, oneWayMilliseconds: ONE_WAY };
  const fedBy = (services: Services, level: Level): Driven =>
    startReplica({
      clock,
      openSource: (welcomed) => counted(new DistantLink(services, distance, welcomed), level),
    });
  const following = (each: Driven): boolean => each.replica.status.state === "following";
  const [atMembers, atReplica] = [newLevel(), newLevel()];
  const near = fedBy(member.peer.services, atMembers);
  await clock.until(() => following(near));
  const far = Array.from({ length: FED }, () => fedBy(near.replica.services, atReplica));
  await clock.until(() => far.every(following));
  const watchings = far.map((each) => new Watching(each));
  const timed = async (replicas: readonly Driven[], wanted: string): Promise<number> => {
    const began = clock.now();
    const reads = replicas.map((each) => read(each, point("p/a"), LINEARIZABLE));
    for (const answer of await driven(clock, Promise.all(reads))) {
      expect(shown(answer)[0]).toContain(`=${wanted}@`);
    }
    return clock.now() - began;
  };

  const [nearTimes, farTimes]: [number[], number[]] = [[], []];
  Object.assign(atMembers, { confirmations: 0, events: 0 });
  Object.assign(atReplica, { confirmations: 0, events: 0 });
  for (let turn = 1; turn <= WRITES; turn += 1) {
    await settled(put(member, "p/a", `${turn}`));
    farTimes.push(await timed(far, `${turn}`));
    nearTimes.push(await timed([near], `${turn}`));
  }
  expect(atMembers.events).toBe(WRITES);
  // One or two for all concurrent reads, and one for the read at the replica itself.
  expect(atMembers.confirmations).toBeLessThanOrEqual(3 * WRITES);
  expect(atReplica).toMatchObject({ events: FED * WRITES, confirmations: FED * WRITES });
  const trip = 2 * ONE_WAY;
  const rest = GATHER_MILLISECONDS + SLACK;
  expect(Math.min(...nearTimes)).toBeGreaterThanOrEqual(trip);
  expect(Math.max(...nearTimes)).toBeLessThanOrEqual(trip + rest);
  expect(Math.min(...farTimes)).toBeGreaterThanOrEqual(2 * trip);
  expect(Math.max(...farTimes)).toBeLessThanOrEqual(2 * (trip + rest));

  // Connections break at both levels in the middle of a stream of writes.
  for (let turn = WRITES + 1; turn <= 2 * WRITES; turn += 1) {
    if (turn % 10 === 0) for (const link of atReplica.links) link.close();
    if (turn % 15 === 0) for (const link of atMembers.links) link.close();
    await settled(put(member, "p/a", `${turn}`));
  }
  await clock.until(() => watchings.every((each) => each.events.length === 2 * WRITES));
  const values = Array.from({ length: 2 * WRITES }, (_, place) => `p/a=${place + 1}`);
  for (const watching of watchings) {
    expect(watching.events.map((event) => event.split("@")[0])).toEqual(values);
  }
  for (const { replica } of [near, ...far]) replica.stop();
  await settled(cluster.stop());
});
