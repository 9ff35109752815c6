/** A transport whose calls carry a label, by which members count their load (`CallOrigin.label`). */
import type { Caller } from "./caller.ts";

/** The labels of the store's own callers. */
export const OWN_LABELS = {
  commands: "commands",
  console: "console",
  jobs: "jobs",
  metrics: "metrics",
  upkeep: "upkeep",
} as const;

/** Returns `caller` itself if there is no label. */
export function labeledCaller(caller: Caller, label: string | undefined): Caller {
  if (label === undefined) return caller;
  const origin = { label };
  const { inTurn, timeoutMilliseconds } = caller;
  return {
    inTurn,
    ...(timeoutMilliseconds !== undefined && { timeoutMilliseconds }),
    get closed() {
      return caller.closed === true;
    },
    call: (request, options) => caller.call({ ...request, origin }, options),
    watch: (...watch) => caller.watch(...watch),
    discarded: (events) => caller.discarded?.(events),
    close: () => caller.close(),
  };
}
