/**
 * The deduplication table, which makes a retried write apply once. For each client it holds the
 * sequence number, outcome and log index of the newest write. A client id has one write in flight
 * at a time; a client uses several ids for concurrent writes.
 *
 * The table is bounded. Rows are evicted in the order of their log index, and `floor` is the highest
 * index of an evicted row. A write carries an index that was already applied when it was first sent,
 * its own floor. If the write was applied before, its row's index is above that. So a write that has
 * no row, and whose floor is at least the table's, was never applied and may be applied now. With a
 * lower floor nobody can tell: it is refused with `writeForgotten` (outcome unknown), never applied.
 *
 *   An example with room for two rows:
 *   index 5  client a, sequence 1, floor 4   no row, 4 >= 0: applied;   rows a@5
 *   index 6  client a, sequence 1, floor 4   a's row has sequence 1:    its outcome again
 *   index 7  client b, sequence 1, floor 6   applied;                   rows a@5 b@7
 *   index 8  client c, sequence 1, floor 6   applied, a@5 is evicted;   rows b@7 c@8, floor 5
 *   index 9  client a, sequence 1, floor 4   no row, 4 < 5:             refused
 *
 * From cluster version 6 on, a row belongs to the user who wrote it. Another user with the same
 * client id gets a row of its own, under that id and the user's tag. A row without an owner is
 * anybody's, so a retry is still recognized after an upgrade, or after authentication was switched.
 *
 * From cluster version 7 on, one caller's rows take at most a quarter of the table, counted in slots:
 * a row takes one for each `bytesMax / rowsMax` bytes. See `dedup-shares.ts`.
 *
 * From cluster version 9 on, a client's first write may have a stamp in place of a floor. See
 * `evicted-stamps.ts`.
 *
 * Eviction depends only on the entries and on the bounds in `LIMITS`. Every member must use the same
 * bounds, so changing them needs a new cluster version. From version 8 on, the table's bound in bytes
 * counts rows as they are stored, which is what a backend measures.
 *
 * A Durable Object restarts often, and loading a full table takes it most of a second. So if the
 * backend can measure the table, rows are read on demand and evicted by a hint (`dedup-hint.ts`).
 * They are loaded only when the hint is used up, or to evict from a share.
 *
 * dedup   client id -> byte layout, numbers sequence and log index, in layouts 3 and 4 the number
 *                      of its share, in 2 and 4 the owner's tag (16 bytes), outcome (to the end)
 * meta    "peer.writes" -> 8-byte floor
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { assert } from "../../base/assert.ts";
import { ByteReader } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { Bytes } from "../../base/bytes.ts";
import {
  EMPTY,
  concatBytes,
  equalBytes,
  fromBinaryString,
  keyAfter,
  readUint64,
  toBinaryString,
  utf8,
} from "../../base/bytes.ts";
import { Tally } from "../../base/fair-share.ts";
import { LIMITS } from "../../base/limits.ts";
import { RisingMap } from "../../base/rising-map.ts";
import { checkStored } from "../../base/storage-damage.ts";
import type { BackendReader, BatchWriter, TableSize } from "../../backend/backend.ts";
import type { WriteIdentity, WriteName } from "../../wire/command.ts";
import { stampOf } from "../../wire/stamped-id.ts";
import type { ClusterVersion } from "../../wire/versions.ts";
import { decodeHint, encodeHint, type HintedRow } from "./dedup-hint.ts";
import { DedupShares, POOL } from "./dedup-shares.ts";
import { coversStamp, readSpans, storeSpans, withStamp, type Span } from "./evicted-stamps.ts";
import { withoutResult } from "./outcome-codec.ts";

/** A row's layout is 1 plus these bits. */
const HAS_OWNER = 1;
const HAS_SHARE = 2;
/** One caller's part of the table. */
const SHARE = 1 / 4;
/** The part of a full share that is evicted at once, since that takes a pass over all rows. */
const EVICTED_PART = 1 / 16;
const TAG_BYTES = 16;
/** The users whose tags are cached. */
const TAGS_MAX = 1000;
/** The rows that one `trim` evicts, so that it is a short step. */
const TRIMMED_ROWS_MAX = 2000;
const SEARCHED_ROWS_MAX = 200;
const FLOOR_KEY = utf8("peer.writes");
/** What `sizeOf` counts for a row's layout and numbers. */
const ROW_OVERHEAD_BYTES = 20;

export interface DedupTableBounds {
  readonly rowsMax: number;
  /** The total of all client ids and rows. */
  readonly bytesMax: number;
}

interface Row {
  /** The client id as a binary string. A typed array would take 200 bytes more. */
  readonly name: string;
  readonly sequence: number;
  readonly index: number;
  /** The tag of the user who wrote it; empty if there is none. */
  readonly owner: Bytes;
  readonly share: number | undefined;
  outcome: Bytes;
  /** The length of its key and value in the backend. */
  readonly storedBytes: number;
}

/** An idempotency key with the client id under which its user's row is stored. */
export interface ScopedIdentity extends WriteIdentity {
  readonly owner?: Bytes;
  /** The tag of the caller to which the row is charged, or `POOL`. */
  readonly share?: number | undefined;
}

/** What the table knows about a write: never applied, applied with this outcome, or evicted. */
export type WriteMemory =
  | { readonly kind: "new" }
  | { readonly kind: "known"; readonly outcome: Bytes }
  | { readonly kind: "forgotten" };

const writer = new ByteWriter();

export class DedupTable {
  readonly #bounds: DedupTableBounds;
  readonly #clusterVersion: ClusterVersion | undefined;
  #backend: BackendReader;
  #shares: DedupShares | undefined;
  /** Rows by client id: all of them once `#isLoaded`, and until then those used since the start. */
  #rows = new Map<string, Row>();
  /** The same rows by log index. Finding a `Map`'s first entry would step over all deleted slots. */
  #order = new RisingMap<Row>();
  readonly #tags = new Map<string, Bytes>();
  /** The loaded rows' total by `sizeOf`, and as they are stored. */
  #bytes = 0;
  #storedBytes = 0;
  #floor = 0;
  #isLoaded = false;
  /** Until the rows are loaded: their number and stored size, once measured. */
  #size: TableSize | undefined;
  /** The rest of the hint, once it was read. */
  #hint: Iterator<HintedRow, undefined> | undefined;

  constructor(
    backend: BackendReader,
    bounds: DedupTableBounds = { rowsMax: LIMITS.dedupRowsMax, bytesMax: LIMITS.dedupBytesMax },
    clusterVersion?: ClusterVersion,
  ) {
    this.#bounds = bounds;
    this.#clusterVersion = clusterVersion;
    this.#backend = backend;
    this.load(backend);
  }

  /** Discards what is in memory and starts again from the backend. */
  load(backend: BackendReader): void {
    this.#backend = backend;
    this.#shares = undefined;
    this.#rows = new Map();
    this.#isLoaded = false;
    this.#size = undefined;
    this.#hint = undefined;
    const floor = backend.get("meta", FLOOR_KEY);
    this.#floor = floor === undefined ? 0 : readUint64(floor, 0);
    if (backend.sizeOf === undefined) this.#loadRows();
  }

  get shares(): DedupShares {
    return (this.#shares ??= new DedupShares(this.#backend));
  }

  /** The highest log index of a row that was evicted as the table's oldest, or 0. */
  get floor(): number {
    return this.#floor;
  }

  get rowCount(): number {
    this.#loadRows();
    return this.#rows.size;
  }

  get byteCount(): number {
    this.#loadRows();
    return this.#bytes;
  }

  /** An upper bound of `byteCount` that loads no row. */
  get byteCountMax(): number {
    const size = this.#unloadedSize;
    return size === undefined ? this.byteCount : size.bytes + size.rows * ROW_OVERHEAD_BYTES;
  }

  get #unloadedSize(): TableSize | undefined {
    return this.#isLoaded ? undefined : (this.#size ??= this.#backend.sizeOf?.("dedup"));
  }

  get #boundsStoredBytes(): boolean {
    return this.#clusterVersion?.supports("storedDedupBytes") === true;
  }

  /** Whether a floorless write may be proposed. */
  get tracksStamps(): boolean {
    return this.#evictedStamps() !== undefined;
  }

  /** Returns undefined unless the table tracks stamps. */
  #evictedStamps(): readonly Span[] | undefined {
    if (this.#clusterVersion?.supports("stamps") !== true) return undefined;
    return readSpans(this.#backend) ?? (this.#hasEvicted ? undefined : []);
  }

  get #hasEvicted(): boolean {
    return this.#floor > 0 || this.shares.floorFor(undefined, 0) > 0;
  }

  /** Scopes an idempotency key to its user, who then never gets another user's outcome. */
  scope(identity: WriteIdentity, user: string): ScopedIdentity {
    const owner = this.#tagOf(user);
    // This is longer than any client id, so no client can name it.
    const padded = new Uint8Array(1 + LIMITS.dedupClientBytesMax);
    padded.set([identity.client.length, ...identity.client]);
    const apart = concatBytes(padded, owner);
    const first = this.#find(identity.client)?.owner ?? EMPTY;
    const isTaken = first.length > 0 && !equalBytes(first, owner);
    const client = isTaken || this.#find(apart) !== undefined ? apart : identity.client;
    return { ...identity, client, owner };
  }

  #tagOf(user: string): Bytes {
    let tag = this.#tags.get(user);
    if (tag === undefined) {
      tag = sha256(utf8(user)).slice(0, TAG_BYTES);
      if (this.#tags.size >= TAGS_MAX) this.#tags.clear();
      this.#tags.set(user, tag);
    }
    return tag;
  }

  /** Returns the outcome of its lane's newest write, if that is this one. */
  outcomeOf({ client, sequence }: WriteName): Bytes | undefined {
    const row = this.#find(client);
    return row?.sequence === sequence ? row.outcome : undefined;
  }

  recall(identity: ScopedIdentity): WriteMemory {
    const row = this.#find(identity.client);
    if (row === undefined) return { kind: this.#mayBeEvicted(identity) ? "forgotten" : "new" };
    if (identity.sequence > row.sequence) return { kind: "new" };
    if (identity.sequence === row.sequence) return { kind: "known", outcome: row.outcome };
    // The client has moved on to a later write, so nobody waits for this one.
    return { kind: "forgotten" };
  }

  /** Whether a write that has no row may have had one. */
  #mayBeEvicted({ client, sequence, share, floor }: ScopedIdentity): boolean {
    const stamp = sequence === 1 ? stampOf(unscoped(client)) : undefined;
    if (stamp !== undefined) {
      const spans = this.#evictedStamps();
      if (spans !== undefined) return coversStamp(spans, stamp);
    }
    return floor < Math.max(this.#floor, this.shares.floorFor(share, floor));
  }

  /** Stores the outcome of a new write. Must be called inside `Backend.apply`. */
  remember(
    identity: ScopedIdentity,
    applied: { readonly index: number; readonly outcome: Bytes },
    to: BatchWriter,
  ): void {
    const { client, sequence, owner = EMPTY, share } = identity;
    const { index, outcome } = applied;
    const value = encodeRow({ sequence, index, owner, share, outcome });
    const storedBytes = client.length + value.length;
    const name = toBinaryString(client);
    const row: Row = { name, sequence, index, owner, share, outcome, storedBytes };
    const replaced = this.#find(client, name);
    this.#charge(row, replaced, to);
    const size = this.#unloadedSize;
    if (size === undefined) {
      this.#drop(name);
      this.#order.add(index, row);
      this.#bytes += sizeOf(row);
      this.#storedBytes += storedBytes;
    } else {
      const bytes = size.bytes + storedBytes - (replaced?.storedBytes ?? 0);
      this.#size = { rows: size.rows + Number(replaced === undefined), bytes };
    }
    this.#rows.set(name, row);
    // The client id is copied, because it is a view of the entry's bytes.
    to.put("dedup", client.slice(), value);
    if (this.#evictHinted(to)) return;
    this.#loadRows();
    const { rowsMax, bytesMax } = this.#bounds;
    const bytes = (): number => (this.#boundsStoredBytes ? this.#storedBytes : this.#bytes);
    this.#evict(to, () => this.#rows.size > rowsMax || bytes() > bytesMax);
  }

  /**
   * Evicts rows, one step towards `bytesMax`: first those of a caller that has more than its share of
   * that, then the oldest. Must be called inside `Backend.apply`.
   */
  trim(bytesMax: number, to: BatchWriter): void {
    this.#loadRows();
    const bytes = new Tally<number | undefined>();
    let largest: number | undefined;
    for (const row of this.#order.values()) {
      if (row.share === undefined || row.share === POOL) continue;
      bytes.add(row.share, sizeOf(row));
      if (bytes.of(row.share) > bytes.of(largest)) largest = row.share;
    }
    const excess = Math.min(bytes.of(largest) - bytesMax * SHARE, this.#bytes - bytesMax);
    const rowsMin = this.#rows.size - TRIMMED_ROWS_MAX;
    if (largest === undefined || excess <= 0) {
      return this.#evict(to, () => this.#bytes > bytesMax && this.#rows.size > rowsMin);
    }
    const goal = this.#bytes - excess;
    this.#evictFrom(largest, to, () => this.#bytes > goal && this.#rows.size > rowsMin);
  }

  /** Searches one step's rows, from the client id `start` on, for outcomes that contain one of the texts. */
  findResults(
    texts: readonly Bytes[],
    start: Bytes,
  ): { clients: Bytes[]; next: Bytes | undefined } {
    const needles = texts.map(toBinaryString);
    const clients: Bytes[] = [];
    let next: Bytes | undefined;
    let rows = 0;
    this.#backend.scan("dedup", { start }, (client, value) => {
      const outcome = toBinaryString(decodeRow(client, value).outcome);
      if (needles.some((needle) => outcome.includes(needle))) clients.push(client);
      rows += 1;
      if (rows === SEARCHED_ROWS_MAX) next = keyAfter(client);
      return next === undefined;
    });
    return { clients, next };
  }

  /** Keeps of these clients' writes only that they were applied. Must be called inside `Backend.apply`. */
  dropResults(clients: readonly Bytes[], to: BatchWriter): void {
    for (const client of clients) {
      const row = this.#find(client) as Row;
      row.outcome = withoutResult(row.outcome);
      to.put("dedup", client, encodeRow(row));
    }
  }

  /** Charges a row to its share in place of the row that it replaces, and makes room there. */
  #charge(row: Row, replaced: Row | undefined, to: BatchWriter): void {
    const { share } = row;
    let slots = this.#slotsOf(row);
    if (replaced !== undefined && replaced.share === share) slots -= this.#slotsOf(replaced);
    else if (replaced?.share !== undefined) {
      this.shares.charge(replaced.share, -this.#slotsOf(replaced), to);
      // A delayed copy of the replaced write must still notice when this row is evicted.
      this.shares.regroup(replaced.index, to);
    }
    if (share === undefined || slots === 0) return;
    const slotsMax = this.#bounds.rowsMax * SHARE;
    const held = this.shares.charge(share, slots, to);
    if (held <= slotsMax) return;
    this.#loadRows();
    // The replaced row is no longer charged, so it must not be evicted.
    this.#drop(row.name);
    this.#evictFrom(share, to, (freed) => held - freed > slotsMax * (1 - EVICTED_PART));
  }

  /** Evicts a share's oldest rows while `isOver` holds, which gets the slots freed so far. */
  #evictFrom(share: number, to: BatchWriter, isOver: (freed: number) => boolean): void {
    let freed = 0;
    let index = 0;
    for (const row of this.#order.values()) {
      if (row.share !== share) continue;
      if (!isOver(freed)) break;
      freed += this.#slotsOf(row);
      ({ index } = row);
      this.#drop(row.name);
      this.#delete(row, to);
    }
    this.shares.charge(share, -freed, to, index);
  }

  #slotsOf(row: Row): number {
    return Math.ceil((sizeOf(row) * this.#bounds.rowsMax) / this.#bounds.bytesMax);
  }

  #find(client: Bytes, name: string = toBinaryString(client)): Row | undefined {
    const cached = this.#rows.get(name);
    if (cached !== undefined || this.#isLoaded) return cached;
    const value = this.#backend.get("dedup", client);
    const row = value && decodeRow(client, value);
    if (row !== undefined) this.#rows.set(row.name, row);
    return row;
  }

  /** Evicts without loading the table. Returns false unless that has brought it within its bounds. */
  #evictHinted(to: BatchWriter): boolean {
    const { rowsMax, bytesMax } = this.#bounds;
    const isExact = this.#boundsStoredBytes;
    for (let size = this.#unloadedSize; size !== undefined; size = this.#size) {
      const isOver = size.rows > rowsMax || (isExact && size.bytes > bytesMax);
      if (!isOver) return isExact || this.byteCountMax <= bytesMax;
      const oldest = this.#nextHinted();
      if (oldest === undefined) break;
      this.#rows.delete(oldest.name);
      this.#forget(oldest, to);
      this.#storeFloor(to);
      this.#size = { rows: size.rows - 1, bytes: size.bytes - oldest.storedBytes };
    }
    return false;
  }

  /** Returns the table's oldest row, or undefined if the hint doesn't know it. */
  #nextHinted(): Row | undefined {
    this.#hint ??= decodeHint(this.#backend.hint?.read() ?? EMPTY);
    for (let next = this.#hint.next(); next.done !== true; next = this.#hint.next()) {
      const { name, index } = next.value;
      const row = index > this.#floor ? this.#find(fromBinaryString(name), name) : undefined;
      if (row?.index === index) return row;
    }
    return undefined;
  }

  #loadRows(): void {
    if (this.#isLoaded) return;
    const rows: Row[] = [];
    this.#backend.scan("dedup", {}, (client, value) => {
      rows.push(decodeRow(client, value));
      return true;
    });
    rows.sort((a, b) => a.index - b.index);
    this.#rows = new Map(rows.map((row) => [row.name, row]));
    this.#order = new RisingMap();
    for (const row of rows) this.#order.add(row.index, row);
    this.#bytes = rows.reduce((sum, row) => sum + sizeOf(row), 0);
    this.#storedBytes = rows.reduce((sum, row) => sum + row.storedBytes, 0);
    this.#isLoaded = true;
    this.#backend.hint?.write(encodeHint(rows));
  }

  /** Evicts the oldest rows while `isOver` holds. The rows must be loaded. */
  #evict(to: BatchWriter, isOver: () => boolean): void {
    const before = this.#floor;
    while (isOver()) {
      const row = this.#order.first;
      assert(row !== undefined && row.index > this.#floor, "rows are evicted in log order");
      this.#drop(row.name);
      this.#forget(row, to);
    }
    if (this.#floor !== before) this.#storeFloor(to);
  }

  /** Deletes the table's oldest row. The caller stores the floor. */
  #forget(row: Row, to: BatchWriter): void {
    this.#delete(row, to);
    this.#floor = row.index;
    this.shares.charge(row.share, -this.#slotsOf(row), to);
  }

  /** Deletes an evicted row and records its stamp. Must be called before a floor rises for it. */
  #delete(row: Row, to: BatchWriter): void {
    const client = fromBinaryString(row.name);
    to.delete("dedup", client);
    const stamp = stampOf(unscoped(client));
    // The first eviction stores the spans even if there are none, which shows that none is missing.
    if (stamp === undefined && this.#hasEvicted) return;
    const spans = this.#evictedStamps();
    if (spans === undefined) return;
    storeSpans(stamp === undefined ? spans : withStamp(spans, stamp), to);
  }

  #storeFloor(to: BatchWriter): void {
    writer.begin();
    writer.fixedCount(this.#floor);
    to.put("meta", FLOOR_KEY, writer.finish());
  }

  #drop(name: string): void {
    const row = this.#rows.get(name);
    if (row === undefined) return;
    this.#rows.delete(name);
    this.#order.delete(row.index);
    this.#bytes -= sizeOf(row);
    this.#storedBytes -= row.storedBytes;
  }
}

/** Returns a client id as it was before `scope`. */
function unscoped(client: Bytes): Bytes {
  if (client.length <= LIMITS.dedupClientBytesMax) return client;
  return client.subarray(1, 1 + (client[0] as number));
}

/** Returns the size of a row as shares and trims count it. */
function sizeOf(row: Row): number {
  return row.name.length + row.owner.length + row.outcome.length + ROW_OVERHEAD_BYTES;
}

function encodeRow(row: Omit<Row, "name" | "storedBytes">): Bytes {
  writer.begin();
  writer.byte(
    1 + (row.owner.length === 0 ? 0 : HAS_OWNER) + (row.share === undefined ? 0 : HAS_SHARE),
  );
  writer.varint(row.sequence);
  writer.varint(row.index);
  if (row.share !== undefined) writer.varint(row.share);
  writer.raw(row.owner);
  writer.raw(row.outcome);
  return writer.finish();
}

function decodeRow(client: Bytes, value: Bytes): Row {
  const reader = new ByteReader(value);
  const bits = reader.byte() - 1;
  checkStored((bits & ~(HAS_OWNER | HAS_SHARE)) === 0, "a deduplication row has an unknown layout");
  const sequence = reader.varint();
  const index = reader.varint();
  const share = (bits & HAS_SHARE) === 0 ? undefined : reader.varint();
  const ownerEnd = reader.offset + ((bits & HAS_OWNER) === 0 ? 0 : TAG_BYTES);
  const owner = (bits & HAS_OWNER) === 0 ? EMPTY : value.slice(reader.offset, ownerEnd);
  const outcome = value.slice(ownerEnd);
  const storedBytes = client.length + value.length;
  return { name: toBinaryString(client), sequence, index, owner, share, outcome, storedBytes };
}
