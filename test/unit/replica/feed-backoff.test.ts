/** How often a follower dials a source that creates each watch and then breaks it. */
import { describe, expect, test } from "vitest";
import type { ManualClock } from "../../support/peers/clocks.ts";
import type { ScriptedCluster } from "../../support/peers/scripted-cluster.ts";
import { LINEARIZABLE, caughtUp, read, startReplica, type Driven } from "./driven-replica.ts";
import { DrivenWindow, Watcher } from "./driven-window.ts";

const MINUTE = 60_000;
/** With the tests' jitter, the first backoff ends within this time, and the second doesn't. */
const FIRST_BACKOFF_MILLISECONDS = 20;

interface Following {
  readonly clock: ManualClock;
  readonly cluster: ScriptedCluster;
}

async function followingReplica(): Promise<Driven> {
  const replica = startReplica();
  await caughtUp(replica);
  return replica;
}

const followingRelay = (): Promise<DrivenWindow> => new DrivenWindow().settle();

/** Breaks the current stream, and each later one after `lifetime`. A write to `key` precedes each later break. */
function breakStreams({ clock, cluster }: Following, lifetime: number, key?: string): void {
  const cut = (): void => {
    if (key !== undefined) cluster.put(key, "v");
    cluster.cut();
  };
  cluster.bend = (response) => {
    if (response.created) clock.schedule(lifetime, cut);
    return [response];
  };
  cluster.cut();
}

/** Makes each confirmation take longer than a short stream lasts. */
function withholdConfirmations({ clock, cluster }: Following): void {
  cluster.before = () => new Promise((resolve) => void clock.schedule(200, resolve));
}

async function dialsWithin({ clock, cluster }: Following, milliseconds: number): Promise<number> {
  const before = cluster.opened;
  await clock.advance(milliseconds);
  return cluster.opened - before;
}

/** Lets the backoff grow to its maximum, and returns as soon as the source has created a watch again. */
async function outage({ clock, cluster }: Following, meanwhile?: () => void): Promise<void> {
  cluster.isDown = true;
  cluster.cut();
  await clock.advance(5000);
  meanwhile?.();
  cluster.isDown = false;
  const before = cluster.creates.length;
  await clock.until(() => cluster.creates.length > before);
}

describe.for([
  { name: "a replica", start: followingReplica },
  { name: "a relay", start: followingRelay },
])("$name", ({ start }) => {
  test("backs off while its streams end at once", async () => {
    const follower = await start();
    breakStreams(follower, 100);
    expect(await dialsWithin(follower, MINUTE)).toBeLessThan(50);
  });

  test("backs off while only its own check of a lagging member waits", async () => {
    const follower = await start();
    const { cluster, clock } = follower;
    cluster.put("p/a", "1");
    await clock.advance(100);
    withholdConfirmations(follower);
    breakStreams(follower, 100);
    const { bend } = cluster;
    cluster.bend = (response) => bend({ ...response, header: { ...response.header, revision: 1 } });
    expect(await dialsWithin(follower, MINUTE)).toBeLessThan(50);
  });

  test("doesn't back off while its short streams deliver events", async () => {
    const follower = await start();
    breakStreams(follower, 100, "p/a");
    expect(await dialsWithin(follower, MINUTE)).toBeGreaterThan(500);
  });

  test("redials at once when a quiet stream has lasted since an outage", async () => {
    const follower = await start();
    await outage(follower);
    await follower.clock.advance(600);
    follower.cluster.cut();
    expect(await dialsWithin(follower, FIRST_BACKOFF_MILLISECONDS)).toBe(1);
  });

  test("redials at once when the first stream after an outage reports a compaction", async () => {
    const follower = await start();
    const { cluster } = follower;
    await outage(follower, () => {
      for (const value of ["1", "2", "3"]) cluster.put("p/a", value);
      cluster.compact();
    });
    expect(await dialsWithin(follower, FIRST_BACKOFF_MILLISECONDS)).toBe(1);
  });
});

test("a stream counts as lasting if the clock has stepped back since it was created", async () => {
  const replica = await followingReplica();
  await outage(replica);
  await replica.clock.advance(600);
  replica.clockOffset = -MINUTE;
  replica.cluster.cut();
  expect(await dialsWithin(replica, FIRST_BACKOFF_MILLISECONDS)).toBe(1);
});

test("a replica's linearizable reads need no more than half a second while its streams end at once", async () => {
  const replica = await followingReplica();
  breakStreams(replica, 30);
  const reads: Promise<boolean>[] = [];
  for (let count = 0; count < 20; count += 1) {
    const reading = read(replica, {}, LINEARIZABLE, 500).then(() => true);
    reads.push(reading.catch(() => false));
    await replica.clock.advance(6000);
  }
  expect((await Promise.all(reads)).filter(Boolean)).toHaveLength(20);
});

test("a replica backs off again once its only read has timed out", async () => {
  const replica = await followingReplica();
  withholdConfirmations(replica);
  breakStreams(replica, 100);
  const failure = read(replica, {}, LINEARIZABLE, 500).catch((error: unknown) => error);
  await replica.clock.advance(1000);
  expect(await failure).toMatchObject({ code: "timeout" });
  expect(await dialsWithin(replica, MINUTE)).toBeLessThan(50);
});

test("a replica doesn't back off between short streams while a read waits", async () => {
  const replica = await followingReplica();
  withholdConfirmations(replica);
  breakStreams(replica, 100);
  await replica.clock.advance(MINUTE);
  read(replica, {}, LINEARIZABLE).catch(() => undefined);
  expect(await dialsWithin(replica, 2000)).toBeGreaterThan(12);
});

test("a read doesn't end the backoff while the source is down", async () => {
  const replica = await followingReplica();
  replica.cluster.isDown = true;
  replica.cluster.cut();
  await replica.clock.advance(5000);
  const before = replica.cluster.opened;
  for (let count = 0; count < 100; count += 1) {
    read(replica, {}, LINEARIZABLE, 500).catch(() => undefined);
    await replica.clock.advance(100);
  }
  expect(replica.cluster.opened - before).toBeLessThan(12);
});

test("a store that was put back during an outage is copied at once", async () => {
  const replica = await followingReplica();
  const { cluster, clock } = replica;
  for (const value of ["1", "2", "3"]) cluster.put("p/a", value);
  await clock.advance(100);
  const { clusterId } = cluster;
  await outage(replica, () => {
    cluster.replace();
    cluster.clusterId = clusterId;
  });
  const { copies } = replica.replica.status;
  await clock.advance(100);
  expect(replica.replica.status.copies).toBe(copies + 1);
});

test("a new connection confirms all waiting reads with one request", async () => {
  const replica = await followingReplica();
  const { cluster, clock } = replica;
  cluster.isDown = true;
  cluster.cut();
  let served = 0;
  for (let count = 0; count < 10; count += 1) {
    void read(replica, {}, LINEARIZABLE).then(() => (served += 1));
    await clock.advance(20);
  }
  const before = cluster.confirmations;
  cluster.isDown = false;
  await clock.until(() => replica.replica.status.state === "following");
  expect([served, cluster.confirmations - before]).toEqual([10, 1]);
});

test("a relay creates its clients' watches while its streams end at once", async () => {
  const relay = await followingRelay();
  breakStreams(relay, 30);
  const watchers: Watcher[] = [];
  for (let count = 0; count < 20; count += 1) {
    watchers.push(new Watcher(relay, "p/"));
    await relay.clock.advance(6000);
  }
  expect(watchers.filter(({ createdAt }) => createdAt !== undefined)).toHaveLength(20);
});
