/** Tests that a member's routes respond alike over HTTP/1.1 and HTTP/2. A client's `fetch` may choose either. */
import { once } from "node:events";
import { connect, type ClientHttp2Session, type IncomingHttpHeaders } from "node:http2";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { LIMITS } from "../../../shared/base/limits.ts";
import { encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import { startQuorate, type Cluster } from "../../support/processes/cluster.ts";
import { CONNECTION_HELD_BYTES_MAX } from "../../../node-runner/network/http2/limits.ts";

interface Call {
  readonly method: string;
  readonly path: string;
  readonly headers?: Record<string, string>;
  readonly body?: Uint8Array<ArrayBuffer> | string;
}

const HELLO = encodeCallFrame({ kind: "hello", version: LINK_VERSION, role: "client", token: "" });
const CBOR = { "content-type": "application/cbor" };
const LINK: Call = {
  method: "POST",
  path: "/link",
  headers: CBOR,
  body: Uint8Array.from(joinFrames([HELLO])),
};

let cluster: Cluster;
let base: string;

beforeAll(async () => {
  cluster = await startQuorate();
  base = `http://${cluster.addresses[0]}`;
});
afterAll(() => cluster?.stop());

function openSession(): ClientHttp2Session {
  const session = connect(base, { maxSessionMemory: 1000 });
  onTestFinished(() => session.destroy());
  return session;
}

async function overHttp2(call: Call): Promise<IncomingHttpHeaders> {
  const stream = openSession().request({
    ...call.headers,
    ":method": call.method,
    ":path": call.path,
  });
  stream.end(call.body).resume();
  const [headers] = await once(stream, "response");
  return headers as IncomingHttpHeaders;
}

test.each<[string, number, Call]>([
  ["a batch for the link", 200, LINK],
  ["a broken batch", 400, { ...LINK, body: "nonsense" }],
  ["a batch of another type", 415, { ...LINK, headers: { "content-type": "text/plain" } }],
  [
    "a batch from another origin",
    403,
    { ...LINK, headers: { ...CBOR, origin: "https://a.example" } },
  ],
  ["too large a batch", 413, { ...LINK, body: new Uint8Array(LIMITS.frameBytesMax + 1) }],
  ["a GET of the link", 405, { method: "GET", path: "/link" }],
  ["the JSON gateway", 200, { method: "POST", path: "/v3/kv/range", body: '{"key":"YQ=="}' }],
  ["the health check", 200, { method: "GET", path: "/health" }],
  ["an unknown route", 404, { method: "GET", path: "/links" }],
])("%s gets %i on both versions", async (_, status, call) => {
  const first = await fetch(base + call.path, call);
  await first.arrayBuffer();
  const second = await overHttp2(call);
  expect([first.status, second[":status"]]).toEqual([status, status]);
  expect(second["content-type"]).toBe(first.headers.get("content-type"));
});

test("without a secret, the link refuses a host other than loopback over HTTP/2 too", async () => {
  const headers = { ...CBOR, ":authority": "rebound.example" };
  expect(await overHttp2({ ...LINK, headers })).toMatchObject({ ":status": 403 });
});

test("a batch on a connection that holds too many bytes gets 429, since it isn't too large itself", async () => {
  const session = openSession();
  const body = new Uint8Array(LIMITS.frameBytesMax);
  const length = CONNECTION_HELD_BYTES_MAX / body.length + 1;
  const responses = Array.from({ length }, () => {
    const stream = session.request({ ...CBOR, ":method": "POST", ":path": "/link" });
    stream.write(body);
    return once(stream, "response");
  });
  const [headers] = await Promise.race(responses);
  expect(headers).toMatchObject({ ":status": 429 });
});
