/**
 * The server-side Lock and Election services of etcd, for clients without recipes of their own.
 * Both are queues of keys in the layout of etcd's Go package `concurrency`, so that its users,
 * `etcdctl lock` and Quorate's recipes wait in the same queue:
 *
 *     <name>/<lease in hexadecimal>  ->  the candidate's value; empty for a lock
 *
 * The key that was created first holds the lock, or is the leader, until it is deleted or its lease
 * ends.
 *
 * A caller that disconnects while it waits leaves the queue. If its member stops, it keeps its
 * position, and resumes it by calling another member with the same lease.
 */
import { rpcError, type RpcError } from "../../../api/errors.ts";
import { OverloadError } from "../../../api/limit-error.ts";
import { EMPTY, concatBytes, hexOf, prefixEnd, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { ownKeyValue } from "../../../base/key-value.ts";
import { wholeRange } from "../../../mvcc/types.ts";
import type { KeyValue, RangeQuery } from "../../../mvcc/types.ts";
import type { Op, TxnOp } from "../../../wire/command.ts";
import { budgetError } from "../watch/watch-budget.ts";
import { OWN_CALL } from "../../services.ts";
import type {
  CallContext,
  Header,
  OpResult,
  Services,
  WatchCreate,
  WatchResponse,
} from "../../services.ts";

/** The TTL of the lease for a caller that names none (etcd's `defaultSessionTTL`). Nobody renews it. */
const SESSION_SECONDS = 60n;

export interface LeaderKey {
  readonly name: Bytes;
  readonly key: Bytes;
  /** The key's create revision. */
  readonly revision: number;
  readonly lease: bigint;
}

export interface LeaderResponse {
  readonly header: Header;
  readonly kv: KeyValue;
}

/** A key in its queue. */
interface LockKey {
  readonly key: Bytes;
  readonly lease: bigint;
  readonly createRevision: number;
  readonly header: Header;
  /** The key's former state, if it existed already. */
  readonly before: KeyValue | undefined;
}

type Needed = Pick<Services, "kv" | "lease" | "watch">;

/** Each attempt waits in the write queue for seconds, so these outlast a peak of a minute. */
const WITHDRAWALS_MAX = 30;

export class LockService {
  readonly #services: Needed;

  constructor(services: Needed) {
    this.#services = services;
  }

  /** Resolves once the lease holds the lock, or at once if it already does. */
  async lock(
    { name, lease }: { readonly name: Bytes; readonly lease: bigint },
    call: CallContext,
  ): Promise<{ header: Header; key: Bytes }> {
    const caller = new Caller(call);
    const place = await this.#enter({ name, lease, value: EMPTY }, call);
    const header = await this.#reachFront(name, place, caller);
    if (header === undefined) throw rpcError("lockSessionExpired");
    return { header, key: place.key };
  }

  async unlock(key: Bytes, call: CallContext): Promise<{ header: Header }> {
    const op = { kind: "deleteRange", key, rangeEnd: EMPTY, previousKv: false } as const;
    return this.#services.kv.deleteRange(op, call);
  }

  /** Resolves once the lease's candidate is the leader. */
  async campaign(
    { name, lease, value }: { readonly name: Bytes; readonly lease: bigint; readonly value: Bytes },
    call: CallContext,
  ): Promise<{ header: Header; leader: LeaderKey }> {
    const caller = new Caller(call);
    const place = await this.#enter({ name, lease, value }, call);
    const { key, createRevision: revision } = place;
    const leader = { name, key, revision, lease: place.lease };
    if (place.before !== undefined) await this.proclaim({ leader, value }, call);
    const reached = await this.#reachFront(name, place, caller);
    if (reached === undefined) throw rpcError("electionNotLeader");
    return { header: place.header, leader };
  }

  /** Sets a new value for the leader. */
  async proclaim(
    { leader, value }: { readonly leader: LeaderKey; readonly value: Bytes },
    call: CallContext,
  ): Promise<{ header: Header }> {
    const { header, succeeded } = await this.#ifIn(
      leader,
      putOf(leader.key, value, leader.lease),
      call,
    );
    if (!succeeded) throw rpcError("electionNotLeader");
    return { header };
  }

  /** Makes the next candidate the leader. Has no effect if the caller is no longer the leader. */
  async resign(leader: LeaderKey, call: CallContext): Promise<{ header: Header }> {
    const { header } = await this.#ifIn(leader, removalOf(leader.key), call);
    return { header };
  }

  async leader(name: Bytes, call: CallContext): Promise<LeaderResponse> {
    const { header, kvs } = await this.#range({ ...queueOf(name), ...FIRST }, call);
    const [kv] = kvs;
    if (kv === undefined) throw rpcError("electionNoLeader");
    return { header, kv };
  }

  /** Streams the current leader, and then each new leader or value. Returns the stream's handle. */
  observe(name: Bytes, sink: LeaderSink, call: CallContext): LeaderWatch {
    const watch = new LeaderWatch(sink);
    const line = queueOf(name);
    const follow = async (): Promise<void> => {
      const { header, kvs } = await this.#range(line, call);
      if (watch.isOver) return;
      watch.begin(header, kvs);
      const stream = this.#services.watch.open(
        {
          send: (response) => {
            if (response.canceled) {
              stream.close();
              const refusal = budgetError(response);
              // Otherwise the watch's start revision was compacted, so the queue is read again.
              if (refusal !== undefined) watch.fail(refusal);
              else follow().catch((error: unknown) => watch.fail(error));
              return true;
            }
            return watch.handle(response);
          },
          end: (error) => watch.fail(error),
        },
        call,
      );
      watch.stream = stream;
      stream.create(watchOf(line, header.revision + 1));
    };
    follow().catch((error: unknown) => watch.fail(error));
    return watch;
  }

  /** Enqueues the caller, or finds the key that its lease already has in the queue. */
  async #enter(
    { name, lease, value }: { readonly name: Bytes; readonly lease: bigint; readonly value: Bytes },
    call: CallContext,
  ): Promise<LockKey> {
    const id =
      lease !== 0n
        ? lease
        : (await this.#services.lease.grant({ id: 0n, ttlSeconds: SESSION_SECONDS }, call)).id;
    const key = concatBytes(name, utf8(`/${id.toString(16)}`));
    const txn: TxnOp = {
      kind: "txn",
      compares: [createdAt(key, 0)],
      success: [putOf(key, value, id)],
      failure: [{ kind: "range", ...wholeRange(key, EMPTY) }],
    };
    const { header, results } = await this.#services.kv.txn(txn, { serializable: false }, call);
    const before = firstOf(results[0]);
    const createRevision = before?.createRevision ?? header.revision;
    return { key, lease: id, createRevision, header, before };
  }

  /**
   * Waits until no older key is in the queue. Returns undefined if the caller's own key has expired
   * with its lease.
   */
  async #reachFront(
    name: Bytes,
    { key, createRevision }: LockKey,
    caller: Caller,
  ): Promise<Header | undefined> {
    const older = { ...queueOf(name), ...LAST, maxCreateRevision: createRevision - 1 };
    const success: Op[] = [
      { kind: "range", ...older },
      { kind: "range", ...wholeRange(key, EMPTY) },
    ];
    const txn: TxnOp = { kind: "txn", compares: [], success, failure: [] };
    const { kv } = this.#services;
    let refusal: RpcError | undefined;
    while (!caller.isGone && refusal === undefined) {
      const { header, results } = await kv.txn(txn, { serializable: false }, caller.call);
      const [ahead, own] = results.map(firstOf);
      if (own?.createRevision !== createRevision) return undefined;
      if (ahead === undefined) return header;
      refusal = await this.#awaitDeletion(ahead.key, header.revision, caller);
    }
    await this.#withdraw(key, createRevision, { ...OWN_CALL, caller: caller.call.caller });
    throw refusal ?? rpcError("canceled");
  }

  /** A waiter's key blocks the lock while its lease lives, and its caller has gone. So a refusal is retried. */
  async #withdraw(key: Bytes, revision: number, call: CallContext): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        await this.#ifIn({ key, revision }, removalOf(key), call);
        return;
      } catch (error) {
        if (!(error instanceof OverloadError) || attempt === WITHDRAWALS_MAX) throw error;
      }
    }
  }

  /**
   * Resolves when the key is deleted after `revision`, when the watch is cancelled, or when the
   * caller disconnects. Resolves to an error if the caller has too many watches.
   */
  #awaitDeletion(key: Bytes, revision: number, caller: Caller): Promise<RpcError | undefined> {
    return new Promise((resolve, reject) => {
      const stream = this.#services.watch.open(
        {
          send: (response) => {
            if (response.canceled || response.events.length > 0) over(budgetError(response));
            return true;
          },
          end: reject,
        },
        caller.call,
      );
      const over = (refusal?: RpcError): void => {
        stream.close();
        resolve(refusal);
      };
      caller.onDisconnect(() => over());
      stream.create({ ...watchOf({ key, rangeEnd: EMPTY }, revision + 1), noPut: true });
    });
  }

  /** Runs `op` if the key still has this create revision. */
  #ifIn({ key, revision }: Pick<LeaderKey, "key" | "revision">, op: Op, call: CallContext) {
    const txn = {
      kind: "txn",
      compares: [createdAt(key, revision)],
      success: [op],
      failure: [],
    } as const;
    return this.#services.kv.txn(txn, { serializable: false }, call);
  }

  #range(query: RangeQuery, call: CallContext) {
    return this.#services.kv.range(query, { serializable: false }, call);
  }
}

/** Tracks whether a caller has disconnected before its response. */
class Caller {
  readonly call: CallContext;
  isGone = false;
  #tell: (() => void) | undefined;

  constructor(call: CallContext) {
    this.call = call;
    call.onCancel(() => {
      this.isGone = true;
      this.#tell?.();
    });
  }

  /** Sets the callback for the caller's disconnect, replacing any earlier one. */
  onDisconnect(tell: () => void): void {
    this.#tell = tell;
    if (this.isGone) tell();
  }
}

export interface LeaderSink {
  /** Queues a response. False is backpressure: the watch pauses until it is resumed. */
  send(response: LeaderResponse): boolean;
  end(error: unknown): void;
}

/** Watches the keys of a queue, and reports the oldest. */
export class LeaderWatch {
  readonly #sink: LeaderSink;
  readonly #line = new Map<string, KeyValue>();
  #leader: KeyValue | undefined;
  stream: { resume(): void; close(): void } | undefined;
  isOver = false;

  constructor(sink: LeaderSink) {
    this.#sink = sink;
  }

  begin(header: Header, kvs: readonly KeyValue[]): void {
    this.#line.clear();
    for (const kv of kvs) this.#line.set(hexOf(kv.key), ownKeyValue(kv));
    this.#tell(header);
  }

  /** Handles a watch response. Returns false if the sink is full. */
  handle({ header, events }: Pick<WatchResponse, "header" | "events">): boolean {
    let isRoom = true;
    for (const { type, kv } of events) {
      if (type === "put") this.#line.set(hexOf(kv.key), ownKeyValue(kv));
      else this.#line.delete(hexOf(kv.key));
      isRoom = this.#tell({ ...header, revision: kv.modRevision }) && isRoom;
    }
    return isRoom;
  }

  resume(): void {
    this.stream?.resume();
  }

  close(): void {
    this.isOver = true;
    this.stream?.close();
  }

  fail(error: unknown): void {
    if (this.isOver) return;
    this.isOver = true;
    this.#sink.end(error);
  }

  #tell(header: Header): boolean {
    const before = this.#leader;
    const kept = before === undefined ? undefined : this.#line.get(hexOf(before.key));
    const isSame = kept !== undefined && kept.createRevision === before?.createRevision;
    this.#leader = isSame ? kept : this.#oldest();
    const { modRevision } = this.#leader ?? {};
    if (this.#leader === undefined || modRevision === before?.modRevision) return true;
    return this.#sink.send({ header, kv: this.#leader });
  }

  #oldest(): KeyValue | undefined {
    let oldest: KeyValue | undefined;
    for (const kv of this.#line.values()) {
      if (oldest === undefined || kv.createRevision < oldest.createRevision) oldest = kv;
    }
    return oldest;
  }
}

const FIRST = { limit: 1, sortTarget: "create", sortOrder: "ascend" } as const;
const LAST = { limit: 1, sortTarget: "create", sortOrder: "descend" } as const;

/** Returns the first key-value of a range result. */
function firstOf(result: OpResult | undefined): KeyValue | undefined {
  return result?.kind === "range" ? result.result.kvs[0] : undefined;
}

/** Returns the range of all keys in the queue with this name. */
function queueOf(name: Bytes): RangeQuery {
  const prefix = concatBytes(name, utf8("/"));
  return wholeRange(prefix, prefixEnd(prefix) ?? EMPTY);
}

function createdAt(key: Bytes, revision: number): TxnOp["compares"][number] {
  return { target: "create", result: "equal", key, rangeEnd: EMPTY, operand: BigInt(revision) };
}

function putOf(key: Bytes, value: Bytes, lease: bigint): Op {
  const plain = { previousKv: false, ignoreValue: false, ignoreLease: false };
  return { kind: "put", key, value, lease, ...plain };
}

function removalOf(key: Bytes): Op {
  return { kind: "deleteRange", key, rangeEnd: EMPTY, previousKv: false };
}

function watchOf(range: Pick<RangeQuery, "key" | "rangeEnd">, startRevision: number): WatchCreate {
  const { key, rangeEnd } = range;
  const plain = { progressNotify: false, noPut: false, noDelete: false, previousKv: false };
  return { key, rangeEnd, startRevision, ...plain, watchId: 0n, fragment: false };
}
