/**
 * Makes --force-new-cluster apply only once. It removes all other members, and unit files keep
 * their flags, so the next restart would remove members that were added since. The marker
 * `member/forced` records that it has run; a start without the flag deletes the marker.
 */
import type { Files } from "../../system/files/files.ts";
import { memberPath } from "./identity.ts";

const pathOf = (dataDir: string): string => `${memberPath(dataDir)}/forced`;

export function wasForced(files: Files, dataDir: string): boolean {
  return files.exists(pathOf(dataDir));
}

/** Returns whether this start forces a new cluster. `isAsked` says whether the flag is set. */
export function forcesCluster(files: Files, dataDir: string, isAsked: boolean): boolean {
  const isDone = wasForced(files, dataDir);
  if (isAsked || !isDone) return isAsked && !isDone;
  files.remove(pathOf(dataDir));
  files.syncDirectory(memberPath(dataDir));
  return false;
}

/** Durably records that the new cluster was forced. */
export function noteForced(files: Files, dataDir: string): void {
  files.open(pathOf(dataDir), { create: true }).close();
  files.syncDirectory(memberPath(dataDir));
}
