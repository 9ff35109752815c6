/**
 * What `quorate/proxy` adds to the edge: a base path, the caller's address, Lambda's adapter, the
 * gateway's WebSockets, and the client's fallback where the runtime has no WebSockets. It also tests
 * the binding that reaches members in a private network, in workerd.
 */
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import type { Server } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { createConnection, type AddressInfo } from "node:net";
import { join } from "node:path";
import { serve } from "@hono/node-server";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { connect as connectOnNode } from "../../../node-runner/client.ts";
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { CompactedError, connect, put } from "../../../shared/sdk/client/index.ts";
import type { WatchEvent } from "../../../shared/sdk/client/index.ts";
import { replicate } from "../../../shared/sdk/replica/index.ts";
import { JWT_LEEWAY_MILLISECONDS } from "../../../worker/auth/jwt.ts";
import { createProxy } from "../../../worker/proxy/index.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import type { TokenKey } from "../../support/clients/tokens.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster, Member } from "../../support/processes/cluster.ts";
import { problemOf } from "../edge.ts";

const SECRET = "s3cret";
const headers = { authorization: `Bearer ${SECRET}` };

let cluster: Cluster;
let key: TokenKey;
let settings: Record<string, string>;

beforeAll(async () => {
  cluster = await startQuorate({ env: { QUORATE_SECRET: SECRET } });
  key = await makeKey("HS256", "k");
  settings = {
    QUORATE_PEERS: `http://${cluster.addresses[0]}`,
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
    QUORATE_TIMEOUT_MS: "30000",
  };
});
afterAll(() => cluster?.stop());

async function take<Value>(
  events: AsyncIterator<WatchEvent<Value>>,
  count: number,
): Promise<WatchEvent<Value>[]> {
  const taken: WatchEvent<Value>[] = [];
  while (taken.length < count) taken.push((await events.next()).value as WatchEvent<Value>);
  return taken;
}

describe("a route handler without WebSockets, below a path", () => {
  let server: Server;
  let edge: string;
  beforeAll(async () => {
    const proxy = createProxy(settings, { basePath: "/api/store" });
    // This is how Next.js calls a handler.
    const fetch = (request: Request) => proxy.fetch(request, { params: {} });
    server = serve({
      fetch,
      port: 0,
      hostname: "127.0.0.1",
      overrideGlobalObjects: false,
    }) as Server;
    await once(server, "listening");
    edge = `http://127.0.0.1:${(server.address() as AddressInfo).port}/api/store`;
  });
  afterAll(() => server.close().closeAllConnections());

  test("keys keep their encoding, and other paths are not found", async () => {
    await fetch(`${edge}/kv/a%2Fb%FF`, { method: "PUT", body: "x", headers });
    expect(await (await fetch(`${edge}/kv?encoding=hex&key=612f62ff`, { headers })).text()).toBe(
      "x",
    );
    await problemOf(await fetch(`${edge}s/kv/a`, { headers }), 404);
  });

  test("the URLs of a lease and of a watch have the path", async () => {
    const json = { ...headers, "content-type": "application/json" };
    const lease = await fetch(`${edge}/lease`, {
      method: "POST",
      body: '{"ttl":60}',
      headers: json,
    });
    const location = new URL(lease.headers.get("location") ?? "", edge);
    expect((await fetch(location, { headers })).status).toBe(200);

    const secret = "a secret that is long enough to sign tickets";
    const proxy = createProxy({ ...settings, QUORATE_SECRET: secret }, { basePath: "/api/store" });
    const init = { method: "POST", headers: { authorization: `Bearer ${secret}` } };
    const offered = await proxy.fetch(new Request(`${edge}/watch?key=a`, init));
    expect(await offered.json()).toEqual({ url: expect.stringMatching(/^\/api\/store\/watch\?/) });
  });

  test("a local replica doesn't wait for progress that it can't request", async () => {
    let posts = 0;
    await using store = connect({
      edge,
      token: SECRET,
      platform: {
        fetch(url, init) {
          posts += 1;
          return fetch(url, init);
        },
      },
    });
    await store.put("copied/a", "1");
    await using near = await replicate(store, { prefix: "copied/" });
    await store.put("elsewhere", "");
    const postsFor = async (consistency: "linearizable" | "serializable"): Promise<number> => {
      const before = posts;
      expect((await near.get("copied/a", { consistency }))?.value).toBe("1");
      return posts - before;
    };
    // A wait begins with a request of its own. The replica's probes may add one now and then.
    await expect.poll(() => postsFor("linearizable"), { timeout: 5000 }).toBe(1);
    await expect.poll(() => postsFor("serializable")).toBe(0);
  });

  test.each([
    ["edge", () => connect({ edge, token: SECRET })],
    ["edge, by POST", () => connect({ edge, token: SECRET, transport: "post" })],
    ["endpoints, on Node", () => connectOnNode({ endpoints: edge, token: SECRET })],
  ])("a client falls back, and sees a transaction as one change (%s)", async (prefix, open) => {
    await using store = open();
    const watch = store.watch({ prefix });
    await watch.ready;
    const { revision } = await store.txn({ do: [put(`${prefix}1`, "a"), put(`${prefix}2`, "b")] });
    expect(await take(watch[Symbol.asyncIterator](), 2)).toMatchObject([
      { key: `${prefix}1`, revision, more: true },
      { key: `${prefix}2`, revision, more: false },
    ]);
    expect(store.connection.state).toBe("connected");
  });

  test("a client that demands sockets doesn't fall back", async () => {
    await using store = connectOnNode({ edge, token: SECRET, transport: "socket" });
    await expect(store.get("a", { timeoutMilliseconds: 1000 })).rejects.toMatchObject({
      status: "unavailable",
    });
  });

  test("a watch has no gap after broken streams and a backlog, and ends with its client", async () => {
    await using store = connect({ edge, token: SECRET });
    const watch = store.watch({ prefix: "gap/" });
    const events = watch[Symbol.asyncIterator]();
    await watch.ready;
    const revisions: number[] = [];
    for (let number = 0; number < 30; number += 1) {
      if (number % 10 === 5) server.closeAllConnections();
      revisions.push((await store.put(`gap/${number}`, "x".repeat(50_000))).revision);
    }
    expect((await take(events, 30)).map(({ revision }) => revision)).toEqual(revisions);
    const replay = store.watch({ prefix: "gap/" }, { fromRevision: revisions[0] });
    const replayed = await take(replay[Symbol.asyncIterator](), 30);
    expect(replayed.map(({ revision }) => revision)).toEqual(revisions);
    const next = events.next();
    store.close();
    expect((await next).done).toBe(true);
  });

  test("a watch is refused as over a socket: wrong token, no permission, compacted", async () => {
    await using admin = connect({ edge, token: SECRET });
    await admin.compact((await admin.put("compacted", "")).revision);
    await expect(admin.watch("a", { fromRevision: 1 }).ready).rejects.toThrow(CompactedError);
    await using stranger = connect({ edge, token: "wrong" });
    await expect(stranger.watch("a").ready).rejects.toMatchObject({ status: "unauthenticated" });
    const token = await key.sign({
      sub: "a",
      exp: secondsFromNow(600),
      quorate: { read: ["app/"] },
    });
    await using tenant = connect({ edge, token });
    await expect(tenant.watch("other").ready).rejects.toMatchObject({ status: "permissionDenied" });
  });

  test("a watch ends when its token expires, and continues with the next one", async () => {
    let issued = 0;
    const token = (): Promise<string> => {
      issued += 1;
      return key.sign({
        sub: "a",
        exp: secondsFromNow(3 - JWT_LEEWAY_MILLISECONDS / 1000),
        quorate: { read: ["app/"] },
      });
    };
    await using tenant = connect({ edge, token });
    await using admin = connect({ edge, token: SECRET });
    const watch = tenant.watch("app/a");
    await watch.ready;
    const before = issued;
    await expect.poll(() => issued, { timeout: 30_000 }).toBeGreaterThan(before);
    const { revision } = await admin.put("app/a", "");
    expect(await take(watch[Symbol.asyncIterator](), 1)).toMatchObject([{ revision }]);
  });
});

test("without a secret, only the connection's address makes a caller local", async () => {
  const proxy = createProxy({ QUORATE_PEERS: "http://127.0.0.1:9", PEER: "unrelated" });
  const status = async (runtime: unknown): Promise<number> => {
    const init = { headers: { "cf-connecting-ip": "127.0.0.1" } };
    return (await proxy.fetch(new Request("http://localhost/openapi.json", init), runtime)).status;
  };
  const from = (remoteAddress: string): object => ({ incoming: { socket: { remoteAddress } } });
  expect(await status(undefined)).toBe(403);
  expect(await status(from("192.0.2.1"))).toBe(403);
  expect(await status(from("::ffff:127.0.0.1"))).toBe(200);
});

interface LambdaAdapter {
  handle: (
    app: object,
  ) => (event: object) => Promise<{ body: string; isBase64Encoded: boolean; statusCode: number }>;
}

test.each(["@hono/aws-lambda", "hono-4/aws-lambda"])(
  "%s carries the client's calls",
  async (adapter) => {
    const { handle } = (await import(adapter)) as LambdaAdapter;
    const handler = handle(createProxy(settings));
    await using store = connect({
      edge: "https://function.invalid",
      token: SECRET,
      transport: "post",
      platform: {
        async fetch(url, init) {
          const result = await handler({
            rawPath: new URL(url).pathname,
            rawQueryString: "",
            headers: init.headers,
            body: Buffer.from(init.body).toString("base64"),
            isBase64Encoded: true,
            requestContext: { domainName: "function.invalid", http: { method: init.method } },
          });
          const body = Buffer.from(result.body, result.isBase64Encoded ? "base64" : "utf8");
          return new Response(body, { status: result.statusCode });
        },
      },
    });
    await store.put("lambda", "λ");
    expect((await store.get("lambda"))?.value).toBe("λ");
  },
);

describe("on Node", () => {
  test("an invalid setting or base path fails at the start", async () => {
    await expect(serveProxy({}, { port: 0 })).rejects.toThrow("set QUORATE_PEERS");
    expect(() => createProxy(settings, { basePath: "store" })).toThrow('such as "/store"');
  });

  test("the gateway's WebSocket takes a page's token, and is closed at shutdown", async () => {
    const edge = await serveProxy(settings, { port: 0 });
    const socket = new WebSocket(`ws://127.0.0.1:${edge.port}/v3/watch`, ["Bearer", SECRET]);
    await once(socket, "open");
    socket.send('{"create_request":{"key":"YQ=="}}');
    expect(String(await once(socket, "message"))).toContain('"created":true');
    const [[code]] = await Promise.all([once(socket, "close"), edge.stop()]);
    expect(code).toBe(1012);
  });

  test("a watch is closed if its reader leaves while the member creates it", async () => {
    const edge = await serveProxy(settings, { port: 0 });
    onTestFinished(() => edge.stop());
    const { child, address } = cluster.members[0] as Member;
    const watchers = async (): Promise<number> => {
      const metrics = await (await fetch(`http://${address}/metrics`)).text();
      return Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(metrics)?.[1]);
    };
    const url = `http://127.0.0.1:${edge.port}/watch?key=left`;
    child.kill("SIGSTOP");
    await fetch(url, { headers, signal: AbortSignal.timeout(500) }).catch(() => undefined);
    child.kill("SIGCONT");
    // A later watch shows that the member has handled the first.
    const later = await fetch(url, { headers });
    await later.body?.cancel();
    await expect.poll(watchers, { timeout: 10_000 }).toBe(0);
  });

  test("HTTP/2 is served on the same port, and its watch doesn't prevent a shutdown", async () => {
    const edge = await serveProxy(settings, { port: 0 });
    const silent = createConnection(edge.port, "127.0.0.1");
    const session = connectHttp2(`http://127.0.0.1:${edge.port}`).on("error", () => undefined);
    const watch = session.request({ ...headers, ":path": "/watch?key=h2" });
    let events = "";
    watch.on("data", (chunk) => (events += String(chunk))).on("error", () => undefined);
    await once(watch, "response");
    const put = session.request({ ...headers, ":method": "PUT", ":path": "/kv/h2" }).end("two");
    const [{ etag }] = (await once(put.resume(), "response")) as [{ etag: string }];
    const get = session.request({ ...headers, ":path": "/kv/h2", "if-none-match": etag }).resume();
    expect((await once(get, "response"))[0]).toMatchObject({ ":status": 304 });
    await expect.poll(() => events).toContain('"value":"two"');
    await Promise.all([edge.stop(), once(silent, "close")]);
    await expect.poll(() => session.destroyed).toBe(true);
  });

  test("a request that offers h2c keeps its body", async () => {
    const edge = await serveProxy(settings, { port: 0 });
    onTestFinished(() => edge.stop());
    const url = `http://127.0.0.1:${edge.port}/kv/h2c`;
    const offer = { ...headers, connection: "upgrade", upgrade: "h2c" };
    await once(httpRequest(url, { method: "PUT", headers: offer }).end("body"), "response");
    expect(await (await fetch(url, { headers })).text()).toBe("body");
  });
});

test("in workerd, calls and watches reach the members through MEMBER_NETWORK", async () => {
  const contents = await bundle(join(import.meta.dirname, "..", "..", "..", "worker", "index.ts"));
  // The binding leads to the member. The URL names a closed port, so nothing can go around it.
  const address = cluster.addresses[0] as string;
  const worker = new Miniflare(
    convertV4MiniflareOptions({
      host: "127.0.0.1",
      cf: false,
      workers: [
        {
          compatibilityDate: "2026-11-02",
          compatibilityFlags: ["nodejs_compat"],
          modules: [{ type: "ESModule", path: "index.js", contents }],
          bindings: { ...settings, QUORATE_PEERS: "http://127.0.0.1:9" },
          serviceBindings: { MEMBER_NETWORK: { external: { address, http: {} } } },
        },
      ],
    }),
  );
  onTestFinished(() => worker.dispose());
  const edge = (await worker.ready).origin;
  await using store = connect({ edge, token: SECRET });
  const watch = store.watch("private");
  await watch.ready;
  await fetch(`${edge}/kv/private`, { method: "PUT", body: "x", headers });
  expect(await take(watch[Symbol.asyncIterator](), 1)).toMatchObject([{ key: "private" }]);
});
