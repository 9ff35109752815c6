/**
 * Merges the responses of a busy watch stream. A client spends far more on a response than on an
 * event in it. So a busy stream's events are held briefly, and each watcher gets all of its revisions
 * in one response, as from etcd when it lags.
 *
 * A stream is busy if it exceeds a rate of responses while writes queue up, so that one watcher gets
 * several revisions in one event-loop iteration. On any other stream, nothing is delayed or merged.
 */
import type { RpcError } from "../../../api/errors.ts";
import type { Host } from "../../host.ts";
import type { WatchResponse, WatchSink } from "../../services.ts";
import { bytesOf, eventResponse } from "./watch-events.ts";

/** A stream's rate, 1000 responses per second, and its burst, 1000 responses. */
const MILLISECONDS_PER_RESPONSE = 1;
const BURST_MILLISECONDS = 1000;
/** Writes count as queuing up for this long after a watcher got that many in one iteration. */
const QUEUING_MILLISECONDS = 100;
const QUEUING_RESPONSES = 3;
/** The longest that an event is held. A stream with fewer watchers waits a millisecond for each. */
const HOLD_MILLISECONDS_MAX = 40;
/**
 * Bytes of events that one stream holds, and of a response that may join them. A merged response
 * stays below any size of fragments.
 */
const HELD_BYTES_MAX = 256 * 1024;
const RESPONSE_BYTES_MAX = 64 * 1024;
/** Streams that hold events at once. Together they stay far below the limit of an HTTP/2 connection's queue. */
const HOLDERS_MAX = 64;

type Clock = Pick<Host, "now" | "schedule" | "defer">;

const RUN_SLOT = "peer.run";

/**
 * The events of consecutive responses to a watcher. Runs form a trie, so watchers with the same
 * events share one list of them, and its encoding.
 */
class MergedRun {
  /** The size of the last response's events. */
  readonly lastBytes: number;
  readonly #last: WatchResponse;
  readonly #before: MergedRun | undefined;
  /** The longer run that was built last. The watchers of a revision come one after the other. */
  #next: MergedRun | undefined;
  #merged: WatchResponse | undefined;

  /** Returns the run of this one response, which its watchers share. */
  static of(response: WatchResponse): MergedRun {
    let run = response.encoded.get(RUN_SLOT) as MergedRun | undefined;
    if (run === undefined) {
      run = new MergedRun(undefined, response, bytesOf(response.events));
      response.encoded.set(RUN_SLOT, run);
    }
    return run;
  }

  private constructor(before: MergedRun | undefined, last: WatchResponse, lastBytes: number) {
    this.#before = before;
    this.#last = last;
    this.lastBytes = lastBytes;
  }

  followedBy(response: WatchResponse): MergedRun {
    if (this.#next === undefined || this.#next.#last.encoded !== response.encoded) {
      this.#next = new MergedRun(this, response, MergedRun.of(response).lastBytes);
    }
    return this.#next;
  }

  /** Returns one response with all events, under the last one's header. */
  responseFor(watchId: bigint): WatchResponse {
    this.#merged ??= this.#before === undefined ? this.#last : this.#merge();
    return eventResponse(watchId, this.#merged);
  }

  #merge(): WatchResponse {
    const lists = [this.#last.events];
    for (let run = this.#before; run !== undefined; run = run.#before) lists.push(run.#last.events);
    return { ...this.#last, events: lists.toReversed().flat(), encoded: new Map() };
  }
}

/** A sink that takes rows of event responses. */
export type RowSink = WatchSink & Required<Pick<WatchSink, "sendRow">>;

export class MergingSink implements RowSink {
  readonly #sink: RowSink;
  readonly #host: Clock;
  /** The member's sinks that are holding events. */
  readonly #holders: Set<MergingSink>;
  readonly #held = new Map<bigint, { run: MergedRun }>();
  #heldBytes = 0;
  /** When the stream is back within its rate (a leaky bucket). */
  #dueAt = Number.NEGATIVE_INFINITY;
  /** When writes were last seen to queue up. */
  #queuedAt = Number.NEGATIVE_INFINITY;
  #sample: { readonly watchId: bigint | undefined; count: number } | undefined;
  #cancelTimer: (() => void) | undefined;
  /** False if the last write met backpressure. Then nothing is held, so that the stream learns of it. */
  #hasRoom = true;

  constructor(sink: RowSink, host: Clock, holders: Set<MergingSink>) {
    this.#sink = sink;
    this.#host = host;
    this.#holders = holders;
  }

  isCrowded(): boolean {
    return this.#sink.isCrowded?.() === true;
  }

  /** A control response follows the events before it. */
  send(response: WatchResponse): boolean {
    this.#flush();
    return this.#sink.send(response);
  }

  sendRow(responses: readonly WatchResponse[]): boolean {
    if (!this.#isBusy(responses) || !areMergeable(responses)) {
      this.#flush();
      return this.#write(responses);
    }
    for (const response of responses) {
      let held = this.#held.get(response.watchId);
      if (held === undefined)
        this.#held.set(response.watchId, (held = { run: MergedRun.of(response) }));
      else held.run = held.run.followedBy(response);
      this.#heldBytes += held.run.lastBytes;
    }
    if (this.#heldBytes >= HELD_BYTES_MAX) this.#flush();
    else if (this.#cancelTimer === undefined) {
      this.#holders.add(this);
      this.#cancelTimer = this.#host.schedule(this.#dueAt - this.#host.now(), () => this.#flush());
    }
    return this.#hasRoom;
  }

  end(error: RpcError): void {
    this.#flush();
    this.#sink.end(error);
  }

  #isBusy(responses: readonly WatchResponse[]): boolean {
    const now = this.#host.now();
    const isHolding = this.#held.size > 0;
    if (!isHolding && (this.#dueAt <= now || !this.#hasRoom)) return false;
    if (this.#sampleResponses(responses) >= QUEUING_RESPONSES) this.#queuedAt = now;
    if (isHolding) return true;
    return now - this.#queuedAt < QUEUING_MILLISECONDS && this.#holders.size < HOLDERS_MAX;
  }

  /** Returns how many responses the first watcher of this event-loop iteration has had in it. */
  #sampleResponses(responses: readonly WatchResponse[]): number {
    if (this.#sample === undefined) {
      this.#sample = { watchId: responses[0]?.watchId, count: 0 };
      this.#host.defer(() => (this.#sample = undefined));
    }
    const sample = this.#sample;
    for (const { watchId } of responses) if (watchId === sample.watchId) sample.count += 1;
    return sample.count;
  }

  #flush(): void {
    if (this.#held.size === 0) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#holders.delete(this);
    const responses = Array.from(this.#held, ([watchId, { run }]) => run.responseFor(watchId));
    this.#held.clear();
    this.#heldBytes = 0;
    this.#write(responses);
  }

  #write(responses: readonly WatchResponse[]): boolean {
    const now = this.#host.now();
    const from = Math.max(this.#dueAt, now - BURST_MILLISECONDS);
    const cost = responses.length * MILLISECONDS_PER_RESPONSE;
    this.#dueAt = Math.min(from + cost, now + HOLD_MILLISECONDS_MAX);
    return (this.#hasRoom = this.#sink.sendRow(responses));
  }
}

function areMergeable(responses: readonly WatchResponse[]): boolean {
  // A row ends once it has `LIMITS.watchGatheredBytes`, so only its last response can be large.
  const last = responses.at(-1);
  if (last === undefined || MergedRun.of(last).lastBytes > RESPONSE_BYTES_MAX) return false;
  return !responses.some(({ fragment }) => fragment);
}
