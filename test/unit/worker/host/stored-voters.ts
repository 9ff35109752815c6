/** Voters of a serverless store on Node's SQLite and vitest's fake timers, which a test can evict. */
import { afterEach, beforeEach, vi } from "vitest";
import { timer } from "../../../../shared/base/time/timers.ts";
import { OWN_CALL, type Services } from "../../../../shared/peer/services.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { defer } from "../../../../shared/sdk/testing/real-clock.ts";
import {
  type PeerNode,
  type PeerNodeOptions,
  startPeerNode,
} from "../../../../worker/host/peer-node.ts";
import type { StorageSettings } from "../../../../worker/host/storage-config.ts";
import type { Sql } from "../../../../worker/sql/sql.ts";
import { votersOf } from "../../../support/fixed-voters.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { connectTo } from "../../../support/peers/memory-link.ts";
import { SlowDisk } from "../../../worker/platform/slow-disk.ts";
import { deleteOp, putOp, rangeOp } from "../../peer/driven-cluster.ts";

/** Guarding alarms fall on a grid of the wall clock, so a start at the real time would vary what a test sees. */
const START = Date.UTC(2027, 0, 1, 12, 0, 5);

export function useFakeTimers(): void {
  beforeEach(() => void vi.useFakeTimers({ now: START }));
  afterEach(() => void vi.useRealTimers());
}

/** Runs real event-loop iterations, because a client's socket ignores fake timers and should take no fake time. */
async function deliverMessages(): Promise<void> {
  for (let turn = 0; turn < 3; turn += 1) await new Promise<void>((resolve) => defer(resolve));
}

/** Advances time until the promise is settled, for at most a minute. */
export async function settled<Value>(promise: Promise<Value>): Promise<Value> {
  let isSettled = false;
  const mark = (): void => void (isSettled = true);
  promise.then(mark, mark);
  for (let step = 0; step < 12_000; step += 1) {
    await deliverMessages();
    await vi.advanceTimersByTimeAsync(5);
    await deliverMessages();
    if (isSettled) return promise;
  }
  throw new Error("the call took over a minute");
}

export class StoredVoters {
  readonly databases: readonly NodeSql[];
  nodes: PeerNode[] = [];
  /** The calls with Raft messages so far. */
  deliveries = 0;
  /** When each voter wants to be woken. */
  readonly wakeAt: (number | undefined)[] = [];
  /** It takes effect at the next start. */
  backup: PeerNodeOptions["backup"];
  tickMilliseconds = 50;
  /** How long a write holds back its voter's calls and their results. */
  flushMilliseconds = 0;
  /** The same for single voters, by their positions. `flushMilliseconds` must not be zero. */
  readonly flushMillisecondsOf = new Map<number, number>();
  disks: readonly SlowDisk[] = [];
  readonly #cluster: string;

  constructor(databases: number | readonly NodeSql[], cluster = "c") {
    this.databases =
      typeof databases === "number"
        ? Array.from({ length: databases }, () => new NodeSql())
        : databases;
    this.#cluster = cluster;
  }

  /** Starts all voters from their storage. Any running ones are evicted `asleepMilliseconds` before. */
  async start(storage: StorageSettings, asleepMilliseconds = 0): Promise<this> {
    const wakeAt = Date.now() + asleepMilliseconds;
    vi.clearAllTimers();
    vi.setSystemTime(wakeAt);
    const voters = votersOf(this.#cluster, this.databases.length);
    const nodes: PeerNode[] = [];
    this.nodes = nodes;
    this.disks = this.databases.map(() => new SlowDisk({ after: timer }));
    const call = async <Result>(
      from: number,
      name: string,
      send: (receiver: PeerNode["receiver"]) => Promise<Result>,
    ): Promise<Result> => {
      const to = voters.members.findIndex((member) => member.name === name);
      if (this.flushMilliseconds > 0) await this.#leave(from);
      const node = nodes[to];
      if (node === undefined || this.nodes !== nodes) throw new Error("it is not running");
      const result = await send(node.receiver);
      if (this.flushMilliseconds > 0) await this.#leave(to);
      return result;
    };
    for (const [position, { name }] of voters.members.entries()) {
      const node = startPeerNode({
        sql: this.#sqlOf(position),
        voters,
        name,
        storage,
        backup: this.backup,
        tickMilliseconds: this.tickMilliseconds,
        objectStorage: { sync: async () => this.disks[position]?.gate },
        sleep: {
          setAlarm: (time) => void (this.wakeAt[position] = time),
          failures: 0,
          fellAsleep: () => undefined,
        },
        stubOf: (to) => ({
          deliver: async (...frame) => {
            this.deliveries += 1;
            return call(position, to, (receiver) => receiver.deliver(...frame));
          },
          ask: async (...frame) => call(position, to, (receiver) => receiver.ask(...frame)),
          stream: async (...frame) => call(position, to, (receiver) => receiver.stream(...frame)),
        }),
        report: () => undefined,
        onFatal: (error) => {
          throw error;
        },
      });
      nodes.push(node);
    }
    await this.get("any");
    return this;
  }

  /** Waits for the voter's output gate, and for a short trip. */
  async #leave(position: number): Promise<void> {
    await this.disks[position]?.gate;
    await new Promise((resolve) => setTimeout(resolve, 2));
  }

  /** Returns the voter's database, whose writes go to its disk. */
  #sqlOf(position: number): Sql {
    const database = this.databases[position] as NodeSql;
    if (this.flushMilliseconds === 0) return database;
    return {
      exec: (...statement) => {
        const flush = this.flushMillisecondsOf.get(position) ?? this.flushMilliseconds;
        if (!/^\s*SELECT/i.test(statement[0])) this.disks[position]?.write(flush);
        return database.exec(...statement);
      },
      get databaseSize() {
        return database.databaseSize;
      },
    };
  }

  /** The services of a follower if there is one, since it has the longer path. */
  get services(): Services {
    const follower = this.nodes.find(({ peer }) => peer.raftStatus().role === "follower");
    return ((follower ?? this.nodes[0]) as PeerNode).peer.services;
  }

  /** Connects the TypeScript client to the voter that `services` names now. */
  connect(): Store<string> {
    return connectTo(this.services);
  }

  get compactRevision(): number {
    return Math.max(...this.nodes.map(({ peer }) => peer.counts().compactRevision));
  }

  /** Returns the new revision. */
  async put(key: string, bytes: number): Promise<number> {
    const op = putOp(key, "", { value: new Uint8Array(bytes) });
    return (await settled(this.services.kv.put(op, OWN_CALL))).header.revision;
  }

  /** Returns the value's size. */
  async get(key: string, revision = 0): Promise<number | undefined> {
    const query = rangeOp(key, "", { revision });
    const { kvs } = await settled(this.services.kv.range(query, { serializable: false }, OWN_CALL));
    return kvs[0]?.value.length;
  }

  async delete(key: string, rangeEnd = ""): Promise<void> {
    await settled(this.services.kv.deleteRange(deleteOp(key, rangeEnd), OWN_CALL));
  }

  /** The status after the work in progress has ended. */
  async status(): ReturnType<Services["maintenance"]["status"]> {
    await vi.advanceTimersByTimeAsync(1000);
    return settled(this.services.maintenance.status(OWN_CALL));
  }
}
