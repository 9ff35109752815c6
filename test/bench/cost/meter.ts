/**
 * Counts what this process executes and allocates. V8 puts counters only into code that it compiles
 * after coverage has started, so `run-counted.ts` preloads this module.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { type Profiler, Session } from "node:inspector";
import { GCProfiler, getHeapStatistics } from "node:v8";
import type { Cost } from "./counts.ts";

const ROOT_URL = new URL("../../../", import.meta.url).href;
const TEST_CODE = /^(test|shared\/sdk\/testing)\//;
const SYSTEM_CALL_SAMPLES = 15;

const session = new Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });

/** Runs `work`, which makes this many calls, and returns the mean cost of one. */
export async function countWork(
  calls: number,
  work: () => Promise<void>,
  ignoredFile?: string,
): Promise<Cost> {
  takeCoverage();
  const bytes = await allocatedBytes(work);
  const byFile = new Map<string, number>();
  let blocks = 0;
  for (const { url, functions } of takeCoverage()) {
    const file = fileOf(url);
    if (file === undefined || file === ignoredFile) continue;
    for (const { count } of functions.flatMap(({ ranges }) => ranges)) {
      byFile.set(file, (byFile.get(file) ?? 0) + count);
      blocks += count;
    }
  }
  const mean = (total: number): number => Math.round(total / calls);
  const files = [...byFile]
    .map(([file, total]) => [file, mean(total)] as const)
    .filter(([, count]) => count > 0)
    .toSorted(([left], [right]) => (left < right ? -1 : 1));
  return { blocks: mean(blocks), bytes: mean(bytes), files: Object.fromEntries(files) };
}

/** Returns the median of several calls, because V8's threads wake the event loop now and then. */
export async function countSystemCalls(call: () => Promise<void>): Promise<number> {
  return (await medianSystemCalls(call)) - (await medianSystemCalls(() => Promise.resolve()));
}

async function medianSystemCalls(call: () => Promise<void>): Promise<number> {
  const samples: number[] = [];
  while (samples.length < SYSTEM_CALL_SAMPLES) {
    const before = systemCalls();
    await call();
    samples.push(systemCalls() - before);
  }
  return samples.toSorted((left, right) => left - right)[SYSTEM_CALL_SAMPLES >> 1] as number;
}

function systemCalls(): number {
  const match = /syscr: (\d+)\nsyscw: (\d+)/.exec(readFileSync("/proc/self/io", "utf8"));
  assert(match !== null, "/proc/self/io has no counts of system calls");
  return Number(match[1]) + Number(match[2]);
}

/** The heap's growth, plus what the collections have freed meanwhile. */
async function allocatedBytes(work: () => Promise<void>): Promise<number> {
  const profiler = new GCProfiler();
  profiler.start();
  const before = getHeapStatistics().used_heap_size;
  await work();
  let bytes = getHeapStatistics().used_heap_size - before;
  for (const { beforeGC, afterGC } of profiler.stop().statistics) {
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  return bytes;
}

/** Returns the counters and resets them. A session in the same thread responds synchronously. */
function takeCoverage(): Profiler.ScriptCoverage[] {
  let scripts: Profiler.ScriptCoverage[] | undefined;
  session.post("Profiler.takePreciseCoverage", (error, response) => {
    if (error === null) scripts = response.result;
  });
  assert(scripts !== undefined, "V8 has returned no coverage");
  return scripts;
}

/** Names a script's file or library. Node's own code and the tests' are not counted. */
function fileOf(url: string): string | undefined {
  const library = /.*\/(node_modules\/(@[^/]+\/)?[^/]+)/.exec(url)?.[1];
  if (library !== undefined || !url.startsWith(ROOT_URL)) return library;
  const file = url.slice(ROOT_URL.length);
  return TEST_CODE.test(file) ? undefined : file;
}
