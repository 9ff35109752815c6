/**
 * Reads a snapshot in etcd's format, and converts its buckets (server/storage/schema) into backend
 * rows.
 *
 *     key     revision: main (8) `_` sub (8), and `t` for a deletion  ->  mvccpb.KeyValue; for a deletion only the key
 *     lease   id (8)  ->  leasepb.Lease { ID = 1, TTL = 2, RemainingTTL = 3 }
 *     meta    "finishedCompactRev", "scheduledCompactRev"  ->  a revision
 *             "storageVersion" (since 3.6)
 *
 * A key is attached to the lease that its newest value names. Numbers are big-endian.
 * `etcd-users.ts` reads users and roles.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { KeyValueSchema } from "../../../shared/api/gen/mvccpb/kv_pb.js";
import { eightBytes, EMPTY, textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { crc32c } from "../../../shared/base/crc32c.ts";
import { LargeMap } from "../../../shared/base/large-map.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { Slab } from "../../../shared/base/slab.ts";
import { KEY_BYTES_MAX } from "../../../shared/backend/backend.ts";
import type { BatchWriter } from "../../../shared/backend/backend.ts";
import { writeAttachment, writeLease } from "../../../shared/lease/lease-layout.ts";
import {
  COMPACT_REVISION_ROW,
  encodeValueRow,
  keyRow,
  revisionRow,
  SUB_MAX,
} from "../../../shared/mvcc/key-layout.ts";
import type { ChangeId } from "../../../shared/mvcc/key-layout.ts";
import { writeOwedCompaction } from "../../../shared/mvcc/backend-compaction.ts";
import type { KeyValue } from "../../../shared/mvcc/types.ts";
import { ProtobufReader } from "../../../shared/base/protobuf-reader.ts";
import { BboltError } from "./bbolt.ts";
import type { BboltFile, BboltItem } from "./bbolt.ts";
import { usersOf } from "./etcd-users.ts";
import { KeyTally } from "./snapshot-source.ts";
import type { CopiedState, Fill, SnapshotSource, SnapshotStatus } from "./snapshot-source.ts";
import { SINCE } from "../../../shared/wire/versions.ts";

const REVISION_BYTES = 17;
const UNDERSCORE = 0x5f;
const LETTER_T = 0x74;
/** A row holds the escaped key, which is at most twice as long, and a suffix. */
const IMPORTED_KEY_BYTES_MAX = KEY_BYTES_MAX / 2 - 16;
const COUNT_MAX = BigInt(Number.MAX_SAFE_INTEGER);

interface Change {
  readonly id: ChangeId;
  readonly kv: KeyValue;
}

export class EtcdSnapshot implements SnapshotSource {
  readonly kind = "etcd";
  readonly #database: BboltFile;
  readonly #totalBytes: number;

  constructor(database: BboltFile, totalBytes: number) {
    this.#database = database;
    this.#totalBytes = totalBytes;
  }

  /** Computes the status as `etcdutl snapshot status` does. The hash covers all buckets. */
  status(): SnapshotStatus {
    let hash = 0;
    let revision = 0;
    const keys = new KeyTally();
    for (const name of this.#database.bucketNames()) {
      hash = crc32c(name, { previous: hash });
      for (const { key, value } of this.#database.items(textOf(name))) {
        hash = crc32c(value, { previous: crc32c(key, { previous: hash }) });
        if (textOf(name) !== "key") continue;
        const id = changeIdOf(key);
        revision = id.main;
        keys.see(keyValueOf(value).key, id);
      }
    }
    const version = this.#meta("storageVersion");
    return {
      hash,
      totalKeys: keys.count,
      revision,
      totalBytes: this.#totalBytes,
      version: version === undefined ? "" : textOf(version),
    };
  }

  *copy(): Generator<Fill, CopiedState, undefined> {
    const leases = this.#leases();
    yield* inSteps(leases, ([id, ttlSeconds], writer) => writeLease({ id, ttlSeconds }, writer));
    let newest = 1;
    const leased = new LargeMap<string, bigint>();
    for (const changes of this.#batches()) {
      for (const { id, kv } of changes) {
        newest = Math.max(newest, id.main);
        const name = Buffer.from(kv.key).toString("latin1");
        if (kv.lease !== 0n) leased.set(name, kv.lease);
        else leased.delete(name);
      }
      yield changeRows(changes);
    }
    yield* inSteps(leased, ([name, lease], writer) => {
      // A snapshot may be taken after a lease's removal and before that of its keys.
      if (leases.get(lease) === undefined) return;
      writeAttachment(lease, Buffer.from(name, "latin1"), writer);
    });
    const finished = this.#compactRevision("finishedCompactRev");
    const compactRevision = Math.max(finished, this.#compactRevision("scheduledCompactRev"));
    if (compactRevision >= 0) {
      yield (writer) => {
        writer.put("meta", COMPACT_REVISION_ROW, eightBytes(compactRevision));
        if (compactRevision === finished) return;
        const main = Math.max(finished, 0);
        writeOwedCompaction(writer, { target: compactRevision, main, sub: 0 });
      };
    }
    const users = usersOf(this.#database);
    if (users !== undefined) yield users;
    const revision = Math.max(newest, compactRevision);
    const versionMin = users === undefined ? undefined : SINCE.users;
    return { revision, compactRevision, versionMin, notes: this.#notes() };
  }

  #notes(): string[] {
    const hasAlarms = [...this.#database.items("alarm")].length > 0;
    return hasAlarms ? ["the source cluster's alarms are not restored"] : [];
  }

  #meta(name: string): Bytes | undefined {
    for (const { key, value } of this.#database.items("meta")) {
      if (textOf(key) === name) return value;
    }
    return undefined;
  }

  /** Returns the compacted revision that this row of `meta` holds, or -1. */
  #compactRevision(name: string): number {
    const row = this.#meta(name);
    return row === undefined ? -1 : changeIdOf(row).main;
  }

  /** Returns each lease's TTL in seconds, by id. */
  #leases(): LargeMap<bigint, number> {
    const leases = new LargeMap<bigint, number>();
    for (const { key, value } of this.#database.items("lease")) {
      const ttl = varintField(value, 2);
      if (key.length !== 8 || ttl === undefined || ttl < 1n || ttl > COUNT_MAX) {
        throw new BboltError("a lease is malformed");
      }
      const id = new DataView(key.buffer, key.byteOffset, 8).getBigInt64(0);
      if (id === 0n) throw new BboltError("a lease has no id");
      leases.set(id, Number(ttl));
    }
    return leases;
  }

  *#batches(): Generator<readonly Change[], void, undefined> {
    let [batch, bytes]: [Change[], number] = [[], 0];
    for (const item of this.#database.items("key")) {
      const change = changeOf(item);
      if (change === undefined) continue;
      batch.push(change);
      bytes += item.key.length + item.value.length;
      if (batch.length < LIMITS.stepRowsMax && bytes < LIMITS.stepBytesMax) continue;
      yield batch;
      [batch, bytes] = [[], 0];
    }
    yield batch;
  }
}

function* inSteps<Item>(
  items: Iterable<Item>,
  write: (item: Item, writer: BatchWriter) => void,
): Generator<Fill, void, undefined> {
  let step: Item[] = [];
  const fill = (some: readonly Item[]): Fill => {
    return (writer) => some.forEach((item) => write(item, writer));
  };
  for (const item of items) {
    step.push(item);
    if (step.length < LIMITS.stepRowsMax) continue;
    yield fill(step);
    step = [];
  }
  yield fill(step);
}

function changeRows(changes: readonly Change[]): Fill {
  return (writer) => {
    const slab = new Slab();
    for (const { id, kv } of changes) {
      const value = id.tombstone ? EMPTY : encodeValueRow(kv, slab);
      writer.put("key", keyRow(kv.key, id), value);
      writer.put("revision", revisionRow(id), kv.key);
    }
  };
}

function changeIdOf(row: Bytes): ChangeId {
  const marked = row.length === REVISION_BYTES + 1 && row[REVISION_BYTES] === LETTER_T;
  if ((row.length !== REVISION_BYTES && !marked) || row[8] !== UNDERSCORE) {
    throw new BboltError("a revision is malformed");
  }
  const view = new DataView(row.buffer, row.byteOffset, row.length);
  const main = view.getBigUint64(0);
  const sub = view.getBigUint64(9);
  if (main > COUNT_MAX || sub > BigInt(SUB_MAX)) throw new BboltError(`revision ${main}/${sub}`);
  return { main: Number(main), sub: Number(sub), tombstone: marked };
}

/** Returns undefined for the keyless marker that etcd's restore with a bumped revision leaves. */
function changeOf({ key: row, value }: BboltItem): Change | undefined {
  const id = changeIdOf(row);
  if (value.length === 0) return undefined;
  const kv = keyValueOf(value);
  const { createRevision, modRevision, version } = kv;
  const isWhole =
    id.tombstone || (version >= 1 && createRevision >= 1 && createRevision <= id.main);
  const hasKey = kv.key.length > 0 && kv.key.length <= IMPORTED_KEY_BYTES_MAX;
  if (!hasKey || !isWhole || (!id.tombstone && modRevision !== id.main)) {
    throw new BboltError(`the key-value at revision ${id.main} is malformed`);
  }
  return { id, kv: id.tombstone ? { ...kv, lease: 0n } : kv };
}

function keyValueOf(bytes: Bytes): KeyValue {
  try {
    const kv = fromBinary(KeyValueSchema, bytes);
    const [createRevision, modRevision, version] = [
      kv.createRevision,
      kv.modRevision,
      kv.version,
    ].map((count) => (count >= 0n && count <= COUNT_MAX ? Number(count) : -1)) as [
      number,
      number,
      number,
    ];
    return { key: kv.key, value: kv.value, lease: kv.lease, createRevision, modRevision, version };
  } catch (cause) {
    throw new BboltError(`a key-value is malformed: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Reads a field of a protobuf message that has only varints. Returns undefined if it is absent or
 * malformed.
 */
function varintField(bytes: Bytes, field: number): bigint | undefined {
  const reader = new ProtobufReader(bytes, () => new BboltError("a number is cut off"));
  while (reader.hasMore) {
    const tag = reader.varint();
    if ((tag & 7n) !== 0n) return undefined;
    const value = BigInt.asIntN(64, reader.varint());
    if (tag >> 3n === BigInt(field)) return value;
  }
  return undefined;
}
