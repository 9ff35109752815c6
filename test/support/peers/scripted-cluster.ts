/**
 * A fake cluster for a replica's feed, over one in-memory store. A test can delay, alter and break
 * its responses. The replica is given `openSource`, and every link that it opens is counted.
 */
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import type { Caller, WatchHandle, WatchListener } from "../../../shared/transport/caller.ts";
import { createStore } from "../../../shared/mvcc/mvcc-store.ts";
import type { MvccStore, WriteTransaction } from "../../../shared/mvcc/store.ts";
import type { WatchBatch, Watcher } from "../../../shared/mvcc/watch-registry.ts";
import type {
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
  LinkWatchResponse,
  LinkWelcome,
} from "../../../shared/wire/link.ts";

export type RangeRequest = LinkRequestOf<"range">;

export class ScriptedCluster {
  clusterId = 0xc1n;
  raftTerm = 2;
  store: MvccStore;
  #backend: MemoryBackend;
  /** The number of links ever opened. */
  opened = 0;
  readonly links = new Set<ScriptedLink>();
  /** A range that counts one key is a confirmation. Any other range is a page. */
  confirmations = 0;
  pages = 0;
  /** No link can be opened. */
  isDown = false;
  /** Watch responses are kept until `release`. */
  isHeld = false;
  /** Chooses the watches that `isHeld` applies to. */
  holds: (create: WatchCreate) => boolean = () => true;
  /** The requests of all watches ever opened. */
  readonly creates: WatchCreate[] = [];
  /** The most events in one response. More are sent as fragments. */
  fragmentEvents = Infinity;
  /** False for a member that ignores a watch's `afterKey`. */
  resumesWithin = true;
  /** Transforms each watch response in transit. */
  bend: (response: LinkWatchResponse) => readonly LinkWatchResponse[] = (response) => [response];
  /** Runs before a call is handled. It may wait, or throw to reject the call. */
  before: (request: RangeRequest) => Promise<void> | void = () => undefined;
  /** Makes a confirmation join one that is in flight, for negative controls. */
  joinsInFlight = false;
  /** Runs before a response is sent. */
  after: (request: RangeRequest) => Promise<void> | void = () => undefined;
  /** The revision that a confirmation names. */
  confirmedRevision: () => number = () => this.store.revision;

  constructor() {
    this.#backend = new MemoryBackend();
    this.store = createStore(this.#backend);
  }

  get watches(): number {
    return this.store.watches.watcherCount;
  }

  put(key: string, value: string, lease = 0n): number {
    return this.write((txn) => txn.put(utf8(key), utf8(value), lease));
  }

  delete(key: string): number {
    return this.write((txn) => txn.delete(utf8(key)));
  }

  /** Writes one revision and returns its number. */
  write(fill: (txn: WriteTransaction) => unknown): number {
    let events: ReturnType<WriteTransaction["end"]>;
    this.#backend.apply(this.#backend.visibleIndex + 1, (writer) => {
      const txn = this.store.begin(writer);
      fill(txn);
      events = txn.end();
    });
    if (events !== undefined) this.store.watches.notify([events]);
    return this.store.revision;
  }

  compact(revision = this.store.revision): void {
    const index = this.#backend.visibleIndex;
    this.#backend.apply(index, (writer) => this.store.compact(revision, writer));
    const work = this.store.compaction();
    const everything = { rows: Infinity, bytes: Infinity };
    this.#backend.apply(index, (writer) => {
      work?.step(writer, everything);
    });
  }

  /** Sends what was held back, and holds nothing more. */
  release(): void {
    this.isHeld = false;
    for (const link of this.links) link.release();
  }

  /** Every link breaks. */
  cut(): void {
    for (const link of this.links) link.cut();
  }

  /** Replaces this cluster with a new, empty one. */
  replace(): void {
    this.cut();
    this.clusterId += 1n;
    this.#backend = new MemoryBackend();
    this.store = createStore(this.#backend);
  }

  openSource(welcomed: (welcome: LinkWelcome) => void): Caller {
    this.opened += 1;
    const link = new ScriptedLink(this, welcomed);
    this.links.add(link);
    return link;
  }
}

interface OpenWatch {
  readonly create: WatchCreate;
  readonly listener: WatchListener;
  watcher: Watcher | undefined;
  held: LinkWatchResponse[];
  isClosed?: boolean;
}

class ScriptedLink implements Caller {
  readonly #cluster: ScriptedCluster;
  readonly #watches = new Set<OpenWatch>();
  readonly #broken = Promise.withResolvers<never>();
  readonly #welcomed: (welcome: LinkWelcome) => void;
  #inFlight: Promise<LinkResponseOf<"range">> | undefined;
  #isWelcomed = false;
  #isOver = false;

  constructor(cluster: ScriptedCluster, welcomed: (welcome: LinkWelcome) => void) {
    this.#cluster = cluster;
    this.#welcomed = welcomed;
    this.#broken.promise.catch(() => undefined);
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
  ): Promise<LinkResponseOf<Method>> {
    this.#open();
    const asked = request as LinkRequest;
    if (asked.method !== "range") throw new Error(`${asked.method} is not asked here`);
    const answer: unknown = await Promise.race([this.#joined(asked), this.#broken.promise]);
    return answer as LinkResponseOf<Method>;
  }

  #joined(request: RangeRequest): Promise<LinkResponseOf<"range">> {
    if (!this.#cluster.joinsInFlight || !isConfirmation(request)) return this.#range(request);
    this.#inFlight ??= this.#range(request).finally(() => {
      this.#inFlight = undefined;
    });
    return this.#inFlight;
  }

  async #range(request: RangeRequest): Promise<LinkResponseOf<"range">> {
    const cluster = this.#cluster;
    const confirms = isConfirmation(request);
    if (confirms) cluster.confirmations += 1;
    else cluster.pages += 1;
    await cluster.before(request);
    const { store, raftTerm } = cluster;
    const revision = confirms ? cluster.confirmedRevision() : store.revision;
    const result = store.range(request.op);
    if ("code" in result) throw rpcError(result.code);
    await cluster.after(request);
    return { method: "range", header: { revision, raftTerm }, ...result };
  }

  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    // The caller gets the response asynchronously, as over a network.
    await Promise.resolve();
    this.#open();
    const { store } = this.#cluster;
    const open: OpenWatch = { create, listener, watcher: undefined, held: [] };
    this.#watches.add(open);
    this.#cluster.creates.push(create);
    const { afterKey, startRevision } = create;
    const resumes = afterKey !== undefined && this.#cluster.resumesWithin;
    const sub = resumes ? store.watches.subAfter(afterKey, startRevision) : undefined;
    const startSub = typeof sub === "number" ? sub : undefined;
    this.#send(open, { created: true, fragment: startSub !== undefined });
    if (create.startRevision > 0 && create.startRevision < store.compactRevision) {
      this.#send(open, { canceled: true, compactRevision: store.compactRevision });
    } else {
      open.watcher = store.watches.watch({
        key: create.key,
        rangeEnd: create.rangeEnd,
        startRevision,
        startSub,
        filters: create,
        sink: {
          deliver: (_watcher, batch) => this.#deliver(open, batch),
          compacted: (_watcher, compactRevision) =>
            this.#send(open, { canceled: true, compactRevision }),
        },
      });
      while (store.watches.catchUp());
    }
    return {
      close: () => {
        open.watcher?.cancel();
        open.isClosed = true;
        this.#watches.delete(open);
      },
      progress: () => this.#progress(open),
    };
  }

  release(): void {
    for (const open of this.#watches) {
      const { held } = open;
      open.held = [];
      for (const response of held) if (open.isClosed !== true) open.listener.response(response);
    }
  }

  cut(): void {
    this.#end(new RpcError("unavailable", "the link was cut"));
  }

  close(): void {
    this.#end(new RpcError("canceled", "the client was closed"));
  }

  /** The member sends its hello as the first frame. */
  #open(): void {
    if (this.#isOver || this.#cluster.isDown) throw new RpcError("unavailable", "no peer");
    if (this.#isWelcomed) return;
    this.#isWelcomed = true;
    const { clusterId } = this.#cluster;
    this.#welcomed({
      kind: "welcome",
      server: "member",
      version: 1,
      clusterId,
      memberId: 1n,
      appliedIndex: 1,
    });
    if (this.#isOver) throw new RpcError("unavailable", "the link was left");
  }

  #end(error: RpcError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#cluster.links.delete(this);
    this.#broken.reject(error);
    for (const { watcher, listener } of this.#watches) {
      watcher?.cancel();
      listener.end(error);
    }
    this.#watches.clear();
  }

  #progress(open: OpenWatch): void {
    const { store } = this.#cluster;
    const isSynced = open.watcher?.synced === true && open.held.length === 0;
    if (isSynced && store.revision >= open.create.startRevision) this.#send(open, { watchId: -1n });
  }

  #deliver(open: OpenWatch, batch: WatchBatch): boolean {
    const { store, fragmentEvents: size } = this.#cluster;
    const { previousKv, resumable } = open.create;
    const all = batch.events.map(({ type, kv }) => {
      const previous = previousKv ? store.watches.previous(kv.key, kv.modRevision) : undefined;
      return { type, kv, previous };
    });
    // A resumable watch's fragments are within one revision.
    const isSplit = resumable === true && all.length > size;
    const revisions = [...new Set(all.map(({ kv }) => kv.modRevision))];
    const eventsAt = (revision: number) => all.filter(({ kv }) => kv.modRevision === revision);
    const runs = isSplit ? revisions.map(eventsAt) : [all];
    for (const events of runs) {
      for (let first = 0; first < events.length; first += size) {
        const fragment = first + size < events.length;
        this.#send(open, { events: events.slice(first, first + size), fragment });
      }
    }
    return true;
  }

  #send(open: OpenWatch, fields: Partial<LinkWatchResponse>): void {
    const { store, raftTerm, bend, isHeld, holds } = this.#cluster;
    const response: LinkWatchResponse = {
      header: { revision: store.revision, raftTerm },
      watchId: 0n,
      created: false,
      canceled: false,
      compactRevision: 0,
      cancelReason: "",
      fragment: false,
      events: [],
      ...fields,
    };
    for (const each of bend(response)) {
      if (isHeld && holds(open.create)) open.held.push(each);
      else open.listener.response(each);
    }
  }
}

function isConfirmation({ op }: RangeRequest): boolean {
  return op.countOnly && op.rangeEnd.length === 0;
}
