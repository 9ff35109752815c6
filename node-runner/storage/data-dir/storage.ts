/**
 * Opens a member's durable storage (lock, identity, write-ahead log and backend) and checks that
 * the parts are consistent.
 *
 *     <data dir>/member/           locked by one process
 *       identity.json              cluster, member, format
 *       removed                    marker: the member was removed from its cluster
 *       forced                     marker: --force-new-cluster has run
 *       disk.json                  this disk's id, and the known disk ids of other members
 *       db/<number>/               LMDB and the batch file; db/CURRENT names the live environment
 *       receipt                    how far the log was durable; in --wal-dir if that is set
 *       crashes                    counts unclean exits (`abort-guard.ts`)
 *       damaged/                   what repairs have set aside (`damaged-files.ts`)
 *       wal/                       the log's segments, unless --wal-dir is set
 */
import { randomInt } from "node:crypto";
import { accessSync, constants } from "node:fs";
import { resolve } from "node:path";
import type { Backend } from "../../../shared/backend/backend.ts";
import type { RecordStore } from "../../../shared/peer/admission/disk-record.ts";
import type { Files } from "../../system/files/files.ts";
import { NodeFiles } from "../../system/files/node-files.ts";
import { timedFiles } from "../../system/files/timed-files.ts";
import type { DiskTimes } from "../disk-metrics.ts";
import { shellWord } from "../../system/shell-word.ts";
import { WriteAheadLog } from "../wal/write-ahead-log.ts";
import { type Engine, openEngine } from "./engine.ts";
import {
  DataDirectoryError,
  checkIdentity,
  checkNotRemoved,
  type DirectoryIdentity,
  markRemoved,
  memberPath,
  readIdentity,
  writeIdentity,
} from "./identity.ts";
import { DirectoryLock } from "./lock.ts";
import { recordFile, recordPath } from "./record-file.ts";
import { watchForRemoval } from "./removal.ts";
import { findDamage, StorageDamage } from "../../../shared/base/storage-damage.ts";
import type { Host } from "../../../shared/peer/host.ts";
import {
  condemnAtStart,
  type HasLogAside,
  hasLostLog,
  hasUnrecordedLogLoss,
  isUnderRepair,
  REMEDIES,
  setAsideCondemned,
  UnrepairableError,
  withoutMajority,
} from "../../../shared/peer/repair/repair-record.ts";
import { readReceipt, type Receipt } from "../wal/receipt.ts";
import { CACHE_LIMITS } from "../wal/entry-index.ts";
import { LostTailError, type DroppedTail } from "../wal/recovery.ts";
import { WalDamageError } from "../wal/replay.ts";
import {
  keepTail,
  setAsidePrefixes,
  setDatabaseAside,
  setLogAside,
  type LogPlace,
} from "./damaged-files.ts";
import { type CheckOptions, guardAgainstAborts, type NoteCleanEnd } from "./abort-guard.ts";

const DROPPED_TAIL = "dropped an incomplete record at the end of the write-ahead log";
const UNREADABLE =
  "can't read old entries of the write-ahead log: check this disk. A member that lacks them gets a snapshot";
const LOST_TAIL_REMEDY = `${REMEDIES.members}. To go on without the last writes instead, start this member once with --force-new-cluster`;

export interface StorageOptions extends Pick<CheckOptions, "serveProbes"> {
  readonly dataDir: string;
  /** A separate directory for the log, usually on its own disk. */
  readonly walDir?: string | undefined;
  /** The expected owner of the directory. A new directory gets this identity. */
  readonly identity: DirectoryIdentity;
  /** Called at the first fault of the log or the backend; the member must stop. */
  readonly onFault: (fault: Error) => void;
  /** Called if the data directory or the log's directory is deleted while in use. */
  readonly onRemoval?: ((directory: string) => void) | undefined;
  /** Reads the term of the backend's applied index. It is needed to finish a snapshot install. */
  readonly appliedTerm?: (backend: Backend) => number | undefined;
  readonly walSegmentBytes?: number | undefined;
  /** Scales the bytes that may wait in memory, for a small container. The default is 1. */
  readonly memoryShare?: number | undefined;
  /** The file system for everything but the file that LMDB maps. */
  readonly files?: Files | undefined;
  /** Receives the durations of log syncs and database commits. */
  readonly times?: DiskTimes | undefined;
  readonly report?: Host["report"] | undefined;
  /** False if the member restarts by itself, which the limit of repairs applies to. */
  readonly isAttended?: boolean | undefined;
  /** The member will be a cluster of its own. So nobody can repair it, and it accepts a shorter log. */
  readonly forcesCluster?: boolean | undefined;
}

export interface Storage {
  readonly log: WriteAheadLog;
  readonly backend: Engine;
  readonly record: RecordStore;
  /** True if the directory was empty. */
  readonly created: boolean;
  /** Reads the storage before its member runs. For damage, it throws what `openStorage` would. */
  checked<Result>(read: () => Result | Promise<Result>): Promise<Result>;
  /** Flushes pending writes, closes the files and releases the lock. */
  close(): Promise<void>;
}

/** Returns the directory's owner, or undefined if it was never used. */
export function identityOf(dataDir: string): DirectoryIdentity | undefined {
  checkAccess(dataDir);
  return readIdentity(new NodeFiles(), dataDir);
}

/** Without permission, another user's files look absent, and a member with data would start empty. */
function checkAccess(dataDir: string): void {
  for (const path of [memberPath(dataDir), dataDir]) {
    try {
      return accessSync(path, constants.R_OK | constants.W_OK | constants.X_OK);
    } catch (cause) {
      const { code } = cause as NodeJS.ErrnoException;
      if (code === "ENOENT") continue;
      if (code === "EROFS") {
        throw new DataDirectoryError(
          `${path} is on a read-only file system: mount it for writing, or choose another --data-dir`,
        );
      }
      if (code !== "EACCES") return;
      throw new DataDirectoryError(
        `${path} is not accessible to the user that runs this member: change its owner (chown -R USER ${shellWord(dataDir)})`,
      );
    }
  }
}

/** Marks the directory's member as removed from its cluster, so that it never starts again. */
export function retire(dataDir: string): void {
  markRemoved(new NodeFiles(), dataDir);
}

/**
 * Throws `DirectoryLockedError`, `DataDirectoryError`, `WalMismatchError` or `BackendError`. For damage,
 * it throws `RestartForRepair` or `UnrepairableError`.
 */
export async function openStorage(options: StorageOptions): Promise<Storage> {
  const files = options.files ?? new NodeFiles();
  const locks: DirectoryLock[] = [];
  const parts: { close(): Promise<void> }[] = [];
  let noteCleanEnd: NoteCleanEnd | undefined;
  let hasRun = false;
  const close = async (): Promise<void> => {
    for (const part of parts) await part.close();
    noteCleanEnd?.({ hasRun });
    for (const lock of locks) lock.release();
  };
  // Check before creating anything: the directory may be etcd's.
  readIdentity(files, options.dataDir);
  const record = recordFile(files, options.dataDir);
  checkLogIsThere(files, options);
  let log: WriteAheadLog | undefined;
  let receipt: Receipt | undefined;
  try {
    for (const directory of lockedDirectories(options)) {
      files.makeDirectory(directory);
      locks.push(DirectoryLock.take(directory));
      const end = watchForRemoval(`${directory}/lock`, () => options.onRemoval?.(directory));
      parts.push({ close: async () => end() });
    }
    const created = claim(files, options);
    setDamagedAside(files, record, options);
    receipt = readReceipt(files, logPlace(options).receiptPath);
    const isLogNew = !hasSegments(files, logDirectory(options));
    log = openLog(files, options);
    parts.push(log);
    noteCleanEnd = await guardAgainstAborts(files, memberPath(options.dataDir), options);
    const backend = openBackend(files, options, log);
    parts.push(backend);
    join(log, backend, { ...options, isLogNew, record });
    const checked: Storage["checked"] = async (read) => {
      try {
        return await read();
      } catch (cause) {
        throw explainDamage(cause, { record, log, receipt }, options);
      }
    };
    hasRun = true;
    return { log, backend, record, checked, created, close };
  } catch (cause) {
    try {
      throw explainDamage(cause, { record, log, receipt }, options);
    } finally {
      await close();
    }
  }
}

function setDamagedAside(files: Files, record: RecordStore, options: StorageOptions): void {
  const { isAttended = true } = options;
  const member = memberPath(options.dataDir);
  const hasLogAside = logAsideCheck(files, options);
  setAsideCondemned(record, { wallClock: Date.now(), isAttended, hasLogAside }, (order) => {
    const place = logPlace(options);
    if (order.lost !== "database") setLogAside(files, place, order);
    if (order.lost !== "log") setDatabaseAside(files, member, order);
    options.report?.("warn", "set the damaged files aside", {
      ...(order.lost !== "database" && { log: place.damagedFolder }),
      ...(order.lost !== "log" && { database: `${member}/damaged` }),
    });
  });
}

function logAsideCheck(files: Files, options: Directories): HasLogAside {
  const { damagedFolder } = logPlace(options);
  return (number) => setAsidePrefixes(files, damagedFolder, ".wal").includes(`${number}-`);
}

/** Begins a repair if damage has caused `error`. Returns the error for the caller. */
function explainDamage(
  error: unknown,
  found: { record: RecordStore; log: WriteAheadLog | undefined; receipt: Receipt | undefined },
  options: StorageOptions,
): unknown {
  const damage = findDamage(error);
  if (damage === undefined) return error;
  if (options.forcesCluster === true) return withoutMajority(damage.message, REMEDIES.members);
  const { record, log, receipt } = found;
  if (!(damage instanceof WalDamageError)) {
    return condemnAtStart(record, { damage, hardState: log?.hardState }, REMEDIES.members);
  }
  if (receipt === undefined) {
    return new UnrepairableError(
      `${damage.message}; the member's vote may be lost with it: restore the member from a backup, or remove it from the ` +
        "cluster and add it again with an empty data directory",
    );
  }
  const remedy = damage instanceof LostTailError ? LOST_TAIL_REMEDY : REMEDIES.members;
  return condemnAtStart(record, { damage, hardState: receipt }, remedy);
}

export type Directories = Pick<StorageOptions, "dataDir" | "walDir">;

/** The receipt and the damaged segments stay on the log's disk. */
export function logPlace(options: Directories): LogPlace {
  const home = lockedDirectories(options).at(-1) as string;
  return {
    directory: logDirectory(options),
    receiptPath: `${home}/receipt`,
    damagedFolder: `${home}/damaged`,
  };
}

/** A full disk may be what tore the write, so a copy that fails doesn't stop the start. */
function reportDroppedTail(files: Files, options: StorageOptions, tail: DroppedTail): void {
  const fields = { file: tail.path, offset: tail.offset, bytes: tail.remains.length };
  try {
    const copy = keepTail(files, logPlace(options).damagedFolder, tail.remains);
    options.report?.("warn", DROPPED_TAIL, { ...fields, copy });
  } catch (error) {
    options.report?.("warn", `${DROPPED_TAIL}, and could not keep a copy`, { ...fields, error });
  }
}

function logDirectory({ dataDir, walDir }: Directories): string {
  return walDir ?? `${memberPath(dataDir)}/wal`;
}

/** A missing log would be recreated without its votes, perhaps under an unmounted mount point. */
function checkLogIsThere(files: Files, options: StorageOptions): void {
  const { dataDir } = options;
  const directory = logDirectory(options);
  if (!files.exists(recordPath(dataDir)) || hasSegments(files, directory)) return;
  const wasSetAside = files.exists(logPlace(options).damagedFolder);
  const record = recordFile(files, dataDir);
  if (wasSetAside && hasLostLog(record)) return;
  if (wasSetAside && hasUnrecordedLogLoss(record, logAsideCheck(files, options))) return;
  throw new DataDirectoryError(missingLog(directory, dataDir));
}

function hasSegments(files: Files, directory: string): boolean {
  return files.exists(directory) && files.list(directory).some((name) => name.endsWith(".wal"));
}

function missingLog(directory: string, dataDir: string): string {
  return (
    `${directory} holds no write-ahead log, but the member of ${dataDir} has one: is --wal-dir as it was before, and is ` +
    "its disk mounted? Only if the log is lost for good: remove the member, add it again, and start it with an empty " +
    "data directory and --initial-cluster-state=existing"
  );
}

/** The lock on the member's directory also covers a log inside it. */
function lockedDirectories(options: Directories): readonly string[] {
  const member = memberPath(options.dataDir);
  const log = logDirectory(options);
  const isCovered = [member, `${member}/wal`].some((own) => resolve(own) === resolve(log));
  return isCovered ? [member] : [member, log];
}

/** Checks or writes the identity. Returns true for a new directory. */
function claim(files: Files, options: StorageOptions): boolean {
  const { dataDir, identity } = options;
  const found = readIdentity(files, dataDir);
  if (found !== undefined) {
    checkIdentity(dataDir, found, identity);
    checkNotRemoved(files, dataDir);
    return false;
  }
  const member = memberPath(dataDir);
  const leftovers = ["wal", "db"].filter((name) => files.exists(`${member}/${name}`));
  if (leftovers.length > 0) {
    throw new DataDirectoryError(
      `${member} holds ${leftovers.join(" and ")}, yet no identity.json`,
    );
  }
  writeIdentity(files, dataDir, identity);
  return true;
}

function openLog(files: Files, options: StorageOptions): WriteAheadLog {
  const directory = logDirectory(options);
  const { times, memoryShare = 1 } = options;
  try {
    return WriteAheadLog.open({
      files: times === undefined ? files : timedFiles(files, (seconds) => times.logged(seconds)),
      directory,
      identity: options.identity,
      receiptPath: logPlace(options).receiptPath,
      acceptsLoss: options.forcesCluster,
      onDroppedTail: (tail) => reportDroppedTail(files, options, tail),
      cache: { ...CACHE_LIMITS, unappliedBytes: CACHE_LIMITS.unappliedBytes * memoryShare },
      onUnreadable: ({ message }) => options.report?.("error", UNREADABLE, { reason: message }),
      salt: randomInt(2 ** 32),
      onFault: options.onFault,
      ...(options.walSegmentBytes !== undefined && { segmentBytes: options.walSegmentBytes }),
    });
  } catch (cause) {
    // System errors don't always name the file.
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    throw new Error(`the write-ahead log in ${directory} can't be opened`, { cause });
  }
}

function openBackend(files: Files, options: StorageOptions, log: WriteAheadLog): Engine {
  return openEngine({
    files,
    directory: `${memberPath(options.dataDir)}/db`,
    // Without this limit, a crash could leave the database ahead of the log.
    commitLimit: () => log.durableIndex,
    memoryShare: options.memoryShare,
    onFault: options.onFault,
    onCommit: (seconds) => options.times?.committed(seconds),
  });
}

/**
 * Checks that the log continues where the backend ends. One gap is legitimate: the member crashed
 * after installing a snapshot in the backend but before restarting the log. That install is
 * finished here.
 */
function join(
  log: WriteAheadLog,
  backend: Engine,
  options: StorageOptions & { readonly isLogNew: boolean; readonly record: RecordStore },
): void {
  const applied = backend.visibleIndex;
  const { firstIndex, lastIndex } = log;
  // The database was set aside, and the log waits for a copy of another member's.
  if (applied === 0 && isUnderRepair(options.record)) return;
  if (applied < firstIndex - 1) {
    throw new StorageDamage(
      `${options.dataDir}: the database ends with entry ${applied}, the log begins with ${firstIndex}: the entries ` +
        "between are missing",
    );
  }
  if (applied <= lastIndex) return;
  // The loss of these entries is known, and `openRaft` restarts the log after the database.
  if (hasLostLog(options.record) || options.forcesCluster === true) return;
  const term = backend.installedIndex === applied ? options.appliedTerm?.(backend) : undefined;
  if (term === undefined) {
    // A directory without `disk.json` passes `checkLogIsThere` even if its log is gone.
    if (options.isLogNew) {
      throw new DataDirectoryError(missingLog(logDirectory(options), options.dataDir));
    }
    // The receipt has missed this loss, so its term and vote can't be trusted for a repair either.
    const { path, offset } = log.end;
    throw new DataDirectoryError(
      `${options.dataDir}: the database ends with entry ${applied}, the log already with ${lastIndex} (file ${path}, ` +
        `offset ${offset}): entries that were durable are gone from the log; add the member again with an empty data ` +
        "directory",
    );
  }
  log.restartBehind({ index: applied, term });
}
