/** The simulated protocols of a serverless store. Importing this file loads the whole Worker. */
import type { Protocol } from "../runner/command-line.ts";
import type { SimulationOptions, SimulationResult } from "../simulation.ts";
import { CONTROLLER } from "./protocols/controller.ts";
import { FUNCTIONS } from "./protocols/functions.ts";
import { PAGES } from "./pages/pages.ts";
import { REGIONS } from "./protocols/regions.ts";
import { RELAYS } from "./protocols/relays.ts";
import { RESTORE } from "./protocols/restore.ts";
import { ROSTERS } from "./protocols/rosters.ts";
import { runScenario, type Scenario } from "./run.ts";

const SCENARIOS: Readonly<Record<Protocol, Scenario>> = {
  rosters: ROSTERS,
  controller: CONTROLLER,
  restore: RESTORE,
  functions: FUNCTIONS,
  relays: RELAYS,
  regions: REGIONS,
  pages: PAGES,
};

export function runProtocol(
  protocol: Protocol,
  options: SimulationOptions,
  print?: (line: string) => void,
): Promise<SimulationResult> {
  return runScenario(SCENARIOS[protocol], options, print);
}
