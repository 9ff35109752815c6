/** Defines the API suite for real Quorate processes. Each cluster size has its own test file. */
import { describe } from "vitest";
import { CHEAP_PASSWORDS, startQuorate } from "../support/processes/cluster.ts";
import { ALL_SUITES, clusterTarget } from "./all-suites.ts";
import { PROGRESS_NOTIFY, runApiSuites } from "./api-suite.ts";

export function describeApiOnQuorate(members: number): void {
  const flags = [`--watch-progress-notify-interval=${PROGRESS_NOTIFY}`];
  // The single member covers the default cost.
  if (members > 1) flags.push(CHEAP_PASSWORDS);
  describe(`API on quorate, ${members} member(s)`, () => {
    const start = async () => clusterTarget(await startQuorate({ members, flags }));
    runApiSuites({ label: "quorate", members, start }, ALL_SUITES);
  });
}
