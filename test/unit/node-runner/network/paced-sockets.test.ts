/** The TLS dials of many clients in one process. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { setImmediate as iteration } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../../node-runner/client.ts";
import { openPacedSocket } from "../../../../node-runner/network/paced-sockets.ts";

test("the clients of one process make 16 TLS dials in an iteration, and all get their turn", async () => {
  const silent = createServer((socket) => socket.on("error", () => {}).resume()).listen(
    0,
    "127.0.0.1",
  );
  await once(silent, "listening");
  let dials = 0;
  const count = (): void => void (dials += 1);
  subscribe("http.client.request.created", count);
  const endpoints = [`https://127.0.0.1:${(silent.address() as AddressInfo).port}`];
  const stores = Array.from({ length: 40 }, () => connect({ endpoints, transport: "socket" }));
  onTestFinished(() => {
    unsubscribe("http.client.request.created", count);
    for (const store of stores) store.close();
    silent.close();
  });
  const seen = new Set<number>();
  let next = iteration();
  for (const store of stores) store.get("k").catch(() => {});
  for (let each = 0; each < 5; each += 1) {
    await next;
    seen.add(dials);
    next = iteration();
  }
  expect([...seen].filter(Boolean)).toEqual([16, 32, 40]);
});

test("a socket whose turn has come too late can be closed without an error listener", async () => {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const socket = await openPacedSocket(`wss://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const closed = new Promise((resolve) =>
    socket.addEventListener("close", ({ code }) => resolve(code)),
  );
  socket.close();
  expect(await closed).toBe(1006);
});
