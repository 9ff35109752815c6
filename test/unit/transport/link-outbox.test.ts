/** Which of a link's frames share a message: writes while its server is silent, and the cancels of timeouts. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { LinkConnection } from "../../../shared/transport/link-connection.ts";
import { decodeCallBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkRequest } from "../../../shared/wire/link.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { untyped } from "../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers().unstubAllGlobals());

const DELETE: LinkRequest = {
  method: "deleteRange",
  op: { kind: "deleteRange", key: utf8("k"), rangeEnd: EMPTY, previousKv: false },
};
const WELCOME = {
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 1n,
  memberId: 1n,
  appliedIndex: 1,
  server: "member",
  respondsToPings: true,
};

async function open(handshakeMilliseconds = 0) {
  /** The number of frames in each message. */
  const messages: number[] = [];
  const socket = Object.assign(new EventTarget(), {
    send(data: unknown) {
      if (data instanceof Uint8Array) messages.push(decodeCallBatch(untyped(data)).length);
    },
    close() {},
  });
  const receive = async (frame: object) => {
    const data = joinFrames([encodeReplyFrame(untyped(frame))]);
    socket.dispatchEvent(new MessageEvent("message", { data }));
    await vi.advanceTimersByTimeAsync(0);
  };
  const link = new LinkConnection(
    untyped({ name: "a" }),
    untyped(socket),
    { role: "client", token: "" },
    { now: Date.now },
  );
  vi.advanceTimersByTime(handshakeMilliseconds);
  await receive(WELCOME);
  const outcomes: Promise<string>[] = [];
  const call = async (
    count: number,
    { request = DELETE, timeoutMilliseconds = 10_000, gap = 10 } = {},
  ) => {
    for (let sent = 0; sent < count; sent += 1) {
      outcomes.push(outcomeOf(link.call(request, { timeoutMilliseconds, requireLeader: true })));
      await vi.advanceTimersByTimeAsync(gap);
    }
  };
  return { link, socket, messages, outcomes, call, receive };
}

test("the writes of a pause share a message for each 300 ms", async () => {
  const { messages, call } = await open();
  await call(21 + 90);
  expect(messages.slice(20)).toEqual([1, 30, 30, 30]);
});

test.for([
  { name: "a far server's first round trip", handshake: 800, count: 90 },
  { name: "a few slow calls", count: 4, gap: 250 },
  { name: "a pause, if its timeout is short", count: 90, timeoutMilliseconds: 1000 },
])("no write waits because of $name", async ({ handshake, count, ...how }) => {
  const { messages, call } = await open(handshake);
  await call(count, how);
  expect(messages).toHaveLength(count);
});

test.for([
  { name: "a page, which might be closing", global: "document" },
  { name: "a Worker, whose request might end", global: "navigator" },
])("no write waits in $name", async ({ global }) => {
  const { messages, call } = await open();
  vi.stubGlobal(global, { userAgent: "Cloudflare-Workers" });
  await call(30);
  expect(messages).toHaveLength(30);
});

test("another call takes the held writes with it", async () => {
  const { messages, call } = await open();
  await call(25);
  await call(1, { request: { method: "status" } });
  expect(messages.slice(21)).toEqual([5]);
});

test("a message from the server ends the hold and the silence", async () => {
  const { messages, call, receive } = await open();
  await call(25);
  await receive(WELCOME);
  await call(2);
  expect(messages.slice(21)).toEqual([4, 1, 1]);
});

test("closing a link sends its held writes", async () => {
  const { link, messages, call } = await open();
  await call(23);
  link.close();
  expect(messages.slice(21)).toEqual([2]);
});

test("held writes had no effect if their socket breaks, and leave no timer", async () => {
  const { socket, messages, outcomes, call } = await open();
  await call(23);
  socket.dispatchEvent(new Event("close"));
  expect(await Promise.all(outcomes.slice(20))).toEqual(["unknown", "refused", "refused"]);
  expect([messages.length, vi.getTimerCount()]).toEqual([21, 0]);
});

/** Returns a link whose calls have just timed out, each from its own timer. */
async function afterTimeouts(count: number) {
  const opened = await open();
  await opened.call(count, { timeoutMilliseconds: 100, gap: 0 });
  opened.messages.length = 0;
  await vi.advanceTimersByTimeAsync(100);
  return opened;
}

test("the cancels of calls that time out together share a message", async () => {
  const { messages } = await afterTimeouts(240);
  await vi.advanceTimersByTimeAsync(300);
  expect(messages).toHaveLength(1);
});

test("a write doesn't wait for held cancels, but takes them with it", async () => {
  const { messages, call } = await afterTimeouts(3);
  await call(1, { gap: 0 });
  expect(messages).toEqual([4]);
});

test("a burst behind held cancels shares one message with them", async () => {
  const { link, messages } = await afterTimeouts(3);
  const options = { timeoutMilliseconds: 10_000, requireLeader: true };
  for (let sent = 0; sent < 10; sent += 1) void outcomeOf(link.call(DELETE, options));
  await vi.advanceTimersByTimeAsync(0);
  expect(messages).toEqual([13]);
});

test("a cancel by the caller's signal leaves at once", async () => {
  const { link, messages } = await open();
  const aborter = new AbortController();
  const options = { timeoutMilliseconds: 10_000, requireLeader: true, signal: aborter.signal };
  void outcomeOf(link.call(DELETE, options));
  await vi.advanceTimersByTimeAsync(0);
  aborter.abort();
  await vi.advanceTimersByTimeAsync(0);
  expect(messages).toEqual([1, 1]);
});

test("closing a link sends its held cancels, and leaves no timer", async () => {
  const { link, messages } = await afterTimeouts(3);
  link.close();
  expect([messages, vi.getTimerCount()]).toEqual([[3], 0]);
});

test("no cancel waits in a page", async () => {
  const { messages, call } = await open();
  vi.stubGlobal("document", {});
  await call(1, { timeoutMilliseconds: 100, gap: 100 });
  expect(messages).toEqual([1, 1]);
});
