/** The HTTP API and the JSON gateway, at an edge on Node. */
import { connect } from "quorate/client";
import { signToken } from "quorate/proxy";
import { serveProxy } from "quorate/proxy/node";
import { SECRET, show, startMember, times } from "./kit.js";

const member = await startMember();
const settings = {
  QUORATE_PEERS: member.url,
  QUORATE_SECRET: SECRET,
  QUORATE_JWT_KEYS: JSON.stringify({ keys: [{ kty: "oct", alg: "HS256", k: "A".repeat(43) }] }),
};
const proxy = await serveProxy(settings, { port: 0 });
const edge = `http://127.0.0.1:${proxy.port}`;

/** Returns the status, and the body of a success. */
async function send(line, body, headers) {
  const [method, path] = line.split(" ");
  const isJson = typeof body === "object";
  const response = await fetch(edge + path, {
    method,
    headers: {
      authorization: `Bearer ${SECRET}`,
      ...(isJson && { "content-type": "application/json" }),
      ...headers,
    },
    ...(body !== undefined && { body: isJson ? JSON.stringify(body) : body }),
  });
  const text = await response.text();
  return response.ok ? [response.status, text] : [response.status];
}
const statusOf = async (...request) => (await send(...request))[0];
const bodyOf = async (...request) => JSON.parse((await send(...request))[1]);

await show("keys", async () => [
  await send("PUT /kv/a", "1"),
  await send("PUT /kv?key=a", "2", { "if-none-match": "*" }),
  await send("POST /increment?key=a&by=4"),
  await send("POST /increment?key=a", {}),
  await send("GET /kv/a"),
  await send("GET /kv?prefix=61&encoding=hex"),
  await send("GET /kv?prefix=a"),
  await send("POST /txn", { do: [{ put: { key: "b", value: "1" } }] }),
  await send("DELETE /kv/a?previous"),
  await send("GET /kv/a"),
  await statusOf("GET /healthz"),
]);
await show("leases", async () => {
  const { id, ttl } = await bodyOf("POST /lease", { ttl: 60 });
  return [
    ttl,
    await statusOf(`PUT /kv/leased?lease=${id}`, "1"),
    await statusOf(`POST /lease/${id}/keepalive`),
    (await bodyOf(`GET /lease/${id}?keys`)).keys,
    await statusOf(`DELETE /lease/${id}`),
    await statusOf("GET /kv/leased"),
  ];
});
await show("a token's permissions", async () => {
  const token = await signToken(settings, { subject: "ada", read: ["app/"], ttl: 600 });
  const headers = { authorization: `Bearer ${token}` };
  return [
    await send("GET /kv/app/a", undefined, headers),
    await send("PUT /kv/app/a", "1", headers),
  ];
});
await show("an idempotency key's length", async () => {
  const count = (length) =>
    send("POST /increment?key=once", undefined, { "idempotency-key": "k".repeat(length) });
  return [await count(255), await count(255), await count(256)];
});
await show("a value's bytes", async () => [
  await statusOf("PUT /kv/large", "x".repeat(1.5 * 2 ** 20 - 64)),
  await statusOf("PUT /kv/large", "x".repeat(1.5 * 2 ** 20 + 1)),
]);
await show("the gateway", async () => {
  await send("POST /v3/kv/put", { key: btoa("etcd"), value: btoa("1") });
  return (await bodyOf("POST /v3/kv/range", { key: btoa("etcd") })).kvs;
});
await show("the gateway with an idempotency key", () =>
  statusOf("POST /v3/kv/put", { key: btoa("etcd") }, { "idempotency-key": "1" }),
);

const store = connect({ edge, token: SECRET });
await show("a page's default size", async () => {
  await store.putMany(times(1001, (at) => [`page/${at}`, ""]));
  return (await bodyOf("GET /kv?prefix=page/")).kvs.length;
});
await show("a limit of exactly 4 MiB", async () => {
  await store.putMany(times(30, (at) => [`wide/${at}`, "x".repeat(100_000)]));
  return (await store.list({ prefix: "wide/" }, { limitBytes: 4 * 2 ** 20 })).entries.length;
});
store.close();
await proxy.stop();
await member.stop();
