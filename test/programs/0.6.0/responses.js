/** All that a script sees of a member and its edge: responses, errors, exit codes and metrics. */
import { connect, create, increment, json } from "quorate/client";
import { serveProxy } from "quorate/proxy/node";
import { signToken } from "quorate/token";
import { SECRET, refusal, responseOf, runCommand, setOf, show, startMember } from "./kit.js";

const ORIGIN = "https://app.example.com";
const member = await startMember();
const settings = {
  QUORATE_PEERS: member.url,
  QUORATE_SECRET: SECRET,
  QUORATE_ORIGINS: ORIGIN,
  QUORATE_JWT_KEYS: JSON.stringify({ keys: [{ kty: "oct", alg: "HS256", k: "A".repeat(43) }] }),
};
const proxy = await serveProxy(settings, { port: 0 });
const edge = `http://127.0.0.1:${proxy.port}`;
const token = await signToken(settings, { subject: "ada", read: ["app/"], ttl: 600 });

const REQUESTS = {
  "a put": ["PUT /kv/a", "1"],
  "a get": ["GET /kv/a"],
  "a head": ["HEAD /kv/a"],
  "an unchanged key": ["GET /kv/a", undefined, { "if-none-match": '"2"' }],
  "a missing key": ["GET /kv/none"],
  "a list": ["GET /kv?prefix=a"],
  "a failed condition": ["PUT /kv/a", "2", { "if-none-match": "*" }],
  "an increment": ["POST /increment?key=a", undefined, { "idempotency-key": "1" }],
  "its repetition": ["POST /increment?key=a", undefined, { "idempotency-key": "1" }],
  "a transaction": ["POST /txn", '{"do":[{"put":{"key":"b","value":"text"}}]}'],
  "an increment of text": ["POST /increment?key=b"],
  "malformed JSON": ["POST /txn", "{"],
  "a future revision": ["GET /kv/a?revision=999"],
  "a delete": ["DELETE /kv/a?previous"],
  "a lease": ["POST /lease", '{"ttl":600,"id":"7"}'],
  "an unknown lease": ["POST /lease/8/keepalive"],
  "an unknown route": ["GET /nothing"],
  "another method": ["PATCH /kv/a"],
  "a wrong token": ["GET /kv/b", undefined, { authorization: "Bearer wrong" }],
  "a forbidden key": ["GET /kv/b", undefined, { authorization: `Bearer ${token}` }],
  "a page's request": ["GET /kv/b", undefined, { origin: ORIGIN }],
  "a preflight": [
    "OPTIONS /kv/b",
    undefined,
    { origin: ORIGIN, "access-control-request-method": "PUT" },
  ],
  "the gateway": ["POST /v3/kv/range", JSON.stringify({ key: btoa("b") })],
};
for (const [title, [line, body, more]] of Object.entries(REQUESTS)) {
  const [method, path] = line.split(" ");
  const headers = { authorization: `Bearer ${SECRET}`, ...more };
  await show(title, async () => responseOf(await fetch(edge + path, { method, body, headers })));
}

for (const transport of ["socket", "post"]) {
  const store = connect({ edge, token: SECRET, transport });
  const guest = connect({ edge, token, transport });
  await show(`the client's errors by ${transport}`, async () => ({
    emptyKey: await refusal(() => store.put("", "1")),
    oversize: await refusal(() => store.put("a", "x".repeat(1_600_000))),
    unknownLease: await refusal(() => store.put("a", "1", { lease: 8n })),
    futureRevision: await refusal(() => store.get("a", { revision: 999 })),
    noNumber: await refusal(() => increment(store, "b")),
    exists: await refusal(() => create(store, "b", "1")),
    noJson: await refusal(async () => (await store.as(json()).get("b")).value),
    forbidden: await refusal(() => guest.get("b")),
    cancelled: await refusal(() => store.get("b", { signal: AbortSignal.abort() })),
  }));
  guest.close();
  store.close();
  await show(`a closed client by ${transport}`, () => refusal(() => store.get("b")));
}

for (const line of ["get none", "get", "incr b", "lease revoke 8", "lock job false", "nothing"]) {
  await show(`quorate ${line}`, () => runCommand(`--endpoints=${member.url} ${line}`));
}

await show("a member's metrics, with their types and labels", async () => {
  const text = await (await fetch(`${member.url}/metrics`)).text();
  const types = text.match(/(?<=^# TYPE ).*/gm);
  // Node's own series appear with events such as a garbage collection.
  const labels = [...text.matchAll(/^(?!nodejs_)(\w+)\{(.*)\}/gm)].flatMap(([, name, list]) =>
    list.match(/\w+(?==")/g).map((label) => `${name}{${label}}`),
  );
  return setOf([...types, ...labels]);
});
await proxy.stop();
await member.stop();
