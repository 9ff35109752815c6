/**
 * Opens a member's durable storage as one: the lock, the identity, the write-ahead log and the
 * backend, and the checks that they fit together.
 *
 *     <data dir>/member/           locked by one process
 *       identity.json              cluster, member, format
 *       removed                    there once the member was removed from its cluster
 *       forced                     there once --force-new-cluster has done its work
 *       disk.json                  which disk this is, and which ones the member knows of others
 *       db/<generation>/           LMDB, and the file of a large batch; db/CURRENT names the one in use
 *       wal/                       the log's segments, unless a directory of their own is configured
 */
import { randomInt } from "node:crypto";
import { accessSync, constants } from "node:fs";
import { resolve } from "node:path";
import type { Backend } from "../../shared/backend/backend.ts";
import type { RecordStore } from "../../shared/peer/admission/disk-record.ts";
import type { Files } from "../files/files.ts";
import { NodeFiles } from "../files/node-files.ts";
import { timedFiles } from "../files/timed-files.ts";
import { LmdbBackend } from "../lmdb/lmdb-backend.ts";
import type { DiskTimes } from "../metrics/disk-metrics.ts";
import { shellWord } from "../shell-word.ts";
import { WriteAheadLog } from "../wal/write-ahead-log.ts";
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

export interface StorageOptions {
  readonly dataDir: string;
  /** Where the log goes instead of beside the database (a disk of its own). */
  readonly walDir?: string | undefined;
  /** Who the directory must belong to; a new one will. */
  readonly identity: DirectoryIdentity;
  /** Hears the first fault of log or backend; the peer must stop. */
  readonly onFault: (fault: Error) => void;
  /** Hears that the directory, or that of the log, was removed meanwhile. */
  readonly onRemoval?: ((directory: string) => void) | undefined;
  /**
   * The term of the backend's applied index, from the rows that the applier writes. Needed to finish an
   * install.
   */
  readonly appliedTerm?: (backend: Backend) => number | undefined;
  readonly walSegmentBytes?: number | undefined;
  /** The disk, except for what LMDB maps itself. */
  readonly files?: Files | undefined;
  /** Hears how long log and database took. */
  readonly times?: DiskTimes | undefined;
}

export interface Storage {
  readonly log: WriteAheadLog;
  readonly backend: LmdbBackend;
  readonly record: RecordStore;
  /** Nothing was there before. */
  readonly created: boolean;
  /** Writes what is pending, gives files and lock back. */
  close(): Promise<void>;
}

/** Whose directory it is; `undefined` if it was never used. */
export function identityOf(dataDir: string): DirectoryIdentity | undefined {
  checkAccess(dataDir);
  return readIdentity(new NodeFiles(), dataDir);
}

/** Files of another user look as if they weren't there: a member with data would begin anew. */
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
        `${path} is closed to the user that runs this member: give it the directory (chown -R USER ${shellWord(dataDir)})`,
      );
    }
  }
}

/** The directory's member was removed from its cluster: it never starts again. */
export function retire(dataDir: string): void {
  markRemoved(new NodeFiles(), dataDir);
}

/**
 * Throws `DirectoryLockedError`, `DataDirectoryError`, `WalDamageError`, `WalMismatchError` or
 * `BackendError`.
 */
export async function openStorage(options: StorageOptions): Promise<Storage> {
  const files = options.files ?? new NodeFiles();
  const locks: DirectoryLock[] = [];
  const parts: { close(): Promise<void> }[] = [];
  const close = async (): Promise<void> => {
    for (const part of parts) await part.close();
    for (const lock of locks) lock.release();
  };
  // Before anything is made there: the directory may be etcd's.
  readIdentity(files, options.dataDir);
  checkLogIsThere(files, options);
  try {
    for (const directory of lockedDirectories(options)) {
      files.makeDirectory(directory);
      locks.push(DirectoryLock.take(directory));
      const end = watchForRemoval(`${directory}/lock`, () => options.onRemoval?.(directory));
      parts.push({ close: async () => end() });
    }
    const created = claim(files, options);
    const isLogNew = !hasSegments(files, logDirectory(options));
    const log = openLog(files, options);
    parts.push(log);
    const backend = openBackend(files, options, log);
    parts.push(backend);
    join(log, backend, { ...options, isLogNew });
    return { log, backend, record: recordFile(files, options.dataDir), created, close };
  } catch (cause) {
    await close();
    throw cause;
  }
}

function logDirectory({ dataDir, walDir }: StorageOptions): string {
  return walDir ?? `${memberPath(dataDir)}/wal`;
}

/** A log that is gone would come back empty, without its votes, and perhaps where its disk is to be mounted. */
function checkLogIsThere(files: Files, options: StorageOptions): void {
  const { dataDir } = options;
  const directory = logDirectory(options);
  if (!files.exists(recordPath(dataDir)) || hasSegments(files, directory)) return;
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

/** The lock of the member's folder is also that of a log in it. */
function lockedDirectories(options: StorageOptions): readonly string[] {
  const member = memberPath(options.dataDir);
  const log = logDirectory(options);
  const isCovered = [member, `${member}/wal`].some((own) => resolve(own) === resolve(log));
  return isCovered ? [member] : [member, log];
}

/** Checks or writes the identity; true for a new directory. */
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
  const { times } = options;
  try {
    return WriteAheadLog.open({
      files: times === undefined ? files : timedFiles(files, (seconds) => times.logged(seconds)),
      directory,
      identity: options.identity,
      salt: randomInt(2 ** 32),
      onFault: options.onFault,
      ...(options.walSegmentBytes !== undefined && { segmentBytes: options.walSegmentBytes }),
    });
  } catch (cause) {
    // The system's errors don't always name the file.
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    throw new Error(`the write-ahead log in ${directory} can't be opened`, { cause });
  }
}

function openBackend(files: Files, options: StorageOptions, log: WriteAheadLog): LmdbBackend {
  return LmdbBackend.open({
    files,
    directory: `${memberPath(options.dataDir)}/db`,
    // Else a crash could leave the database ahead of the log.
    commitLimit: () => log.durableIndex,
    onFault: options.onFault,
    onCommit: (seconds) => options.times?.committed(seconds),
  });
}

/**
 * The log must go on where the backend ends. One gap is an honest one: a snapshot was installed in
 * the backend, and the crash came before the log restarted behind it; that is finished here.
 */
function join(
  log: WriteAheadLog,
  backend: LmdbBackend,
  options: StorageOptions & { readonly isLogNew: boolean },
): void {
  const applied = backend.visibleIndex;
  const { firstIndex, lastIndex } = log;
  if (applied < firstIndex - 1) {
    throw new DataDirectoryError(
      `${options.dataDir}: the database ends with entry ${applied}, the log begins with ${firstIndex}: the entries ` +
        "between are missing; add the member again with an empty data directory",
    );
  }
  if (applied <= lastIndex) return;
  const term = backend.installedIndex === applied ? options.appliedTerm?.(backend) : undefined;
  if (term === undefined) {
    // Of a directory whose last start was by a version that kept no record.
    if (options.isLogNew) {
      throw new DataDirectoryError(missingLog(logDirectory(options), options.dataDir));
    }
    const { path, offset } = log.end;
    throw new DataDirectoryError(
      `${options.dataDir}: the database ends with entry ${applied}, the log already with ${lastIndex} (file ${path}, ` +
        `offset ${offset}): entries that were durable are gone from the log; add the member again with an empty data ` +
        "directory",
    );
  }
  log.restartBehind({ index: applied, term });
}
