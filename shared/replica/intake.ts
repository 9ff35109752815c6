/**
 * A replica's copy as its feed maintains it. Each response of the watch is one backend batch, so
 * events and watermark become durable together. A fragmented revision stays invisible until its
 * last fragment.
 *
 * The order of events is not trusted. Duplicates are skipped. An event that doesn't continue its
 * key's state means that something was lost, and the range must be copied again.
 */
import { type Bytes, utf8 } from "../base/bytes.ts";
import type { KeyRange } from "../base/key-value.ts";
import { LIMITS } from "../base/limits.ts";
import type { Backend } from "../backend/backend.ts";
import type { ReplicaStore } from "../mvcc/replica-store.ts";
import type { Event, RevisionEvents } from "../mvcc/types.ts";
import type { Caller } from "../transport/caller.ts";
import type { LinkWatchResponse, WatchedEvent } from "../wire/link.ts";
import { copyRange } from "./copy.ts";
import type { FedState, Loading, Taken } from "./feed.ts";
import type { Incarnation } from "./incarnation.ts";
import type { ReplicaHost } from "./replica-host.ts";

/** How often a compaction looks whether its backend is still congested. */
const CONGESTION_MILLISECONDS = 5;

/** The row with the ID of the cluster that the range was copied from, in 8 bytes. */
const CLUSTER_ROW: Bytes = utf8("replica/cluster");

export const TAKEN: Taken = { kind: "taken", toHistory: false };

export interface IntakeOptions extends KeyRange {
  readonly backend: Backend;
  readonly store: ReplicaStore;
  readonly host: ReplicaHost;
  readonly incarnation: Incarnation;
  readonly noteMilliseconds: number;
  /** A step of compaction has failed. */
  broken(error: unknown): void;
}

export class Intake implements FedState {
  readonly #options: IntakeOptions;
  readonly #backend: Backend;
  readonly #store: ReplicaStore;
  #notedAt = 0;
  #isCompacting = false;
  /** The last event of the fragments that were added, while their revision is not complete. */
  #partial: { readonly revision: number; readonly key: Bytes } | undefined;

  constructor(options: IntakeOptions) {
    this.#options = options;
    this.#backend = options.backend;
    this.#store = options.store;
  }

  get revision(): number {
    return this.#store.revision;
  }

  get clusterId(): bigint | undefined {
    const row = this.#backend.get("meta", CLUSTER_ROW);
    return row === undefined ? undefined : new DataView(row.buffer, row.byteOffset).getBigUint64(0);
  }

  async load(source: Caller, loading: Loading): Promise<void> {
    const { key, rangeEnd, backend, host, incarnation } = this.#options;
    host.report("info", "the replica copies its range", { reason: loading.reason });
    const revision = await copyRange(source, {
      key,
      rangeEnd,
      backend,
      check: () => {
        loading.check();
        incarnation.check();
      },
      also: (writer) => {
        incarnation.write(writer);
        const row = new DataView(new ArrayBuffer(8));
        row.setBigUint64(0, loading.clusterId());
        writer.put("meta", CLUSTER_ROW, new Uint8Array(row.buffer));
      },
      switched: () => {
        this.#partial = undefined;
        this.#store.reload();
        loading.switched();
      },
    });
    host.report("info", "the replica's range is copied", { revision });
  }

  /** A new watch continues within a large revision, because a connection may never last for all of it. */
  begin(now: number): ReturnType<FedState["begin"]> {
    this.#notedAt = now;
    const { revision = this.#store.revision + 1, key } = this.#partial ?? {};
    return { startRevision: revision, afterKey: key, fragment: true };
  }

  take(response: LinkWatchResponse, now: number): Taken {
    this.#options.incarnation.check();
    const taken = this.#apply(response, now);
    this.#compactSoon();
    return taken;
  }

  #apply(response: LinkWatchResponse, now: number): Taken {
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

  /** Runs a pending compaction, one step in each event-loop iteration. It waits while the backend is congested. */
  #compactSoon(): void {
    const { host, store, backend, incarnation } = this.#options;
    if (this.#isCompacting || !store.owesCompaction) return;
    this.#isCompacting = true;
    const step = (): void => {
      this.#isCompacting = false;
      try {
        incarnation.check();
        const budget = { rows: LIMITS.compactionRowsPerStep, bytes: LIMITS.stepBytesMax };
        if (!backend.congested) {
          backend.apply(backend.visibleIndex, (writer) => store.compactStep(writer, budget));
        }
        this.#compactSoon();
      } catch (error) {
        this.#options.broken(error);
      }
    };
    if (backend.congested) host.schedule(CONGESTION_MILLISECONDS, step);
    else host.defer(step);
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
    if (now >= this.#notedAt && now - this.#notedAt < this.#options.noteMilliseconds) return;
    this.#notedAt = now;
    if (store.unnoted === 0) return;
    const index = Math.max(this.#backend.visibleIndex, store.revision);
    this.#backend.apply(index, (writer) => store.note(writer));
  }
}

export function endOf({ compactRevision, cancelReason }: LinkWatchResponse): Taken {
  if (compactRevision > 0) {
    const reason = `the source has compacted up to revision ${compactRevision}`;
    return { kind: "lost", reason, compacted: true };
  }
  return { kind: "ended", reason: cancelReason === "" ? "the watch was cancelled" : cancelReason };
}

export function byRevision(events: readonly Event[]): RevisionEvents[] {
  const revisions: { revision: number; events: Event[] }[] = [];
  for (const event of events) {
    const { modRevision } = event.kv;
    const last = revisions.at(-1);
    if (last?.revision === modRevision) last.events.push(event);
    else revisions.push({ revision: modRevision, events: [event] });
  }
  return revisions;
}
