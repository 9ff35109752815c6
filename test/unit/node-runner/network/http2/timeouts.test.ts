/** What a connection may leave unfinished, and for how long. The server's sweep is driven by hand. */
import { Socket } from "node:net";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { GrpcServer } from "../../../../../node-runner/network/grpc/server.ts";
import {
  HTTP2_LINGER_SECONDS,
  Http2Connection,
  SERVER_HELD_BYTES_MAX,
} from "../../../../../node-runner/network/http2/connection.ts";
import { ERROR, FLAG, FRAME, PREFACE } from "../../../../../node-runner/network/http2/protocol.ts";
import {
  PINGS_BURST,
  PINGS_PER_SECOND,
} from "../../../../../node-runner/network/http2/flood-guard.ts";
import { startEchoServer, type EchoServer } from "../grpc/echo-server.ts";
import { CALL, GET, RawClient, block, call, data, frame } from "./raw-client.ts";
import { grpcMessage, headers } from "./raw-client.ts";
import {
  CONNECTION_HELD_BYTES_MAX,
  HANDSHAKE_SECONDS,
} from "../../../../../node-runner/network/http2/limits.ts";

let server: EchoServer;

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  server = await startEchoServer({ http2: { keepaliveSeconds: 30, keepaliveTimeoutSeconds: 20 } });
});
afterEach(async () => {
  await server[Symbol.asyncDispose]();
  vi.useRealTimers();
});

const HANDSHAKE = HANDSHAKE_SECONDS;

/** Lets the sweep see `seconds` pass. */
function pass(seconds: number): void {
  vi.advanceTimersByTime(seconds * 1000);
}

/** Proves that everything sent on other connections before has been read. */
async function settle(): Promise<void> {
  const other = await RawClient.open(server.port);
  await other.settled("settled");
  other.close();
}

test("a client that sends nothing is disconnected", async () => {
  const client = await RawClient.bare(server.port);
  await settle();
  pass(HANDSHAKE - 1);
  expect(client.isClosed).toBe(false);
  pass(3);
  await client.ended();
});

test("a preface that stops half-way ends the connection", async () => {
  const client = await RawClient.bare(server.port);
  client.send(PREFACE.subarray(0, 10));
  await client.next(({ type }) => type === FRAME.settings);
  pass(HANDSHAKE + 1);
  expect(await client.goaway()).toBe(ERROR.enhanceYourCalm);
  await client.ended();
});

test("a header block that stops half-way ends the connection; a quiet one may stay", async () => {
  const client = await RawClient.open(server.port);
  const quiet = await RawClient.open(server.port);
  await client.settled("open");
  pass(HANDSHAKE - 1);
  client.send(frame(FRAME.headers, FLAG.endStream, 1, block(GET)));
  await quiet.settled("quiet");
  await settle();
  pass(HANDSHAKE + 1);
  expect(await client.goaway()).toBe(ERROR.enhanceYourCalm);
  quiet.send(call(1));
  expect(await quiet.grpcStatus(1)).toBe("0");
  quiet.close();
});

test("an idle connection is pinged; it stays open only if it responds", async () => {
  const client = await RawClient.open(server.port);
  await client.settled("open");
  const isPing = ({ type, flags }: { type: number; flags: number }): boolean =>
    type === FRAME.ping && flags === 0;
  pass(30);
  const ping = await client.next(isPing);
  client.send(frame(FRAME.ping, FLAG.ack, 0, ping.payload));
  await client.settled("answered");
  pass(49);
  client.send(call(1));
  expect(await client.grpcStatus(1)).toBe("0");
  expect(client.frames.filter(isPing)).toHaveLength(2);
  pass(50);
  await client.ended();
});

test("the response to an earlier ping doesn't prove that a client has read the GOAWAY", async () => {
  const client = await RawClient.open(server.port);
  await client.settled("open");
  pass(30);
  const earlier = await client.next(({ type, flags }) => type === FRAME.ping && flags === 0);
  const closed = server.server.close(60_000);
  await client.next(({ type }) => type === FRAME.goaway);
  client.send(frame(FRAME.ping, FLAG.ack, 0, earlier.payload), call(1));
  expect(await client.grpcStatus(1)).toBe("0");
  client.close();
  await closed;
});

test("a failed connection whose client doesn't close is destroyed", async () => {
  const client = await RawClient.open(server.port);
  client.socket.allowHalfOpen = true;
  client.send(frame(FRAME.data, 0, 0));
  await client.goaway();
  expect(server.server.connectionCount).toBe(1);
  pass(HTTP2_LINGER_SECONDS + 1);
  expect(server.server.connectionCount).toBe(0);
  client.close();
});

test("flood budgets refill over time", async () => {
  const client = await RawClient.open(server.port);
  const pings = Array.from({ length: PINGS_BURST - 10 }, () =>
    frame(FRAME.ping, 0, 0, Buffer.alloc(8)),
  );
  client.send(...pings);
  await client.settled("spent");
  pass(1);
  client.send(...pings.slice(0, PINGS_PER_SECOND));
  await client.settled("more");
  expect(client.of(FRAME.goaway)).toHaveLength(0);
  client.send(...pings.slice(0, 20));
  expect(await client.goaway()).toBe(ERROR.enhanceYourCalm);
});

test("unfinished messages are bounded for all connections together", () => {
  const held = { bytes: 0 };
  const connections = Array.from({ length: 6 }, () => {
    return new Http2Connection(new Socket(), {
      onStream: () => ({ onData() {}, onEnd() {}, onWritable() {}, onReset() {} }),
      onClose() {},
      streamsMax: 1,
      held,
      keepaliveSeconds: 1,
      keepaliveTimeoutSeconds: 1,
    });
  });
  const share = CONNECTION_HELD_BYTES_MAX - 1;
  const fitting = Math.floor(SERVER_HELD_BYTES_MAX / share);
  const answers = connections.map((connection) => connection.hold(share));
  expect(answers).toEqual(connections.map((_, place) => place < fitting));
  expect(fitting).toBeLessThan(6);
  for (const connection of connections) connection.destroy();
});

test("a whole message counts, too, until the client has ended its request", () => {
  const held = { bytes: 0 };
  let served = 0;
  const grpc = new GrpcServer({
    services: {
      "test.Echo": {
        Echo: {
          kind: "unary",
          decode: (bytes) => bytes,
          encode: () => Buffer.alloc(0),
          handle: () => (served += 1),
        },
      },
    },
  });
  const connection = new Http2Connection(new Socket(), {
    onStream: (stream, own) => grpc.accept(stream, own),
    onClose() {},
    streamsMax: 10,
    held,
    keepaliveSeconds: 1,
    keepaliveTimeoutSeconds: 1,
  });
  const message = Buffer.alloc(1000);
  connection.receive(Buffer.concat([PREFACE, frame(FRAME.settings, 0, 0)]));
  connection.receive(Buffer.concat([headers(1, CALL), data(1, grpcMessage(message))]));
  connection.receive(Buffer.concat([headers(3, CALL), data(3, grpcMessage(message))]));
  expect(held.bytes).toBe(2000);
  connection.receive(data(1, "", FLAG.endStream));
  expect(held.bytes).toBe(1000);
  // Others hold more than there is: that is no reason to refuse one who has ended.
  held.bytes += SERVER_HELD_BYTES_MAX;
  connection.receive(data(3, "", FLAG.endStream));
  expect([served, held.bytes]).toEqual([2, SERVER_HELD_BYTES_MAX]);
  connection.destroy();
});
