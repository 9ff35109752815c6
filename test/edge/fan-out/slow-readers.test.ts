/**
 * Backpressure on watches with slow readers: memory is bounded, other readers are served, and
 * nothing is lost.
 */
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { attachLink } from "../../support/peers/attach-link.ts";
import type { LinkListener } from "../../../node-runner/member/listeners/link-listener.ts";
import { EMPTY, prefixEnd, utf8 } from "../../../shared/base/bytes.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import { createApp } from "../../../worker/app.ts";
import { configOf } from "../../../worker/upstream/edge-config.ts";
import { Child } from "../../support/processes/child.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";
import { startWorkerd } from "../edge.ts";
import type { Edge } from "../edge.ts";
import { EventSourceReader } from "../event-source.ts";
import type { SentEvent } from "../event-source.ts";
import type { SlowReadersReport, SlowReadersTask } from "./slow-readers-child.ts";
import { READERS_BYTES_MAX, READER_BYTES_MAX } from "../../../worker/http/slow-readers.ts";

const MIB = 1024 * 1024;
const server = createServer();
const services = new MemoryServices();
let linkListener: LinkListener | undefined;
let peer: string;
const open: { stop(): unknown }[] = [];
/** This is long enough for a busy machine. */
const PATIENT = { timeout: 30_000 };

beforeAll(async () => {
  const { clusterId, memberId } = services;
  const rest = { secret: undefined, knowsCallers: false, origins: [] };
  linkListener = attachLink(server, services, { clusterId, memberId, ...rest });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  peer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(() => {
  linkListener?.close();
  server.closeAllConnections();
  server.close();
});

afterEach(async () => {
  for (const each of open.splice(0).toReversed()) await each.stop();
});

async function put(key: string, bytes: number): Promise<number> {
  const value = new Uint8Array(bytes).fill(120);
  const op = { kind: "put", key: utf8(key), value, lease: 0n } as const;
  const rest = { previousKv: false, ignoreValue: false, ignoreLease: false };
  const { header } = await services.kv.put({ ...op, ...rest }, OWN_CALL);
  return header.revision;
}

async function startEdge(variables: Record<string, string> = {}): Promise<Edge & { url: string }> {
  const edge = await startWorkerd([peer], variables);
  open.push(edge);
  return { ...edge, url: edge.url ?? "" };
}

test("2000 readers that stop reading: memory stays bounded, others are served, nothing is lost", async () => {
  const task: SlowReadersTask = {
    peer,
    slow: 2000,
    healthy: 10,
    writes: 24,
    valueBytes: 20 * 1024,
  };
  const child = await Child.start({
    command: process.execPath,
    args: ["--expose-gc", "--no-warnings", join(import.meta.dirname, "slow-readers-child.ts")],
    env: { SLOW_READERS: JSON.stringify(task) },
    readyText: " end",
    readyMilliseconds: 200_000,
  });
  const report = JSON.parse(/report (.*) end/.exec(child.log)?.[1] ?? "") as SlowReadersReport;
  await child.ended();
  const { grownMib, heldMib, waiting, written } = report;
  const sentMib = (task.slow * task.writes * task.valueBytes) / MIB;
  console.log(
    `2000 slow readers of ${Math.round(sentMib)} MiB: the edge grew by ${grownMib} MiB, ` +
      `held ${heldMib} MiB for ${waiting} of them`,
  );
  expect(heldMib * MIB).toBeLessThanOrEqual(READERS_BYTES_MAX);
  expect(waiting).toBeLessThan(task.slow);
  expect(grownMib).toBeLessThan(sentMib / 4);
  expect(written.length).toBe(task.writes);
  for (const seen of report.healthy) expect(seen).toEqual(written);
  expect(report.resumed).toEqual([written, written, written]);
});

test("a stalled reader of events gets an error with the position to resume from", async () => {
  const app = createApp();
  const env = { QUORATE_PEERS: peer, QUORATE_STALL_MS: "300" };
  const watch = async (at: object, id?: string): Promise<EventSourceReader> => {
    const headers = id === undefined ? {} : { "last-event-id": id };
    const request = new Request("http://127.0.0.1:8787/watch?prefix=stands/", { headers });
    return new EventSourceReader(await app.fetch(request, at));
  };
  const reader = await watch(env);
  const [ready] = await reader.take(1);
  const { readers } = configOf(env);
  const revisions: number[] = [];
  for (let each = 0; each < 12; each += 1) revisions.push(await put(`stands/${each}`, 10_000));
  await expect.poll(() => readers.ended, PATIENT).toBe(1);
  // The events that were buffered when the reader stalled come first.
  const heard: SentEvent[] = [];
  for (;;) {
    const event = await reader.next();
    if (event?.event === "put") heard.push(event);
    else {
      const problem = { status: 503, retryable: true, outcome: "none" };
      expect(event).toMatchObject({ event: "error", data: problem });
      expect(event?.id).toBe((heard.at(-1) ?? ready)?.id);
      break;
    }
  }
  expect(await reader.next()).toBeUndefined();
  expect(heard.length).toBeLessThan(revisions.length);
  const from = (heard.at(-1) ?? ready)?.id;
  // This reader gets the default stall timeout, because the machine may delay it.
  const again = await watch({ QUORATE_PEERS: peer }, from);
  await again.take(1);
  const rest = await again.take(revisions.length - heard.length);
  expect([...heard, ...rest].map(({ data }) => data["revision"])).toEqual(revisions);
  await again.close();
});

test("a WebSocket that acknowledges no sync is closed with 1013, and resumes by id", async () => {
  const strict = await startEdge({ QUORATE_STALL_MS: "500" });
  // This reader gets the default stall timeout, because the machine may delay it.
  const usual = await startEdge();
  const listen = (at: { url: string }, id = ""): { messages: Message[]; socket: WebSocket } => {
    const messages: Message[] = [];
    const socket = new WebSocket(`${at.url.replace("http", "ws")}/watch?prefix=still/${id}`);
    open.push({ stop: () => socket.terminate() });
    socket.on("error", () => undefined);
    socket.on("message", (data) => {
      const message = JSON.parse((data as Buffer).toString("utf8")) as Message;
      messages.push(message);
      if (at === usual && message.event === "sync") socket.send(message.id ?? "");
    });
    return { messages, socket };
  };
  const { messages, socket } = listen(strict);
  const closed = new Promise<number>((resolve) => socket.on("close", resolve));
  await expect.poll(() => messages.length, PATIENT).toBeGreaterThan(0);
  const revisions: number[] = [];
  for (let each = 0; each < 12; each += 1) revisions.push(await put(`still/${each}`, 30_000));
  expect(await closed).toBe(1013);
  const seen = messages.filter(({ event }) => event === "put");
  expect(seen.length).toBeLessThan(revisions.length);
  expect(messages.at(-1)).toMatchObject({ event: "error", data: { status: 503, retryable: true } });
  const resumed = listen(usual, `&lastEventId=${seen.at(-1)?.id ?? ""}`);
  const rest = (): Message[] => resumed.messages.filter(({ event }) => event === "put");
  await expect.poll(() => seen.length + rest().length, PATIENT).toBe(revisions.length);
  expect([...seen, ...rest()].map(({ data }) => data?.revision)).toEqual(revisions);
});

interface Message {
  readonly event: string;
  readonly id?: string;
  readonly data?: { readonly revision?: number };
}

test("a link client that sends no acknowledgements is closed with 1013, and the SDK's client is not", async () => {
  const { url } = await startEdge();
  const store = connect({ edge: url });
  open.push({ stop: () => store.close() });
  const watch = store.watch({ prefix: "flood/" });
  await watch.ready;
  const { socket, closed } = silentLink(url, "flood/");
  let received = 0;
  socket.on("message", (data) => {
    received += (data as Buffer).length;
  });
  await expect.poll(() => received, PATIENT).toBeGreaterThan(0);
  await expect.poll(() => services.openStreams, PATIENT).toBeGreaterThanOrEqual(2);
  const opened = services.calls.filter((call) => call === "watch").length;
  const bytes = MIB;
  const revisions: number[] = [];
  const events = watch[Symbol.asyncIterator]();
  // The writes go one by one, so that the reader that keeps up has room for each.
  while (revisions.length * bytes < READER_BYTES_MAX + 4 * MIB) {
    revisions.push(await put("flood/key", bytes));
    const next = await events.next();
    expect(next.done === true ? undefined : next.value.revision).toBe(revisions.at(-1));
  }
  expect((await closed).code).toBe(1013);
  expect(received).toBeGreaterThan(READER_BYTES_MAX / 2);
  expect(services.calls.filter((call) => call === "watch").length).toBe(opened);
});

/** A client that speaks the link protocol and watches a prefix, but never acknowledges. */
function silentLink(
  url: string,
  prefix: string,
): { socket: WebSocket; closed: Promise<{ code: number; reason: string }> } {
  const socket = new WebSocket(`${url.replace("http", "ws")}/link`);
  open.push({ stop: () => socket.terminate() });
  socket.on("error", () => undefined);
  const closed = new Promise<{ code: number; reason: string }>((resolve) => {
    socket.on("close", (code, reason) => resolve({ code, reason: reason.toString() }));
  });
  const greeting = { kind: "hello", version: LINK_VERSION, role: "client", token: "" } as const;
  const rangeEnd = prefixEnd(utf8(prefix)) ?? EMPTY;
  const create = { key: utf8(prefix), rangeEnd, startRevision: 0 };
  const plain = { noPut: false, noDelete: false, previousKv: false, fragment: false, watchId: 0n };
  const opening = [
    greeting,
    { kind: "watchOpen", stream: 1, requireLeader: true },
    { kind: "watchCreate", stream: 1, create: { ...create, ...plain, progressNotify: false } },
  ] as const;
  socket.on("open", () => socket.send(joinFrames(opening.map(encodeCallFrame))));
  return { socket, closed };
}

/**
 * The same client with acknowledgements, as the SDK sends them. `heard` collects the events'
 * revisions.
 */
function answeringLink(
  url: string,
  prefix: string,
): ReturnType<typeof silentLink> & { heard: number[]; syncs: () => number } {
  const link = silentLink(url, prefix);
  const heard: number[] = [];
  let syncs = 0;
  link.socket.on("message", (data) => {
    for (const frame of decodeReplyBatch(new Uint8Array(data as Buffer))) {
      if (frame.kind === "watchResponse") {
        heard.push(...frame.response.events.map(({ kv }) => kv.modRevision));
      } else if (frame.kind === "sync") {
        syncs += 1;
        link.socket.send(joinFrames([encodeCallFrame({ kind: "synced", number: frame.number })]));
      }
    }
  });
  return { ...link, heard, syncs: () => syncs };
}

test("readers over the isolate's total budget close themselves, and none is closed for another", async () => {
  const { url } = await startEdge();
  // A request that the runtime tears down while it holds buffers never runs again.
  const gone = Array.from({ length: 20 }, () => {
    const request = get(`${url}/watch?prefix=crowd/`, (response) => void response.pause());
    request.on("error", () => undefined);
    return request;
  });
  const names = ["1", "2", "3", "4", "5", "6"];
  const quick = answeringLink(url, "crowd/");
  const ends: string[] = [];
  for (const name of names) {
    const { closed } = silentLink(url, `crowd/${name}/`);
    void closed.then(({ code, reason }) => ends.push(`${name}: ${code} ${reason}`));
  }
  void quick.closed.then(({ code }) => ends.push(`quick: ${code}`));
  await expect.poll(() => services.openStreams, PATIENT).toBe(1 + names.length + gone.length);
  const written: number[] = [];
  const write = async (name: string): Promise<void> => {
    written.push(await put(`crowd/${name}/key`, MIB));
    await expect.poll(() => quick.heard.length, PATIENT).toBe(written.length);
  };
  await write("0");
  for (const request of gone) request.destroy();
  // No reader comes near the per-reader limit. They fill up one after another, so the reader that
  // needs room is never the one that has stalled longest.
  for (const name of names) {
    for (let each = 0; each < 7; each += 1) await write(name);
  }
  await expect.poll(() => ends.length, PATIENT).toBeGreaterThan(0);
  expect(ends.length).toBeLessThan(names.length);
  expect(ends).toEqual(ends.map((_, n) => `${names[n]}: 1013 too slow a reader: begin again`));
  // The healthy reader received everything on its first socket.
  expect(quick.heard).toEqual(written);
});

test("an idle link has traffic in both directions", async () => {
  // The edge pings its links at least as often as it checks for stalled readers.
  const { url } = await startEdge({ QUORATE_STALL_MS: "200" });
  const { syncs, closed } = answeringLink(url, "quiet/");
  await expect.poll(syncs, PATIENT).toBeGreaterThan(4);
  // A client that receives the pings and sends nothing is not a slow reader.
  const mute = silentLink(url, "quiet/");
  let muteHeard = 0;
  mute.socket.on("message", () => {
    muteHeard += 1;
  });
  await expect.poll(() => muteHeard, PATIENT).toBeGreaterThan(8);
  const ended = Promise.race([closed, mute.closed]);
  expect(await Promise.race([ended, Promise.resolve("open")])).toBe("open");
});

test("a client that sends faster than its member reads is closed with 1013 before the edge runs out of memory", async () => {
  const still = new WebSocketServer({ port: 0, host: "127.0.0.1" });
  open.push({ stop: () => still.close() });
  // Until the edge has passed the hello on, another limit applies to what it holds.
  const greeted = new Promise<void>((resolve) => {
    still.on("connection", (link) => {
      open.push({ stop: () => link.terminate() });
      link.once("message", () => resolve(link.pause()));
    });
  });
  await new Promise((resolve) => still.once("listening", resolve));
  const address = `http://127.0.0.1:${(still.address() as AddressInfo).port}`;
  const edge = await startWorkerd([address]);
  open.push(edge);
  const { socket, closed } = silentLink(edge.url ?? "", "none/");
  await greeted;
  const value = new Uint8Array(MIB);
  const put = { method: "put", op: { kind: "put", key: utf8("k"), value, lease: 0n } } as const;
  const rest = { previousKv: false, ignoreValue: false, ignoreLease: false };
  let sent = 0;
  const over = closed.then(({ code, reason }) => `${code} ${reason}`);
  const send = async (): Promise<void> => {
    while (socket.readyState === WebSocket.OPEN && sent < 200) {
      sent += 1;
      const request = { ...put, op: { ...put.op, ...rest } };
      const how = { timeoutMilliseconds: 0, requireLeader: true, identity: undefined };
      socket.send(joinFrames([encodeCallFrame({ kind: "call", id: sent, ...how, request })]));
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  };
  await send();
  expect(await over).toBe("1013 sends faster than its member reads");
});
