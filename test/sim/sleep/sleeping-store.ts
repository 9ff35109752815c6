/**
 * One simulation of a store that sleeps: sparse requests over minutes, evictions whenever the
 * platform may, late alarms and skewed wall clocks. Odd seeds add aborts, partitions and loss.
 *
 * Always checked: no key expires early, no read misses an acknowledged write, and watchers get each
 * revision once. After the last request, alarms alone must expire every lease and bring every
 * watcher up to date. Then the store must have no timer and no alarm, and make no call.
 *
 * Without faults also: no request waits for an election timeout, no read sees an expired key, and
 * watchers hear of an expiry as soon as the alarm allows.
 */
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import type { PutOp } from "../../../shared/wire/command.ts";
import type { SimulationResult } from "../simulation.ts";
import { LinkWatcher } from "./link-watcher.ts";
import { type Platform, VoterObject } from "./objects.ts";

const MINUTE = 60_000;
const REQUESTS_MILLISECONDS = 6 * MINUTE;
/** Longer than the longest backoff of an alarm. */
const SETTLE_MILLISECONDS = 70 * MINUTE;
/** An election timeout is 2500 ms. A tied election takes a few ticks. */
const RESPONSE_MILLISECONDS_MAX = 2000;
/**
 * How late a key may expire: the skew twice, the leader's scan, a commit, and either the window of
 * a shared lease or the time until a renewed lease is checkpointed.
 */
const LATE_MILLISECONDS = 2000;
/** The duration of long work, such as a large delete. */
const WORK_MILLISECONDS = 4000;

/** A key that must exist until `safeUntil`, and must be gone after `goneAfter`. */
interface Expiring {
  safeUntil: number;
  goneAfter: number;
  isDeleted: boolean;
}

export async function runSleepingStore(
  seed: number,
  print?: (line: string) => void,
): Promise<SimulationResult> {
  const run = new SleepingStore(new World(seed, print), seed % 2 === 1);
  const figures = await run.run();
  const { failure, trace, now: ended } = run.world;
  return { seed, failure, trace, ended, strikes: [], figures };
}

class SleepingStore {
  readonly world: World;
  readonly #platform: Platform;
  readonly #hasFaults: boolean;
  readonly #keys = new Map<string, Expiring>();
  readonly #evictionPauseMax: number;
  #names = 0;
  #acknowledgedRevision = 0;

  constructor(world: World, hasFaults: boolean) {
    this.world = world;
    this.#hasFaults = hasFaults;
    this.#evictionPauseMax = world.prng.pick([3000, 3000, 5 * MINUTE]);
    this.#platform = {
      world,
      objects: [],
      alarmLatenessMax: world.prng.pick([0, MINUTE]),
      isolated: new Set(),
      loss: 0,
      counts: { starts: 0, evictions: 0, alarms: 0, calls: 0 },
    };
    const size = world.prng.pick([1, 3, 3]);
    for (let id = 1; id <= size; id += 1) {
      this.#platform.objects.push(new VoterObject(this.#platform, id));
    }
  }

  async run(): Promise<Record<string, number>> {
    const { world } = this;
    const { objects, counts, isolated } = this.#platform;
    const watched = objects.filter((_, place) => place === 0 || world.prng.chance(0.3));
    const watchers = watched.map((each) => new LinkWatcher(world, each, (key) => this.#seen(key)));
    const pause = world.prng.pick([40_000, 150_000]);
    this.#repeat(pause, () => this.#holdLease());
    this.#repeat(2 * pause, () => this.#holdLease());
    this.#repeat(pause, () => this.#putWithTtl());
    if (this.#hasFaults) this.#repeat(15_000, () => this.#strike());
    this.#evictNowAndThen();
    await world.run(REQUESTS_MILLISECONDS);
    isolated.clear();
    this.#platform.loss = 0;
    await world.run(world.now + SETTLE_MILLISECONDS);
    for (const [key, { isDeleted }] of this.#keys) {
      if (!isDeleted) world.fail(`${key} never expired`);
    }
    const newest = Math.max(this.#acknowledgedRevision, ...watchers.map((each) => each.revision));
    if (watchers.some(({ revision }) => revision < newest)) world.fail("a watcher stayed behind");
    for (const watcher of watchers) watcher.close();
    await world.run(world.now + 10 * MINUTE);
    if (!this.#hasFaults) await this.#readBeforeAlarm();
    if (objects.length > 1) await this.#writeDuringPartition();
    await this.#expectIdle();
    const restores = watchers.reduce((sum, each) => sum + each.restores, 0);
    return { ...counts, restores, expired: this.#keys.size };
  }

  /** A key expires while the store sleeps in memory. If the alarm is late, a read is the first to wake it. */
  async #readBeforeAlarm(): Promise<void> {
    const { world } = this;
    const key = "ttl/last";
    const range = wholeRange(utf8(key), EMPTY);
    const putAndRead = async (serializable: boolean): Promise<void> => {
      await this.#put(key, { ttlSeconds: MINUTE / 1000 });
      await world.sleep(MINUTE + LATE_MILLISECONDS + 1);
      const answer = await this.#request(({ services }) =>
        services.kv.range(range, { serializable }, OWN_CALL),
      );
      if (answer?.kvs.length !== 0) world.fail(`${key} was read after its expiry`);
    };
    for (const serializable of [false, true]) {
      void putAndRead(serializable);
      await world.run(world.now + 10 * MINUTE);
    }
  }

  /** The voter that misses this write has no reason to wake, so the others must catch it up. */
  async #writeDuringPartition(): Promise<void> {
    const { world, objects, isolated } = this.#platform;
    const [first, second] = objects as [VoterObject, VoterObject];
    isolated.add(second);
    const remove = {
      kind: "deleteRange",
      key: utf8("x"),
      rangeEnd: EMPTY,
      previousKv: false,
    } as const;
    first
      .request(({ services }) => services.kv.deleteRange(remove, OWN_CALL))
      .catch((error: unknown) => world.fail(`two of three voters failed: ${String(error)}`));
    await world.run(world.now + MINUTE);
    isolated.clear();
    await world.run(world.now + 10 * MINUTE);
  }

  async #expectIdle(): Promise<void> {
    const { objects, counts } = this.#platform;
    const before = JSON.stringify([counts.alarms, counts.calls]);
    await this.world.run(this.world.now + 10 * MINUTE);
    if (JSON.stringify([counts.alarms, counts.calls]) !== before)
      this.world.fail("idle, but active");
    for (const { id, pending, alarm } of objects) {
      if (pending > 0 || alarm !== undefined) this.world.fail(`${id} keeps a timer or an alarm`);
    }
    const applied = new Set(objects.map((each) => each.running().peer.services.appliedIndex));
    if (applied.size > 1) this.world.fail("a voter never caught up");
  }

  get #isOver(): boolean {
    return this.world.now >= REQUESTS_MILLISECONDS;
  }

  /** Runs `step` again and again after random pauses, until the requests are over. */
  #repeat(pauseMax: number, step: () => Promise<void>): void {
    const loop = async (): Promise<void> => {
      for (;;) {
        await this.world.sleep(this.world.prng.below(pauseMax));
        if (this.#isOver) return;
        await step();
      }
    };
    loop().catch((error: unknown) => this.world.fail(String((error as Error).stack)));
  }

  #evictNowAndThen(): void {
    const { world } = this;
    const wait = world.prng.below(this.#isOver ? 5 * MINUTE : this.#evictionPauseMax);
    world.schedule(wait, () => {
      world.prng.pick(this.#platform.objects).evictIfIdle();
      this.#evictNowAndThen();
    });
  }

  /** What a deploy does. */
  #abortAll(): void {
    for (const object of this.#platform.objects) object.abort();
  }

  async #strike(): Promise<void> {
    const { prng } = this.world;
    const { objects, isolated } = this.#platform;
    const object = prng.pick(objects);
    const strikes = [
      () => object.abort(),
      () => this.#abortAll(),
      () => isolated.add(object),
      () => isolated.clear(),
      () => (this.#platform.loss = prng.pick([0, 0.2])),
    ];
    // Most strikes would meet a store that sleeps, so each follows a request.
    void this.#read("nothing");
    await this.world.sleep(prng.below(prng.pick([50, 3000])));
    if (!this.#isOver) prng.pick(strikes)();
  }

  /** Sends a request to any voter. Undefined: it failed. */
  async #request<Answer>(run: (peer: Peer) => Promise<Answer>): Promise<Answer | undefined> {
    const { world } = this;
    const sent = world.now;
    try {
      return await world.prng.pick(this.#platform.objects).request(run);
    } catch (error) {
      if (!this.#hasFaults) world.fail(`a request failed: ${String(error)}`);
      return undefined;
    } finally {
      const waited = world.now - sent;
      const isSlow = !this.#hasFaults && waited > RESPONSE_MILLISECONDS_MAX;
      if (isSlow) world.fail(`a request waited ${waited} ms`);
    }
  }

  async #put(key: string, options: Partial<PutOp>): Promise<boolean> {
    const plain = { lease: 0n, previousKv: false, ignoreValue: false, ignoreLease: false };
    const op = { kind: "put", key: utf8(key), value: EMPTY, ...plain, ...options } as const;
    const answer = await this.#request(({ services }) => services.kv.put(op, OWN_CALL));
    this.#acknowledgedRevision = Math.max(this.#acknowledgedRevision, answer?.header.revision ?? 0);
    return answer !== undefined;
  }

  /** Starts to check a key before its put is sent, because the expiry may overtake the response. */
  async #putExpiring(key: string, expiring: Expiring, options: Partial<PutOp>): Promise<boolean> {
    this.#keys.set(key, expiring);
    const isPut = await this.#put(key, options);
    if (!isPut) this.#keys.delete(key);
    return isPut;
  }

  /** Sometimes starts long work in every voter, and returns in the middle of it. */
  async #workNowAndThen(): Promise<void> {
    const { world } = this;
    if (!world.prng.chance(0.2)) return;
    for (const object of this.#platform.objects) object.running().clock.work(WORK_MILLISECONDS);
    await world.sleep(world.prng.below(WORK_MILLISECONDS));
  }

  async #putWithTtl(): Promise<void> {
    const { world } = this;
    await this.#workNowAndThen();
    const key = `ttl/${(this.#names += 1)}`;
    const ttlSeconds = world.prng.pick([1, 5, 20, 70]);
    const safeUntil = world.now + ttlSeconds * 1000;
    const expiring = { safeUntil, goneAfter: Infinity, isDeleted: false };
    if (!(await this.#putExpiring(key, expiring, { ttlSeconds }))) return;
    this.#abandon(key, expiring, world.now + ttlSeconds * 1000);
  }

  async #holdLease(): Promise<void> {
    const { world } = this;
    await this.#workNowAndThen();
    const key = `lease/${(this.#names += 1)}`;
    const ttl = world.prng.pick([5, 15, 40, 90]) * 1000;
    const asked = { id: BigInt(this.#names), ttlSeconds: BigInt(ttl / 1000) };
    const expiring = { safeUntil: world.now + ttl, goneAfter: Infinity, isDeleted: false };
    if (!(await this.#request(({ services }) => services.lease.grant(asked, OWN_CALL)))) return;
    if (!(await this.#putExpiring(key, expiring, { lease: asked.id }))) return;
    let renewedBy = world.now;
    for (let renewals = world.prng.below(4); renewals > 0; renewals -= 1) {
      await world.sleep(world.prng.below(ttl * 0.8));
      if (this.#isOver) break;
      const sent = world.now;
      const answer = await this.#request(({ services }) =>
        services.lease.keepAlive([asked.id], OWN_CALL),
      );
      renewedBy = world.now;
      if (answer !== undefined && answer.ttlSeconds[0] !== 0) expiring.safeUntil = sent + ttl;
      // The new deadline isn't checkpointed yet.
      if (this.#hasFaults && world.prng.chance(0.2)) this.#abortAll();
    }
    this.#abandon(key, expiring, renewedBy + ttl);
  }

  /** Nobody extends the key any more. It is read once before it expires, and often once after. */
  #abandon(key: string, expiring: Expiring, deadline: number): void {
    const { world } = this;
    world.note(`${key} is abandoned and expires at ${deadline}`);
    if (!this.#hasFaults) expiring.goneAfter = deadline + LATE_MILLISECONDS;
    world.schedule(world.prng.below(deadline - world.now), () => void this.#read(key));
    if (world.prng.chance(0.3)) return;
    const after = deadline + LATE_MILLISECONDS + 1 + world.prng.below(5000);
    world.schedule(after - world.now, () => void this.#read(key));
  }

  async #read(key: string): Promise<void> {
    const { world } = this;
    if (this.#isOver) return;
    const [sent, acknowledged] = [world.now, this.#acknowledgedRevision];
    const level = { serializable: world.prng.chance(0.3) };
    const range = wholeRange(utf8(key), EMPTY);
    const answer = await this.#request(({ services }) => services.kv.range(range, level, OWN_CALL));
    if (answer === undefined) return;
    if (!level.serializable && answer.header.revision < acknowledged) world.fail("a stale read");
    const { safeUntil = 0, goneAfter = Infinity } = this.#keys.get(key) ?? {};
    if (answer.kvs.length > 0 && sent > goneAfter) world.fail(`${key} was read after its expiry`);
    const isMissed = !level.serializable && answer.kvs.length === 0 && world.now < safeUntil;
    if (isMissed) world.fail(`${key} was missing before its expiry`);
  }

  #seen(key: string): void {
    const { world } = this;
    const expiring = this.#keys.get(key);
    if (expiring === undefined) return;
    const early = expiring.safeUntil - world.now;
    if (early > 0) world.fail(`${key} expired ${early} ms early`);
    const late = world.now - expiring.goneAfter - this.#platform.alarmLatenessMax;
    if (late > 0) world.fail(`${key} expired ${late} ms late`);
    expiring.isDeleted = true;
  }
}
