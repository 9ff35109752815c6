/**
 * The regional relays of a store, and their names. They take the sockets and hot reads that its voters
 * have no room for. Each region has its own, in **tiers** that double in size:
 *
 *   tier 0     the voters
 *   tier 1     relay 0           follows a voter
 *   tier 2     relays 1 and 2    follow a trunk, which follows a voter for up to 32 relays
 *   tier 3     relays 3 to 6
 *
 * A caller draws a relay of one tier, and moves to the next tier if that relay is full. So nobody keeps
 * a list of relays, and they are at most twice as many as needed. A coordinator would be one more object
 * that every new socket must ask.
 */

/** The last tier has 2048 relays. */
export const TIER_MAX = 12;
const TRUNK_RELAYS = 32;

/** The request header by which an edge says that it knows the tiers, so that a voter may be full for it. */
export const TIERS_HEADER = "x-quorate-tiers";
/** The status of an object that has no room for another socket. */
export const FULL = 307;

/** How a relay's load compares with its capacity. */
export type RegionalLoad = "quiet" | "busy" | "full";

export interface RegionalPlace {
  /** A location hint, or empty if the caller's region is unknown. */
  readonly region: string;
  readonly kind: "relay" | "trunk";
  readonly index: number;
}

export function fullResponse(): Response {
  return new Response(null, { status: FULL });
}

export function relaysInTier(tier: number): number {
  return 2 ** (tier - 1);
}

/** `random` is in [0, 1). */
export function relayInTier(region: string, tier: number, random: number): RegionalPlace {
  const size = relaysInTier(tier);
  return { region, kind: "relay", index: size - 1 + Math.floor(random * size) };
}

/** Undefined if it follows a voter. */
export function trunkOf({ region, kind, index }: RegionalPlace): RegionalPlace | undefined {
  if (kind === "trunk" || index === 0) return undefined;
  return { region, kind: "trunk", index: Math.floor(index / TRUNK_RELAYS) };
}

export function regionalName(cluster: string, { region, kind, index }: RegionalPlace): string {
  return `region:${cluster}:${region}:${kind}.${index}`;
}

/** Undefined unless it is the name of a regional relay or a trunk. */
export function parseRegionalName(
  name: string,
): { readonly cluster: string; readonly place: RegionalPlace } | undefined {
  const [, cluster, region = "", kind, index] =
    /^region:([^:]+):([a-z-]*):(relay|trunk)\.(\d+)$/.exec(name) ?? [];
  if (cluster === undefined) return undefined;
  return { cluster, place: { region, kind: kind as RegionalPlace["kind"], index: Number(index) } };
}
