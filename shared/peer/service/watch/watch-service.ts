/**
 * The Watch service: all watch streams of a member. It catches lagging watchers up in passes that
 * yield to the event loop, and sends progress notifications.
 */
import { rpcError } from "../../../api/errors.ts";
import type { RpcError } from "../../../api/errors.ts";
import { Prng } from "../../../base/prng.ts";
import { PROMPT_PROGRESS_ID } from "../../../wire/link.ts";
import type { Duty } from "../../duty.ts";
import type { AutoCompaction } from "../../peer.ts";
import type {
  CallContext,
  OpenStream,
  WatchService,
  WatchSink,
  WatchStream,
} from "../../services.ts";
import type { OpenStreams } from "../open-streams.ts";
import { MergingSink, type RowSink } from "./merging-sink.ts";
import { WatchBudget } from "./watch-budget.ts";
import type { WatchContext } from "./watch-context.ts";
import { PeerWatchStream } from "./watch-stream.ts";
import type { StreamOwner } from "./watch-stream.ts";

/** Streams that may batch at once. Together they stay far below what a connection may queue. */
const STREAMS_GATHERING_MAX = 1000;
/**
 * The interval between passes while lagging watchers can't advance, as under backpressure (etcd:
 * 100 ms).
 */
const PASS_MILLISECONDS = 100;
/** The minimum interval of progress notifications (etcd: 100 ms). */
const PROGRESS_MILLISECONDS_MIN = 100;
/** The delay of `promptProgress` after a write. A voter is awake for longer than that anyway. */
const PROMPT_PROGRESS_MILLISECONDS = 1000;
/** A watch gets no notification in the round after an event, so its client is at most two intervals behind. */
const NOTIFICATIONS_PER_RETENTION = 5;
const RESUMABLE_PROGRESS_MILLISECONDS_MIN = 5000;

/**
 * Returns the longest interval of progress notifications for a client that resumes after the last one. If that
 * revision were compacted, a quiet watch would fail at its next reconnect, although it has missed nothing.
 */
function resumableInterval(compaction: AutoCompaction | undefined): number {
  let retention = Infinity;
  if (compaction?.mode === "periodic") retention = compaction.milliseconds;
  if (compaction?.mode === "managed") retention = compaction.retentionMilliseconds ?? Infinity;
  return Math.max(retention / NOTIFICATIONS_PER_RETENTION, RESUMABLE_PROGRESS_MILLISECONDS_MIN);
}

export class WatchStreams implements WatchService, StreamOwner, Duty {
  readonly context: WatchContext;
  readonly budget: WatchBudget;
  /** The events sent on all streams. */
  eventsSent = 0;
  joining: PeerWatchStream | undefined;
  readonly promptStreams: Set<PeerWatchStream> = new Set();
  /** The registry through which the member ends them. */
  readonly #openStreams: OpenStreams;
  readonly #streams = new Map<PeerWatchStream, OpenStream>();
  readonly #prng: Prng;
  readonly #holders = new Set<MergingSink>();
  #cancelPass: (() => void) | undefined;
  #passPending = false;
  #cancelPromptProgress: (() => void) | undefined;
  /** The revision at the last round of `promptProgress`. */
  #promptedRevision = 0;
  /** No stream's progress is due before this time, so most ticks visit no stream. */
  #progressDue = Infinity;
  #stopped = false;
  /** Streams that buffer events until the end of this batch, so that they leave together. */
  #gathering: PeerWatchStream[] = [];

  constructor(
    context: WatchContext,
    options: { readonly open: OpenStreams; readonly seed: number },
  ) {
    this.context = context;
    this.budget = new WatchBudget(context.config.watchLimits);
    this.#openStreams = options.open;
    this.#prng = new Prng(options.seed);
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  open(sink: WatchSink, call: CallContext): WatchStream {
    if (this.#stopped) throw rpcError("stopped");
    const progressDue = this.context.host.now() + this.#progressInterval();
    const stream = new PeerWatchStream(this, this.#merging(sink), { progressDue, call });
    // A restored stream replaces its time, so the next tick finds the earliest one.
    this.#progressDue = -Infinity;
    const end = (error: RpcError): void => stream.end(error);
    this.#streams.set(stream, this.#openStreams.open(call, { endless: true, end }));
    return stream;
  }

  /** Only gRPC takes rows. Its clients pay the most per response. */
  #merging(sink: WatchSink): WatchSink {
    if (sink.sendRow === undefined) return sink;
    return new MergingSink(sink as RowSink, this.context.host, this.#holders);
  }

  /** Ends all streams, so that their clients open them at another member. */
  endAll(error: RpcError): void {
    for (const stream of this.#streams.keys()) stream.end(error);
  }

  closed(stream: PeerWatchStream): void {
    this.#streams.get(stream)?.over();
    this.#streams.delete(stream);
    this.promptStreams.delete(stream);
  }

  becameResumable(stream: PeerWatchStream): void {
    const interval = resumableInterval(this.context.config.upkeep?.autoCompaction);
    stream.progressDue = Math.min(stream.progressDue, this.context.host.now() + interval);
    this.#progressDue = Math.min(this.#progressDue, stream.progressDue);
  }

  catchUpSoon(): void {
    if (this.#passPending || this.#stopped) return;
    this.#passPending = true;
    this.#cancelPass?.();
    this.#cancelPass = undefined;
    this.context.host.defer(() => {
      this.#passPending = false;
      this.#pass();
    });
  }

  gathers(stream: PeerWatchStream): void {
    if (this.#gathering.length >= STREAMS_GATHERING_MAX) this.#flush();
    this.#gathering.push(stream);
  }

  /** Users or their permissions have changed: ends watches that are no longer allowed. */
  review(): void {
    for (const stream of this.#streams.keys()) stream.review();
  }

  stateReplaced(): void {
    this.review();
    this.catchUpSoon();
  }

  /** Called after a batch is applied: flushes, and schedules a pass for lagging watchers. */
  applied(): void {
    this.#flush();
    if (this.promptStreams.size > 0) this.#promptProgressLater();
    if (this.context.state.store.watches.isCatchUpDue) this.catchUpSoon();
    if (this.#cancelPass !== undefined || this.#passPending) return;
    if (this.context.state.store.watches.laggingCount > 0) this.#passLater();
  }

  #promptProgressLater(): void {
    const { host, state } = this.context;
    if (state.store.revision === this.#promptedRevision) return;
    this.#cancelPromptProgress ??= host.schedule(PROMPT_PROGRESS_MILLISECONDS, () => {
      this.#cancelPromptProgress = undefined;
      this.#promptedRevision = state.store.revision;
      for (const stream of this.promptStreams) stream.notifyProgress(PROMPT_PROGRESS_ID);
    });
  }

  ticked(now: number): void {
    if (this.#progressDue > now) return;
    this.#progressDue = Infinity;
    for (const stream of this.#streams.keys()) {
      if (stream.progressDue <= now) this.#reportProgress(stream, now);
      this.#progressDue = Math.min(this.#progressDue, stream.progressDue);
    }
  }

  #reportProgress(stream: PeerWatchStream, now: number): void {
    // Count from when it was due, not from this tick, or a short interval would drift by a tick
    // each time.
    const interval = this.#progressInterval(stream);
    const next = stream.progressDue + interval;
    stream.progressDue = next > now ? next : now + interval;
    stream.reportProgress();
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelPass?.();
    this.#cancelPromptProgress?.();
    for (const stream of this.#streams.keys()) stream.end(rpcError("stopped"));
  }

  #pass(): void {
    if (this.#stopped) return;
    const { watches } = this.context.state.store;
    const again = watches.catchUp();
    this.#flush();
    if (again) this.catchUpSoon();
    else if (watches.laggingCount > 0) this.#passLater();
  }

  #flush(): void {
    if (this.#gathering.length === 0) return;
    const streams = this.#gathering;
    this.#gathering = [];
    for (const stream of streams) stream.flush();
  }

  #passLater(): void {
    this.#cancelPass = this.context.host.schedule(PASS_MILLISECONDS, () => {
      this.#cancelPass = undefined;
      this.#pass();
    });
  }

  /** Adds up to 10% of jitter, so that streams don't all report at once. */
  #progressInterval(stream?: PeerWatchStream): number {
    const { progressNotifyMilliseconds, upkeep } = this.context.config;
    const longest =
      stream?.isResumable === true ? resumableInterval(upkeep?.autoCompaction) : Infinity;
    const wanted = Math.min(progressNotifyMilliseconds, longest);
    const interval = Math.max(wanted, PROGRESS_MILLISECONDS_MIN);
    return interval + this.#prng.below(Math.floor(interval / 10) + 1);
  }
}
