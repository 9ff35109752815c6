/** When a watch's end retires its link, and that a retired link doesn't keep its socket open for nothing. */
import { expect, onTestFinished, test } from "vitest";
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

/** The stream of the events that a busy server goes on delivering. */
const OTHER_STREAM = 1000;

function responseWith(events: LinkWatchResponse["events"]): LinkWatchResponse {
  const flags = { created: false, canceled: false, fragment: false };
  const header = { revision: 2, raftTerm: 1 };
  return { header, watchId: 0n, compactRevision: 0, cancelReason: "", events, ...flags };
}

const revisions = { createRevision: 2, modRevision: 2, version: 1 };
const kv = { key: EMPTY, value: EMPTY, lease: 0n, ...revisions };
const SIGNS_OF_LIFE = {
  nothing: undefined,
  progress: responseWith([]),
  events: responseWith([{ type: "put", kv, previous: undefined }]),
};

/** Returns a socket whose server ends each watch with `error`, after it has sent `response` to another. */
function refusingSocket(error: RpcError, response?: LinkWatchResponse): SocketLike {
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
      if (response) reply({ kind: "watchResponse", stream: OTHER_STREAM, response });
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
  { status: "deadlineExceeded", code: "functionTimedOut", beside: "events", sockets: 1 },
  // A member that can't reach its leader still responds to pings, and reports progress.
  { status: "deadlineExceeded", code: "functionTimedOut", beside: "nothing", sockets: 3 },
  { status: "deadlineExceeded", code: "functionTimedOut", beside: "progress", sockets: 3 },
  { status: "resourceExhausted", code: "requestTooManyRequests", beside: "nothing", sockets: 1 },
  { status: "resourceExhausted", code: "rateLimited", beside: "nothing", sockets: 1 },
  { status: "resourceExhausted", code: "limitExceeded", beside: "events", sockets: 3 },
] as const)(
  "three watches that end as $code beside $beside take $sockets sockets",
  async (each) => {
    const { status, code, beside } = each;
    let sockets = 0;
    const openSocket = () => {
      sockets += 1;
      return refusingSocket(new RpcError(status, "refused", { code }), SIGNS_OF_LIFE[beside]);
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
  },
);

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
