/** When a watch's end retires its link, and that a retired link doesn't keep its socket open for nothing. */
import { expect, onTestFinished, test, vi } from "vitest";
import { RpcError, rpcError } from "../../../shared/api/errors.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import type { Endpoint, SocketLike } from "../../../shared/transport/platform.ts";
import { LinkConnection } from "../../../shared/transport/link-connection.ts";
import { decodeCallBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import {
  LINK_PING,
  LINK_PONG,
  LINK_VERSION,
  type LinkReplyFrame,
} from "../../../shared/wire/link.ts";
import { untyped } from "../../support/untyped.ts";

/** Returns a socket whose server ends each watch with `error`. It responds to pings, but to no call. */
function refusingSocket(error: RpcError): SocketLike {
  const reply = (frame: LinkReplyFrame) => {
    const data = joinFrames([encodeReplyFrame(frame)]);
    setTimeout(() => socket.dispatchEvent(new MessageEvent("message", { data })));
  };
  const send = (data: Uint8Array | string) => {
    if (data === LINK_PING) {
      setTimeout(() => socket.dispatchEvent(new MessageEvent("message", { data: LINK_PONG })));
      return;
    }
    for (const frame of decodeCallBatch(untyped(data))) {
      if (frame.kind !== "watchOpen") continue;
      reply({ kind: "watchEnd", stream: frame.stream, failure: linkFailure(error, false) });
    }
  };
  const socket = Object.assign(new EventTarget(), { readyState: 1, send, close() {} });
  const ids = { clusterId: 1n, memberId: 1n, appliedIndex: 1 };
  reply({
    kind: "welcome",
    version: LINK_VERSION,
    server: "intermediary",
    respondsToPings: true,
    ...ids,
  });
  return untyped(socket);
}

test.for([
  { status: "deadlineExceeded", code: "functionTimedOut", sockets: 1 },
  { status: "resourceExhausted", code: "requestTooManyRequests", sockets: 1 },
  { status: "resourceExhausted", code: "rateLimited", sockets: 1 },
  { status: "resourceExhausted", code: "limitExceeded", sockets: 3 },
] as const)("three watches that end as $code take $sockets sockets", async (each) => {
  const { status, code } = each;
  let sockets = 0;
  const openSocket = () => {
    sockets += 1;
    return refusingSocket(new RpcError(status, "refused", { code }));
  };
  const store = connect({
    edge: "http://127.0.0.1:1",
    transport: "socket",
    platform: { openSocket },
  });
  onTestFinished(() => store.close());
  for (const key of ["a", "b", "c"]) {
    await expect(store.watch(key)[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code });
  }
  expect(sockets).toBe(each.sockets);
});

test("a retired link closes when the member has ended its last watch", () => {
  const socket = Object.assign(new EventTarget(), { send() {}, close() {} });
  const greeting = { role: "client", token: "" } as const;
  const link = new LinkConnection(
    { name: "member" } as Endpoint,
    socket as unknown as SocketLike,
    greeting,
  );
  link.opened.catch(() => undefined);
  const flags = {
    progressNotify: false,
    noPut: false,
    noDelete: false,
    previousKv: false,
    fragment: false,
  };
  link.watch(
    { key: EMPTY, rangeEnd: EMPTY, startRevision: 0, watchId: 0n, ...flags },
    { response() {}, end() {} },
  );
  link.retire();
  expect(link.isDrained).toBe(false);
  const failure = linkFailure(rpcError("noLeader"), false);
  const data = joinFrames([encodeReplyFrame({ kind: "watchEnd", stream: 1, failure })]);
  socket.dispatchEvent(new MessageEvent("message", { data }));
  expect(link.isDrained).toBe(true);
});

test("after a live function's timeout, a voter that responds only to pings is left", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const error = new RpcError("deadlineExceeded", "no response", { code: "timeout" });
  const closed = vi.fn();
  const first = [Object.assign(refusingSocket(error), { close: closed })];
  const openSocket = () => first.pop() ?? refusingSocket(error);
  const store = connect({
    edge: "http://127.0.0.1:1",
    transport: "socket",
    platform: { openSocket },
  });
  onTestFinished(() => store.close());
  for (let round = 0; round < 3; round += 1) {
    const changes = store.watch("key")[Symbol.asyncIterator]();
    const ended = changes.next().catch(() => undefined);
    await vi.advanceTimersByTimeAsync(10_000);
    await ended;
  }
  expect(closed).toHaveBeenCalled();
});
