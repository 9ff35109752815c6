/** One client that is equally far from all members of a store, in virtual time. */
import type { Store } from "../../../shared/sdk/client/index.ts";
import { inRegions, type Path, type Regions, type Site } from "../wide-area/regions.ts";
import type { Cost } from "./uses.ts";

export const PATHS: readonly Path[] = ["socket", "post", "edge socket", "edge post", "openStore"];
/** The client's default timeout, which is enough for any failover. */
const PATIENT_MILLISECONDS = 30_000;
/** The most that the network's jitter and the members add to a round trip. */
export const JITTER_MILLISECONDS = 20;

export interface Shape {
  readonly seed: number;
  readonly members: number;
  readonly roundTrip: number;
  readonly path: Path;
}

export interface FarClient extends Regions, Shape {
  readonly site: Site;
  readonly store: Store<string>;
  readonly costOf: (work: () => Promise<unknown>) => Promise<Cost>;
}

export function withFarClient(
  shape: Shape,
  scenario: (far: FarClient) => Promise<void>,
): Promise<void> {
  const { members, path } = shape;
  const roundTrip = (from: number): number => (from === members ? shape.roundTrip : 1);
  return inRegions({ ...shape, roundTrip }, (regions) => {
    const site = regions.siteIn(members);
    const store = site.connect(path, { timeoutMilliseconds: PATIENT_MILLISECONDS });
    const costOf: FarClient["costOf"] = async (work) => {
      const start = performance.now();
      const callsBefore = site.calls;
      await work();
      const trips = Math.ceil(
        (performance.now() - start) / (shape.roundTrip + JITTER_MILLISECONDS),
      );
      return { trips, calls: site.calls - callsBefore };
    };
    return scenario({ ...regions, ...shape, site, store, costOf });
  });
}
