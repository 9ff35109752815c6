/**
 * Benchmark of producing a snapshot for a client: throughput, longest event-loop stall, and memory.
 * The database is LMDB, and its keys were written in random order.
 *
 *     npm run bench -- save [--keys 1000000] [--value-bytes 100] [--output FILE]
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { parseArgs } from "node:util";
import { NodeFiles } from "../../../node-runner/system/files/node-files.ts";
import { LmdbBackend } from "../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { createStore } from "../../../shared/mvcc/mvcc-store.ts";
import { etcdDatabaseOf } from "../../../shared/peer/backup/etcd-database.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const MIB = 1024 * 1024;
const PUTS_PER_BATCH = 1000;

async function fill(backend: LmdbBackend, keys: number, valueBytes: number): Promise<void> {
  const store = createStore(backend);
  const value = new Uint8Array(valueBytes).fill(118);
  // This stride visits each number once, out of key order.
  const step = 7_919_993;
  for (let from = 0; from < keys; from += PUTS_PER_BATCH) {
    backend.apply(from + 1, (writer) => {
      for (let at = from; at < Math.min(keys, from + PUTS_PER_BATCH); at += 1) {
        const key = utf8(`/registry/pods/${String((at * step) % keys).padStart(12, "0")}`);
        const transaction = store.begin(writer);
        transaction.put(key, value, 0n);
        transaction.end();
      }
      store.finishBatch(writer);
    });
    while (backend.congested) await nextTurn();
  }
  backend.flush();
  while (backend.durableIndex < backend.visibleIndex) await nextTurn();
}

/** Runs all steps. Returns the last one's result, and the longest and total time in milliseconds. */
async function timed<Step, Result>(
  steps: Iterator<Step, Result, undefined>,
  take: (step: Step) => void,
): Promise<{ readonly result: Result; readonly longest: number; readonly sum: number }> {
  let [longest, sum] = [0, 0];
  for (;;) {
    const started = process.threadCpuUsage();
    const step = steps.next();
    if (step.done !== true) take(step.value);
    const { user, system } = process.threadCpuUsage(started);
    const milliseconds = (user + system) / 1000;
    longest = Math.max(longest, milliseconds);
    sum += milliseconds;
    if (step.done === true) return { result: step.value, longest, sum };
    await nextTurn();
  }
}

const { values } = parseArgs({
  options: {
    keys: { type: "string", default: "1000000" },
    "value-bytes": { type: "string", default: "100" },
    output: { type: "string", default: "/dev/null" },
  },
});
const directory = makeTempDir("save");
const backend = LmdbBackend.open({ files: new NodeFiles(), directory });
await fill(backend, Number(values.keys), Number(values["value-bytes"]));
const view = backend.pin();
const before = process.memoryUsage().rss;
const sizing = await timed(etcdDatabaseOf(view), () => undefined);
const descriptor = fs.openSync(values.output, "w");
const hash = createHash("sha256");
let rss = before;
const writing = await timed(sizing.result.steps[Symbol.iterator](), (pieces) => {
  for (const piece of pieces) {
    hash.update(piece);
    fs.writeSync(descriptor, piece);
  }
  rss = Math.max(rss, process.memoryUsage.rss());
});
fs.writeSync(descriptor, hash.digest());
fs.closeSync(descriptor);
view.release();
const mebibytes = sizing.result.length / MIB;
console.log(
  `${values.keys} keys, ${mebibytes.toFixed(0)} MiB: ` +
    `${(mebibytes / ((sizing.sum + writing.sum) / 1000)).toFixed(0)} MiB/s of CPU time; ` +
    `sizes ${sizing.sum.toFixed(0)} ms, content ${writing.sum.toFixed(0)} ms; ` +
    `longest stall ${Math.max(sizing.longest, writing.longest).toFixed(1)} ms; ` +
    `memory ${((rss - before) / MIB).toFixed(0)} MiB more than before`,
);
await backend.close();
removeTempDir(directory);
