/** Runs `quorate check consistency` beside the load, for as long as the run lasts. */
import { within } from "../../../shared/base/time/timers.ts";
import { Child } from "../../support/processes/child.ts";
import { eventually } from "../../support/processes/eventually.ts";
import { SECRETS, type Setting } from "./deployments/deployment.ts";
import { fetchText } from "./deployments/gauges.ts";
import { programOf } from "./packed.ts";

/** The time in which the checker finishes its last steps, and deletes its keys. */
const FINISH_MILLISECONDS = 300_000;
/** Slow faults make a run longer than its `seconds`. */
const OVERTIME_SECONDS_MAX = 7200;

/** Returns a function that ends the checker, and returns its report or throws it. */
export async function startChecker(
  { project, size, stack }: Setting,
  edge: string,
): Promise<() => Promise<string>> {
  const { command, args } = programOf(project);
  const flags = [
    `--edge=${edge}`,
    "--prefix=check/",
    `--duration=${size.seconds + OVERTIME_SECONDS_MAX}s`,
  ];
  const env = { ETCDCTL_TOKEN: SECRETS.QUORATE_SECRET };
  const child = await Child.start({
    command,
    args: [...args, "check", "consistency", ...flags],
    env,
  });
  stack.defer(() => child.stop());
  // The checker gives up if its first write fails, so no fault may come before its first round.
  await eventually("the checker has begun", async () => {
    const keys = await fetchText(`${edge}/kv?prefix=check/`, {
      authorization: `Bearer ${SECRETS.QUORATE_SECRET}`,
    });
    if (!keys.includes("/round/")) throw new Error(child.log);
  });
  return async () => {
    child.kill("SIGINT");
    await within(child.ended(), { milliseconds: FINISH_MILLISECONDS });
    if (child.exitCode !== 0) throw new Error(child.log);
    return child.log.slice(child.log.indexOf("Consistency check")).trimEnd();
  };
}
