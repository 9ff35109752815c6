/**
 * What a replica (`replica.ts`) and a regional relay (`window-replica.ts`) share: a state that one watch
 * of the cluster keeps current, the members' watch service on top of it, and the rounds that confirm
 * how fresh it is (`read-points.ts`).
 */
import { RpcError } from "../api/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { monotonicNow } from "../base/monotonic-now.ts";
import type { ConfirmationOwner } from "../peer/consensus/read-index.ts";
import { OpenStreams } from "../peer/service/open-streams.ts";
import type { WatchContext } from "../peer/service/watch/watch-context.ts";
import { WatchStreams } from "../peer/service/watch/watch-service.ts";
import type { CallContext, Header, WatchSink, WatchStream } from "../peer/services.ts";
import type { Freshness } from "../wire/link.ts";
import { ReplicaFeed, type FedState, type FeedOptions } from "./feed.ts";
import { ReadPoints } from "./read-points.ts";
import type { ReplicaHost } from "./replica-host.ts";

/** The default and maximum time that a read waits for its round. */
const READ_MILLISECONDS = 5000;
const TICK_MILLISECONDS = 1000;

export interface FollowerOptions extends Omit<FeedOptions, "fed"> {
  /** An ID that is unique to this start. */
  readonly incarnation: bigint;
  /** Called when the storage failed or another incarnation took it over. This one must stop. */
  fatal(error: unknown): void;
}

interface Followed<Store> {
  /** What the watch service reads, and the same state as the feed writes it. */
  readonly store: Store;
  readonly fed: FedState;
  /** The interval of progress notifications. */
  readonly progressMilliseconds: number;
}

export abstract class Follower<
  Store extends WatchContext["state"]["store"],
> implements WatchContext {
  readonly host: ReplicaHost;
  readonly state: { readonly store: Store; replacements: number };
  readonly config: WatchContext["config"];
  /** A follower has no leader to lose. */
  readonly consensus = { leaderlessMilliseconds: (): number => 0 };
  protected readonly feed: ReplicaFeed;
  protected readonly openStreams: OpenStreams;
  protected readonly points: ReadPoints;
  protected streams: WatchStreams;
  readonly #options: FollowerOptions;
  readonly #fed: FedState;
  #cancelTick: (() => void) | undefined;

  constructor(options: FollowerOptions, { store, fed, progressMilliseconds }: Followed<Store>) {
    const { host } = options;
    this.#options = options;
    this.#fed = fed;
    // Timers need a monotonic clock, or they would stall after a backward step.
    this.host = { ...host, now: monotonicNow(() => host.now()) };
    this.state = { store, replacements: 0 };
    this.config = {
      requestBytesMax: LIMITS.requestBytesMax,
      progressNotifyMilliseconds: progressMilliseconds,
      tickMilliseconds: TICK_MILLISECONDS,
      electionTicks: LIMITS.electionTicks,
    };
    this.openStreams = new OpenStreams(this);
    const seed = Number(options.incarnation & 0xffffn);
    this.streams = new WatchStreams(this, { open: this.openStreams, seed });
    this.feed = new ReplicaFeed(
      { ...options, fed },
      {
        advanced: (toHistory) => {
          if (toHistory) this.streams.catchUpSoon();
          else this.streams.applied();
          this.points.reached();
        },
        following: () => this.feedChanged(true),
        ended: () => this.feedChanged(false),
        silent: () => this.points.prove(options.timing.silenceMillisecondsMax),
        replaced: (compacted) => this.replaced(compacted),
        isAwaited: () => this.points.isAwaited,
        broken: (error) => this.broken(error),
      },
    );
    const source = {
      confirm: () => this.feed.confirm(),
      confirmsOnLink: () => this.feed.confirmsOnLink,
      askProgress: () => this.feed.askProgress(),
      wentBack: (confirmed: number, seen: number) => this.feed.wentBack(confirmed, seen),
    };
    this.points = new ReadPoints(host, source, () => store.revision);
  }

  /** The ID of the source cluster. It is undefined until the state is loaded, when no client can be served. */
  get clusterId(): bigint | undefined {
    return this.#fed.clusterId;
  }

  get incarnation(): bigint {
    return this.#options.incarnation;
  }

  /** An upper bound of the state's staleness in milliseconds; undefined if unknown. */
  get ageMilliseconds(): number | undefined {
    return this.points.ageMilliseconds();
  }

  /** Follows the cluster until `stop`. */
  start(): void {
    this.feed.start();
    if (this.#cancelTick === undefined) this.#tickLater();
  }

  /** Stops following. The current state stays readable, with its age. */
  stop(): void {
    this.feed.stop();
    this.#cancelTick?.();
    this.#cancelTick = undefined;
  }

  header(revision = this.state.store.revision): Header {
    const { clusterId = 0n, incarnation } = this;
    return { clusterId, memberId: incarnation, revision, raftTerm: this.feed.raftTerm };
  }

  /** Notifies the owner once the state has every write from before this call. */
  protected confirm(
    owner: ConfirmationOwner,
    { timeoutMilliseconds = READ_MILLISECONDS }: CallContext,
  ): void {
    this.points.join(owner, Math.min(timeoutMilliseconds, READ_MILLISECONDS));
    this.feed.demand();
  }

  /** Whether the state meets a read's bounds without a round. */
  protected isFresh({ atLeastRevision = 0, maxAgeMilliseconds }: Freshness): boolean {
    if (this.state.store.revision < atLeastRevision) return false;
    if (maxAgeMilliseconds === undefined) return true;
    const age = this.ageMilliseconds;
    return age !== undefined && age < maxAgeMilliseconds && this.host.isClockLate?.() !== true;
  }

  /** Opens a stream of the watch service. A refusal ends its sink. */
  protected openStream(sink: WatchSink, call: CallContext): WatchStream {
    try {
      return this.streams.open(sink, call);
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      sink.end(error);
      return { create() {}, cancel() {}, progress() {}, resume() {}, close() {} };
    }
  }

  protected feedChanged(isFollowing: boolean): void {
    if (isFollowing) this.points.connected();
  }

  /** See `FeedListener.replaced`. */
  protected replaced(compacted: boolean): void {
    this.state.replacements += 1;
    this.points.failAll();
    if (compacted) return this.streams.catchUpSoon();
    // End all watches so that they restart, here or at the members, which may have what they need.
    const former = this.streams;
    this.streams = new WatchStreams(this, {
      open: this.openStreams,
      seed: this.state.replacements,
    });
    former.stop();
  }

  protected broken(error: unknown): void {
    this.stop();
    this.points.failAll();
    this.streams.stop();
    this.#options.fatal(error);
  }

  #tickLater(): void {
    this.#cancelTick = this.host.schedule(TICK_MILLISECONDS, () => {
      this.streams.ticked(this.host.now());
      this.#tickLater();
    });
  }
}
