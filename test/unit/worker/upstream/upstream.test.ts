/** worker/upstream/upstream: reconnecting within Cloudflare's subrequest limit. */
import { afterEach, expect, test, vi } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { EVERYTHING } from "../../../../worker/auth/grant.ts";
import { configOf } from "../../../../worker/upstream/edge-config.ts";
import type { EdgeEnv } from "../../../../worker/upstream/bindings.ts";
import { EDGE_DIALS_MAX, Upstream, storeOver } from "../../../../worker/upstream/upstream.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";
import { configOver } from "../../../support/peers/edge-config.ts";

afterEach(() => void vi.useRealTimers());

/** The subrequest limit of the free plan. */
const CALLS_MAX = 50;

test("a watch retries unreachable members for a while, and ends before the subrequest limit", async () => {
  vi.useFakeTimers();
  const began = Date.now();
  let dials = 0;
  const openSocket = (): Promise<never> => {
    dials += 1;
    const text = dials > CALLS_MAX ? "too many subrequests" : "connection refused";
    return Promise.reject(new Error(text));
  };
  const config = configOver("http://127.0.0.1:1,http://127.0.0.1:2", {
    now: () => Date.now(),
    openSocket,
  });
  const upstream = new Upstream(config, EVERYTHING);
  const watch = storeOver(upstream).watch({ prefix: "a/" });
  const ended = watch[Symbol.asyncIterator]()
    .next()
    .then(
      () => undefined,
      (error: unknown) => ({ error, after: Date.now() - began }),
    );
  await vi.advanceTimersByTimeAsync(10_000);
  // The dials lasted long enough to outlast an election or a member's restart.
  expect(dials).toBeGreaterThan(8);
  await vi.advanceTimersByTimeAsync(600_000);
  const end = await ended;
  expect(end?.error).toMatchObject({ status: "resourceExhausted", retryable: true });
  expect(end?.after).toBeGreaterThan(20_000);
  expect(dials).toBe(EDGE_DIALS_MAX);
});

test("a timely read sets one timer, and fails over from an unreachable member", async () => {
  const peer = new Endpoint(new MemoryServices());
  const config = configOver("http://away,http://peer", memoryPlatform({ "http://peer": peer }));
  const store = storeOver(new Upstream(config, EVERYTHING));
  expect(await store.get("a")).toBeUndefined();
  expect(config.members.current.name).toBe("http://peer");
  const timers = vi.spyOn(globalThis, "setTimeout");
  expect(await store.get("a")).toBeUndefined();
  expect(timers).toHaveBeenCalledTimes(1);
  timers.mockRestore();
});

test("a reader whose token has expired gets no further page", async () => {
  const peer = new Endpoint(new MemoryServices());
  const config = configOver("http://peer", memoryPlatform({ "http://peer": peer }));
  const grant = { ...EVERYTHING, admin: false, read: [utf8("a/")], expiresAt: Date.now() + 60_000 };
  const store = storeOver(new Upstream(config, grant));
  expect((await store.list({ prefix: "a/" })).count).toBe(0);
  vi.useFakeTimers({ now: grant.expiresAt, toFake: ["Date"] });
  await expect(store.list({ prefix: "a/" })).rejects.toMatchObject({ status: 401 });
});

test("a slow reader near a replica rests and resumes on one connection", async () => {
  const replica = new Endpoint(new MemoryServices());
  let dials = 0;
  const memory = memoryPlatform({ "http://replica": replica });
  const fetch = async () => {
    dials += 1;
    return { status: 101, webSocket: await memory.openSocket("ws://replica/link") };
  };
  const settings = { QUORATE_PEERS: "http://127.0.0.1:1", QUORATE_REPLICAS: "a/" };
  const env = { ...settings, REPLICA: { getByName: () => ({ fetch }) } } as unknown as EdgeEnv;
  const upstream = new Upstream(configOf(env), EVERYTHING);
  const watch = storeOver(upstream).watch({ prefix: "a/" }, { bufferBytesMax: 1 });
  await watch.ready;
  const rest = { previousKv: false, ignoreValue: false, ignoreLease: false };
  const events = watch[Symbol.asyncIterator]();
  for (let each = 1; each <= 60; each += 1) {
    const op = { kind: "put", key: utf8(`a/${each}`), value: utf8("v"), lease: 0n } as const;
    await replica.services.kv.put({ ...op, ...rest }, OWN_CALL);
    const next = await events.next();
    expect(next.done === true ? undefined : next.value.key).toBe(`a/${each}`);
  }
  expect(replica.services.calls.filter((call) => call === "watch").length).toBeGreaterThan(10);
  expect(dials).toBe(1);
  upstream.close();
});

test("watches fail over from a voter that never responds to an upgrade", async () => {
  const memory = memoryPlatform({ "http://well": new Endpoint(new MemoryServices()) });
  const hanging = (_url: string, { signal }: RequestInit) =>
    new Promise((_, reject) => signal?.addEventListener("abort", reject));
  const well = async () => ({ status: 101, webSocket: await memory.openSocket("ws://well/link") });
  const getByName = (name: string) => ({ fetch: name.endsWith("/0") ? hanging : well });
  const env = { PEER: { getByName }, QUORATE_CLUSTER: "hanging", QUORATE_VOTERS: "2" } as unknown;
  const upstream = new Upstream(configOf(env as EdgeEnv), EVERYTHING);
  expect(await storeOver(upstream).watch("a").ready).toBeGreaterThan(0);
  upstream.close();
});

test("watches that one request opens together, as Deno KV does, share one socket to the replica", async () => {
  const memory = memoryPlatform({ "http://replica": new Endpoint(new MemoryServices()) });
  let dials = 0;
  const fetch = async () => {
    dials += 1;
    return { status: 101, webSocket: await memory.openSocket("ws://replica/link") };
  };
  // The replica serves every watch, so the member is never called.
  const MEMBER_NETWORK = { fetch: () => Promise.reject(new Error("no member")) };
  const settings = { QUORATE_PEERS: "http://peer", QUORATE_REPLICAS: "a/", MEMBER_NETWORK };
  const env = { ...settings, REPLICA: { getByName: () => ({ fetch }) } } as unknown as EdgeEnv;
  const upstream = new Upstream(configOf(env), EVERYTHING);
  const watches = ["a/1", "a/2", "a/3"].map((key) => storeOver(upstream).watch(key));
  try {
    await Promise.all(watches.map((watch) => watch.ready));
    expect(dials).toBe(1);
  } finally {
    for (const watch of watches) watch.close();
    upstream.close();
  }
});
