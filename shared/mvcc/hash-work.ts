/**
 * HashKV as etcd 3.7 computes it (server/storage/mvcc/hash.go): a CRC-32C over the bucket name
 * "key", then over the key and value (key-value-proto.ts) of every change up to the revision, in
 * revision order. A change at or below the compacted revision counts only if it isn't a tombstone
 * and a compaction at the hash's revision would keep it. So neither an unfinished removal nor the
 * time of a compaction affects the hash.
 *
 * One quirk is etcd's: if no key exists at the revision, that rule doesn't apply, and all rows that
 * the last compaction kept count, except tombstones at exactly the compacted revision. Rows that it
 * has yet to remove are left out here, as if it had finished.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, utf8 } from "../base/bytes.ts";
import { crc32c } from "../base/crc32c.ts";
import { checkStored } from "../base/storage-damage.ts";
import type { BackendReader } from "../backend/backend.ts";
import {
  type ChangeId,
  type FoundRow,
  changeOfRevisionRow,
  decodeKeyValue,
  findRow,
  isTombstoneRow,
  keyRow,
  mainOfKeyRow,
  revisionRow,
  subOfKeyRow,
} from "./key-layout.ts";
import { encodeBucketKey, encodeKeyValueProto, encodeTombstoneProto } from "./key-value-proto.ts";
import { KeyWalk } from "./key-walk.ts";
import type { HashResult, StepBudget } from "./store.ts";
import { OPEN_END } from "./types.ts";

const BUCKET_NAME = utf8("key");

/**
 * Finding, looking up, encoding and hashing a change takes as long as reading this many rows of a
 * range.
 */
const CHANGE_ROWS = 8;

export class HashWork {
  readonly #reader: BackendReader;
  readonly #revision: number;
  readonly #compactRevision: number;
  /** Searches for a key that exists at the revision; undefined once the search has ended. */
  #search: KeyWalk | undefined;
  /** A change at or below the compacted revision counts if it is its key's newest at this revision. */
  #keepRevision: number;
  #next: Bytes = revisionRow({ main: 0, sub: 0, tombstone: false });
  #crc = crc32c(BUCKET_NAME);
  #complete = false;

  constructor(reader: BackendReader, revision: number, compactRevision: number) {
    this.#reader = reader;
    this.#revision = revision;
    this.#compactRevision = compactRevision;
    this.#keepRevision = compactRevision;
    this.#search = new KeyWalk(reader, { key: OPEN_END, rangeEnd: OPEN_END, revision }, false);
  }

  advance(budget: StepBudget): boolean {
    if (this.#search !== undefined && !this.#searchKey(this.#search, budget)) return false;
    let { rows, bytes } = budget;
    let paused = false;
    const end = revisionRow({ main: this.#revision + 1, sub: 0, tombstone: false });
    this.#reader.scan("revision", { start: this.#next, end }, (row, key) => {
      if (rows <= 0 || bytes <= 0) {
        this.#next = row;
        paused = true;
        return false;
      }
      rows -= CHANGE_ROWS;
      bytes -= this.#add(changeOfRevisionRow(row), key);
      return true;
    });
    this.#complete = !paused;
    return this.#complete;
  }

  result(): HashResult {
    assert(this.#complete, "a hash is complete before its result is taken");
    return {
      hash: this.#crc,
      hashRevision: this.#revision,
      compactRevision: this.#compactRevision,
    };
  }

  /** Runs one step of the search. Returns true once it is known whether a key exists. */
  #searchKey(search: KeyWalk, budget: StepBudget): boolean {
    let found = false;
    const rows = Math.min(budget.rows, 64);
    const ended = search.advance({ rows, bytes: budget.bytes }, () => {
      found = true;
    });
    if (found) this.#keepRevision = this.#revision;
    if (found || ended) this.#search = undefined;
    return found || ended;
  }

  /** Hashes the change if it counts, and returns the bytes that were read. */
  #add(change: ChangeId, key: Bytes): number {
    const { main, sub, tombstone } = change;
    let found: FoundRow | undefined;
    if (main <= this.#compactRevision) {
      if (tombstone) return key.length;
      found = findRow(this.#reader, key, this.#keepRevision);
      if (found === undefined || isTombstoneRow(found.row)) return key.length;
      if (mainOfKeyRow(found.row) !== main || subOfKeyRow(found.row) !== sub) return key.length;
    }
    const value = this.#encode(change, key, found);
    this.#crc = crc32c(encodeBucketKey(change), { previous: this.#crc });
    this.#crc = crc32c(value, { previous: this.#crc });
    return key.length + value.length;
  }

  #encode(change: ChangeId, key: Bytes, found: FoundRow | undefined): Bytes {
    if (change.tombstone) return encodeTombstoneProto(key);
    const row = found?.row ?? keyRow(key, change);
    const value = found?.value ?? this.#reader.get("key", row);
    checkStored(value !== undefined, "a change lacks its row in the table of keys");
    return encodeKeyValueProto(decodeKeyValue(row, value));
  }
}
