/**
 * Client transports: size limits, rejected and expiring tokens, and unresponsive members.
 *
 * @module-tag slow
 */
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { LiveValue, RpcError, bytes, connect } from "../../../../shared/sdk/client/index.ts";
import type { ConnectOptions, Store } from "../../../../shared/sdk/client/index.ts";
import { encodeReplyFrame, joinFrames } from "../../../../shared/wire/link-codec.ts";
import { failureOf } from "../../../support/failure-of.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";
import { BULK_TIMEOUT_MILLISECONDS } from "../../../../shared/transport/failure-detector.ts";

let services: MemoryServices;
let a: Endpoint;
let b: Endpoint;
let opened: Store<string>[];

function open(options: Partial<ConnectOptions> = {}): Store<string> {
  const platform = memoryPlatform({ "http://a": a, "http://b": b });
  const store = connect({ endpoints: ["http://a", "http://b"], platform, ...options });
  opened.push(store);
  return store;
}

beforeEach(() => {
  services = new MemoryServices();
  a = new Endpoint(services);
  b = new Endpoint(services);
  opened = [];
});
afterEach(() => {
  for (const store of opened) store.close();
  vi.useRealTimers();
});

describe.each(["socket", "post"] as const)("sizes, by %s", (transport) => {
  test.each([17_000_000, LIMITS.frameBytesMax])(
    "a value of %d bytes is refused at once, with the limit",
    async (length) => {
      const store = open({ transport });
      await store.put("small", "v");
      const calls = services.calls.length;
      const large = failureOf(store.put("large", "x".repeat(length)));
      const small = store.get("small");
      const error = await large;
      expect(error).toMatchObject({
        status: "invalidArgument",
        code: "requestTooLarge",
        outcome: "none",
        retryable: false,
      });
      expect(error.message).toContain(String(LIMITS.frameBytesMax));
      expect((await small)?.value).toBe("v");
      expect(services.calls.slice(calls)).toEqual(["range"]);
    },
  );
});

describe("connection", () => {
  test.each(["socket", "post"] as const)(
    "follows the results of calls, by %s",
    async (transport) => {
      const store = open({ transport, timeoutMilliseconds: 2000 });
      const states: string[] = [];
      const { connection } = store.namespace("app/");
      connection.changed = () => void states.push(connection.state);
      expect(connection.state).toBe("idle");
      await store.put("k", "v");
      expect(connection.state).toBe("connected");
      a.state = b.state = "down";
      a.cutAll();
      await failureOf(store.get("k"));
      expect(connection.state).toBe("disconnected");
      a.state = b.state = "up";
      await store.get("k");
      expect(states).toEqual(["connected", "disconnected", "connected"]);
    },
  );
});

test.each(["socket", "post"] as const)(
  "a closed client rejects calls, by %s",
  async (transport) => {
    const store = open({ transport });
    await store.put("k", "v");
    store.close();
    const calls = services.calls.length;
    const closed = { status: "canceled", outcome: "none", message: "the client was closed" };
    expect(await failureOf(store.put("k", "w"))).toMatchObject(closed);
    expect(await failureOf(store.get("k"))).toMatchObject(closed);
    expect(await failureOf(store.watch("k").ready)).toMatchObject(closed);
    expect(services.calls).toHaveLength(calls);
  },
);

test("a lease that is granted by POST after the client was closed is lost", async () => {
  const store = open({ transport: "post" });
  await store.put("k", "v");
  const granting = store.lease(30);
  await Promise.resolve();
  store.close();
  expect((await granting).signal.aborted).toBe(true);
});

test.each(["socket", "post"] as const)("errors contain no password, by %s", async (transport) => {
  const endpoints = ["http://ann:secret@a", "http://ann:secret@nowhere:2379/x"];
  const store = open({ endpoints, transport, timeoutMilliseconds: 50 });
  const { message } = await failureOf(store.get("k"));
  expect(message).toContain("no endpoint at http://a");
  expect(message).not.toContain("secret");
  expect(() => open({ endpoints: "htp://ann:secret@a" })).toThrow(
    'endpoint "htp://a" is not a URL',
  );
});

test("a null option is ignored", async () => {
  await open().put("k", "v", { timeoutMilliseconds: null as never });
});

describe.each(["socket", "post"] as const)("a cancelled call, by %s", (transport) => {
  test("reports whether its write may have been applied, whenever it is cancelled", async () => {
    const store = open({ transport });
    await store.put("warm", "v");
    for (let turns = 0; turns < 8; turns += 1) {
      const aborter = new AbortController();
      const put = store
        .put(`k${turns}`, "v", { signal: aborter.signal })
        .catch((error: unknown) => error);
      for (let turn = 0; turn < turns; turn += 1) await Promise.resolve();
      aborter.abort();
      const result: unknown = await put;
      if (!(result instanceof RpcError) || result.outcome === "unknown") continue;
      // This follows the write, if that was sent.
      expect(await store.get(`k${turns}`)).toBeUndefined();
    }
  });

  test("fails without a response, even if cancelled synchronously", async () => {
    const store = open({ transport, token: async () => "token", timeoutMilliseconds: 60_000 });
    await store.put("warm", "v");
    a.state = b.state = "silent";
    const aborter = new AbortController();
    const error = failureOf(store.get("k", { signal: aborter.signal }));
    aborter.abort();
    expect(await error).toMatchObject({ status: "canceled", outcome: "none" });
  });

  test("honours a timeout that exceeds the timer limit", async () => {
    const store = open({ transport, timeoutMilliseconds: 2 ** 32 });
    services.fault = { before: () => new Promise((done) => void setTimeout(done, 20)) };
    await store.put("k", "v");
    expect(services.calls).toEqual(["put"]);
  });
});

test("concurrent puts that exceed one message are split over several", async () => {
  const store = open().as(bytes);
  const count = 9;
  const value = new Uint8Array(1_000_000);
  await Promise.all(Array.from({ length: count }, (_, n) => store.put(`k${n}`, value)));
  expect(services.calls).toEqual(Array.from({ length: count }, () => "put"));
});

describe("tokens", () => {
  const bye = (): Uint8Array<ArrayBuffer> => {
    const { status, message, code, outcome, retryable } = rpcError("invalidAuthToken");
    const failure = { status, message, code, outcome, retryable };
    return Uint8Array.from(joinFrames([encodeReplyFrame({ kind: "bye", failure })]));
  };
  /** How edges close a connection whose token has expired. Older ones send only a close code. */
  const EXPIRIES: [string, () => Promise<void>][] = [
    ["in a frame", () => a.closeAll(1008, "the token has expired", bye())],
    ["by a close", () => a.closeAll(1008, "the token has expired")],
  ];

  test("a token that an edge rejects only by a close code fails at once", async () => {
    a.accepts = () => {
      void a.closeAll(1008, "present a token");
      return true;
    };
    const error = await failureOf(open({ token: "old" }).get("k"));
    expect(error).toMatchObject({ status: "unauthenticated", retryable: false });
    expect(error.message).toContain("present a token");
  });

  test.each(EXPIRIES)(
    "calls, watches and live values fail when the token expires (%s)",
    async (_, expire) => {
      const store = open({ token: "short" });
      const watch = store.watch("k");
      const live = new LiveValue(store, "k");
      await Promise.all([watch.ready, live.ready]);
      const watching = watch[Symbol.asyncIterator]().next();
      const living = (async () => {
        for await (const _value of live);
      })();
      a.accepts = () => false;
      b.accepts = () => false;
      await expire();
      const ends = [watching, living, store.get("k"), store.put("k", "v")];
      for (const error of await Promise.all(ends.map(failureOf))) {
        expect(error.status).toBe("unauthenticated");
      }
    },
  );

  test.each(EXPIRIES)(
    "a token function is called again, and nothing fails (%s)",
    async (_, expire) => {
      let current = "one";
      const accepts = (token: string): boolean => token === current;
      a.accepts = accepts;
      b.accepts = accepts;
      const store = open({ token: () => Promise.resolve(current) });
      const watch = store.watch("k");
      await watch.ready;
      const next = watch[Symbol.asyncIterator]().next();
      current = "two";
      await expire();
      await store.put("k", "v");
      expect((await next).value).toMatchObject({ key: "k" });
    },
  );

  test.each(["socket", "post"] as const)(
    "a rejected token is passed to the function, which can replace it (%s)",
    async (transport) => {
      a.accepts = (token) => token === "new";
      const refused: (string | undefined)[] = [];
      const token = (before?: string): string => {
        refused.push(before);
        return before === "old" ? "new" : "old";
      };
      const store = open({ endpoints: ["http://a"], token, transport });
      expect(await store.get("k")).toBeUndefined();
      expect(refused).toEqual([undefined, "old"]);
      a.accepts = () => false;
      a.cutAll();
      expect((await failureOf(store.get("k"))).status).toBe("unauthenticated");
    },
  );

  test.each(["socket", "post"] as const)(
    "a token function that throws or hangs counts as an outage (%s)",
    async (transport) => {
      let asked = 0;
      const token = (): string => {
        asked += 1;
        if (asked < 3) throw new TypeError("fetch failed");
        return "good";
      };
      expect(await open({ token, transport }).get("k")).toBeUndefined();
      const failing = open({ token: () => Promise.reject(new Error("offline")), transport });
      const error = await failureOf(failing.get("k", { timeoutMilliseconds: 100 }));
      expect(error).toMatchObject({ status: "unavailable", retryable: true });
      expect(error.message).toContain("offline");
      const hanging = open({ token: () => new Promise(() => undefined), transport });
      await failureOf(hanging.get("k", { timeoutMilliseconds: 50 }));
    },
  );
});

test.each([
  [401, "unauthenticated", false],
  [403, "permissionDenied", false],
  [413, "invalidArgument", false],
  [429, "resourceExhausted", true],
  [404, "failedPrecondition", false],
])("HTTP %d to a POST is %s, with the edge's reason", async (status, name, retryable) => {
  const problem = new TextEncoder().encode(JSON.stringify({ title: "because of this" }));
  const answer = { status, arrayBuffer: () => Promise.resolve(problem.buffer) };
  const platform = { ...memoryPlatform({}), fetch: () => Promise.resolve(answer) };
  const error = await failureOf(open({ transport: "post", platform }).put("k", "v"));
  expect(error).toMatchObject({ status: name, retryable, outcome: "none" });
  expect(error.message).toContain(`HTTP ${status}: because of this`);
});

test("a POST times out even if fetch ignores its signal, which is aborted when read later", async () => {
  const inits: { signal: AbortSignal }[] = [];
  const fetch = (_: string, init: { signal: AbortSignal }): Promise<never> => {
    inits.push(init);
    return new Promise(() => undefined);
  };
  const store = open({ transport: "post", platform: { ...memoryPlatform({}), fetch } });
  await failureOf(store.get("k", { timeoutMilliseconds: 50 }));
  expect(new Set(inits.map(({ signal }) => signal.aborted))).toEqual(new Set([true]));
});

test("a service binding that refuses an upgrade says why", async () => {
  const refusal = Response.json({ title: "present a token" }, { status: 401 });
  const fetcher = { fetch: () => Promise.resolve(refusal) };
  const store = connect({ fetcher, transport: "socket" });
  expect(await failureOf(store.get("k"))).toMatchObject({
    status: "unauthenticated",
    message: "the edge responded with HTTP 401: present a token",
  });
});

test("the watches of an offline client share one dial, with backoff", async () => {
  let dials = 0;
  const memory = memoryPlatform({ "http://a": a });
  const openSocket = (url: string) => {
    dials += 1;
    return memory.openSocket(url);
  };
  const store = open({ endpoints: ["http://a"], platform: { ...memory, openSocket } });
  const watches = Array.from({ length: 50 }, (_, n) => store.watch(`k${n}`));
  await Promise.all(watches.map(({ ready }) => ready));
  const next = watches.map((watch) => watch[Symbol.asyncIterator]().next());
  a.state = "down";
  a.cutAll();
  dials = 0;
  await new Promise((done) => setTimeout(done, 2000));
  expect(dials).toBeGreaterThan(2);
  expect(dials).toBeLessThan(12);
  // A call dials at once, which serves the watches too.
  a.state = "up";
  await store.put("k0", "v");
  expect((await next[0])?.value).toMatchObject({ key: "k0" });
});

describe("a member that stops responding", () => {
  /** Advances the clock, and delivers the messages that become due. */
  async function pass(milliseconds: number): Promise<void> {
    for (let left = milliseconds; left > 0; left -= 1000) {
      await vi.advanceTimersByTimeAsync(1000);
      for (let turn = 0; turn < 6; turn += 1) await new Promise((done) => setImmediate(done));
    }
  }

  test("has its watches fail over, even without calls", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    const store = open();
    const watch = store.watch("k");
    await pass(1000);
    await watch.ready;
    const next = watch[Symbol.asyncIterator]().next();
    a.state = "silent";
    await pass(BULK_TIMEOUT_MILLISECONDS + 3000);
    expect(b.sockets.size).toBe(1);
    await store.put("k", "v");
    await pass(1000);
    expect((await next).value).toMatchObject({ key: "k" });
  });

  test("is probed after a call times out; a merely slow one keeps its connection", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    const store = open();
    const warm = store.put("k", "v");
    await pass(1000);
    await warm;
    services.fault = {
      before: (method) => (method === "range" ? new Promise(() => undefined) : undefined),
    };
    const slow = failureOf(store.get("k", { timeoutMilliseconds: 100 }));
    await pass(7000);
    await slow;
    expect([a.sockets.size, b.sockets.size]).toEqual([1, 0]);
    services.fault = {};
    a.state = "silent";
    const lost = failureOf(store.get("k", { timeoutMilliseconds: 100 }));
    await pass(7000);
    await lost;
    const again = store.get("k");
    await pass(1000);
    expect((await again)?.value).toBe("v");
  });
});
