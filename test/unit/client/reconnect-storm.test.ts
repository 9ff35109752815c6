/** What a client adds to the load of an edge that is too busy to respond, as when all clients reconnect. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { connect, type WatchOptions } from "../../../shared/sdk/client/index.ts";
import { Endpoint, memoryPlatform } from "../../support/peers/memory-link.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

async function pass(seconds: number): Promise<void> {
  for (let step = 0; step < seconds * 5; step += 1) {
    for (let turn = 0; turn < 6; turn += 1) await new Promise((done) => setImmediate(done));
    await vi.advanceTimersByTimeAsync(200);
  }
}

/** Returns a watching client whose socket was just cut. The spies count from then on. */
async function cutOff(state: Endpoint["state"], options: WatchOptions = {}) {
  const edge = new Endpoint(new MemoryServices());
  const platform = memoryPlatform({ "http://a": edge });
  const sockets = vi.spyOn(platform, "openSocket");
  vi.spyOn(platform, "random").mockReturnValue(0.5);
  const posts = vi.spyOn(platform, "fetch");
  const token = vi.fn(() => "right");
  const store = connect({ edge: "http://a", token, platform });
  onTestFinished(() => store.close());
  await store.watch("k", options).ready;
  sockets.mockClear();
  token.mockClear();
  edge.state = state;
  for (const socket of edge.sockets) socket.cut();
  return { edge, store, sockets, posts, token };
}

test("a watch waits for its handshake, and gets past one that hangs", async () => {
  const { edge, store, sockets, posts, token } = await cutOff("silent");
  await pass(25);
  expect(sockets).toHaveBeenCalledTimes(1);
  expect(token).toHaveBeenCalledTimes(1);
  expect(posts).not.toHaveBeenCalled();
  edge.state = "up";
  await pass(12);
  expect(store.connection.state).toBe("connected");
});

test("a watch that bounds its outage gets past a hanging handshake in time", async () => {
  const { edge, store } = await cutOff("silent", { outageMillisecondsMax: 10_000 });
  await pass(1);
  edge.state = "up";
  await pass(4);
  expect(store.connection.state).toBe("connected");
});

test("a new watch gets ready although an older one waits for its handshake", async () => {
  const { edge, store } = await cutOff("silent");
  await pass(1);
  edge.state = "up";
  const { ready } = store.watch("other");
  await pass(11);
  await expect(ready).resolves.toBeGreaterThan(0);
});

test("a call with much time, such as a long lease's renewal, adds few sockets", async () => {
  const { store, sockets } = await cutOff("silent");
  store.get("k", { timeoutMilliseconds: 100_000 }).catch(() => undefined);
  await pass(25);
  expect(sockets.mock.calls.length).toBeLessThanOrEqual(2);
});

test("a call with much time adds no socket soon after the edge has accepted one", async () => {
  const { store, sockets } = await cutOff("silent");
  await pass(1);
  Object.assign(await sockets.mock.results[0]?.value, { readyState: 1 });
  store.get("k", { timeoutMilliseconds: 60_000 }).catch(() => undefined);
  await pass(22);
  expect(sockets).toHaveBeenCalledTimes(1);
});

test.each([
  { timeoutMilliseconds: 4000, seconds: 2 },
  { timeoutMilliseconds: 10_000, seconds: 2 },
  { timeoutMilliseconds: 20_000, seconds: 10 },
])(
  "a call with $timeoutMilliseconds ms gets past a socket that was accepted and then stalls",
  async ({ timeoutMilliseconds, seconds }) => {
    const { edge, store, sockets } = await cutOff("silent");
    await pass(1);
    Object.assign(await sockets.mock.results[0]?.value, { readyState: 1 });
    edge.state = "up";
    const written = store.put("k", "v", { timeoutMilliseconds });
    await pass(seconds);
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
