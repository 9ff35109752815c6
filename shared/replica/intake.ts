/**
 * Applies the upstream watch's responses to the store. Each response is one backend batch, so
 * events and watermark become durable together. A fragmented revision stays invisible until its
 * last fragment.
 *
 * The order of events is not trusted. Duplicates are skipped. An event that doesn't continue its
 * key's state means that something was lost, and the range must be copied again.
 */
import type { Bytes } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import type { Backend } from "../backend/backend.ts";
import type { ReplicaStore } from "../mvcc/replica-store.ts";
import type { Event, RevisionEvents } from "../mvcc/types.ts";
import type { LinkWatchResponse, WatchCreate, WatchedEvent } from "../wire/link.ts";

export type Taken =
  /** The response was applied. With `toHistory`, watchers must read it from history. */
  | { readonly kind: "taken"; readonly toHistory: boolean }
  /** The watch has ended; another one can start at the watermark. */
  | { readonly kind: "ended"; readonly reason: string }
  /** The state can't be continued. `compacted` means that the source has compacted what follows. */
  | { readonly kind: "lost"; readonly reason: string; readonly compacted: boolean };

const TAKEN: Taken = { kind: "taken", toHistory: false };

export class Intake {
  readonly #backend: Backend;
  readonly #store: ReplicaStore;
  readonly #noteMilliseconds: number;
  #notedAt = 0;
  /** The last event of the fragments that were added, while their revision is not complete. */
  #partial: { readonly revision: number; readonly key: Bytes } | undefined;

  constructor(backend: Backend, store: ReplicaStore, noteMilliseconds: number) {
    this.#backend = backend;
    this.#store = store;
    this.#noteMilliseconds = noteMilliseconds;
  }

  /**
   * Returns where a new watch starts. It continues within a large revision, because a connection
   * may never last for all of it.
   */
  begin(now: number): Pick<WatchCreate, "startRevision" | "afterKey"> {
    this.#notedAt = now;
    if (this.#partial === undefined) return { startRevision: this.#store.revision + 1 };
    return { startRevision: this.#partial.revision, afterKey: this.#partial.key };
  }

  /** Forgets the fragments so far, because the store is replaced. */
  reset(): void {
    this.#partial = undefined;
  }

  take(response: LinkWatchResponse, now: number): Taken {
    if (response.canceled) return endOf(response);
    if (response.created) {
      // Without `fragment`, the source sends the start revision from its first event.
      if (!response.fragment) this.#store.beginFeed();
      return TAKEN;
    }
    if (response.events.length > 0) return this.#takeEvents(response, now);
    // Ignore progress notifications while a revision is incomplete.
    if (this.#partial === undefined) this.#advance(response.header.revision, now);
    return TAKEN;
  }

  /** Runs one step of pending compaction. Returns whether more is pending. */
  compact(): boolean {
    const store = this.#store;
    if (!store.owesCompaction) return false;
    const budget = { rows: LIMITS.compactionRowsPerStep, bytes: LIMITS.stepBytesMax };
    this.#backend.apply(this.#backend.visibleIndex, (writer) => store.compactStep(writer, budget));
    return store.owesCompaction;
  }

  #takeEvents({ events, fragment }: LinkWatchResponse, now: number): Taken {
    const store = this.#store;
    const { modRevision: last, key } = (events.at(-1) as WatchedEvent).kv;
    const index = Math.max(this.#backend.visibleIndex, store.revision);
    const added: Event[] = [];
    let lost: WatchedEvent | undefined;
    this.#backend.apply(index, (writer) => {
      for (const { type, kv } of events) {
        const event = { type, kv };
        const fit = store.add(event, writer);
        if (fit === "new") added.push(event);
        else if (fit === "gap") {
          lost = { type, kv, previous: undefined };
          return;
        }
      }
      if (!fragment) store.seal(last, writer);
    });
    if (lost !== undefined) {
      const { type, kv } = lost;
      const reason = `a ${type} at revision ${kv.modRevision} doesn't continue its key's history`;
      return { kind: "lost", reason, compacted: false };
    }
    if (fragment) {
      this.#partial = { revision: last, key: key.slice() };
      return TAKEN;
    }
    this.#notedAt = now;
    if (this.#partial === undefined) {
      store.watches.notify(byRevision(added));
      return TAKEN;
    }
    // A fragmented revision may be too large to hold in memory, so watchers read it from history.
    this.#partial = undefined;
    store.watches.reload();
    return { kind: "taken", toHistory: true };
  }

  #advance(revision: number, now: number): void {
    const store = this.#store;
    store.advance(revision);
    if (now >= this.#notedAt && now - this.#notedAt < this.#noteMilliseconds) return;
    this.#notedAt = now;
    if (store.unnoted === 0) return;
    const index = Math.max(this.#backend.visibleIndex, store.revision);
    this.#backend.apply(index, (writer) => store.note(writer));
  }
}

function endOf({ compactRevision, cancelReason }: LinkWatchResponse): Taken {
  if (compactRevision > 0) {
    const reason = `the source has compacted up to revision ${compactRevision}`;
    return { kind: "lost", reason, compacted: true };
  }
  return { kind: "ended", reason: cancelReason === "" ? "the watch was cancelled" : cancelReason };
}

function byRevision(events: readonly Event[]): RevisionEvents[] {
  const revisions: { revision: number; events: Event[] }[] = [];
  for (const event of events) {
    const { modRevision } = event.kv;
    const last = revisions.at(-1);
    if (last?.revision === modRevision) last.events.push(event);
    else revisions.push({ revision: modRevision, events: [event] });
  }
  return revisions;
}
