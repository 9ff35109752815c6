/** `replicate`, which adds local copies of some prefixes to a store. */
import { RpcError } from "../../api/errors.ts";
import { compareBytes, prefixEnd, startsWith, textOf } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { isWorkerd } from "../../base/is-workerd.ts";
import { LIMITS } from "../../base/limits.ts";
import { messageOf } from "../../base/message-of.ts";
import { bytesFrom, checkOptions, invalid, refuse } from "../../api/arguments.ts";
import { within } from "../../base/time/timers.ts";
import { cancelledError } from "../../transport/caller.ts";
import { KeySpace, OPEN_END } from "../client/data/keys.ts";
import type { Key } from "../client/data/keys.ts";
import { throwIfAborted } from "../../transport/signals.ts";
import type { WaitOptions } from "../../transport/signals.ts";
import type { Store } from "../client/store/store.ts";
import type { CopyStorage, OpenStorage, StoredRow } from "./copy-storage.ts";
import { LocalCopy } from "./local-copy.ts";
import { machineHost } from "./local-host.ts";
import { NearStore } from "./near-store.ts";

/** Options of `replicate`. Its wait for the copies defaults to the client's timeout. */
export interface ReplicateOptions extends WaitOptions {
  /** The prefix to copy. Several prefixes get a copy each. */
  readonly prefix: Key | readonly Key[];
  /**
   * Serves linearizable reads without a round trip. In exchange, each write to the prefix first
   * contacts every such copy, and waits up to 5 seconds for one that doesn't respond. Use it for
   * data that is read often and written rarely.
   */
  readonly readLeases?: boolean | undefined;
  /**
   * Persists the copies, for example in `indexedDb("name")`. By default they are in memory only.
   */
  readonly storage?: CopyStorage | undefined;
  /**
   * Serves every read from the copies, however stale, while no member is reachable; `copies`
   * reports their age. By default, reads that need fresher data fail.
   */
  readonly offlineReads?: boolean | undefined;
}

/**
 * Returns a store that serves reads and watches of some prefixes from copies in this process.
 * Resolves once every copy is readable.
 *
 * @example
 * ```ts
 * const near = await replicate(store, { prefix: "flags/", readLeases: true });
 * await near.get("flags/new-page"); // no round trip
 * ```
 * @throws {RpcError} `permissionDenied` if the user may not read a prefix, or `unavailable` if no
 *   member responds in time and nothing is stored.
 */
export async function replicate<Value>(
  store: Store<Value>,
  options: ReplicateOptions,
): Promise<NearStore<Value>> {
  checkOptions(options, ["prefix", "readLeases", "storage", "offlineReads"]);
  if (!("scope" in Object(store))) refuse("a store", "made by connect()", store);
  const { client: members, prefix: space } = store.scope;
  const { closings } = store;
  if (members.closed)
    throw new RpcError("canceled", "the store was closed: connect a new one", { code: "closed" });
  if (isWorkerd()) {
    throw invalid("a Worker keeps no copy between requests: name the prefix in QUORATE_REPLICAS");
  }
  throwIfAborted(options.signal);
  const keys = prefixesOf(options.prefix).map((prefix) => new KeySpace(space).encode(prefix));
  const { stored = [], storageTrouble } = await openStored(options.storage, keys);
  const shared = {
    members,
    connection: store.connection,
    fallback: store.scope.core.dialer?.fallback,
    host: machineHost(),
    readLeases: options.readLeases ?? false,
    offlineReads: options.offlineReads ?? false,
    isStoreClosed: () => store.closings !== closings,
    storageTrouble,
  };
  const copies = keys.map((key, place) => {
    const rangeEnd = prefixEnd(key) ?? OPEN_END;
    return new LocalCopy({ ...shared, key, rangeEnd, stored: stored[place] });
  });
  const { signal } = options;
  const milliseconds =
    options.timeoutMilliseconds ?? members.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds;
  try {
    await within(
      Promise.all(copies.map(({ ready }) => ready)),
      { milliseconds, signal },
      (aborted) => {
        if (aborted) return cancelledError({ write: false, cause: signal?.reason });
        if (store.connection.state !== "connected") {
          return new RpcError(
            "unavailable",
            "no member can be reached, and nothing was copied before",
            { code: "unreachable" },
          );
        }
        const late = copies.map(({ status }) => status).find(({ state }) => state === "copying");
        return new RpcError("unavailable", `nothing was copied in time: ${late?.reason ?? ""}`, {
          code: "unreachable",
        });
      },
    );
  } catch (error) {
    for (const copy of copies) copy.close();
    throw error;
  }
  return new NearStore(store, copies);
}

interface Stored {
  readonly storage: OpenStorage;
  readonly rows: readonly StoredRow[];
}

/**
 * Loads each copy's stored rows. If the browser denies storage, as some do in private windows, the
 * copies stay in memory.
 */
async function openStored(
  storage: CopyStorage | undefined,
  keys: readonly Bytes[],
): Promise<{ readonly stored?: readonly Stored[]; readonly storageTrouble?: string }> {
  if (storage === undefined) return {};
  try {
    const opened = await storage.open();
    try {
      const own = sharedBy(keys.length, opened);
      const stored = keys.map(async (key) => ({ storage: own, rows: await opened.take(key) }));
      return { stored: await Promise.all(stored) };
    } catch (error) {
      opened.close();
      throw error;
    }
  } catch (error) {
    // An `RpcError` is a mistake of the app.
    if (error instanceof RpcError) throw error;
    return { storageTrouble: messageOf(error) };
  }
}

/** Wraps a storage so that it closes when the last of its users closes it. */
function sharedBy(users: number, storage: OpenStorage): OpenStorage {
  let left = users;
  return {
    take: (prefix) => storage.take(prefix),
    write: (prefix, rows, whole) => storage.write(prefix, rows, whole),
    close: () => {
      left -= 1;
      if (left === 0) storage.close();
    },
  };
}

function prefixesOf(given: ReplicateOptions["prefix"]): readonly Bytes[] {
  const prefixes = (Array.isArray(given) ? (given as readonly Key[]) : [given as Key]).map((each) =>
    bytesFrom(each, "a prefix"),
  );
  if (prefixes.length === 0 || prefixes.some(({ length }) => length === 0)) {
    throw invalid("name a prefix of one character at least: an empty one would copy every key");
  }
  const sorted = prefixes.toSorted(compareBytes);
  for (const [place, prefix] of sorted.entries()) {
    const next = sorted[place + 1];
    if (next === undefined || !startsWith(next, prefix)) continue;
    const names = `${JSON.stringify(textOf(prefix))} and ${JSON.stringify(textOf(next))}`;
    throw invalid(`the prefixes ${names} overlap: leave the longer one out`);
  }
  return prefixes;
}
