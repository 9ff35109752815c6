/**
 * What a client remembers for its user: write lanes and the read cache. A server may connect in each request, so
 * its clients of one store and one user share both. They are plain data, which any Worker request may use.
 */
import { isWorkerd } from "../../../base/is-workerd.ts";
import { defaultPlatform, type ClientPlatform } from "../../../transport/platform.ts";
import { LastingLanes, WriteLanes, type Lanes } from "../../../transport/write-lanes.ts";
import { ClientCache } from "./cache/client-cache.ts";
import { ownerId } from "./cache/slots.ts";

/** The users whose lanes are kept. The cache has a bound of its own. */
const USERS_MAX = 256;

export interface UserMemory {
  readonly lanes: Lanes;
  readonly cache: ClientCache | undefined;
}

/** What tells one store from all others: its binding, if it has one, and its names. */
export interface Target {
  readonly fetcher: object | undefined;
  readonly names: readonly unknown[];
}

/** By target and token, least recently used first. */
const lanesByUser = /* @__PURE__ */ new Map<string, Lanes>();
/** Clients that share a cache need one clock. */
let sharedPlatform: ClientPlatform | undefined;

/** Without a target, the client shares nothing. */
export function memoryOf(
  token: unknown,
  platform: ClientPlatform,
  target: Target | undefined,
): UserMemory {
  // A function may name another user for each POST.
  const isOneUser = typeof token !== "function";
  if (!target || !isOneUser) {
    const lanes = new WriteLanes((count) => platform.randomBytes(count));
    return { lanes, cache: isOneUser ? new ClientCache(() => platform.now()) : undefined };
  }
  const owner = target.fetcher ?? lanesByUser;
  const names = [...target.names, token];
  return {
    lanes: sharedLanes(JSON.stringify([ownerId(owner), names])),
    cache: new ClientCache(sharedNow, owner, names),
  };
}

function sharedNow(): number {
  return isWorkerd() ? Date.now() : (sharedPlatform ??= defaultPlatform()).now();
}

function sharedLanes(user: string): Lanes {
  const lanes = lanesByUser.get(user) ?? new LastingLanes();
  lanesByUser.delete(user);
  lanesByUser.set(user, lanes);
  if (lanesByUser.size > USERS_MAX) lanesByUser.delete(lanesByUser.keys().next().value as string);
  return lanes;
}
