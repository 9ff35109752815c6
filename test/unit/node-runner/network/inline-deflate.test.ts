/** A link's socket on Node, at a server that compresses every message as a Worker does. */
import { hash } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { setImmediate as iteration } from "node:timers/promises";
import { constants, deflateRawSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { WebSocketServer, type PerMessageDeflateOptions, type WebSocket } from "ws";
import { openLinkSocket } from "../../../../node-runner/network/link-socket.ts";

async function openLink(options: PerMessageDeflateOptions = {}) {
  const perMessageDeflate = { threshold: 0, ...options };
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0, perMessageDeflate });
  await once(server, "listening");
  const socket = openLinkSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  onTestFinished(() => {
    socket.close();
    server.close();
  });
  const received: string[] = [];
  const errors: unknown[] = [];
  socket.addEventListener("message", ({ data }) => received.push(String(data)));
  socket.addEventListener("error", ({ message }) => errors.push(message));
  const opened = new Promise<void>((resolve) => socket.addEventListener("open", resolve));
  const [link, request] = (await once(server, "connection")) as [WebSocket, IncomingMessage];
  await opened;
  return { socket, link, wire: request.socket, received, errors };
}

/** Returns a text that repeats no part of itself. */
function textOf(name: string, length: number): string {
  const parts = Array.from({ length: Math.ceil(length / 44) }, (_, index) =>
    hash("sha256", `${name} ${index}`, "base64"),
  );
  return parts.join("").slice(0, length);
}

/** Returns an unmasked binary frame with the bit that marks it as compressed. */
function frameOf(payload: Buffer): Buffer {
  if (payload.length < 126) return Buffer.from([0xc2, payload.length, ...payload]);
  const head = Buffer.alloc(10);
  head.set([0xc2, 127]);
  head.writeBigUInt64BE(BigInt(payload.length), 2);
  return Buffer.concat([head, payload]);
}

function deflated(data: string | Buffer): Buffer {
  return deflateRawSync(data, { finishFlush: constants.Z_SYNC_FLUSH }).subarray(0, -4);
}

test("5000 messages that arrive together are read within a few iterations of the event loop", async () => {
  const { wire, received } = await openLink();
  const sent = Array.from({ length: 5000 }, (_, index) => `${index}`);
  wire.write(Buffer.concat(sent.map((each) => frameOf(deflated(each)))));
  const deadline = performance.now() + 10_000;
  while (received.length === 0 && performance.now() < deadline) await iteration();
  for (let each = 0; each < 100; each += 1) await iteration();
  expect(received).toEqual(sent);
});

test("compressed messages leave at once, without a turn in the thread pool", async () => {
  const { socket, link } = await openLink();
  const arrived: string[] = [];
  link.on("message", (data: Buffer) => arrived.push(data.toString()));
  const sent = ["a", "b", "c"].map((name) => name.repeat(5000));
  for (const each of sent) socket.send(Buffer.from(each));
  expect(socket.bufferedAmount).toBe(0);
  await expect.poll(() => arrived).toEqual(sent);
});

test("messages that refer back to earlier ones arrive whole, also in fragments", async () => {
  const { socket, link, received } = await openLink();
  const [long, short] = [textOf("long", 100_000), textOf("short", 300)];
  const sent = [short, "", long, long.slice(-30_000), short, short, long.slice(-20_000)];
  for (const each of sent) {
    link.send(each.slice(0, 100), { fin: false });
    link.send(each.slice(100));
  }
  await expect.poll(() => received).toEqual(sent);
  // The repeated parts have cost almost nothing, so the server did refer back.
  expect(socket.receivedBytes).toBeLessThan(90_000);
});

test("a server that asks for a small window can read what is sent", async () => {
  const { socket, link } = await openLink({ clientMaxWindowBits: 9 });
  const sent = textOf("repeated", 20_000).repeat(3);
  socket.send(Buffer.from(sent));
  expect(String(await once(link, "message").then(([data]) => data as Buffer))).toBe(sent);
});

test.for([
  { fault: "is no deflate stream", payload: () => Buffer.from([0xff, 0xff]), error: /invalid/ },
  {
    fault: "inflates to over 100 MiB",
    payload: () => deflated(Buffer.alloc(101 * 1024 * 1024)),
    error: /larger than/,
  },
])("a message that $fault fails the socket", async ({ payload, error }) => {
  const { wire, received, errors } = await openLink();
  wire.write(frameOf(payload()));
  await expect.poll(() => errors).toEqual([expect.stringMatching(error)]);
  expect(received).toEqual([]);
});
