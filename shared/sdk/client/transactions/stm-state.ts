/**
 * What one run of `atomically` has read and written, and its commit: one transaction that compares
 * all that was read. A key's name here is the whole key, with its namespace, as a binary string: two
 * views of one key must meet in one place.
 *
 * Every key and value of a run passes this class, which alone charges the work of encoding and decoding them.
 */
import { RpcError, sumError } from "../../../api/errors.ts";
import { fromBinaryString, toBinaryString } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import { sumOf } from "../../../base/counters.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { checkOptions } from "../../../api/arguments.ts";
import type { BasicStore } from "../data/basic-store.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { KeySpace } from "../data/keys.ts";
import type { Key } from "../data/keys.ts";
import { PUT_OPTIONS, get, key as keyIs, put, remove } from "../data/operations.ts";
import type {
  BoundPut,
  BoundRemove,
  Condition,
  PutOperation,
  RemoveOperation,
  View,
} from "../data/operations.ts";
import { bytes, encodeValue, keyValueOf } from "../data/values.ts";
import type { Codec } from "../data/values.ts";
import type { RunHost } from "./run-host.ts";
import { Snapshot } from "./stm-snapshot.ts";
import { VISIT_BYTES } from "./stm-tuning.ts";

export type Write = BoundPut<unknown> | BoundRemove<unknown>;

/** A write as it was at its call, with its whole key and its encoded value. */
export type Buffered = PutOperation<Bytes> | RemoveOperation;

export class RunState {
  /** The store without a namespace or a codec. */
  readonly #root: BasicStore<Bytes>;
  readonly call: CallOptions;
  readonly host: RunHost;
  readonly snapshot: Snapshot;
  /** The keys that were read, alone or in a range. */
  readonly read = new Map<string, KeyValue | undefined>();
  /** Returns the compares of the ranges that were read, and takes their keys out of `read`. */
  compareRanges: ((read: RunState["read"]) => Promise<Condition[]>) | undefined;
  readonly written = new Map<string, Buffered>();
  /** What a failed commit has read, as the snapshot for an immediate retry. */
  reread: Snapshot | undefined;
  /** The keys and values in `written`, and the most that they have been with any refused write. */
  #writtenBytes = 0;
  #writtenBytesPeak = 0;
  #isOver = false;

  constructor(
    store: BasicStore<unknown>,
    call: CallOptions,
    host: RunHost = {},
    snapshot?: Snapshot,
  ) {
    this.#root = store.withView({ ...store.view, space: new KeySpace(), codec: bytes });
    this.call = call;
    this.host = host;
    this.snapshot = snapshot ?? new Snapshot(this.#root, call, host);
  }

  /** The names of all keys that the run reads or writes. */
  get touched(): readonly string[] {
    return [...new Set([...this.read.keys(), ...this.written.keys()])];
  }

  /** Precedes each read or write. One after the commit was not awaited, and would be lost. */
  access(): void {
    this.host.onAccess?.();
    if (this.#isOver) throw notAwaited();
  }

  /** Validates a key. */
  nameOf({ space }: View<unknown>, key: Key): string {
    this.access();
    const name = toBinaryString(space.encode(key));
    this.host.meter?.chargeWork(name.length);
    return name;
  }

  /** Precedes each decoding of a value that the run has read or written. */
  handOut(value: Bytes): void {
    this.host.meter?.chargeWork(value.length);
  }

  /** Counts a key that a listing or a count passes. */
  visit(key: Bytes | string): void {
    this.host.meter?.chargeWork(VISIT_BYTES + key.length);
  }

  /** Reads a key in the snapshot, once. */
  stored(name: string): Promise<KeyValue | undefined> {
    if (this.read.has(name)) return Promise.resolve(this.read.get(name));
    const read = get(fromBinaryString(name), { limit: 1 });
    // A function may have 16 000 reads in flight, and `await` would take more memory for each.
    return this.snapshot.read(`=${name}`, read).then(({ entries: [entry] }) => {
      const kv = entry && keyValueOf(entry);
      this.read.set(name, kv);
      return kv;
    });
  }

  /** Encodes a value that the app writes. */
  encode<Value>(codec: Codec<Value>, value: Value): Bytes {
    if (codec.schema !== undefined) this.host.meter?.chargeValidation(value);
    const encoded = encodeValue(codec, value);
    this.host.meter?.chargeWork(encoded.length);
    return encoded;
  }

  /** Buffers a write. It replaces an earlier one of its key, unless `combine` makes one of both. */
  write(write: Write, combine?: typeof withIncrement): void {
    const key = write.kind === "put" ? write.key : write.selector;
    const name = this.nameOf(write.view, key as Key);
    const whole = fromBinaryString(name);
    const earlier = this.written.get(name);
    let buffered: Buffered = remove(whole);
    if (write.kind === "put") {
      const value = this.encode(write.view.codec, write.value);
      checkOptions(write.options, PUT_OPTIONS);
      buffered = put(whole, value, { ...write.options });
      buffered = combine?.(earlier, buffered) ?? buffered;
    }
    const addedBytes = valueBytesOf(buffered) + (earlier ? -valueBytesOf(earlier) : name.length);
    this.#writtenBytes += addedBytes;
    // The app may catch the error. The commit must still fail then, even after smaller writes.
    this.#writtenBytesPeak = Math.max(this.#writtenBytesPeak, this.#writtenBytes);
    checkWritten(this.#writtenBytesPeak);
    this.host.meter?.chargeWrite({ keys: earlier ? 0 : 1, bytes: addedBytes });
    this.written.set(name, buffered);
  }

  /** Commits the writes. Returns undefined on a conflict. */
  async commit(): Promise<{ readonly revision: number } | undefined> {
    this.#isOver = true;
    checkWritten(this.#writtenBytesPeak);
    const { snapshot, read, written } = this;
    const { revision = 0 } = snapshot;
    if (written.size === 0) return { revision };
    const singleKeys = new Map(read);
    const conditions = (await this.compareRanges?.(singleKeys)) ?? [];
    for (const [name, kv] of singleKeys) conditions.push(isUnchanged(name, kv));
    // A key that is written but not read must not be newer than the snapshot, or an update would be
    // lost. An increment loses none.
    for (const [name, write] of written) {
      if (snapshot.revision !== undefined && !read.has(name) && !isIncrement(write)) {
        conditions.push(keyIs(fromBinaryString(name)).modRevision.lessThan(revision + 1));
      }
    }
    const transaction = { if: conditions, do: [...written.values()], else: snapshot.rereads };
    const done = await this.#root.txn(transaction, this.call);
    if (done.succeeded) return { revision: done.revision };
    this.reread = snapshot.next(done);
    return undefined;
  }
}

/** Refuses writes that no commit could carry, before more of them are built. */
function checkWritten(bytes: number): void {
  if (bytes <= LIMITS.frameBytesMax) return;
  const text = `the transaction writes over ${LIMITS.frameBytesMax} bytes: split its work, or leave it to a job`;
  throw new RpcError("invalidArgument", text, { code: "requestTooLarge" });
}

function valueBytesOf(write: Buffered): number {
  return write.kind === "put" ? write.value.length : 0;
}

export function isUnchanged(name: string, kv: KeyValue | undefined): Condition {
  return keyIs(fromBinaryString(name)).modRevision.equals(kv?.modRevision ?? 0);
}

function notAwaited(): RpcError {
  const text = "the transaction is over: its function must await all that it does";
  return new RpcError("failedPrecondition", text, { code: "notAwaited" });
}

export function isIncrement(write: Buffered): boolean {
  return write.kind === "put" && write.options.adds === true;
}

/**
 * Adds an increment to the earlier write of its key, and returns any other put as it is. It is
 * passed to `write`, so that a bundle with `update` but without `atomically` leaves the sums out.
 */
export function withIncrement(earlier: Buffered | undefined, later: PutOperation<Bytes>): Buffered {
  if (earlier === undefined || !isIncrement(later)) return later;
  const wasPut = earlier.kind === "put";
  const value = added(wasPut ? earlier.value : undefined, later.value);
  return put(later.key, value, wasPut ? earlier.options : { ...later.options, adds: false });
}

export function added(current: Bytes | undefined, increment: Bytes): Bytes {
  const sum = sumOf(current, increment);
  if (typeof sum === "string") throw sumError(sum);
  return sum;
}
