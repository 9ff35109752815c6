/**
 * Tests `quorate/client` on Node: errors say why no member is reachable, and a silent member
 * doesn't block the exit.
 */
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { createServer, type AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { WebSocketServer } from "ws";
import { connect } from "../../../node-runner/client.ts";
import { openLinkSocket } from "../../../node-runner/network/link-socket.ts";

test("the error of a call says why no member can be reached", async () => {
  const port = createServer().listen(0, "127.0.0.1");
  await once(port, "listening");
  const endpoints = `http://127.0.0.1:${(port.address() as AddressInfo).port}`;
  port.close();
  const store = connect({ endpoints, timeoutMilliseconds: 2000 });
  await expect(store.get("a")).rejects.toThrow("ECONNREFUSED");
  store.close();
});

test.each([
  ["a reason", '{"title":"set QUORATE_PEERS"}', /HTTP 400: set QUORATE_PEERS$/],
  ["a proxy's page", "<html>".repeat(100_000), /HTTP 400$/],
  ["a body that never ends", undefined, /HTTP 400$/],
])("the error of an upgrade that is refused with %s", async (_name, body, expected) => {
  const server = createHttpServer((_request, response) => {
    response.writeHead(400).flushHeaders();
    if (body !== undefined) response.end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const endpoints = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const socket = openLinkSocket(endpoints);
  const errors: unknown[] = [];
  socket.addEventListener("error", ({ message }) => void errors.push(message));
  await new Promise((resolve) => socket.addEventListener("close", resolve));
  expect(errors[0]).toMatch(expected);
  await once(server.close(), "close");
});

test.each([
  { bytes: 500, isCompressed: false },
  { bytes: 50_000, isCompressed: true },
])("a message of $bytes bytes is compressed: $isCompressed", async ({ bytes, isCompressed }) => {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0, perMessageDeflate: true });
  await once(server, "listening");
  const socket = openLinkSocket(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  socket.addEventListener("open", () => socket.send(new Uint8Array(bytes)));
  const [link, request] = await once(server, "connection");
  const before = request.socket.bytesRead;
  await once(link, "message");
  expect(request.socket.bytesRead - before < bytes).toBe(isCompressed);
  socket.close();
  await new Promise((closed) => server.close(closed));
});

test("a socket counts the bytes of a message that is still incomplete", async () => {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  await once(server, "listening");
  server.on("connection", (link) => link.send(new Uint8Array(50_000), { fin: false }));
  const socket = openLinkSocket(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  await expect.poll(() => socket.receivedBytes ?? 0).toBeGreaterThan(50_000);
  socket.close();
  await new Promise((closed) => server.close(closed));
});

test("a service binding opens the WebSockets too", async () => {
  const upgrades: unknown[] = [];
  const fetch = (_url: string, { headers }: { headers: Record<string, string> }) => {
    upgrades.push(headers["upgrade"]);
    return Promise.resolve(new Response(null, { status: 503 }));
  };
  await using store = connect({ fetcher: { fetch } });
  store.get("a").catch(() => undefined);
  await expect.poll(() => upgrades).toContain("websocket");
});
