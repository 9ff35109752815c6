/**
 * An outbox for offline writes: it stores them locally, and sends them when the cluster is
 * reachable.
 *
 * Guarantees:
 *
 * 1. Once `put`, `delete` or `txn` has resolved, the write survives reloads and crashes, if the
 * storage does.
 * 2. A write is applied at most once, however late it is sent and however often its response is
 * lost. It is applied exactly once if its conditions hold when the cluster evaluates them.
 * 3. Writes are evaluated in the order in which they were stored.
 * 4. A write that is not applied stays in `refused`, with its reason, until the app discards it.
 * 5. Nothing depends on the local clock.
 *
 * Deduplication. The outbox has a marker key in the cluster. A write is one transaction that
 * compares the marker with the ledger's value (`mark`), applies the write, and sets the marker to
 * the write's ID. IDs are random, so no value repeats, and at most one of the transactions that
 * compare with one `mark` takes effect. The ledger changes `mark` only when the first waiting write
 * finishes, so all attempts of a write compare with the same value. An attempt that finds another
 * value reads the write's outcome from it.
 *
 * Order. Only the first waiting write is sent, or a batch that starts with it. The next one
 * compares with the value that names it.
 *
 * Batches save round trips after a time offline. The first writes form a batch if none touches a
 * key that an earlier one changes. One transaction with all their conditions then has the same
 * effect as sending them one by one, or none. It compares with the same `mark` as the first write
 * alone, so at most one of the two takes effect. If a condition fails, the first write is sent
 * alone. The ledger records the batch before it is sent, and the marker names it, so whoever reads
 * the marker knows what was applied.
 *
 * Several tabs. Each changes the ledger by compare-and-swap, and none of the above depends on who
 * sends.
 *
 * Limits. The marker expires half a year after the last write. A write whose response was lost then
 * becomes `unknown` and is not sent again; unsent writes get a new marker. A marker that names a
 * foreign write means that the storage was copied or restored. All waiting writes then become
 * `unknown`, because the other copy may have applied them. `outbox-ledger.ts` describes a full
 * storage.
 */
import { RpcError } from "../../../api/errors.ts";
import type { StatusName } from "../../../api/errors.ts";
import { hexOf } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { messageOf } from "../../../base/message-of.ts";
import { bytesFrom, checkOptions, invalid, refuse } from "../../../api/arguments.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { backoff } from "../../../transport/retry-loop.ts";
import {
  cancelledError,
  closedError,
  isClosed,
  pickCallOptions,
} from "../../../transport/caller.ts";
import { KeySpace } from "../../client/data/keys.ts";
import type { Key, Selector } from "../../client/data/keys.ts";
import { put, remove, txnOp } from "../../client/data/operations.ts";
import type {
  Condition,
  PutOperation,
  PutOptions,
  RemoveOperation,
} from "../../client/data/operations.ts";
import { ownRequest } from "../../client/store/own-request.ts";
import { getMany } from "../../client/store/many-keys.ts";
import { throwIfAborted, boundedWait } from "../../../transport/signals.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { Store } from "../../client/store/store.ts";
import { Entry, bytes } from "../../client/data/values.ts";
import { browserOutbox } from "./outbox-database.ts";
import { Ledger, randomId, sizeOf } from "./outbox-ledger.ts";
import type { LedgerDraft, KeptWrite, OutboxWriteState, Position } from "./outbox-ledger.ts";
import { Marker, parseMark, failedMark } from "./outbox-marker.ts";
import type { Decision } from "./outbox-marker.ts";
import { keptCondition, keptOperation } from "./outbox-operations.ts";
import type { OutboxOperation } from "./outbox-operations.ts";
import {
  batchOf,
  restartMarker,
  changes,
  discard,
  enqueue,
  isOtherCluster,
  leaveCluster,
  prepare,
  separate,
  settleSent,
} from "./outbox-rules.ts";
import type { NewWrite, Verdict } from "./outbox-rules.ts";
import type { OutboxStorage } from "./outbox-storage.ts";
import { TXN_OPS, BATCH_WRITES, RETRY_MILLISECONDS_MAX } from "./outbox-limits.ts";
import { Opaque } from "../../client/data/opaque.ts";

export { memoryOutbox } from "./outbox-storage.ts";
export type { OutboxChange, OutboxRows, OutboxStorage } from "./outbox-storage.ts";

/** Options of `openOutbox`. */
export interface OutboxOptions {
  /**
   * The outbox's name. Use one per user, so that nobody's writes are sent with the next user's
   * permissions.
   */
  readonly name: string;
  /**
   * Where the writes are kept; IndexedDB by default. Outside browsers, pass `memoryOutbox()` or
   * your own.
   */
  readonly storage?: OutboxStorage | undefined;
  /**
   * The prefix of the outboxes' marker keys; "outbox/" by default. Users need read and write
   * permission on it.
   */
  readonly markers?: string | undefined;
  /**
   * Whether to call `navigator.storage.persist()`, so that the browser doesn't evict waiting writes;
   * true by default. Firefox prompts the user. `isPersistent` has the result.
   */
  readonly persist?: boolean | undefined;
  /** Closes the outbox when it aborts. Waiting writes stay in the storage. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout of each request, after which the outbox reports `trouble` and retries. */
  readonly timeoutMilliseconds?: number | undefined;
  /** A W3C `traceparent` header for the outbox's requests. */
  readonly traceparent?: string | undefined;
}

/**
 * Options of every write. `signal` and `timeoutMilliseconds` limit the wait for the storage; to cancel
 * a stored write, discard it. `traceparent` is stored, and sent with the write.
 */
export interface DependencyOptions extends WaitOptions {
  /**
   * An earlier write of this outbox, or its ID. This write applies only if that one did, and its
   * keys are unchanged since.
   */
  readonly after?: string | { readonly id: string } | undefined;
}

/** Options of a write to a single key. */
export interface OneKeyOptions extends DependencyOptions {
  /**
   * Applies the write only if nobody else has changed the key since this revision; 0 means that it
   * must not exist. This outbox's own writes with the same `ifRevision` don't count as changes.
   */
  readonly ifRevision?: number | undefined;
}

/** Options of `Outbox.put`. */
export type OutboxPutOptions = OneKeyOptions & Pick<PutOptions, "ttl" | "keepLease" | "adds">;

/** A transaction for an outbox: conditions, and puts or deletes. */
export interface OutboxTransaction<Value> {
  readonly if?: readonly Condition[] | undefined;
  readonly do: readonly OutboxOperation<Value>[];
}

/** An immutable snapshot of a write. A later state is a different object. */
export interface OutboxWrite<Value> {
  /** The write's ID, which is stable across reloads. */
  readonly id: string;
  /** Whether the write still waits, or how it ended. */
  readonly state: OutboxWriteState;
  /**
   * The puts and deletes. It is empty once the write is applied or discarded, except in `unseen`.
   */
  readonly do: readonly (PutOperation<Value> | RemoveOperation)[];
  /** The revision at which the write was applied. */
  readonly revision?: number | undefined;
  /** Why the write is refused or unknown. */
  readonly reason?: RpcError | undefined;
  /** The ID of the write that it depends on. */
  readonly after?: string | undefined;
  /**
   * For a write that the cluster refused, the current entries of its keys. Keys that don't exist
   * are omitted.
   */
  readonly current: readonly Entry<Value>[];
}

type WaitLimits = Pick<WaitOptions, "signal" | "timeoutMilliseconds">;

/** Errors that are caused by the write itself, provided that the marker is writable. */
const FINAL: readonly StatusName[] = [
  "invalidArgument",
  "notFound",
  "alreadyExists",
  "permissionDenied",
  "failedPrecondition",
  "outOfRange",
];

/**
 * Opens an outbox, which stores writes locally and sends them in order when the cluster is
 * reachable. Each is applied at most once.
 *
 * @example
 * ```ts
 * const outbox = await openOutbox(store, { name: user.id });
 * const write = await outbox.put("notes/1", text, { ifRevision: note.modRevision });
 * const { state, reason, current } = await outbox.settled(write);
 * ```
 * @throws {RpcError} `invalidArgument` if there is neither IndexedDB nor a `storage`.
 */
export async function openOutbox<Value>(
  store: Store<Value>,
  options: OutboxOptions,
): Promise<Outbox<Value>> {
  checkOptions(options, ["name", "storage", "markers", "persist"]);
  const { name, markers = "outbox/" } = options;
  for (const [field, text] of Object.entries({ name, markers })) {
    if (typeof text !== "string" || text === "") refuse(field, "a non-empty string", text);
  }
  const { signal, timeoutMilliseconds, traceparent } = options;
  throwIfAborted(signal);
  const hasDefaults = (timeoutMilliseconds ?? traceparent) !== undefined;
  const sender = hasDefaults ? store.withDefaults({ timeoutMilliseconds, traceparent }) : store;
  const outbox = new Outbox(sender, options.storage ?? browserOutbox(name), markers);
  await outbox.open(options.persist ?? true, signal);
  return outbox;
}

/** A durable queue of writes, as `openOutbox` returns it. */
export class Outbox<Value> extends Opaque implements AsyncDisposable {
  readonly #store: Store<Value>;
  readonly #bytes: Store<Bytes>;
  readonly #storage: OutboxStorage;
  readonly #markers: string;
  readonly #marker: Marker;
  readonly #ledger: Ledger;
  readonly #listeners = new Set<() => void>();
  #waiting: readonly OutboxWrite<Value>[] = [];
  #refused: readonly OutboxWrite<Value>[] = [];
  readonly #shown = new WeakMap<KeptWrite, OutboxWrite<Value>>();
  #trouble: RpcError | undefined;
  #closed = false;
  #offSignal: (() => void) | undefined;
  readonly #signIns: number;
  readonly #request = ownRequest("an outbox");
  #isPersistent: boolean | undefined;
  /** The writes that were applied while this outbox was open, with the values that the ledger drops. */
  #applied: readonly OutboxWrite<Value>[] = [];
  /** Whether the cluster has responded since the last failure. */
  #reached = false;
  /** The current batch size. It drops after a failed batch and then grows again. */
  #batchSize = BATCH_WRITES;
  /** Wakes the send loop; undefined while that is running. */
  #wake: (() => void) | undefined;
  /** Whether a write was added while the send loop was running. */
  #again = false;
  /** Whether the send loop sleeps because nothing waits. */
  #isIdle = false;

  /**
   * Apps call `openOutbox`.
   * @deprecated Only the SDK uses this. @hidden
   */
  constructor(store: Store<Value>, storage: OutboxStorage, markers: string) {
    super();
    this.#store = store;
    this.#bytes = store.as(bytes);
    this.#storage = storage;
    this.#markers = markers;
    this.#signIns = store.connection.signIns;
    this.#marker = new Marker(() => this.#sameUser(), markers);
    this.#ledger = new Ledger(storage, () => this.#changed());
  }

  /**
   * Loads the stored writes and starts sending.
   * @deprecated Only the SDK uses this. @hidden
   */
  async open(persist = false, signal?: AbortSignal): Promise<void> {
    await this.#ledger.load();
    if (signal?.aborted) this.close();
    throwIfAborted(signal);
    const close = (): void => this.close();
    signal?.addEventListener("abort", close);
    this.#offSignal = () => signal?.removeEventListener("abort", close);
    // Not awaited, since the browser may wait for the user's answer.
    if (persist) void this.#persist();
    online.addEventListener?.("online", this.#retry);
    void this.#send();
  }

  /**
   * The writes that wait for the cluster, in order. It is the same array until something changes.
   */
  get pending(): readonly OutboxWrite<Value>[] {
    return this.#waiting;
  }

  /**
   * Returns the writes that data at `revision` doesn't show yet, in order: those that were applied
   * later, and the pending ones. Draw them over a live view. With `pending` alone, an item would
   * disappear between the write's response and the view's update.
   *
   * @example
   * ```ts
   * const { entries, revision } = useLive(near, "todos/");
   * const todos = overlay(entries, outbox.unseen(revision));
   * ```
   */
  unseen(revision: number): readonly OutboxWrite<Value>[] {
    return [...this.#applied.filter((write) => (write.revision ?? 0) > revision), ...this.#waiting];
  }

  /**
   * Whether the browser has agreed not to evict the storage. It is undefined until it has answered,
   * or if it wasn't asked.
   */
  get isPersistent(): boolean | undefined {
    return this.#isPersistent;
  }

  /**
   * The writes that were not, or may not have been, applied. They stay until they are discarded.
   */
  get refused(): readonly OutboxWrite<Value>[] {
    return this.#refused;
  }

  /**
   * The last known obstacle: offline, signed out, no permission for the marker, or a full storage.
   */
  get trouble(): RpcError | undefined {
    return this.#trouble;
  }

  /**
   * Calls `changed` after each change of `pending`, `refused` or `trouble`. Returns a function that
   * unsubscribes.
   */
  subscribe(changed: () => void): () => void {
    const listener = (): void => changed();
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * Queues a put. Resolves once it is stored locally, not when it is applied.
   *
   * @throws {RpcError} `resourceExhausted` if the outbox or its storage is full.
   */
  async put(key: Key, value: Value, options: OutboxPutOptions = {}): Promise<OutboxWrite<Value>> {
    checkOptions(options, ["ttl", "keepLease", "adds", "ifRevision", "after"]);
    const { ttl, keepLease, adds } = options;
    return this.#keep({ do: [put(key, value, { ttl, keepLease, adds })] }, options);
  }

  /** Queues an addition to a counter, like `put`. `ttl` counts from the write that creates the key. */
  async increment(
    key: Key,
    by: number | bigint = 1,
    options: OneKeyOptions & Pick<PutOptions, "ttl"> = {},
  ): Promise<OutboxWrite<Value>> {
    checkOptions(options, ["ttl", "ifRevision", "after"]);
    return this.#keep({ do: [this.#store.op.increment(key, by, { ttl: options.ttl })] }, options);
  }

  /** Queues a delete, like `put`. */
  async delete(selector: Selector, options: OneKeyOptions = {}): Promise<OutboxWrite<Value>> {
    checkOptions(options, ["ifRevision", "after"]);
    if (options.ifRevision !== undefined) bytesFrom(selector, "a key with ifRevision");
    return this.#keep({ do: [remove(selector)] }, options);
  }

  /**
   * Queues a transaction, like `put`. It is applied if all its conditions hold when it reaches the
   * cluster.
   */
  async txn(
    transaction: OutboxTransaction<Value>,
    options: DependencyOptions = {},
  ): Promise<OutboxWrite<Value>> {
    checkOptions(transaction, ["if", "do"]);
    checkOptions(options, ["after"]);
    return this.#keep(transaction, options);
  }

  /**
   * Resolves with the write's final state. It waits through any outage, unless `options` limit it.
   *
   * @throws {RpcError} `notFound` if the outbox no longer knows the write.
   */
  settled(
    write: string | { readonly id: string },
    options: WaitLimits = {},
  ): Promise<OutboxWrite<Value>> {
    return boundedWait(options, (signal) => this.#untilSettled(idOf(write), signal));
  }

  async #untilSettled(id: string, signal: AbortSignal | undefined): Promise<OutboxWrite<Value>> {
    for (;;) {
      const kept = this.#ledger.state.find(id);
      if (kept === undefined) {
        const text = "the outbox doesn't know this write: it ended long ago, or was discarded";
        throw new RpcError("notFound", text, { code: "outboxWriteNotFound" });
      }
      if (kept.state !== "waiting") return this.#show(kept);
      this.#assertOpen();
      await this.#nextChange(signal);
    }
  }

  /**
   * Sends now, and resolves when no write waits.
   *
   * @throws {RpcError} The obstacle, as in `trouble`.
   */
  async flush(): Promise<void> {
    this.#setTrouble(undefined);
    this.#retry();
    while (this.#waiting.length > 0) {
      this.#assertOpen();
      await this.#nextChange();
      if (this.#trouble !== undefined && this.#waiting.length > 0) throw this.#trouble;
    }
  }

  /**
   * Removes a refused write, or cancels a waiting one. A write that may already have reached the
   * cluster keeps waiting until its outcome is known: `settled` then reports `discarded` or
   * `applied`.
   */
  async discard(write: string | { readonly id: string }): Promise<void> {
    const id = idOf(write);
    // Another tab may be sending it, and a full storage can't announce that.
    await this.#ledger.load();
    await this.#ledger.change((draft) => discard(draft, id), { removes: id });
    this.#retry();
  }

  /** Stops sending. Waiting writes stay in the storage. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#offSignal?.();
    online.removeEventListener?.("online", this.#retry);
    this.#retry();
    this.#notify();
    this.#storage.close?.();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  async #keep(
    { if: asked = [], do: operations }: OutboxTransaction<Value>,
    options: OneKeyOptions,
  ): Promise<OutboxWrite<Value>> {
    const { ifRevision, after, traceparent } = options;
    this.#assertOpen();
    if (!Array.isArray(operations) || operations.length === 0) {
      throw invalid("a write of an outbox puts or deletes something");
    }
    const { view } = this.#store;
    if (!Array.isArray(asked)) refuse("if", "an array", asked);
    const conditions = (asked as readonly Condition[]).map((each) => keptCondition(view, each));
    const encoded = (operations as readonly OutboxOperation<Value>[]).map((each) =>
      keptOperation(view, each),
    );
    // Run the store's validation before anything is stored.
    txnOp({ space: new KeySpace(), codec: bytes }, { if: conditions, do: encoded });
    if (Math.max(conditions.length, encoded.length) > TXN_OPS) {
      throw invalid(`a write of an outbox has at most ${TXN_OPS} operations`);
    }
    if (changes({ do: encoded }, { prefix: this.#markers })) {
      throw invalid(`keys that begin with ${this.#markers} belong to the outbox`);
    }
    if (ifRevision !== undefined && after !== undefined) {
      throw invalid("set ifRevision or after, not both");
    }
    const size = sizeOf({ if: conditions, do: encoded });
    if (size > LIMITS.clientTxnBytes) {
      const text = `too large: ${size} bytes, a write of an outbox has at most ${LIMITS.clientTxnBytes}`;
      throw new RpcError("invalidArgument", text, { code: "requestTooLarge" });
    }
    const id = randomId();
    const rests = after === undefined ? undefined : idOf(after);
    const given = {
      id,
      if: conditions,
      do: encoded,
      bytes: size,
      ifRevision,
      after: rests,
      traceparent,
    };
    return this.#show(
      await boundedWait(pickCallOptions(options), (signal) => this.#enqueue(given, signal)),
    );
  }

  /** Stores a write. If the signal aborts while the storage is writing it, the outcome is unknown. */
  #enqueue(write: NewWrite, signal: AbortSignal | undefined): Promise<KeptWrite> {
    let hasBegun = false;
    const storing = this.#ledger.change((draft) => {
      throwIfAborted(signal);
      hasBegun = true;
      enqueue(draft, write);
      return draft.find(write.id) as KeptWrite;
    });
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(cancelledError({ write: hasBegun, cause: signal?.reason }));
      signal?.addEventListener("abort", abort, { once: true });
      storing
        .finally(() => signal?.removeEventListener("abort", abort))
        .then((kept) => {
          this.#retry();
          resolve(kept);
        })
        .catch(reject);
    });
  }

  async #persist(): Promise<void> {
    this.#isPersistent = await this.#storage.persist?.().catch(() => false);
    if (this.#isPersistent !== undefined) this.#notify();
  }

  #assertOpen(): void {
    this.#request.check();
    if (this.#store.connection.signIns !== this.#signIns) this.close();
    if (this.#closed) throw new RpcError("canceled", "the outbox was closed", { code: "closed" });
  }

  /** Returns the store for a request. After a `signIn` it throws, so nothing is sent as another user. */
  #sameUser(): Store<Bytes> {
    if (this.#store.connection.signIns !== this.#signIns) throw closedError();
    return this.#bytes;
  }

  readonly #retry = (): void => {
    this.#again = true;
    this.#wake?.();
  };

  /** The send loop, which runs until the outbox is closed. */
  async #send(): Promise<void> {
    for (let failures = 0; !this.#closed;) {
      this.#again = false;
      const trouble = await this.#sendAll();
      if (isClosed(trouble)) this.close();
      if (this.#closed) return;
      failures = trouble === undefined ? 0 : failures + 1;
      this.#setTrouble(trouble);
      const isDone = failures === 0 && this.#waiting.length === 0;
      if (!this.#again && (isDone || failures > 0)) await this.#pause(failures);
    }
  }

  /** Backs off after a failure; otherwise sleeps until the next write. */
  async #pause(failures: number): Promise<void> {
    // The store has already retried for some seconds before each failure.
    const share = backoff(failures, Math.random()) / BACKOFF_MILLISECONDS_MAX;
    const milliseconds = share * RETRY_MILLISECONDS_MAX;
    this.#isIdle = failures === 0;
    await new Promise<void>((resolve) => {
      const timer = this.#isIdle ? undefined : setTimeout(() => this.#wake?.(), milliseconds);
      this.#wake = () => {
        if (timer !== undefined) clearTimeout(timer);
        resolve();
      };
    });
    this.#wake = undefined;
    this.#isIdle = false;
  }

  #setTrouble(trouble: RpcError | undefined): void {
    if (trouble === this.#trouble) return;
    this.#trouble = trouble;
    this.#notify();
  }

  /** Sends all waiting writes. Returns the error that stopped it, if any. */
  async #sendAll(): Promise<RpcError | undefined> {
    try {
      const work = async (): Promise<void> => {
        for (;;) {
          const write = this.#ledger.state.writes.find(({ state }) => state === "waiting");
          if (write === undefined || this.#closed) return;
          await this.#advance(this.#ledger.state.place, write);
        }
      };
      if (this.#waiting.length > 0) await (this.#storage.alone?.(work) ?? work());
      await this.#ledger.catchUp();
      return undefined;
    } catch (error) {
      this.#reached = false;
      if (!(error instanceof RpcError)) {
        return new RpcError("internal", messageOf(error), { code: "internal", cause: error });
      }
      if (error.status !== "permissionDenied") return error;
      // This is about the marker: a write that is itself denied ends as refused.
      const text = `outboxes need to read and write keys that begin with ${this.#markers}`;
      return new RpcError(error.status, `${text}: ${error.message}`, {
        code: error.code,
        cause: error,
      });
    }
  }

  /** Records progress in sending, which must go on when the storage is full. */
  #record(edit: (draft: LedgerDraft) => void): Promise<void> {
    return this.#ledger.change(edit, "defer");
  }

  /** Takes the next step for the first waiting write. */
  async #advance(place: Position, write: KeptWrite): Promise<void> {
    if (!this.#reached) {
      // Probe first, so that no write is marked as sent while the cluster is unreachable.
      await this.#marker.find(place);
      this.#reached = true;
      return;
    }
    if (!place.begun) return this.#begin(place);
    if (!write.sent) return this.#record((draft) => prepare(draft, this.#batchSize));
    const decision = write.withdrawn
      ? await this.#marker.close(place, write, "discarded")
      : await this.#decide(place, write);
    if (!decision.isDecided) return this.#lost(place, decision.found);
    const verdict = await this.#verdictOf(write, decision);
    const more = Math.min(2 * this.#batchSize, BATCH_WRITES);
    this.#batchSize = verdict.state === "applied" ? more : 1;
    // Clear this first, so that a listener never sees a finished write next to an old error.
    this.#setTrouble(undefined);
    await this.#record((draft) => settleSent(draft, write.id, verdict));
  }

  async #verdictOf(
    write: KeptWrite,
    { mark, revision }: Extract<Decision, { readonly isDecided: true }>,
  ): Promise<Verdict> {
    const { how, reason } = parseMark(mark);
    if (how !== "refused") return { state: how, mark, revision };
    return { state: how, mark, reason, current: await this.#currentOf(write) };
  }

  async #begin(place: Position): Promise<void> {
    const { mark, cluster } = await this.#marker.begin(place);
    if (mark !== place.mark) return this.#lost(place, mark);
    await this.#checkCluster(cluster);
    await this.#record((draft) => {
      if (draft.place.mark === mark) draft.place = { ...draft.place, begun: true, cluster };
    });
  }

  async #decide(place: Position, write: KeptWrite): Promise<Decision> {
    const batch = batchOf(this.#ledger.state, write);
    const most = this.#batchSize;
    if (batch.length > 1 && most > 1 && !batch.some(({ withdrawn }) => withdrawn)) {
      // If this fails for any reason, such as a message size limit, the first write goes alone
      // next.
      this.#batchSize = 1;
      const decision = await this.#applyBatch(place, batch);
      if (decision !== undefined) {
        this.#batchSize = most;
        return decision;
      }
    }
    try {
      return await this.#marker.decide(place, write);
    } catch (error) {
      if (!(error instanceof RpcError) || !FINAL.includes(error.status)) throw error;
      // If the marker is writable, the error was about the write. An earlier attempt may have been
      // applied.
      return this.#marker.close(place, write, failedMark(error));
    }
  }

  /** Returns undefined if the writes can't be applied together. */
  async #applyBatch(place: Position, batch: readonly KeptWrite[]): Promise<Decision | undefined> {
    try {
      return await this.#marker.applyBatch(place, batch);
    } catch (error) {
      if (error instanceof RpcError && FINAL.includes(error.status)) return undefined;
      throw error;
    }
  }

  /** Handles a marker that differs from what the ledger expects. */
  async #lost(place: Position, found: string | undefined): Promise<void> {
    // Usually another tab has sent the write.
    await this.#ledger.load();
    if (found !== undefined) {
      return this.#record((draft) => separate(draft, place.mark, found));
    }
    await this.#checkCluster(await this.#marker.cluster());
    await this.#record((draft) => restartMarker(draft, place.mark));
  }

  async #checkCluster(cluster: string | undefined): Promise<void> {
    await this.#record((draft) => leaveCluster(draft, cluster));
    if (!isOtherCluster(this.#ledger.state.place, cluster)) return;
    const text =
      "the waiting writes were made for a different cluster, or this one was restored to an " +
      "older state: nothing is sent until that cluster is back, or the writes are discarded";
    throw new RpcError("failedPrecondition", text, { code: "outboxOfOtherCluster" });
  }

  /** Reads the current entries of a refused write's keys; none if the read is denied. */
  async #currentOf(write: KeptWrite): Promise<readonly KeyValue[]> {
    const selectors = [
      ...write.if.map((condition) => condition.key),
      ...write.do.map((op) => (op.kind === "put" ? op.key : op.selector)),
    ];
    const keys = new Map(
      selectors.filter(isKey).map((key) => [hexOf(bytesFrom(key, "a key")), key] as const),
    );
    try {
      const entries = await getMany(this.#sameUser(), [...keys.values()]);
      return entries.flatMap((entry) => {
        if (entry === undefined) return [];
        const { keyBytes, createRevision, modRevision, version, lease } = entry;
        return { key: keyBytes, value: entry.bytes, createRevision, modRevision, version, lease };
      });
    } catch (error) {
      if (error instanceof RpcError && FINAL.includes(error.status)) return [];
      throw error;
    }
  }

  /**
   * Returns the app's view of a write, which is the same object as long as the write is unchanged.
   */
  #show(kept: KeptWrite): OutboxWrite<Value> {
    const known = this.#shown.get(kept);
    if (known !== undefined) return known;
    const { id, state, revision, reason, after, current = [] } = kept;
    const { codec } = this.#store;
    const shown = {
      id,
      state,
      // Decode lazily: an older version of the app may have stored another type of value.
      get do(): OutboxWrite<Value>["do"] {
        if (state === "applied" || state === "discarded") return [];
        return kept.do.map((op) =>
          op.kind === "put" ? put(op.key, codec.decode(op.value), op.options) : op,
        );
      },
      revision,
      reason:
        reason &&
        new RpcError(reason.status, reason.message, {
          code: state === "unknown" ? "writeUnsettled" : "outboxWriteRefused",
        }),
      after,
      current: current.map((kv) => new Entry(kv, new KeySpace(), codec)),
    };
    this.#shown.set(kept, shown);
    return shown;
  }

  #changed(): void {
    const writes = this.#ledger.state.writes;
    const shown = (...states: OutboxWriteState[]): readonly OutboxWrite<Value>[] =>
      writes.filter(({ state }) => states.includes(state)).map((write) => this.#show(write));
    const byId = new Map(writes.map((write) => [write.id, write]));
    const applied = this.#waiting.flatMap((before): OutboxWrite<Value>[] => {
      const { state, revision } = byId.get(before.id) ?? {};
      if (state !== "applied") return [];
      return [
        {
          id: before.id,
          state,
          revision,
          current: [],
          get do() {
            return before.do;
          },
        },
      ];
    });
    this.#applied = [...this.#applied.filter(({ id }) => byId.has(id)), ...applied];
    this.#waiting = shown("waiting");
    this.#refused = shown("refused", "unknown");
    // Another tab may have added a write and closed before sending it.
    if (this.#isIdle && this.#waiting.length > 0) this.#wake?.();
    this.#notify();
  }

  #notify(): void {
    // Use a microtask each, so that a listener that throws affects neither the outbox nor the
    // others.
    for (const listener of this.#listeners) queueMicrotask(listener);
  }

  /** Resolves at the next change, or when the signal aborts. */
  #nextChange(signal?: AbortSignal): Promise<void> {
    throwIfAborted(signal);
    return new Promise((resolve) => {
      const wake = (): void => {
        stop();
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const stop = this.subscribe(wake);
      signal?.addEventListener("abort", wake);
    });
  }
}

function isKey(selector: Selector): selector is Key {
  return typeof selector === "string" || selector instanceof Uint8Array;
}

function idOf(write: string | { readonly id: string }): string {
  const id = typeof write === "string" ? write : (Object(write) as { id?: unknown }).id;
  return typeof id === "string" ? id : refuse("a write", "one of the outbox, or its id", write);
}

/** Browsers fire "online" when they regain the network; other runtimes have no such event. */
const online = globalThis as unknown as {
  addEventListener?(type: "online", listener: () => void): void;
  removeEventListener?(type: "online", listener: () => void): void;
};
