/**
 * The common setup of a watch's carriers: server-sent events, WebSocket, RPC and Deno's KV Connect. Each
 * gets a feed from the members, and the outflow to its reader.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Selector } from "../../../shared/sdk/client/data/keys.ts";
import type { Watch, WatchEvent, WatchOptions } from "../../../shared/sdk/client/store/watch.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { HeldWatches, takenBytes } from "./held-watches.ts";
import { tooSlow } from "../../http/slow-readers.ts";
import { Outflow } from "../outflow.ts";
import { storeOver } from "../../upstream/upstream.ts";
import type { Upstream } from "../../upstream/upstream.ts";
import { WatchFeed } from "./watch-feed.ts";
import type { FeedOptions } from "./watch-feed.ts";

/** What a carrier is made of. */
export interface CarrierParts {
  readonly feed: WatchFeed;
  /** The carrier starts it. Closing it closes the feed and its upstream connection. */
  readonly outflow: Outflow;
}

/** A watch that a caller asks for. */
export interface AskedWatch extends Omit<FeedOptions, "taken" | "store"> {
  readonly config: EdgeConfig;
  readonly upstream: Upstream;
  readonly selector: Selector;
  readonly watch: Pick<WatchOptions, "previous" | "only">;
  readonly timeoutMilliseconds: number | undefined;
}

/** Resolves to the carrier once a member has created the watch. */
export async function carry<Carrier>(
  { config, upstream, selector, watch, timeoutMilliseconds, ...options }: AskedWatch,
  make: (parts: CarrierParts) => Carrier,
): Promise<Carrier> {
  const outflow = new Outflow(config.readers);
  const { reader } = outflow;
  const store = storeOver(new HeldWatches(upstream, reader));
  const bufferBytesMax = LIMITS.edgeWatchBytesMax;
  const open = (fromRevision: number | undefined): Watch<Bytes> =>
    store.watch(selector, { ...watch, fromRevision, bufferBytesMax });
  const taken = (event: WatchEvent<Bytes>): void => reader.took(takenBytes(event));
  const feed = new WatchFeed(open, { ...options, taken, store: config.store });
  outflow.onClose(() => {
    feed.close();
    upstream.close();
  });
  try {
    const listed = options.grant?.admin === true ? config.listed : undefined;
    const problems = (): string[] => listed?.problems ?? [];
    await feed.begin(timeoutMilliseconds ?? config.settings.timeoutMilliseconds, problems);
    // There was no carrier yet that could tell the reader.
    if (reader.isOver) throw tooSlow();
    outflow.expireWith(options.grant);
    return make({ feed, outflow });
  } catch (error) {
    outflow.close();
    // The watch signs in as the edge's user, so a wrong password is not its reader's fault.
    const isWrongPassword = error instanceof RpcError && error.code === "authFailed";
    throw (isWrongPassword && config.members.current.refused?.(error)) || error;
  }
}
