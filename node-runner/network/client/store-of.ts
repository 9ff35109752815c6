/**
 * The TypeScript client on a command's connection. Locks, lease renewal, resuming watches and paging
 * are the client's own, whether gRPC or the link carries them. This file adapts them to etcd's
 * messages, which commands print.
 */
import { EMPTY, equalBytes, keyAfter } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type * as stored from "../../../shared/base/key-value.ts";
import { Connection } from "../../../shared/transport/connection.ts";
import { SessionMark } from "../../../shared/sdk/client/data/consistency.ts";
import { KeySpace, OPEN_END } from "../../../shared/sdk/client/data/keys.ts";
import type { Selector } from "../../../shared/sdk/client/data/keys.ts";
import { LeaseKeeper } from "../../../shared/sdk/client/store/lease.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";
import { Store } from "../../../shared/sdk/client/store/store.ts";
import { bytes, keyValueOf } from "../../../shared/sdk/client/data/values.ts";
import type { WatchOptions } from "../../../shared/sdk/client/store/watch.ts";
import type { ClusterClient, Transport } from "./cluster-client.ts";
import type { KeyValue, WatchEvent, WatchReply } from "./messages.ts";
import { keyValue, watchReply } from "./to-link.ts";

const PAGE_KEYS_MAX = 10_000;
/** The size that a page aims for. Over gRPC, no limit of the response would shrink it. */
const PAGE_BYTES = 4 * 1024 * 1024;

/** A range as in etcd's API. */
export interface KeyRange {
  readonly key: Bytes;
  readonly range_end: Bytes;
}

export const ALL_KEYS: KeyRange = { key: keyAfter(EMPTY), range_end: OPEN_END };

/** The store's calls and watches end when the client is closed. The caller ends its leases. */
export async function storeOf(client: ClusterClient): Promise<Store<Bytes>> {
  return storeOn(await client.transport());
}

export function storeOn({ caller }: Pick<Transport, "caller">): Store<Bytes> {
  const leases = new LeaseKeeper(caller, defaultPlatform());
  const core = { caller, leases, session: new SessionMark(), endpoints: new Connection() };
  return new Store(core, { space: new KeySpace(), codec: bytes });
}

export function selectorOf({ key, range_end }: KeyRange): Selector {
  if (range_end.length === 0) return key;
  return equalBytes(range_end, OPEN_END) ? { from: key } : { from: key, to: range_end };
}

export interface KeyPage {
  readonly kvs: readonly KeyValue[];
  readonly revision: number;
  /** Where the next page starts; undefined on the last one. */
  readonly next: Bytes | undefined;
}

/** Yields a range in at least one page. Without `revision`, the first page fixes it. */
export async function* pagesOf(
  client: ClusterClient,
  range: KeyRange,
  options: { readonly revision?: number; readonly keysOnly?: boolean } = {},
): AsyncGenerator<KeyPage, void, undefined> {
  const { revision: wanted = 0, keysOnly } = options;
  const revision = wanted > 0 ? wanted : undefined;
  const store = await storeOf(client);
  for await (const page of store.pages(selectorOf(range), { revision, keysOnly }, pageKeys)) {
    const kvs = page.entries.map((entry) => keyValue(keyValueOf(entry)));
    const last = page.more ? kvs.at(-1) : undefined;
    yield { kvs, revision: revision ?? page.revision, next: last && keyAfter(last.key) };
  }
}

/** The first page has a single key, which hints at the size of the others. */
function pageKeys(previous: readonly stored.KeyValue[] = []): number {
  const size = previous.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  const fitting = Math.floor((PAGE_BYTES / Math.max(1, size)) * previous.length);
  return Math.max(1, Math.min(PAGE_KEYS_MAX, previous.length * 10, fitting));
}

/** Each reply holds whole revisions, and one that cancels the watch is the last. */
export interface ReplyWatch extends AsyncIterable<WatchReply> {
  /** Requests a progress notification, which arrives once the watch has caught up. */
  progress(): void;
  close(): void;
}

/** With `progressNotify`, the members' periodic progress notifications are delivered too. */
export function watchOf(
  transport: Transport,
  range: KeyRange,
  { progressNotify = false, ...options }: WatchOptions & { readonly progressNotify?: boolean } = {},
): ReplyWatch {
  const watch = storeOn(transport).watch(selectorOf(range), options);
  const responses = watch.responses();
  let requested = 0;
  return {
    progress() {
      requested += 1;
      watch.progress();
    },
    close: () => watch.close(),
    async *[Symbol.asyncIterator]() {
      const fragments: (readonly WatchEvent[])[] = [];
      for await (const response of responses) {
        const reply = { header: transport.headerOf(response.header), ...watchReply(response) };
        if (reply.canceled) return yield reply;
        fragments.push(reply.events);
        if (reply.fragment) continue;
        const events = fragments.splice(0).flat();
        if (events.length === 0 && !progressNotify) {
          if (requested === 0) continue;
          requested -= 1;
        }
        yield { ...reply, events };
      }
    },
  };
}
