/** The TLS dials of many clients in one process. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as createHttpsServer } from "node:https";
import { createServer, type AddressInfo, type Server } from "node:net";
import { setImmediate as iteration } from "node:timers/promises";
import { TLSSocket } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { WebSocketServer } from "ws";
import { connect } from "../../../../node-runner/client.ts";
import { openPacedSocket } from "../../../../node-runner/network/paced-sockets.ts";
import type { SocketLike } from "../../../../shared/transport/platform.ts";
import { trustedAuthority } from "../../../support/processes/secured-cluster.ts";

async function portOf(server: Server): Promise<number> {
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

function silentPort(): Promise<number> {
  return portOf(createServer((socket) => socket.on("error", () => {}).resume()));
}

/** Returns the numbers of TCP connections that have begun by each of the next iterations, without repeats. */
async function dialsByIteration(start: () => void): Promise<number[]> {
  let dials = 0;
  const count = (): void => void (dials += 1);
  subscribe("net.client.socket", count);
  const seen = new Set<number>();
  let next = iteration();
  start();
  for (let each = 0; each < 8; each += 1) {
    await next;
    seen.add(dials);
    next = iteration();
  }
  unsubscribe("net.client.socket", count);
  return [...seen].filter(Boolean);
}

function openMany(url: string, length: number): SocketLike[] {
  const sockets = Array.from({ length }, () => openPacedSocket(url));
  onTestFinished(() => {
    for (const socket of sockets) socket.close();
  });
  return sockets;
}

/** Returns the socket's first message, or the text of its error. */
function firstWordOf(socket: SocketLike): Promise<unknown> {
  return new Promise((resolve) => {
    socket.addEventListener("message", ({ data }) => resolve(data));
    socket.addEventListener("error", ({ message }) => resolve(message));
  });
}

test("the clients of one process make 16 TLS dials in an iteration, and all get their turn", async () => {
  const endpoints = [`https://127.0.0.1:${await silentPort()}`];
  const stores = Array.from({ length: 40 }, () => connect({ endpoints, transport: "socket" }));
  onTestFinished(() => {
    for (const store of stores) store.close();
  });
  const dials = await dialsByIteration(() => {
    for (const store of stores) store.get("k").catch(() => {});
  });
  expect(dials).toEqual([16, 32, 40]);
});

test("sockets that are closed while they wait cost no dial, and delay no other", async () => {
  const url = `wss://127.0.0.1:${await silentPort()}`;
  const dials = await dialsByIteration(() => {
    for (const socket of openMany(url, 100).slice(16, 95)) socket.close();
  });
  expect(dials).toEqual([16, 21]);
});

test.for([
  { position: "first", index: 0 },
  { position: "waiting", index: 16 },
])("the $position socket can be closed without an error listener", async ({ index }) => {
  const socket = openMany(`wss://127.0.0.1:${await silentPort()}`, 17)[index] as SocketLike;
  const closed = new Promise((resolve) =>
    socket.addEventListener("close", ({ code }) => resolve(code)),
  );
  socket.close();
  expect(await closed).toBe(1006);
  await iteration();
});

test.for([
  { host: "localhost", certified: "localhost", word: /^SNI localhost$/ },
  { host: "127.0.0.1", certified: "127.0.0.1", word: /^SNI false$/ },
  { host: "127.0.0.1", certified: "localhost", word: /does not match certificate's altnames/ },
])(
  "a socket that has waited names and verifies $host like the others, with a certificate for $certified",
  async ({ host, certified, word }) => {
    const { cert, key } = await (await trustedAuthority()).issue("member", [certified]);
    const server = createHttpsServer({ cert: readFileSync(cert), key: readFileSync(key) });
    new WebSocketServer({ server }).on("connection", (link, { socket }) =>
      link.send(socket instanceof TLSSocket ? `SNI ${socket.servername}` : "no TLS"),
    );
    const sockets = openMany(`wss://${host}:${await portOf(server)}`, 17);
    expect(sockets[16]?.turn).toBeDefined();
    const words = await Promise.all(sockets.map(firstWordOf));
    expect([...new Set(words)]).toEqual([expect.stringMatching(word)]);
  },
);
