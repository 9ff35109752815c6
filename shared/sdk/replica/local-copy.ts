/**
 * The local copy of one prefix: a replica (`shared/replica`) that uses the connection of the app's
 * store, and the decision which reads it serves. Everything else goes to the members.
 *
 * A copy does not bypass permissions. If the members deny its user the range, it is deleted, from
 * storage too, and is tried again later.
 */
import { RpcError } from "../../api/errors.ts";
import { KeyRanges } from "../../auth/key-ranges.ts";
import { MemoryBackend } from "../../backend/memory-backend.ts";
import { eightBytes, readUint64, textOf, utf8 } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { deferred } from "../../base/deferred.ts";
import type { KeyValue } from "../../base/key-value.ts";
import { messageOf } from "../../base/message-of.ts";
import { within } from "../../base/time/timers.ts";
import { cancelledError, deadlineError } from "../../transport/caller.ts";
import type { CallOptions, Caller, WatchHandle, WatchListener } from "../../transport/caller.ts";
import type { Connection } from "../../transport/connection.ts";
import type { KeyRange } from "../../base/key-value.ts";
import { isOutage } from "../../transport/signals.ts";
import { wholeRange } from "../../mvcc/types.ts";
import { OWN_CALL } from "../../peer/services.ts";
import type { ReadLevel, WatchResponse } from "../../peer/services.ts";
import { ReplicaCore } from "../../replica/replica.ts";
import { REPLICA_TIMING } from "../../replica/replica-host.ts";
import type { LinkResponseOf, LinkRequestOf, WatchCreate } from "../../wire/link.ts";
import type { OpenStorage, StoredRow } from "./copy-storage.ts";
import type { LocalHost } from "./local-host.ts";
import { MemberSource } from "./member-source.ts";
import { StoredBackend } from "./stored-backend.ts";

/** How long a read waits for the copy in its own process before the members are asked. */
const LOCAL_WAIT_MILLISECONDS = 1000;
/** The delay before a failed local copy, such as one without permission, is retried. */
const LOCAL_RETRY_MILLISECONDS = 30_000;
/**
 * How often a copy that is being followed records that in its storage, so that a reload knows its
 * age.
 */
const LOCAL_TEND_MILLISECONDS = 30_000;

/** The number of events that the copy keeps. Watches that start earlier go to the members. */
const HISTORY_EVENTS = 1000;
/**
 * The row that says when the copy was last known to be current: milliseconds since 1970, in 8
 * bytes.
 */
const FRESH_ROW: Bytes = utf8("local/fresh");

export interface LocalCopyOptions extends KeyRange {
  readonly members: Caller;
  readonly connection: Pick<Connection, "clusterId"> &
    Partial<Pick<Connection, "storedClusterId" | "storeId">>;
  readonly host: LocalHost;
  readonly readLeases: boolean;
  readonly offlineReads: boolean;
  /** The copy's storage, which it closes; undefined if it is in memory only. */
  readonly stored:
    | { readonly storage: OpenStorage; readonly rows: readonly StoredRow[] }
    | undefined;
  /** Why it is in memory only, although the app asked for a storage. */
  readonly storageTrouble: string | undefined;
  /** While it is on, watches use server-sent events, and can't request progress. */
  readonly fallback?: { readonly isOn: boolean } | undefined;
  isStoreClosed(): boolean;
}

/** The status of a copy, for display and metrics. */
export interface CopyStatus {
  /** The copied prefix, including namespaces. */
  readonly prefix: string;
  /**
   * The state of the copy:
   *
   * - copying: the initial copy is not readable yet.
   * - following: it receives each change as it is committed.
   * - cut: no member is reachable, and it keeps its last state.
   * - refused: the members deny its user the prefix.
   * - closed: it was released, or its store was closed.
   */
  readonly state: "copying" | "following" | "cut" | "refused" | "closed";
  /** The revision up to which the copy is complete; 0 if it is empty. */
  readonly revision: number;
  /**
   * An upper bound of its staleness, or undefined if unknown. Across reloads it relies on the wall
   * clock.
   */
  readonly ageMilliseconds: number | undefined;
  /** Whether linearizable reads currently need no round trip. */
  readonly hasReadLease: boolean;
  /** Why the copy is not following. */
  readonly reason: string | undefined;
  /** Why the storage lags behind the copy; undefined if it doesn't, or if there is none. */
  readonly storageTrouble: string | undefined;
}

export class LocalCopy {
  readonly #options: LocalCopyOptions;
  readonly #followed: KeyRanges;
  /** Undefined after the copy was denied, until the next attempt. */
  #replica: ReplicaCore | undefined;
  #stored: StoredBackend | undefined;
  /** When the copy was last known to be current, by the wall clock. */
  #freshAt: number | undefined;
  #reason: string | undefined;
  #isClosed = false;
  #cancelTimer = (): void => undefined;
  readonly #readable = deferred();
  /** Resolves once it is known whether a member is reachable. */
  readonly #tried = deferred();
  /** Whether the last request reached a member. */
  #isReached = false;
  /** Resolves once a denied copy has been deleted from the storage. */
  #forgotten: Promise<void> | undefined;

  constructor(options: LocalCopyOptions) {
    this.#options = options;
    this.#followed = new KeyRanges([options]);
    // A caller that doesn't await `ready` sees the failure in the status.
    this.#readable.promise.catch(() => undefined);
    this.#begin(options.stored?.rows ?? []);
  }

  /** Resolves once the copy is readable. Rejects if the members deny it or the store is closed. */
  get ready(): Promise<void> {
    return this.#readable.promise;
  }

  get status(): CopyStatus {
    const replica = this.#replica;
    const state = this.#state;
    return {
      prefix: textOf(this.#options.key),
      state,
      revision: replica?.status.revision ?? 0,
      ageMilliseconds: this.#ageMilliseconds,
      hasReadLease: replica?.hasReadLease === true,
      reason: state === "following" ? undefined : this.#reason,
      storageTrouble: this.#stored?.trouble ?? this.#options.storageTrouble,
    };
  }

  get #state(): CopyStatus["state"] {
    if (this.#isClosed) return "closed";
    if (this.#replica === undefined) return "refused";
    const { state, revision } = this.#replica.status;
    if (state === "following") return "following";
    return revision === 0 ? "copying" : "cut";
  }

  get #ageMilliseconds(): number | undefined {
    const now = this.#options.host.wall();
    const age = this.#replica?.ageMilliseconds;
    if (age !== undefined) this.#freshAt = now - age;
    // After the clock was set back, the age is unknown.
    if (this.#freshAt === undefined || this.#freshAt > now) return undefined;
    return now - this.#freshAt;
  }

  /** Whether it holds a deleted store's data. Those revisions mean nothing in the successor. */
  get #isSuperseded(): boolean {
    const { storeId } = this.#options.connection;
    return storeId !== undefined && storeId !== this.#replica?.clusterId?.toString(16);
  }

  covers(range: KeyRange): boolean {
    return this.#followed.covers(range);
  }

  /** Serves a read, or returns undefined if the members must. */
  async range(
    request: LinkRequestOf<"range">,
    { signal, timeoutMilliseconds = Infinity }: CallOptions,
  ): Promise<LinkResponseOf<"range"> | undefined> {
    const milliseconds = Math.min(LOCAL_WAIT_MILLISECONDS, timeoutMilliseconds / 2);
    const isCut = this.#replica?.status.state !== "following";
    if (isCut && this.#options.offlineReads) {
      // A page that has just loaded may be about to connect.
      await within(this.#tried.promise, { milliseconds, signal }, late).catch(() => undefined);
      // A copy that is being re-copied is stale, but not offline.
      const isFollowing = this.#replica?.status.state === "following";
      if (!isFollowing && !this.#isReached) return this.rangeOffline(request);
    }
    const level = this.#levelOf(request);
    if (level === undefined) return undefined;
    return this.#ask(request, level, { signal, milliseconds });
  }

  /** Serves a read from the copy however stale it is, if the app has enabled offline reads. */
  async rangeOffline(
    request: LinkRequestOf<"range">,
  ): Promise<LinkResponseOf<"range"> | undefined> {
    if (!this.#options.offlineReads) return undefined;
    const milliseconds = LOCAL_WAIT_MILLISECONDS;
    return this.#ask(request, { serializable: true }, { signal: undefined, milliseconds });
  }

  async #ask(
    { op }: LinkRequestOf<"range">,
    level: ReadLevel,
    bounds: { readonly milliseconds: number; readonly signal: AbortSignal | undefined },
  ): Promise<LinkResponseOf<"range"> | undefined> {
    const { kv } = this.#replica?.services ?? {};
    if (kv === undefined) return undefined;
    const call = { ...OWN_CALL, timeoutMilliseconds: bounds.milliseconds };
    try {
      const asked = kv.range(op, level, call);
      const response = await (bounds.signal === undefined ? asked : within(asked, bounds, late));
      if (this.#isSuperseded) return undefined;
      return { method: "range", ...response, kvs: response.kvs.map(copyPair) };
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return undefined;
    }
  }

  /** Returns the level at which to read the replica, or undefined if it can't serve the request. */
  #levelOf({ op, serializable, fresh }: LinkRequestOf<"range">): ReadLevel | undefined {
    const { revision = 0, state } = this.#replica?.status ?? {};
    // A past revision never changes.
    if (op.revision > 0 && op.revision <= revision) return { serializable: true };
    const mayWait = this.#options.fallback?.isOn !== true || this.#replica?.hasReadLease === true;
    if (state === "following" && mayWait) return { serializable, fresh };
    // The copy is disconnected or can't request progress, so it can only serve what it already has.
    const { atLeastRevision = 0, maxAgeMilliseconds = Infinity } = fresh ?? {};
    if (!serializable || revision === 0 || revision < atLeastRevision) return undefined;
    const isYoung =
      maxAgeMilliseconds === Infinity || (this.#ageMilliseconds ?? Infinity) < maxAgeMilliseconds;
    return isYoung ? { serializable: true } : undefined;
  }

  /**
   * Serves a watch, or returns undefined if the members must. The watcher has seen revision
   * `after`.
   */
  watch(create: WatchCreate, listener: WatchListener, after: number): WatchHandle | undefined {
    const replica = this.#replica;
    if (replica === undefined || replica.status.revision === 0 || this.#isSuperseded)
      return undefined;
    const { store } = replica.state;
    const startRevision = create.startRevision || Math.max(after, store.revision) + 1;
    if (startRevision < store.watchFloor) return undefined;
    let hasBegun = false;
    let isOver = false;
    const end = (reason: string): void => {
      if (isOver) return;
      isOver = true;
      // A watch that never started falls through to the members.
      if (!hasBegun) return;
      stream.close();
      // A retryable error makes the watch resume, here or at the members.
      listener.end(new RpcError("unavailable", reason, { code: "watchInterrupted" }));
    };
    const stream = replica.services.watch.open(
      {
        send: (response) => {
          if (isOver) return true;
          // The members may still have what was compacted here.
          if (response.canceled) end(response.cancelReason || "the copy has lost its history");
          else listener.response(copyResponse(response, startRevision - 1));
          return true;
        },
        end: (error) => end(error.message),
      },
      OWN_CALL,
    );
    if (isOver) return undefined;
    hasBegun = true;
    // Defer this, so that the caller gets the handle before any response.
    this.#options.host.defer(() => {
      if (!isOver) stream.create({ ...create, startRevision });
    });
    return {
      close: () => {
        isOver = true;
        stream.close();
      },
      progress: () => stream.progress(),
    };
  }

  /**
   * Closes the copy after releasing its read lease, so that the next write need not wait for it.
   */
  async leave(): Promise<void> {
    await this.#replica?.releaseLease();
    await this.#stored?.store();
    this.close();
  }

  close(reason = "the copy was closed"): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#end(new RpcError("canceled", reason, { code: "closed" }));
    const { stored } = this.#options;
    if (stored === undefined) return;
    const written = Promise.all([this.#forgotten, this.#stored?.store()]);
    void written.then(() => stored.storage.close());
  }

  #begin(rows: readonly StoredRow[]): void {
    const { key, rangeEnd, host, readLeases, stored } = this.#options;
    this.#stored =
      stored &&
      new StoredBackend({
        storage: stored.storage,
        prefix: key,
        rows,
        also: () => this.#freshRow(),
      });
    const backend = this.#stored ?? new MemoryBackend();
    const fresh = backend.get("meta", FRESH_ROW);
    this.#freshAt = fresh && readUint64(fresh, 0);
    const replica = new ReplicaCore({
      key,
      rangeEnd,
      backend,
      host: {
        ...host,
        report: (_level, message, { reason } = {}) => {
          this.#reason = typeof reason === "string" ? reason : message;
        },
      },
      timing: REPLICA_TIMING,
      incarnation: host.incarnation(),
      historyEvents: HISTORY_EVENTS,
      readLeases,
      openSource: (welcomed) => this.#openSource(welcomed),
      fatal: (error) => this.#giveUp(error),
    });
    this.#replica = replica;
    this.#options.connection.storedClusterId ??= replica.clusterId;
    if (replica.status.revision > 0) this.#readable.resolve();
    replica.start();
    this.#scheduleRefresh();
  }

  #openSource(welcomed: (welcome: { readonly clusterId: bigint }) => void): MemberSource {
    const { key, rangeEnd, members, connection } = this.#options;
    let isFollowed = false;
    return new MemberSource({
      key,
      rangeEnd,
      members,
      connection,
      welcomed,
      refused: (error) => this.#giveUp(error),
      reached: () => {
        this.#isReached = true;
      },
      ended: (error) => {
        if (isOutage(error)) this.#isReached = false;
        this.#tried.resolve();
        if (this.#options.isStoreClosed()) this.close("the store was closed");
      },
      heard: () => {
        if (isFollowed || this.#replica?.status.state !== "following") return;
        isFollowed = true;
        this.#readable.resolve();
        this.#tried.resolve();
        void this.#refresh();
      },
    });
  }

  #scheduleRefresh(): void {
    this.#cancelTimer = this.#options.host.schedule(LOCAL_TEND_MILLISECONDS, () => {
      this.#scheduleRefresh();
      void this.#refresh();
    });
  }

  /** Refreshes and stores the copy's age, so that it is known now and after a reload. */
  async #refresh(): Promise<void> {
    const { key, rangeEnd } = this.#options;
    const op = { kind: "range", ...wholeRange(key, rangeEnd), countOnly: true } as const;
    const fresh = { maxAgeMilliseconds: LOCAL_TEND_MILLISECONDS };
    const request = { method: "range", op, serializable: true, fresh } as const;
    // Nobody waits for this read, so it is tried even if progress can't be requested.
    const bounds = { milliseconds: LOCAL_WAIT_MILLISECONDS, signal: undefined };
    if (this.#state === "following")
      await this.#ask(request, { serializable: true, fresh }, bounds);
    else await this.range(request, {});
    await this.#stored?.store();
  }

  #freshRow(): readonly StoredRow[] {
    const age = this.#ageMilliseconds;
    if (age === undefined) return [];
    const value = eightBytes(Math.floor(this.#options.host.wall() - age));
    return [{ table: "meta", key: FRESH_ROW, value }];
  }

  /** Deletes the copy, and schedules another attempt. */
  #giveUp(reason: unknown): void {
    if (this.#replica === undefined || this.#isClosed) return;
    const stored = this.#stored;
    this.#end(reason);
    this.#forgotten = stored?.forget().catch(() => undefined);
    this.#cancelTimer = this.#options.host.schedule(LOCAL_RETRY_MILLISECONDS, () => {
      void this.#restart();
    });
  }

  async #restart(): Promise<void> {
    await this.#forgotten;
    if (!this.#isClosed) this.#begin([]);
  }

  #end(error: unknown): void {
    this.#cancelTimer();
    const replica = this.#replica;
    this.#replica = undefined;
    replica?.stop();
    this.#reason = messageOf(error);
    this.#readable.reject(error);
    this.#tried.resolve();
  }
}

function late(aborted: boolean): RpcError {
  return (aborted ? cancelledError : deadlineError)({ write: false });
}

/** Copies a pair, since the app may modify what it receives. */
function copyPair(pair: KeyValue): KeyValue {
  return { ...pair, key: pair.key.slice(), value: pair.value.slice() };
}

/** Copies a response. Its revision is at least `seen`, even if the copy lags behind that. */
function copyResponse(response: WatchResponse, seen: number): WatchResponse {
  const { header, events } = response;
  return {
    ...response,
    header: { ...header, revision: Math.max(header.revision, seen) },
    events: events.map(({ type, kv, previous }) => ({
      type,
      kv: copyPair(kv),
      previous: previous && copyPair(previous),
    })),
  };
}
