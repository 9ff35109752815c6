/**
 * Builds a consistent state from what is intact of a member (`shared/peer/backup/salvage-stream.ts`), and reports
 * every way in which it may differ from the member's. It loads the rows into a scratch database, mends them
 * (`mend-rows.ts`), applies the rest of the log, and compacts the history that has holes.
 */
import {
  type Backend,
  byTable,
  type KeyRange,
  type PinnedReader,
} from "../../../shared/backend/backend.ts";
import { eightBytes, EMPTY, equalBytes, readUint64 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { Lessor } from "../../../shared/lease/lessor.ts";
import {
  changeOfRevisionRow,
  COMPACT_REVISION_ROW,
  COMPACTION_ROW,
} from "../../../shared/mvcc/key-layout.ts";
import { createStore } from "../../../shared/mvcc/mvcc-store.ts";
import { readCommand } from "../../../shared/peer/backup/replay.ts";
import type { SalvageItem } from "../../../shared/peer/backup/salvage-stream.ts";
import { StateMachine } from "../../../shared/peer/state/state-machine.ts";
import { readUnfinishedEntry } from "../../../shared/peer/state/unfinished-entry.ts";
import type { Entry } from "../../../shared/raft/types.ts";
import type { Command, Op } from "../../../shared/wire/command.ts";
import { pace } from "../backup/scratch.ts";
import type { ReportLoss } from "./loss.ts";
import { type Gaps, isListed, RowMender } from "./mend-rows.ts";

export type SalvageSource =
  | AsyncIterable<readonly SalvageItem[]>
  | Iterable<readonly SalvageItem[]>;

/** Besides the keys, these tables decide what a log entry does. */
const DECIDING_TABLES = ["meta", "lease", "member", "dedup", "auth"] as const;

/** `backend` is empty scratch space. Returns the state to export, which the caller must release. */
export async function salvage(
  source: SalvageSource,
  backend: Backend,
  report: ReportLoss,
): Promise<PinnedReader> {
  const { gaps, entries } = await load(source, backend, report);
  const mayLackCompaction =
    gaps.meta.length > 0 && backend.get("meta", COMPACT_REVISION_ROW) === undefined;
  if (mayLackCompaction) {
    const text =
      "the store's revision may have been higher, if it was bumped after its last write: restore with a larger --bump-revision";
    report({ kind: "warning", text });
  }
  const mender = new RowMender(backend, gaps, report);
  await mender.run();
  const { view, isApplied } = await applyEntries(backend, entries, report);
  const isExact =
    mender.exactFrom < Infinity && DECIDING_TABLES.every((table) => gaps[table].length === 0);
  if (!isExact || !isApplied) {
    for (const entry of entries) reportWrites(readCommand(entry), report);
  }
  return compacted(view, mayLackCompaction ? Infinity : mender.exactFrom, report);
}

async function load(
  source: SalvageSource,
  backend: Backend,
  report: ReportLoss,
): Promise<{ gaps: Gaps; entries: readonly Entry[] }> {
  const gaps = byTable((): KeyRange[] => []);
  const entries: Entry[] = [];
  let index: number | undefined;
  for await (const items of source) {
    backend.apply(0, (writer) => {
      for (const item of items) {
        if (item.kind === "end") ({ index } = item);
        else if (item.kind === "warning") report(item);
        else if (item.kind === "entry") entries.push(item.entry);
        else if (item.kind === "gap") gaps[item.table].push(item);
        else if (item.kind === "row" || isListed(backend, item.key)) {
          writer.put(item.table, item.key, item.value);
        }
      }
    });
    await pace(backend);
  }
  if (index === undefined) throw new Error("the member's stream was cut short: try again");
  backend.apply(index, () => {});
  const unfinished = readUnfinishedEntry(backend);
  if (unfinished !== undefined) entries[0] = unfinished;
  return { gaps, entries };
}

/** The state machine may refuse rows that contradict each other. The result is then the state before the entries. */
async function applyEntries(
  backend: Backend,
  entries: readonly Entry[],
  report: ReportLoss,
): Promise<{ view: PinnedReader; isApplied: boolean }> {
  const commands = entries.map(readCommand);
  const before = backend.pin();
  if (entries.length === 0) return { view: before, isApplied: true };
  try {
    const state = new StateMachine({
      backend,
      store: createStore(backend),
      lessor: new Lessor(backend, 0),
    });
    for (let done = 0; done < entries.length;) {
      const end = done + 1;
      // A large write is applied in steps, and returns no result before its last one.
      done += state.apply(entries.slice(done, end), commands.slice(done, end), 0, {
        isLate: () => false,
        isAwaited: () => false,
      }).length;
      await pace(backend);
    }
  } catch (error) {
    const text = `the log's last ${entries.length} entries can't be applied (${messageOf(error)}), so their changes of keys, leases and users are missing`;
    report({ kind: "warning", text });
    return { view: before, isApplied: false };
  }
  before.release();
  return { view: backend.pin(), isApplied: true };
}

function reportWrites(command: Command | Op | undefined, report: ReportLoss): void {
  if (command?.kind === "put") report({ kind: "write", key: command.key, rangeEnd: EMPTY });
  if (command?.kind === "deleteRange") report({ ...command, kind: "write" });
  if (command?.kind !== "txn") return;
  for (const operation of [...command.success, ...command.failure]) reportWrites(operation, report);
}

/** Returns the view with a compaction pending, which an export treats as finished. */
function compacted(view: PinnedReader, exactFrom: number, report: ReportLoss): PinnedReader {
  const stored = view.get("meta", COMPACT_REVISION_ROW);
  const before = stored === undefined ? 0 : readUint64(stored, 0);
  let revision = 0;
  view.scan("revision", { reverse: true }, (row) => {
    revision = changeOfRevisionRow(row).main;
    return false;
  });
  const target = Math.max(before, Math.min(exactFrom, revision));
  if (target === 0) return view;
  if (target > before) {
    report({
      kind: "warning",
      text: `the history before revision ${target} is compacted, because it has holes`,
    });
  }
  return {
    index: view.index,
    get(table, key) {
      if (table === "meta" && equalBytes(key, COMPACT_REVISION_ROW)) return eightBytes(target);
      if (table === "meta" && equalBytes(key, COMPACTION_ROW)) return eightBytes(target, 0, 0);
      return view.get(table, key);
    },
    scan: (table, options, visit) => view.scan(table, options, visit),
    release: () => view.release(),
  };
}
