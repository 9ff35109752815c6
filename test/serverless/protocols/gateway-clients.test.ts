/** What clients of etcd's JSON gateway need from a deployed store, which has a secret and JWT keys. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { errorText, type TableCode } from "../../../shared/api/errors.ts";
import { ETCD_VERSIONS } from "../../../shared/api/versions.ts";
import { PATIENT, jsonOf, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { postForChunks } from "../../support/clients/http-chunks.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const SECRET = "the-secret-of-a-store-long-enough-to-sign-with";
const KEY = { key: btoa("app/k") };
const OTHER_KEY = { key: btoa("other") };
const dataDir = makeTempDir("gateway-clients");
const jwtKey = await makeKey("HS256", "only");
let edge: StrictEdge;

beforeAll(async () => {
  edge = await startServerless(dataDir, {
    ...PATIENT,
    QUORATE_VOTERS: "1",
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify(jwtKey.jwk),
    QUORATE_MAX_WRITE_BYTES_PER_CALLER: "10000",
    QUORATE_USER: "root",
    QUORATE_PASSWORD: "root's",
  });
});

afterAll(async () => {
  await edge.stop();
  removeTempDir(dataDir);
});

function post(path: string, body: object, authorization?: string, more = {}): Promise<Response> {
  const headers = { ...(authorization !== undefined && { authorization }), ...more };
  return edge.fetch(path, { method: "POST", body: JSON.stringify(body), headers });
}

async function signIn(name: string, password: string, base = "", headers = {}): Promise<string> {
  const response = await post(`${base}/v3/auth/authenticate`, { name, password }, "stale", headers);
  return (await jsonOf<{ token: string }>(response)).token;
}

async function expectError(sent: Promise<Response>, code: TableCode): Promise<void> {
  const text = errorText(code);
  expect(await (await sent).json()).toMatchObject({
    error: text,
    message: text,
    code: expect.any(Number),
  });
}

const basic = (name: string, password: string): string => `Basic ${btoa(`${name}:${password}`)}`;

test("the version and the health need no token, and tell nothing about named stores", async () => {
  expect(await jsonOf(await edge.fetch("/version"))).toEqual(ETCD_VERSIONS);
  expect(await jsonOf(await edge.fetch("/stores/none/version"))).toEqual(ETCD_VERSIONS);
  expect(await jsonOf(await edge.fetch("/health"))).toEqual({ health: "true", reason: "" });
  await jsonOf(await edge.fetch("/stores/none/health"), 401);
  await jsonOf(await edge.fetch("/stores/none/version?member=none/0"), 401);
  await expectError(post("/stores/none/v3/auth/authenticate", { name: "a" }), "authFailed");
});

test("the secret as a password gives a token for one store's gateway", async () => {
  const token = await signIn("anybody", SECRET);
  expect(token).not.toContain(SECRET);
  await jsonOf(await post("/v3/kv/put", KEY, token));
  await jsonOf(await post("/v3beta/kv/put", KEY, basic("anybody", SECRET)));
  await jsonOf(await post("/txn", {}, token), 401);
  await expectError(post("/stores/acme/v3/kv/put", KEY, token), "invalidAuthToken");
});

test("a JWT as a password keeps its permissions", async () => {
  const claims = { exp: secondsFromNow(600), quorate: { write: ["app/"] } };
  const jwt = await jwtKey.sign(claims);
  for (const authorization of [await signIn("app", jwt), basic("app", jwt)]) {
    await jsonOf(await post("/v3beta/kv/put", KEY, authorization));
    await expectError(post("/v3beta/kv/put", OTHER_KEY, authorization), "permissionDenied");
  }
  await jsonOf(await post("/v3/kv/put", KEY, "a user's token", { "x-quorate-secret": jwt }), 403);
  const password = await jwtKey.sign({ ...claims, exp: secondsFromNow(-600) });
  await expectError(post("/v3/auth/authenticate", { name: "app", password }), "authFailed");
});

test("refusals have etcd's format and texts", async () => {
  await expectError(post("/v3/kv/range", KEY), "invalidAuthToken");
  await expectError(post("/v3/kv/range", KEY, basic("app", "wrong")), "authFailed");
  await expectError(
    post("/v3/auth/authenticate", { name: "app", password: "wrong" }),
    "authFailed",
  );
  const error = { code: 16, message: errorText("invalidAuthToken") };
  expect(await jsonOf(await post("/v3/watch", {}, "stale"), 401)).toMatchObject({ error });
});

test.each(["", "/stores/acme"])("the member list of '%s' leads back to the edge", async (base) => {
  const response = await post(
    `${base}/v3/cluster/member/list`,
    {},
    await signIn("a", SECRET, base),
  );
  expect(await jsonOf(response)).toMatchObject({ members: [{ clientURLs: [edge.url + base] }] });
});

test("each HTTP chunk of a busy watch is one message, as etcd3gw expects", async () => {
  using watch = postForChunks(
    `${edge.url}/v3/watch`,
    JSON.stringify({ create_request: KEY }),
    SECRET,
  );
  await expect.poll(() => watch.chunks.join("")).toContain('"created"');
  const writers = Array.from({ length: 6 }, async () => {
    for (let count = 0; count < 10; count += 1) {
      await jsonOf(
        await edge.fetch("/kv/app/k", {
          method: "PUT",
          body: "v",
          headers: { authorization: SECRET },
        }),
      );
    }
  });
  await Promise.all(writers);
  await expect.poll(() => watch.chunks.join("").match(/"kv"/g)).toHaveLength(60);
  expect(watch.chunks.filter((chunk) => !/^( |\{.*\}\n)$/.test(chunk))).toEqual([]);
});

test("a user has its own roles and limits, however it authenticates, and nothing once users are off", async () => {
  const changes = [
    ["user/add", { name: "root", password: "root's" }],
    ["user/grant", { user: "root", role: "root" }],
    ["user/add", { name: "ada", password: "ada's" }],
    ["role/add", { name: "app" }],
    ["role/grant", { name: "app", perm: { permType: "READWRITE", ...KEY } }],
    ["user/grant", { user: "ada", role: "app" }],
    ["enable", {}],
  ] as const;
  for (const [path, body] of changes) await jsonOf(await post(`/v3/auth/${path}`, body, SECRET));
  const token = await signIn("ada", "ada's");
  const withSecret = { "x-quorate-secret": SECRET };
  const ways = [
    [token, {}],
    [basic("ada", "ada's"), {}],
    [await signIn("ada", "ada's", "", withSecret), withSecret],
  ] as const;
  for (const [authorization, headers] of ways) {
    await jsonOf(await post("/v3/kv/put", KEY, authorization, headers));
    await expectError(post("/v3/kv/put", OTHER_KEY, authorization, headers), "permissionDenied");
  }
  await expectError(post("/v3/maintenance/status", {}, basic("ada", "wrong")), "authFailed");
  const large = { ...KEY, value: btoa("x".repeat(15_000)) };
  const flood = Array.from({ length: 10 }, async () =>
    (await post("/v3/kv/put", large, token)).text(),
  );
  expect((await Promise.all(flood)).join()).toContain("QUORATE_MAX_WRITE_BYTES_PER_CALLER");
  await jsonOf(await post("/v3/auth/disable", {}, SECRET));
  await expectError(post("/v3/kv/put", OTHER_KEY, token), "invalidAuthToken");
  await expectError(post("/v3/kv/put", OTHER_KEY, basic("ada", "ada's")), "authFailed");
});
