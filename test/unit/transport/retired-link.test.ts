/** A retired link must not keep its socket open for nothing. */
import { expect, test } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import type { Endpoint, SocketLike } from "../../../shared/transport/platform.ts";
import { LinkConnection } from "../../../shared/transport/link-connection.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";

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
