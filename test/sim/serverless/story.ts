/** Runs one test's steps on the simulated platform: in the test's own thread, and without faults. */
import { type Run, runScenario } from "./run.ts";

export { worker } from "./platform/worker-module.ts";

const STORY_MILLISECONDS_MAX = 10 * 3_600_000;

export async function playStory(play: (run: Run) => Promise<void>): Promise<void> {
  const scenario = { faultMilliseconds: STORY_MILLISECONDS_MAX, play };
  const { failure } = await runScenario(scenario, { seed: 1 });
  if (failure !== undefined) throw new Error(failure);
}
