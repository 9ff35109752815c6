/** Waits for a state of real processes, also outside vitest. */
import { setTimeout as sleep } from "node:timers/promises";

/** This is several times what a start or a failover takes on a loaded machine. */
const PATIENCE_MILLISECONDS = 150_000;

/** Repeats the attempt until it doesn't throw. `what` names the state that it waits for. */
export async function eventually<Result>(
  what: string,
  attempt: () => Result | Promise<Result>,
): Promise<Result> {
  const deadline = performance.now() + PATIENCE_MILLISECONDS;
  for (;;) {
    try {
      return await attempt();
    } catch (cause) {
      if (performance.now() > deadline) throw new Error(`${what}: ${String(cause)}`, { cause });
    }
    await sleep(250);
  }
}
