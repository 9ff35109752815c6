/**
 * Quotas per key prefix in the state machine. It follows the keys that set them (`quota-keys.ts`),
 * counts every change of a key below one, and decides whether a write fits.
 *
 * A new quota's counters start at zero, because apply can't afford to scan the existing keys. The
 * leader counts those in the background, and adds them by a log entry. The quota is enforced from
 * that entry on. Each quota has one row, so that a start counts nothing:
 *
 *     meta   "quota/" | prefix  ->  JSON of `Counters`
 *
 * A Durable Object restarts often. So where the backend measures its tables, a start reads only the
 * first rows. If there are more, the quotas that cover a key are looked up, until the store turns out
 * to be busy or a quota's key changes. A count that a crash has interrupted then resumes when its
 * quota is next used.
 */
import type { TableCode } from "../../api/errors.ts";
import type { BackendReader, BatchWriter } from "../../backend/backend.ts";
import type { Bytes } from "../../base/bytes.ts";
import {
  EMPTY,
  concatBytes,
  keyAfter,
  prefixEnd,
  textOf,
  toBinaryString,
  utf8,
} from "../../base/bytes.ts";
import { damageOrThrow } from "../../base/storage-damage.ts";
import type { StepMeter, Steps } from "../../mvcc/step-meter.ts";
import type { ChangeObserver, KeyReader, MvccStore } from "../../mvcc/store.ts";
import { type KeyValue, wholeRange } from "../../mvcc/types.ts";
import type { Op, QuotaCount } from "../../wire/command.ts";
import {
  QUOTA_PREFIX_BYTES_MAX,
  QUOTAS,
  QUOTAS_MAX,
  after,
  decodeLimits,
  prefixFault,
} from "../../wire/quota-keys.ts";
import type { QuotaLimits } from "../../wire/quota-keys.ts";
import type { ClusterVersion } from "../../wire/versions.ts";
import { NO_GROWTH, addGrowth, growthOf, mayUseReserve, usageChange } from "./growth.ts";
import type { Growth, Usage } from "./growth.ts";

const ROWS = utf8("quota/");
/** The reserve above a limit (`growth.ts`) is this share of it, and at least `RESERVE_MIN`. */
const RESERVE_SHARE = 1 / 32;
const RESERVE_MIN: Usage = { bytes: 8192, keys: 64 };
/** The rows that a start reads, which is about one page of a Durable Object's. */
const READ_AT_START = 64;
/** After this many lookups, reading all rows is cheaper than going on. */
const LOOKUPS_MAX = 256;
/** A Node member's restore counts as entry 1. A serverless restore leaves nothing to adopt (`writeRestoredQuota`). */
const FIRST_INDEX_AFTER_RESTORE = 2;
const UNITS = ["keys", "bytes"] as const;

interface Counters {
  limits: QuotaLimits;
  /** The create revision of the quota's key. It tells a quota from an earlier one of its prefix. */
  readonly createRevision: number;
  /** Until it is true, `bytes` and `keys` hold only the changes, and may be negative. */
  isCounted: boolean;
  bytes: number;
  keys: number;
  /** The usage when limits below it were set. The reserve starts there until the usage fits. */
  overLimitAt?: Usage | undefined;
}

interface Entry extends Counters {
  readonly prefix: Bytes;
}

export type PrefixQuota = Readonly<Entry>;

/** The state before a write. */
type Before = Pick<KeyReader, "get">;

/** A limit that a write would exceed. */
export interface Excess {
  readonly quota: PrefixQuota;
  readonly unit: keyof Usage;
  readonly limit: number;
  readonly growth: number;
}

export class PrefixQuotas implements ChangeObserver {
  readonly #backend: BackendReader;
  readonly #store: MvccStore;
  readonly #clusterVersion: ClusterVersion;
  readonly #byName = new Map<string, Entry>();
  /** The number of prefixes of each length. */
  readonly #lengths = new Map<number, number>();
  readonly #uncounted = new Set<Entry>();
  /** The prefixes whose rows are out of date, by name. */
  readonly #changed = new Map<string, Bytes>();
  /** The last result of `#covering`. A put's check, write and count all ask for the same key. */
  #last: { readonly key: Bytes; readonly quotas: readonly Entry[] } | undefined;
  #hasAdopted = false;
  /** Until it is true, `#byName` holds only some of the quotas, and never none. */
  #isLoaded = false;
  #lookups = 0;

  constructor(backend: BackendReader, store: MvccStore, clusterVersion: ClusterVersion) {
    this.#backend = backend;
    this.#store = store;
    this.#clusterVersion = clusterVersion;
    this.load();
  }

  load(): void {
    for (const each of [this.#byName, this.#lengths, this.#uncounted, this.#changed]) each.clear();
    this.#last = undefined;
    this.#hasAdopted = false;
    this.#isLoaded = false;
    this.#lookups = 0;
    this.#readRows(this.#backend.sizeOf === undefined ? Infinity : READ_AT_START);
    // After a restore, all quotas wait for their counts.
    if (this.#uncounted.size > 0) this.#readRows();
  }

  #readRows(most = Infinity): void {
    if (this.#isLoaded) return;
    let count = 0;
    this.#backend.scan("meta", { start: ROWS, end: prefixEnd(ROWS) }, (row, value) => {
      this.#keep(row.subarray(ROWS.length), value);
      return (count += 1) < most;
    });
    this.#isLoaded = count < most;
  }

  /** Adds a stored quota, unless it is in memory, where its counters may be newer. */
  #keep(prefix: Bytes, value: Bytes): void {
    if (this.#byName.has(toBinaryString(prefix))) return;
    this.#add({ ...(JSON.parse(textOf(value)) as Counters), prefix: prefix.slice() });
  }

  /**
   * Reads the quotas that cover a key. The last row up to the key is one of them, or else shows how
   * long the others can be: no longer than what it has in common with the key.
   */
  #lookUp(key: Bytes): void {
    if (this.#isLoaded) return;
    if ((this.#lookups += 1) > LOOKUPS_MAX) return this.#readRows();
    for (let longest = key.subarray(0, QUOTA_PREFIX_BYTES_MAX); longest.length > 0;) {
      const end = keyAfter(concatBytes(ROWS, longest));
      let length = 0;
      this.#backend.scan("meta", { start: ROWS, end, reverse: true }, (row, value) => {
        const prefix = row.subarray(ROWS.length);
        const common = prefix.findIndex((byte, position) => byte !== key[position]);
        if (common < 0) this.#keep(prefix, value);
        length = common < 0 ? prefix.length - 1 : common;
        return false;
      });
      longest = key.subarray(0, length);
    }
  }

  /** False while the cluster has members that treat a quota's key like any other. */
  get areKept(): boolean {
    return this.#clusterVersion.supports("quotas");
  }

  get isEmpty(): boolean {
    return this.#byName.size === 0;
  }

  get size(): number {
    this.#readRows();
    return this.#byName.size;
  }

  get all(): Iterable<PrefixQuota> {
    this.#readRows();
    return this.#byName.values();
  }

  /** A quota whose existing keys have yet to be counted, if there is one. */
  get uncounted(): PrefixQuota | undefined {
    return this.#uncounted.size === 0 ? undefined : this.#uncounted.values().next().value;
  }

  at(prefix: Bytes): PrefixQuota | undefined {
    this.#lookUp(prefix);
    return this.#byName.get(toBinaryString(prefix));
  }

  /**
   * Called before each log entry begins. It starts the quotas whose keys came without a row: from a
   * snapshot in etcd's format, or before the cluster's upgrade. All members do so at the same entry,
   * and after an ordinary restart there are none.
   */
  adopt(): void {
    if (this.#hasAdopted || !this.areKept) return;
    this.#hasAdopted = true;
    if (!this.isEmpty) return;
    const first = utf8(QUOTAS);
    const query = { ...wholeRange(first, prefixEnd(first) ?? EMPTY), limit: QUOTAS_MAX };
    const found = this.#store.range(query);
    if ("code" in found) throw new Error("the newest revision can be read");
    for (const kv of found.kvs) this.#define("put", kv);
  }

  /** Where an earlier entry has adopted all quotas, a damaged key beside their range need not stop the writes. */
  adoptBefore(index: number): void {
    try {
      this.adopt();
    } catch (error) {
      const damage = damageOrThrow(error);
      if (index <= FIRST_INDEX_AFTER_RESTORE) throw damage;
    }
  }

  follows(key: Bytes): boolean {
    return this.#covering(key).length > 0 || (after(QUOTAS, key) !== undefined && this.areKept);
  }

  changed(type: "put" | "delete", kv: KeyValue, previous: KeyValue | undefined): void {
    this.#define(type, kv);
    const { bytes, keys } = usageChange(kv.key, previous, type === "put" ? kv.value : undefined);
    if (bytes === 0 && keys === 0) return;
    for (const quota of this.#covering(kv.key)) {
      quota.bytes += bytes;
      quota.keys += keys;
      // A move deletes first, so only a put shows that the usage fits.
      if (type === "put" && quota.overLimitAt && !isOverLimit(quota)) quota.overLimitAt = undefined;
      this.#touch(quota.prefix);
    }
  }

  /** Adds the keys that existed before a quota. A second or outdated count is ignored. */
  counted(count: QuotaCount): void {
    this.#lookUp(count.prefix);
    const quota = this.#byName.get(toBinaryString(count.prefix));
    if (quota?.createRevision !== count.createRevision || !this.#uncounted.delete(quota)) return;
    quota.isCounted = true;
    quota.bytes += count.bytes;
    quota.keys += count.keys;
    this.#noteLimits(quota);
    this.#touch(quota.prefix);
  }

  /** Returns why these operations must not run together, by the state before them. */
  *refusal(ops: readonly Op[], before: Before, meter?: StepMeter): Steps<TableCode | undefined> {
    if (!this.areKept) return undefined;
    let added = 0;
    for (const op of ops) {
      const prefix = op.kind === "put" ? after(QUOTAS, op.key) : undefined;
      if (prefix !== undefined && this.at(prefix) === undefined) added += 1;
    }
    if (added > 0 && this.size + added > QUOTAS_MAX) return "tooManyQuotas";
    return (yield* this.excess(ops, before, meter)) === undefined ? undefined : "quotaExceeded";
  }

  /**
   * Returns a limit that the operations would grow past. Deletes of single keys make room for the
   * puts beside them, so that a full prefix can still rename a key. Range deletes don't, because
   * their size is unknown until they have run. Without `meter`, it takes one step.
   */
  *excess(ops: readonly Op[], before: Before, meter?: StepMeter): Steps<Excess | undefined> {
    if (this.isEmpty) return undefined;
    const growths = new Map<Entry, Growth>();
    const deleted = new Set<string>();
    for (const op of ops) {
      if (op.kind !== "put" && (op.kind !== "deleteRange" || op.rangeEnd.length > 0)) continue;
      const quotas = this.#covering(op.key).filter(({ isCounted }) => isCounted);
      if (quotas.length === 0) continue;
      if (op.kind === "deleteRange") {
        const name = toBinaryString(op.key);
        if (deleted.has(name)) continue;
        deleted.add(name);
      }
      if (meter?.isSpent === true) yield;
      const previous = before.get(op.key);
      meter?.spend(1, previous?.value.length ?? 0);
      const growth = growthOf(op, previous);
      for (const quota of quotas) {
        growths.set(quota, addGrowth(growths.get(quota) ?? NO_GROWTH, growth));
      }
    }
    for (const [quota, growth] of growths) {
      const usesReserve = this.#clusterVersion.supports("reserve") && mayUseReserve(growth);
      for (const unit of UNITS) {
        const limit = limitOf(quota, unit);
        const most = usesReserve ? endOfReserve(quota, unit) : limit;
        if (growth[unit] > 0 && quota[unit] + growth[unit] > most) {
          return { quota, unit, limit, growth: growth[unit] };
        }
      }
    }
    return undefined;
  }

  /** Stores the changed counters, in the apply that changed them. */
  finishBatch(writer: BatchWriter): void {
    if (this.#changed.size === 0) return;
    for (const [name, prefix] of this.#changed) {
      const quota = this.#byName.get(name);
      const row = concatBytes(ROWS, prefix);
      if (quota === undefined) writer.delete("meta", row);
      else writer.put("meta", row, encodeCounters(quota));
    }
    this.#changed.clear();
  }

  /** Follows a change of a quota's key. A value without valid limits sets no quota. */
  #define(type: "put" | "delete", { key, value, createRevision }: KeyValue): void {
    const prefix = after(QUOTAS, key)?.slice();
    if (prefix === undefined || prefixFault(prefix) !== undefined) return;
    // A later lookup would find the row of a removed quota, which stays until the batch ends.
    this.#readRows();
    const known = this.#byName.get(toBinaryString(prefix));
    const limits = type === "put" ? decodeLimits(value) : undefined;
    if (typeof limits !== "object") {
      if (known === undefined) return;
      this.#remove(known);
    } else if (known !== undefined) {
      known.limits = limits;
      this.#noteLimits(known);
    } else this.#add({ prefix, limits, createRevision, isCounted: false, bytes: 0, keys: 0 });
    this.#touch(prefix);
  }

  #noteLimits(quota: Entry): void {
    if (!this.#clusterVersion.supports("reserve")) return;
    const { isCounted, bytes, keys } = quota;
    quota.overLimitAt = isCounted && isOverLimit(quota) ? { bytes, keys } : undefined;
  }

  #add(quota: Entry): void {
    const { prefix } = quota;
    this.#last = undefined;
    this.#byName.set(toBinaryString(prefix), quota);
    this.#lengths.set(prefix.length, (this.#lengths.get(prefix.length) ?? 0) + 1);
    if (!quota.isCounted) this.#uncounted.add(quota);
  }

  #remove(quota: Entry): void {
    const { length } = quota.prefix;
    this.#last = undefined;
    this.#byName.delete(toBinaryString(quota.prefix));
    this.#uncounted.delete(quota);
    const others = (this.#lengths.get(length) ?? 0) - 1;
    if (others > 0) this.#lengths.set(length, others);
    else this.#lengths.delete(length);
  }

  #touch(prefix: Bytes): void {
    this.#changed.set(toBinaryString(prefix), prefix);
  }

  /** Returns the quotas of all prefixes of the key. */
  #covering(key: Bytes): readonly Entry[] {
    if (this.isEmpty) return NONE;
    if (this.#last?.key === key) return this.#last.quotas;
    this.#lookUp(key);
    const name = toBinaryString(key.subarray(0, Math.max(...this.#lengths.keys())));
    const found: Entry[] = [];
    for (const length of this.#lengths.keys()) {
      const quota = length > key.length ? undefined : this.#byName.get(name.slice(0, length));
      if (quota !== undefined) found.push(quota);
    }
    this.#last = { key, quotas: found };
    return found;
  }
}

const NONE: readonly Entry[] = [];

/** Writes the row that `adopt` would give a restored key, if that key sets a quota. */
export function writeRestoredQuota(
  { key, value, createRevision }: KeyValue,
  writer: BatchWriter,
): void {
  const prefix = after(QUOTAS, key);
  if (prefix === undefined || prefixFault(prefix) !== undefined) return;
  const limits = decodeLimits(value);
  if (typeof limits !== "object") return;
  const counters = { limits, createRevision, isCounted: false, bytes: 0, keys: 0 };
  writer.put("meta", concatBytes(ROWS, prefix), encodeCounters(counters));
}

function encodeCounters(counters: Counters): Bytes {
  const { limits, createRevision, isCounted, bytes, keys, overLimitAt } = counters;
  return utf8(JSON.stringify({ limits, createRevision, isCounted, bytes, keys, overLimitAt }));
}

function limitOf({ limits }: Counters, unit: keyof Usage): number {
  return limits[`${unit}Max`] ?? Infinity;
}

function isOverLimit(quota: Counters): boolean {
  return UNITS.some((unit) => quota[unit] > limitOf(quota, unit));
}

function endOfReserve(quota: Counters, unit: keyof Usage): number {
  const limit = limitOf(quota, unit);
  const reserve = Math.max(limit * RESERVE_SHARE, RESERVE_MIN[unit]);
  return Math.max(limit, quota.overLimitAt?.[unit] ?? 0) + reserve;
}
