/** Reads what an object has stored durably, for the checkers. These formats are released, and so stable. */
import type { Roster } from "../../../worker/cluster/roster.ts";
import type { StoreEntry } from "../../../worker/cluster/store-entry.ts";
import type { SimObject } from "./platform/sim-object.ts";

export interface StoredVoter {
  readonly role: string;
  readonly roster: Roster;
  readonly quotaBytes?: number;
  readonly quotaSequence?: number;
}

export interface StoredController {
  readonly entry: StoreEntry;
  readonly pendingSince?: number;
}

/** The object's storage must not have pending writes. */
export function storedVoter({ storage }: SimObject): StoredVoter | undefined {
  if (!storage.tables().includes("voter")) return undefined;
  return JSON.parse(storage.select("SELECT record FROM voter") as string) as StoredVoter;
}

export function storedController({ storage }: SimObject): StoredController | undefined {
  return storage.durableValue("store") as StoredController | undefined;
}

/** The session of a restore that the object has prepared or committed. */
export function storedRestore({ storage }: SimObject, state: string): unknown {
  if (!storage.tables().includes("restore")) return undefined;
  return storage.select(`SELECT session FROM restore WHERE state = '${state}'`);
}

export function holdsKeys({ storage }: SimObject): boolean {
  return storage.tables().includes("backend");
}
