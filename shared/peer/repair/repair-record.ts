/**
 * The durable steps of a repair, which the disk record holds (`admission/disk-record.ts`):
 *
 * 1. `condemn` records the damage, with the member's term and vote. The member stops.
 * 2. At the next start, `setAsideCondemned` has the host move the damaged data out of the way.
 * 3. The member refills (`refill.ts`, `database-repair.ts`), and `endRepair` removes the repair from the record.
 *
 * A crash at any point repeats the current step, so a member never forgets that it has forgotten.
 * Damaged rows need none of this, because their checksums show the damage again after a restart.
 */
import { StorageDamage } from "../../base/storage-damage.ts";
import type { HardState } from "../../raft/types.ts";
import { DiskRecord, type RecordStore, type Repair } from "../admission/disk-record.ts";
import { reactionTo } from "./damage-policy.ts";

/** A disk that is damaged more often than this is failing, and each repair burdens the leader. */
export const REPAIRS_PER_HOUR_MAX = 10;
const HOUR_MILLISECONDS = 3_600_000;

const SALVAGE = 'Without a current backup, "quorate snapshot save --salvage" saves what is intact';

/** The ways out of damage that no majority can repair, for each kind of deployment. */
export const REMEDIES = {
  members:
    'If another member is intact, start it with --force-new-cluster. Otherwise run "quorate backup restore" or ' +
    `"quorate snapshot restore" into a new data directory. ${SALVAGE}`,
  serverless: `Run "quorate backup restore" or "quorate snapshot restore" into a new store. ${SALVAGE}`,
} as const;

/** The member has stopped, and its host must start it again, which begins the repair. */
export class RestartForRepair extends Error {
  override readonly name = "RestartForRepair";

  constructor(reason: string) {
    super(`this member's storage is damaged, so it restarts to refill from the others: ${reason}`);
  }
}

/** The member can't repair itself. The message says what the operator must do. */
export class UnrepairableError extends Error {
  override readonly name = "UnrepairableError";
}

export function withoutMajority(reason: string, remedy: string): UnrepairableError {
  return new UnrepairableError(
    `the storage is damaged, and no majority of healthy members can repair it: ${reason}. ${remedy}`,
  );
}

export interface Finding extends Pick<Repair, "members"> {
  readonly damage: StorageDamage;
  /** The member has neither voted nor acknowledged anything in a later term than this. */
  readonly hardState: Pick<HardState, "term" | "vote"> | undefined;
}

/** Records that the next start must set the damaged part aside. */
export function condemn(record: DiskRecord, finding: Finding): void {
  begin(record, finding, "condemned");
}

/** Records that the database must not be served. It stays in its place until a copy replaces it. */
export function distrust(record: DiskRecord, finding: Finding): void {
  if (record.repair === undefined) begin(record, finding, "refilling");
}

/**
 * A member that repairs only its database goes on voting. After a rollback, 0.5.0 sets its log aside and relies on
 * the record's term, so the member records each term before it votes or acknowledges in it.
 */
export function recordTerm(record: DiskRecord, term: number): void {
  const { repair, history } = record;
  if (repair?.lost !== "database" || term <= repair.term) return;
  record.setRepair({ ...repair, term, vote: undefined }, history);
}

/** Returns whether the host has any part of a log that was set aside under this number. */
export type HasLogAside = (number: number) => boolean;

/**
 * After a rollback, 0.5.0 sets the log aside under the next number, and only then records that. If it crashes
 * in between, the record still describes the repair of only a database, although the member's votes are gone.
 */
export function hasUnrecordedLogLoss(store: RecordStore, hasLogAside: HasLogAside): boolean {
  const record = DiskRecord.stored(store);
  return record !== undefined && isLogLossUnrecorded(record, hasLogAside);
}

function isLogLossUnrecorded({ repair, history }: DiskRecord, hasLogAside: HasLogAside): boolean {
  return repair?.lost === "database" && hasLogAside(history.count + 1);
}

function begin(record: DiskRecord, finding: Finding, stage: Repair["stage"]): void {
  const { repair: unfinished, history } = record;
  const { hardState = { term: 0, vote: undefined } } = finding;
  const latest =
    unfinished !== undefined && unfinished.term > hardState.term ? unfinished : hardState;
  const number = history.count + 1;
  const part = finding.damage.extent === "log" ? "log" : "database";
  const lost = unfinished === undefined || unfinished.lost === part ? part : "all";
  const setsDatabaseAside = stage === "condemned" && lost !== "log";
  const repair: Repair = {
    stage,
    reason: finding.damage.message,
    lost,
    term: latest.term,
    vote: latest.vote,
    members: finding.members ?? unfinished?.members,
    firstNumber: unfinished?.firstNumber ?? number,
    databaseNumber: unfinished?.databaseNumber ?? (setsDatabaseAside ? number : undefined),
  };
  record.setRepair(repair, { ...history, count: number });
}

/** Ends the repair in the record, or counts one that needed no record. */
export function endRepair(record: DiskRecord, wallClock: number): void {
  const { repair, history } = record;
  const counted = {
    count: history.count + 1,
    times: [...recentTimes(record, wallClock), wallClock],
  };
  record.setRepair(undefined, repair === undefined ? counted : history);
}

/** Returns false if another repair would exceed the limit. One that is in the record may always end. */
export function mayRepair(record: DiskRecord, wallClock: number): boolean {
  return (
    record.repair !== undefined || recentTimes(record, wallClock).length < REPAIRS_PER_HOUR_MAX
  );
}

function recentTimes({ history }: DiskRecord, wallClock: number): readonly number[] {
  return history.times.filter((time) => Math.abs(wallClock - time) < HOUR_MILLISECONDS);
}

/**
 * Handles damage that keeps a member from starting, and returns the error to throw. The membership may be
 * unreadable, so the decision uses the members that the record knows.
 */
export function condemnAtStart(store: RecordStore, finding: Finding, remedy: string): Error {
  const record = DiskRecord.stored(store);
  const reason = finding.damage.message;
  if (record === undefined) return withoutMajority(reason, remedy);
  const reaction = reactionTo({
    extent: finding.damage.widenedTo("structure").extent,
    hasLostLog: hasLostLog(store),
    others: record.took.length === 0 ? "none" : "unknown",
    isDispensable: record.took.length >= 2,
    mayCopy: false,
    canRefuseEntry: false,
  });
  if (reaction === "stop") return withoutMajority(reason, remedy);
  condemn(record, finding);
  return new RestartForRepair(reason);
}

/** What a host must set aside. It keeps the data under `number`, and may be asked again after a crash. */
export interface SetAside {
  readonly lost: Repair["lost"];
  readonly number: number;
  /** The data under any other numbers are superseded, and must be deleted. */
  readonly keptNumbers: readonly number[];
}

interface Start {
  readonly wallClock: number;
  readonly isAttended: boolean;
  /** A host whose storage 0.5.0 can't have opened may omit it. */
  readonly hasLogAside?: HasLogAside;
}

/**
 * A host calls this before it opens the log and the backend. Throws `UnrepairableError` after too many
 * repairs, unless `isAttended` says that an operator or a supervisor has started the member.
 */
export function setAsideCondemned(
  store: RecordStore,
  start: Start,
  setAside: (order: SetAside) => void,
): void {
  const record = DiskRecord.stored(store);
  if (record === undefined) return;
  if (start.hasLogAside !== undefined && isLogLossUnrecorded(record, start.hasLogAside)) {
    const reason = "release 0.5.0 has set the log aside during the repair of the database";
    condemn(record, { damage: new StorageDamage(reason, { extent: "log" }), hardState: undefined });
  }
  if (record.repair?.stage !== "condemned") return;
  const { repair, history } = record;
  const recent = start.isAttended ? [] : recentTimes(record, start.wallClock);
  if (recent.length >= REPAIRS_PER_HOUR_MAX) {
    throw new UnrepairableError(
      `the storage is damaged again, after ${recent.length} repairs within an hour: ${repair.reason}. ` +
        "Replace this member, because its disk or its memory is failing",
    );
  }
  const number = history.count;
  // Until a repair ends, the data that it began with may be the last copy of something.
  const kept = new Set([repair.firstNumber, repair.databaseNumber ?? number, number]);
  setAside({ lost: repair.lost, number, keptNumbers: [...kept] });
  const times = [...recent, start.wallClock];
  record.setRepair({ ...repair, stage: "refilling" }, { ...history, times });
}

/** Returns whether the member of this record has set its log aside, and so abstains. */
export function hasLostLog(store: RecordStore): boolean {
  const lost = DiskRecord.stored(store)?.repair?.lost;
  return lost === "log" || lost === "all";
}

/** Returns whether the member of this record is under repair. */
export function isUnderRepair(store: RecordStore): boolean {
  return DiskRecord.stored(store)?.repair !== undefined;
}
