/** The edge counts a request's items before it decodes them, and authenticates a link first. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { EMPTY, concatBytes, utf8, type Bytes } from "../../../../shared/base/bytes.ts";
import { encodeCbor } from "../../../../shared/wire/cbor.ts";
import {
  decodeReplyBatch,
  encodeCallFrame,
  joinFrames,
} from "../../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkRequest } from "../../../../shared/wire/link.ts";
import { createApp } from "../../../../worker/app.ts";
import { FakeCluster } from "../../../edge/fake-cluster.ts";
import { makeKey, secondsFromNow } from "../../../support/clients/tokens.ts";
import { putOp, txnOp } from "../../peer/driven-cluster.ts";

const cluster = new FakeCluster();
const app = createApp();
let env: Readonly<Record<string, string>>;
let token: string;

beforeAll(async () => {
  const key = await makeKey("HS256", "k");
  const keys = JSON.stringify({ keys: [key.jwk] });
  env = { QUORATE_PEERS: await cluster.listen(), QUORATE_JWT_KEYS: keys };
  token = await key.sign({ sub: "a", exp: secondsFromNow(600), quorate: { write: ["a/"] } });
});
afterAll(() => cluster.stop());

async function post(path: string, body: string | Bytes, more = {}): Promise<Response> {
  const headers =
    typeof body === "string"
      ? { authorization: `Bearer ${token}` }
      : { "content-type": "application/cbor" };
  const init = { method: "POST", headers, body: Buffer.from(body) };
  return app.fetch(new Request(`http://127.0.0.1:8787${path}`, init), { ...env, ...more });
}

const hello = (presented: string): Bytes =>
  encodeCallFrame({ kind: "hello", version: LINK_VERSION, role: "client", token: presented });
const call = (id: number, request: LinkRequest): Bytes =>
  encodeCallFrame({
    kind: "call",
    id,
    timeoutMilliseconds: 0,
    requireLeader: false,
    request,
    identity: { client: utf8("c"), sequence: id, floor: 0 },
  });
const objects = (count: number): string => `[${"{},".repeat(count)}{}]`;

test.each([
  ["/txn", `{"do":${objects(60_000)}}`],
  ["/v3/kv/txn", `{"compare":${objects(60_000)}}`],
])("%s names the setting that allows more items", async (path, body) => {
  const refused = await post(path, body);
  expect([refused.status, await refused.text()]).toEqual([
    400,
    expect.stringMatching(/100000 items.*QUORATE_MAX_TXN_OPS/),
  ]);
  const parsed = await post(path, `${body}!`, { QUORATE_MAX_TXN_OPS: "3000" });
  expect(await parsed.text()).toContain("valid JSON");
});

test("other bodies have few items, and a long name is not echoed whole", async () => {
  expect(await (await post("/lease", objects(3000))).text()).toContain("4096 items");
  const refused = await post("/txn", `{"${"n".repeat(1e6)}":1}`);
  expect([refused.status, await refused.text()]).toEqual([
    400,
    expect.stringMatching(/^.{1,2200}$/s),
  ]);
});

test("a link's large batch is refused by its hello, whatever follows", async () => {
  const begun = performance.now();
  const garbage = new Uint8Array(1e6).fill(0xff);
  expect((await post("/link", joinFrames([hello("wrong"), garbage]))).status).toBe(401);
  expect((await post("/link", joinFrames([hello(token), garbage]))).status).toBe(400);
  const oversized = concatBytes(joinFrames([hello(token)]), new Uint8Array(5e6));
  expect((await post("/link", oversized)).status).toBe(413);
  expect((await post("/link", encodeCbor(Array<Bytes>(1e5).fill(EMPTY)))).status).toBe(400);
  // These bodies have no Content-Length, and their errors are paced all the same.
  expect(performance.now() - begun).toBeGreaterThan(700);
});

test("each call of a large batch is authorized and counted on its own", async () => {
  const ids = Array<bigint>(100_000).fill(0n);
  const large = { ...putOp("a/large", ""), value: utf8("v".repeat(200_000)) };
  const batch = joinFrames([
    hello(token),
    call(1, { method: "leaseKeepAlive", ids }),
    call(2, { method: "put", op: large }),
    call(3, { method: "txn", op: txnOp([], [putOp("b/", "")]), serializable: false }),
  ]);
  const response = await post("/link", batch);
  expect(decodeReplyBatch(new Uint8Array(await response.arrayBuffer()))).toMatchObject([
    { kind: "welcome" },
    { id: 2, kind: "result" },
    { id: 1, failure: { message: expect.stringContaining("100000 items") } },
    { id: 3, failure: { status: "permissionDenied" } },
  ]);
});
