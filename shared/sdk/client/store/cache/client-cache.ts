/**
 * One user's part of the cache, for one store. It serves reads with `maxAgeMilliseconds`, and holds
 * what recipes remember between requests.
 */
import { toBinaryString } from "../../../../base/bytes.ts";
import type { KeyRange } from "../../../../base/key-value.ts";
import type { Op, RangeOp } from "../../../../wire/command.ts";
import type { LinkResponseOf } from "../../../../wire/link.ts";
import type { Connection } from "../../../../transport/connection.ts";
import { BoundedRead } from "./bounded-read.ts";
import type { Cacheable, ReadToCache, SharedRead } from "./bounded-read.ts";
import { recordWrite } from "./recent-writes.ts";
import type { Keys } from "./recent-writes.ts";
import { dropSlots, isCacheEmpty, ownerId, takeSlot } from "./slots.ts";
import type { Slot, Span } from "./slots.ts";

/** It sorts after every byte of a key. */
const AFTER_KEYS = "\u0100";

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
   * Returns a result that is younger than its bound, from memory if there is one.
   * @internal
   */
  read<Result extends Cacheable>(read: ReadToCache<Result>): Promise<Result> {
    const slot = takeSlot<SharedRead<Result>>(this.#span(read.keys), read.variant);
    return new BoundedRead(read, slot, this.#scope, this.now).perform();
  }

  /** @deprecated Use `read`. */
  range(
    op: RangeOp,
    maxAgeMilliseconds: number,
    connection: Pick<Connection, "clusterId" | "storedClusterId">,
    read: () => Promise<LinkResponseOf<"range">>,
    listingLimit?: number,
  ): Promise<LinkResponseOf<"range">> {
    const bounds = { maxAgeMilliseconds, timeoutMilliseconds: Infinity, signal: undefined };
    return this.read({ ...rangeToCache(op, listingLimit), ...bounds, connection, load: read });
  }

  /** Drops the results that this operation may have outdated. A write that has failed has no revision. */
  wrote(op: Op, revision?: number): void {
    if (op.kind === "range") return;
    if (op.kind === "txn") {
      for (const each of [...op.success, ...op.failure]) this.wrote(each, revision);
      return;
    }
    if (revision !== undefined) recordWrite(this.#scope, op, revision);
    this.drop(op);
  }

  /**
   * Drops the results that cover one of these keys.
   * @internal
   */
  drop(keys: Keys): void {
    if (!isCacheEmpty()) dropSlots(this.#span(keys));
  }

  #span({ key, rangeEnd }: Keys): Span {
    const last = rangeEnd?.length ? toBinaryString(rangeEnd) : undefined;
    return {
      key: this.#scope + toBinaryString(key),
      end: last && this.#scope + (last === "\0" ? AFTER_KEYS : last),
    };
  }
}

/** Describes a plain read. A response with `listingLimit` keys is the whole of its listing. */
export function rangeToCache(
  op: RangeOp,
  listingLimit: number | undefined,
): Pick<ReadToCache<LinkResponseOf<"range">>, "keys" | "variant" | "mayKeep"> {
  return {
    keys: op,
    variant: JSON.stringify({ ...op, key: 0, rangeEnd: 0, listingLimit }),
    // A listing's later pages are read at the first one's revision, which may be compacted by then.
    mayKeep: ({ kvs, more }) => !(more && op.limitBytes && kvs.length !== listingLimit),
  };
}
