/** The client on a network whose round trip takes seconds. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { connect } from "../../../../shared/sdk/client/index.ts";
import type { ClientPlatform, ConnectOptions } from "../../../../shared/sdk/client/index.ts";
import { interceptEvents } from "../../../support/clients/socket-events.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";

const cleanups: (() => void)[] = [];
beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
  vi.useRealTimers();
});

async function pass(milliseconds: number, isOver = (): boolean => false): Promise<void> {
  for (let left = milliseconds; left > 0 && !isOver(); left -= 200) {
    for (let turn = 0; turn < 6; turn += 1) await new Promise((done) => setImmediate(done));
    await vi.advanceTimersByTimeAsync(200);
  }
}

async function settled<Value>(promise: Promise<Value>): Promise<Value> {
  let isSettled = false;
  const mark = (): void => void (isSettled = true);
  promise.then(mark, mark);
  await pass(120_000, () => isSettled);
  return promise;
}

/** TCP and TLS take a round trip each, and so do the upgrade and every exchange. */
function open(roundTrip: number, options: Partial<ConnectOptions>, hasSockets = true) {
  const services = new MemoryServices();
  const members = [new Endpoint(services), new Endpoint(services)] as const;
  const near = memoryPlatform({ "http://a": members[0], "http://b": members[1] });
  if (!hasSockets) members[0].state = "down";
  const posted = memoryPlatform({ "http://a": new Endpoint(services), "http://b": members[1] });
  let isWarm = false;
  const platform: Partial<ClientPlatform> = {
    ...near,
    async openSocket(url) {
      return interceptEvents(await near.openSocket(url), ({ type }, deliver) => {
        setTimeout(deliver, (type === "message" ? 1 : 3) * roundTrip);
      });
    },
    async fetch(url, init) {
      await pause((isWarm ? 1 : 3) * roundTrip, init.signal);
      init.signal.throwIfAborted();
      isWarm = true;
      if (url.endsWith("?sockets"))
        return { status: 501, arrayBuffer: async () => new ArrayBuffer(0) };
      return posted.fetch(url, init);
    },
  };
  const store = connect({ platform, ...options });
  cleanups.push(() => store.close());
  return { store, members, sockets: () => members[0].sockets.size + members[1].sockets.size };
}

test.each([
  ["socket", "http://a"],
  ["socket", "http://a,http://b"],
  ["post", "http://a"],
  ["post", "http://a,http://b"],
] as const)(
  "a first write by %s to %s succeeds at a round trip of 1.2 s",
  async (transport, endpoints) => {
    const { store, sockets } = open(1200, { transport, endpoints });
    expect((await settled(store.put("k", "v"))).revision).toBe(2);
    expect(sockets()).toBe(transport === "socket" ? 1 : 0);
  },
);

test("a round trip of 6 s needs only a longer timeout, and the idle connection stays", async () => {
  const { store, members } = open(6000, { endpoints: "http://a", timeoutMilliseconds: 60_000 });
  await settled(store.put("k", "v"));
  const sockets = [...members[0].sockets];
  await pass(70_000);
  expect([...members[0].sockets]).toEqual(sockets);
  expect(sockets).toHaveLength(1);
});

test("a rejected token is reported as such on a slow network", async () => {
  const { store } = open(1200, { endpoints: "http://a", token: "wrong" });
  await expect(settled(store.get("k"))).rejects.toMatchObject({ status: "unauthenticated" });
});

test("the fallback for an edge without WebSockets works on a slow network", async () => {
  const { store } = open(1200, { edge: "http://a" }, false);
  expect((await settled(store.put("k", "v"))).revision).toBe(2);
});

test("a handshake that hangs delays no later one, and closing the client leaves no timer", async () => {
  const { store, members } = open(10, { endpoints: "http://a" });
  members[0].state = "silent";
  const written = store.put("k", "v");
  await pass(3000);
  members[0].state = "up";
  await settled(written);
  const hanging = open(10, { endpoints: "http://a" });
  hanging.members[0].state = "silent";
  await expect(settled(hanging.store.get("k"))).rejects.toThrow("did not respond in time");
  store.close();
  hanging.store.close();
  await pass(400);
  expect(vi.getTimerCount()).toBe(0);
});
