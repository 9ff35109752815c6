/**
 * One user's part of the cache, for one store. It serves reads with `maxAgeMilliseconds`, and holds
 * what recipes remember between requests.
 *
 * A response says how stale it was at most when it was served. That age is counted from when the
 * request was sent, so the time in a replica, on the network and in this cache shares one bound.
 */
import { toBinaryString } from "../../../../base/bytes.ts";
import type { KeyRange } from "../../../../base/key-value.ts";
import type { Op, RangeOp } from "../../../../wire/command.ts";
import type { LinkResponseOf } from "../../../../wire/link.ts";
import type { Connection } from "../../../../transport/connection.ts";
import { OVERHEAD_BYTES, dropSlots, isCacheEmpty, ownerId, takeSlot } from "./slots.ts";
import type { Slot, Span } from "./slots.ts";

type Response = LinkResponseOf<"range">;

/** A larger result would evict too many others. */
const RESULT_BYTES_MAX = 1024 * 1024;
/** It sorts after every byte of a key. */
const AFTER_KEYS = "\u0100";

interface Cached {
  readonly response: Response;
  /** A time at which the store had no newer state. */
  readonly freshAt: number;
  readonly clusterId: bigint | undefined;
}

export class ClientCache {
  /** The clock by which cached things age. */
  readonly now: () => number;
  readonly #scope: string;

  /** Caches with the same `owner` and `names` share results, so they need one store, user and clock. */
  constructor(now: () => number, owner: object = {}, names: readonly unknown[] = []) {
    this.now = now;
    this.#scope = JSON.stringify([ownerId(owner), names]);
  }

  /** Takes a slot that a write of these keys empties. */
  slot<Value>(range: KeyRange, variant: string): Slot<Value> {
    return takeSlot(this.#span(range), variant);
  }

  /** Takes a slot that no write empties. */
  memo<Value>(name: string): Slot<Value> {
    return takeSlot({ key: this.#scope + AFTER_KEYS + name }, "");
  }

  /**
   * Returns a response that is younger than the bound, from memory if there is one. A response
   * with `listingLimit` keys is the whole of its listing.
   */
  async range(
    op: RangeOp,
    maxAgeMilliseconds: number,
    connection: Pick<Connection, "clusterId" | "storedClusterId">,
    read: () => Promise<Response>,
    listingLimit?: number,
  ): Promise<Response> {
    const slot = this.slot<Cached>(
      op,
      JSON.stringify({ ...op, key: 0, rangeEnd: 0, listingLimit }),
    );
    const sentAt = this.now();
    const cached = slot.value;
    // A Worker's only clock is the wall clock, which may step back.
    const age = cached && cached.freshAt <= sentAt ? sentAt - cached.freshAt : Infinity;
    // A named store may have been deleted and created again, with revisions of its own.
    const isSameStore = (connection.clusterId ?? cached?.clusterId) === cached?.clusterId;
    if (cached && isSameStore && age < maxAgeMilliseconds) {
      connection.storedClusterId ??= cached.clusterId;
      return copyOf(cached.response);
    }
    const response = await read();
    const { kvs, more, ageMilliseconds = Infinity } = response;
    let bytes = 0;
    for (const { key, value } of kvs) bytes += OVERHEAD_BYTES + key.length + value.length;
    // A listing's later pages are read at the first one's revision, which may be compacted by then.
    if (bytes <= RESULT_BYTES_MAX && !(more && op.limitBytes && kvs.length !== listingLimit)) {
      const freshAt = sentAt - ageMilliseconds;
      slot.store({ response: copyOf(response), freshAt, clusterId: connection.clusterId }, bytes);
    }
    return response;
  }

  /** Drops the results that this operation may have outdated. */
  wrote(op: Op): void {
    if (isCacheEmpty() || op.kind === "range") return;
    if (op.kind !== "txn") return dropSlots(this.#span(op));
    for (const each of [...op.success, ...op.failure]) this.wrote(each);
  }

  #span({ key, rangeEnd }: Partial<KeyRange> & Pick<KeyRange, "key">): Span {
    const last = rangeEnd?.length ? toBinaryString(rangeEnd) : undefined;
    return {
      key: this.#scope + toBinaryString(key),
      end: last && this.#scope + (last === "\0" ? AFTER_KEYS : last),
    };
  }
}

/** The app may change the bytes that it gets, and a view would keep its whole message in memory. */
function copyOf(response: Response): Response {
  const kvs = response.kvs.map((kv) => ({
    ...kv,
    key: new Uint8Array(kv.key),
    value: new Uint8Array(kv.value),
  }));
  return { ...response, kvs };
}
