/**
 * Generates the workloads with etcd's own `benchmark` tool. The tool takes a number of calls and
 * not a duration, so a first run calibrates that number. It doesn't check responses.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { keyOf, preload, type LoadOptions, type Workload } from "../load/load.ts";
import { VALUE_BYTES } from "../load/messages.ts";
import type { LoadResult, WindowResult } from "../load/run.ts";
import { SHARED_KEYS, WRITTEN_KEYS } from "../load/scripts.ts";
import { WATCH_STREAMS, WATCHED_KEYS } from "../load/watch-load.ts";

const RUN_MILLISECONDS_MAX = 120_000;
const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;

const KEY_VALUE = ["--key-size=32", `--val-size=${VALUE_BYTES}`];

interface ToolLoad {
  readonly args: readonly string[];
  /** An estimate of calls per second on a small machine, which sizes the calibration run. */
  readonly guess: number;
}

function toolLoad({ workload, clients, seed }: LoadOptions): ToolLoad {
  const space = `--key-space-size=${WRITTEN_KEYS}`;
  const loads: Partial<Record<Workload, ToolLoad>> = {
    put: { args: ["put", ...KEY_VALUE, space], guess: 10_000 },
    range: { args: ["range", keyOf(seed, 0).toString()], guess: 15_000 },
    serializable: { args: ["range", keyOf(seed, 0).toString(), "--consistency=s"], guess: 15_000 },
    list: { args: ["range", "list/", "list0"], guess: 3000 },
    txn8: { args: ["txn-put", ...KEY_VALUE, space, "--txn-ops=8"], guess: 2500 },
    mixed: { args: ["txn-mixed", ...KEY_VALUE, space, "--limit=10", "--rw-ratio=1"], guess: 2500 },
    stm: {
      args: ["stm", `--keys=${SHARED_KEYS}`, "--keys-per-txn=2", `--val-size=${VALUE_BYTES}`],
      guess: 2000,
    },
    keepalive: { args: ["lease-keepalive"], guess: 10_000 },
    watch: {
      args: [
        "watch",
        `--streams=${WATCH_STREAMS}`,
        `--watch-per-stream=${Math.ceil(clients / WATCH_STREAMS)}`,
        `--watched-key-total=${WATCHED_KEYS}`,
        `--key-space-size=${WATCHED_KEYS}`,
        "--sequential-keys",
      ],
      guess: 500,
    },
  };
  const load = loads[workload];
  if (load === undefined) throw new Error(`etcd's load tool has no ${workload}`);
  return load;
}

/**
 * Parses the tool's last report. For mixed transactions it combines the reports of reads and
 * writes.
 */
export function readReport(text: string, workload: Workload): Omit<WindowResult, "calls"> {
  const figures = (pattern: RegExp) =>
    [...text.matchAll(pattern)].map(([, value]) => Number(value));
  const all = {
    rate: figures(/Requests\/sec:\s+(\S+)/g),
    seconds: figures(/Total:\s+(\S+) secs/g),
    p50: figures(/ 50% in (\S+) secs/g),
    p99: figures(/ 99% in (\S+) secs/g),
  };
  const last = (values: readonly number[]) => values.at(-1) ?? Number.NaN;
  if (Number.isNaN(last(all.rate))) throw new Error(`no figures from etcd's load tool:\n${text}`);
  const both = workload === "mixed";
  const worst = (values: readonly number[]) => (both ? Math.max(...values) : last(values));
  // The tool doesn't know when an event's put began.
  const latency = (values: readonly number[]) =>
    workload === "watch" ? Number.NaN : worst(values) * 1000;
  return {
    callsPerSecond: both ? all.rate.reduce((sum, rate) => sum + rate, 0) : last(all.rate),
    seconds: worst(all.seconds),
    p50Milliseconds: latency(all.p50),
    p99Milliseconds: latency(all.p99),
    generatorMicroseconds: Number.NaN,
  };
}

export async function runByTool(tool: string, options: LoadOptions): Promise<LoadResult> {
  const { workload, clients, connections, addresses, windows, onWindow } = options;
  const { args, guess } = toolLoad(options);
  await preload(options);
  const isWatch = workload === "watch";
  const eventsPerPut = isWatch ? clients / WATCHED_KEYS : 1;
  let [errors, firstError] = [0, ""];
  /** In the watch workload, `calls` counts puts. */
  const run = async (calls: number): Promise<WindowResult> => {
    const { stdout, stderr } = await promisify(execFile)(
      tool,
      [
        "--precise",
        `--endpoints=${addresses.join(",")}`,
        `--clients=${isWatch ? connections : clients}`,
        `--conns=${connections}`,
        ...args,
        `--${isWatch ? "put-total" : "total"}=${calls}`,
      ],
      { timeout: RUN_MILLISECONDS_MAX, maxBuffer: OUTPUT_BYTES_MAX },
    );
    const failed = /Error distribution:\s+([^\n]+)/.exec(stdout)?.[1];
    if (failed !== undefined) [errors, firstError] = [errors + 1, firstError || failed];
    return { calls: calls * eventsPerPut, ...readReport(stdout + stderr, workload) };
  };
  const results: WindowResult[] = [];
  let perSecond = clients === 1 ? guess / 20 : guess / (addresses.length > 1 ? 2 : 1);
  const callsFor = (milliseconds: number) =>
    Math.max(clients, Math.ceil((perSecond * milliseconds) / 1000));
  const learn = ({ callsPerSecond }: WindowResult) => (perSecond = callsPerSecond / eventsPerPut);
  for (const { waitMilliseconds, measureMilliseconds } of windows) {
    if (waitMilliseconds > 0) learn(await run(callsFor(waitMilliseconds)));
    onWindow?.("begin");
    const result = await run(callsFor(measureMilliseconds));
    onWindow?.("end");
    learn(result);
    results.push(result);
  }
  return { windows: results, errors, firstError };
}
