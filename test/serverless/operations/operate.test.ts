/** Operating a serverless store of three voters in local workerd: metrics, single voters, streams and access. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { utf8 } from "../../../shared/base/bytes.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { answered, jsonOf, problemOf } from "../../edge/edge.ts";
import { OperatedStore } from "../operated-store.ts";

const store = new OperatedStore();
let tenantToken: string;

beforeAll(async () => {
  const key = await makeKey("ES256", "k1");
  const quorate = { read: ["mine/"], write: ["mine/"] };
  tenantToken = await key.sign({ sub: "tenant", exp: secondsFromNow(3600), quorate });
  await store.deploy({ QUORATE_VOTERS: "3", QUORATE_JWT_KEYS: JSON.stringify(key.jwk) });
  await jsonOf(await answered(() => store.fetch("/kv/first", { method: "PUT", body: "1" })));
});
afterAll(() => store.stop());

async function metric(name: string, member: string): Promise<number> {
  const text = await (await store.fetch(`/metrics?member=${member}`)).text();
  return Number(new RegExp(`^${name} (.+)$`, "m").exec(text)?.[1]);
}

test("each voter can be asked by name or id, and an unknown one is refused", async () => {
  const { members } = await store.client().memberList({ linearizable: true });
  expect(members).toHaveLength(3);
  for (const { ID } of members) {
    expect((await store.client(ID.toString(16)).status()).header?.memberId).toBe(ID);
  }
  const leaders = () =>
    Promise.all([0, 1, 2].map((n) => metric("etcd_server_is_leader", `quorate/${n}`)));
  await expect.poll(async () => (await leaders()).toSorted((a, b) => a - b)).toEqual([0, 0, 1]);
  expect((await problemOf(await store.fetch("/metrics?member=nobody"), 404)).title).toContain(
    "nobody",
  );
});

test("right after a restart, status and metrics show a leader", async () => {
  await store.deploy();
  await expect.poll(() => metric("etcd_server_has_leader", "quorate/1")).toBe(1);
  expect(await metric("etcd_debugging_mvcc_keys_total", "quorate/1")).toBe(1);
  const { lag } = await jsonOf<{ lag: object }>(
    await answered(() => store.fetch("/quorate/progress")),
  );
  expect(Object.keys(lag)).toHaveLength(3);
  expect(await jsonOf(await store.fetch("/version"))).toMatchObject({ etcdserver: "3.7.1" });
});

test("a watch and a wait for a lock end when their clients disconnect", async () => {
  const client = store.client();
  const aborter = new AbortController();
  const open = (path: string, body: object): Promise<Response> =>
    store.fetch(path, { method: "POST", body: JSON.stringify(body), signal: aborter.signal });
  const watch = await open("/v3/watch?member=quorate/2", {
    create_request: { key: btoa("watched") },
  });
  const reader = watch.body?.pipeThrough(new TextDecoderStream()).getReader();
  expect((await reader?.read())?.value).toContain('"created":true');
  await client.put({ key: utf8("watched"), value: utf8("seen") });
  expect((await reader?.read())?.value).toContain(btoa("seen"));

  const lock = async () => ({
    name: btoa("lock"),
    lease: `${(await client.leaseGrant({ TTL: 600n })).ID}`,
  });
  await jsonOf(await store.post("/v3/lock/lock", await lock()));
  const waiting = open("/v3/lock/lock", await lock());
  const watchersAndQueue = async () => [
    (await metric("etcd_debugging_mvcc_watcher_total", "quorate/2")) > 0,
    (await client.range({ key: utf8("lock/"), rangeEnd: utf8("lock0") })).count,
  ];
  await expect.poll(watchersAndQueue).toEqual([true, 2n]);
  aborter.abort();
  await Promise.allSettled([waiting]);
  // The store finds out by its heartbeat, after 10 or 20 s.
  await expect.poll(watchersAndQueue, { timeout: 90_000, interval: 500 }).toEqual([false, 1n]);
});

test("a tenant's token opens its own keys, and nothing that is an operator's", async () => {
  const status = async (method: string, path: string, body = "{}"): Promise<number> => {
    const headers = { authorization: `Bearer ${tenantToken}` };
    const response = await fetch(store.url + path, {
      method,
      headers,
      body: method === "GET" ? null : body,
    });
    await response.text();
    return response.status;
  };
  const range = (key: string) => JSON.stringify({ key: btoa(key) });
  expect(await status("POST", "/v3/kv/range", range("mine/a"))).toBe(200);
  expect(await status("POST", "/v3/kv/range", range("first"))).toBe(403);
  expect(await status("POST", "/v3/kv/range?member=quorate/1", range("mine/a"))).toBe(403);
  const posts = [
    ...["snapshot", "status", "alarm", "hashkv", "defragment"].map(
      (name) => `/v3/maintenance/${name}`,
    ),
    "/v3/maintenance/%73napshot",
    "/v3/kv/compaction",
    "/v3/cluster/member/list",
    "/v3/lease/leases",
    "/v3/auth/user/list",
    "/quorate/restore?step=begin&format=1",
  ];
  for (const path of posts) expect([path, await status("POST", path)]).toEqual([path, 403]);
  for (const path of ["/metrics", "/quorate/progress"])
    expect([path, await status("GET", path)]).toEqual([path, 403]);
  // The voters' calls to each other have no route at the edge.
  await problemOf(await store.post("/quorate/restore/participant"), 404);
});

test("a user's token survives a restart, and a new password revokes it for good", async () => {
  const auth = async (path: string, body: object, token?: string) =>
    answered(() =>
      store.post(
        `/v3/auth/${path}`,
        body,
        token === undefined ? {} : { "grpc-metadata-token": token },
      ),
    );
  await jsonOf(await auth("user/add", { name: "root", password: "first" }));
  await jsonOf(await auth("user/grant", { user: "root", role: "root" }));
  await jsonOf(await auth("enable", {}));
  const { token } = await jsonOf<{ token: string }>(
    await auth("authenticate", { name: "root", password: "first" }),
  );
  await store.deploy();
  for (const number of [0, 1, 2]) {
    expect(await jsonOf(await auth(`user/list?member=quorate/${number}`, {}, token))).toMatchObject(
      { users: ["root"] },
    );
  }
  await jsonOf(await auth("user/changepw", { name: "root", password: "second" }, token));
  await store.deploy();
  for (const number of [0, 1, 2])
    await jsonOf(await auth(`user/list?member=quorate/${number}`, {}, token), 401);
});
