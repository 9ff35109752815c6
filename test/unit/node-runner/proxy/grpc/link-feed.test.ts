/** The proxy's feed at a regional relay, which confirms a watch with `afterKey` later than those behind it. */
import { expect, test } from "vitest";
import { LinkFeed } from "../../../../../node-runner/proxy/grpc/link-feed.ts";
import type { FeedListener } from "../../../../../node-runner/proxy/grpc/link-feed.ts";
import type { Link } from "../../../../../node-runner/proxy/grpc/links.ts";
import { ProxiedWatch } from "../../../../../node-runner/proxy/grpc/proxied-watch.ts";
import { EMPTY, textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import type { WatchCreate } from "../../../../../shared/peer/services.ts";
import type { LinkWatchResponse } from "../../../../../shared/wire/link.ts";

const HEADER = { clusterId: 1n, memberId: 1n, revision: 5, raftTerm: 1 };

function responseOf(watchId: bigint, keys: string[], fields = {}): LinkWatchResponse {
  const stored = { value: EMPTY, createRevision: 5, modRevision: 5, version: 1, lease: 0n };
  const events = keys.map((key) => ({
    type: "put" as const,
    kv: { ...stored, key: utf8(key) },
    previous: undefined,
  }));
  const plain = { created: false, canceled: false, compactRevision: 0, cancelReason: "" };
  return { header: HEADER, watchId, ...plain, fragment: false, events, ...fields };
}

function watchOf(linkId: bigint, key: string, end: string): ProxiedWatch {
  const plain = { progressNotify: false, noPut: false, noDelete: false, previousKv: false };
  const range = { key: utf8(key), rangeEnd: utf8(end) };
  const request = { ...range, ...plain, startRevision: 0, watchId: 0n, fragment: false };
  const watch = new ProxiedWatch({ id: linkId, linkId }, request);
  watch.created({ ...HEADER, revision: 4 });
  return watch;
}

test("a watch that resumes within a revision at a relay loses no event, nor does its neighbour", async () => {
  const [large, other] = [watchOf(1n, "a", "b"), watchOf(2n, "x", "y")];
  // The link broke after the first part of revision 5.
  large.take(responseOf(1n, ["a1"], { fragment: true }));
  let respond: (response: LinkWatchResponse) => void;
  const create = ({ watchId, afterKey }: WatchCreate): void => {
    const isWithin = afterKey !== undefined;
    const serve = (): void => {
      respond(responseOf(watchId, [], { created: true, fragment: isWithin }));
      respond(responseOf(watchId, watchId === 2n ? ["x1"] : isWithin ? ["a2"] : ["a1", "a2"]));
    };
    setTimeout(serve, isWithin ? 50 : 0);
  };
  const watch = async (first: WatchCreate, { response }: { response: typeof respond }) => {
    respond = response;
    create(first);
    return { create, close: () => undefined };
  };
  const link = { caller: { watch }, headerOf: () => HEADER } as unknown as Link;
  const keys: string[] = [];
  // As in `ProxyWatchStream`.
  const listener: FeedListener = {
    response(each, response) {
      if (response.created) return each.resumed(response);
      for (const { events } of each.take(response)) {
        keys.push(...events.map(({ kv }) => textOf(kv.key)));
      }
    },
    progress: () => undefined,
    broke: () => undefined,
  };
  const feed = new LinkFeed({ link, listener, compactRevision: 0, traceparent: undefined });
  feed.add(large);
  feed.add(other);
  await expect.poll(() => keys.toSorted()).toEqual(["a1", "a2", "x1"]);
});
