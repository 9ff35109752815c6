/**
 * The gRPC proxy's watches and calls over a link that breaks, against a real member in memory.
 * The member runs in real time, because tests advance the proxy's timers with vitest's fakes.
 *
 * @module-tag slow
 */
import { Registry } from "prom-client";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { openStreamsOf } from "../../../../../node-runner/proxy/grpc/grpc-proxy.ts";
import { kvService } from "../../../../../node-runner/proxy/grpc/link-services.ts";
import { LINKS_MAX, Links } from "../../../../../node-runner/proxy/grpc/links.ts";
import { addProxyMetrics } from "../../../../../node-runner/proxy/grpc/proxy-metrics.ts";
import {
  LEADERLESS_MILLISECONDS,
  PROBE_MILLISECONDS,
  READ_REVISION,
  ProxyUpstream,
} from "../../../../../node-runner/proxy/grpc/upstream.ts";
import { ProxyWatchService } from "../../../../../node-runner/proxy/grpc/watch-service.ts";
import type { RpcError } from "../../../../../shared/api/errors.ts";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { wholeRange } from "../../../../../shared/mvcc/types.ts";
import type { OpenStreams } from "../../../../../shared/peer/service/open-streams.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type {
  CallContext,
  WatchCreate,
  WatchResponse,
  WatchStream,
} from "../../../../../shared/peer/services.ts";
import { defaultPlatform, type SocketLike } from "../../../../../shared/transport/platform.ts";
import { startTestCluster, type TestCluster } from "../../../../../shared/sdk/testing/index.ts";
import type { PutOp, TxnOp } from "../../../../../shared/wire/command.ts";
import {
  decodeReplyBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import type { LinkReplyFrame } from "../../../../../shared/wire/link.ts";

const MIB = 1024 * 1024;
const RANGE = { key: utf8("a"), rangeEnd: utf8("b") };
const WITH_LEADER: CallContext = { ...OWN_CALL, requireLeader: true };

let cluster: TestCluster;
let upstream: ProxyUpstream;
let registry: OpenStreams;
let service: ProxyWatchService;
let isReachable: boolean;
let dials: number;
/** The link breaks once, in place of delivering a frame that this selects. */
let breaksAt: ((frame: LinkReplyFrame) => boolean) | undefined;
/** While this is defined, the member's messages are held in it. Each function delivers one. */
let held: (() => void)[] | undefined;
/** Hands the proxy a frame on its latest socket. */
let inject: (frame: LinkReplyFrame) => void;

async function openSocket(): Promise<SocketLike> {
  // `cutClients` would also cut a socket that is opened while it runs.
  await Promise.resolve();
  if (!isReachable) throw new Error("connection refused");
  dials += 1;
  const socket = cluster.member(0).openSocket();
  socket.addEventListener("message", ({ data }) => {
    if (breaksAt === undefined || !(data instanceof ArrayBuffer)) return;
    if (!decodeReplyBatch(new Uint8Array(data)).some(breaksAt)) return;
    breaksAt = undefined;
    cluster.member(0).cutClients();
  });
  const listeners: ((event: { data?: unknown }) => void)[] = [];
  let receivedBytes = 0;
  const deliver = (data: unknown): void => {
    if (data instanceof ArrayBuffer) receivedBytes += data.byteLength;
    for (const listener of listeners) listener({ data });
  };
  inject = (frame) => deliver(Uint8Array.from(joinFrames([encodeReplyFrame(frame)])).buffer);
  let isCut = false;
  socket.addEventListener("close", () => (isCut = true));
  socket.addEventListener("message", ({ data }) => {
    if (held !== undefined) held.push(() => deliver(data));
    else if (!isCut) deliver(data);
  });
  return {
    binaryType: "arraybuffer",
    get receivedBytes(): number {
      return receivedBytes;
    },
    send: (data) => socket.send(data),
    close: () => socket.close(),
    addEventListener(type: string, listener: (event: never) => void): void {
      if (type === "message") listeners.push(listener as (typeof listeners)[number]);
      else socket.addEventListener(type, listener as () => void);
    },
  };
}

beforeEach(async () => {
  cluster = await startTestCluster();
  isReachable = true;
  dials = 0;
  breaksAt = undefined;
  held = undefined;
  const endpoint = { name: "http://edge.invalid", isSecure: false, place: { path: "" } };
  const edge = { endpoint, tls: {}, token: () => "", timeoutMilliseconds: 10_000 };
  const links = new Links(edge, { ...defaultPlatform(), openSocket });
  upstream = new ProxyUpstream({ edge, links, passesCredentials: true });
  registry = openStreamsOf(upstream);
  service = new ProxyWatchService(upstream, registry);
});

afterEach(async () => {
  vi.useRealTimers();
  registry.stop();
  upstream.close();
  await cluster.stop();
});

class Client {
  readonly responses: WatchResponse[] = [];
  readonly stream: WatchStream;
  isReading = true;
  error: RpcError | undefined;

  constructor(call: CallContext = OWN_CALL) {
    const send = (response: WatchResponse): boolean => {
      this.responses.push(response);
      return this.isReading;
    };
    this.stream = service.open({ send, end: (error) => (this.error = error) }, call);
  }

  get keys(): string[] {
    return this.responses.flatMap(({ events }) => events.map(({ kv }) => textOf(kv.key)));
  }

  get last(): WatchResponse | undefined {
    return this.responses.at(-1);
  }

  create(options: Partial<WatchCreate> = {}): void {
    const plain = { progressNotify: false, noPut: false, noDelete: false, previousKv: false };
    this.stream.create({
      ...RANGE,
      ...plain,
      startRevision: 0,
      watchId: 0n,
      fragment: false,
      ...options,
    });
  }
}

async function watching(options: Partial<WatchCreate> = {}, call?: CallContext): Promise<Client> {
  const client = new Client(call);
  client.create(options);
  await expect.poll(() => client.responses[0]?.created).toBe(true);
  return client;
}

function putOf(key: string, bytes = 1): PutOp {
  const plain = { lease: 0n, previousKv: false, ignoreValue: false, ignoreLease: false };
  return { kind: "put", key: utf8(key), value: new Uint8Array(bytes), ...plain };
}

/** Writes at the member itself, and returns the revision. */
async function put(key: string, bytes?: number): Promise<number> {
  const { header } = await cluster.member(0).services.kv.put(putOf(key, bytes), OWN_CALL);
  return header.revision;
}

async function putLarge(count: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, position) => `a${10 + position}`);
  for (const key of keys) await put(key, MIB);
  return keys;
}

async function compact(revision: number): Promise<void> {
  await cluster.member(0).services.kv.compact({ revision, physical: true }, OWN_CALL);
}

async function disconnected(meanwhile: () => Promise<unknown>): Promise<void> {
  isReachable = false;
  cluster.member(0).cutClients();
  await meanwhile();
  isReachable = true;
}

test("watches resume without a gap, a repetition or a second created response", async () => {
  await put("a0");
  const busy = await watching();
  await put("a1");
  const quiet = await watching();
  await disconnected(() => put("a2"));
  await expect.poll(() => [busy.keys, quiet.keys]).toEqual([["a1", "a2"], ["a2"]]);
  expect(busy.responses.filter(({ created }) => created)).toHaveLength(1);
  expect(dials).toBe(2);
});

test("a resumed stream responds to progress requests, although nothing was written since", async () => {
  const revision = await put("a");
  const client = await watching();
  cluster.member(0).cutClients();
  const progress = (): WatchResponse | undefined => {
    client.stream.progress();
    return client.last;
  };
  await expect.poll(progress).toMatchObject({ watchId: -1n, header: { revision } });
});

test("a compaction during an outage cancels a watch only if it took one of its revisions", async () => {
  const behind = await watching();
  await put("other");
  const exact = await watching();
  await disconnected(async () => compact(await put("a1")));
  await expect.poll(() => exact.keys).toEqual(["a1"]);
  await expect.poll(() => behind.last).toMatchObject({ canceled: true, compactRevision: 3 });
});

test("rounds of progress keep a quiet watch ahead of compaction, unseen by its client", async () => {
  const client = await watching();
  await put("other");
  const revision = await put("other");
  await upstream.call(READ_REVISION, OWN_CALL);
  service.reportProgress();
  await upstream.call(READ_REVISION, OWN_CALL);
  await disconnected(() => compact(revision));
  await put("a1");
  await expect.poll(() => client.keys).toEqual(["a1"]);
  expect(client.responses).toHaveLength(2);
});

test("a proxy that only watches reports the store's revision, and its watch outlives a compaction", async () => {
  const client = await watching({ progressNotify: true });
  client.stream.progress();
  await expect.poll(() => client.responses).toHaveLength(2);
  await put("other");
  const revision = await put("other");
  await expect.poll(() => upstream.latest.revision, { timeout: 10_000 }).toBe(revision);
  service.reportProgress();
  expect(client.responses.slice(2)).toMatchObject([{ watchId: 0n, header: { revision } }]);
  await disconnected(() => compact(revision));
  await put("a1");
  await expect.poll(() => client.keys).toEqual(["a1"]);
});

test("progress doesn't advance a watch that the member has not created yet", async () => {
  const startRevision = await put("a1");
  const client = await watching();
  held = [];
  client.stream.progress();
  await expect.poll(() => held?.length).toBeGreaterThan(0);
  client.create({ startRevision });
  for (const deliver of held.splice(0)) deliver();
  held = undefined;
  await expect.poll(() => client.keys).toEqual(["a1"]);
});

test("a call waits for its caller's deadline, and no longer than the proxy's once the caller has left", async () => {
  await upstream.call(READ_REVISION, OWN_CALL);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
  const leave: (() => void)[] = [];
  const patient = { ...OWN_CALL, timeoutMilliseconds: 60_000 };
  const leaving = { ...patient, onCancel: (callback: () => void) => void leave.push(callback) };
  const ends: string[] = [];
  await disconnected(async () => {
    for (const [name, call] of Object.entries({ plain: OWN_CALL, patient, leaving })) {
      void upstream.call(READ_REVISION, call).then(
        () => ends.push(`${name} succeeded`),
        () => ends.push(`${name} failed`),
      );
    }
    for (const callback of leave) callback();
    await vi.advanceTimersByTimeAsync(30_000);
  });
  expect(ends.toSorted()).toEqual(["leaving failed", "plain failed"]);
  await expect
    .poll(() => vi.advanceTimersByTimeAsync(200).then(() => ends[2]))
    .toBe("patient succeeded");
});

test.for([
  { name: "bulk data is no outage", bytes: MIB, isAvailable: true },
  { name: "small messages is an outage", bytes: 100, isAvailable: false },
])("a probe that times out behind $name", async ({ bytes, isAvailable }) => {
  await upstream.call(READ_REVISION, OWN_CALL);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
  held = [];
  const checked = upstream.availability.check();
  const kv = { key: utf8("a"), value: new Uint8Array(bytes), lease: 0n };
  const previous = { ...kv, createRevision: 1, modRevision: 1, version: 1 };
  const header = { revision: 1, raftTerm: 1 };
  inject({ kind: "result", id: 999, response: { method: "put", header, previous } });
  await vi.advanceTimersByTimeAsync(PROBE_MILLISECONDS);
  await checked;
  expect(upstream.availability.isAvailable).toBe(isAvailable);
});

test("metrics show an outage and the reconnect after it, without calling the store", async () => {
  const metrics = new Registry();
  addProxyMetrics(metrics, upstream, service);
  expect([await metrics.metrics(), dials]).toEqual([expect.stringContaining("has_leader 1"), 0]);
  await watching();
  await disconnected(async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
    void upstream.availability.check();
    await vi.advanceTimersByTimeAsync(2 * PROBE_MILLISECONDS);
    expect(await metrics.metrics()).toContain("\netcd_server_has_leader 0\n");
  });
  const scrape = () => vi.advanceTimersByTimeAsync(200).then(() => metrics.metrics());
  await expect.poll(scrape, { timeout: 10_000 }).toContain("\netcd_server_has_leader 1\n");
  expect((await metrics.metrics()).split("\n")).toEqual(
    expect.arrayContaining([
      "quorate_proxy_store_outages_total 1",
      "quorate_proxy_store_outage_seconds 0",
      "quorate_proxy_reconnects_total 1",
      "quorate_proxy_connections_total 2",
      "quorate_proxy_watch_streams 1",
      "quorate_proxy_token_expiry_timestamp_seconds +Inf",
    ]),
  );
});

test("a link that breaks between fragments repeats none of them", async () => {
  const keys = await putLarge(5);
  const client = await watching({ fragment: true, previousKv: true });
  let fragments = 0;
  breaksAt = (frame) => {
    if (frame.kind === "watchResponse" && frame.response.fragment) fragments += 1;
    return fragments === 2;
  };
  const op = { kind: "deleteRange", ...RANGE, previousKv: false } as const;
  await cluster.member(0).services.kv.deleteRange(op, OWN_CALL);
  await expect.poll(() => client.keys).toEqual(keys);
  expect(dials).toBe(2);
});

test("a client that doesn't read loses its feed, delays nobody, and catches up later", async () => {
  const slow = await watching();
  const fast = await watching();
  slow.isReading = false;
  const keys = await putLarge(LIMITS.clientWatchBytesMax / MIB + 4);
  await expect.poll(() => fast.keys).toEqual(keys);
  await expect.poll(() => cluster.member(0).watches).toBe(1);
  expect(slow.keys).toHaveLength(1);
  slow.isReading = true;
  slow.stream.resume();
  await expect.poll(() => slow.keys).toEqual(keys);
});

test("pipelined requests for one id get their responses in order", async () => {
  const client = new Client();
  client.create({ watchId: 5n });
  client.create({ watchId: 5n });
  client.stream.cancel(5n);
  client.create({ watchId: 5n });
  await expect
    .poll(() => client.responses)
    .toMatchObject([
      { watchId: 5n, created: true, canceled: false },
      { watchId: -1n, created: true, canceled: true },
      { watchId: 5n, created: false, canceled: true },
      { watchId: 5n, created: true, canceled: false },
    ]);
  expect(cluster.member(0).watches).toBe(1);
});

test("a watch is canceled if the store's revision has gone back", async () => {
  await put("a");
  const client = await watching();
  await disconnected(async () => {
    await cluster.stop();
    cluster = await startTestCluster();
  });
  await expect.poll(() => client.last?.cancelReason).toContain("went back from 2");
  expect(client.last?.compactRevision).toBeGreaterThan(0);
});

test("more streams than a member takes on one link get a second link", async () => {
  const clients = Array.from({ length: 1100 }, () => new Client());
  for (const client of clients) client.create();
  await expect.poll(() => clients.every(({ last }) => last?.created)).toBe(true);
  expect(dials).toBe(2);
});

test("users' links are bounded, and an unused one makes room", () => {
  const { links } = upstream;
  const [first] = Array.from({ length: LINKS_MAX }, (_, user) =>
    links.acquire({ token: `${user}` }),
  );
  expect(() => links.acquire({ token: "late" })).toThrow("run more proxies");
  first?.release();
  links.acquire({ token: "late" });
  expect(first?.caller.closed).toBe(true);
});

test("a long outage ends only what requires a leader", async () => {
  const patient = await watching();
  const strict = await watching({}, WITH_LEADER);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
  await disconnected(async () => {
    await vi.advanceTimersByTimeAsync(2 * LEADERLESS_MILLISECONDS);
    registry.ticked(performance.now());
    expect(strict.error).toBeUndefined();
    await expect(upstream.call(READ_REVISION, WITH_LEADER)).rejects.toMatchObject({
      code: "noLeader",
    });
    await vi.advanceTimersByTimeAsync(2 * LEADERLESS_MILLISECONDS);
    registry.ticked(performance.now());
  });
  expect([strict.error?.code, patient.error]).toEqual(["noLeader", undefined]);
  const outage = async (): Promise<number> => {
    await vi.advanceTimersByTimeAsync(500);
    return upstream.availability.outageMilliseconds;
  };
  await expect.poll(outage).toBe(0);
});

test("a write whose response is lost applies once", async () => {
  breaksAt = ({ kind }) => kind === "result";
  const { header } = await kvService(upstream).put(putOf("a"), OWN_CALL);
  expect([header.revision, await put("a"), dials]).toEqual([2, 3, 2]);
});

test("a range beyond a link's message is read in pages at one revision", async () => {
  const keys = await putLarge(LIMITS.linkReplyBytesMax / MIB + 2);
  const kv = kvService(upstream);
  const query = wholeRange(RANGE.key, RANGE.rangeEnd);
  const level = { serializable: false };
  const limited = await kv.range({ ...query, limit: keys.length - 1 }, level, OWN_CALL);
  expect(limited.kvs.map(({ key }) => textOf(key))).toEqual(keys.slice(0, -1));
  expect([limited.count, limited.more]).toEqual([keys.length, true]);
  const streamed: string[] = [];
  for await (const { kvs } of kv.rangeStream(query, level, OWN_CALL)) {
    streamed.push(...kvs.map(({ key }) => textOf(key)));
    await put("a99");
  }
  expect(streamed).toEqual(keys);
});

test("a transaction that nests too deeply for the link is refused, and the link stays open", async () => {
  const nested = (depth: number): TxnOp => {
    const inner = depth === 1 ? { ...putOf("a"), previousKv: true } : nested(depth - 1);
    return { kind: "txn", compares: [], success: [inner], failure: [] };
  };
  const run = (depth: number) =>
    kvService(upstream).txn(nested(depth), { serializable: false }, OWN_CALL);
  await run(LIMITS.clientTxnDepthMax);
  await expect(run(LIMITS.clientTxnDepthMax + 1)).rejects.toMatchObject({ code: "tooManyOps" });
  await run(LIMITS.clientTxnDepthMax);
  expect(dials).toBe(1);
});
