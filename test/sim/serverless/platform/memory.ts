/**
 * Measures the memory of a simulated run between its events. All its isolates share one heap, so
 * the figure is their sum, as if Cloudflare had placed everything in one isolate.
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { checkMemory } from "../../../worker/platform/invariants.ts";
import { ISOLATE_BYTES } from "../../../worker/platform/rules.ts";
import type { Violate } from "../../../worker/platform/rules.ts";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

function threadBytes(): number {
  const { used_heap_size: heap, external_memory: external } = getHeapStatistics();
  return heap + external;
}

/** Returns a function that checks what the thread has gained over its lowest measurement. */
export function memoryCheck(violate: Violate): () => void {
  let lowest = threadBytes();
  return () => {
    const bytes = threadBytes();
    lowest = Math.min(lowest, bytes);
    if (bytes - lowest <= ISOLATE_BYTES) return;
    // V8 frees buffers in the background, and a second collection waits for that.
    collectGarbage();
    collectGarbage();
    checkMemory(threadBytes() - lowest, violate);
  };
}
