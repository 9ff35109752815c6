/**
 * Atomic read-modify-write operations on one key. `Store` offers each as a method, and documents it
 * there.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { bytesFrom, checkOptions, refuse, textFrom } from "../../../api/arguments.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Key } from "../data/keys.ts";
import { get, key as keyIs, put } from "../data/operations.ts";
import type { ExpiryOptions, PutOptions } from "../data/operations.ts";
import type { BasicStore, Written } from "../data/basic-store.ts";
import { Entry, text } from "../data/values.ts";
import { runUntilCommitted } from "../transactions/stm-retry.ts";
import type { WaitOptions } from "../../../transport/signals.ts";

/** The key was not in the state that `create` or `replace` required. Nothing was written. */
export class ConflictError extends RpcError {
  /** The key's actual `modRevision`; 0 if it does not exist. */
  readonly modRevision: number;

  constructor(wanted: number, modRevision: number) {
    const [status, found] =
      wanted === 0
        ? (["alreadyExists", "the key exists"] as const)
        : (["failedPrecondition", "the key was changed or deleted"] as const);
    super(status, `${found}: nothing was written`, {
      code: wanted === 0 ? "keyExists" : "keyChanged",
    });
    this.modRevision = modRevision;
  }
}

/** @deprecated Use the method `store.create`. */
export function create<Value>(
  store: BasicStore<Value>,
  key: Key,
  value: Value,
  options: ExpiryOptions & CallOptions = {},
): Promise<Written<Value>> {
  return putIf(store, { key, modRevision: 0 }, put(key, value, options));
}

/**
 * Identifies a version of a key: an `Entry`, or its key and revision as a web form may have kept
 * them.
 */
export interface Seen {
  readonly key: string;
  readonly keyBytes?: Bytes;
  readonly modRevision: number;
}

/** @deprecated Use the method `store.replace`. */
export async function replace<Value>(
  store: BasicStore<Value>,
  seen: Seen,
  value: Value,
  options: PutOptions & CallOptions = {},
): Promise<Written<Value>> {
  const { key = "", keyBytes = key, modRevision = 0 } = Object(seen) as Partial<Seen>;
  if (modRevision === 0) refuse("the entry to replace", "an entry that was read", seen);
  const keepLease = options.lease === undefined && options.ttl === undefined;
  return putIf(
    store,
    { key: keyBytes, modRevision },
    put(keyBytes, value, { keepLease, ...options }),
  );
}

async function putIf<Value>(
  store: BasicStore<Value>,
  { key, modRevision }: { readonly key: Key; readonly modRevision: number },
  operation: ReturnType<typeof put<Value>>,
): Promise<Written<Value>> {
  const { succeeded, results, revision } = await store.txn(
    {
      if: [keyIs(key).modRevision.equals(modRevision)],
      do: [operation],
      // Omit the value: if the response is lost, the cluster can only replay a small one.
      else: [get(key, { keysOnly: true })],
    },
    pickCallOptions(operation.options as CallOptions),
  );
  if (succeeded) return { revision, previous: results[0].previous };
  throw new ConflictError(modRevision, results[0].entry?.modRevision ?? 0);
}

/** @deprecated Use the method `store.update`. */
export async function update<Value>(
  store: BasicStore<Value>,
  key: string,
  change: (value: Value | undefined) => Value | undefined | Promise<Value | undefined>,
  options: ExpiryOptions & WaitOptions = {},
): Promise<{ readonly value: Value | undefined; readonly revision: number }> {
  checkOptions(options, ["lease", "ttl"]);
  const { lease, ttl, ...wait } = options;
  const { view } = store;
  // This is `atomically` without `StmRun`, which every bundle of the client would otherwise carry.
  const { result, revision } = await runUntilCommitted(
    store,
    async (state) => {
      const stored = await state.stored(state.nameOf(view, textFrom(key, "a key")));
      const decoded = (): Value | undefined =>
        stored && new Entry(stored, view.space, view.codec).value;
      const value = await change(decoded());
      // `change` may have modified its argument.
      if (value === undefined) return decoded();
      const keepLease = lease === undefined && ttl === undefined && stored !== undefined;
      state.write({ ...put(key, value, { lease, ttl, keepLease }), view });
      return value;
    },
    wait,
  );
  return { value: result, revision };
}

/** Options of `Store.increment`. */
export interface IncrementOptions extends CallOptions {
  /** TTL in seconds, counted from the call that creates the key. Later calls do not extend it. */
  readonly ttl?: number | undefined;
}

/** @deprecated Use the method `store.increment`. */
export function increment(
  store: Pick<BasicStore<unknown>, "as">,
  key: Key,
  by?: number,
  options?: IncrementOptions,
): Promise<number>;
/** @deprecated Use the method `store.increment`. */
export function increment(
  store: Pick<BasicStore<unknown>, "as">,
  key: Key,
  by: bigint,
  options?: IncrementOptions,
): Promise<bigint>;
export async function increment(
  store: Pick<BasicStore<unknown>, "as">,
  key: Key,
  by: number | bigint = 1,
  options: IncrementOptions = {},
): Promise<number | bigint> {
  if (typeof by !== "bigint" && !Number.isSafeInteger(by)) refuse("by", "an integer", by);
  checkOptions(options, ["ttl"]);
  const how = { ...options, adds: true, previous: true };
  const { previous } = await store.as(text).put(key, `${by}`, how);
  const sum = BigInt(previous?.value ?? 0) + BigInt(by);
  if (typeof by === "bigint") return sum;
  if (Number.isSafeInteger(Number(sum))) return Number(sum);
  const advice = `the increment was applied, but the sum ${sum} needs a bigint: pass ${by}n`;
  throw new RpcError("outOfRange", advice, { code: "sumNeedsBigint", outcome: "unknown" });
}

/** @deprecated Use the method `store.getAndDelete`. */
export async function getAndDelete<Value>(
  store: BasicStore<Value>,
  key: Key,
  options: CallOptions = {},
): Promise<Entry<Value> | undefined> {
  checkOptions(options, []);
  const { previous } = await store.delete(bytesFrom(key, "a key"), { ...options, previous: true });
  return previous[0];
}

/** @deprecated Use the method `store.secondsLeft`. */
export async function secondsLeft(
  store: Pick<BasicStore<unknown>, "as">,
  key: Key,
  options: CallOptions = {},
): Promise<number | undefined> {
  checkOptions(options, []);
  const keys = store.as(text);
  for (let last = 0n; ;) {
    // Read the value too: a keys-only read omits the lease.
    const entry = await keys.get(key, options);
    if (entry === undefined || entry.lease === 0n) return entry && Infinity;

    const asked = { method: "leaseTimeToLive", id: entry.lease, keys: false } as const;
    const { ttlSeconds } = await keys.scope.client.call(asked, options);
    if (ttlSeconds >= 0) return ttlSeconds;
    // The lease has expired. The key was deleted or got a new lease since, or is about to be
    // deleted.
    if (entry.lease === last) return 0;
    last = entry.lease;
  }
}
