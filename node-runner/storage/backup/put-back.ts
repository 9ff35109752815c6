/**
 * Puts the keys of a prefix back into a running store, as they were in a replayed state. Both sides are
 * read in pages and merged, once to show the changes and once to make them, at the same revision of the
 * running store. A key that a client has written since is left alone.
 *
 * The changes that free room come first, so that no state on the way exceeds a quota that the result fits.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import { compareBytes, equalBytes, keyAfter, prefixEnd } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { FIRST_KEY, OPEN_END, wholeRange } from "../../../shared/mvcc/types.ts";
import type { StateMachine } from "../../../shared/peer/state/state-machine.ts";
import { after, isReserved, QUOTAS } from "../../../shared/wire/quota-keys.ts";
import type { ClusterClient } from "../../network/client/cluster-client.ts";
import type { KeyValue, Operation } from "../../network/client/messages.ts";
import { pagesOf } from "../../network/client/store-of.ts";
import { isTooLarge } from "../../network/client/txn-batcher.ts";

/** A batch fits etcd's default limits, and is halved for a server with lower ones. */
const BATCH_KEYS_MAX = 128;
const BATCH_BYTES_MAX = 1024 * 1024;
const PAGE_KEYS = 10_000;
/** The leases whose state is remembered. */
const LEASES_MAX = 100_000;
/** The number of `Compare.MOD` in etcd's API. */
const COMPARE_MOD = 2;

/** A quota that is missing comes last, because it may have been set below its prefix's usage. */
const PHASES = ["frees room", "takes room", "adds a quota"] as const;
type Phase = (typeof PHASES)[number];

interface Wanted {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly lease: bigint;
}

export interface Difference {
  /** `newer`: the backup has no such key. `expired`: it has, but the key's lease or TTL has ended. */
  readonly kind: "missing" | "changed" | "newer" | "expired";
  readonly key: Bytes;
  readonly wanted: Wanted | undefined;
  /** The key's revision in the running store; 0 if it doesn't exist there. */
  readonly modRevision: bigint;
  readonly phase: Phase;
}

interface ApplyOptions {
  readonly deletesNewer: boolean;
  readonly onKey: () => void;
}

export interface PutBackCounts {
  written: number;
  /** Keys that changed, or whose leases ended, after the comparison. */
  skipped: number;
}

export class PutBack {
  readonly #client: ClusterClient;
  readonly #state: StateMachine;
  readonly #range: { readonly key: Bytes; readonly rangeEnd: Bytes };
  /** Whether a lease of the backup exists in the running store. */
  readonly #isAlive = new Map<bigint, boolean>();
  /** The running store's revision at the first comparison. */
  #revision = 0;
  /** The phases that the comparison has found work for. */
  readonly #phases = new Set<Phase>();

  constructor(client: ClusterClient, state: StateMachine, prefix: Bytes) {
    this.#client = client;
    this.#state = state;
    const key = prefix.length === 0 ? FIRST_KEY : prefix;
    this.#range = { key, rangeEnd: prefixEnd(prefix) ?? OPEN_END };
  }

  /** Yields the differences in key order. `onKey` is called for each key that is compared. */
  async *differences(onKey: () => void): AsyncGenerator<Difference, void, undefined> {
    for await (const difference of this.#merge(onKey)) {
      // Quorate's other keys, such as read leases, describe the running processes.
      if (isReserved(difference.key) && after(QUOTAS, difference.key) === undefined) continue;
      this.#phases.add(difference.phase);
      yield difference;
    }
  }

  async *#merge(onKey: () => void): AsyncGenerator<Difference, void, undefined> {
    const backed = this.#backedKeys();
    let next = backed.next().value;
    for await (const live of this.#liveKeys()) {
      for (
        ;
        next !== undefined && compareBytes(next.key, live.key) < 0;
        next = backed.next().value
      ) {
        onKey();
        yield await this.#difference(next, undefined);
      }
      onKey();
      const { key, mod_revision: modRevision } = live;
      if (next === undefined || !equalBytes(next.key, key)) {
        yield { kind: "newer", key, wanted: undefined, modRevision, phase: "frees room" };
        continue;
      }
      if (!this.#isSame(next, live)) yield await this.#difference(next, live);
      next = backed.next().value;
    }
    for (; next !== undefined; next = backed.next().value) {
      onKey();
      yield await this.#difference(next, undefined);
    }
  }

  /** Makes the changes that `differences` has yielded. `counts` is kept up to date, also if this throws. */
  async apply(options: ApplyOptions, counts: PutBackCounts): Promise<void> {
    for (const phase of PHASES) {
      if (this.#phases.has(phase)) await this.#applyPhase(phase, options, counts);
    }
  }

  async #applyPhase(phase: Phase, options: ApplyOptions, counts: PutBackCounts): Promise<void> {
    const batch: Difference[] = [];
    let bytes = 0;
    for await (const difference of this.differences(options.onKey)) {
      const { kind, key, wanted } = difference;
      if (difference.phase !== phase) continue;
      if (kind === "expired" || (kind === "newer" && !options.deletesNewer)) continue;
      batch.push(difference);
      bytes += 2 * key.length + (wanted?.value.length ?? 0);
      if (batch.length < BATCH_KEYS_MAX && bytes < BATCH_BYTES_MAX) continue;
      await this.#write(batch.splice(0), counts);
      bytes = 0;
    }
    if (batch.length > 0) await this.#write(batch, counts);
  }

  async *#liveKeys(): AsyncGenerator<KeyValue, void, undefined> {
    const { key, rangeEnd } = this.#range;
    const range = { key, range_end: rangeEnd };
    for await (const page of pagesOf(this.#client, range, { revision: this.#revision })) {
      this.#revision = page.revision;
      yield* page.kvs;
    }
  }

  *#backedKeys(): Generator<Wanted, undefined, undefined> {
    const { store } = this.#state;
    for (let { key } = this.#range; ;) {
      const query = { ...wholeRange(key, this.#range.rangeEnd), limit: PAGE_KEYS, keysOnly: true };
      const page = store.range(query);
      assert(!("code" in page), "the newest revision can be read");
      for (const each of page.kvs) {
        const { value, lease } = store.get(each.key) as Wanted;
        yield { key: each.key, value, lease };
        key = keyAfter(each.key);
      }
      if (!page.more) return undefined;
    }
  }

  /** A key with a TTL that was put back has another lease than in the backup. */
  #isSame(wanted: Wanted, live: KeyValue): boolean {
    return equalBytes(wanted.value, live.value) && (wanted.lease === 0n) === (live.lease === 0n);
  }

  async #difference(wanted: Wanted, live: KeyValue | undefined): Promise<Difference> {
    const isLeased = (await this.#exists(wanted.lease)) || this.#secondsLeft(wanted.lease) > 0;
    const kind = isLeased ? (live === undefined ? "missing" : "changed") : "expired";
    return {
      kind,
      key: wanted.key,
      wanted,
      modRevision: live?.mod_revision ?? 0n,
      phase: phaseOf(wanted, live),
    };
  }

  async #exists(ID: bigint): Promise<boolean> {
    if (ID === 0n) return true;
    const known = this.#isAlive.get(ID);
    if (known !== undefined) return known;
    const { TTL } = await this.#client.call("leaseTimeToLive", { ID });
    if (this.#isAlive.size === LEASES_MAX) this.#isAlive.clear();
    this.#isAlive.set(ID, TTL >= 0n);
    return TTL >= 0n;
  }

  /** The rest of a key's TTL. A granted lease has none, because its holder decides when it ends. */
  #secondsLeft(lease: bigint): number {
    const { expiresAt = 0 } = this.#state.lessor.lookup(lease) ?? {};
    return Math.ceil((expiresAt - Date.now()) / 1000);
  }

  /** Writes the keys that haven't changed since the comparison. */
  async #write(batch: readonly Difference[], counts: PutBackCounts): Promise<void> {
    if (await this.#tryWrite(batch)) counts.written += batch.length;
    else if (batch.length === 1) counts.skipped += 1;
    else {
      const half = Math.ceil(batch.length / 2);
      await this.#write(batch.slice(0, half), counts);
      await this.#write(batch.slice(half), counts);
    }
  }

  async #tryWrite(batch: readonly Difference[]): Promise<boolean> {
    const compare = batch.map(({ key, modRevision }) => ({
      key,
      target: COMPARE_MOD,
      result: 0,
      mod_revision: modRevision,
    }));
    const success: Operation[] = [];
    const granted = new Map<bigint, bigint>();
    for (const { key, wanted } of batch) {
      success.push(
        wanted === undefined
          ? { request_delete_range: { key } }
          : { request_put: { ...wanted, lease: await this.#leaseFor(wanted.lease, granted) } },
      );
    }
    try {
      return (await this.#client.call("txn", { compare, success })).succeeded;
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      if (error.code === "leaseNotFound") return false;
      const isTooBig = error.code === "tooManyOps" || isTooLarge(error);
      if (isTooBig && batch.length > 1) return false;
      const put = success[0]?.request_put;
      const modRevision = batch[0]?.modRevision;
      if (!isTooBig || put === undefined) throw error;
      return this.#putUnguarded(put, modRevision);
    }
  }

  /** A put just below the limit of a request leaves no room for a comparison, so a read precedes it. */
  async #putUnguarded(
    put: NonNullable<Operation["request_put"]>,
    modRevision = 0n,
  ): Promise<boolean> {
    const { kvs } = await this.#client.call("range", {
      ...(put.key && { key: put.key }),
      keys_only: true,
    });
    if ((kvs[0]?.mod_revision ?? 0n) !== modRevision) return false;
    await this.#client.call("put", put);
    return true;
  }

  /** Returns the lease itself if it still exists, or else a new one for the rest of its TTL. */
  async #leaseFor(lease: bigint, granted: Map<bigint, bigint>): Promise<bigint> {
    if (await this.#exists(lease)) return lease;
    const TTL = BigInt(Math.max(1, this.#secondsLeft(lease)));
    const id = granted.get(lease) ?? (await this.#client.call("leaseGrant", { TTL })).ID;
    granted.set(lease, id);
    return id;
  }
}

function phaseOf({ key, value }: Wanted, live: KeyValue | undefined): Phase {
  if (isReserved(key)) return live === undefined ? "adds a quota" : "frees room";
  return live !== undefined && value.length <= live.value.length ? "frees room" : "takes room";
}
