/** What a client adds to the load of an edge that is too busy to respond, as when all clients reconnect. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { connect } from "../../../../shared/sdk/client/index.ts";
import { interceptEvents } from "../../../support/clients/socket-events.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

async function pass(seconds: number): Promise<void> {
  for (let step = 0; step < seconds * 5; step += 1) {
    for (let turn = 0; turn < 6; turn += 1) await new Promise((done) => setImmediate(done));
    await vi.advanceTimersByTimeAsync(200);
  }
}

/** Returns a watching client whose socket was just cut. The spies count from then on. */
async function cutOff(state: Endpoint["state"], redialMilliseconds?: number) {
  const edge = new Endpoint(new MemoryServices());
  const platform = memoryPlatform({ "http://a": edge });
  const sockets = vi.spyOn(platform, "openSocket");
  vi.spyOn(platform, "random").mockReturnValue(0.5);
  const posts = vi.spyOn(platform, "fetch");
  const token = vi.fn(() => "right");
  const store = connect({ edge: "http://a", token, platform, redialMilliseconds });
  onTestFinished(() => store.close());
  await store.watch("k").ready;
  sockets.mockClear();
  token.mockClear();
  edge.state = state;
  for (const socket of edge.sockets) socket.cut();
  return { edge, store, sockets, posts, token };
}

test("by default, a watch gets past a hanging handshake within seconds", async () => {
  const { edge, store } = await cutOff("silent");
  await pass(1);
  edge.state = "up";
  await pass(3);
  expect(store.connection.state).toBe("connected");
});

test("with redialMilliseconds, neither a watch nor a call adds a socket before that time", async () => {
  const { edge, store, sockets, posts, token } = await cutOff("silent", 30_000);
  const failure = store.get("k").catch((error: unknown) => error);
  await pass(28);
  expect(await failure).toMatchObject({ code: "unreachable" });
  expect(sockets).toHaveBeenCalledTimes(1);
  expect(token).toHaveBeenCalledTimes(1);
  expect(posts).not.toHaveBeenCalled();
  edge.state = "up";
  await pass(9);
  expect(store.connection.state).toBe("connected");
});

test("redialMilliseconds doesn't delay the dial after a refused one", async () => {
  const { edge, store } = await cutOff("down", 30_000);
  await pass(1);
  edge.state = "up";
  await pass(3);
  expect(store.connection.state).toBe("connected");
});

test("redialMilliseconds doesn't hold a call once the edge is known to serve no sockets", async () => {
  const edge = new Endpoint(new MemoryServices());
  const hanging = Object.assign(new Endpoint(new MemoryServices()), { state: "silent" });
  const working = memoryPlatform({ "http://a": edge });
  const platform = memoryPlatform({ "http://a": hanging });
  vi.spyOn(platform, "fetch").mockImplementation(async (url, init) => {
    if (!url.endsWith("?sockets")) return working.fetch(url, init);
    await pause(1000);
    return { status: 501, arrayBuffer: async () => new ArrayBuffer(0) };
  });
  const store = connect({ edge: "http://a", platform, redialMilliseconds: 30_000 });
  onTestFinished(() => store.close());
  const result = store.get("k").catch((error: unknown) => error);
  await pass(11);
  expect(await result).toBeUndefined();
});

test("closing a client ends its long wait for a handshake", async () => {
  const { store } = await cutOff("silent", Number.MAX_SAFE_INTEGER);
  const failure = store.get("k").catch((error: unknown) => error);
  await pass(5);
  store.close();
  await pass(1);
  expect(vi.getTimerCount()).toBe(0);
  expect(await failure).toMatchObject({ code: "clientClosed" });
});

test.each([-1, Number.NaN, Infinity, "30s"])("a redialMilliseconds of %s is refused", (value) => {
  expect(() => connect({ edge: "http://a", redialMilliseconds: value as number })).toThrow(
    /redialMilliseconds.*a finite number/,
  );
});

test.each([4000, 10_000, 20_000, 300_000])(
  "a call with %i ms gets past a socket that was accepted and then stalls",
  async (timeoutMilliseconds) => {
    const { edge, store, sockets } = await cutOff("silent");
    await pass(1);
    Object.assign(await sockets.mock.results[0]?.value, { readyState: 1 });
    edge.state = "up";
    const written = store.put("k", "v", { timeoutMilliseconds });
    await pass(2);
    expect(store.connection.state).toBe("connected");
    await written;
  },
);

test("a call gets its second socket although a neighbour with more time starts each dial", async () => {
  const { edge, store } = await cutOff("silent");
  await pass(1);
  store.get("other", { timeoutMilliseconds: 300_000 }).catch(() => undefined);
  const read = store.get("k");
  edge.state = "up";
  await pass(2);
  expect(store.connection.state).toBe("connected");
  await read;
});

test.each([5, 11, 12, 13])(
  "a call after %i seconds doesn't wait for the watch's handshake",
  async (seconds) => {
    const { edge, store } = await cutOff("silent");
    await pass(seconds);
    edge.state = "up";
    const written = store.put("k", "v");
    await pass(3);
    expect(store.connection.state).toBe("connected");
    await written;
  },
);

test("an edge that had sockets is asked whether it has any only after many refusals", async () => {
  const { posts } = await cutOff("down");
  await pass(4);
  expect(posts).not.toHaveBeenCalled();
  await pass(20);
  expect(posts).toHaveBeenCalled();
});

test("a watch backs off from a silent edge, and is back within 25 seconds of its recovery", async () => {
  const { edge, store, sockets } = await cutOff("silent");
  await pass(30);
  expect(sockets).toHaveBeenCalledTimes(3);
  edge.state = "up";
  await pass(25);
  expect(store.connection.state).toBe("connected");
});

test("a call gets past handshakes that hang for most of its time", async () => {
  const { edge, store } = await cutOff("silent");
  const written = store.put("k", "v");
  await pass(7);
  edge.state = "up";
  await pass(3);
  await expect(written).resolves.toMatchObject({ revision: 2 });
});

test("a watch becomes ready after handshakes that hang for half of its timeout", async () => {
  const { edge, store } = await cutOff("silent");
  const ready = store.watch("other").ready.catch((error: unknown) => error);
  await pass(5);
  edge.state = "up";
  await pass(6);
  expect(await ready).toBe(2);
});

test("a watch outlasts handshakes that hang for half of its outageMillisecondsMax", async () => {
  const { edge, store } = await cutOff("up");
  const watch = store.watch("k", { outageMillisecondsMax: 10_000 });
  const events = watch[Symbol.asyncIterator]();
  const first = events.next().catch((error: unknown) => error);
  await pass(1);
  edge.state = "silent";
  edge.cutAll();
  await pass(5);
  edge.state = "up";
  await pass(20);
  await store.put("k", "v");
  expect(await first).toMatchObject({ value: { key: "k" } });
});

/** Returns a client of two members, whose dial to `waiting` has its turn only when the test gives it. */
function withWaitingDial(waiting: "a" | "b") {
  const member = new Endpoint(new MemoryServices());
  const platform = memoryPlatform({ "http://a": member, "http://b": member });
  const { promise: turn, resolve: giveTurn } = Promise.withResolvers<void>();
  /** No socket gets an event before the test lets the member respond. */
  const { promise: response, resolve: respond } = Promise.withResolvers<void>();
  const log: string[] = [];
  vi.spyOn(platform, "openSocket").mockImplementation((url) => {
    const { hostname } = new URL(url);
    const start = hostname === waiting ? turn : undefined;
    const socket = interceptEvents(member.openSocket(), (_, deliver) => {
      void Promise.all([start, response]).then(deliver);
    });
    log.push(`open ${hostname}`);
    return Object.assign(socket, { turn: start, close: () => log.push(`close ${hostname}`) });
  });
  const store = connect({ endpoints: ["http://a", "http://b"], platform });
  onTestFinished(() => store.close());
  return { store, log, giveTurn, respond };
}

test("a dial that waits in its own process gets no spare, and its two seconds start with its turn", async () => {
  const { store, log, giveTurn } = withWaitingDial("a");
  for (let call = 0; call < 3; call += 1) {
    const failure = store.get("k").catch((error: unknown) => error);
    await pass(11);
    expect(await failure).toMatchObject({ code: "unreachable" });
  }
  giveTurn();
  await pass(1.8);
  expect(log).toEqual(["open a"]);
  await pass(0.6);
  expect(log).toEqual(["open a", "open b"]);
});

test("a slow handshake that completes ends the wait of the next dial", async () => {
  const { store, log, respond } = withWaitingDial("b");
  const written = store.put("k", "v");
  await pass(5);
  respond();
  await pass(1);
  await written;
  expect(log).toEqual(["open a", "open b", "close b"]);
});

test("closing a client ends the wait of its dial", async () => {
  const { store, log } = withWaitingDial("a");
  const failure = store.get("k").catch((error: unknown) => error);
  await pass(1);
  store.close();
  await pass(1);
  expect(log.slice(0, 2)).toEqual(["open a", "close a"]);
  expect(vi.getTimerCount()).toBe(0);
  expect(await failure).toMatchObject({ code: "clientClosed" });
});
