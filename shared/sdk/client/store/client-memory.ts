/**
 * What a client remembers: its user's write lanes and read cache, and the state of its endpoints. A server may
 * connect in each request, so the process keeps them under the keys that `sharing.ts` gives. They are plain data,
 * which any Worker request may use.
 */
import { setNewest } from "../../../base/bounded-map.ts";
import { isWorkerd } from "../../../base/is-workerd.ts";
import { defaultPlatform, type ClientPlatform } from "../../../transport/platform.ts";
import { RingMemory } from "../../../transport/ring-memory.ts";
import { LastingLanes, WriteLanes, type Lanes } from "../../../transport/write-lanes.ts";
import { ClientCache } from "./cache/client-cache.ts";
import type { Sharing, UserSharing } from "./sharing.ts";

/** The users whose lanes are kept, and the lists of endpoints. The cache has a bound of its own. */
const KEPT_MAX = 256;

export interface UserMemory {
  readonly lanes: Lanes;
  readonly cache: ClientCache | undefined;
}

/** Both maps have the least recently used entry first. */
const lanesByUser = /* @__PURE__ */ new Map<string, Lanes>();
const ringsByTarget = /* @__PURE__ */ new Map<string, RingMemory>();
/** Clients that share their memory need one clock. */
let sharedPlatform: ClientPlatform | undefined;

export function userMemoryOf({ hasCache, key }: UserSharing, platform: ClientPlatform): UserMemory {
  if (key === undefined) {
    const lanes = new WriteLanes((count) => platform.randomBytes(count));
    return { lanes, cache: hasCache ? new ClientCache(() => platform.now()) : undefined };
  }
  return {
    lanes: kept(lanesByUser, key, () => new LastingLanes()),
    cache: new ClientCache(sharedNow, lanesByUser, [key]),
  };
}

export function ringMemoryOf(
  { ringKey }: Pick<Sharing, "ringKey">,
  platform: ClientPlatform,
  urls: readonly string[],
  clusterId: bigint | undefined,
): RingMemory {
  // There is nothing to learn about a sole endpoint.
  if (ringKey === undefined || urls.length === 1)
    return new RingMemory(urls, () => platform.now(), clusterId);
  return kept(ringsByTarget, ringKey, () => new RingMemory(urls, sharedNow, clusterId));
}

function sharedNow(): number {
  return isWorkerd() ? Date.now() : (sharedPlatform ??= defaultPlatform()).now();
}

function kept<Value>(all: Map<string, Value>, key: string, create: () => Value): Value {
  const value = all.get(key) ?? create();
  setNewest(all, key, value, KEPT_MAX);
  return value;
}
