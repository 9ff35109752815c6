/** Passes a client's read with `maxAgeMilliseconds` through its cache. */
import { clientTimeoutMilliseconds } from "../../../base/link-limits.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Cacheable, ReadToCache } from "./cache/bounded-read.ts";
import type { ClientCore } from "./core.ts";

export async function readCached<Result extends Cacheable>(
  { cache, caller, endpoints, session }: ClientCore,
  read: Omit<ReadToCache<Result>, "timeoutMilliseconds" | "signal" | "connection">,
  options: CallOptions,
): Promise<Result> {
  const { signal } = options;
  // The transport reports a closed client and a cancelled call.
  if (!cache || caller.closed || signal?.aborted) return read.load({});
  const timeoutMilliseconds =
    options.timeoutMilliseconds ?? caller.timeoutMilliseconds ?? clientTimeoutMilliseconds;
  const result = await cache.read({ ...read, timeoutMilliseconds, signal, connection: endpoints });
  session.saw(result.header.revision);
  return result;
}
