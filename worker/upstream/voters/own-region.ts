/**
 * The region of this isolate, for calls that don't say where they are from: those of `openStore` and
 * of service bindings. It is the region of the isolate's last HTTP request. Without one, a probe calls
 * an empty object in each region, its beacon, and the first to respond twice is the nearest.
 *
 * The result chooses a replica or a regional relay, so a wrong one costs latency and never correctness.
 */
import { within } from "../../../shared/base/time/timers.ts";
import { locatedRegions } from "../../settings/location.ts";
import { objectUrl } from "../../cluster/object-url.ts";
import { stubNamed, type ObjectNamespace } from "../../cluster/stubs.ts";
import type { EdgeEnv } from "../bindings.ts";

export const BEACON_PREFIX = "beacon:";
/** The first call may have to start the beacon, and a second one doubles the weight of its distance. */
const ROUND_TRIPS = 2;
/** How long the call that starts a probe waits for it. */
const WAIT_MILLISECONDS = 500;
/** A probe that has failed, or has ended with its request, is repeated after this time. */
const RETRY_MILLISECONDS = 10_000;

type Beacons = Pick<EdgeEnv, "PEER" | "REPLICA">;

/** Whether this is the name of a beacon, which shares the class of replicas, or else that of voters. */
export function isBeacon(name: string): boolean {
  return name.startsWith(BEACON_PREFIX);
}

export class OwnRegion {
  readonly #jurisdiction: string | undefined;
  #region: string | undefined;
  #probedAt = Number.NEGATIVE_INFINITY;

  constructor(jurisdiction: string | undefined) {
    this.#jurisdiction = jurisdiction;
  }

  /** Takes the region of an HTTP request. */
  saw(region: string): void {
    this.#region = region;
  }

  /**
   * Returns undefined while the region is unknown. Only the call that starts a probe waits for it,
   * because a Worker's requests can't share what is in flight.
   */
  async find(env: Beacons, milliseconds = Infinity): Promise<string | undefined> {
    const now = Date.now();
    if (this.#region !== undefined || now - this.#probedAt < RETRY_MILLISECONDS)
      return this.#region;
    this.#probedAt = now;
    const regions = locatedRegions(this.#jurisdiction);
    const probe = Promise.any(regions.map((region) => this.#probe(env, region)));
    // Without a region the members serve the call.
    await within(probe, { milliseconds: Math.min(milliseconds, WAIT_MILLISECONDS) }).catch(
      () => undefined,
    );
    return this.#region;
  }

  async #probe({ PEER, REPLICA }: Beacons, region: string): Promise<void> {
    const objects: ObjectNamespace<{ fetch: typeof fetch }> | undefined = REPLICA ?? PEER;
    if (objects === undefined) throw new TypeError("the bindings PEER and REPLICA are missing");
    const placement = { region, jurisdiction: this.#jurisdiction };
    for (let trip = 0; trip < ROUND_TRIPS && this.#region === undefined; trip += 1) {
      const beacon = stubNamed(objects, BEACON_PREFIX + region, placement);
      const { ok } = await beacon.fetch(objectUrl("/"));
      if (!ok) throw new Error(`the beacon of ${region} has failed`);
    }
    this.#region ??= region;
  }
}

const byJurisdiction = new Map<string | undefined, OwnRegion>();

/** Returns the isolate's region among those in which a store of this jurisdiction may have objects. */
export function ownRegion(jurisdiction: string | undefined): OwnRegion {
  const own = byJurisdiction.get(jurisdiction) ?? new OwnRegion(jurisdiction);
  byJurisdiction.set(jurisdiction, own);
  return own;
}
