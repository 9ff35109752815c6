/**
 * The live runs that viewers share, for all stores of an isolate. A key names everything that a run's
 * response depends on, including its revision, so nothing is ever invalidated. The entries only bridge
 * the time in which a change reaches all viewers. They hold no timer, and expire when the next one is added.
 *
 * A viewer that waits holds no response, and looks it up afterwards. So the budget here bounds them all.
 * Cloudflare may end the request that leads a run, so the others wait only briefly, with their own timers.
 */
import { deferred } from "../../base/deferred.ts";
import { settledWithin } from "../../base/time/timers.ts";
import type { LinkResponseOf } from "../../wire/link.ts";
import { scheduleOf } from "../timers.ts";
import type { HostTimers } from "../timers.ts";
import { ReadSet, bytesOfRanges } from "./read-set.ts";

export const SHARED_BYTES_MAX = 4 * 1024 * 1024;
/** How long an entry is kept. */
const SHARED_MILLISECONDS = 2000;
/** The estimated memory of an entry, apart from its key and its response. */
const OVERHEAD_BYTES = 400;
/** If a run fails, one of its waiters leads the next. After so many, each runs by itself. */
const LEADERS_MAX = 2;

type Response = LinkResponseOf<"run">;

/** Performs a run. It calls `keepPrivate` as soon as its response may depend on more than its key. */
export type SharableRun = (keepPrivate: () => void) => Promise<Response>;

export interface Viewer {
  readonly timers: HostTimers;
  /** Resolves when it may respond. A crowd's responses would otherwise all be encoded in one turn. */
  readonly takeTurn?: () => Promise<void>;
  /** How long it waits for each leader. The default is as long as that one's entry is kept. */
  readonly waitMilliseconds?: number;
}

interface Entry {
  /** Resolves when the run has ended, or has turned out to be private. */
  readonly settled: Promise<void>;
  state: "running" | "private" | Response;
  bytes: number;
  addedAt: number;
}

export class SharedRuns {
  /** The oldest comes first. */
  readonly #entries = new Map<string, Entry>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns the response of another run with this key, or else that of `run`. */
  async share(key: string, viewer: Viewer, run: SharableRun): Promise<Response> {
    const { timers } = viewer;
    for (let leaders = 0; leaders < LEADERS_MAX; leaders += 1) {
      if (this.#stateOf(key, timers) === "running") await this.#whenSettled(key, viewer);
      if (typeof this.#stateOf(key, timers) === "object") await viewer.takeTurn?.();
      const state = this.#stateOf(key, timers);
      if (state === undefined) return this.#lead(key, timers, run);
      if (typeof state === "object") return state;
      if (state === "private") break;
    }
    return run(() => undefined);
  }

  #stateOf(key: string, timers: HostTimers): Entry["state"] | undefined {
    const entry = this.#entries.get(key);
    return entry === undefined || isExpired(entry, timers) ? undefined : entry.state;
  }

  #whenSettled(key: string, { timers, waitMilliseconds }: Viewer): Promise<void> {
    const { settled } = this.#entries.get(key) as Entry;
    return settledWithin(settled, {
      milliseconds: waitMilliseconds ?? SHARED_MILLISECONDS,
      schedule: scheduleOf(timers),
    });
  }

  async #lead(key: string, timers: HostTimers, run: SharableRun): Promise<Response> {
    const { promise: settled, resolve } = deferred();
    const entry: Entry = { settled, state: "running", bytes: 0, addedAt: 0 };
    this.#add(key, entry, timers);
    try {
      const response = await run(() => {
        entry.state = "private";
        resolve();
      });
      if (entry.state === "running") {
        this.#add(key, { ...entry, state: compacted(response) }, timers);
      }
      return response;
    } catch (error) {
      if (this.#entries.get(key) === entry) this.#remove(key);
      throw error;
    } finally {
      resolve();
    }
  }

  #add(key: string, entry: Entry, timers: HostTimers): void {
    this.#remove(key);
    entry.addedAt = timers.wallClock();
    entry.bytes = OVERHEAD_BYTES + 2 * key.length;
    if (typeof entry.state === "object") entry.bytes += bytesOf(entry.state);
    this.#entries.set(key, entry);
    this.#bytes += entry.bytes;
    for (const [oldKey, old] of this.#entries) {
      if (this.#bytes <= SHARED_BYTES_MAX && !isExpired(old, timers)) break;
      this.#remove(oldKey);
    }
  }

  #remove(key: string): void {
    this.#bytes -= this.#entries.get(key)?.bytes ?? 0;
    this.#entries.delete(key);
  }
}

function isExpired({ addedAt }: Entry, timers: HostTimers): boolean {
  return Math.abs(timers.wallClock() - addedAt) >= SHARED_MILLISECONDS;
}

/** Returns the response with a bounded number of reads, whose keys keep no message in memory. */
function compacted(response: Response): Response {
  const rangesOf = (reads: Response["reads"]) =>
    reads?.length ? new ReadSet(reads).ranges : reads;
  return { ...response, reads: rangesOf(response.reads), checked: rangesOf(response.checked) };
}

function bytesOf({ outcome, reads = [], checked = [], sharedPart }: Response): number {
  return outcome.length + (sharedPart?.length ?? 0) + bytesOfRanges(reads) + bytesOfRanges(checked);
}
