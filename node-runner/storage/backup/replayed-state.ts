/** Hands a replayed state to the targets of a snapshot: a data directory, a serverless store, or etcd's file. */
import { createHash } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { TABLES } from "../../../shared/backend/backend.ts";
import type { Backend, BackendReader, Row, Table } from "../../../shared/backend/backend.ts";
import { keyAfter, textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { etcdDatabaseOf } from "../../../shared/peer/backup/etcd-database.ts";
import { CLIENT_TABLES } from "../../../shared/peer/backup/verify.ts";
import type { StateMachine } from "../../../shared/peer/state/state-machine.ts";
import type { SaveOptions } from "../snapshot/save.ts";
import type { CopiedState, Fill, RowSource } from "../snapshot/snapshot-source.ts";

/** The rows of `meta` that belong to the key-value store. The others describe the old cluster. */
const MVCC_PREFIX = "mvcc/";

export function replayedSource(state: StateMachine): RowSource {
  const { backend, store, lessor, members } = state;
  // No client could renew its lease since that moment, so each starts again with its whole TTL.
  backend.apply(backend.visibleIndex, (writer) => lessor.checkpoint.replace([], writer));
  return {
    *copy(): Generator<Fill, CopiedState, undefined> {
      for (const table of TABLES) {
        if (table !== "meta" && !CLIENT_TABLES.includes(table)) continue;
        for (const all of stepsOfRows(backend, table)) {
          const rows = all.filter(
            ([key]) => table !== "meta" || textOf(key).startsWith(MVCC_PREFIX),
          );
          yield (writer) => rows.forEach(([key, value]) => writer.put(table, key, value));
        }
      }
      const { revision, compactRevision } = store;
      const notes =
        members.alarms.length > 0 ? ["the source cluster's alarms are not restored"] : [];
      return { revision, compactRevision, versionMin: members.version, notes };
    },
  };
}

/** Yields a table's rows in bounded steps. The table may be written between them. */
export function* stepsOfRows(
  backend: BackendReader,
  table: Table,
): Generator<readonly Row[], void, undefined> {
  for (let start: Bytes | undefined; ;) {
    const rows: Row[] = [];
    let bytes = 0;
    backend.scan(table, { start }, (key, value) => {
      bytes += key.length + value.length;
      return (
        rows.push([key, value]) < LIMITS.snapshotRowsPerStep && bytes < LIMITS.snapshotChunkBytes
      );
    });
    const [last] = rows.at(-1) ?? [];
    if (last === undefined) return;
    yield rows;
    start = keyAfter(last);
  }
}

/** Yields the state as Maintenance.Snapshot streams it: etcd's database, then its SHA-256. */
export async function* etcdFile(backend: Pick<Backend, "pin">): SaveOptions["stream"] {
  const view = backend.pin();
  try {
    const sizing = etcdDatabaseOf(view);
    let sized = sizing.next();
    for (; sized.done !== true; sized = sizing.next()) await nextTurn();
    const hash = createHash("sha256");
    for (const pieces of sized.value.steps) {
      for (const piece of pieces) {
        hash.update(piece);
        yield { blob: piece, version: "" };
      }
      await nextTurn();
    }
    yield { blob: hash.digest(), version: "" };
  } finally {
    view.release();
  }
}
