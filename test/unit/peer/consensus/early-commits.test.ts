/**
 * The round trips of calls among distant members, and the conditions of early commits. The simulator's races
 * test their safety.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import { StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import type { MessageType } from "../../../../shared/raft/types.ts";
import type { InProcessOptions } from "../../../support/peers/in-process-cluster.ts";
import { releasedPeer } from "../../../support/peers/released-peer.ts";
import { hasLastRelease } from "../../../workerd-cluster/scripts.ts";
import { get, put, startDriven, valueOf } from "../driven-cluster.ts";

const TRIP = 100;
const released = hasLastRelease() ? await releasedPeer() : undefined;

/** Member 1 leads. All members are one trip apart, except that the `near` ones are beside each other. */
async function start(options: InProcessOptions = {}, near: readonly string[] = []) {
  const config = { earlyCommits: true, ...options.config };
  const { cluster, clock, settled, leader } = await startDriven({ members: 3, ...options, config });
  await settled((await leader()).peer.services.maintenance.moveLeader(1n, OWN_CALL));
  const { network } = cluster;
  const sent = new Set<MessageType>();
  network.roundTripMilliseconds = (from, to) =>
    near.includes(from) && near.includes(to) ? 2 : TRIP;
  network.deliver = (from, to, messages) => {
    for (const { type } of messages) sent.add(type);
    clock.schedule(network.roundTripMilliseconds(from, to) / 2, () =>
      network.handOver(from, to, messages.filter(network.filter)),
    );
  };
  await clock.advance(1000);
  const tripsOf = (call: Promise<unknown>): Promise<number> => {
    const began = clock.now();
    return settled(call.then(() => Math.round((clock.now() - began) / TRIP)));
  };
  const tripsOfPut = (place = 1) => tripsOf(put(cluster.member(place), "key", "value"));
  return { cluster, clock, settled, sent, tripsOf, tripsOfPut };
}

test("a put takes one round trip at each of three distant voters", async () => {
  const { tripsOfPut } = await start();
  for (const place of [0, 1, 2]) expect(await tripsOfPut(place)).toBe(1);
});

test("a get takes one round trip at each member, whenever it meets a follower's put", async () => {
  const { cluster, clock, tripsOf } = await start();
  for (const reader of cluster.members) {
    for (let delay = 10; delay < 2 * TRIP; delay += 30) {
      const value = `${reader.id} ${delay}`;
      void put(cluster.member(1), "key", value);
      await clock.advance(delay);
      const read = get(reader, "key");
      expect(await tripsOf(read)).toBe(1);
      if (delay > TRIP) expect(valueOf(await read)).toBe(value);
      await clock.advance(2 * TRIP);
    }
  }
});

test("a follower's reads don't delay the leader's while an announcement is open", async () => {
  const { cluster, clock, settled } = await start();
  // A tick begins a round in any case, so the calls meet the ticks at several offsets.
  for (let attempt = 0; attempt < 4; attempt += 1) {
    void put(cluster.member(1), "key", "value");
    for (let reads = 0; reads < 2; reads += 1) {
      await clock.advance(5);
      void get(cluster.member(2), "key");
    }
    await clock.advance(TRIP / 2 + 5);
    const began = clock.now();
    const read = get(cluster.member(0), "key");
    expect(await settled(read.then(() => clock.now() - began))).toBe(TRIP);
    await clock.advance(2 * TRIP);
  }
});

test("a follower whose disk hangs takes an offered read point once the leader has committed it", async () => {
  const { cluster, clock, tripsOf } = await start();
  const reader = cluster.member(2);
  reader.log.onDurable = () => undefined;
  void put(cluster.member(1), "key", "value");
  await clock.advance(0.9 * TRIP);
  expect(await tripsOf(get(reader, "key"))).toBe(1);
});

test.for<[string, InProcessOptions, string[], number]>([
  ["near members", {}, ["1", "2", "3"], 0],
  ["a follower beside the leader", {}, ["1", "3"], 1],
  ["five voters", { members: 5 }, [], 2],
  ["default settings", { config: { earlyCommits: undefined } }, [], 2],
  ["leader leases", { config: { leaseReads: true } }, [], 2],
  ["members that sleep", { sleeps: true }, [], 2],
])("with %s, no message of early commits is sent", async ([, options, near, trips]) => {
  const { sent, tripsOfPut } = await start(options, near);
  expect(await tripsOfPut()).toBe(trips);
  expect([...sent].filter((type) => type.startsWith("durable"))).toEqual([]);
});

test("early commits pause while the other follower is down or has the flag off", async () => {
  const { cluster, clock, tripsOfPut } = await start();
  const other = cluster.member(2);
  for (const earlyCommits of [false, true]) {
    other.crash();
    await clock.advance(1000);
    expect(await tripsOfPut()).toBe(2);
    other.config = { earlyCommits };
    other.start();
    await clock.advance(2000);
    expect(await tripsOfPut()).toBe(earlyCommits ? 1 : 2);
  }
});

test("early commits pause while the other follower acknowledges nothing", async () => {
  const { cluster, clock, tripsOfPut } = await start();
  cluster.network.filter = ({ type, from }) => type !== "appendReply" || from !== "3";
  await tripsOfPut();
  await clock.advance(2100);
  expect(await tripsOfPut()).toBe(2);
});

test("early commits pause while the other follower waits for a copy of the database", async () => {
  const { cluster, clock, tripsOfPut } = await start();
  const { peer } = cluster.member(2);
  cluster.network.carryChunks = () => {
    throw new Error("the stream broke");
  };
  peer.storageFailed(new StorageDamage("staged", { extent: "structure" }));
  await clock.advance(1000);
  expect(await tripsOfPut()).toBe(2);
});

test("a change of the members is not committed early", async () => {
  const { cluster, clock, tripsOf } = await start();
  await clock.advance(6000);
  const { services } = cluster.member(1).peer;
  expect(await tripsOf(services.cluster.memberRemove(3n, OWN_CALL))).toBe(2);
});

describe.skipIf(released === undefined)("beside 0.5.0", () => {
  test.for([1n, 2n, 3n])("a put takes two round trips if member %s is older", async (older) => {
    const { sent, tripsOfPut } = await start({
      startPeerOf: (id) => (id === older ? released : undefined),
    });
    expect(await tripsOfPut()).toBe(2);
    expect(sent).not.toContain("durable");
  });

  test("a follower is rolled back while an announcement is on its way", async () => {
    let isRolledBack = false;
    const { cluster, clock, settled, sent, tripsOfPut } = await start({
      startPeerOf: () => (isRolledBack ? released : undefined),
    });
    const follower = cluster.member(1);
    void put(follower, "early", "value");
    await clock.advance(0.7 * TRIP);
    expect(sent).toContain("durable");
    follower.crash();
    isRolledBack = true;
    follower.start();
    await clock.advance(1000);
    expect(valueOf(await settled(get(follower, "early")))).toBe("value");
    expect(await tripsOfPut()).toBe(2);
  });
});
