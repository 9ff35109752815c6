/**
 * Watches a few ranges that cover a run's reads, and remembers which keys in them have changed. Later runs
 * mostly read within the same ranges, and then keep the watches.
 */
import { RpcError, rpcError } from "../../api/errors.ts";
import { KeyRanges, rangesMeet } from "../../auth/key-ranges.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { KeyRange } from "../../base/key-value.ts";
import { pause } from "../../base/time/timers.ts";
import type { Caller, WatchHandle } from "../../transport/caller.ts";
import type { LinkWatchResponse } from "../../wire/link.ts";
import { scheduleOf } from "../timers.ts";
import type { HostTimers } from "../timers.ts";
import { joined } from "./read-set.ts";
import type { ReadSet } from "./read-set.ts";

/** The watches of one live function. A hibernating socket has room for about a hundred. */
const WATCHES_MAX = 8;
/** The changed keys that are remembered. Beyond that, any key counts as changed. */
const CHANGES_MAX = 1000;
/** A member ignores a progress request while the watch lags, so it is repeated after these delays. */
const PROGRESS_WAITS_MILLISECONDS = [50, 100, 200, 400, 800, 1600, 3200];

const WATCH_OPTIONS = {
  progressNotify: false,
  noPut: false,
  noDelete: false,
  previousKv: false,
  watchId: 0n,
  fragment: false,
  resumable: true,
  eagerProgress: true,
};

export interface WatchSource extends Pick<Caller, "watch"> {
  readonly timers: HostTimers;
}

export interface ReadListener {
  /** An event or a progress notification has arrived. */
  advanced(): void;
  /** A watch has ended. The listener closes the others. */
  failed(error: unknown): void;
}

interface Stream {
  readonly range: KeyRange;
  /** All events up to this revision have arrived. */
  through: number;
  handle?: WatchHandle;
}

export class ReadWatch {
  readonly #source: WatchSource;
  readonly #listener: ReadListener;
  readonly #streams: readonly Stream[];
  #changes: { readonly key: Bytes; readonly revision: number }[] = [];
  /** The newest revision among the changes that were dropped for lack of room; 0 if there is none. */
  #dropped = 0;
  /** Ends the wait in `reach`. */
  #waiter: { readonly revision: number; readonly reached: AbortController } | undefined;
  #isClosed = false;

  /** Starts after `revision`, at which the run has read. */
  constructor(source: WatchSource, reads: ReadSet, revision: number, listener: ReadListener) {
    this.#source = source;
    this.#listener = listener;
    this.#streams = joined(reads.ranges, WATCHES_MAX).map((range) => ({
      range,
      through: revision,
    }));
    for (const stream of this.#streams) {
      this.#open(stream).catch((error: unknown) => this.#fail(error));
    }
  }

  /** All changes up to this revision are known. */
  get through(): number {
    return Math.min(...this.#streams.map(({ through }) => through));
  }

  /** Whether the watches cover these reads, and each of them is still needed. */
  fits({ ranges }: ReadSet): boolean {
    const watched = this.#streams.map(({ range }) => range);
    const covered = new KeyRanges(watched);
    if (!ranges.every((read) => covered.covers(read))) return false;
    return watched.every((range) => ranges.some((read) => rangesMeet(range, read)));
  }

  /** Returns the newest revision up to `revisionMax` that may have changed one of the reads, or 0. */
  lastChange(reads: ReadSet, revisionMax = Infinity): number {
    let last = Math.min(this.#dropped, revisionMax);
    for (const { key, revision } of this.#changes) {
      if (revision > last && revision <= revisionMax && reads.has(key)) last = revision;
    }
    return last;
  }

  forgetUpTo(revision: number): void {
    this.#changes = this.#changes.filter((change) => change.revision > revision);
  }

  requestProgress(): void {
    for (const { handle } of this.#streams) handle?.progress?.();
  }

  /** Resolves once all changes up to `revision` are known, or the watch is closed. */
  async reach(revision: number): Promise<void> {
    if (this.through >= revision) return;
    const reached = new AbortController();
    this.#waiter = { revision, reached };
    for (const milliseconds of PROGRESS_WAITS_MILLISECONDS) {
      this.requestProgress();
      await pause(milliseconds, reached.signal, scheduleOf(this.#source.timers));
      if (reached.signal.aborted) return;
    }
    throw new RpcError("unavailable", "the watches of a live function lag behind the store", {
      code: "watchInterrupted",
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#waiter?.reached.abort();
    for (const { handle } of this.#streams) handle?.close();
  }

  async #open(stream: Stream): Promise<void> {
    const create = { ...WATCH_OPTIONS, ...stream.range, startRevision: stream.through + 1 };
    stream.handle = await this.#source.watch(create, {
      response: (response) => this.#take(stream, response),
      end: (error) => this.#fail(error),
    });
    if (this.#isClosed) stream.handle.close();
  }

  #take(stream: Stream, response: LinkWatchResponse): void {
    if (response.compactRevision > 0) return this.#fail(rpcError("compacted"));
    if (response.canceled)
      return this.#fail(new RpcError("canceled", response.cancelReason, { code: "watchEnded" }));
    if (response.created || this.#isClosed) return;
    for (const { kv } of response.events) this.#remember(kv.key, kv.modRevision);
    const revision = response.events.at(-1)?.kv.modRevision ?? response.header.revision;
    const complete = response.fragment ? revision - 1 : revision;
    stream.through = Math.max(stream.through, complete);
    if (this.#waiter && this.through >= this.#waiter.revision) this.#waiter.reached.abort();
    this.#listener.advanced();
  }

  #remember(key: Bytes, revision: number): void {
    if (this.#changes.length < CHANGES_MAX) {
      this.#changes.push({ key: Uint8Array.from(key), revision });
    } else {
      this.#dropped = Math.max(this.#dropped, revision);
    }
  }

  #fail(error: unknown): void {
    if (!this.#isClosed) this.#listener.failed(error);
  }
}
