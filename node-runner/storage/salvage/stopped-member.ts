/**
 * Reads what is intact of a stopped member's database and log, for a salvage. It changes neither. A member whose
 * repair never ended may have its newest data among the files that it has set aside (`data-dir/damaged-files.ts`).
 */
import {
  type SalvageItem,
  type SalvageSteps,
  unreadLog,
  UNVERIFIED,
} from "../../../shared/peer/backup/salvage-stream.ts";
import { findDamage } from "../../../shared/base/storage-damage.ts";
import { isUnderRepair } from "../../../shared/peer/repair/repair-record.ts";
import type { Entry } from "../../../shared/raft/types.ts";
import type { Files } from "../../system/files/files.ts";
import { NodeFiles } from "../../system/files/node-files.ts";
import { setAsidePrefixes } from "../data-dir/damaged-files.ts";
import { engineRemnants } from "../data-dir/engine.ts";
import { DataDirectoryError, memberPath } from "../data-dir/identity.ts";
import { DirectoryLock } from "../data-dir/lock.ts";
import { recordFile } from "../data-dir/record-file.ts";
import { type Directories, logPlace } from "../data-dir/storage.ts";
import type { StoredRemnants } from "../lmdb/remnants.ts";
import { dumpLog, type Finding } from "../wal/dump.ts";
import { readReceipt } from "../wal/receipt.ts";

const UNLOCKED: SalvageItem = {
  kind: "warning",
  text: "the directory can't be locked, because its lock file is read-only or missing: if its member was running, stop it, and salvage again",
};

const UNREPAIRED: SalvageItem = {
  kind: "warning",
  text: "this member's repair may be unfinished: if the others went on without it, or its hash differed from theirs, its keys may be outdated",
};

/** Throws `DataDirectoryError`, `DirectoryLockedError` or `StorageDamage`. */
export function* salvageOfDirectory(directories: Directories): SalvageSteps {
  const files = new NodeFiles();
  const member = memberPath(directories.dataDir);
  if (!files.exists(member)) {
    throw new DataDirectoryError(`${member} doesn't exist: pass the member's own --data-dir`);
  }
  // A disk with errors is often mounted read-only.
  const lock = DirectoryLock.takeToRead(member);
  try {
    if (lock === undefined) yield [UNLOCKED];
    const isUnrepaired = mayBeUnderRepair(files, directories.dataDir);
    if (isUnrepaired) yield [UNREPAIRED];
    const prefixes = isUnrepaired ? setAsidePrefixes(files, `${member}/damaged`, "-db") : [];
    const databases = [
      `${member}/db`,
      ...prefixes.map((prefix) => `${member}/damaged/${prefix}db`),
    ];
    const { index, hasChecksums, steps } = newestOf(files, databases);
    if (!hasChecksums) yield [UNVERIFIED];
    yield logAfter(index, files, { ...directories, isUnrepaired });
    yield* steps;
    yield [{ kind: "end", index }];
  } finally {
    lock?.release();
  }
}

function mayBeUnderRepair(files: Files, dataDir: string): boolean {
  try {
    return isUnderRepair(recordFile(files, dataDir));
  } catch {
    // The record may be the very file that keeps the member from starting.
    return true;
  }
}

function newestOf(files: Files, directories: readonly string[]): StoredRemnants {
  let newest: StoredRemnants | undefined;
  let failure: unknown = new DataDirectoryError(
    `${directories[0]} doesn't exist: restore a backup`,
  );
  for (const directory of directories.filter((each) => files.exists(each))) {
    try {
      const found = engineRemnants(files, directory);
      if (found.index > (newest?.index ?? 0)) newest = found;
      else failure = new DataDirectoryError(`the database in ${directory} is empty`);
    } catch (error) {
      if (findDamage(error) === undefined) throw error;
      failure = error;
    }
  }
  if (newest === undefined) throw failure;
  return newest;
}

/** Returns the entries that continue the database, with a warning unless they reach the log's end. */
function logAfter(
  applied: number,
  files: Files,
  { dataDir, walDir, isUnrepaired }: Directories & { readonly isUnrepaired: boolean },
): SalvageItem[] {
  const { directory, receiptPath, damagedFolder } = logPlace({ dataDir, walDir });
  if (!files.exists(directory)) {
    throw new DataDirectoryError(
      `${directory} doesn't exist: pass the member's --wal-dir, or an empty directory if its log is lost`,
    );
  }
  const live = continuation(applied, dumpLog(files, directory));
  const prefix = isUnrepaired ? setAsidePrefixes(files, damagedFolder, ".wal").at(-1) : undefined;
  const former =
    prefix === undefined ? live : continuation(applied, dumpLog(files, damagedFolder, prefix));
  const { entries, mayBeReplaced } = former.entries.length > live.entries.length ? former : live;
  // Without a receipt, a lost last record looks like the end of the log.
  const hasEnd = live.ordinal >= (readReceipt(files, receiptPath)?.ordinal ?? Infinity);
  const items = entries.map((entry): SalvageItem => ({ kind: "entry", entry }));
  if (mayBeReplaced) return [...items, unreadLog(applied)];
  if (prefix === undefined && live.isWhole && hasEnd) return items;
  return [...items, unreadLog(applied + entries.length)];
}

interface Continuation {
  readonly entries: readonly Entry[];
  readonly isWhole: boolean;
  /** True if a damaged record may have held a new leader's entries in place of some of these. */
  readonly mayBeReplaced: boolean;
  /** That of the last intact record. */
  readonly ordinal: number;
}

/** Collects the entries after `applied`, up to the first hole. */
function continuation(applied: number, log: Iterable<Finding>): Continuation {
  const entries: Entry[] = [];
  let ordinal = 0;
  let commit = 0;
  let isWhole = true;
  let mayBeReplaced = false;
  for (const found of log) {
    if (found.kind === "record") ({ ordinal } = found.record);
    if (found.kind === "stop" && found.damage) isWhole = false;
    if (found.kind !== "item") continue;
    const { item } = found;
    if (item.kind === "restart") entries.length = 0;
    if (item.kind === "hardState") ({ commit } = item.hardState);
    if (item.kind !== "entry") continue;
    // An entry replaces all later ones. So damage doesn't matter if the same term continues without a hole.
    const position = item.entry.index - applied - 1;
    const previous = entries[position - 1];
    if (position <= 0) mayBeReplaced = false;
    if (!isWhole && previous !== undefined) mayBeReplaced ||= previous.term !== item.entry.term;
    isWhole = position <= entries.length;
    if (!isWhole) continue;
    entries.length = Math.max(position, 0);
    if (position >= 0) entries.push(item.entry);
  }
  return {
    entries,
    isWhole: isWhole && commit <= applied + entries.length,
    mayBeReplaced,
    ordinal,
  };
}
