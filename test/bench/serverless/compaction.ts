/**
 * Measures a compaction after random overwrites, on the serverless pages and on LMDB, for this
 * checkout or another. Both engines run in this process, the pages on `node:sqlite`. A pause is the
 * CPU time of one step, of the compaction or of a writeback.
 *
 *     npm run bench -- compaction [--code DIR] [--engine pages|lmdb] [--keys N] [--changes N]
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { NodeFiles } from "../../../node-runner/system/files/node-files.ts";
import type * as LmdbCode from "../../../node-runner/storage/lmdb/lmdb-backend.ts";
import type { Backend, BatchWriter } from "../../../shared/backend/backend.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { numberOfColumn, oneRow } from "../../../worker/sql/sql.ts";
import { NodeSql } from "../../support/disks/node-sql.ts";
import { readOrExit } from "../../support/usage.ts";
import { type EngineCode, ManualTimers } from "../../unit/worker/sql/support.ts";
import { machineLine } from "../report.ts";

const options = readOrExit(() => {
  const { values } = parseArgs({
    options: {
      code: { type: "string", default: join(import.meta.dirname, "..", "..", "..") },
      engine: { type: "string", default: "pages" },
      keys: { type: "string", default: "1000000" },
      changes: { type: "string", default: "100000" },
    },
  });
  if (!["pages", "lmdb"].includes(values.engine)) throw new Error("--engine must be pages or lmdb");
  for (const name of ["keys", "changes"] as const) {
    if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`--${name} must be a positive integer`);
  }
  return { ...values, keys: Number(values.keys), changes: Number(values.changes) };
}, "compaction.ts [--code DIR] [--engine pages|lmdb] [--keys N] [--changes N]");

const BATCH = 1000;
const VALUE = new Uint8Array(100);
const STEP = { rows: LIMITS.compactionRowsPerStep, bytes: LIMITS.stepBytesMax };

function load<Code>(path: string): Promise<Code> {
  return import(pathToFileURL(resolve(options.code, path)).href) as Promise<Code>;
}

const { createStore, SqlBackend } = await load<EngineCode>("test/support/disks/engine-code.ts");
const { LmdbBackend } = await load<typeof LmdbCode>("node-runner/storage/lmdb/lmdb-backend.ts");
const directory = mkdtempSync(join(tmpdir(), "quorate-compaction-"));
const sql = new NodeSql();
const timers = new ManualTimers();
const backend: Backend =
  options.engine === "pages"
    ? new SqlBackend(sql)
    : LmdbBackend.open({ files: new NodeFiles(), directory });
backend.startBackground?.(timers);
const store = createStore(backend);
const prng = new Prng(1);
let pauses: number[] = [];

function milliseconds({ user, system }: NodeJS.CpuUsage): number {
  return (user + system) / 1000;
}

function rowsWritten(): number {
  return numberOfColumn(oneRow(sql.exec("SELECT total_changes() AS rows"))["rows"]);
}

function timed(step: () => void): void {
  const before = process.threadCpuUsage();
  step();
  pauses.push(milliseconds(process.threadCpuUsage(before)));
}

/** Lets the engine's background work run once. */
async function turn(): Promise<void> {
  if (timers.pending.size > 0) timed(() => timers.fire());
  else await sleep(1);
}

async function apply(fill: (writer: BatchWriter) => void): Promise<void> {
  timed(() => backend.apply(backend.visibleIndex + 1, fill));
  do await turn();
  while (backend.congested);
}

async function settle(): Promise<void> {
  backend.flush();
  while (timers.pending.size > 0 || backend.durableIndex < backend.visibleIndex) await turn();
}

async function put(numbers: readonly number[]): Promise<void> {
  for (let from = 0; from < numbers.length; from += BATCH) {
    await apply((writer) => {
      for (const number of numbers.slice(from, from + BATCH)) {
        const txn = store.begin(writer);
        txn.put(utf8(`k/${String(number).padStart(8, "0")}`), VALUE, 0n);
        txn.end();
      }
      store.finishBatch(writer);
    });
  }
  await settle();
}

async function compact(name: string, changes: number): Promise<void> {
  pauses = [];
  const cpuBefore = process.cpuUsage();
  const rowsBefore = rowsWritten();
  await apply((writer) => store.compact(store.revision, writer));
  let steps = 0;
  for (; store.compaction() !== undefined; steps += 1) {
    await apply((writer) => store.compaction()?.step(writer, STEP));
  }
  await settle();
  const microseconds = (1000 * milliseconds(process.cpuUsage(cpuBefore))) / changes;
  const rows = ((rowsWritten() - rowsBefore) / changes).toFixed(2);
  // A request is more likely to arrive during a long step, so each step is weighted by its length.
  const total = pauses.reduce((sum, each) => sum + each, 0);
  const met = pauses.reduce((sum, each) => sum + (each * each) / total, 0);
  const p99 = pauses.sort((a, b) => a - b)[Math.floor(0.99 * pauses.length)] ?? 0;
  console.log(
    `${name}: ${microseconds.toFixed(1)} µs${options.engine === "pages" ? ` and ${rows} rows` : ""}`,
    `for each change; ${steps} steps; a request meets a pause of ${met.toFixed(1)} ms, p99 ${p99.toFixed(1)}`,
  );
}

try {
  console.log(machineLine());
  // Many ascending runs take turns. That loads quickly, and still parts neighbours in `revision`.
  const runKeys = Math.ceil(options.keys / 256);
  const all = Array.from({ length: options.keys }, (_, number) => number);
  await put(all.sort((a, b) => (a % runKeys) - (b % runKeys)));
  await compact("after the load", options.keys);
  for (const changes of [options.changes, Math.ceil(options.changes / 10)]) {
    await put(Array.from({ length: changes }, () => prng.below(options.keys)));
    await compact(`after ${changes} overwrites`, changes);
  }
} finally {
  await backend.close();
  rmSync(directory, { recursive: true });
}
