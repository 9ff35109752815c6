/**
 * Clients that put keys with a TTL and add to counters that have one. Checked here: no key expires
 * before its TTL, counted from when it was first shown or, after a restart, from when its put was
 * sent. All expire once the faults are over. The history check covers that they expire at the
 * same revision everywhere and that each addition counts once.
 */
import type { Clients } from "./clients.ts";
import type {
  ObservedEvent,
  Operation,
} from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import { trustedMilliseconds } from "./lease-clients.ts";
import type { EventHistory } from "../checkers/observers.ts";
import type { SimCluster } from "../world/sim-cluster.ts";

/** Sorts after the keys that other clients delete. */
const PREFIX = "time/";
const KEYS = 5;
const TTL_SECONDS_MAX = 4;
const THINK_MILLISECONDS_MAX = 150;
const COUNTERS = 0.4;
/** Probability of a put without a TTL, which clears the key's TTL. */
const ENDLESS = 0.1;
const POLL_MILLISECONDS = 100;

/** A key's lease, and what its earliest expiry is counted from. */
interface Shown {
  readonly lease: bigint;
  readonly sentAt: number;
  readonly shownAt: number;
  readonly milliseconds: number;
}

export class TtlClients {
  readonly #cluster: SimCluster;
  readonly #clients: Clients;
  readonly #shown = new Map<string, Shown>();
  /** TTLs by value, or by key for counters. */
  readonly #ttlSeconds = new Map<string, number>();
  /** Writes that may yet be applied, each with the value that it gives a key that doesn't exist. */
  readonly #inFlight = new Set<{ key: string; value: string; sentAt: number }>();
  /** By revision. While all members have ended their watches, a response shows a write long before its event. */
  readonly #acknowledged = new Map<number, Pick<Shown, "sentAt" | "shownAt">>();
  #running = true;
  /** Keys that have expired. */
  ended = 0;
  #values = 0;

  constructor(cluster: SimCluster, clients: Clients) {
    this.#cluster = cluster;
    this.#clients = clients;
  }

  stop(): void {
    this.#running = false;
  }

  async run(): Promise<void> {
    const { world, members } = this.#cluster;
    const prng = world.prng.fork();
    const lane = this.#clients.newLane(prng);
    while (this.#running) {
      await world.sleep(prng.between(1, THINK_MILLISECONDS_MAX));
      const member = prng.pick(members);
      const identity = this.#clients.nextWrite(lane, member);
      if (identity === undefined) continue;
      const name = prng.below(KEYS);
      if (prng.chance(COUNTERS)) {
        const key = `${PREFIX}n${name}`;
        const ttlSeconds = 1 + (name % TTL_SECONDS_MAX);
        this.#ttlSeconds.set(key, ttlSeconds);
        const request = { kind: "add", key, by: prng.between(1, 9), ttlSeconds } as const;
        await this.#track(
          key,
          String(request.by),
          this.#clients.ask(member, request, { identity }),
        );
        continue;
      }
      this.#values += 1;
      const key = `${PREFIX}v${name}`;
      const value = `e${this.#values}`;
      if (prng.chance(ENDLESS)) {
        await this.#clients.ask(member, { kind: "put", key, value, lease: 0n }, { identity });
        continue;
      }
      const ttlSeconds = prng.between(1, TTL_SECONDS_MAX);
      this.#ttlSeconds.set(value, ttlSeconds);
      const request = { kind: "ending", key, value, ttlSeconds } as const;
      await this.#track(key, value, this.#clients.ask(member, request, { identity }));
    }
  }

  async #track(key: string, value: string, asked: Promise<Operation>): Promise<void> {
    const { world } = this.#cluster;
    const write = { key, value, sentAt: world.now };
    this.#inFlight.add(write);
    const { outcome } = await asked;
    if (outcome === "unknown") return;
    this.#inFlight.delete(write);
    if (outcome === "refused" || this.#acknowledged.has(outcome.revision)) return;
    this.#acknowledged.set(outcome.revision, { sentAt: write.sentAt, shownAt: world.now });
  }

  /** Must be called for every revision as soon as any member shows it. If that may lag, TTLs count from the send. */
  seen(events: readonly ObservedEvent[], mayLag = false): void {
    const { world } = this.#cluster;
    for (const { type, kv } of events) {
      const { key, lease } = kv;
      if (!key.startsWith(PREFIX)) continue;
      const shown = this.#shown.get(key);
      this.#shown.delete(key);
      if (type === "delete") {
        // Nobody else deletes these.
        this.ended += 1;
        if (shown === undefined) continue;
        // A stored expiry counts from the proposal. A leader that hasn't restarted counts from apply.
        const isStored = this.#cluster.leadersRecoveredAt >= shown.sentAt;
        const until = (isStored ? shown.sentAt : shown.shownAt) + shown.milliseconds;
        if (world.now >= until) continue;
        const early = (until - world.now).toFixed(0);
        world.fail(`the value of ${key} ended ${early} ms before its time`);
        continue;
      }
      const isCounter = this.#ttlSeconds.has(key);
      // A counter keeps its expiry; a put restarts the TTL.
      const ttlSeconds = this.#ttlSeconds.get(isCounter ? key : kv.value) ?? Infinity;
      const writes = [...this.#inFlight].filter(
        (each) => each.key === key && each.value === kv.value,
      );
      const { sentAt, shownAt } = this.#acknowledged.get(kv.modRevision) ?? {
        sentAt: Math.min(world.now, ...writes.map((each) => each.sentAt)),
        shownAt: world.now,
      };
      const put = {
        lease,
        sentAt,
        shownAt: mayLag ? sentAt : shownAt,
        milliseconds: trustedMilliseconds(ttlSeconds),
      };
      this.#shown.set(key, isCounter && shown !== undefined ? shown : put);
    }
  }

  /** Resolves once all keys with a TTL have expired. */
  async settled(): Promise<void> {
    while ([...this.#shown.values()].some(({ lease }) => lease !== 0n)) {
      await this.#cluster.world.sleep(POLL_MILLISECONDS);
    }
  }

  /**
   * The expiries that the linearizability checker must allow. Only the events reveal which leases
   * the members chose. Each becomes a grant with unknown outcome, which may expire at any time.
   */
  ends({ events }: EventHistory): Operation[] {
    const leases = new Set<bigint>();
    for (const revision of events.values()) {
      for (const { kv } of revision) if (kv.key.startsWith(PREFIX)) leases.add(kv.lease);
    }
    leases.delete(0n);
    return [...leases].map((lease, place) => ({
      id: -1 - place,
      request: { kind: "grant", lease },
      invoked: 0,
      returned: undefined,
      outcome: "unknown",
    }));
  }
}
