/**
 * Faults in a replica's connection, cluster and storage. The replica converges to the cluster's
 * state, watchers miss nothing silently, and no wrong response is served meanwhile. The controls at
 * the end show that the checks can fail.
 */
import { describe, expect, test } from "vitest";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import type { Backend, BatchWriter, ShadowBackend } from "../../../shared/backend/backend.ts";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import type { Caller } from "../../../shared/transport/caller.ts";
import type { LinkWatchResponse } from "../../../shared/wire/link.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { watchRequest } from "../../support/clients/watch-request.ts";
import { ManualClock } from "../../support/peers/clocks.ts";
import { ScriptedCluster } from "../../support/peers/scripted-cluster.ts";
import {
  FOLLOWED,
  LINEARIZABLE,
  Watching,
  caughtUp,
  driven,
  point,
  read,
  shown,
  startReplica,
} from "./driven-replica.ts";
import type { Driven } from "./driven-replica.ts";

function stateOf(cluster: ScriptedCluster): string[] {
  const found = cluster.store.range(wholeRange(FOLLOWED.key, FOLLOWED.rangeEnd));
  if ("code" in found) throw new Error(found.code);
  return shown(found);
}

/** Returns the cluster's events of the range from a revision on. */
function historyOf(cluster: ScriptedCluster, from: number): string[] {
  const events: string[] = [];
  const watcher = cluster.store.watches.watch({
    ...FOLLOWED,
    startRevision: from,
    filters: { noPut: false, noDelete: false },
    sink: {
      deliver(_watcher, batch) {
        for (const { type, kv } of batch.events) {
          const value = type === "put" ? `=${textOf(kv.value)}` : " deleted";
          events.push(`${textOf(kv.key)}${value}@${kv.modRevision}`);
        }
        return true;
      },
      compacted: () => {
        throw new Error("compacted");
      },
    },
  });
  while (cluster.store.watches.catchUp());
  watcher.cancel();
  return events;
}

async function expectSame(replica: Driven): Promise<void> {
  await caughtUp(replica);
  expect(shown(await read(replica))).toEqual(stateOf(replica.cluster));
}

function clusterOf(keys: number): ScriptedCluster {
  const cluster = new ScriptedCluster();
  for (let place = 0; place < keys; place += 1) cluster.put(`p/${place}`, `v${place}`);
  return cluster;
}

/** Tampers once with the first responses that have events. */
function bendOnce(
  cluster: ScriptedCluster,
  bend: (response: LinkWatchResponse) => readonly LinkWatchResponse[],
): { isDone: boolean } {
  const done = { isDone: false };
  cluster.bend = (response) => {
    if (done.isDone || response.events.length === 0) return [response];
    done.isDone = true;
    return bend(response);
  };
  return done;
}

describe("on the connection", () => {
  test("a lost response is detected at the next change of its key, and the range is copied again", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const watching = new Watching(replica);
    const lost = bendOnce(replica.cluster, () => []);
    replica.cluster.put("p/1", "lost");
    replica.cluster.put("p/1", "shows it");
    expect(lost.isDone).toBe(true);
    await expectSame(replica);
    expect(replica.replica.status.copies).toBe(2);
    // The members have what the watcher needs next, so it must restart, there or here.
    expect(watching.endedBy).toBeDefined();
    expect(watching.events).toEqual([]);
  });

  test("a duplicate response is skipped", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const watching = new Watching(replica);
    replica.cluster.bend = (response) => [response, response];
    const revisions = [1, 2, 3].map((turn) => replica.cluster.put("p/1", `${turn}`));
    revisions.push(replica.cluster.delete("p/2"));
    await expectSame(replica);
    expect(watching.revisions).toEqual(revisions);
    expect(replica.replica.status.copies).toBe(1);
  });

  test("responses in the wrong order are noticed", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const held: LinkWatchResponse[] = [];
    replica.cluster.bend = (response) => {
      if (response.events.length === 0 || held.length > 1) return [response];
      held.push(response);
      return held.length === 2 ? held.toReversed() : [];
    };
    replica.cluster.put("p/1", "first");
    replica.cluster.put("p/2", "second");
    await expectSame(replica);
    expect(replica.replica.status.copies).toBe(2);
  });

  test("progress between a revision's fragments exposes no partial revision", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const watching = new Watching(replica);
    replica.cluster.fragmentEvents = 2;
    replica.cluster.isHeld = true;
    const before = shown(await read(replica));
    const seen: string[][] = [];
    replica.cluster.bend = (response) => {
      if (!response.fragment) return [response];
      const progress = { ...response, events: [], fragment: false, watchId: -1n };
      return [response, progress];
    };
    const { cluster } = replica;
    const revision = cluster.write((txn) => {
      for (let place = 0; place < 7; place += 1) txn.put(utf8(`p/${place}`), utf8("new"), 0n);
    });
    for (const link of cluster.links) link.release();
    seen.push(shown(await read(replica)));
    cluster.release();
    await expectSame(replica);
    for (const state of seen) expect([before, stateOf(cluster)]).toContainEqual(state);
    expect(watching.revisions).toEqual(Array.from({ length: 7 }, () => revision));
    expect(replica.replica.status.copies).toBe(1);
  });

  test("repeated disconnects, even between fragments, lose and duplicate nothing", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const from = cluster.store.revision + 1;
    const watching = new Watching(replica);
    const prng = new Prng(11);
    const reached = new Set<number>();
    cluster.fragmentEvents = 2;
    for (let turn = 0; turn < 60; turn += 1) {
      let budget = prng.below(2) === 0 ? Infinity : 1 + prng.below(6);
      cluster.resumesWithin = turn % 3 > 0;
      cluster.bend = (response) => {
        if (response.events.length === 0) return [response];
        budget -= 1;
        if (budget === 0) clock.defer(() => cluster.cut());
        return budget < 0 ? [] : [response];
      };
      cluster.write((txn) => {
        for (let count = prng.below(5); count >= 0; count -= 1) {
          txn.put(utf8(`p/${count}`), utf8(`turn ${turn}`), 0n);
        }
      });
      cluster.put("other", `${turn}`);
      await clock.advance(prng.below(200));
      reached.add(replica.replica.status.revision);
      cluster.cut();
    }
    cluster.bend = (response) => [response];
    await expectSame(replica);
    expect(replica.replica.status.copies).toBe(1);
    expect(reached.size).toBeGreaterThan(10);
    expect(watching.events).toEqual(historyOf(cluster, from));
    expect(cluster.watches).toBe(1);
  });

  test("a revision arrives although every connection ends after one fragment", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const from = cluster.store.revision + 1;
    const watching = new Watching(replica);
    cluster.fragmentEvents = 2;
    let isCut = false;
    cluster.bend = (response) => {
      if (response.created) isCut = false;
      if (response.events.length === 0) return [response];
      if (isCut) return [];
      isCut = true;
      clock.defer(() => cluster.cut());
      return [response];
    };
    cluster.write((txn) => {
      for (let place = 0; place < 9; place += 1) txn.put(utf8(`p/${place}`), utf8("new"), 0n);
    });
    await expectSame(replica);
    expect(replica.replica.status.copies).toBe(1);
    expect(watching.events).toEqual(historyOf(cluster, from));
  });

  test("a read from before the clock stepped back still gets a response or an error", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    let lost = 0;
    cluster.before = () => {
      lost += 1;
      throw new RpcError("unavailable", "the machine slept");
    };
    const ends: string[] = [];
    const ask = (name: string): void => {
      const answer = read(replica, {}, LINEARIZABLE, 2000);
      answer.then(
        () => ends.push(`${name} answered`),
        () => ends.push(`${name} failed`),
      );
    };
    ask("first");
    await clock.advance(100);
    expect(lost).toBe(1);
    // As an app's clock does after a sleep.
    replica.clockOffset = -1e12;
    cluster.before = () => undefined;
    await clock.advance(1000);
    expect(ends).toEqual(["first answered"]);
    cluster.before = () => new Promise(() => undefined);
    ask("second");
    await clock.advance(100);
    replica.clockOffset = -2e12;
    await clock.advance(3000);
    expect(ends).toEqual(["first answered", "second failed"]);
  });

  test("a stalled connection is dropped, and the next one resumes", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const { opened } = cluster;
    cluster.isHeld = true;
    const never = new Promise<void>(() => undefined);
    cluster.before = () => never;
    cluster.put("p/1", "unheard");
    await clock.advance(25_000);
    expect(cluster.opened).toBeGreaterThan(opened);
    cluster.before = () => undefined;
    cluster.release();
    await expectSame(replica);
  });
});

describe("at the cluster", () => {
  test("compaction beyond the watermark: the range is copied again, and watchers are notified", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const watching = new Watching(replica);
    cluster.isDown = true;
    cluster.cut();
    for (let turn = 0; turn < 10; turn += 1) cluster.put("p/1", `${turn}`);
    cluster.delete("p/2");
    cluster.compact();
    // Until the cluster is reachable again, reads get the old state with its revision.
    await clock.advance(3000);
    expect(shown(await read(replica, point("p/1")))).toEqual(["p/1=v1@3"]);
    cluster.isDown = false;
    await expectSame(replica);
    await clock.advance(1000);
    expect(replica.replica.status.copies).toBe(2);
    expect(watching.compactedAt).toBe(replica.replica.state.store.watchFloor);
    expect(watching.events).toEqual([]);
    const next = new Watching(replica, watching.compactedAt);
    const at = cluster.put("p/2", "back");
    await caughtUp(replica);
    expect(next.events).toEqual([`p/2=back@${at}`]);
  });

  test("compaction during the copy: it restarts at a later revision", async () => {
    const cluster = clusterOf(100);
    let compactions = 0;
    cluster.before = ({ op }) => {
      if (op.countOnly || op.revision === 0 || compactions > 0) return;
      compactions += 1;
      cluster.put("p/1", "later");
      cluster.compact();
    };
    const replica = startReplica({ cluster });
    await expectSame(replica);
    expect(compactions).toBe(1);
  });

  test("a different cluster at the same address: no data of the old one is served as its own", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const watching = new Watching(replica);
    const { clusterId } = replica.replica;
    const { revision } = replica.replica.status;
    cluster.replace();
    cluster.put("p/1", "of another world");
    await clock.until(() => replica.replica.status.state === "following");
    await expectSame(replica);
    expect(replica.replica.status.revision).toBeLessThan(revision);
    expect(replica.replica.clusterId).not.toBe(clusterId);
    expect(watching.endedBy).toBeDefined();
  });

  test("a different cluster after a compaction is not reported to watchers as a gap", async () => {
    const replica = startReplica({ cluster: clusterOf(50) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const watching = new Watching(replica);
    const { copies } = replica.replica.status;
    cluster.isDown = true;
    cluster.cut();
    cluster.put("p/1", "unheard");
    cluster.put("p/1", "compacts it");
    cluster.compact();
    // The connection that reports this is the last one to this cluster.
    cluster.bend = (response) => {
      if (response.canceled) clock.defer(() => cluster.replace());
      return [response];
    };
    cluster.isDown = false;
    await clock.until(() => replica.replica.status.copies > copies);
    await caughtUp(replica);
    cluster.put("p/1", "of another world");
    await caughtUp(replica);
    expect(replica.replica.status.revision).toBeLessThan(10);
    expect(watching.endedBy).toBeDefined();
  });

  test("a response from another cluster confirms nothing, even after a transparent failover", async () => {
    const cluster = clusterOf(5);
    let isOther = false;
    const replica = startReplica({
      cluster,
      openSource: (welcomed) => {
        const link = cluster.openSource(welcomed);
        const call: Caller["call"] = async (request) => {
          const answer = await link.call(request);
          if (isOther) welcomed({ clusterId: 0xbadn });
          return answer;
        };
        return { call, watch: (...how) => link.watch(...how), close: () => link.close() };
      },
    });
    await caughtUp(replica);
    isOther = true;
    const answer = read(replica, {}, LINEARIZABLE, 500);
    await expect(driven(replica.clock, answer)).rejects.toThrow();
  });

  test("an earlier state is detected without a read, before new writes can hide it", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    cluster.replace();
    cluster.clusterId -= 1n;
    await clock.advance(2000);
    for (let turn = 0; turn < 20; turn += 1) cluster.put(`p/new${turn}`, "");
    await caughtUp(replica);
    await expectSame(replica);
  });

  test("a cluster that was restored to an earlier state is detected by the next round", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    for (let turn = 0; turn < 20; turn += 1) cluster.put("p/1", `${turn}`);
    await caughtUp(replica);
    cluster.replace();
    cluster.clusterId -= 1n;
    cluster.put("p/1", "restored");
    const answer = read(replica, point("p/1"), LINEARIZABLE);
    answer.catch(() => undefined);
    await clock.until(() => replica.replica.status.copies === 2);
    await expectSame(replica);
    // Reads in the meantime got the new state or an error.
    const told = await driven(clock, answer).then(shown, () => "nothing");
    expect(["nothing", ["p/1=restored@2"]]).toContainEqual(told);
  });
});

/** A backend that crashes after this many writes. `tears` decides what survives of the last one. */
class DyingBackend implements Backend {
  readonly inner: Backend;
  readonly #tears: boolean;
  #writesLeft: number;
  isDead = false;

  constructor(inner: Backend, writes: number, tears: boolean) {
    this.inner = inner;
    this.#writesLeft = writes;
    this.#tears = tears;
  }

  #alive(): Backend {
    if (this.isDead) throw new Error("the machine is dead");
    return this.inner;
  }

  #write(): "whole" | "torn" {
    this.#alive();
    this.#writesLeft -= 1;
    if (this.#writesLeft >= 0) return "whole";
    if (this.#tears) return "torn";
    this.isDead = true;
    throw new Error("the machine dies");
  }

  get visibleIndex(): number {
    return this.#alive().visibleIndex;
  }
  get durableIndex(): number {
    return this.#alive().durableIndex;
  }
  get congested(): boolean {
    return false;
  }
  get: Backend["get"] = (table, key) => this.#alive().get(table, key);
  scan: Backend["scan"] = (table, options, visit) => this.#alive().scan(table, options, visit);
  pin: Backend["pin"] = () => this.#alive().pin();
  sizes: Backend["sizes"] = () => this.#alive().sizes();
  flush(): void {
    this.#alive().flush();
  }
  defragment: Backend["defragment"] = () => this.#alive().defragment();
  close: Backend["close"] = () => this.inner.close();

  apply(index: number, fill: (writer: BatchWriter) => void): void {
    const torn = this.#write() === "torn";
    const kept = (writer: BatchWriter): BatchWriter => ({
      put: (table, key, value) => {
        if (table === "meta") writer.put(table, key, value);
      },
      delete: () => undefined,
    });
    this.inner.apply(index, (writer) => fill(torn ? kept(writer) : writer));
    if (!torn) return;
    this.isDead = true;
    throw new Error("the machine dies");
  }

  shadow(): ShadowBackend {
    const shadow = this.#alive().shadow();
    return {
      congested: false,
      apply: (fill) => {
        if (this.#write() === "torn") throw new Error("the machine dies");
        shadow.apply(fill);
      },
      install: (index, switched) => {
        if (this.#write() === "torn") throw new Error("the machine dies");
        return shadow.install(index, switched);
      },
      discard: () => shadow.discard(),
    };
  }
}

/**
 * Runs a replica until it crashes after `writes` writes, and restarts it on what is left. Returns
 * its final differences from the cluster, or undefined if it never crashed.
 */
async function lives(writes: number, tears = false): Promise<string[] | undefined> {
  const clock = new ManualClock();
  const cluster = clusterOf(40);
  cluster.fragmentEvents = 3;
  const inner = new MemoryBackend();
  const dying = new DyingBackend(inner, writes, tears);
  const script = async (each: (turn: number) => Promise<void>): Promise<void> => {
    for (let turn = 0; turn < 24; turn += 1) {
      cluster.write((txn) => {
        for (let place = turn % 5; place >= 0; place -= 1) {
          txn.put(utf8(`p/${turn + place}`), utf8(`turn ${turn}`), 0n);
        }
        if (turn % 3 === 0) txn.delete(utf8(`p/${turn + 12}`));
      });
      await each(turn);
    }
  };
  let first: Driven | undefined;
  try {
    first = startReplica({ cluster, clock, backend: dying, historyEvents: 20 });
  } catch {
    // It crashed right after taking over the storage.
  }
  await clock.advance(1000);
  await script(() => clock.advance(50));
  await clock.advance(500);
  if (!dying.isDead) {
    first?.replica.stop();
    return undefined;
  }
  cluster.cut();
  const second = startReplica({ cluster, clock, backend: inner, historyEvents: 20 });
  await caughtUp(second);
  const differences: string[] = [];
  const own = shown(await read(second));
  if (own.join() !== stateOf(cluster).join()) differences.push("state");
  const { watchFloor } = second.replica.state.store;
  const watching = new Watching(second, watchFloor);
  await clock.advance(500);
  if (watching.events.join() !== historyOf(cluster, watchFloor).join()) differences.push("history");
  if (second.fatal.length > 0) differences.push("fatal");
  second.replica.stop();
  return differences;
}

describe("its watchers", () => {
  test("get progress notifications even after the clock has stepped back", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    let reports = 0;
    const stream = replica.replica.services.watch.open(
      {
        send: ({ created }) => {
          if (!created) reports += 1;
          return true;
        },
        end: () => undefined,
      },
      OWN_CALL,
    );
    stream.create(watchRequest({ ...FOLLOWED, progressNotify: true }));
    await replica.clock.advance(700_000);
    expect(reports).toBe(1);
    replica.clockOffset = -1e12;
    await replica.clock.advance(700_000);
    expect(reports).toBe(2);
  });

  test("can restart synchronously when they are ended", async () => {
    const replica = startReplica({ cluster: clusterOf(5) });
    await caughtUp(replica);
    const { cluster, clock } = replica;
    const next: Watching[] = [];
    const again = (): void => void next.push(new Watching(replica));
    const stream = replica.replica.services.watch.open({ send: () => true, end: again }, OWN_CALL);
    stream.create(watchRequest({ ...FOLLOWED, startRevision: 0 }));
    cluster.replace();
    cluster.put("p/1", "1");
    await clock.until(() => next.length > 0);
    await caughtUp(replica);
    const at = cluster.put("p/1", "2");
    await caughtUp(replica);
    expect(next.map(({ events, endedBy }) => [events, endedBy])).toEqual([
      [[`p/1=2@${at}`], undefined],
    ]);
  });
});

describe("in the storage", () => {
  test("after a crash at any write, a restart converges to the cluster's state and history", async () => {
    let deaths = 0;
    for (let writes = 0; ; writes += 1) {
      const differences = await lives(writes);
      if (differences === undefined) break;
      expect([writes, differences]).toEqual([writes, []]);
      deaths += 1;
    }
    expect(deaths).toBeGreaterThan(40);
  });

  test("control: a watermark that is written without its events is detected", async () => {
    const seen = new Set<string>();
    for (let writes = 5; writes < 45; writes += 1) {
      for (const difference of (await lives(writes, true)) ?? []) seen.add(difference);
    }
    expect(seen).toContain("state");
    expect(seen).toContain("history");
  });

  test("a storage failure stops the replica from serving", async () => {
    const dying = new DyingBackend(new MemoryBackend(), 12, false);
    const replica = startReplica({ cluster: clusterOf(5), backend: dying });
    await caughtUp(replica);
    const watching = new Watching(replica);
    for (let turn = 0; turn < 20; turn += 1) replica.cluster.put("p/1", `${turn}`);
    expect(replica.fatal).toHaveLength(1);
    expect(replica.replica.status.state).toBe("stopped");
    expect(watching.endedBy).toBeDefined();
  });
});
