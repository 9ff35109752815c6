/** How often the gRPC proxy reopens a watch stream whose link breaks after each created response. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { openStreamsOf } from "../../../../../node-runner/proxy/grpc/grpc-proxy.ts";
import { Links } from "../../../../../node-runner/proxy/grpc/links.ts";
import { ProxyUpstream } from "../../../../../node-runner/proxy/grpc/upstream.ts";
import { ProxyWatchService } from "../../../../../node-runner/proxy/grpc/watch-service.ts";
import { EMPTY, utf8 } from "../../../../../shared/base/bytes.ts";
import { pause } from "../../../../../shared/base/time/timers.ts";
import type { OpenStreams } from "../../../../../shared/peer/service/open-streams.ts";
import { OWN_CALL, type WatchResponse } from "../../../../../shared/peer/services.ts";
import { startTestCluster, type TestCluster } from "../../../../../shared/sdk/testing/index.ts";
import { defaultPlatform, type SocketLike } from "../../../../../shared/transport/platform.ts";
import { decodeReplyBatch } from "../../../../../shared/wire/link-codec.ts";
import type { LinkReplyFrame } from "../../../../../shared/wire/link.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import { useVirtualTime } from "../../../../support/virtual-time.ts";

useVirtualTime();

const KEY = utf8("a");

let cluster: TestCluster;
let upstream: ProxyUpstream;
let registry: OpenStreams;
/** What the proxy's client has received. */
let responses: WatchResponse[];
/** Runs whenever the member has created the watch of a feed. */
let onCreated: () => void;

function isCreated(frame: LinkReplyFrame): boolean {
  return frame.kind === "watchResponse" && frame.response.created;
}

async function openSocket(): Promise<SocketLike> {
  // `cutClients` would also cut a socket that is opened while it runs.
  await Promise.resolve();
  const socket = cluster.member(0).openSocket();
  socket.addEventListener("message", ({ data }) => {
    if (!(data instanceof ArrayBuffer)) return;
    if (decodeReplyBatch(new Uint8Array(data)).some(isCreated)) onCreated();
  });
  return socket;
}

beforeEach(async () => {
  cluster = await startTestCluster();
  responses = [];
  onCreated = () => undefined;
  const endpoint = { name: "http://edge.invalid", isSecure: false, place: { path: "" } };
  const edge = { endpoint, tls: {}, token: () => "", timeoutMilliseconds: 10_000 };
  const links = new Links(edge, { ...defaultPlatform(), openSocket });
  upstream = new ProxyUpstream({ edge, links, passesCredentials: true });
  registry = openStreamsOf(upstream);
  const send = (response: WatchResponse): boolean => {
    responses.push(response);
    return true;
  };
  new ProxyWatchService(upstream, registry)
    .open({ send, end: () => undefined }, OWN_CALL)
    .create(watchRequest({ key: KEY, rangeEnd: EMPTY }));
  await expect.poll(() => responses).toHaveLength(1);
});

afterEach(async () => {
  registry.stop();
  upstream.close();
  await cluster.stop();
});

async function put(): Promise<void> {
  const plain = { lease: 0n, previousKv: false, ignoreValue: false, ignoreLease: false };
  const op = { kind: "put", key: KEY, value: EMPTY, ...plain } as const;
  await cluster.member(0).services.kv.put(op, OWN_CALL);
}

/** Returns the feeds of a minute in which each is cut after `lifetime`. With `writes`, each gets a new event. */
async function feedsPerMinute(lifetime: number, { writes = false } = {}): Promise<number> {
  let feeds = 0;
  let cutting = Promise.resolve();
  const cutLater = async (): Promise<void> => {
    if (writes) await put();
    await pause(lifetime);
    cluster.member(0).cutClients();
  };
  onCreated = () => {
    feeds += 1;
    cutting = cutLater();
  };
  cluster.member(0).cutClients();
  await pause(60_000);
  onCreated = () => undefined;
  await cutting;
  return feeds;
}

test("a stream backs off while its feeds end at once, and resumes afterwards", async () => {
  expect(await feedsPerMinute(100)).toBeLessThan(60);
  await put();
  await expect.poll(() => responses[1]?.events, { timeout: 3000 }).toHaveLength(1);
});

test("the last event, which each resumed feed repeats, doesn't end the backoff", async () => {
  await put();
  await expect.poll(() => responses).toHaveLength(2);
  expect(await feedsPerMinute(100)).toBeLessThan(60);
});

test("a stream doesn't back off while its short feeds deliver new events", async () => {
  expect(await feedsPerMinute(100, { writes: true })).toBeGreaterThan(450);
});

test("a quiet feed that lasts ends the backoff", async () => {
  await feedsPerMinute(100);
  // A feed and the first backoff take at most 625 ms. The longest backoff may precede the first feed.
  expect(await feedsPerMinute(600)).toBeGreaterThan(90);
});
