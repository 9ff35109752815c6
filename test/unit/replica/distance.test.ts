/**
 * The round trips of a linearizable read at a replica, in virtual time. The feed has a high
 * latency, its member is one of three and needs time for a read index, and keys inside and outside
 * the range are written throughout. The control requests progress before the confirmation.
 */
import { expect, test } from "vitest";
import { textOf } from "../../../shared/base/bytes.ts";
import type { KvService, Services } from "../../../shared/peer/services.ts";
import { GATHER_MILLISECONDS } from "../../../shared/replica/read-points.ts";
import { DistantLink } from "../../support/peers/distant-link.ts";
import { put, startDriven } from "../peer/driven-cluster.ts";
import { LINEARIZABLE, point, read, startReplica } from "./driven-replica.ts";

const ONE_WAY = 50;
/** The time that a member needs for a read index. */
const AMONG_PEERS = 4;
/** One event-loop iteration on each side, and a clock tick for deferred work. */
const SLACK = 2;
/** A key outside the range is written in each step. */
const TURN = 3;

interface Reading {
  /** The latency of each read, in milliseconds. */
  readonly waits: readonly number[];
  /** The reads that missed a write which was acknowledged before they began. */
  readonly stale: readonly string[];
}

interface Pace {
  readonly reads: number;
  readonly turnsBetween: number;
  /** See `Distance`. */
  readonly callDelayMilliseconds?: number;
}

/** Runs reads concurrently with writes. */
async function readAtDistance(pace: Pace): Promise<Reading> {
  const { reads, turnsBetween, callDelayMilliseconds } = pace;
  const { clock, cluster, settled, leader } = await startDriven({ members: 3 });
  const writer = await leader();
  const { peer } = cluster.followers[0] ?? writer;
  const later = (milliseconds: number): Promise<void> =>
    new Promise((resolve) => {
      clock.schedule(milliseconds, resolve);
    });
  const range: KvService["range"] = async (query, level, call) => {
    if (!level.serializable) await later(AMONG_PEERS);
    return peer.services.kv.range(query, level, call);
  };
  const kv: KvService = Object.assign(Object.create(peer.services.kv) as KvService, { range });
  const services: Services = Object.assign(Object.create(peer.services) as Services, { kv });
  const distance = {
    clock,
    oneWayMilliseconds: ONE_WAY,
    ...(callDelayMilliseconds === undefined ? {} : { callDelayMilliseconds }),
  };
  await settled(put(writer, "p/a", "0"));
  const replica = startReplica({
    clock,
    openSource: (welcomed) => new DistantLink(services, distance, welcomed),
  });
  await clock.until(() => replica.replica.status.state === "following");
  let written = 0;
  const write = async (turn: number): Promise<void> => {
    await put(writer, "p/a", String(turn));
    written = turn;
  };
  const waits: number[] = [];
  const stale: string[] = [];
  const ask = async (): Promise<void> => {
    const asked = clock.now();
    const wanted = written;
    const answer = await read(replica, point("p/a"), LINEARIZABLE);
    waits.push(clock.now() - asked);
    const [kv] = answer.kvs;
    const found = kv === undefined ? -1 : Number(textOf(kv.value));
    if (found < wanted) stale.push(`${found}, not ${wanted}`);
  };
  const writes: Promise<unknown>[] = [];
  const asked: Promise<void>[] = [];
  for (let turn = 1; asked.length < reads || waits.length < reads; turn += 1) {
    if (turn > 2000) throw new Error("some are not answered");
    writes.push(put(writer, "beside", String(turn)));
    if (turn % turnsBetween === 0) writes.push(write(turn));
    if (turn % turnsBetween === 1 && asked.length < reads) asked.push(ask());
    await clock.advance(TURN);
  }
  await settled(Promise.all([...writes, ...asked]));
  replica.replica.stop();
  await settled(cluster.stop());
  return { waits: waits.toSorted((a, b) => a - b), stale };
}

/** Both concurrent reads and single ones, whose own round is the only source of progress. */
const PACES: readonly Pace[] = [
  { reads: 100, turnsBetween: 2 },
  { reads: 5, turnsBetween: 80 },
];

test.each(PACES)(
  "a linearizable read takes one round trip: $reads of them, one in $turnsBetween turns",
  async (pace) => {
    const { waits, stale } = await readAtDistance(pace);
    expect(waits).toHaveLength(pace.reads);
    expect(stale).toEqual([]);
    const oneTrip = 2 * ONE_WAY + AMONG_PEERS;
    expect(waits[0]).toBeGreaterThanOrEqual(oneTrip);
    expect(waits.at(-1)).toBeLessThanOrEqual(oneTrip + GATHER_MILLISECONDS + SLACK);
  },
);

test("control: with progress before the confirmation it takes two, and is still correct", async () => {
  const pace = { reads: 5, turnsBetween: 80, callDelayMilliseconds: 1 };
  const { waits, stale } = await readAtDistance(pace);
  expect(waits).toHaveLength(pace.reads);
  expect(stale).toEqual([]);
  expect(waits[0]).toBeGreaterThanOrEqual(4 * ONE_WAY);
});
