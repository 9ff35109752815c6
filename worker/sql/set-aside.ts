/**
 * A Durable Object's part in a repair (`shared/peer/repair/repair-record.ts`). It sets damaged tables aside
 * by renaming them to `damaged<number>_<name>`, which copies nothing. They count against the quota, so they
 * are dropped once the member has refilled.
 */
import { findDamage } from "../../shared/base/storage-damage.ts";
import type { RecordStore } from "../../shared/peer/admission/disk-record.ts";
import type { Peer } from "../../shared/peer/peer.ts";
import {
  condemnAtStart,
  REMEDIES,
  setAsideCondemned,
  UnrepairableError,
} from "../../shared/peer/repair/repair-record.ts";
import type { Finding, SetAside } from "../../shared/peer/repair/repair-record.ts";
import { consume, type Sql } from "./sql.ts";
import { tableNames } from "./table-set.ts";

const DATABASE_TABLES = /^(backend|g\d+_\w+)$/;
const DATA_TABLES = /^(log|log_more|log_state|backend|g\d+_\w+)$/;

/** Calls `open` without the condemned tables. Damage that it meets begins a repair at the next start. */
export function openUndamaged<Storage>(
  { sql, record, wallClock }: { sql: Sql; record: RecordStore; wallClock: number },
  open: () => Storage,
): Storage {
  const hasLogAside = (number: number): boolean =>
    tableNames(sql).some((name) => name.startsWith(`damaged${number}_log`));
  const start = { wallClock, isAttended: false, hasLogAside };
  setAsideCondemned(record, start, (order) => setAside(sql, order));
  try {
    return open();
  } catch (error) {
    const damage = findDamage(error);
    if (damage === undefined) throw error;
    const hardState = storedVote(sql);
    if (hardState === undefined) {
      throw new UnrepairableError(
        `${damage.message}. This voter's term is lost too, so a repair needs "quorate voters replace"`,
      );
    }
    throw condemnAtStart(record, { damage, hardState }, REMEDIES.serverless);
  }
}

/** Drops the damaged tables as soon as they can't be the last copy of anything. */
export async function dropDamagedAfterRefill(sql: Sql, peer: Peer): Promise<void> {
  if (peer.services.storage?.state.kind !== "refilling") return;
  await peer.refilled();
  dropDamaged(sql, []);
}

function setAside(sql: Sql, { lost, number, keptNumbers }: SetAside): void {
  const condemned = lost === "database" ? DATABASE_TABLES : DATA_TABLES;
  dropDamaged(sql, keptNumbers);
  for (const name of tableNames(sql).filter((each) => condemned.test(each))) {
    consume(sql.exec(`ALTER TABLE ${name} RENAME TO damaged${number}_${name}`));
  }
}

function dropDamaged(sql: Sql, keptNumbers: readonly number[]): void {
  for (const name of tableNames(sql)) {
    const number = Number(/^damaged(\d+)_/.exec(name)?.[1]);
    if (number > 0 && !keptNumbers.includes(number)) consume(sql.exec(`DROP TABLE ${name}`));
  }
}

/** Returns undefined if the term is lost too. The member must then be replaced. */
function storedVote(sql: Sql): Finding["hardState"] {
  const [row] = [...sql.exec("SELECT term, vote FROM log_state")];
  const { term, vote } = row ?? {};
  if (typeof term !== "number") return undefined;
  return { term, vote: typeof vote === "string" ? vote : undefined };
}
