/**
 * Keeps what a member has taken out of use, in a folder `damaged` on the same disk:
 *
 *     <number>-db/, <number>-<segment>.wal     the files that the repair with this number has set aside
 *     tail-<time>                              the remains of a torn write that a start has dropped
 *
 * Only a salvage reads them again. The operator may delete them once the member is healthy.
 */
import { rmSync } from "node:fs";
import { dirname } from "node:path";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { SetAside } from "../../../shared/peer/repair/repair-record.ts";
import type { Files } from "../../system/files/files.ts";
import { replaceFile } from "../../system/files/replace-file.ts";
import { sequenceOfName } from "../wal/layout.ts";

const TAILS_MAX = 4;

/** Where a member's log is. */
export interface LogPlace {
  readonly directory: string;
  readonly receiptPath: string;
  readonly damagedFolder: string;
}

export function setLogAside(files: Files, place: LogPlace, order: SetAside): void {
  const { directory, receiptPath, damagedFolder } = place;
  files.makeDirectory(damagedFolder);
  for (const name of superseded(files, damagedFolder, order)) {
    if (name.endsWith(".wal")) files.remove(`${damagedFolder}/${name}`);
  }
  for (const name of files.list(directory)) {
    if (sequenceOfName(name) === undefined) continue;
    files.rename(`${directory}/${name}`, `${damagedFolder}/${order.number}-${name}`);
  }
  if (files.exists(receiptPath)) files.remove(receiptPath);
  for (const each of [damagedFolder, directory, dirname(receiptPath)]) files.syncDirectory(each);
}

export function setDatabaseAside(files: Files, member: string, order: SetAside): void {
  const folder = `${member}/damaged`;
  files.makeDirectory(folder);
  for (const name of superseded(files, folder, order)) {
    rmSync(`${folder}/${name}`, { recursive: true, force: true });
  }
  if (files.exists(`${member}/db`)) files.rename(`${member}/db`, `${folder}/${order.number}-db`);
  files.syncDirectory(folder);
  files.syncDirectory(member);
}

/** Returns the path of the copy. */
export function keepTail(files: Files, folder: string, remains: Bytes): string {
  files.makeDirectory(folder);
  const earlier = files.list(folder).filter((name) => name.startsWith("tail-"));
  for (const name of earlier.slice(0, 1 - TAILS_MAX)) files.remove(`${folder}/${name}`);
  const path = `${folder}/tail-${Date.now()}`;
  replaceFile(files, path, remains);
  return path;
}

/** Returns the prefix `<number>-` of each repair that has left files with this ending, the oldest first. */
export function setAsidePrefixes(files: Files, folder: string, ending: "-db" | ".wal"): string[] {
  const names = files.exists(folder) ? files.list(folder) : [];
  const numbers = names
    .filter((name) => name.endsWith(ending))
    .map((name) => Number.parseInt(name, 10));
  return [...new Set(numbers)].toSorted((a, b) => a - b).map((number) => `${number}-`);
}

function superseded(files: Files, folder: string, { keptNumbers }: SetAside): readonly string[] {
  const numbered = files.list(folder).filter((name) => /^\d+-/.test(name));
  return numbered.filter((name) => !keptNumbers.includes(Number.parseInt(name, 10)));
}
