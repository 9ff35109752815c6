/** Edits by which a voter's tree grows with the number of calls. Their rate and overlap depend on the machine. */
import { edits } from "../../edge/strict-platform.ts";
import type { Edit } from "../../sim/mutants/mutants.ts";

/** The tree appears after `directCalls` calls of any caller, gains a leaf for every `leafCalls`, and stays. */
export function treeAfter(directCalls: number, leafCalls: number): Edit[] {
  return [
    ...edits("worker/upstream/batching/caller-count.ts", {
      "isNew ? this.#weight : 0": "1",
    }),
    ...edits("worker/objects/relay/tree-sizer.ts", {
      "WINDOW_MILLISECONDS = 1000": "WINDOW_MILLISECONDS = 1e15",
      "DIRECT_CALLS_MAX = 400": `DIRECT_CALLS_MAX = ${directCalls}`,
      "LEAF_CALLS = 500": `LEAF_CALLS = ${leafCalls}`,
    }),
  ];
}
