/**
 * A follower's connection to the cluster: it loads a state, and keeps it current with one watch. A
 * connection that breaks, stalls or reaches another cluster is dropped, and after a backoff the next
 * one resumes at the watermark. If the state can't be continued (compacted at the source, a gap in
 * the events, another cluster), it is loaded again, while the old one keeps serving the revisions
 * that it has.
 */
import type { RpcError } from "../api/errors.ts";
import type { Bytes } from "../base/bytes.ts";
import { deferred } from "../base/deferred.ts";
import { watchStableMilliseconds } from "../base/link-limits.ts";
import type { Caller, WatchHandle } from "../transport/caller.ts";
import { backoff } from "../transport/retry-loop.ts";
import type { LinkRequestOf, LinkResponseOf, LinkWatchResponse } from "../wire/link.ts";
import type { LinkWelcome, WatchCreate } from "../wire/link.ts";
import { probeRead } from "./probe-read.ts";
import type { ReplicaHost, ReplicaTiming } from "./replica-host.ts";

/** What a feed keeps current: a replica's copy (`intake.ts`) or a relay's window (`event-window.ts`). */
export interface FedState {
  /** The watermark: all events up to it have arrived. */
  readonly revision: number;
  /** The ID of the source cluster; undefined until the state is loaded. */
  readonly clusterId: bigint | undefined;
  /** Replaces the state by one from which a watch can continue. */
  load(source: Caller, loading: Loading): Promise<void>;
  /** Returns where a new watch starts, and how it wants its events. */
  begin(now: number): Pick<WatchCreate, "startRevision"> & Partial<WatchCreate>;
  /** Applies a response of that watch. It throws if the state has failed for good. */
  take(response: LinkWatchResponse, now: number): Taken;
}

export interface Loading {
  readonly reason: string;
  /** Returns the ID of the cluster that has responded. */
  clusterId(): bigint;
  /** Throws if the connection has ended. */
  check(): void;
  /** Must be called synchronously when readers start to see the new state. */
  switched(): void;
}

export type Taken =
  /** The response was applied. With `toHistory`, watchers must read it from history. */
  | { readonly kind: "taken"; readonly toHistory: boolean }
  /** The watch has ended; another one can start at the watermark. */
  | { readonly kind: "ended"; readonly reason: string }
  /** The state can't be continued. `compacted` means that the source has compacted what follows. */
  | { readonly kind: "lost"; readonly reason: string; readonly compacted: boolean };

/**
 * Makes one read without the feed's connection. A serverless voter writes a fence row for a response on a
 * socket, and none for that of a call.
 */
export type ReadApart = (
  request: LinkRequestOf<"range">,
  how: {
    readonly timeoutMilliseconds: number;
    readonly welcomed: (welcome: Pick<LinkWelcome, "clusterId">) => void;
  },
) => Promise<LinkResponseOf<"range">>;

export interface FeedOptions {
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  readonly fed: FedState;
  readonly host: ReplicaHost;
  readonly timing: ReplicaTiming;
  /**
   * Opens a connection that the feed owns. `welcomed` receives each member's handshake before its
   * first response.
   */
  openSource(welcomed: (welcome: Pick<LinkWelcome, "clusterId">) => void): Caller;
  readonly readApart?: ReadApart | undefined;
}

export interface FeedListener {
  /**
   * The watermark has advanced and watchers were notified. With `toHistory`, synced watchers must
   * catch up from history.
   */
  advanced(toHistory: boolean): void;
  /** The watch is established, so confirmations and progress can be requested. */
  following(): void;
  /** A connection has ended, or could not be established. */
  ended(): void;
  /** The connection has been idle for a while, or its member is behind. A read round would show why. */
  silent(): void;
  /**
   * A new copy has replaced the state. `compacted` means that the source had compacted what
   * followed the old one.
   */
  replaced(compacted: boolean): void;
  /** Whether a read waits for a confirmation. */
  isAwaited(): boolean;
  /** The storage failed or another incarnation took it over, so the replica must stop serving. */
  broken(error: unknown): void;
}

type State = "stopped" | "connecting" | "copying" | "following";

export class ReplicaFeed {
  readonly #options: FeedOptions;
  readonly #listener: FeedListener;
  #state: State = "stopped";
  #session: FeedConnection | undefined;
  /** Why the next connection must start with a copy; undefined if it need not. */
  #lost: { readonly reason: string; readonly compacted: boolean } | undefined;
  #raftTerm = 0;
  /** The revision of the last confirmation, and whether it needed a progress notification. */
  #confirmed = 0;
  #lags = false;
  #isLooping = false;
  #copies = 0;
  /** Ends the backoff between two connections. */
  #hurry: (() => void) | undefined;
  /** Whether the backoff is long only because streams were short. Even such a stream can confirm a read. */
  #mayHurry = false;

  constructor(options: FeedOptions, listener: FeedListener) {
    this.#options = options;
    this.#listener = listener;
  }

  get state(): State {
    return this.#state;
  }

  /** The Raft term in the latest response. */
  get raftTerm(): number {
    return this.#raftTerm;
  }

  /** The number of copies that were installed since the start. */
  get copies(): number {
    return this.#copies;
  }

  start(): void {
    if (this.#state !== "stopped") return;
    this.#state = "connecting";
    // A loop that was told to stop but is still running just continues.
    if (this.#isLooping) return;
    void this.#run().catch((error: unknown) => this.#broken(error));
  }

  stop(): void {
    this.#state = "stopped";
    this.#session?.fail("the replica was stopped");
    this.#hurry?.();
  }

  /**
   * Fetches the cluster's revision with a linearizable read. Returns undefined unless the feed is
   * following.
   */
  confirm(): Promise<number> | undefined {
    const session = this.#followed;
    if (session?.source === undefined) return undefined;
    const { key, host, fed } = this.#options;
    const request = probeRead(key);
    const how = { timeoutMilliseconds: CONFIRM_MILLISECONDS };
    const readApart = this.confirmsOnLink ? undefined : this.#options.readApart;
    const response =
      readApart?.(request, { ...how, welcomed: (welcome) => this.#welcomed(session, welcome) }) ??
      session.source.call(request, how);
    return response.then(({ header: { revision, raftTerm } }) => {
      // If another cluster has responded, the session has failed in the meantime.
      session.check();
      if (readApart === undefined) session.heardAt = host.now();
      // On the link, a progress notification hides whether the watermark would have lagged.
      this.#lags = revision > (readApart === undefined ? this.#confirmed : fed.revision);
      this.#confirmed = revision;
      this.#raftTerm = raftTerm;
      return revision;
    });
  }

  /**
   * Whether the next confirmation uses the connection, although `readApart` costs less. It does while
   * writes outside the range leave the watermark behind, since a progress request is needed then anyway,
   * and follows it in the same round trip. It also does when the connection has been silent.
   */
  get confirmsOnLink(): boolean {
    const { host, timing, readApart } = this.#options;
    if (readApart === undefined || this.#lags) return true;
    return host.now() - (this.#session?.heardAt ?? 0) >= timing.askMilliseconds;
  }

  /** Reports a read that needs a connection. */
  demand(): void {
    if (this.#mayHurry) this.#hurry?.();
  }

  askProgress(): void {
    this.#followed?.handle?.progress?.();
  }

  /** The current connection, while the feed is following. */
  get source(): Caller | undefined {
    return this.#followed?.source;
  }

  /** Declares that the state can't be continued, so the next connection starts with a copy. */
  lose(reason: string, compacted = false): void {
    this.#lost = { reason, compacted };
    this.#session?.fail(reason);
  }

  /** Declares that the cluster is behind the state. The connection has worked, so the backoff is reset. */
  wentBack(confirmed: number, seen: number): void {
    if (this.#session !== undefined) this.#session.hasProgressed = true;
    this.lose(`the cluster is at revision ${confirmed}, and was at ${seen}`);
  }

  get #followed(): FeedConnection | undefined {
    return this.#state === "following" ? this.#session : undefined;
  }

  async #run(): Promise<void> {
    this.#isLooping = true;
    try {
      for (let attempt = 1; this.#isRunning; attempt += 1) {
        if (await this.#followNext()) attempt = 1;
        if (!this.#isRunning) return;
        this.#state = "connecting";
        this.#mayHurry = attempt > 1 && this.#session?.createdAt !== undefined;
        await this.#pause(backoff(attempt, this.#options.host.random()));
      }
    } finally {
      // Clear this synchronously, so that an immediate `start` runs a new loop.
      this.#isLooping = false;
    }
  }

  /** Runs one connection until it ends. Returns whether its watch has lasted, made progress, or left a read waiting. */
  async #followNext(): Promise<boolean> {
    const session = new FeedConnection();
    this.#session = session;
    try {
      await this.#follow(session);
    } catch (error) {
      if (!(error instanceof LinkLost)) throw error;
      const { message: reason } = error;
      const again = this.#isRunning;
      this.#options.host.report("info", "the replica's link ended", { reason, again });
      this.#listener.ended();
    } finally {
      session.close();
      // An aborted copy must clean up before the next one starts.
      await session.copying?.catch(() => undefined);
    }
    if (session.hasProgressed) return true;
    if (session.createdAt === undefined) return false;
    if (this.#listener.isAwaited()) return true;
    const lifetime = this.#options.host.now() - session.createdAt;
    // If the clock has stepped back, the lifetime is unknown, and the stream may have been healthy.
    return lifetime >= watchStableMilliseconds || lifetime < 0;
  }

  /** Whether the feed should keep running. `stop` can be called during any `await`. */
  get #isRunning(): boolean {
    return this.#state !== "stopped";
  }

  /** Runs one connection. It always rejects, with `LinkLost` or with a local failure. */
  async #follow(session: FeedConnection): Promise<never> {
    const { fed, host, timing } = this.#options;
    const source = this.#options.openSource((welcome) => this.#welcomed(session, welcome));
    session.source = source;
    if (fed.clusterId === undefined || this.#lost !== undefined) {
      session.copying = this.#load(session);
      await session.during(session.copying);
    }
    session.heardAt = host.now();
    const { key, rangeEnd } = this.#options;
    const create = {
      key,
      rangeEnd,
      progressNotify: true,
      noPut: false,
      noDelete: false,
      previousKv: false,
      watchId: 0n,
      fragment: false,
      ...fed.begin(host.now()),
    };
    const listener = {
      response: (response: LinkWatchResponse) => this.#heard(session, response),
      end: (error: RpcError) => session.fail(error.message),
    };
    const opening = source.watch(create, listener);
    // A watch that opens too late is closed with its connection.
    session.handle = await session.during(opening);
    this.#listen(session, timing);
    return session.ended;
  }

  async #load(session: FeedConnection): Promise<void> {
    const { fed } = this.#options;
    this.#state = "copying";
    const former = { clusterId: fed.clusterId, revision: fed.revision };
    await fed.load(session.source as Caller, {
      reason: this.#lost?.reason ?? "nothing was copied yet",
      clusterId: () => session.clusterId ?? 0n,
      check: () => session.check(),
      switched: () => {
        const compacted = this.#lost?.compacted ?? false;
        this.#lost = undefined;
        this.#copies += 1;
        // The source may now be another cluster, or an older state of the same one.
        const goesOn = fed.clusterId === former.clusterId && fed.revision >= former.revision;
        this.#listener.replaced(compacted && goesOn);
      },
    });
  }

  #welcomed(session: FeedConnection, { clusterId }: Pick<LinkWelcome, "clusterId">): void {
    if (session.clusterId !== undefined && session.clusterId !== clusterId) {
      session.fail("the link's next member belongs to another cluster");
      return;
    }
    session.clusterId = clusterId;
    const own = this.#options.fed.clusterId;
    if (own === undefined || own === clusterId || this.#lost !== undefined) return;
    this.lose(`the members belong to cluster ${clusterId.toString(16)} now`);
  }

  #heard(session: FeedConnection, response: LinkWatchResponse): void {
    if (this.#session !== session || session.isOver) return;
    const { host, fed } = this.#options;
    session.heardAt = host.now();
    this.#raftTerm = response.header.raftTerm;
    if (response.events.length > 0 || response.compactRevision > 0) session.hasProgressed = true;
    try {
      const before = fed.revision;
      const taken = fed.take(response, host.now());
      if (taken.kind === "lost") return this.lose(taken.reason, taken.compacted);
      if (taken.kind === "ended") return session.fail(taken.reason);
      if (response.created) {
        session.createdAt = host.now();
        this.#state = "following";
        this.#listener.following();
        // The member lags, or the store was put back. A round tells which, before new writes hide it.
        if (response.header.revision < before) this.#listener.silent();
      }
      if (fed.revision > before) this.#listener.advanced(taken.toHistory);
    } catch (error) {
      this.#broken(error);
    }
  }

  /** Probes an idle connection, and drops it if it stays unresponsive. */
  #listen(session: FeedConnection, timing: ReplicaTiming): void {
    const { host } = this.#options;
    const { askMilliseconds, silenceMillisecondsMax } = timing;
    session.cancelTimer = host.schedule(askMilliseconds, () => {
      if (session.isOver) return;
      const silence = host.now() - session.heardAt;
      // After the clock stepped back, count from now.
      if (silence < 0) session.heardAt = host.now();
      if (silence > silenceMillisecondsMax) return session.fail("the link is silent");
      if (silence >= askMilliseconds) this.#listener.silent();
      this.#listen(session, timing);
    });
  }

  #broken(error: unknown): void {
    this.#state = "stopped";
    this.#session?.fail("the replica broke");
    this.#listener.broken(error);
  }

  #pause(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#options.host.schedule(milliseconds, resolve);
      this.#hurry = () => {
        cancel();
        resolve();
      };
    });
  }
}

/** The timeout of a confirmation. By then its waiters have given up. */
const CONFIRM_MILLISECONDS = 2000;

/** The connection is unusable; a new one may work. */
class LinkLost extends Error {
  override readonly name = "LinkLost";
}

/** The state of one connection. */
class FeedConnection {
  source: Caller | undefined;
  handle: WatchHandle | undefined;
  clusterId: bigint | undefined;
  heardAt = 0;
  /** When the source created its watch; undefined until then. */
  createdAt: number | undefined;
  /** Whether it has shown an event, a compaction or a store that was put back. The next watch then starts elsewhere. */
  hasProgressed = false;
  copying: Promise<void> | undefined;
  cancelTimer: (() => void) | undefined;
  /** Rejects with `LinkLost` when the connection ends. */
  readonly ended: Promise<never>;
  readonly #end: (error: LinkLost) => void;
  #failure: LinkLost | undefined;

  constructor() {
    const { promise, reject } = deferred<never>();
    promise.catch(() => undefined);
    this.ended = promise;
    this.#end = reject;
  }

  get isOver(): boolean {
    return this.#failure !== undefined;
  }

  check(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  fail(reason: string): void {
    if (this.#failure !== undefined) return;
    this.#failure = new LinkLost(reason);
    this.#end(this.#failure);
    this.close();
  }

  /** Awaits work on the connection. An `RpcError` ends the connection, not the replica. */
  async during<Value>(work: Promise<Value>): Promise<Value> {
    try {
      return await Promise.race([work, this.ended]);
    } catch (error) {
      if (isRefusal(error)) this.fail(error.message);
      this.check();
      throw error;
    }
  }

  close(): void {
    this.cancelTimer?.();
    this.handle?.close();
    this.source?.close();
  }
}

function isRefusal(error: unknown): error is RpcError {
  return error instanceof Error && error.name === "RpcError";
}
