/**
 * A differential test of random watches among random requests. On etcd and on Quorate, each watcher
 * must receive the same responses in the same order. Longer runs: `SEED=5 COUNT=20000 npx vitest
 * run --project api watch-diff`.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  WatchCreateRequest_FilterType,
  type WatchResponse,
} from "../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { Prng } from "../../shared/base/prng.ts";
import { textOf, utf8 } from "../../shared/base/bytes.ts";
import { EtcdClient, type WatchInit, type WatchStream } from "../support/clients/etcd-client.ts";
import { GrpcChannel } from "../support/clients/rpc-channel.ts";
import { startEtcd, startQuorate, type Cluster } from "../support/processes/cluster.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { comparable, told } from "./comparison.ts";
import { RandomRequests } from "./random-requests.ts";

const COUNT = Number(process.env["COUNT"] ?? 600);
const SEED = Number(process.env["SEED"] ?? 1);
/** The most steps between two comparisons. A failure prints these steps. */
const STEPS_MAX = 40;
/** The marker's watch id is above all others, and its key sorts after those of the random requests. */
const MARK_ID = 1_000_000n;
const READS: ReadonlySet<string> = new Set(["range", "leaseKeys"]);
const MARK_NAME = "zzz";
const MARK = utf8(MARK_NAME);
const { NODELETE } = WatchCreateRequest_FilterType;

/** Collects what a stream has delivered to each watcher since the last `take`. */
class Listener {
  readonly stream: WatchStream;
  #told = new Map<bigint, unknown[]>();
  /** The latest response to a create request. */
  #created: WatchResponse | undefined;
  readonly #canceled = new Set<bigint>();
  #failure: unknown;
  #wake: () => void = () => undefined;

  constructor(client: EtcdClient) {
    this.stream = client.watch();
    this.#listen().catch((error: unknown) => {
      this.#failure = error;
      this.#wake();
    });
  }

  /** Returns and clears the responses, by watcher. */
  take(): unknown {
    const all = [...this.#told].toSorted(([a], [b]) => (a < b ? -1 : 1));
    this.#told = new Map();
    return all.map(([id, list]) => [Number(id), list]);
  }

  /** Returns the new watcher's id, or undefined if it was refused. */
  async create(watch: WatchInit): Promise<bigint | undefined> {
    this.#created = undefined;
    this.stream.create(watch);
    await this.#until(() => this.#created !== undefined);
    const { canceled, watchId } = this.#created as unknown as WatchResponse;
    return canceled ? undefined : watchId;
  }

  /** Cancels an existing watcher. */
  async cancel(id: bigint): Promise<void> {
    this.#canceled.delete(id);
    this.stream.cancelWatch(id);
    await this.#until(() => this.#canceled.has(id));
  }

  /** Resolves once the watcher has received `count` items since the last `take`. */
  async hears(id: bigint, count: number): Promise<void> {
    await this.#until(() => (this.#told.get(id)?.length ?? 0) >= count);
  }

  async #until(isTrue: () => boolean): Promise<void> {
    while (!isTrue()) {
      if (this.#failure !== undefined) throw this.#failure;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  async #listen(): Promise<never> {
    for (;;) {
      const response = await this.stream.next();
      const list = this.#told.get(response.watchId) ?? [];
      this.#told.set(response.watchId, list);
      list.push(...partsOf(response));
      if (response.created) this.#created = response;
      else if (response.canceled) this.#canceled.add(response.watchId);
      this.#wake();
    }
  }
}

/**
 * Splits a response into events, because batching may differ. Marker events count only for the
 * marker's watchers.
 */
function partsOf(response: WatchResponse): unknown[] {
  const { events, watchId } = response;
  if (events.length === 0) return [comparable(response)];
  const isMark = watchId >= MARK_ID;
  return events.filter(({ kv }) => isMark || textOf(kv?.key ?? MARK) !== MARK_NAME).map(comparable);
}

/** One server with two streams of watchers. */
class Watched {
  readonly client: EtcdClient;
  readonly listeners: readonly [Listener, Listener];

  constructor(client: EtcdClient) {
    this.client = client;
    this.listeners = [new Listener(client), new Listener(client)];
  }

  /** Watches the mark on both streams. */
  async begin(): Promise<void> {
    for (const listener of this.listeners) {
      await listener.create(markWatch(MARK_ID));
      listener.take();
    }
  }

  /** Waits until every watcher has caught up, and returns what they received. */
  async settle(): Promise<unknown> {
    const { header } = await this.client.put({ key: MARK });
    const past = { ...markWatch(MARK_ID + 1n), startRevision: header?.revision ?? 0n };
    // Unsynced watchers are served together in no fixed order. The second marker follows all of
    // them.
    for (const listener of this.listeners) {
      await listener.create(past);
      await listener.hears(MARK_ID + 1n, 2);
      await listener.cancel(MARK_ID + 1n);
    }
    await this.client.put({ key: MARK });
    for (const listener of this.listeners) await listener.hears(MARK_ID, 2);
    return this.listeners.map((listener) => listener.take());
  }
}

function markWatch(watchId: bigint): WatchInit {
  return { key: MARK, watchId, filters: [NODELETE] };
}

describeWithTools(["etcd"], "random watches, on etcd and on Quorate", () => {
  const clusters: Cluster[] = [];
  const channels: GrpcChannel[] = [];

  beforeAll(async () => {
    clusters.push(await startEtcd(), await startQuorate());
    for (const { addresses } of clusters) channels.push(new GrpcChannel(String(addresses[0])));
  });

  afterAll(async () => {
    for (const channel of channels) channel.close();
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  });

  const patience = { timeout: 60_000 + COUNT * 100 };

  test("deliver the same events as in etcd", patience, async () => {
    const prng = new Prng(SEED);
    const requests = new RandomRequests(SEED);
    const servers = channels.map((channel) => new Watched(new EtcdClient(channel)));
    const each = <Result>(call: (server: Watched) => Promise<Result>) =>
      Promise.all(servers.map(call));
    await each((server) => server.begin());
    /** The watchers of each stream that haven't been canceled. */
    const live: [Set<bigint>, Set<bigint>] = [new Set(), new Set()];
    const steps: string[] = [];
    const compare = async (): Promise<void> => {
      const [wanted, found] = await each((server) => server.settle());
      expect(found, `seed ${SEED}, after:\n${steps.join("\n")}`).toEqual(wanted);
      steps.length = 0;
    };
    let compacted = 0;
    let ownId = 1000n;
    for (let count = 0; count < COUNT; count += 1) {
      const kind = prng.below(100);
      const place = prng.below(2) as 0 | 1;
      if (steps.length >= STEPS_MAX) await compare();
      const ids = [...live[place]];
      if (kind < 15) {
        ownId += 1n;
        const taken = ids[prng.below(ids.length + 1)] ?? ownId;
        const watch = { ...requests.watch(), watchId: prng.below(4) === 0 ? taken : 0n };
        if (Number(watch.startRevision) === compacted) continue; // etcd 3.4 omits events at the compacted revision.
        steps.push(`watch on ${place}: ${JSON.stringify(comparable(watch))}`);
        const [id] = await each(({ listeners }) => listeners[place].create(watch));
        const isOver = watch.startRevision !== 0n && Number(watch.startRevision) < compacted;
        if (id !== undefined && !isOver) live[place].add(id);
      } else if (kind < 19) {
        const id = ids[prng.below(ids.length + 1)] ?? 77_777n;
        // Pending events of a canceled watcher may or may not arrive.
        await compare();
        steps.push(`cancel on ${place}: ${id}`);
        if (live[place].delete(id)) await each(({ listeners }) => listeners[place].cancel(id));
        else for (const { listeners } of servers) listeners[place].stream.cancelWatch(id);
      } else {
        const { name, request, call } = requests.next();
        if (READS.has(name)) continue;
        if (name === "compact") await compare();
        steps.push(`${name} ${JSON.stringify(comparable(request))}`);
        const [answer] = await each(({ client }) => told(call(client)));
        const { header } = answer as { header?: { revision: number } };
        requests.revision = header?.revision ?? requests.revision;
        if (name === "compact" && header !== undefined) {
          compacted = (comparable(request) as { revision: number }).revision;
        }
      }
    }
    await compare();
    expect(live[0].size + live[1].size).toBeGreaterThan(0);
  });
});
