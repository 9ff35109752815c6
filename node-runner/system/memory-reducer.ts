/**
 * Gives a burst's memory back to the system. A process at rest allocates too little to cause a collection, so its dead
 * buffers stay, and malloc keeps what was freed.
 *
 * V8's own memory reducer is off (`bin/tuning.js`), because it discards optimized code. This one runs an ordinary
 * collection, and only at rest after much growth, so a small or a steady load never meets it.
 *
 * V8 also lets dead buffers grow beyond a small container's limit. Near that limit, they are collected under load too.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics } from "node:v8";
import type * as Koffi from "koffi";

const MIB = 1024 * 1024;
const CHECK_MILLISECONDS = 2000;
/** The process is at rest if it has used under a tenth of a core since the last check. */
const REST_CPU_MILLISECONDS = CHECK_MILLISECONDS / 10;
/** The young generation and the log's cache grow by less than this under a light load. */
const GROWTH_BYTES = 64 * MIB;
/** The collection blocks the event loop. For a larger heap, that could come near an election timeout. */
const COLLECTED_HEAP_BYTES_MAX = 128 * MIB;
/** Above this share of a container's limit, each growth of the buffers by the second share causes a collection. */
const PRESSURE_SHARE = 1 / 2;
const PRESSURE_GROWTH_SHARE = 1 / 8;

export interface ProcessMemory {
  cpuMilliseconds(): number;
  usedBytes(): number;
  bufferBytes(): number;
  collect(): void;
  trim(): void;
}

export class MemoryReducer {
  readonly #memory: ProcessMemory;
  #cpuMilliseconds = 0;
  /** The least memory in use since the last trim. */
  #floorBytes: number;
  /** V8 frees dead buffers on another thread, so the trim follows one check after the collection. */
  #isTrimDue = false;
  /** The least bytes of buffers since the last collection under pressure. */
  #bufferFloorBytes = 0;

  constructor(memory: ProcessMemory) {
    this.#memory = memory;
    this.#floorBytes = memory.usedBytes();
  }

  check(): void {
    const memory = this.#memory;
    const isAtRest = memory.cpuMilliseconds() - this.#cpuMilliseconds < REST_CPU_MILLISECONDS;
    if (isAtRest) this.#reduce();
    // The next burst has begun, and its memory must not count as the floor.
    else this.#isTrimDue = false;
    this.#cpuMilliseconds = memory.cpuMilliseconds();
  }

  checkPressure(limitBytes: number): void {
    const memory = this.#memory;
    const bytes = memory.bufferBytes();
    this.#bufferFloorBytes = Math.min(this.#bufferFloorBytes, bytes);
    if (bytes - this.#bufferFloorBytes < limitBytes * PRESSURE_GROWTH_SHARE) return;
    if (memory.usedBytes() < limitBytes * PRESSURE_SHARE) return;
    memory.collect();
    this.#bufferFloorBytes = bytes;
  }

  #reduce(): void {
    const memory = this.#memory;
    if (this.#isTrimDue) {
      this.#isTrimDue = false;
      memory.trim();
      this.#floorBytes = memory.usedBytes();
      return;
    }
    const bytes = memory.usedBytes();
    this.#floorBytes = Math.min(this.#floorBytes, bytes);
    if (bytes - this.#floorBytes < GROWTH_BYTES) return;
    memory.collect();
    this.#isTrimDue = true;
  }
}

/** Does nothing in an untuned process, which has no `gc` and keeps V8's own reducer. */
export function startMemoryReducer({
  isContainerSmall,
}: {
  readonly isContainerSmall: boolean;
}): void {
  const { gc } = globalThis;
  if (gc === undefined) return;
  const reducer = new MemoryReducer({
    cpuMilliseconds() {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1000;
    },
    usedBytes,
    bufferBytes: () => getHeapStatistics().external_memory,
    collect() {
      if (getHeapStatistics().used_heap_size <= COLLECTED_HEAP_BYTES_MAX) gc();
    },
    trim,
  });
  setInterval(() => reducer.check(), CHECK_MILLISECONDS).unref();
  if (!isContainerSmall) return;
  const limitBytes = process.constrainedMemory();
  // Every few megabytes of new buffers cause a minor collection, so this needs no timer.
  new PerformanceObserver(() => reducer.checkPressure(limitBytes)).observe({ type: "gc" });
}

/** Returns the anonymous memory. The resident size won't do, because it includes the mapped database. */
function usedBytes(): number {
  try {
    const kibibytes = /^RssAnon:\s+(\d+)/m.exec(readFileSync("/proc/self/status", "latin1"))?.[1];
    if (kibibytes !== undefined) return Number(kibibytes) * 1024;
  } catch {
    // Only Linux has this file. V8's figures lack what malloc keeps, which only glibc could trim.
  }
  const { total_physical_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

function trim(): void {
  try {
    const koffi = createRequire(import.meta.url)("koffi") as typeof Koffi;
    koffi.load(null).func("int malloc_trim(size_t)")(0);
  } catch {
    // Without this optional package or without glibc, malloc decides when it returns free memory.
  }
}
