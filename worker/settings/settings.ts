/**
 * The Worker's settings, parsed once from its variables (`variables.ts`), or from an object with the
 * same names on another runtime. An invalid one fails each request with its name; loading the module
 * never fails. Settings hold no binding and no state.
 */
import { itemLimit, type ItemLimit } from "../../shared/api/request-items.ts";
import { parseStoreCluster } from "../../shared/api/stores.ts";
import { evictOldest } from "../../shared/base/bounded-map.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import type {
  CallerLimitsConfig,
  NamedLimit,
} from "../../shared/peer/service/auth/named-limits.ts";
import type { PresentedToken } from "../../shared/wire/link.ts";
import { defaultRegions, regionsFault } from "./location.ts";
import { misconfigured } from "./parsers.ts";
import { QUOTA_BYTES_MAX, VARIABLES, type Variable } from "./variables.ts";

type Fields = typeof VARIABLES;
type Field = keyof Fields;
type Values = { readonly [Each in Field]: ReturnType<Fields[Each]["parse"]> };

/** The variables in a Worker's `env`. A number in wrangler.toml arrives as a number. */
export type Variables = { readonly [Each in Field as Fields[Each]["name"]]?: string | number } & {
  /** It is refused: the leader lease needs a monotonic clock, which Durable Objects don't have. */
  readonly QUORATE_LEASE_READS?: string;
};

export interface Settings extends Values {
  /** The fields whose variables are set. The others have their defaults. */
  readonly given: ReadonlySet<Field>;
  /** The location hints of new voters. It is never empty. */
  readonly regions: readonly string[];
  /** Whether this is a named store outside the Worker's own jurisdiction. */
  readonly isPlacedElsewhere: boolean;
  /** The credentials that the edge presents to the members. */
  readonly credentials: PresentedToken;
  /** The size limit of a request in JSON. */
  readonly jsonBytesMax: number;
  /** The items of one transaction, or of one call on a link. */
  readonly itemLimit: ItemLimit;
  readonly callerLimits: CallerLimitsConfig;
}

/** The cluster of the directory, which lists the named stores. */
export const DIRECTORY_CLUSTER = "~";

/** A deployment has one set of variables, and tests have a few. */
const KNOWN_MAX = 16;
const known = new Map<string, Settings>();
const directories = new WeakMap<Settings, Settings>();

/** The previous call's `env`, which the next one nearly always repeats. */
let latest:
  | { readonly env: Readonly<Record<string, unknown>>; readonly settings: Settings }
  | undefined;

/**
 * Returns the settings for an object of `cluster`, or the Worker's own. Equal variables give the same
 * object, except for a named store. Throws `RpcError` if one is invalid.
 */
export function settingsOf(env: Variables, cluster?: string): Settings {
  if (latest === undefined || !isSame(env, latest.env)) {
    latest = { env: { ...env }, settings: cached(env) };
  }
  const { settings } = latest;
  if (cluster === DIRECTORY_CLUSTER) return directorySettings(settings);
  const store = cluster === undefined ? undefined : parseStoreCluster(cluster);
  if (cluster === undefined || store === undefined) return settings;
  // A named store has its voters from its controller, and doesn't depend on `QUORATE_CLUSTER`.
  return { ...withDefaults(placedIn(settings, store.jurisdiction), ["voters"]), cluster };
}

/** Returns the settings with this jurisdiction. The Worker's regions and bucket apply only within its own. */
export function placedIn(settings: Settings, jurisdiction: string | undefined): Settings {
  if (jurisdiction === settings.jurisdiction) return settings;
  return { ...withDefaults({ ...settings, jurisdiction }, ["regions"]), isPlacedElsewhere: true };
}

function directorySettings(settings: Settings): Settings {
  const own = {
    cluster: DIRECTORY_CLUSTER,
    jurisdiction: undefined,
    // About ten million stores fit.
    quotaBytes: QUOTA_BYTES_MAX,
    retentionMilliseconds: 3_600_000,
  };
  const directory =
    directories.get(settings) ??
    // These are meant for the stores' callers, and low limits would break the directory.
    withDefaults({ ...settings, ...own }, [
      "replicas",
      "readLeases",
      "requestBytesMax",
      "txnOpsMax",
      "writeResponseBytesMax",
      "writeScannedRowsMax",
    ]);
  directories.set(settings, directory);
  return directory;
}

function withDefaults(settings: Settings, fields: readonly Field[]): Settings {
  const defaults = Object.fromEntries(fields.map((field) => [field, parse(VARIABLES[field], "")]));
  const given = new Set([...settings.given].filter((field) => !fields.includes(field)));
  return completed({ ...settings, ...defaults }, given, settings.isPlacedElsewhere);
}

function isSame(
  one: Readonly<Record<string, unknown>>,
  other: Readonly<Record<string, unknown>>,
): boolean {
  const names = Object.keys(one);
  return (
    names.length === Object.keys(other).length && names.every((name) => one[name] === other[name])
  );
}

function cached(env: Variables): Settings {
  const identity = JSON.stringify(
    Object.entries(env).filter(([name]) => name.startsWith("QUORATE_")),
  );
  const settings = known.get(identity) ?? parseAll(env);
  known.set(identity, settings);
  evictOldest(known, KNOWN_MAX);
  return settings;
}

function parseAll(env: Variables): Settings {
  const given = new Set<Field>();
  const entries = (Object.keys(VARIABLES) as Field[]).map((field) => {
    // Files add a byte-order mark and a trailing newline. An empty variable counts as unset.
    const text = String(env[VARIABLES[field].name] ?? "").replace(/^\uFEFF|[\r\n]+$/g, "");
    if (text !== "") given.add(field);
    return [field, parse(VARIABLES[field], text)];
  });
  const settings = completed(Object.fromEntries(entries) as Values, given, false);
  checkTogether(settings, env);
  return settings;
}

function parse(variable: Variable, text: string): unknown {
  return variable.parse(text || String(variable.usual ?? ""), variable.name);
}

/** Adds what follows from the variables. */
function completed(
  values: Values,
  given: ReadonlySet<Field>,
  isPlacedElsewhere: boolean,
): Settings {
  const { secret = "", user, password, regions, jurisdiction } = values;
  const limit = (field: Field & `${string}PerCaller`): NamedLimit | undefined =>
    values[field] === 0 ? undefined : { max: values[field], setting: VARIABLES[field].name };
  return Object.freeze({
    ...values,
    given,
    isPlacedElsewhere,
    regions: given.has("regions") && regions.length > 0 ? regions : defaultRegions(jurisdiction),
    credentials:
      user === undefined || password === undefined ? secret : ([secret, user, password] as const),
    jsonBytesMax: Math.max(LIMITS.edgeJsonBytesMax, 2 * values.requestBytesMax),
    itemLimit: itemLimit(values.txnOpsMax, VARIABLES.txnOpsMax.name),
    callerLimits: {
      watches: limit("watchesPerCaller"),
      liveFunctions: limit("liveFunctionsPerCaller"),
      leases: limit("leasesPerCaller"),
      writeBytesPerSecond: limit("writeBytesPerCaller"),
      edgeUser: user,
    },
  });
}

/** Throws if valid values contradict each other. */
function checkTogether(settings: Settings, env: Variables): void {
  const { secret, secretAlso, user, password, replicas, readLeases } = settings;
  if (secretAlso !== undefined && secret === undefined) {
    throw misconfigured("QUORATE_SECRET_ALSO needs QUORATE_SECRET: set that too");
  }
  if ((user === undefined) !== (password === undefined)) {
    throw misconfigured("QUORATE_USER and QUORATE_PASSWORD must be set together");
  }
  if (settings.jwtHeader !== undefined) checkJwtHeader(settings);
  const unreplicated = readLeases.find((name) => !replicas.includes(name));
  if (unreplicated !== undefined) {
    const text = `QUORATE_READ_LEASES names ${JSON.stringify(unreplicated)}`;
    throw misconfigured(`${text}, which has no replicas: add it to QUORATE_REPLICAS as well`);
  }
  const fault = regionsFault(settings.regions, settings.jurisdiction);
  if (fault !== undefined) throw misconfigured(`QUORATE_VOTER_REGIONS ${fault}`);
  if (env.QUORATE_LEASE_READS && isServerless(settings)) {
    throw misconfigured(
      "QUORATE_LEASE_READS is not supported, because a leader lease needs a monotonic clock, which Durable Objects lack: remove it",
    );
  }
}

function checkJwtHeader({ jwksUrl, jwtKeys, origins }: Settings): void {
  if (jwksUrl === undefined && jwtKeys === undefined) {
    throw misconfigured("QUORATE_JWT_HEADER needs QUORATE_JWKS_URL or QUORATE_JWT_KEYS");
  }
  if (origins.includes("*")) {
    const text = "with QUORATE_JWT_HEADER, QUORATE_ORIGINS=* would let any site act as your users";
    throw misconfigured(`${text}: list the origins`);
  }
}

/** Whether the settings name no members, so that the store's voters are Durable Objects. */
export function isServerless({ peers, hostedMembers }: Settings): boolean {
  return peers.length === 0 && hostedMembers.length === 0;
}
