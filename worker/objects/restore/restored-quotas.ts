/**
 * Finds the quotas among the rows of a restore, so that a voter installs them together with their keys.
 * If it searched for them after its restart instead, a damaged page could hide them from this one voter,
 * which would then apply writes that the others refuse.
 */
import type { BatchWriter } from "../../../shared/backend/backend.ts";
import { compareBytes, startsWith, toBinaryString, utf8 } from "../../../shared/base/bytes.ts";
import {
  decodeKeyValue,
  escapeKey,
  isTombstoneRow,
  keyOfRow,
} from "../../../shared/mvcc/key-layout.ts";
import type { FoundRow } from "../../../shared/mvcc/key-layout.ts";
import type { TableRow } from "../../../shared/peer/backup/restore-protocol.ts";
import { writeRestoredQuota } from "../../../shared/peer/state/prefix-quotas.ts";
import { QUOTAS, QUOTAS_MAX } from "../../../shared/wire/quota-keys.ts";

export class RestoredQuotas {
  readonly #rowPrefix = escapeKey(utf8(QUOTAS));
  /** The newest version of each quota's key. */
  readonly #newest = new Map<string, FoundRow>();

  /** Takes uploaded rows, in any order. */
  add(rows: readonly TableRow[]): void {
    for (const { table, key: row, value } of rows) {
      if (table !== "key" || !startsWith(row, this.#rowPrefix)) continue;
      const name = toBinaryString(keyOfRow(row));
      const known = this.#newest.get(name);
      // A newer version sorts first.
      if (known !== undefined && compareBytes(known.row, row) < 0) continue;
      this.#newest.set(name, { row: row.slice(), value: value.slice() });
    }
  }

  write(writer: BatchWriter): void {
    const live = [...this.#newest.values()].filter(({ row }) => !isTombstoneRow(row));
    live.sort((a, b) => compareBytes(a.row, b.row));
    for (const { row, value } of live.slice(0, QUOTAS_MAX)) {
      writeRestoredQuota(decodeKeyValue(row, value), writer);
    }
  }
}
