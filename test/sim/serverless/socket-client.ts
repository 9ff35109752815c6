/** A client of `connect` that writes, reads and watches through the edge, and records what it sees. */
import { setTimeout as sleep } from "node:timers/promises";
import { CompactedError, connect } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { Watch } from "../../../shared/sdk/client/store/watch.ts";
import { decodeReplyBatch } from "../../../shared/wire/link-codec.ts";
import type {
  Answer,
  KeySpan,
} from "../../../node-runner/cli/commands/diagnostics/consistency/history.ts";
import type { Isolate } from "./platform/isolates.ts";
import { SECRET } from "./platform/platform.ts";
import type { Run } from "./run.ts";
import type { SimSocket } from "./platform/sockets.ts";
import { observedKv } from "../../../node-runner/cli/commands/diagnostics/consistency/register-workload.ts";
import type { StoreClients } from "./store-clients.ts";
import type { SeenGet, SeenWatch, VoterHistory } from "./voter-history.ts";

export const KEYS = ["a/1", "a/2", "a/3", "b/1", "b/2", "c"];
const ALL_KEYS: KeySpan = { key: "a", end: "z" };
/** Nobody writes the last one. */
const SPANS: readonly KeySpan[] = [
  ALL_KEYS,
  { key: "a/", end: "a0" },
  { key: "b/", end: "b0" },
  { key: "a/1", end: undefined },
  { key: "c", end: undefined },
  { key: "d", end: undefined },
];
/** The isolates of the edge that only these clients use, so that a socket lasts for some seconds. */
export const SOCKET_EDGES = [10, 11, 12];
/** `ready` must not give up, because it alone tells where a watch from now has started. */
const READY_MILLISECONDS = 3_600_000;

/** What the clients of a run share. */
export interface Crowd {
  readonly run: Run;
  readonly store: string | undefined;
  readonly clients: StoreClients;
  readonly history: VoterHistory;
  readonly watches: SeenWatch[];
  readonly gets: SeenGet[];
}

export class SocketClient {
  readonly #crowd: Crowd;
  readonly #isolate: Isolate;
  readonly #store: Store<string>;
  #watching: { readonly watch: Watch<string>; readonly seen: SeenWatch } | undefined;
  #writes = 0;
  /** The highest revision that it has seen, or has got a session token for. */
  #mark = 1;
  /** Whether its last message came from a relay. */
  #isAtRelay = false;

  constructor(crowd: Crowd, name: string) {
    const { run, store } = crowd;
    this.#crowd = crowd;
    this.#isolate = run.platform.newIsolate(name);
    const transport = run.prng.chance(0.25) ? "post" : "socket";
    const fetcher = { fetch: (url: string, init: object) => this.#fetch(url, init) };
    this.#store = connect({ fetcher, share: true, store, transport, token: SECRET });
  }

  /** Whether it has a watch, and that has all its events. */
  get hasCaughtUp(): boolean {
    return this.#watching !== undefined && this.#crowd.history.isComplete(this.#watching.seen);
  }

  withStore<Result>(_: unknown, use: (store: Store<string>) => Promise<Result>): Promise<Result> {
    return use(this.#store);
  }

  /** Makes calls, and replaces its watch now and then, until the faults are over. */
  async keepBusy(): Promise<void> {
    const { run, clients } = this.#crowd;
    const actions = [
      () => this.write(),
      () => this.write(),
      () => this.#get(),
      () => this.#get(),
      () => this.#get(),
      () => clients.read(this),
    ];
    while (run.faults.isActive) {
      if (run.prng.chance(0.15)) this.watch();
      await run.prng
        .pick(actions)()
        .catch(() => undefined);
      await run.pause(500);
    }
  }

  async write(): Promise<void> {
    const { revision } = await this.#send(`${this.#isolate.name}.${(this.#writes += 1)}`);
    this.#mark = Math.max(this.#mark, revision);
  }

  /** Replaces its watch. After a compaction it watches from now. */
  watch(mayStartEarlier = true): void {
    const { run, clients } = this.#crowd;
    const { prng } = run;
    const acknowledged = clients.acknowledgedBefore(run.world.now);
    const back = prng.below(prng.pick([5, 30, acknowledged]));
    const from =
      mayStartEarlier && prng.chance(0.5) ? Math.max(1, acknowledged + 2 - back) : undefined;
    const [span, previous] = [prng.pick(SPANS), prng.chance(0.5)];
    const only = prng.chance(0.15) ? prng.pick(["put", "delete"] as const) : undefined;
    this.#replaceWatch({ span, previous, only, from });
  }

  watchAllFrom(from: number): void {
    this.#replaceWatch({ span: ALL_KEYS, previous: false, only: undefined, from });
  }

  #replaceWatch({ span, previous, only, from }: Omit<SeenWatch, "name" | "events">): void {
    const { run, clients, history, watches } = this.#crowd;
    const acknowledged = clients.acknowledgedBefore(run.world.now);
    const name = `watch ${watches.length} of ${this.#isolate.name}`;
    const seen: SeenWatch = { name, span, previous, only, from, events: [] };
    const options = { fromRevision: from, previous, only, timeoutMilliseconds: READY_MILLISECONDS };
    run.world.note(`${name}: ${JSON.stringify({ ...span, ...options })}`);
    const watch = this.#store.watch(
      span.end ? { from: span.key, to: span.end } : span.key,
      options,
    );
    watches.push(seen);
    this.#watching?.watch.close();
    this.#watching = { watch, seen };
    const started = (first: number): void => {
      seen.from ??= first;
      // A follower among the voters starts at its own revision, as in etcd.
      if (from !== undefined || !this.#isAtRelay) return;
      run.count("watchesFromNow");
      run.check(
        first > acknowledged,
        () =>
          `${name} starts at revision ${first}; ${acknowledged} was acknowledged before it began`,
      );
    };
    watch.ready.then(started, () => undefined);
    this.#read(watch, seen).catch((error: unknown) => {
      if (!(error instanceof CompactedError)) return run.world.fail(`${name}: ${String(error)}`);
      run.count("compactedWatches");
      history.checkCompacted(seen, error.compactRevision);
      if (this.#watching?.watch === watch) this.watch(false);
    });
  }

  close(): void {
    this.#store.close();
  }

  async #read(watch: Watch<string>, { events }: SeenWatch): Promise<void> {
    for await (const { type, entry, previous, revision } of watch) {
      const mayBeCompacted = Math.max(...this.#crowd.history.compactions) >= revision;
      const kv = observedKv(entry);
      events.push({ type, kv, previous: previous && observedKv(previous), mayBeCompacted });
      this.#mark = Math.max(this.#mark, revision);
      if (this.#isAtRelay) this.#crowd.run.count("relayedEvents");
    }
  }

  #send(value: string): Promise<Answer> {
    const { run, clients } = this.#crowd;
    const key = run.prng.pick(KEYS);
    if (run.prng.chance(0.15)) {
      return clients.perform(this, { kind: "delete", key, end: undefined }, async (store) => {
        const { revision, deleted } = await store.delete(key);
        return { revision, deleted };
      });
    }
    const keys = run.prng.chance(0.15)
      ? KEYS.filter((each) => each === key || run.prng.chance(0.6))
      : [key];
    return clients.perform(this, { kind: "putAll", keys, value }, (store) =>
      store.putMany(keys.map((each) => [each, value])),
    );
  }

  async #get(): Promise<void> {
    const { run, clients, gets } = this.#crowd;
    const { prng, world } = run;
    const [key, maxAgeMilliseconds] = [prng.pick(KEYS), prng.pick([1, 300, 2000])];
    const consistency = prng.pick(["session", { maxAgeMilliseconds }] as const);
    if (consistency === "session" && prng.chance(0.3)) {
      this.#mark = Math.max(this.#mark, clients.acknowledgedBefore(world.now));
      this.#store.observe(String(this.#mark));
    }
    // An object's clock shows whole milliseconds.
    const oldest = world.now - maxAgeMilliseconds - 1;
    const floor = consistency === "session" ? this.#mark : clients.acknowledgedBefore(oldest);
    const name = `a get of ${key} by ${this.#isolate.name} at ${world.now} (${JSON.stringify(consistency)})`;
    const entry = await this.#store.get(key, { consistency });
    gets.push({ name, key, floor, found: entry && observedKv(entry) });
    this.#mark = Math.max(this.#mark, entry?.modRevision ?? 0);
    if (this.#isAtRelay) run.count("relayedGets");
  }

  async #fetch(url: string, init: object): Promise<Response> {
    const { platform, prng, world } = this.#crowd.run;
    // The client's network takes time, so no retry loop runs without it.
    await sleep(1);
    const response = await platform.edge(prng.pick(SOCKET_EDGES)).serve(new Request(url, init));
    const { webSocket } = response as { webSocket?: SimSocket };
    let server: string | undefined;
    webSocket?.attach(world, this.#isolate);
    webSocket?.addEventListener("message", ({ data }) => {
      if (!(data instanceof ArrayBuffer)) return;
      const [first] = server === undefined ? decodeReplyBatch(new Uint8Array(data)) : [];
      if (first?.kind === "welcome") server = first.server;
      this.#isAtRelay = server === "intermediary";
    });
    return response;
  }
}
