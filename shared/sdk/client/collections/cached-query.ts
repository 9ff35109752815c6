/**
 * Caches a bounded query's result as one unit. A query reads its index, the catalog and perhaps the records
 * at one revision. Cached one by one, those reads would be of different ages, and most would be repeated.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions, Caller } from "../../../transport/caller.ts";
import type { LinkRequest, LinkResponse } from "../../../wire/link.ts";
import { readLevel } from "../data/consistency.ts";
import type { Consistency } from "../data/consistency.ts";
import { KeySpace } from "../data/keys.ts";
import type { Selector } from "../data/keys.ts";
import { Entry, keyValueOf } from "../data/values.ts";
import type { Codec } from "../data/values.ts";
import type { LoadOptions } from "../store/cache/bounded-read.ts";
import { readCached } from "../store/cached-read.ts";
import { Store } from "../store/store.ts";

export interface Found<Value> {
  readonly entries: readonly Entry<Value>[];
  readonly revision: number;
}

interface QueryToCache<Value, Result> {
  readonly codec: Codec<Value>;
  /** The keys whose change by this client outdates the result. */
  readonly watched: Selector;
  readonly variant: () => string;
  readonly run: (keys: Store<Bytes>, options: LoadOptions) => Promise<Result>;
}

/** Runs a query in the collection's `keys`, unless it is bounded and the cache has its result. */
export async function cachedQuery<Value, Result extends Found<Value>>(
  keys: Store<Bytes>,
  { codec, watched, variant, run }: QueryToCache<Value, Result>,
  options: CallOptions & { readonly consistency?: Consistency | undefined },
): Promise<Result> {
  if (typeof options.consistency !== "object") return run(keys, {});
  const { core } = keys.scope;
  const maxAgeMilliseconds = readLevel(options.consistency, core.session).fresh?.maxAgeMilliseconds;
  if (maxAgeMilliseconds === undefined || !core.cache) return run(keys, {});
  const load = async (other: LoadOptions) => {
    const oldest = { ageMilliseconds: 0, revision: Infinity };
    const { entries, ...rest } = await run(uncached(keys, oldest), other);
    // A later page has its cursor's revision, which the cache must not take for the store's.
    const header = { revision: Math.max(rest.revision, oldest.revision) };
    return { rest, kvs: entries.map(keyValueOf), header, ageMilliseconds: oldest.ageMilliseconds };
  };
  const read = {
    keys: keys.view.space.range(watched),
    variant: variant(),
    maxAgeMilliseconds,
    load,
  };
  try {
    const { rest, kvs } = await readCached(core, read, keys.withDefaults(options).defaults);
    const entries: Found<Value>["entries"] = kvs.map((kv) => new Entry(kv, new KeySpace(), codec));
    return { ...rest, entries } as Result;
  } catch (error) {
    // The caller starts again, and must not get the same cursor from a cached first page.
    if (error instanceof RpcError && error.code === "compacted") core.cache.drop(read.keys);
    throw error;
  }
}

/** Returns the view without its cache. It notes the age and the revision of its responses in `oldest`. */
function uncached(
  keys: Store<Bytes>,
  oldest: { ageMilliseconds: number; revision: number },
): Store<Bytes> {
  const { caller, leases, session, endpoints } = keys.scope.core;
  const call = async (request: LinkRequest, options?: CallOptions): Promise<LinkResponse> => {
    const response = (await caller.call(request, options)) as LinkResponse;
    const isBounded = request.method === "range" && request.fresh?.maxAgeMilliseconds !== undefined;
    if (isBounded && response.method === "range") {
      oldest.ageMilliseconds = Math.max(
        oldest.ageMilliseconds,
        response.ageMilliseconds ?? Infinity,
      );
    }
    oldest.revision = Math.min(oldest.revision, response.header.revision);
    return response;
  };
  const observed = {
    call: call as Caller["call"],
    watch: caller.watch.bind(caller),
    close: () => caller.close(),
  };
  return new Store({ caller: observed, leases, session, endpoints }, keys.view, keys.defaults);
}
