/**
 * The types of key-values and range reads, shared by the store, the log, the link and the client.
 * `rangeEnd` follows etcd's convention (`shared/mvcc/types.ts`).
 */
import type { Bytes } from "./bytes.ts";

/** The prefix of Quorate's own keys, such as quotas and read leases. */
export const RESERVED = "\0quorate/";

export interface KeyValue {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  /** The number of puts since the key was created, starting at 1. */
  readonly version: number;
  /** The lease's id, or 0n for none. It is a signed 64-bit number, as in etcd. */
  readonly lease: bigint;
}

/** Returns a key-value that may be kept for long. A view would keep its whole message or slab in memory. */
export function ownKeyValue(kv: KeyValue): KeyValue {
  return { ...kv, key: new Uint8Array(kv.key), value: new Uint8Array(kv.value) };
}

export type SortTarget = "key" | "version" | "create" | "mod" | "value";
export type SortOrder = "none" | "ascend" | "descend";

/**
 * The keys in [key, rangeEnd). An empty `rangeEnd` means the single key, and one zero byte means no
 * upper bound.
 */
export interface KeyRange {
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
}

/** A read as etcd's Range defines it. A revision bound of 0 is ignored. */
export interface RangeQuery extends KeyRange {
  /** 0 or less means the newest. */
  readonly revision: number;
  /** 0 or less means no limit. */
  readonly limit: number;
  /**
   * Quorate's own limit: the result ends with the key-value that brings its keys and values to this
   * many bytes. A transaction's ranges have none.
   */
  readonly limitBytes?: number | undefined;
  /**
   * Whether the caller reads on while there is `more`, so that an edge may lower `limitBytes` for a slow
   * line. Clients before 0.5.0 don't say.
   * @internal
   */
  readonly isPage?: boolean | undefined;
  /**
   * The caller doesn't use the count, so the read may end with its last key. If there is `more`,
   * `count` is then only a lower bound. The log doesn't carry it.
   */
  readonly skipsCount?: boolean | undefined;
  /** Quorate's own option: the response says when each key expires. A transaction's ranges don't have it. */
  readonly withExpiries?: boolean | undefined;
  readonly sortOrder: SortOrder;
  readonly sortTarget: SortTarget;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minModRevision: number;
  readonly maxModRevision: number;
  readonly minCreateRevision: number;
  readonly maxCreateRevision: number;
}

export interface RangeResult {
  readonly kvs: readonly KeyValue[];
  /** The number of keys in the whole range at that revision, regardless of limit and filters. */
  readonly count: number;
  readonly more: boolean;
}
