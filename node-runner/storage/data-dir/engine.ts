/**
 * The storage engine of a Node member. `openEngine` is the only place that names one: a member's
 * start and a snapshot restore both call it. An engine keeps the contract in
 * `shared/backend/backend.ts`, and honours `commitLimit`.
 */
import { statSync } from "node:fs";
import type { Backend, BackendError } from "../../../shared/backend/backend.ts";
import type { Files } from "../../system/files/files.ts";
import { addressSpace } from "../lmdb/address-space.ts";
import { LmdbBackend } from "../lmdb/lmdb-backend.ts";
import { EnvironmentFolders } from "../lmdb/environment-folders.ts";
import { checkPages } from "../lmdb/page-check.ts";
import { storedRemnants, type StoredRemnants } from "../lmdb/remnants.ts";

export interface Engine extends Backend {
  /**
   * The index of the last installed snapshot, if any. It is stored with the snapshot, and explains
   * at a start why the backend may be ahead of the log.
   */
  readonly installedIndex: number | undefined;
  /** The number of open pins, for metrics. */
  readonly pinCount: number;
}

export interface EngineOptions {
  readonly files: Files;
  /** A directory that belongs to the engine alone. It is created if it doesn't exist. */
  readonly directory: string;
  /** Returns the highest index that `apply` may make durable now; unlimited by default. */
  readonly commitLimit?: () => number;
  /** Called at the first fault, no later than a call throws it; the member must stop. */
  readonly onFault?: (fault: BackendError) => void;
  /** Scales the bytes that may wait in memory, for a small container. The default is 1. */
  readonly memoryShare?: number | undefined;
  /** Receives the duration of each commit, in seconds. */
  readonly onCommit?: ((seconds: number) => void) | undefined;
}

/** Returns the highest quota that the engine can keep in this process; usually Infinity. */
export function engineQuotaMax(): number {
  return addressSpace().quotaBytesMax;
}

/**
 * Checks the files of a closed engine for damage that would abort the process, and throws `StorageDamage`.
 * Returns false without a check if they are larger than `bytesMax`.
 */
export function checkEngineFiles(files: Files, directory: string, bytesMax: number): boolean {
  const path = databasePath(files, directory);
  const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  if (size > bytesMax) return false;
  if (size > 0) Array.from(checkPages(path));
  return true;
}

/** Makes the same check of an existing database in short steps. Each yields the share that is done. */
export function engineCheckSteps(files: Files, directory: string): Iterable<number> {
  return checkPages(databasePath(files, directory));
}

/** Reads what is intact of a closed engine, and changes nothing. Throws `StorageDamage` if nothing can be read. */
export function engineRemnants(files: Files, directory: string): StoredRemnants {
  return storedRemnants(EnvironmentFolders.currentPathIn(files, directory));
}

function databasePath(files: Files, directory: string): string {
  return `${EnvironmentFolders.open(files, directory).currentPath}/data.mdb`;
}

/** Throws `BackendError` if the directory's database can't be opened. */
export function openEngine(options: EngineOptions): Engine {
  return LmdbBackend.open(options);
}
