/** What a client sends while its socket waits in an edge's queue of dials. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { linkFailure } from "../../../../shared/peer/link/link-calls.ts";
import { connect } from "../../../../shared/sdk/client/index.ts";
import type { SocketLike } from "../../../../shared/transport/platform.ts";
import {
  decodeCallBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkReplyFrame } from "../../../../shared/wire/link.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const TTL = 15;
const header = { revision: 1, raftTerm: 1 };
const WELCOME = {
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 7n,
  server: "member",
  memberId: 1n,
  appliedIndex: 1,
} as const;

const NO_LEADER = linkFailure(rpcError("noLeader"), false);

function welcome(socket: EventTarget | undefined): void {
  const data = Uint8Array.from(joinFrames([encodeReplyFrame(WELCOME)])).buffer;
  socket?.dispatchEvent(new MessageEvent("message", { data }));
}

/** An edge that welcomes no socket while `isQueueing`. `early` has the methods of the calls before a welcome. */
function clientOfEdge(options: object = {}) {
  const edge = {
    isQueueing: false,
    reportsQueue: true,
    renewMilliseconds: 10,
    ttlSeconds: [TTL],
    isLeaderless: false,
    early: [] as string[],
    sockets: [] as EventTarget[],
  };
  const openSocket = (): SocketLike => {
    const isQueued = edge.isQueueing;
    const reply = (frame: LinkReplyFrame, delay = 10): void => {
      const data = Uint8Array.from(joinFrames([encodeReplyFrame(frame)])).buffer;
      setTimeout(() => socket.dispatchEvent(new MessageEvent("message", { data })), delay);
    };
    const send = (batch: Bytes): void => {
      for (const frame of decodeCallBatch(batch)) {
        if (frame.kind === "hello" && !isQueued) reply(WELCOME);
        if (frame.kind === "hello" && isQueued && edge.reportsQueue)
          for (const delay of [1000, 2500, 6250, 15_000]) reply({ kind: "sync", number: 0 }, delay);
        if (frame.kind !== "call") continue;
        const {
          id,
          request: { method },
        } = frame;
        if (isQueued) edge.early.push(method);
        if (edge.isLeaderless) reply({ kind: "error", id, failure: NO_LEADER });
        if (method === "leaseGrant")
          reply({ kind: "result", id, response: { method, header, id: 1n, ttlSeconds: TTL } });
        if (method === "leaseKeepAlive")
          reply(
            { kind: "result", id, response: { method, header, ttlSeconds: edge.ttlSeconds } },
            edge.renewMilliseconds,
          );
      }
    };
    const socket = Object.assign(new EventTarget(), { readyState: 1, send, close() {} });
    edge.sockets.push(socket);
    return socket as unknown as SocketLike;
  };
  const fetch = vi.fn(async () => new Response(null, { status: 400 }));
  const store = connect({
    edge: "http://a",
    transport: "socket",
    platform: { openSocket, fetch },
    ...options,
  });
  onTestFinished(() => store.close());
  return { edge, store, fetch };
}

/** Returns a client with a lease, whose socket has been cut. */
async function queuedWithLease(options?: object) {
  const { edge, store } = clientOfEdge(options);
  const granted = store.lease(TTL);
  await vi.advanceTimersByTimeAsync(100);
  edge.isQueueing = true;
  edge.sockets[0]?.dispatchEvent(new Event("close"));
  return { edge, store, lease: await granted };
}

test("a lease outlasts a queue of three times its TTL, in which no other call is sent", async () => {
  const { edge, store, lease } = await queuedWithLease();
  const written = store.put("k", "v").catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(3000 * TTL);
  expect(await written).toMatchObject({ code: "unreachable", outcome: "none" });
  expect(lease.signal.aborted).toBe(false);
  expect(new Set(edge.early)).toEqual(new Set(["leaseKeepAlive"]));
  expect(edge.early.length).toBeLessThan(10);
  expect(edge.sockets).toHaveLength(2);
});

test("a slow renewal is sent once, although its call makes several attempts", async () => {
  const { edge, store } = await queuedWithLease();
  edge.renewMilliseconds = 60_000;
  store.get("k").catch(() => undefined);
  // The renewal begins after five seconds, and has five more.
  await vi.advanceTimersByTimeAsync(9000);
  expect(edge.early).toEqual(["leaseKeepAlive"]);
});

test("a renewal that has its response is not repeated after the welcome", async () => {
  const { edge, store } = await queuedWithLease();
  store.get("k").catch(() => undefined);
  await vi.advanceTimersByTimeAsync(5100);
  expect(edge.early).toEqual(["leaseKeepAlive"]);
  welcome(edge.sockets[1]);
  await vi.advanceTimersByTimeAsync(200);
  expect(edge.early).toEqual(["leaseKeepAlive", "range"]);
});

test("before the welcome, a report that the lease has expired doesn't end it", async () => {
  const { edge, lease } = await queuedWithLease();
  edge.ttlSeconds = [0];
  await vi.advanceTimersByTimeAsync(1000 * (TTL - 1));
  expect(edge.early).toContain("leaseKeepAlive");
  expect(lease.signal.aborted).toBe(false);
});

test("a lease that has ended doesn't cost the one that is renewed with it", async () => {
  const { edge, store } = clientOfEdge();
  const granted = Promise.all([store.lease(TTL), store.lease(TTL)]);
  await vi.advanceTimersByTimeAsync(100);
  Object.assign(edge, { isQueueing: true, ttlSeconds: [0, TTL] });
  edge.sockets[0]?.dispatchEvent(new Event("close"));
  await vi.advanceTimersByTimeAsync(9000);
  expect((await granted).map(({ signal }) => signal.aborted)).toEqual([true, false]);
});

test.for([
  {
    case: "the client has pinned its cluster",
    options: { edge: undefined, endpoints: "http://a", clusterId: 7n },
    reportsQueue: true,
  },
  { case: "the edge reports no queue, as before 0.6.0", options: {}, reportsQueue: false },
])("no renewal precedes the welcome if $case", async ({ options, reportsQueue }) => {
  const { edge, lease } = await queuedWithLease(options);
  edge.reportsQueue = reportsQueue;
  await vi.advanceTimersByTimeAsync(1000 * TTL);
  expect(edge.early).toEqual([]);
  expect(lease.signal.aborted).toBe(true);
});

test("a new client whose socket has opened doesn't ask whether its edge serves sockets", async () => {
  const { edge, store, fetch } = clientOfEdge({ transport: undefined });
  edge.isQueueing = true;
  const read = store.get("k").catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(11_000);
  expect(await read).toMatchObject({ code: "unreachable" });
  expect(fetch).not.toHaveBeenCalled();
});

test("after the queue, a client leaves a member without a leader at once, because it may be partitioned", async () => {
  const { edge, store } = clientOfEdge();
  Object.assign(edge, { isQueueing: true, isLeaderless: true });
  setInterval(() => void store.get("k").catch(() => undefined), 500);
  await vi.advanceTimersByTimeAsync(3000);
  welcome(edge.sockets[0]);
  await vi.advanceTimersByTimeAsync(500);
  expect(edge.sockets).toHaveLength(2);
});

test("a welcome that comes after its dial has given up makes the client connected again", async () => {
  const { edge, store, lease } = await queuedWithLease();
  lease.close();
  store.get("k", { timeoutMilliseconds: 1000 }).catch(() => undefined);
  await vi.advanceTimersByTimeAsync(5000);
  expect(store.connection.state).toBe("disconnected");
  welcome(edge.sockets[1]);
  await vi.advanceTimersByTimeAsync(10);
  expect(store.connection.state).toBe("connected");
});
