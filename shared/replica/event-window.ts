/**
 * The store's latest events, in memory: a suffix of its history without a gap, from `watchFloor` to
 * `revision`. Its rows are those of `key-layout.ts`, so the members' watch registry reads them as history.
 * Each event comes with its key's previous version, which stays for as long as the event does.
 *
 * A new window starts in the past, because after a deploy its clients resume there. Whenever it can't hold
 * what comes next, it skips ahead and is empty. Watchers that need a skipped revision are then behind the
 * floor, and never miss it silently (`catch-ups.ts`).
 */
import { type Bytes, EMPTY } from "../base/bytes.ts";
import { UNLIMITED, type Reserve } from "../base/fair-share.ts";
import { Slab } from "../base/slab.ts";
import { Tables } from "../backend/memory-backend.ts";
import { changeOfRevisionRow, encodeValueRow, findRow, keyRow } from "../mvcc/key-layout.ts";
import { mainOfKeyRow, revisionRow } from "../mvcc/key-layout.ts";
import { FIRST_KEY, type Event, type RevisionEvents } from "../mvcc/types.ts";
import { Watchers, type WatchSource } from "../mvcc/watchers.ts";
import type { Caller } from "../transport/caller.ts";
import type { LinkWatchResponse } from "../wire/link.ts";
import type { FedState, Loading, Taken } from "./feed.ts";
import { byRevision, endOf, TAKEN } from "./intake.ts";
import { probeRead } from "./probe-read.ts";

export interface WindowLimits {
  readonly bytesMax: number;
  /** How far in the past a new window starts. */
  readonly backfillRevisions: number;
}

/** The window holds about 12 000 small events. */
export const WINDOW_LIMITS: WindowLimits = { bytesMax: 8 * 1024 * 1024, backfillRevisions: 4096 };

/** The memory of an event's rows, apart from their content. */
const EVENT_BYTES = 500;

export class EventWindow implements WatchSource, FedState {
  clusterId: bigint | undefined;
  revision = 0;
  watchFloor = 1;
  reader = new Tables();
  readonly watches = new Watchers(this);
  readonly #limits: WindowLimits;
  readonly #reserve: Reserve;
  readonly #slab = new Slab();
  #events = 0;
  /** The store's revision when the window was loaded. */
  #loadedAt = Number.POSITIVE_INFINITY;
  /** Whether fragments of the next revision have arrived. */
  #isInLargeRevision = false;

  constructor(limits: WindowLimits, reserve = UNLIMITED) {
    this.#reserve = reserve;
    this.#limits = limits;
  }

  /** Previous versions are known from this revision on. */
  get compactRevision(): number {
    return this.watchFloor - 1;
  }

  /** Whether the backfill is over. */
  get isCurrent(): boolean {
    return this.revision >= this.#loadedAt;
  }

  async load(source: Caller, loading: Loading): Promise<void> {
    const { header } = await source.call(probeRead(FIRST_KEY));
    loading.check();
    this.clusterId = loading.clusterId();
    this.#loadedAt = header.revision;
    this.#skipTo(Math.max(0, header.revision - this.#limits.backfillRevisions));
    loading.switched();
  }

  begin(): ReturnType<FedState["begin"]> {
    this.#isInLargeRevision = false;
    return { startRevision: this.revision + 1, previousKv: true, resumable: true };
  }

  take(response: LinkWatchResponse): Taken {
    const { canceled, compactRevision, created, events, fragment, header } = response;
    if (compactRevision > 0) return this.#restartAt(compactRevision - 1, "it was compacted");
    if (canceled) return endOf(response);
    if (created) return TAKEN;
    if (fragment || this.#isInLargeRevision) return this.#takeFragment(response);
    const revisions = byRevision(events);
    for (const each of revisions) this.#add(each);
    this.revision = Math.max(this.revision, revisions.at(-1)?.revision ?? header.revision);
    this.watches.notify(revisions);
    if (!this.isCurrent && this.#bytes > this.#reserveBytes()) {
      return this.#restartAt(this.#loadedAt, "the backfill has filled the window");
    }
    this.trim();
    return TAKEN;
  }

  /** Drops the oldest events, until the rest fit its limit and its share of the host's memory. */
  trim(): void {
    const bytesMax = this.#reserveBytes();
    while (this.#bytes > bytesMax) this.#evictOldest();
  }

  /** Drops the events up to this revision, or all that it has. */
  evictUpTo(revision: number): void {
    while (this.#events > 0 && this.watchFloor <= revision) this.#evictOldest();
    this.watchFloor = Math.max(this.watchFloor, Math.min(revision, this.revision) + 1);
  }

  get #bytes(): number {
    return this.reader.bytes + this.#events * EVENT_BYTES;
  }

  /** Returns the most bytes that it may hold. */
  #reserveBytes(): number {
    return Math.min(this.#limits.bytesMax, this.#reserve(this.#bytes));
  }

  /** A revision in fragments is not kept. Only the watchers that it concerns fall behind the floor. */
  #takeFragment({ events, fragment }: LinkWatchResponse): Taken {
    const revision = events[0]?.kv.modRevision;
    if (revision === undefined) return TAKEN;
    this.#isInLargeRevision = fragment;
    this.watches.notify([{ revision, events, isUnpublished: true }]);
    if (fragment) return TAKEN;
    this.#clear(revision);
    this.watches.notify([{ revision, events: [] }]);
    return { kind: "taken", toHistory: true };
  }

  #restartAt(revision: number, cause: string): Taken {
    this.#skipTo(revision);
    return { kind: "ended", reason: `skips to revision ${revision}: ${cause}` };
  }

  #skipTo(revision: number): void {
    this.#clear(revision);
    this.watches.reload();
  }

  #clear(revision: number): void {
    this.reader = new Tables();
    this.#events = 0;
    this.revision = revision;
    this.watchFloor = revision + 1;
  }

  #add({ revision: main, events }: RevisionEvents): void {
    for (const [sub, event] of events.entries()) {
      const { type, kv } = event;
      const change = { main, sub, tombstone: type === "delete" };
      this.#addPrevious(event);
      const value = change.tombstone ? EMPTY : encodeValueRow(kv, this.#slab);
      this.reader.put("key", keyRow(kv.key, change), value);
      this.reader.put("revision", revisionRow(change), this.#slab.copyOf(kv.key));
    }
    this.#events += events.length;
  }

  #addPrevious({ previous }: Event): void {
    if (previous === undefined || findRow(this.reader, previous.key) !== undefined) return;
    const row = keyRow(previous.key, { main: previous.modRevision, sub: 0, tombstone: false });
    this.reader.put("key", row, encodeValueRow(previous, this.#slab));
  }

  #evictOldest(): void {
    const changes: [row: Bytes, key: Bytes][] = [];
    let oldest: number | undefined;
    this.reader.scan("revision", {}, (row, key) => {
      const { main } = changeOfRevisionRow(row);
      return main === (oldest ??= main) && changes.push([row, key]) > 0;
    });
    const revision = oldest ?? this.revision;
    for (const [row, key] of changes) {
      this.reader.delete("revision", row);
      this.#forgetVersions(key, revision);
    }
    this.#events -= changes.length;
    this.watchFloor = revision + 1;
  }

  /** Drops a key's versions up to this revision, except one that a later event has replaced. */
  #forgetVersions(key: Bytes, revision: number): void {
    const newest = findRow(this.reader, key);
    const isReplaced = newest !== undefined && mainOfKeyRow(newest.row) > revision;
    const upTo = isReplaced ? revision - 1 : revision;
    for (let old; (old = findRow(this.reader, key, upTo));) this.reader.delete("key", old.row);
  }
}
