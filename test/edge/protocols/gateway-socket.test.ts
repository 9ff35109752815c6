/**
 * WebSockets of etcd's JSON gateway at the edge in workerd: who may open one, what is forwarded,
 * and what a client sees when its member dies. `api.test.ts` covers the calls themselves.
 */
import { once } from "node:events";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import type { ClientOptions } from "ws";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster, Member } from "../../support/processes/cluster.ts";
import { base64 } from "../../support/clients/json-api.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { PATIENT, answered, startWorkerd } from "../edge.ts";
import type { Edge } from "../edge.ts";
import { urlsOf } from "../suites/proxy-suite.ts";

const SECRET = "s3cret";
const LISTED = "https://app.example";

const key = await makeKey("HS256", "k1");

let cluster: Cluster;
let edge: Edge;
let guarded: Edge;

beforeAll(async () => {
  // The edge presents its secret to the members, so they need the same one.
  cluster = await startQuorate({ members: 3, env: { QUORATE_SECRET: SECRET } });
  edge = await startWorkerd(urlsOf(cluster), PATIENT);
  guarded = await startWorkerd(urlsOf(cluster), {
    QUORATE_SECRET: SECRET,
    QUORATE_ORIGINS: LISTED,
    QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
    QUORATE_MAX_WATCHES_PER_CALLER: "2",
    ...PATIENT,
  });
});

afterAll(async () => {
  await Promise.all([edge?.stop(), guarded?.stop()]);
  await cluster?.stop();
});

interface Handshake extends ClientOptions {
  readonly path?: string;
  readonly protocols?: string[];
}

function open(at: Edge, options: Handshake = {}): WebSocket {
  const url = `${(at.url ?? "").replace("http", "ws")}${options.path ?? "/v3/watch"}`;
  const socket = new WebSocket(url, options.protocols ?? [], options);
  socket.on("error", () => undefined);
  return socket;
}

/** The outcome of a handshake: the subprotocol, or the HTTP status of the refusal. */
function handshake(at: Edge, options: Handshake = {}): Promise<string | number | undefined> {
  const socket = open(at, options);
  return new Promise((resolve) => {
    socket.on("open", () => {
      resolve(socket.protocol);
      socket.terminate();
    });
    socket.on("unexpected-response", (request, response) => {
      resolve(response.statusCode);
      request.destroy();
    });
  });
}

test("a caller's watches count over all its sockets, until they are cancelled or closed", async () => {
  const token = await key.sign({ sub: "fan", exp: secondsFromNow(600), quorate: { read: ["k"] } });
  const connected = async (): Promise<WebSocket> => {
    const socket = open(guarded, { headers: { authorization: `Bearer ${token}` } });
    onTestFinished(() => socket.terminate());
    await once(socket, "open");
    return socket;
  };
  /** Resolves to the response, or to the reason for which the socket is closed. */
  const send = (socket: WebSocket, request: object): Promise<string> =>
    new Promise((resolve) => {
      socket.once("message", (data: Buffer) => resolve(data.toString()));
      socket.once("close", (_, reason) => resolve(reason.toString()));
      socket.send(JSON.stringify(request));
    });
  const watch = (socket: WebSocket, id: number): Promise<string> =>
    send(socket, { create_request: { key: base64("k"), watch_id: id } });
  const [first, second] = [await connected(), await connected()];
  expect(await watch(first, 1)).toContain('"created":true');
  expect(await watch(first, 1)).toContain('"canceled":true');
  expect(await watch(second, 1)).toContain('"created":true');
  expect(await watch(await connected(), 1)).toContain("QUORATE_MAX_WATCHES_PER_CALLER");
  expect(await send(first, { cancel_request: { watch_id: 1 } })).toContain('"canceled":true');
  expect(await watch(second, 2)).toContain('"created":true');
  // The edge closes this socket, and the client the next. Each releases its two watches.
  expect(await watch(second, 3)).toContain("QUORATE_MAX_WATCHES_PER_CALLER");
  for (let round = 0; round < 2; round += 1) {
    const watchTwice = async (): Promise<string> => {
      const socket = await connected();
      const response = await watch(socket, 1);
      const last = response.includes("created") ? await watch(socket, 2) : response;
      socket.terminate();
      return last;
    };
    await expect.poll(watchTwice, { timeout: 10_000 }).toContain('"created":true');
  }
});

test("a request that names a Node member goes to that member", async () => {
  const listed = await edge.fetch("/v3/cluster/member/list", { method: "POST", body: "{}" });
  const { members } = (await listed.json()) as { members: { ID: string; name: string }[] };
  expect(members).toHaveLength(3);
  for (const { ID, name } of members) {
    const id = BigInt(ID).toString(16);
    const init = { method: "POST", body: "{}", headers: { "x-quorate-member": id } };
    const status = await edge.fetch("/v3/maintenance/status", init);
    expect(await status.json()).toMatchObject({ header: { member_id: ID } });
    expect(await (await edge.fetch(`/metrics?member=${name}`)).text()).toContain(
      `etcd_server_id{server_id="${id}"} 1`,
    );
  }
  expect((await edge.fetch("/metrics?member=nobody")).status).toBe(404);
});

test("without a secret loopback may open one, pages of other origins may not", async () => {
  expect(await handshake(edge)).toBe("");
  expect(await handshake(edge, { origin: edge.url ?? "" })).toBe("");
  expect(await handshake(edge, { origin: "https://evil.example" })).toBe(403);
  expect(await handshake(edge, { headers: { host: "edge.example.com" } })).toBe(403);
});

test("with a secret, a caller may present it in a header or, as browsers can, in the subprotocols", async () => {
  const shown = { headers: { authorization: `Bearer ${SECRET}` } };
  expect(await handshake(guarded)).toBe(401);
  expect(await handshake(guarded, { headers: { authorization: "Bearer s3cres" } })).toBe(401);
  expect(await handshake(guarded, { protocols: ["Bearer", "s3cres"] })).toBe(401);
  expect(await handshake(guarded, shown)).toBe("");
  expect(await handshake(guarded, { protocols: ["Bearer", SECRET] })).toBe("Bearer");
  expect(await handshake(guarded, { ...shown, origin: "https://evil.example" })).toBe(403);
  const page = { protocols: ["Bearer", SECRET], origin: LISTED };
  expect(await handshake(guarded, page)).toBe("Bearer");
});

test("with no member reachable the response is a plain 503", async () => {
  const alone = await startWorkerd(["http://127.0.0.1:9"], { QUORATE_TIMEOUT_MS: "500" });
  try {
    expect(await handshake(alone)).toBe(503);
  } finally {
    await alone.stop();
  }
});

test("a unary call gets its response, and its connection closes", async () => {
  const socket = open(edge, { path: "/v3/kv/put" });
  socket.on("open", () => socket.send(JSON.stringify({ key: base64("k"), value: base64("v") })));
  const frames: string[] = [];
  socket.on("message", (data) => frames.push((data as Buffer).toString("utf8")));
  const code = await new Promise((resolve) => socket.on("close", resolve));
  expect(frames.map((frame) => JSON.parse(frame) as unknown)).toMatchObject([
    { header: { revision: expect.stringMatching(/^\d+$/) as unknown } },
  ]);
  expect(code).toBe(1000);
});

test("watches end when their member falls silent, by POST and by WebSocket", async () => {
  const member = cluster.members[0] as Member;
  const path = `/v3/watch?member=${member.name}`;
  const body = JSON.stringify({ create_request: { key: base64("quiet") } });
  const posted = await answered(() => edge.fetch(path, { method: "POST", body }));
  const socket = open(edge, { path });
  socket.on("open", () => socket.send(body));
  expect(String(await once(socket, "message"))).toContain('"created":true');
  process.kill(member.child.pid, "SIGSTOP");
  onTestFinished(() => void process.kill(member.child.pid, "SIGCONT"));
  for (const last of await Promise.all([posted.text(), once(socket, "message")])) {
    expect(String(last)).toMatch(/"code":14,.*stopped responding/);
  }
});

test("a watch closes when its member dies, and the next one goes to a live member", async () => {
  const watch = (): Promise<WebSocket> =>
    new Promise((resolve, reject) => {
      const socket = open(edge);
      socket.on("open", () => {
        socket.send(JSON.stringify({ create_request: { key: base64("w") } }));
      });
      socket.once("message", () => resolve(socket));
      socket.once("close", () => reject(new Error("closed before it was created")));
    });
  const watched = async (): Promise<WebSocket> => {
    let socket: WebSocket | undefined;
    // If the machine stalls, a live member may be skipped too.
    const tried = async (): Promise<string> => {
      socket = await watch();
      return "created";
    };
    await expect.poll(tried, { timeout: 60_000 }).toBe("created");
    return socket as WebSocket;
  };
  for (const member of cluster.members) {
    const socket = await watched();
    const closed = new Promise<number>((resolve) => socket.on("close", resolve));
    await member.kill();
    // The edge stays with the member that responded last. If that is not this one, the watch
    // continues.
    const outcome = await Promise.race([
      closed,
      new Promise<string>((resolve) => setTimeout(() => resolve("goes on"), 1000)),
    ]);
    expect([1000, 1006, 1012, "goes on"]).toContain(outcome);
    const next = await watched();
    next.terminate();
    socket.terminate();
    await member.start();
  }
});
