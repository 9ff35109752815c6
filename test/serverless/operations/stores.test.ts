/** Named stores in local workerd: routing, isolation, tokens, limits, deletion under faults, and forks. */
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { SignJWT } from "jose";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import type { StoreInfo, StoreOptions, StorePage } from "../../../shared/api/stores.ts";
import { connect, type ConnectOptions, type Store } from "../../../shared/sdk/client/index.ts";
import { idleLease, type SocketLike } from "../../../shared/sdk/client/index.ts";
import type { ClientPlatform } from "../../../shared/transport/platform.ts";
import { CLOSE_GIVEN_UP } from "../../../shared/wire/idle-lease.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { misfit } from "../../edge/described.ts";
import { edgeAt, FAST, jsonOf, PATIENT, problemOf } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "faults", "faulty-stores.ts");
const SECRET = "the operator's secret, long enough to sign with";
const JWT_KEY = Buffer.from("a key that signs the tenants' tokens");
const NOTHING = { tables: 0, hasAlarm: false };

const dataDir = makeTempDir("stores");
let running: Awaited<ReturnType<typeof startStrict>>;
let edge: ReturnType<typeof edgeAt>;

beforeAll(async () => {
  const [port = 0] = await freePorts(1);
  const variables = {
    ...FAST,
    ...PATIENT,
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify({ kty: "oct", k: JWT_KEY.toString("base64url") }),
    QUORATE_STORES_PER_TENANT: "3",
    QUORATE_REPLICAS: "near/",
    QUORATE_REPLICA_WAIT_MS: "10000",
  };
  running = await startStrict({ port, peers: "durable", dataDir, entry: ENTRY, variables });
  edge = edgeAt(port);
});

afterAll(async () => {
  await running?.stop();
  removeTempDir(dataDir);
});

/** `line` is a method and a path. */
function send(line: string, body?: string | object, token = SECRET): Promise<Response> {
  const [method = "", path = ""] = line.split(" ");
  const text = typeof body === "object" ? JSON.stringify(body) : (body ?? null);
  const type = typeof body === "object" && { "content-type": "application/json" };
  return edge.fetch(path, {
    method,
    body: text,
    headers: { authorization: `Bearer ${token}`, ...type },
  });
}

async function status(...request: Parameters<typeof send>): Promise<number> {
  const response = await send(...request);
  await response.body?.cancel();
  return response.status;
}

const title = async (response: Promise<Response>, code: number): Promise<string> =>
  (await problemOf(await response, code)).title;
const value = async (path: string): Promise<string> => (await send(`GET ${path}`)).text();
const fault = async <Result>(action: string, object = "", body?: object): Promise<Result> =>
  jsonOf(await send(`POST /fault/${action}/${encodeURIComponent(object)}`, body));
const create = async (name: string, options: StoreOptions = {}): Promise<StoreInfo> =>
  jsonOf(await send(`PUT /stores/${name}`, options), 201);
const list = async (query: string, token?: string): Promise<StorePage> =>
  jsonOf(await send(`GET /stores?${query}`, undefined, token));
const names = async (query: string, token?: string): Promise<string[]> =>
  (await list(query, token)).stores.map(({ name }) => name);

async function recreate(name: string): Promise<void> {
  await jsonOf(await send(`DELETE /stores/${name}`));
  await create(name);
}

function sendWith(line: string, headers: Record<string, string>): Promise<Response> {
  const [method = "", path = ""] = line.split(" ");
  return edge.fetch(path, { method, headers: { authorization: `Bearer ${SECRET}`, ...headers } });
}

function tokenFor(sub: string, quorate: object): Promise<string> {
  const claims = { sub, quorate: { read: [""], write: [""], ...quorate } };
  const token = new SignJWT(claims).setProtectedHeader({ alg: "HS256" });
  return token.setExpirationTime("1h").sign(JWT_KEY);
}

function client(store: string | undefined, options: Partial<ConnectOptions> = {}): Store<string> {
  const usual = { edge: edge.url, store, token: SECRET, timeoutMilliseconds: 30_000 };
  const opened = connect({ ...usual, ...options });
  onTestFinished(() => opened.close());
  return opened;
}

describe("routing", () => {
  test("each store has its own keys, revisions and leases, on every protocol", async () => {
    expect(await jsonOf(await send("PUT /stores/one/kv/a%2Fb", "1"))).toEqual({ revision: 2 });
    expect(await client("two").put("a/b", "2")).toMatchObject({ revision: 2 });
    await client("three", { transport: "post" }).put("a/b", "3");
    await jsonOf(await send("POST /stores/four/v3/kv/put", { key: btoa("a/b"), value: btoa("4") }));
    const stores = ["one", "two", "three", "four"];
    const values = await Promise.all(stores.map((name) => value(`/stores/${name}/kv/a/b`)));
    expect(values).toEqual(["1", "2", "3", "4"]);
    expect(await status("GET /kv/a/b")).toBe(404);

    const granted = await send("POST /stores/one/lease", { ttl: 60, id: "7" });
    expect(granted.headers.get("location")).toBe("/stores/one/lease/7");
    expect(await status("POST /stores/one/lease/7/keepalive")).toBe(200);
    expect(await status("POST /stores/two/lease/7/keepalive")).toBe(404);
    expect(await status("POST /lease/7/keepalive")).toBe(404);
    for (const route of ["healthz", "voters", "metrics", "version", "openapi.json"]) {
      expect([route, await status(`GET /stores/one/${route}`)]).toEqual([route, 200]);
    }
  });

  test("a request to a known store calls its voter and nothing else", async () => {
    await client("direct").put("a", "1");
    await fault("calls");
    await value("/stores/direct/kv/a");
    expect(await fault("calls")).toEqual(["~direct~1/0"]);
  });

  test("a batch or a ticket without a valid signature calls no object", async () => {
    await fault("calls");
    const refused = client("nobody", { token: "", transport: "post" }).get("a");
    await expect(refused).rejects.toMatchObject({ status: "unauthenticated" });
    expect((await edge.fetch("/stores/nobody/watch?key=a&ticket=1.1.a.b")).status).toBe(401);
    expect(await fault("calls")).toEqual([]);
  });

  test.each([
    ["embedded", { store: "embedded" }],
    ["binding", { props: { store: "binding" } }],
  ])("calls without an origin turn to the voter that responds first (%s)", async (name, body) => {
    await create(name, { voters: 3 });
    await Promise.all([0, 1].map((number) => fault("far", `~${name}~1/${number}`)));
    const lastCalled = async () => {
      await jsonOf(await send(`POST /${name}`, body));
      return new Set((await fault<string[]>("calls")).filter((each) => each.includes(name)));
    };
    await expect.poll(lastCalled).toEqual(new Set([`~${name}~1/2`]));
  });

  test("an idle lease is renewed and released at a hub of its own store", async () => {
    const sockets: WebSocket[] = [];
    const pongs: unknown[] = [];
    const openSocket = async (url: string) => {
      const socket = new WebSocket(url);
      socket.addEventListener("message", ({ data }) => pongs.push(data));
      return sockets[sockets.push(socket) - 1] as SocketLike;
    };
    const store = client("idle", { transport: "post", platform: { openSocket } });
    const lease = await idleLease(store, { ttl: 600 });
    await store.put("online", "yes", { lease });
    await expect.poll(() => pongs).toEqual([expect.any(String)]);
    await jsonOf(await send("POST /stores/busy/lease", { ttl: 600, id: `${lease.id}` }), 201);
    await expect.poll(() => store.secondsLeft("online")).toBeLessThan(599);
    expect(await fault("round")).toContain("~idle");
    const afterRound = () => fault("round").then(() => store.secondsLeft("online"));
    await expect.poll(afterRound).toBeGreaterThanOrEqual(599);
    sockets[0]?.close(CLOSE_GIVEN_UP);
    await expect.poll(() => store.get("online")).toBeUndefined();
    expect(await status(`GET /stores/busy/lease/${lease.id}`)).toBe(200);
  });

  test("a missing store reads as empty, and only a write that adds data creates it", async () => {
    const [socket, post] = [client("later"), client("later", { transport: "post" })];
    const watch = socket.watch({ prefix: "" });
    await watch.ready;
    const events = await send("GET /stores/later/watch?all=true");
    expect([await socket.get("a"), await post.count({ prefix: "" })]).toEqual([undefined, 0]);
    expect(await socket.delete("a")).toMatchObject({ deleted: 0 });
    expect(await status("GET /stores/later/kv/a")).toBe(404);
    expect(await status("POST /stores/later/v3/kv/txn", { success: [] })).toBe(200);
    expect(await title(send("GET /stores/later/healthz"), 404)).toContain("doesn't exist");
    expect(await status("GET /stores/later")).toBe(404);
    for (const name of ["~later", "~later~1/0"])
      expect(await fault("stored", name)).toEqual(NOTHING);

    // workerd refuses this while the object has a timer, or a socket that can't hibernate.
    const how = { name: "~later", webSockets: "hibernate" } as const;
    await running.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", how);
    expect(await socket.get("a")).toBeUndefined();
    expect(await Promise.all([socket.increment("a"), post.increment("a")])).toContain(2);
    const seen: string[] = [];
    for await (const event of watch) if (seen.push(`${event.key} ${event.revision}`) === 2) break;
    expect(seen).toEqual(["a 2", "a 3"]);
    let text = "";
    for await (const chunk of events.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      if ((text += chunk).includes('"value":"2"')) break;
    }
    expect(text.match(/event: put/g)).toHaveLength(2);
  });

  test("a gateway write creates a missing store however its path is encoded", async () => {
    const put = { key: btoa("a"), value: btoa("1") };
    await jsonOf(await send("POST /stores/enc1/v3/kv/%70ut", put));
    await jsonOf(await send("POST /stores/enc2/v3/kv%2Ftxn", { success: [{ requestPut: put }] }));
    expect(await names("prefix=enc")).toEqual(["enc1", "enc2"]);
  });

  test("bad names and options are refused with the reason", async () => {
    for (const name of ["a%20b", "-a", "a~1", "a".repeat(101)]) {
      expect(await title(send(`PUT /stores/${name}/kv/a`, "1"), 400)).toContain("not a store name");
      expect(await title(send(`PUT /stores/${name}`), 400)).toContain("not a store name");
    }
    expect(() => connect({ edge: edge.url, store: "a/b" })).toThrow("not a store name");
    expect(() => connect({ endpoints: edge.url, store: "a" })).toThrow("store needs edge");
    const mistakes = [
      [{ voter: 3 }, 'unknown field "voter"'],
      [{ voters: 0 }, "voters must be"],
      [{ quotaBytes: "1GB" }, "quotaBytes must be"],
      [{ jurisdiction: "eu", regions: ["oc"] }, "expected weur, eeur"],
      [{ regions: ["weur", "eeur"] }, "set voters too"],
      [{ from: { store: "bad" } }, "forked from itself"],
    ] as const;
    for (const [options, reason] of mistakes) {
      expect(await title(send("PUT /stores/bad", options), 400)).toContain(reason);
    }
    expect(await fault("stored", "~bad")).toEqual(NOTHING);
    await create("kept");
    for (const path of ["/", "/kv/..", "?prefix=a", "/stores/kept"]) {
      expect(await status(`DELETE /stores/kept${path}`)).toBeGreaterThanOrEqual(400);
    }
    expect(await status("GET /stores/kept")).toBe(200);
  });
});

describe("permissions", () => {
  test("a token works in the stores that it names, and without the claim only in the default one", async () => {
    const named = await tokenFor("ann", { stores: ["ann", "room-*"] });
    const plain = await tokenFor("bob", { admin: true });
    const tried = ["", "/stores/ann", "/stores/room-1", "/stores/anna"];
    const statuses = (token: string) =>
      Promise.all(tried.map((base) => status(`PUT ${base}/kv/t`, "1", token)));
    expect(await statuses(named)).toEqual([403, 200, 200, 403]);
    expect(await statuses(plain)).toEqual([200, 403, 403, 403]);
    for (const transport of ["socket", "post"] as const) {
      const refused = client("anna", { token: named, transport }).put("t", "1");
      await expect(refused).rejects.toMatchObject({ status: "permissionDenied" });
    }
    const reader = await tokenFor("cy", { stores: "*", write: [] });
    expect(await status("PUT /stores/anna/kv/t", "1", reader)).toBe(403);
    await expect(client("anna", { token: reader }).put("t", "1")).rejects.toThrow("denied");
    expect(await fault("stored", "~anna")).toEqual(NOTHING);

    expect(await names("", named)).toEqual(["ann", "room-1"]);
    expect(await names("", plain)).toEqual([]);
    expect(await status("DELETE /stores/ann", undefined, named)).toBe(403);
    expect(await status("DELETE /stores/ann", undefined, plain)).toBe(403);
    const admin = await tokenFor("ann", { admin: true, stores: "room-*" });
    for (const from of [{}, { store: "ann" }]) {
      expect(await status("PUT /stores/room-2", { from }, admin)).toBe(403);
    }
    expect(await status("DELETE /stores/room-1", undefined, admin)).toBe(200);
    expect(await status("GET /kv/t", undefined, await tokenFor("x", { stores: "a*b" }))).toBe(401);
  });

  test("a caller that may not use a store can't tell whether it exists", async () => {
    await create("there");
    const stranger = await tokenFor("eve", { stores: "eve" });
    for (const [route, token] of [
      ["link", ""],
      ["stores", stranger],
    ]) {
      const ask = async (name: string): Promise<string> => {
        const url = `/stores/${name}/${route}?member=0`;
        const response = await edge.fetch(url, { headers: { "x-quorate-secret": token ?? "" } });
        return (await response.text()).replace(name, "NAME");
      };
      expect(await ask("absent")).toBe(await ask("there"));
    }
  });

  test("a tenant gets no more stores than its limit, also if it asks for them at once", async () => {
    const token = await tokenFor("dee", { admin: true, stores: "dee-*" });
    const write = (number: number) => status(`PUT /stores/dee-${number}/kv/a`, "1", token);
    const statuses = await Promise.all([1, 2, 3, 4, 5, 6].map(write));
    expect(statuses.toSorted((a, b) => a - b)).toEqual([200, 200, 200, 403, 403, 403]);
    const [first, ...others] = await names("prefix=dee-");
    expect(others).toHaveLength(2);
    await expect(client("dee-7", { token }).put("a", "1")).rejects.toThrow("limit of 3 stores");
    expect(await status("PUT /stores/dee-7", { tenant: "other" }, token)).toBe(403);
    expect(await status(`PUT /stores/${first}`, { quotaBytes: 2 ** 33 }, token)).toBe(403);
    await jsonOf(await send(`DELETE /stores/${first}`));
    expect(await write(statuses.indexOf(403) + 1)).toBe(200);
  });

  test("a binding uses the store of its props, and opens those that they name", async () => {
    const bound = async (body: object) => jsonOf<string>(await send("POST /binding", body));
    expect(await bound({ props: {}, open: "b1" })).toBe("yes");
    expect(await bound({ props: { store: "b2" } })).toBe("yes");
    expect(await bound({ props: { store: "b2" }, open: "b1" })).toContain("don't include");
    expect(await bound({ props: { write: [""] }, open: "b1" })).toContain("don't include");
    expect(await bound({ props: { stores: ["b*"] }, open: "b3" })).toBe("yes");
    expect(await bound({ props: { stores: ["b*"] } })).toContain("the default store");
    expect(await value("/stores/b2/kv/bound")).toBe("yes");
    expect(await status("GET /kv/bound")).toBe(404);
  });
});

describe("management", () => {
  test("the list has pages, sizes and last uses, and listing doesn't count as a use", async () => {
    const before = Date.now();
    for (const name of ["l.b", "l.a", "l.c"]) await create(name);
    await client("l.b").put("large", "x".repeat(500_000));
    const page = await list("prefix=l.&limit=2");
    expect(misfit(page.stores[1], { $ref: "#/components/schemas/Store" })).toBeUndefined();
    const [unused, used] = page.stores;
    expect([unused?.name, unused?.lastUsedAt, used?.name]).toEqual(["l.a", undefined, "l.b"]);
    expect(Date.parse(used?.lastUsedAt ?? "")).toBeGreaterThanOrEqual(before - 1000);
    expect(used?.bytes).toBeGreaterThan((unused?.bytes ?? 0) + 450_000);
    const rest = await list(`prefix=l.&limit=2&usage=false&cursor=${page.cursor}`);
    expect(rest).toEqual({ stores: [expect.not.objectContaining({ bytes: expect.anything() })] });
    expect(rest.stores[0]?.name).toBe("l.c");
  });

  test("a store gets its voters, regions, jurisdiction and quota, and the quota can be raised", async () => {
    const options = { voters: 3, jurisdiction: "eu", quotaBytes: 400_000 };
    expect(await create("eu", options)).toMatchObject({
      ...options,
      regions: ["weur", "eeur", "weur"],
    });
    expect(await status("PUT /stores/eu", options)).toBe(200);
    expect(await title(send("PUT /stores/eu", { voters: 1 }), 409)).toContain("voters differs");
    expect(await status("PUT /stores/eu/kv/a", "x".repeat(500_000))).toBe(507);
    await jsonOf(await send("PUT /stores/eu", { quotaBytes: 4_000_000 }));
    await client("eu").put("a", "x".repeat(500_000));

    const replace = () => status("PUT /stores/eu/voters", { replace: ["~eu~1~eu/0"] });
    await expect.poll(replace, { timeout: 60_000 }).toBe(200);
    expect(await value("/stores/eu/metrics?member=~eu~1~eu/3")).toMatch(
      /quota_backend_bytes 4000000/,
    );
    expect(await value("/stores/eu/metrics?member=eu/3")).toContain("quota_backend_bytes");
    await jsonOf(await send("DELETE /stores/eu"));
    for (const number of [0, 1, 2, 3]) {
      expect(await fault("stored", `~eu~1~eu/${number}@eu`)).toEqual(NOTHING);
    }
  });

  test("stores keep serving while the directory or their controller is down", async () => {
    await client("up").put("a", "1");
    await fault("down", "~/0");
    expect(await status("GET /stores/up/healthz")).toBe(200);
    await fault("up", "~/0");
    await fault("down", "~up");
    expect(await status("GET /stores/up/healthz")).toBe(200);
    await fault("up", "~up");
    await fault("wipe", "~up");
    expect(await status("PUT /stores/up")).toBe(200);
    expect(await value("/stores/up/kv/a")).toBe("1");
  });
});

describe("deletion", () => {
  test("it completes at once even if a voter restarts during its call", async () => {
    await client("brief").put("a", "1");
    await fault("interrupt", "~brief~1/0");
    expect(await status("DELETE /stores/brief")).toBe(200);
    expect(await fault("stored", "~brief~1/0")).toEqual(NOTHING);
  });

  test("it erases voters and replicas, and the successor shares nothing with the old store", async () => {
    const store = client("gone");
    await store.put("near/a", "old", { ttl: 3600 });
    const near = () => send("GET /stores/gone/kv/near/a?consistency=serializable");
    await expect
      .poll(async () => (await near()).headers.get("x-quorate-served-by"))
      .toMatch(/^replica/);
    const session = (await near()).headers.get("x-quorate-session");
    const { url } = await jsonOf<{ url: string }>(await send("POST /stores/gone/watch?key=a"), 201);
    const ticketed = await edge.fetch(url);
    expect(ticketed.status).toBe(200);
    expect((await edge.fetch(url.replace("gone", "one"))).status).toBe(401);
    expect((await edge.fetch(url.replace("/stores/gone", ""))).status).toBe(401);
    const watch = store.watch({ prefix: "" });
    await watch.ready;
    const ended = watch[Symbol.asyncIterator]()
      .next()
      .catch((error: unknown) => error);
    const roster = await fault("control", "~gone~1/0", { kind: "roster" });

    await jsonOf(await send("DELETE /stores/gone"));
    expect(await ended).toMatchObject({ status: "notFound" });
    expect(await ticketed.text()).toContain("was deleted");
    await expect(store.put("a", "late")).rejects.toThrow("was deleted");
    expect(await title(send("PUT /stores/gone/kv/a", "late"), 404)).toContain("PUT /stores/gone");
    expect(await title(near(), 404)).toContain("was deleted");
    expect(await status("DELETE /stores/gone")).toBe(200);
    expect(await names("prefix=gone")).toEqual([]);

    expect(await create("gone")).toMatchObject({ generation: 2 });
    await expect
      .poll(() => fault("control", "~gone~1/0", { kind: "publish", roster, enlist: true }))
      .toBeNull();
    for (const name of ["~gone~1/0", "replica:~gone~1::near/"]) {
      await expect.poll(() => fault("stored", name)).toEqual(NOTHING);
    }
    expect((await near()).status).toBe(404);
    expect(await store.put("a", "new")).toMatchObject({ revision: 2 });
    expect(await status(`GET /stores/gone/kv/a?session=${session}`)).toBe(400);
    expect((await edge.fetch(url)).status).toBe(401);
    const offer = await jsonOf<{ url: string }>(await send("POST /stores/gone/watch?key=a"), 201);
    const reopened = await edge.fetch(offer.url);
    await reopened.body?.cancel();
    expect(reopened.status).toBe(200);
  });

  test("an ETag matches neither in another store nor in the successor", async () => {
    const put = async (name: string) =>
      (await send(`PUT /stores/${name}/kv/a`, "1")).headers.get("etag") ?? "";
    const [etag] = await Promise.all([put("tag"), put("tag2")]);
    const statuses = async (name: string, tag: string) => [
      (await sendWith(`PUT /stores/${name}/kv/a`, { "if-match": tag })).status,
      (await sendWith(`DELETE /stores/${name}/kv/a`, { "if-match": tag })).status,
      (await sendWith(`GET /stores/${name}/kv/a`, { "if-none-match": tag })).status,
    ];
    expect((await sendWith("GET /stores/tag/kv/a", { "if-none-match": etag })).status).toBe(304);
    expect(await statuses("tag2", etag)).toEqual([412, 412, 200]);
    // A fork has the same revisions, and the edge still has the route to the deleted store.
    await jsonOf(await send("DELETE /stores/tag"));
    await create("tag", { from: { store: "tag2" } });
    expect(await statuses("tag", etag)).toEqual([412, 412, 200]);
    const failed = await sendWith("PUT /stores/tag/kv/a", { "if-match": etag });
    const current = failed.headers.get("etag") ?? "";
    expect(await statuses("tag", current)).toEqual([200, 412, 200]);
    expect(await statuses("tag2", '"2"')).toEqual([200, 412, 200]);
  });

  test("an event id resumes a watch only in its own store", async () => {
    const firstPut = async (response: Response): Promise<string> => {
      let text = "";
      for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        if (/event: put\n.*\n\n/s.test((text += chunk))) break;
      }
      return text.split("\n\n").find((event) => event.includes("event: put")) ?? "";
    };
    for (const key of ["first", "second"]) await client("feed").put(key, "");
    await client("feed2").put("other", "");
    const first = await firstPut(await send("GET /stores/feed/watch?all=true&revision=1"));
    const headers = { "last-event-id": /^id: (.*)$/m.exec(first)?.[1] ?? "" };
    const resume = (base: string) => sendWith(`GET ${base}/watch?all=true`, headers);
    expect(await firstPut(await resume("/stores/feed"))).toContain("second");
    const offer = await sendWith("POST /stores/feed/watch?all=true", headers);
    const { url } = await jsonOf<{ url: string }>(offer, 201);
    expect(await firstPut(await edge.fetch(url))).toContain("second");
    await recreate("feed");
    for (const base of ["/stores/feed", "/stores/feed2", "/stores/no-feed", ""]) {
      expect(await title(resume(base), 400)).toContain("from another store");
    }
  });

  test("a session token is accepted only by its own store, and a client's session starts over", async () => {
    const writer = client("mark");
    for (const text of ["1", "2", "3"]) await writer.put("a", text);
    const { sessionToken } = writer;
    const read = (store: Store<string>) => store.get("a", { consistency: "session" });
    const reader = client("mark", { sessionToken });
    expect(reader.sessionToken).toBe(sessionToken);
    expect((await read(reader))?.value).toBe("3");
    expect(await value(`/stores/mark/kv/a?consistency=session&session=${sessionToken}`)).toBe("3");
    const embedded = await send("POST /embedded", { store: "mark", sessionToken });
    expect(await jsonOf(embedded)).toBe(sessionToken);
    expect(() => client(undefined, { sessionToken })).toThrow("not a session token of this store");

    await recreate("mark");
    const byUrl = client(undefined, { edge: `${edge.url}/stores/mark/`, sessionToken });
    for (const store of [byUrl, client("mark2", { sessionToken })]) {
      await expect(read(store)).rejects.toThrow("from another store");
      expect(await read(store)).toBeUndefined();
      expect(store.sessionToken).toMatch(/-1$/);
    }
    expect(await read(writer)).toBeUndefined();
    await writer.put("a", "new");
    expect(writer.sessionToken).toBe(byUrl.sessionToken.replace(/1$/, "2"));
  });

  test("a watch over server-sent events doesn't resume in the successor", async () => {
    const outage = new AbortController();
    const back = Promise.withResolvers<void>();
    const platform = {
      openSocket: () => Promise.reject(new Error("responded with HTTP 501")),
      fetch: async (url: string, init: RequestInit) => {
        if (url.endsWith("?sockets")) return new Response(null, { status: 501 });
        if (outage.signal.aborted) return back.promise.then(() => fetch(url, init));
        return fetch(url, { ...init, signal: outage.signal });
      },
    };
    await client("sse").put("a", "old");
    const store = client("sse", { platform });
    const watch = store.watch({ prefix: "" });
    await watch.ready;
    outage.abort();
    await recreate("sse");
    for (const key of ["missed", "seen"]) await client("sse").put(key, "new");
    back.resolve();
    await expect(watch[Symbol.asyncIterator]().next()).rejects.toThrow("created again");
  });

  test("a watch that was offline meanwhile doesn't resume in the successor", async () => {
    const sockets: WebSocket[] = [];
    let isOnline = true;
    const openSocket = async (url: string) => {
      await expect.poll(() => isOnline).toBe(true);
      return sockets[sockets.push(new WebSocket(url)) - 1] as SocketLike;
    };
    const store = client("again", { platform: { openSocket } });
    await store.put("a", "old");
    const watch = store.watch({ prefix: "" });
    await watch.ready;
    isOnline = false;
    for (const socket of sockets) socket.close();
    await expect.poll(() => store.connection.state).toBe("disconnected");
    await recreate("again");
    for (const key of ["missed", "seen"]) await client("again").put(key, "new");
    isOnline = true;
    await expect(watch[Symbol.asyncIterator]().next()).rejects.toThrow("created again");
  });

  test("a watch that a replica served doesn't resume in the successor", async () => {
    await client("reset").put("near/a", "old");
    const near = () => send("GET /stores/reset/kv/near/a?consistency=serializable");
    await expect
      .poll(async () => (await near()).headers.get("x-quorate-served-by"))
      .toMatch(/^replica/);
    const events = await send("GET /stores/reset/watch?prefix=near/");
    const { headers } = await near();
    const id = { "last-event-id": `${headers.get("x-quorate-session")}.0` };
    const resumed = await sendWith("GET /stores/reset/watch?prefix=near/", id);
    await resumed.body?.cancel();
    expect(resumed.status).toBe(200);
    // The edge can't reconnect before the successor exists.
    await fault("hold", "~reset~1/0");
    await recreate("reset");
    for (const key of ["missed", "seen"]) await status(`PUT /stores/reset/kv/near/${key}`, "new");
    await fault("up", "~reset~1/0");
    let text = "";
    for await (const chunk of events.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      if ((text += chunk).includes("near/seen")) break;
    }
    expect(text).toContain("was deleted");
  });

  test("a deletion and a creation that crash halfway are completed without a further request", async () => {
    await create("half", { voters: 3 });
    await client("half").put("a", "1");
    await Promise.all([fault("down", "~half~1/1"), fault("down", "~born~1/2")]);
    expect(await status("DELETE /stores/half")).toBe(202);
    const born = await jsonOf<StoreInfo>(await send("PUT /stores/born", { voters: 3 }), 202);
    expect(born).toMatchObject({
      state: "creating",
      waiting: expect.stringMatching(/^born\/2: /),
    });
    expect(await status("GET /stores/half/kv/a")).toBe(404);
    expect(await status("PUT /stores/half")).toBe(503);
    await Promise.all([fault("restart", "~half"), fault("restart", "~born")]);
    await Promise.all([fault("up", "~half~1/1"), fault("up", "~born~1/2")]);

    await expect.poll(() => fault("stored", "~half~1/1")).toEqual(NOTHING);
    await expect.poll(() => names("prefix=half&usage=false")).toEqual([]);
    await expect
      .poll(async () => (await list("prefix=born&usage=false")).stores[0]?.state)
      .toBe("ready");
    for (const name of ["~half", "~born"]) {
      await expect.poll(() => fault("stored", name)).toMatchObject({ hasAlarm: false });
    }
    await client("born").put("a", "1");
  });
});

describe("forks", () => {
  const untilReady = (name: string) =>
    expect
      .poll(async () => JSON.parse(await value(`/stores/${name}`)))
      .toMatchObject({ state: "ready" });

  test("a fork has the source's keys at the revision, while the source is written to", async () => {
    const source = client("prod");
    await source.putMany(Array.from({ length: 300 }, (_, at) => [`k/${at}`, `${at}`.repeat(3000)]));
    await source.put("ttl", "x", { ttl: 3600 });
    const { revision } = await source.delete("k/7");
    const dump = async (store: Store<string>): Promise<string> =>
      JSON.stringify(await store.list({ prefix: "" }));
    const expected = await dump(source);
    await source.delete({ prefix: "k/1" });
    const forking = new AbortController();
    const writer = (async () => {
      while (!forking.signal.aborted) await source.increment("counter");
    })();
    await running.platform.clear();
    await send("PUT /stores/preview", { voters: 3, from: { store: "prod", revision } });
    await untilReady("preview").finally(() => forking.abort());
    await writer;
    // The new voters hold their first election while the controller's deep call waits for it.
    expect((await running.platform.report()).enforced.depthMax).toBeUndefined();

    const fork = client("preview");
    expect(await dump(fork)).toBe(expected);
    expect(await fork.secondsLeft("ttl")).toBeGreaterThan(3000);
    expect(await fork.put("k/0", "mine")).toMatchObject({ revision: revision + 1 });
    expect((await source.get("k/0"))?.value).toMatch(/^0+$/);
    await expect(fork.get("k/0", { revision: revision - 1 })).rejects.toThrow("compacted");
    const again = { from: { store: "prod" } };
    expect(await status("PUT /stores/preview", again)).toBe(200);
    await jsonOf(await send("DELETE /stores/prod"));
    expect(await status("PUT /stores/preview", again)).toBe(200);
    expect(await status("PUT /stores/preview", { from: { store: "prod", revision: 2 } })).toBe(409);
    expect(await status("PUT /stores/preview2", again)).toBe(404);
  });

  test("a large fork takes several invocations, and survives a crash of any object", async () => {
    const source = client("large");
    for (let at = 0; at < 10; at += 1) await source.put(`k/${at}`, `${at}`.repeat(1024 * 1024));
    const dump = async (store: Store<string>) =>
      (await store.list({ prefix: "" })).entries.map(({ key, modRevision, bytes }) => [
        key,
        modRevision,
        crc32(bytes),
      ]);
    const expected = await dump(source);
    // Each restart comes when the fork's voter receives its third request, which is an upload.
    const victims = { f0: "~nobody", f1: "~f1", f2: "~f2~1/0", f3: "~large~1/0" };
    await Promise.all(
      Object.entries(victims).map(async ([name, victim]) => {
        await fault("trip", `~${name}~1/0`, { at: 3, victim });
        await status(`PUT /stores/${name}`, { from: { store: "large" } });
        await untilReady(name);
        expect(await dump(client(name))).toEqual(expected);
      }),
    );
    expect(await fault("alarms", "~f0")).toBeGreaterThan(0);
  });

  test("the default store can be forked, and a fork that fails leaves nothing", async () => {
    const source = client(undefined);
    const { revision } = await source.put("f", "x".repeat(400_000));
    await source.compact((await source.put("g", "1")).revision);
    const failures = [
      [{ from: { revision } }, "is compacted"],
      [{ from: { revision: revision + 9 } }, "it is at revision"],
      [{ from: {}, quotaBytes: 300_000 }, "exceed the quota"],
    ] as const;
    for (const [at, [options, reason]] of failures.entries()) {
      await send("PUT /stores/copy", options);
      await expect.poll(() => value("/stores/copy")).toContain(reason);
      await expect.poll(() => fault("stored", `~copy~${at + 1}/0`)).toEqual(NOTHING);
    }
    expect(await title(send("PUT /stores/copy", { from: { store: "nope" } }), 404)).toContain(
      "nope",
    );
    const readLease = "\0quorate/read-leases/holder";
    await source.put(readLease, "");
    await send("PUT /stores/copy", { from: {} });
    await untilReady("copy");
    expect(await value("/stores/copy/kv/g")).toBe("1");
    expect(await client("copy").get(readLease)).toBeUndefined();
  });
});

test("the command line chooses, forks, restores, lists and deletes stores", async () => {
  const run = async (line: string, target = `--edge=${edge.url}`): Promise<string> => {
    let text = "";
    const take = (piece: string | Uint8Array): void => void (text += Buffer.from(piece).toString());
    const flags = [target, `--token=${SECRET}`, "--command-timeout=60s"];
    const code = await runCommand([...line.split(" "), ...flags], { out: take, err: take });
    return code === 0 ? text : `failed: ${text}`;
  };
  expect(await run("stores create c.1 --quota-bytes=9000000 --tenant=cy")).toBe(
    "store c.1 is ready\n",
  );
  for (const text of ["old", "new"]) await run(`put a ${text} --store=c.1`);
  expect(await run("stores create c.2 --from=c.1 --rev=2")).toContain("forked at revision 2");
  const file = join(dataDir, "c.snapshot");
  await run(`snapshot save ${file} --store=c.2`);
  expect(await run(`snapshot restore ${file} --store=c.3`)).toMatch(/^Restored/m);
  expect(await run("get a --store=c.3")).toBe("a\nold\n");
  const diagnosis = await run("doctor --store=c.3");
  expect(diagnosis).not.toMatch(/failed|PROBLEM/);
  expect(diagnosis).toContain("stores rows without checksums");
  const reports = ["member list", "voters list", "endpoint status", "doctor", "voters replace x"];
  for (const line of reports) expect(await run(`${line} --store=c.3`)).not.toContain("~");
  expect(await run("member list --store=c.3")).toContain(", c.3/0, durable://c.3/0");
  expect(await run("voters replace c.3/0 --store=c.3")).toContain("removed c.3/0");
  await fault("down", "~c.3~1/3");
  const failure = await (await send("GET /stores/c.3/voters")).text();
  await fault("up", "~c.3~1/3");
  expect(failure).toContain("(c.3/3: down by the test)");
  expect(failure).toContain("voters replace c.3/3 --store=c.3");
  expect(await run("stores delete c.2")).toBe("store c.2 is deleted\n");
  expect(await run("stores list c.")).toMatch(/^c\.1, ready, \d.*Z, 1, "cy"\nc\.3, ready, .*\n$/);
  expect(await run("get a --store=c.2")).toMatch(/^failed: .*was deleted/s);
  for (const [name, state] of [
    ["c.2", "was deleted"],
    ["c.typo", "doesn't exist"],
  ]) {
    expect((await run(`doctor --store=${name}`)).trimEnd().split("\n")).toEqual([
      `failed: PROBLEM  the store "${name}" ${state}`,
      expect.stringContaining(`quorate stores create ${name}`),
    ]);
  }
  expect(await run("get a --store=")).toMatch(/^failed: .*not a store name/s);
  expect(await run("get a --store=c.1", `--endpoints=${edge.url}`)).toContain(
    "--store is for an edge",
  );
});

test("an ordered client's first write, which has stalled, doesn't replace the one that creates the store", async () => {
  const abandon = new AbortController();
  const stalled: (() => Promise<unknown>)[] = [];
  const line = (url: string, init: RequestInit): Promise<Response> => {
    if (!Buffer.from(init.body as Uint8Array).includes("older value")) return fetch(url, init);
    stalled.push(async () => (await fetch(url, { ...init, signal: null })).arrayBuffer());
    return new Promise(() => undefined);
  };
  const store = connect({
    edge: edge.url,
    store: "stalled-first-write",
    token: SECRET,
    transport: "post",
    ordered: true,
    timeoutMilliseconds: 60_000,
    platform: { fetch: line as unknown as ClientPlatform["fetch"] },
  });
  onTestFinished(() => store.close());
  const older = store.put("k", "older value", { signal: abandon.signal });
  await expect.poll(() => stalled.length).toBe(1);
  abandon.abort();
  await expect(older).rejects.toMatchObject({ outcome: "unknown" });
  await store.put("k", "newer value");
  await stalled[0]?.();
  expect((await store.get("k"))?.value).toBe("newer value");
});
