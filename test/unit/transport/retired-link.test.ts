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
  type LinkWatchResponse,
} from "../../../shared/wire/link.ts";
import { untyped } from "../../support/untyped.ts";

const OTHER_STREAM = 1000;

const CREATED: LinkWatchResponse = {
  header: { revision: 2, raftTerm: 1 },
  watchId: 0n,
  created: true,
  canceled: false,
  compactRevision: 0,
  cancelReason: "",
  fragment: false,
  events: [],
};
const DELETED = {
  method: "deleteRange",
  header: CREATED.header,
  deleted: 0,
  previous: [],
} as const;
const kv = { key: EMPTY, value: EMPTY, lease: 0n, createRevision: 2, modRevision: 2, version: 1 };

/** What a server sends before it ends the watch on this stream. */
const PRELUDES = {
  nothing: () => [],
  "its start": (stream: number) => [{ stream, response: CREATED }],
  "another's event": () => {
    const events = [{ type: "put", kv, previous: undefined }] as const;
    return [{ stream: OTHER_STREAM, response: { ...CREATED, created: false, events } }];
  },
};

/** Returns a socket whose server ends each watch with `error`. It responds to pings and deletes. */
function refusingSocket(error: RpcError, after: keyof typeof PRELUDES): SocketLike {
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
      if (frame.kind === "call") reply({ kind: "result", id: frame.id, response: DELETED });
      if (frame.kind !== "watchOpen") continue;
      for (const each of PRELUDES[after](frame.stream)) reply({ kind: "watchResponse", ...each });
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
  // A member may have hung since a result. One that can't reach its leader even delivers events.
  { status: "deadlineExceeded", code: "functionTimedOut", after: "its start", sockets: 3 },
  { status: "deadlineExceeded", code: "functionTimedOut", after: "nothing", sockets: 3 },
  { status: "deadlineExceeded", code: "functionTimedOut", after: "another's event", sockets: 3 },
  { status: "resourceExhausted", code: "requestTooManyRequests", after: "nothing", sockets: 1 },
  { status: "resourceExhausted", code: "rateLimited", after: "nothing", sockets: 1 },
  { status: "resourceExhausted", code: "limitExceeded", after: "its start", sockets: 3 },
] as const)("three watches that end as $code after $after take $sockets sockets", async (each) => {
  const { status, code, after } = each;
  let sockets = 0;
  const openSocket = () => {
    sockets += 1;
    return refusingSocket(new RpcError(status, "refused", { code }), after);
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

test("a timeout keeps a socket that completes writes", async () => {
  const error = new RpcError("deadlineExceeded", "too slow", { code: "functionTimedOut" });
  const openSocket = vi.fn(() => refusingSocket(error, "nothing"));
  const store = connect({
    edge: "http://127.0.0.1:1",
    transport: "socket",
    platform: { openSocket },
  });
  onTestFinished(() => store.close());
  for (const key of ["a", "b", "c"]) {
    await store.delete(key);
    await expect(store.watch(key)[Symbol.asyncIterator]().next()).rejects.toThrow("too slow");
  }
  expect(openSocket).toHaveBeenCalledTimes(1);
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
