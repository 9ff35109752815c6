/**
 * What the requests of an isolate share for one store: the settings, the route to its members, and the
 * counts and caches that outlive a request. None of it holds a socket, a stream or a timer.
 */
import { assert } from "../../shared/base/assert.ts";
import { defaultPlatform, type ClientPlatform } from "../../shared/transport/platform.ts";
import { LastingLanes, WriteLanes } from "../../shared/transport/write-lanes.ts";
import type { AccessConfig } from "../auth/access.ts";
import { CallerCounts } from "../auth/caller-limits.ts";
import type { KeySource } from "../auth/jwks.ts";
import { JwtVerifier } from "../auth/jwt.ts";
import type { PermissionsHook } from "../auth/permissions.ts";
import { WatchTickets } from "../auth/watch-ticket.ts";
import { stubNamed } from "../cluster/stubs.ts";
import { Readers, READERS_BYTES_MAX, READER_BYTES_MAX } from "../http/slow-readers.ts";
import { readBackupSettings } from "../settings/backup-settings.ts";
import { objectNameOf } from "../settings/hosted-members.ts";
import { locationHintOf } from "../settings/location.ts";
import { misconfigured } from "../settings/parsers.ts";
import { isServerless, settingsOf } from "../settings/settings.ts";
import type { DIRECTORY_CLUSTER, Settings } from "../settings/settings.ts";
import { VARIABLES, type Variable } from "../settings/variables.ts";
import type { EdgeEnv } from "./bindings.ts";
import { ListedMembers } from "./members/listed-members.ts";
import { followedRanges, type FollowedRanges } from "./replicas/followed-ranges.ts";
import { Hedges } from "./members/hedge.ts";
import { HealthTable } from "./members/member-health.ts";
import { ListedRing } from "./members/listed-ring.ts";
import { objectMember, urlMembers, type Member, type Members } from "./members/members.ts";
import type { StoreAccess } from "./named-stores/store-access.ts";
import { StampingLanes } from "./voters/stamping-lanes.ts";
import { StoreObjects } from "./voters/store-objects.ts";
import { VoterRing } from "./voters/voter-ring.ts";

export interface EdgeConfig extends AccessConfig {
  /** The named store that this configuration leads to (`storeConfig`). Absent for the default store. */
  readonly store?: StoreAccess;
  readonly members: Members;
  /** The state of the members in `QUORATE_PEERS`, if there are any. */
  readonly listed?: ListedMembers | undefined;
  /** The voters behind `members`. Undefined in front of Node members. */
  readonly voters: VoterRing | undefined;
  /** Idempotency keys for writes. */
  readonly lanes: WriteLanes;
  /** The object names of the lease hubs. */
  readonly hubs: readonly string[];
  readonly platform: ClientPlatform;
  /** Undefined if hedging is off. */
  readonly hedges: Hedges | undefined;
  /** The memory budget that all watches and links share. */
  readonly readers: Readers;
  /** What this isolate has heard from each member. */
  readonly health: HealthTable;
  /** Undefined if no range has replicas. */
  readonly followed: FollowedRanges | undefined;
}

/** Configurations by their binding and their settings: two bindings are two stores. */
const known = new WeakMap<object, WeakMap<Settings, EdgeConfig>>();
const NO_BINDING = {};

/** All requests share one clock, so that latencies measured by one apply to the next. */
let sharedPlatform: ClientPlatform | undefined;

/** Returns the configuration of the default store or the directory. It is cached for the isolate's lifetime. */
export function configOf(env: EdgeEnv | undefined, cluster?: typeof DIRECTORY_CLUSTER): EdgeConfig {
  // Workers always pass `env`. On other runtimes the caller has to.
  if (env === undefined) {
    throw misconfigured("no settings were given: call app.fetch(request, process.env)");
  }
  const settings = settingsOf(env, cluster);
  const binding = env.PEER ?? env.MEMBER_NETWORK ?? NO_BINDING;
  const cached = known.get(binding)?.get(settings);
  if (cached !== undefined) return cached;
  const config = createConfig(env, settings, cluster === undefined);
  known.set(binding, (known.get(binding) ?? new WeakMap()).set(settings, config));
  return config;
}

function createConfig(env: EdgeEnv, settings: Settings, isDefaultStore: boolean): EdgeConfig {
  checkBindings(env, settings);
  const platform = (sharedPlatform ??= defaultPlatform());
  const { secret, secretAlso, jwtKeys: keys, jwtIssuer: issuer, jwtAudience: audience } = settings;
  const voters = isServerless(settings)
    ? new VoterRing(new StoreObjects(env, settings.cluster))
    : undefined;
  const { jwksUrl: keysUrl } = settings;
  const hasKeys = (keys ?? keysUrl) !== undefined;
  const isOpen = secret === undefined && !hasKeys;
  const VoterLanes = isDefaultStore ? StampingLanes : LastingLanes;
  const lanes = voters ? new VoterLanes() : new WriteLanes((count) => platform.randomBytes(count));
  const listed =
    settings.peers.length === 0
      ? undefined
      : new ListedMembers(urlMembers(settings.peers, env.MEMBER_NETWORK, platform), settings);
  const health = new HealthTable();
  return {
    settings,
    listed,
    members:
      voters ??
      new ListedRing(listed?.members ?? ownMembers(env, settings), {
        settings,
        health,
        lanes,
        platform,
      }),
    voters,
    lanes,
    tokens: hasKeys ? new JwtVerifier({ keys, keysUrl, issuer, audience }) : undefined,
    tickets: isOpen ? undefined : new WatchTickets([secret, secretAlso]),
    limits: new CallerCounts(settings.ratePerSecond ?? 0, settings.callerLimits),
    hubs: Array.from({ length: settings.hubShards }, (_, shard) => `leases:${shard}`),
    platform,
    hedges: createHedges(settings, platform),
    health,
    readers: new Readers({
      bytesMax: READERS_BYTES_MAX,
      readerBytesMax: READER_BYTES_MAX,
      stallMilliseconds: settings.stallMilliseconds,
      now: () => platform.now(),
    }),
    followed: followedRanges(env, settings),
  };
}

/** What an app adds to the verification of tokens. */
export interface TokenHooks extends KeySource {
  readonly permissions?: PermissionsHook | undefined;
}

/** Returns a configuration that verifies tokens with an app's hooks. */
export function withHooks(config: EdgeConfig, hooks: TokenHooks): EdgeConfig {
  const { permissions, fetchKeys } = hooks;
  const hasProvider = config.settings.jwksUrl !== undefined;
  if (fetchKeys !== undefined && !hasProvider) {
    throw misconfigured("the hook fetchKeys needs QUORATE_JWKS_URL");
  }
  if (permissions === undefined) {
    const hasTokenHooks = fetchKeys !== undefined;
    return hasProvider ? { ...config, keySource: hooks, hasTokenHooks } : config;
  }
  if (config.tokens === undefined) {
    throw misconfigured("the hook permissions needs QUORATE_JWKS_URL or QUORATE_JWT_KEYS");
  }
  const tokens = config.tokens.withHook(permissions);
  return { ...config, keySource: hooks, tokens, hasTokenHooks: true };
}

/** Throws if a setting needs a binding that is missing, or a binding is of the wrong kind. */
function checkBindings(env: EdgeEnv, settings: Settings): void {
  if (settings.clusterId !== undefined && settings.peers.length === 0) {
    throw misconfigured("QUORATE_CLUSTER_ID is for the Node members in QUORATE_PEERS");
  }
  if (env.PEER !== undefined) return void readBackupSettings(env, settings);
  if (settings.peers.length === 0) {
    throw misconfigured(
      "set QUORATE_PEERS to the members' URLs (http://host:2379,...), or bind PEER for a serverless store",
    );
  }
  for (const field of settings.given) {
    const { name, flag }: Variable = VARIABLES[field];
    if (flag === undefined || settings[field] === 0) continue;
    throw misconfigured(`${name} is for members in Durable Objects: Node members have ${flag}`);
  }
}

/** Returns the members that run in this Worker, beside Node members. */
function ownMembers({ PEER }: EdgeEnv, { hostedMembers, jurisdiction }: Settings): Member[] {
  assert(PEER !== undefined, "an edge without listed members has the binding PEER");
  return hostedMembers.map((member) =>
    objectMember(member.name, () => stubNamed(PEER, objectNameOf(member), { jurisdiction })),
  );
}

export function createHedges(settings: Settings, platform: ClientPlatform): Hedges | undefined {
  const { hedgeMilliseconds: floorMilliseconds } = settings;
  if (floorMilliseconds === undefined) return undefined;
  return new Hedges({ floorMilliseconds, now: () => platform.now() });
}

/** Returns the store's jurisdiction. A named store's is known once it has been located. */
export function jurisdictionOf({ voters, settings }: EdgeConfig): string | undefined {
  return (voters?.objects.settings ?? settings).jurisdiction;
}

/** Returns the region nearest to a request's caller in which the store may have objects. */
export function regionOf(request: Request, config: EdgeConfig): string | undefined {
  return locationHintOf(request, jurisdictionOf(config));
}
