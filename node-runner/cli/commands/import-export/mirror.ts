/**
 * Copies a prefix from one cluster to another, and then replicates its changes.
 *
 * The initial copy reads all keys at one revision. After it, each revision of the source becomes one
 * transaction at the destination, or several if it exceeds the destination's limits. So the
 * destination holds a past state of the source, except during a copy. Leases aren't copied.
 *
 * After an outage the mirror resumes after the last revision that the destination has. If the source
 * has compacted that revision, everything is copied again, and keys that the source no longer has
 * are deleted. The initial copy deletes nothing at the destination.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { concatBytes, equalBytes, prefixEnd } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import { CompactedError } from "../../../../shared/sdk/client/store/watch.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import type { KeyValue, Operation } from "../../../network/client/messages.ts";
import { pagesOf, selectorOf, storeOf } from "../../../network/client/store-of.ts";
import type { KeyRange } from "../../../network/client/store-of.ts";
import { TxnBatcher } from "../../../network/client/txn-batcher.ts";
import { OPEN_END, revisionOf } from "../../input/values.ts";

export interface MirrorOptions {
  readonly source: ClusterClient;
  readonly destination: ClusterClient;
  /** An empty prefix selects all keys. */
  readonly prefix: Bytes;
  /** Replaces `prefix` at the destination. */
  readonly destinationPrefix: Bytes;
  readonly txnOpsMax: number;
  /** Resumes after this revision of the source; 0 starts with a copy. */
  readonly afterRevision: bigint;
  /** The caller also closes both clients when it aborts. */
  readonly signal: AbortSignal;
  readonly onRetry: (reason: string) => void;
}

/** A transaction of the copy stays well below etcd's default limit for a request. */
const COPY_BYTES_MAX = 1024 * 1024;
const RETRY_MILLISECONDS = 1000;
/** Errors that may pass. Any other one, such as a denied permission, ends the mirror. */
const TRANSIENT = ["unavailable", "deadlineExceeded", "aborted", "internal", "unknown"];

export class Mirror {
  /** How many keys were put or deleted so far. */
  changes = 0;
  /** The revision of the source that the destination matches; 0 during a copy. */
  revision: bigint;
  readonly #options: MirrorOptions;
  readonly #writer: TxnBatcher;
  /** The destination matched the source once, so a copy deletes the keys that the source lacks. */
  #wasInSync: boolean;

  constructor(options: MirrorOptions) {
    this.#options = options;
    this.#writer = new TxnBatcher(options.destination, options.txnOpsMax);
    this.revision = options.afterRevision;
    this.#wasInSync = options.afterRevision > 0n;
  }

  /** Runs until the signal aborts, or throws an error that a retry won't cure. */
  async run(): Promise<void> {
    const { signal, onRetry } = this.#options;
    while (!signal.aborted) {
      try {
        if (this.revision === 0n) await this.#copy();
        await this.#follow();
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof RpcError) || !TRANSIENT.includes(error.status)) throw error;
        onRetry(error.message);
      }
      await pause(RETRY_MILLISECONDS, signal);
    }
  }

  async #copy(): Promise<void> {
    const { source, prefix, destinationPrefix } = this.#options;
    const whole = rangeOfPrefix(destinationPrefix);
    let start = whole.key;
    let revision = 0;
    for await (const page of pagesOf(source, rangeOfPrefix(prefix))) {
      const end = page.next === undefined ? whole.range_end : this.#renamed(page.next);
      // A page that ends before the first possible key covers nothing, but its end would mean "all".
      const isEmpty = page.next !== undefined && equalBytes(end, OPEN_END);
      if (this.#wasInSync && !isEmpty)
        await this.#deleteOthers(page.kvs, { key: start, range_end: end });
      await this.#write(
        page.kvs.map((kv) => this.#put(kv)),
        COPY_BYTES_MAX,
      );
      start = end;
      ({ revision } = page);
    }
    this.revision = BigInt(revision);
    this.#wasInSync = true;
  }

  /** Deletes the keys in a range of the destination that aren't copies of `kept`. */
  async #deleteOthers(kept: readonly KeyValue[], range: KeyRange): Promise<void> {
    const nameOf = (key: Bytes): string => Buffer.from(key).toString("latin1");
    const names = new Set(kept.map(({ key }) => nameOf(this.#renamed(key))));
    for await (const { kvs } of pagesOf(this.#options.destination, range, { keysOnly: true })) {
      const others = kvs.filter(({ key }) => !names.has(nameOf(key)));
      await this.#write(others.map(({ key }) => ({ request_delete_range: { key } })));
    }
  }

  async #follow(): Promise<void> {
    const { source, signal, prefix, onRetry } = this.#options;
    const store = await storeOf(source);
    const watch = store.watch(selectorOf(rangeOfPrefix(prefix)), {
      fromRevision: revisionOf(this.revision + 1n),
      // `run` reports an outage that lasts, and resumes.
      outageMillisecondsMax: store.scope.client.timeoutMilliseconds,
      signal,
    });
    let isReported = false;
    // The watch reconnects by itself, and each failed attempt calls this.
    watch.onLost = ({ message }) => {
      if (!isReported) onRetry(message);
      isReported = true;
    };
    const ops: Operation[] = [];
    try {
      for await (const { type, entry, revision, more } of watch) {
        const { keyBytes: key, bytes: value } = entry;
        const isDelete = type === "delete";
        ops.push(
          isDelete
            ? { request_delete_range: { key: this.#renamed(key) } }
            : this.#put({ key, value }),
        );
        if (more) continue;
        await this.#write(ops.splice(0));
        this.revision = BigInt(revision);
        isReported = false;
      }
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
      this.revision = 0n;
    }
  }

  async #write(ops: readonly Operation[], bytesMax?: number): Promise<void> {
    await this.#writer.run(ops, bytesMax);
    this.changes += ops.length;
  }

  #put({ key, value }: Pick<KeyValue, "key" | "value">): Operation {
    return { request_put: { key: this.#renamed(key), value } };
  }

  #renamed(key: Bytes): Bytes {
    const { prefix, destinationPrefix } = this.#options;
    return concatBytes(destinationPrefix, key.subarray(prefix.length));
  }
}

function rangeOfPrefix(prefix: Bytes): KeyRange {
  if (prefix.length === 0) return { key: OPEN_END, range_end: OPEN_END };
  return { key: prefix, range_end: prefixEnd(prefix) ?? OPEN_END };
}
