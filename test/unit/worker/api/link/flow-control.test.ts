/**
 * Bulk reads on a line of 10 Mbit/s with a round trip of 100 ms, through the edge, in virtual time.
 * The member runs in real time, because the line has its own clock, which counts turns of the event loop.
 *
 * @module-tag slow
 */
import { expect, onTestFinished, test } from "vitest";
import { openStreamsOf } from "../../../../../node-runner/proxy/grpc/grpc-proxy.ts";
import { kvService } from "../../../../../node-runner/proxy/grpc/link-services.ts";
import { Links } from "../../../../../node-runner/proxy/grpc/links.ts";
import { ProxyUpstream } from "../../../../../node-runner/proxy/grpc/upstream.ts";
import { ProxyWatchService } from "../../../../../node-runner/proxy/grpc/watch-service.ts";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { wholeRange } from "../../../../../shared/mvcc/types.ts";
import { serveLink } from "../../../../../shared/peer/link/link-service.ts";
import type { LinkPort } from "../../../../../shared/peer/link/link-service.ts";
import { OWN_CALL, type WatchResponse } from "../../../../../shared/peer/services.ts";
import { connect, type Listing, type Store } from "../../../../../shared/sdk/client/index.ts";
import { ONE_RESPONSE } from "../../../../../shared/transport/shrink-page.ts";
import { startTestCluster } from "../../../../../shared/sdk/testing/index.ts";
import { MemorySocket } from "../../../../../shared/sdk/testing/memory-socket.ts";
import { decodeCallBatch, encodeCallFrame } from "../../../../../shared/wire/link-codec.ts";
import { joinFrames } from "../../../../../shared/wire/link-codec.ts";
import { SlowLine } from "../../../../support/clients/slow-line.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import { greedy } from "../../../../support/greedy-functions.ts";
import { putRelayBefore } from "../../../../support/peers/memory-relay.ts";
import { deleteOp, putOp } from "../../../peer/driven-cluster.ts";

const MB = 1_000_000;
const BYTES_PER_MILLISECOND = 1250;
const ROUND_TRIP_MILLISECONDS = 100;
/** The promise is about a second more than the round trip. */
const WAIT_MILLISECONDS_MAX = ROUND_TRIP_MILLISECONDS + 1000;
const PATIENT = { timeout: 60_000, interval: 10 };
const RANGE = { key: utf8("k"), rangeEnd: utf8("l") };

type Server = "member" | "member of 0.3.0" | "relay";

async function start(server: Server = "member") {
  const cluster = await startTestCluster({ functions: greedy });
  const member = cluster.member(0);
  const { services } = member;
  const relay = server === "relay" ? await putRelayBefore(member) : undefined;
  /** The kinds of the frames in each message that has reached the member. */
  const messages: string[][] = [];
  const options = { clusterId: 1n, memberId: 1n, push: true, accepts: () => true };
  let hibernate = (): boolean => false;
  const accept = (port: LinkPort) => {
    let session = serveLink(services, port, options);
    hibernate = () => {
      const saved = session.save();
      if (saved === undefined) return false;
      session.closed();
      session = serveLink(services, port, options);
      return session.restore(structuredClone(saved));
    };
    const receive = (batch: Uint8Array): void => {
      const frames = decodeCallBatch(batch);
      messages.push(frames.map(({ kind }) => kind));
      const known = frames.filter(({ kind }) => kind !== "credit" || server !== "member of 0.3.0");
      session.receive(joinFrames(known.map(encodeCallFrame)));
    };
    return { receive, closed: () => session.closed() };
  };
  const line = new SlowLine({
    bitsPerSecond: 8000 * BYTES_PER_MILLISECOND,
    roundTripMilliseconds: ROUND_TRIP_MILLISECONDS,
    openMember: () => (relay ? member.openSocket() : new MemorySocket(accept, () => undefined)),
  });
  const { platform } = line;
  const timeoutMilliseconds = PATIENT.timeout;
  const store = connect({ endpoints: ["http://edge.invalid"], platform, timeoutMilliseconds });
  const endpoint = { name: "http://edge.invalid", isSecure: false, place: { path: "" } };
  const edge = { endpoint, tls: {}, token: () => "", timeoutMilliseconds };
  const proxy = new ProxyUpstream({
    edge,
    links: new Links(edge, platform),
    passesCredentials: true,
  });
  onTestFinished(async () => {
    store.close();
    proxy.close();
    relay?.stop();
    await cluster.stop();
  });

  /** Writes keys below "k" with values of 10 KB, one revision each, and returns the keys. */
  const fill = async (bytes: number): Promise<string[]> => {
    const keys = Array.from({ length: bytes / 10_000 }, (_, at) => `k${10_000 + at}`);
    const value = "v".repeat(10_000);
    await Promise.all(keys.map((key) => services.kv.put(putOp(key, value), OWN_CALL)));
    return keys;
  };

  /** Makes small calls on the bulk read's socket while that runs. Returns the longest, and the line's use. */
  const during = async (client: Store<string> | "proxy", bulk: () => Promise<unknown>) => {
    const renewal = { method: "leaseKeepAlive", ids: [1n] } as const;
    const call = () =>
      client === "proxy" ? proxy.call(renewal, OWN_CALL) : client.scope.client.call(renewal);
    await call();
    const before = { at: line.now, bytes: line.carriedBytes };
    const end = { at: Infinity };
    const ended = bulk().finally(() => (end.at = line.now));
    let callMax = 0;
    line.queueMillisecondsMax = 0;
    while (end.at === Infinity) {
      const sentAt = line.now;
      await call();
      callMax = Math.max(callMax, line.now - sentAt);
    }
    await ended;
    // A relay forwards calls by timers, which aren't in virtual time.
    const queuedMax = ROUND_TRIP_MILLISECONDS + line.queueMillisecondsMax;
    const waitMax = relay ? queuedMax : Math.max(callMax, queuedMax);
    const capacity = (end.at - before.at) * BYTES_PER_MILLISECOND;
    return { waitMax, use: (line.carriedBytes - before.bytes) / capacity };
  };

  const watchAtProxy = async (): Promise<WatchResponse[]> => {
    const responses: WatchResponse[] = [];
    const sink = { send: (response: WatchResponse) => responses.push(response) > 0, end() {} };
    const stream = new ProxyWatchService(proxy, openStreamsOf(proxy)).open(sink, OWN_CALL);
    onTestFinished(() => stream.close());
    stream.create(watchRequest({ ...RANGE, previousKv: true }));
    await expect.poll(() => responses.length, PATIENT).toBe(1);
    return responses;
  };
  const deleteAll = () => services.kv.deleteRange(deleteOp("k", "l"), OWN_CALL);
  const helpers = { fill, during, watchAtProxy, deleteAll, hibernate: () => hibernate() };
  return { line, store, proxy, services, messages, ...helpers };
}

async function watched(store: Store<string>, count: number, fromRevision = 1): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of store.watch({ prefix: "k" }, { fromRevision })) {
    if (keys.push(key) === count) break;
  }
  return keys;
}

const keysOf = (responses: readonly WatchResponse[]): string[] =>
  responses.flatMap(({ events }) => events.map(({ kv }) => textOf(kv.key)));

test.for(["member", "member of 0.3.0", "relay"] as const)(
  "a large list uses most of the line, and delays no renewal by a second (%s)",
  async (server) => {
    const { store, fill, during } = await start(server);
    const keys = await fill(6 * MB);
    const { waitMax, use } = await during(store, async () => {
      const { entries } = await store.list({ prefix: "k" });
      expect(entries.map(({ key }) => key)).toEqual(keys);
    });
    expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
    if (server !== "relay") expect(use).toBeGreaterThan(0.7);
  },
);

const DESCENDING = { by: "key", order: "descend" } as const;

test.for([
  { limit: 250 },
  { limit: 300, revision: 0 },
  { sort: DESCENDING },
  { sort: DESCENDING, limit: 250, revision: 281 },
  { sort: DESCENDING, limit: 250, modified: { from: 10, to: 290 } },
])("a list with %j is as in one response, and delays no renewal by a second", async (options) => {
  const { store, services, fill, during } = await start();
  const keys = await fill(3 * MB);
  const summaryOf = ({ entries, ...rest }: Listing<string>) => ({
    ...rest,
    entries: entries.map(({ key, modRevision }) => [key, modRevision]),
  });
  const whole = await store.list({ prefix: "k" }, { ...options, ...ONE_RESPONSE, keysOnly: true });
  const { waitMax } = await during(store, async () => {
    const listing = store.list({ prefix: "k" }, options);
    // The link orders reads, so the first page has been read when this one has.
    await store.get("other");
    await services.kv.put(putOp(keys[150] ?? "", "newer"), OWN_CALL);
    expect(summaryOf(await listing)).toEqual(summaryOf(whole));
  });
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
});

test("a page that the app asks for is whole, and delays no renewal by a second", async () => {
  const { store, fill, during } = await start();
  const keys = await fill(4 * MB);
  const { waitMax } = await during(store, async () => {
    const first = await store.listPage({ prefix: "k" }, { limit: 300, reverse: true });
    const rest = await store.listPage({ prefix: "k" }, { cursor: first.cursor, reverse: true });
    expect([first.entries.length, first.count, rest.cursor]).toEqual([300, 400, undefined]);
    expect([...first.entries, ...rest.entries].map(({ key }) => key)).toEqual(keys.toReversed());
  });
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
});

test("a page that the app asks for ends at its bound, and its last part is paced too", async () => {
  const { store, fill, during } = await start();
  await fill(16 * MB);
  const { waitMax } = await during(store, async () => {
    const { entries, more } = await store.listPage({ prefix: "k" }, { limit: 2000 });
    expect([entries.length, more]).toEqual([Math.ceil(LIMITS.appPageBytes / 10_006), true]);
  });
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
});

test("a list ends although other calls always have bytes on the line", async () => {
  const { store, services, fill, line } = await start();
  const keys = await fill(MB);
  await services.kv.put(putOp("large", "v".repeat(70_000)), OWN_CALL);
  const end = { at: 5000 };
  const getOn = async (): Promise<void> => {
    while (line.now < end.at) await store.get("large");
  };
  const getting = [getOn(), getOn()];
  const { entries } = await store.list({ prefix: "k" });
  end.at = line.now;
  await Promise.all(getting);
  expect(entries.map(({ key }) => key)).toEqual(keys);
  expect(end.at).toBeLessThan(3000);
});

test("a proxy's list with a limit, as Kubernetes sends it, delays no renewal by a second", async () => {
  const { proxy, fill, during } = await start();
  const keys = await fill(4 * MB);
  const query = { ...wholeRange(RANGE.key, RANGE.rangeEnd), limit: 300 };
  const { waitMax } = await during("proxy", async () => {
    const page = await kvService(proxy).range(query, { serializable: false }, OWN_CALL);
    expect(page.kvs.map(({ key }) => textOf(key))).toEqual(keys.slice(0, 300));
    expect([page.count, page.more]).toEqual([400, true]);
  });
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
});

test("eight lists of a proxy's clients and a watch share the line with its renewals", async () => {
  const { proxy, fill, during, watchAtProxy, deleteAll, services } = await start();
  const keys = await fill(2 * MB);
  const responses = await watchAtProxy();
  const { revision } = (await services.kv.put(putOp("other", ""), OWN_CALL)).header;
  const query = { ...wholeRange(RANGE.key, RANGE.rangeEnd), revision };
  const list = async (): Promise<void> => {
    const { kvs } = await kvService(proxy).range(query, { serializable: false }, OWN_CALL);
    expect(kvs.map(({ key }) => textOf(key))).toEqual(keys);
    // The watch has had its turns, and its client gets one response, as from a member.
    expect(responses.slice(1).map(({ events }) => events.length)).toEqual([keys.length]);
  };
  const { waitMax, use } = await during("proxy", () =>
    Promise.all([...Array.from({ length: 8 }, list), deleteAll()]),
  );
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
  expect(use).toBeGreaterThan(0.7);
});

test.for(["member", "relay"] as const)(
  "a watch that catches up uses most of the line, and delays no renewal by a second (%s)",
  async (server) => {
    const { store, fill, during, line } = await start(server);
    // A relay's window holds less, so it reads the start from its member.
    const keys = await fill(12 * MB);
    const { waitMax, use } = await during(store, async () => {
      expect(await watched(store, keys.length)).toEqual(keys);
    });
    expect([waitMax < WAIT_MILLISECONDS_MAX, line.sockets]).toEqual([true, 1]);
    if (server === "member") expect(use).toBeGreaterThan(0.9);
  },
);

test.for([
  ["member", 30 * MB],
  ["relay", 10 * MB],
] as const)(
  "a large revision arrives, and delays no renewal by a second (%s)",
  async ([server, bytes]) => {
    const { fill, during, watchAtProxy, deleteAll, line } = await start(server);
    const keys = await fill(bytes);
    const responses = await watchAtProxy();
    const { waitMax } = await during("proxy", async () => {
      await deleteAll();
      await expect.poll(() => responses.length, PATIENT).toBeGreaterThan(1);
    });
    expect(keysOf(responses)).toEqual(keys);
    expect([waitMax < WAIT_MILLISECONDS_MAX, line.sockets]).toEqual([true, 1]);
  },
);

test("the proxy resumes a large revision where its socket broke", async () => {
  const { fill, watchAtProxy, deleteAll, line, proxy } = await start();
  const keys = await fill(6 * MB);
  const responses = await watchAtProxy();
  await deleteAll();
  while (line.carriedBytes < 4 * MB) await proxy.call({ method: "status" }, OWN_CALL);
  line.cut();
  await expect.poll(() => keysOf(responses), PATIENT).toEqual(keys);
  expect(responses.slice(1).map(({ fragment }) => fragment)).toEqual([true, false]);
  expect(line.carriedBytes).toBeLessThan(6.5 * MB);
});

test("a member that ignores credit still serves a watch", async () => {
  const { store, fill } = await start("member of 0.3.0");
  const keys = await fill(2 * MB);
  expect(await watched(store, keys.length)).toEqual(keys);
});

test("credit survives hibernation, and a link that has used some can still be saved", async () => {
  const { fill, during, watchAtProxy, deleteAll, hibernate } = await start();
  const responses = await watchAtProxy();
  const keys = await fill(3 * MB);
  await expect.poll(() => keysOf(responses), PATIENT).toEqual(keys);
  await expect.poll(hibernate, PATIENT).toBe(true);
  const { waitMax } = await during("proxy", async () => {
    await deleteAll();
    await expect.poll(() => keysOf(responses), PATIENT).toEqual([...keys, ...keys]);
  });
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
});

test("large live results delay no renewal by a second", async () => {
  const { store, during } = await start();
  await store.put("text", "x".repeat(400));
  const follow = (view: number) =>
    new Promise<void>((resolve, reject) => {
      const args = utf8(JSON.stringify(["text", 1000, view]));
      const call = { method: "run", name: "repeat", args } as const;
      void store.scope.client.watch(watchRequest({ key: args, call }), {
        response: ({ events }) => events.length > 0 && resolve(),
        end: reject,
      });
    });
  const { waitMax } = await during(store, () =>
    Promise.all(Array.from({ length: 15 }, (_, view) => follow(view))),
  );
  expect(waitMax).toBeLessThan(WAIT_MILLISECONDS_MAX);
});

test("the window follows the line's speed, up and down", async () => {
  const { store, fill, during, line } = await start();
  const keys = await fill(8 * MB);
  const catchUp = () => during(store, () => watched(store, keys.length));
  line.bitsPerSecond *= 20;
  await catchUp();
  // A window that suits 10 Mbit/s would use a quarter of this line.
  expect((await catchUp()).use).toBeGreaterThan(10);
  line.bitsPerSecond /= 100;
  await catchUp();
  expect((await catchUp()).waitMax).toBeLessThan(1500);
});

test("small calls and small lists take one round trip, and credit costs them no message", async () => {
  const { store, fill, messages, line } = await start();
  await fill(0.05 * MB);
  await store.watch("quiet").ready;
  const sentAt = line.now;
  await Promise.all(Array.from({ length: 200 }, () => store.list({ prefix: "none" })));
  expect(line.now - sentAt).toBeLessThan(1.5 * ROUND_TRIP_MILLISECONDS);
  messages.length = 0;
  for (let call = 0; call < 100; call += 1) await store.get("k10000");
  expect(messages).toHaveLength(100);
  expect(messages.flat()).toContain("credit");
});

test("a page that waits for its turn can be canceled, and then is never read", async () => {
  const { store, fill, messages } = await start();
  await fill(MB);
  const read = { ...wholeRange(utf8("k\0"), utf8("l")), revision: 101, limitBytes: 4 * 2 ** 20 };
  const request = { method: "range", op: { kind: "range", ...read }, serializable: false } as const;
  await store.get("k");
  messages.length = 0;
  const aborter = new AbortController();
  const first = store.scope.client.call(request);
  const second = store.scope.client.call(request, { signal: aborter.signal });
  await Promise.resolve().then(() => new Promise((resolve) => void setImmediate(resolve)));
  aborter.abort();
  await expect(second).rejects.toMatchObject({ status: "canceled" });
  await first;
  await store.scope.client.call(request);
  expect(messages.flat().filter((kind) => kind === "call")).toHaveLength(2);
});
