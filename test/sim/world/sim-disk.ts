/**
 * A member's disk, which survives its crashes. The log is the production WAL on files that lose,
 * tear or corrupt unflushed writes. Flushes take time and can fail. If durable data is corrupted
 * (bit rot), the log must refuse to open or be unchanged.
 */
import { MemoryFiles } from "../../support/disks/memory-files.ts";
import type { Files } from "../../../node-runner/system/files/files.ts";
import { replay, WalDamageError } from "../../../node-runner/storage/wal/replay.ts";
import {
  WriteAheadLog,
  type WalOptions,
} from "../../../node-runner/storage/wal/write-ahead-log.ts";
import type { Backend, Row } from "../../../shared/backend/backend.ts";
import { MemoryBackend } from "../../../shared/backend/memory-backend.ts";
import { EMPTY, keyAfter, textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { crc32c } from "../../../shared/base/crc32c.ts";
import type { Prng } from "../../../shared/base/prng.ts";
import { keyRowsAtMost, pastRowsOf } from "../../../shared/mvcc/key-layout.ts";
import { DiskRecord, type RecordStore } from "../../../shared/peer/admission/disk-record.ts";
import { appliedTermOf } from "../../../shared/peer/state/member-table.ts";
import type { BackendOrder, DiskPoint } from "./sim-backend.ts";
import { SimBackend } from "./sim-backend.ts";
import type { SimProcess } from "../../../shared/sdk/testing/simulation/sim-process.ts";
import {
  condemnAtStart,
  hasLostLog,
  isUnderRepair,
  REMEDIES,
  setAsideCondemned,
} from "../../../shared/peer/repair/repair-record.ts";
import { setLogAside } from "../../../node-runner/storage/data-dir/damaged-files.ts";
import { readReceipt } from "../../../node-runner/storage/wal/receipt.ts";
import { damageFile, drawBadRows, type BadRows, type DamageKind } from "./damage.ts";
import type { LogStore } from "../../../shared/raft/log-store.ts";

const DIRECTORY = "wal";
const PLACE = { directory: DIRECTORY, receiptPath: "receipt", damagedFolder: "damaged" };
/** The cache holds about a dozen entries, so that most catch-ups and restarts read the segments. */
const CACHE = { bytes: 4096, unappliedBytes: 8192 };
const HANG_POLL_MILLISECONDS = 20;
/** The marker of a record (`node-runner/storage/wal/layout.ts`); no value of the workload holds it. */
const RECORD_MARKER = Buffer.from("QREC");

export type LogPlace = "at the end" | "anywhere";

export interface SimDiskOptions {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly flushMilliseconds: number;
  /** Small ones make segment changes frequent. */
  readonly segmentBytes: number;
  readonly order: BackendOrder;
  /** The log keeps a receipt, so that damage to it begins a repair. */
  readonly repairs?: boolean;
}

type LogOptions = Pick<WalOptions, "salt" | "onFault" | "schedule" | "receiptPath">;

export interface DiskListener {
  /** A fatal disk fault. */
  onFault(fault: Error): void;
  reached(point: DiskPoint): void;
  /** The process continued after a failed flush. */
  ignored(): void;
}

export class SimDisk {
  /** The member record. A write is durable at once or fails. */
  readonly record: RecordStore = {
    read: () => this.#record,
    write: (record) => {
      if (this.#fault !== undefined) {
        this.hasFailed = true;
        throw this.#fault;
      }
      this.#record = record;
    },
  };
  /** The maximum duration of a flush; higher on a slow disk. */
  flushMillisecondsMax: number;
  /** Every flush takes this much longer. */
  addedMilliseconds = 0;
  /** Whether a flush has failed since the process was started. */
  hasFailed = false;
  /** The database makes nothing durable until the next crash. */
  holdsFlushes = false;
  readonly #options: SimDiskOptions;
  readonly #files = new MemoryFiles((run) => this.#complete(run));
  #process: SimProcess | undefined;
  #listener: DiskListener | undefined;
  /** The log and the backend of the running process. */
  #stores: readonly object[] = [];
  #backend = new MemoryBackend({ durability: "flush" });
  #installedIndex = 0;
  #fault: Error | undefined;
  #record: Bytes | undefined;
  #rot: { readonly path: string; readonly position: number; readonly before: string } | undefined;
  #badRows: BadRows | undefined;
  /** The log was damaged, and has not been opened since. */
  #hasBadLog = false;
  /** The member's term when it lost its log; -1 if this start has found the log in place. */
  #repairTerm = 0;
  #hung: { readonly part: "all" | "database" } | undefined;

  constructor(options: SimDiskOptions) {
    this.#options = options;
    this.flushMillisecondsMax = options.flushMilliseconds;
  }

  /** Whether the record says that the member was admitted with this disk. */
  get takesPart(): boolean {
    return textOf(this.#record ?? EMPTY).includes('"takesPart":true');
  }

  /** Returns an empty replacement disk. */
  replaced(): SimDisk {
    return new SimDisk(this.#options);
  }

  /** Whether the record lists enough other members for a repair. */
  get knowsOthers(): boolean {
    return this.takesPart && (DiskRecord.stored(this.record)?.took.length ?? 0) >= 2;
  }

  /** True from the damage until the end of its repair. */
  get isDamaged(): boolean {
    return this.#hasBadLog || this.#badRows !== undefined || isUnderRepair(this.record);
  }

  get lacksLog(): boolean {
    return this.#hasBadLog || hasLostLog(this.record);
  }

  /** Like `isDamaged`, but false if the damaged rows were deleted before anything read them. */
  get needsRepair(): boolean {
    let hasBadRow = false;
    if (this.#badRows !== undefined) {
      const { table, first, last } = this.#badRows;
      this.#backend.scan(table, { start: first, end: keyAfter(last) }, () => {
        hasBadRow = true;
        return false;
      });
    }
    return hasBadRow || isUnderRepair(this.record);
  }

  /** Damages all versions of a key. */
  damageKey(key: string): void {
    const first = keyRowsAtMost(utf8(key), Number.MAX_SAFE_INTEGER);
    this.#badRows = { table: "key", first, last: pastRowsOf(first) };
  }

  mendRows(): void {
    this.#badRows = undefined;
  }

  /** Flushes the database if it has applied this index, and returns whether it has. */
  flushIfApplied(index: number | undefined): boolean {
    if (this.#backend.visibleIndex !== index) return false;
    this.#backend.flush();
    return true;
  }

  /** Returns a copy of a disk that no process uses. */
  copy(): SimDisk {
    const copy = new SimDisk(this.#options);
    copy.#record = this.#record;
    copy.#backend = this.#backend.crashed();
    this.#backend = this.#backend.crashed();
    for (const name of this.#files.list(DIRECTORY)) {
      const file = copy.#files.open(`${DIRECTORY}/${name}`, { create: true });
      file.write(0, contentOfFile(this.#files, `${DIRECTORY}/${name}`));
      file.sync();
    }
    copy.#files.syncDirectory();
    return copy;
  }

  /** Whether a crash would leave an entry of a later term than the one in which the repair began. */
  holdsLaterTerm(log: LogStore | undefined): boolean {
    const { durableIndex, visibleIndex } = this.#backend;
    const term =
      durableIndex === visibleIndex ? appliedTermOf(this.#backend) : log?.termOf(durableIndex);
    return (term ?? 0) > this.#repairTerm;
  }

  /** The running member can no longer time its writes, so it does nothing about a stall. */
  hideWritesInFlight(): void {
    for (const store of this.#stores)
      Object.defineProperty(store, "writeInFlight", { value: undefined });
  }

  /** No write ends for this long, or until the process crashes. */
  hang(milliseconds: number, part: "all" | "database" = "all"): void {
    const hung = { part };
    this.#hung = hung;
    this.#process?.after(milliseconds, () => {
      if (this.#hung === hung) this.#hung = undefined;
    });
  }

  /** Changes the first value in a way that no checksum shows. */
  changeValue(): void {
    const backend = this.#backend;
    const rows: Row[] = [];
    backend.scan("key", {}, (key, value) => {
      rows.push([key, Uint8Array.of(...value, 0)]);
      return false;
    });
    backend.apply(backend.visibleIndex, (writer) => writer.put("key", ...(rows[0] as Row)));
  }

  damageRows(prng: Prng, kind: DamageKind): void {
    this.#badRows = drawBadRows(this.#backend, prng, kind) ?? this.#badRows;
  }

  /** Calls `crash`, which leaves the receipt exact as the crash of a process does, and then damages the log. */
  damageLog(
    prng: Prng,
    { kind, where }: { kind: DamageKind; where: LogPlace },
    crash: () => void,
  ): void {
    const files = this.#files;
    this.setFull(false);
    files.open(PLACE.receiptPath, { create: false }).sync();
    crash();
    const log = replay({ files, directory: DIRECTORY, identity: this.#options }, () => {});
    const { path } = prng.pick(where === "anywhere" ? log.segments : log.segments.slice(-1));
    const position =
      where === "anywhere" ? prng.below(log.position) : log.position - prng.between(8, 32);
    damageFile(files, path, position, kind);
    this.#hasBadLog = true;
  }

  /** Returns a function that damages the record which the running member writes next. */
  aimAtNextRecord(): () => void {
    const { path, offset } = (this.#stores[0] as WriteAheadLog).end;
    return () => this.#files.rot(path, offset);
  }

  get isRotten(): boolean {
    return this.#rot !== undefined;
  }

  /**
   * Opens the storage for a new process. Throws `WalDamageError` on detected corruption, and a
   * system error on a disk fault.
   */
  open(process: SimProcess, listener: DiskListener): { log: WriteAheadLog; backend: Backend } {
    this.#process = process;
    this.#listener = listener;
    this.hasFailed = false;
    const onFault = (fault: Error): void => {
      this.hasFailed = true;
      listener.onFault(fault);
    };
    const log = this.#openOrRepairLog({
      salt: process.prng.uint32(),
      onFault,
      schedule: (run) => process.after(0, run),
    });
    this.#checkRot(log);
    const backend = new SimBackend(process, this.#backend, {
      order: this.#options.order,
      delay: () => this.#delay(),
      logDurableIndex: () => log.durableIndex,
      fault: () => this.#fault,
      isHung: () => this.#hung !== undefined,
      holdsFlushes: () => this.holdsFlushes,
      badRows: () => this.#badRows,
      onFault,
      reached: (point) => listener.reached(point),
      installed: (index) => {
        this.#installedIndex = index;
        this.#badRows = undefined;
      },
    });
    this.#join(log);
    this.#stores = [log, backend];
    return { log, backend };
  }

  /** Simulates a crash of the process that uses it. */
  crash(prng: Prng): void {
    this.#process = undefined;
    this.#hung = undefined;
    this.holdsFlushes = false;
    this.#files.crash(prng);
    this.#files.fail(this.#fault);
    this.#backend = this.#backend.crashed();
  }

  /** The next flush of the log fails. */
  failNextFlush(): void {
    this.#files.failNext(systemError("EIO", "i/o error"));
  }

  /** All writes fail until `setFull(false)`. */
  setFull(full: boolean): void {
    this.#fault = full ? systemError("ENOSPC", "no space left on device") : undefined;
    this.#files.fail(this.#fault);
  }

  /**
   * Flips a bit in durable data while no process runs. The last record is spared, since corruption
   * there looks like a torn write. Returns false if there is no other record.
   */
  rot(prng: Prng): boolean {
    if (this.#rot !== undefined || this.#process !== undefined) return false;
    const before = this.#contentOfCopy();
    if (before === undefined) return false;
    const places = this.#durableStretches();
    if (places.length === 0) return false;
    const { path, end } = prng.pick(places);
    const position = prng.below(end);
    this.#files.rot(path, position);
    this.#rot = { path, position, before };
    return true;
  }

  /** Removes all faults, including corruption. */
  repair(): void {
    this.flushMillisecondsMax = 2;
    this.addedMilliseconds = 0;
    this.#hung = undefined;
    this.setFull(false);
    if (this.#rot === undefined) return;
    const { path, position } = this.#rot;
    this.#rot = undefined;
    if (this.#files.exists(path)) this.#files.rot(path, position);
  }

  #delay(): number {
    const prng = this.#process?.prng;
    if (prng === undefined) return 0;
    return this.addedMilliseconds + prng.between(100, this.flushMillisecondsMax * 1000) / 1000;
  }

  #complete(run: () => void): void {
    const process = this.#process;
    process?.after(this.#delay(), () => {
      if (this.#hung?.part === "all") {
        process.after(HANG_POLL_MILLISECONDS, () => this.#complete(run));
        return;
      }
      const before = this.#files.failures;
      run();
      if (this.#files.failures > before && process.alive) this.#listener?.ignored();
    });
  }

  /** Takes the steps of `openStorage`. */
  #openOrRepairLog(options: LogOptions): WriteAheadLog {
    const files = this.#files;
    if (this.#options.repairs !== true) return this.#openLog(files, options);
    setAsideCondemned(this.record, { wallClock: 0, isAttended: true }, (order) => {
      if (order.lost !== "database") setLogAside(files, PLACE, order);
      if (order.lost === "log") return;
      this.#backend = new MemoryBackend({ durability: "flush" });
      this.#badRows = undefined;
    });
    const { term = 0 } = DiskRecord.stored(this.record)?.repair ?? {};
    this.#repairTerm = hasLostLog(this.record) ? term : -1;
    try {
      const log = this.#openLog(files, { ...options, receiptPath: PLACE.receiptPath });
      this.#hasBadLog = false;
      return log;
    } catch (damage) {
      const hardState = readReceipt(files, PLACE.receiptPath);
      if (!(damage instanceof WalDamageError) || hardState === undefined) throw damage;
      throw condemnAtStart(this.record, { damage, hardState }, REMEDIES.members);
    }
  }

  #openLog(files: Files, options: LogOptions): WriteAheadLog {
    const { clusterId, memberId, segmentBytes } = this.#options;
    const identity = { clusterId, memberId };
    return WriteAheadLog.open({
      ...options,
      files,
      directory: DIRECTORY,
      identity,
      segmentBytes,
      cache: CACHE,
    });
  }

  /** As in production, restarts the log at the backend's applied index. */
  #join(log: WriteAheadLog): void {
    const applied = this.#backend.visibleIndex;
    if (this.#options.order === "ahead of the log" || applied <= log.lastIndex) return;
    if (hasLostLog(this.record)) return;
    const term = appliedTermOf(this.#backend);
    if (this.#installedIndex !== applied || term === undefined) {
      throw new Error(`the backend ends with ${applied}, the log already with ${log.lastIndex}`);
    }
    log.restartBehind({ index: applied, term });
  }

  /** A log that opens despite corruption must be intact. */
  #checkRot(log: WriteAheadLog): void {
    if (this.#rot === undefined) return;
    const { path, position, before } = this.#rot;
    this.#rot = undefined;
    const after = contentOf(log);
    if (after === before) return;
    throw new Error(`rot in ${path} at ${position} was taken for ${after} instead of ${before}`);
  }

  /** The byte ranges to corrupt: whole segments, and the last one up to its last record. */
  #durableStretches(): { readonly path: string; readonly end: number }[] {
    const { clusterId, memberId } = this.#options;
    const where = { files: this.#files, directory: DIRECTORY };
    const log = replay({ ...where, identity: { clusterId, memberId } }, () => {});
    const stretches = log.segments.map(({ path }, place) => {
      const bytes = Buffer.from(contentOfFile(this.#files, path));
      if (place < log.segments.length - 1) return { path, end: bytes.length };
      const end = bytes.lastIndexOf(RECORD_MARKER, log.position - 1);
      // A segment with a single record is spared entirely.
      return { path, end: end === bytes.indexOf(RECORD_MARKER) ? 0 : end };
    });
    return stretches.filter(({ end }) => end > 0);
  }

  /** Undefined when there is no log yet. */
  #contentOfCopy(): string | undefined {
    if (this.#files.list(DIRECTORY).length === 0) return undefined;
    const copy = new MemoryFiles(() => {});
    for (const name of this.#files.list(DIRECTORY)) {
      const path = `${DIRECTORY}/${name}`;
      copy.open(path, { create: true }).write(0, contentOfFile(this.#files, path));
    }
    return contentOf(this.#openLog(copy, { salt: 1, onFault: () => {}, schedule: () => {} }));
  }
}

function contentOfFile(files: Files, path: string): Uint8Array {
  const file = files.open(path, { create: false });
  return file.read(0, file.size());
}

/** A summary of a log's content, for comparison. */
function contentOf(log: WriteAheadLog): string {
  const { firstIndex, lastIndex, hardState } = log;
  let sum = 0;
  for (const { data, term } of log.slice(firstIndex, lastIndex + 1, Infinity)) {
    sum = crc32c(data, { previous: sum + term });
  }
  const { term, vote, commit } = hardState ?? { term: 0, vote: undefined, commit: 0 };
  return `[${firstIndex}, ${lastIndex}] sum ${sum} term ${term} vote ${vote} commit ${commit}`;
}

function systemError(code: string, text: string): Error {
  return Object.assign(new Error(`${code}: ${text}`), { code });
}
