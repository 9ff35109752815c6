/** Validates the options of a new named store, and fills in the Worker's defaults. */
import { storeNameFault } from "../../../shared/api/stores.ts";
import type { ForkSource, StoreOptions } from "../../../shared/api/stores.ts";
import { invalid } from "../../../shared/api/arguments.ts";
import { missingBucketFault } from "../../settings/backup-settings.ts";
import { JURISDICTION_NAMES, regionsFault } from "../../settings/location.ts";
import type { StoreSpec } from "../../cluster/store-entry.ts";
import { placedIn, settingsOf } from "../../settings/settings.ts";
import { QUOTA_BYTES_MAX, QUOTA_BYTES_MIN, VOTERS_MAX } from "../../settings/variables.ts";
import type { EdgeEnv } from "../bindings.ts";

const TENANT_LENGTH_MAX = 256;

/** Throws `RpcError` with the name of the invalid option. */
export function parseStoreOptions(value: unknown): StoreOptions {
  const known = ["voters", "regions", "jurisdiction", "quotaBytes", "tenant", "from"];
  const { voters, regions, jurisdiction, quotaBytes, tenant, from } = fields(
    value,
    "options",
    known,
  );
  checkInteger("voters", voters, 1, VOTERS_MAX);
  checkInteger("quotaBytes", quotaBytes, QUOTA_BYTES_MIN, QUOTA_BYTES_MAX);
  const isList = Array.isArray(regions) && regions.every((each) => typeof each === "string");
  if (regions !== undefined && !isList) throw invalid('regions must be a list, such as ["weur"]');
  if (jurisdiction !== undefined && !JURISDICTION_NAMES.includes(jurisdiction as string)) {
    throw invalid(`jurisdiction must be one of ${JURISDICTION_NAMES.join(", ")}`);
  }
  if (tenant !== undefined && (typeof tenant !== "string" || tenant.length > TENANT_LENGTH_MAX)) {
    throw invalid(`tenant must be a string of up to ${TENANT_LENGTH_MAX} characters`);
  }
  const source = from === undefined ? undefined : parseSource(from);
  return { voters, regions, jurisdiction, quotaBytes, tenant, from: source } as StoreOptions;
}

function parseSource(value: unknown): ForkSource {
  const { store, revision } = fields(value, "from", ["store", "revision"]);
  const fault = store === undefined ? undefined : storeNameFault(store);
  if (fault !== undefined) throw invalid(`from.store: ${fault}`);
  checkInteger("from.revision", revision, 1, Number.MAX_SAFE_INTEGER);
  return { store, revision } as ForkSource;
}

/** Applies the defaults to valid options, except `from`. Throws `RpcError` if they don't fit together. */
export function storeSpec(env: EdgeEnv, options: StoreOptions): StoreSpec {
  const own = settingsOf(env);
  const { quotaBytes, tenant, jurisdiction = own.jurisdiction } = options;
  const settings = placedIn(own, jurisdiction);
  const bucketFault = missingBucketFault(env, settings);
  if (bucketFault !== undefined) throw invalid(bucketFault);
  const { voters = settings.voters, regions = settings.regions } = options;
  const fault = regionsFault(regions, jurisdiction);
  if (fault !== undefined) throw invalid(`regions ${fault}`);
  if (options.regions !== undefined && regions.length > voters) {
    throw invalid(`regions has more entries than the store has voters (${voters}): set voters too`);
  }
  // A single voter without a hint starts near its first caller.
  const isPlaced = voters > 1 || options.regions !== undefined || settings.given.has("regions");
  const regionAt = (number: number) => (isPlaced ? regions[number % regions.length] : undefined);
  const placed = Array.from({ length: voters }, (_, number) => regionAt(number));
  return { jurisdiction, quotaBytes, tenant, regions: placed };
}

function fields(value: unknown, what: string, known: readonly string[]): Record<string, unknown> {
  const expected = `expected ${known.join(", ")}`;
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw invalid(`${what} must be an object; ${expected}`);
  }
  const unknown = Object.keys(value).find((name) => !known.includes(name));
  if (unknown === undefined) return value as Record<string, unknown>;
  throw invalid(`unknown field ${JSON.stringify(unknown)} in ${what}; ${expected}`);
}

export function checkInteger(name: string, value: unknown, min: number, max: number): void {
  if (value === undefined) return;
  if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) return;
  throw invalid(`${name} must be a whole number from ${min} to ${max}`);
}
