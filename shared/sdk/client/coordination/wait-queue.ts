/**
 * The wait queue behind locks and elections: keys below a prefix, each attached to its owner's
 * lease, ordered by creation. The oldest key holds the lock. Each waiter watches only its
 * predecessor, so a release wakes one waiter.
 *
 * Keys are `<prefix><lease ID in hex>`, as in etcd's concurrency package, so its users join the
 * same queue. Other keys below the prefix are ignored: the app's own, or those of the lock
 * "jobs/nightly" below "jobs/".
 */
import { RpcError } from "../../../api/errors.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { checkOptions, refuse, textFrom } from "../../../api/arguments.ts";
import { limit, pause } from "../../../base/time/timers.ts";
import { closedError, isClosed } from "../../../transport/caller.ts";
import { get, key as keyIs, put, remove } from "../data/operations.ts";
import type { GetResult, Transaction } from "../data/operations.ts";
import type { Selector } from "../data/keys.ts";
import { confirmHeld } from "../store/confirm.ts";
import type { Confirmable } from "../store/confirm.ts";
import type { ReadOptions, Store } from "../store/store.ts";
import { text } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import { CompactedError } from "../store/watch.ts";
import { encodeLockNote } from "./lock-note.ts";
import type { LockKind } from "./lock-note.ts";
import { openSession } from "./session.ts";
import type { AnyStore, HoldOptions, Session } from "./session.ts";
import {
  abortError,
  atScopeEnd,
  isUnserved,
  joinSignals,
  throwIfAborted,
  boundedWait,
} from "../../../transport/signals.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { Opaque } from "../data/opaque.ts";

/** A lock, permit or leadership that is held. `await using` releases it at the end of the scope. */
export interface Holding extends AsyncDisposable {
  /** The holder's key. */
  readonly key: string;
  /**
   * The fencing token, which grows with each holder. Pass it to the protected resource, and have
   * that reject smaller tokens: a paused holder may resume after it has lost the lock.
   */
  readonly token: number;
  /** Aborts before the cluster can have passed the lock on. */
  readonly signal: AbortSignal;
  /** Releases it, so that the next waiter proceeds. */
  release(): Promise<void>;
}

/** The options of a mutex, a read-write lock or a semaphore. */
export interface LockOptions extends HoldOptions {
  /**
   * A label, such as a host's name, that `quorate locks` and the console show. It is stored with the
   * lock's kind and the time as the value of the lock's key, which is otherwise empty.
   */
  readonly owner?: string | undefined;
}

export interface WaiterOptions extends HoldOptions {
  /** The value of the key, for observers to read. */
  readonly value?: string | undefined;
  /** The value of a lock's key, unless there is no room for it. */
  readonly note?: string | undefined;
  /** The prefixes of the queues that it will wait for. The transaction that joins counts their keys. */
  readonly rivals?: readonly string[] | undefined;
  /** Fails as `alreadyExists`, and leaves no key, if the queue has an owner. */
  readonly isTry?: boolean | undefined;
}

/** The wait queue of one name, with the session options of its users. */
export class WaitQueue {
  readonly store: Store<string>;
  readonly prefix: string;
  readonly #hold: LockOptions;
  readonly #kind: LockKind | undefined;

  /** An election passes no `kind`, because its values are its candidates' own. */
  constructor(store: AnyStore, name: string, hold: LockOptions, kind?: LockKind) {
    checkOptions(hold, kind ? ["session", "ttl", "owner"] : ["session", "ttl"]);
    if (hold.owner !== undefined) textFrom(hold.owner, "owner");
    this.#kind = kind;
    this.store = store.as(text).withDefaults({ traceparent: hold.traceparent });
    this.prefix = `${textFrom(name, "a name")}/`;
    this.#hold = hold;
  }

  /** Joins the queue. */
  join(
    { signal, traceparent }: WaitOptions,
    how: Pick<WaiterOptions, "value" | "rivals" | "isTry"> = {},
  ): Promise<Waiter> {
    return Waiter.take(this.store.withDefaults({ traceparent }), this.prefix, {
      ...this.#hold,
      ...how,
      note: this.#note(),
      signal,
    });
  }

  /** A lock without a label has an empty value, as etcd's has. */
  #note(): string | undefined {
    const { owner } = this.#hold;
    if (this.#kind === undefined || owner === undefined) return undefined;
    return encodeLockNote({ ...this.#kind, owner, since: Date.now() });
  }

  /** Joins the queue, and waits until no older key is left in `rivals`, by default this queue. */
  acquire(
    options: WaitOptions,
    { value, rivals = [this.prefix] }: Pick<WaiterOptions, "value" | "rivals"> = {},
  ): Promise<Waiter> {
    return this.bounded(options, async (wait) => {
      const waiter = await this.join(wait, { value, rivals });
      await waiter.front(rivals, wait);
      return waiter;
    });
  }

  /** Joins the queue unless it has an owner, and otherwise fails as `alreadyExists`. */
  async acquireIfFree(options: WaitOptions): Promise<Waiter> {
    const waiter = await this.join(options, { rivals: [this.prefix], isTry: true });
    await waiter.requireFirst(this.prefix, options);
    return waiter;
  }

  /** Runs a wait under its own signal and timeout, which default to those of the constructor. */
  async bounded<Result>(
    options: WaitOptions,
    wait: (options: WaitOptions) => Promise<Result>,
  ): Promise<Result> {
    checkOptions(options, []);
    const { signal = this.#hold.signal, timeoutMilliseconds = this.#hold.timeoutMilliseconds } =
      options;
    const { traceparent } = options;
    return boundedWait({ signal, timeoutMilliseconds }, (joined) =>
      withBoundedCleanup(wait({ signal: joined, traceparent }), joined),
    );
  }

  /** Reads the first key of the queue. */
  first(options: WaitOptions): Promise<Found<string>> {
    return readWaiters(this.store, this.prefix, { ...options, sort: OLDEST, limit: 1 });
  }
}

/** How long a cancelled wait may take to leave its queue before its caller gets the error. */
const CLEANUP_MILLISECONDS = 1000;

/**
 * Settles like `waiting`, but rejects soon after the signal aborts. A cancelled wait first removes its
 * key, which in an outage can take as long as its lease; that then continues in the background.
 */
function withBoundedCleanup<Result>(
  waiting: Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  if (signal === undefined) return waiting;
  return new Promise((resolve, reject) => {
    let cancelTimer: (() => void) | undefined;
    const startTimer = (): void => {
      cancelTimer = limit({ milliseconds: CLEANUP_MILLISECONDS }, () => reject(abortError(signal)));
    };
    if (signal.aborted) startTimer();
    else signal.addEventListener("abort", startTimer, { once: true });
    const off = (): void => {
      cancelTimer?.();
      signal.removeEventListener("abort", startTimer);
    };
    waiting.finally(off).then(resolve, reject);
  });
}

interface Found<Value> {
  readonly entries: readonly Entry<Value>[];
  readonly revision: number;
}

const OLDEST = { by: "create", order: "ascend" } as const;
const NEWEST = { by: "create", order: "descend" } as const;
const WAITER_NAME = /^-?[0-9a-f]+$/;
/** It omits the value: if a response is lost, the cluster can only replay a small one. */
const OWNER_READ = { sort: OLDEST, limit: 1, keysOnly: true } as const;
const COUNT_READ = { countOnly: true } as const;

type LimitedRead = ReadOptions & { readonly limit: number };

/** Reads the first `limit` keys of a queue, in the requested order. */
function readWaiters(
  store: Store<string>,
  prefix: string,
  read: LimitedRead,
): Promise<Found<string>> {
  return firstMatching(store, { prefix, form: WAITER_NAME }, read);
}

/**
 * Reads the first `limit` keys, in the requested order, whose part after the prefix matches `form`.
 */
export async function firstMatching<Value>(
  store: Store<Value>,
  { prefix, form }: { readonly prefix: string; readonly form: RegExp },
  { limit: wanted, ...read }: LimitedRead,
): Promise<Found<Value>> {
  // Other keys are rare, so the first read asks for no more than is needed.
  for (let most = wanted; ; most *= 32) {
    const { entries, more, revision } = await store.list(
      { prefix },
      { ...read, limit: most, skipsCount: true },
    );
    const found = entries.filter(({ key }) => form.test(key.slice(prefix.length)));
    if (found.length >= wanted || !more) return { entries: found.slice(0, wanted), revision };
  }
}

function heldError(prefix: string): RpcError {
  return new RpcError("alreadyExists", `another session holds ${prefix}`, { code: "lockHeld" });
}

/**
 * The tokens of each session's waiters. Two calls that share a session ask for the same key, and one
 * whose response was lost can't tell who created it. So the first that claims its token owns it.
 */
const claimedTokens = /* @__PURE__ */ new WeakMap<Session, Set<number>>();

/** Returns false if another waiter of the session has this token. */
function claim(session: Session, token: number): boolean {
  const tokens = claimedTokens.get(session) ?? new Set();
  if (tokens.has(token)) return false;
  claimedTokens.set(session, tokens.add(token));
  return true;
}

export class Waiter extends Opaque implements Holding, Confirmable {
  readonly key: string;
  readonly token: number;
  readonly session: Session;
  /** The keys below each rival's prefix before it joined, waiters or not. It is empty if that response was lost. */
  readonly ahead: ReadonlyMap<string, number | undefined>;
  readonly #store: Store<string>;
  readonly #own: boolean;
  /** Another call may have created its key, and may yet get that response. So its token stays claimed. */
  readonly #isAdopted: boolean;

  private constructor(
    store: Store<string>,
    waiter: Pick<Waiter, "key" | "token" | "session" | "ahead"> & {
      own: boolean;
      isAdopted: boolean;
    },
  ) {
    super();
    this.#store = store;
    this.key = waiter.key;
    this.token = waiter.token;
    this.session = waiter.session;
    this.ahead = waiter.ahead;
    this.#own = waiter.own;
    this.#isAdopted = waiter.isAdopted;
  }

  get signal(): AbortSignal {
    return this.session.signal;
  }

  /** The key is read too, because a release or an operator can delete it while its session lives. */
  get confirm(): Confirmable["confirm"] {
    return async (options) => {
      throwIfAborted(this.signal);
      const [mine] = await Promise.all([
        this.#store.get(this.key, { ...options, consistency: "linearizable" }),
        confirmHeld(this.session.lease, options),
      ]);
      throwIfAborted(this.signal);
      if (mine?.createRevision === this.token) return;
      throw new RpcError("notFound", `${this.key} was released or deleted`, { code: "lockLost" });
    };
  }

  /** Joins the queue at `prefix`. */
  static async take(store: Store<string>, prefix: string, options: WaiterOptions): Promise<Waiter> {
    const { signal, value = "", rivals = [] } = options;
    const own = options.session === undefined;
    const session = options.session ?? (await openSession(store, { ttl: options.ttl, signal }));
    // Without a lease, the key would never expire.
    if (!("lease" in Object(session))) {
      refuse("a session", "what openSession resolves with", session);
    }
    const key = `${prefix}${session.name}`;
    // A key that this session created before this call cannot be newer than this revision.
    const before = store.scope.core.session.revision;
    let { note } = options;
    let needsEmpty = options.isTry === true;
    const join = (): Transaction<string> => ({
      if: [keyIs(key).isMissing(), ...(needsEmpty ? [keyIs({ prefix }).isMissing()] : [])],
      do: [
        ...rivals.map((rival) => get({ prefix: rival }, COUNT_READ)),
        put(key, note ?? value, { lease: session.lease }),
      ],
      else: [get(key, { keysOnly: true }), ...(needsEmpty ? [get({ prefix }, OWNER_READ)] : [])],
    });
    for (let isUnknown = false; ;) {
      try {
        const how = { signal: own ? signal : undefined };
        const { succeeded, results, revision } = await store.txn(join(), how);
        const reads = results as readonly GetResult<string>[];
        const token = succeeded ? revision : (reads[0]?.entry?.createRevision ?? 0);
        const mayBeOwn = succeeded || (isUnknown && token > before);
        if (mayBeOwn && claim(session, token)) {
          const counts = (succeeded ? rivals : []).map(
            (rival, at) => [rival, reads[at]?.count] as const,
          );
          const ahead = new Map(counts);
          return new Waiter(store, { key, token, session, ahead, own, isAdopted: !succeeded });
        }
        if (token !== 0) {
          throw new RpcError("alreadyExists", `this session already holds or waits for ${prefix}`, {
            code: "lockReentered",
          });
        }
        // The keys below the prefix may all be the app's own.
        const isHeld =
          WAITER_NAME.test(reads[1]?.entry?.key.slice(prefix.length) ?? "") ||
          (await readWaiters(store, prefix, { ...OWNER_READ, signal })).entries.length > 0;
        if (isHeld) throw heldError(prefix);
        needsEmpty = false;
      } catch (error) {
        const { outcome, code } = error as Partial<RpcError>;
        // A full store or prefix still grants locks, but only to keys without a value.
        if (note !== undefined && (code === "noSpace" || code === "quotaExceeded")) {
          note = undefined;
          continue;
        }
        // Retry until the outcome is known: an orphaned key blocks the queue while a shared session
        // lives.
        if (own) void session.close().catch(() => undefined);
        if (own || outcome !== "unknown" || isClosed(error) || session.signal.aborted) throw error;
        isUnknown = true;
        await pause(BACKOFF_MILLISECONDS_MAX * Math.random(), session.signal);
      }
    }
  }

  /**
   * Resolves once no older key is left under any of the prefixes. If the wait is cancelled or the
   * session is lost, it leaves the queue and rejects.
   */
  front(prefixes: readonly string[], options: WaitOptions): Promise<void> {
    const busy = prefixes.filter((prefix) => this.ahead.get(prefix) !== 0);
    return this.#wait(options, busy.length === 0, async (signal) => {
      for (const prefix of busy) {
        await untilNoneBefore(this.#store, { prefix, revision: this.token, signal }, readWaiters);
      }
    });
  }

  /** Rejects like `front`, and as `alreadyExists` where that would wait. */
  requireFirst(prefix: string, options: WaitOptions): Promise<void> {
    return this.#wait(options, this.ahead.get(prefix) === 0, async (signal) => {
      const { entries } = await readWaiters(this.#store, prefix, { ...OWNER_READ, signal });
      if (entries[0]?.createRevision !== this.token) throw heldError(prefix);
    });
  }

  /** Resolves once this key is among the first `permits` of the queue. It rejects like `front`. */
  among(line: { prefix: string; permits: number }, options: WaitOptions): Promise<void> {
    const { prefix, permits } = line;
    const isFree = (this.ahead.get(prefix) ?? Infinity) < permits;
    return this.#wait(options, isFree, async (signal) => {
      for (;;) {
        const created = { to: this.token - 1 };
        const read = { created, sort: NEWEST, limit: permits, keysOnly: true, signal };
        const { entries, revision } = await readWaiters(this.#store, prefix, read);
        if (entries.length < permits) return;
        // No permit is free while all these nearest predecessors remain, so other releases need no read.
        const keys = new Set(entries.map(({ key }) => key));
        await untilChanged(
          this.#store,
          { prefix },
          { from: revision + 1, only: "delete", keys, signal },
        );
      }
    });
  }

  /** `isFree` says that the transaction that joined has found nobody to wait for. */
  async #wait(
    options: WaitOptions,
    isFree: boolean,
    until: (signal: AbortSignal) => Promise<void>,
  ): Promise<void> {
    const { signal, off } = joinSignals(options.signal, this.signal);
    try {
      if (isFree) return throwIfAborted(signal);
      await until(signal);
      // The key may have been deleted without its owner noticing.
      const mine = await this.#store.get(this.key, { signal });
      throwIfAborted(signal);
      if (mine?.createRevision !== this.token) {
        throw new RpcError("aborted", `${this.key} was deleted while it was waiting`, {
          code: "lockLost",
        });
      }
    } catch (error) {
      // Read this first, because releasing aborts the signal too.
      const { aborted } = signal;
      await this.release().catch(() => undefined);
      if (aborted) throwIfAborted(signal);
      throw error;
    } finally {
      off();
    }
  }

  /**
   * Leaves the queue. With a shared session it retries whatever may succeed later, since the key would
   * live as long as the session.
   */
  async release(): Promise<void> {
    if (this.#own) {
      await this.session.close();
      return;
    }
    const mine = keyIs(this.key).createRevision.equals(this.token);
    do {
      try {
        await this.#store.txn({ if: [mine], do: [remove(this.key)] });
        if (!this.#isAdopted) claimedTokens.get(this.session)?.delete(this.token);
        return;
      } catch (error) {
        // The client is closed, so the key expires with its session.
        if (isClosed(error)) return;
        if (!isUnserved(error) && (error as RpcError).outcome !== "unknown") throw error;
        await pause(BACKOFF_MILLISECONDS_MAX * Math.random(), this.signal);
      }
    } while (!this.signal.aborted);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return atScopeEnd(this.release());
  }
}

/**
 * Runs `work` and then releases `held`. Rejects if `held` was lost before `work` ended, even if
 * that succeeded, because another holder may have run concurrently.
 */
export async function runHolding<Held extends Holding, Result>(
  held: Held,
  work: (held: Held) => Result | Promise<Result>,
): Promise<Result> {
  try {
    const result = await work(held);
    const { signal } = held;
    if (!signal.aborted) return result;
    const text = `${held.key} was lost before the work ended: another holder may have run concurrently`;
    throw new RpcError("aborted", text, {
      code: "lockLost",
      outcome: "unknown",
      cause: signal.reason,
    });
  } finally {
    // A failed release must not mask the result; the key then expires with its session.
    await held.release().catch(() => undefined);
  }
}

/** What ends a wait for a change. */
interface Patience {
  readonly signal: AbortSignal | undefined;
  /**
   * Whether the waiter has neither a timeout of its own, nor a lease whose loss would abort the signal.
   * An outage that outlasts the client's timeout then fails the wait.
   */
  readonly isUnbounded?: boolean | undefined;
}

/** Resolves once `list` finds no key under `prefix` that was created before `revision`. */
export async function untilNoneBefore(
  store: Store<string>,
  line: Patience & { prefix: string; revision: number },
  list: typeof readWaiters = (from, prefix, read) => from.list({ prefix }, read),
): Promise<void> {
  const { prefix, revision, signal, isUnbounded } = line;
  const before = {
    created: { to: revision - 1 },
    sort: NEWEST,
    limit: 1,
    keysOnly: true,
    signal,
  } as const;
  for (;;) {
    const listing = await list(store, prefix, before);
    const last = listing.entries[0];
    if (last === undefined) return;
    await untilDeleted(store, last.key, { from: listing.revision + 1, signal, isUnbounded });
  }
}

/** Resolves when a selected key was, or may have been, deleted at or after revision `from`. */
export function untilDeleted(
  store: Store<string>,
  selector: Selector,
  options: Patience & { from: number },
): Promise<void> {
  return untilChanged(store, selector, { ...options, only: "delete" });
}

/** Resolves when a change of this kind has, or may have, happened at or after revision `from`, to `keys` if given. */
export async function untilChanged<Value>(
  store: Store<Value>,
  selector: Selector,
  options: Patience & { from: number; only?: "put" | "delete"; keys?: ReadonlySet<string> },
): Promise<void> {
  const { from, only, signal } = options;
  const { closings } = store;
  const { timeoutMilliseconds = LIMITS.clientTimeoutMilliseconds } = store.scope.client;
  const outageMillisecondsMax = options.isUnbounded ? timeoutMilliseconds : undefined;
  try {
    const watch = store.watch(selector, {
      fromRevision: from,
      only,
      signal,
      outageMillisecondsMax,
    });
    for await (const { key } of watch) {
      if (options.keys?.has(key) ?? true) return;
    }
  } catch (error) {
    // The history was compacted, so the waiter must check again.
    if (!(error instanceof CompactedError)) throw error;
  }
  throwIfAborted(signal);
  if (store.closings !== closings) throw closedError();
}
