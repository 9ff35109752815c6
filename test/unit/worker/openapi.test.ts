/** The OpenAPI document is complete, and matches the routes that the app serves. */
import { expect, onTestFinished, test, vi } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { createApp } from "../../../worker/app.ts";
import { transactionOf } from "../../../worker/api/kv/json-txn.ts";
import { openApi } from "../../../worker/openapi.ts";
import { ROUTES } from "../../../worker/routes.ts";
import { Upstream } from "../../../worker/upstream/upstream.ts";
import { misfit } from "../../edge/described.ts";

test("is served, and names every route once with its parameters and responses", async () => {
  const env = { QUORATE_PEERS: "http://127.0.0.1:9" };
  const answer = await createApp().fetch(new Request("http://127.0.0.1/openapi.json"), env);
  expect(answer.status).toBe(200);
  expect(answer.headers.get("content-type")).toContain("application/json");
  expect(await answer.json()).toEqual(JSON.parse(JSON.stringify(openApi())));
  const operations = Object.entries(openApi().paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method} ${path}`),
  );
  expect(operations.toSorted()).toEqual(
    ROUTES.map(({ method, path }) => `${method} ${path}`).toSorted(),
  );
});

test("is OpenAPI 3.1 in what its readers need", () => {
  expect(openApi().openapi).toBe("3.1.0");
  for (const [path, methods] of Object.entries(openApi().paths)) {
    for (const operation of Object.values(methods)) {
      const { parameters, responses } = operation;
      const names = parameters.map((each) => `${each.in} ${each.name}`);
      expect(new Set(names).size).toBe(names.length);
      const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => `path ${name}`);
      expect(names.filter((name) => name.startsWith("path "))).toEqual(inPath);
      for (const { schema } of parameters) expect(schema).toBeDefined();
      for (const { description } of Object.values(responses)) expect(description).not.toBe("");
    }
  }
});

test("needs no token, while a wrong one and every other route are refused", async () => {
  const env = { QUORATE_PEERS: "http://127.0.0.1:9", QUORATE_SECRET: "s3cret" };
  const app = createApp({ basePath: "/store" });
  const statusOf = async (path: string, headers = {}): Promise<number> =>
    (await app.fetch(new Request(`http://127.0.0.1/store${path}`, { headers }), env)).status;
  expect(await statusOf("/openapi.json")).toBe(200);
  expect(await statusOf("/openapi.json", { authorization: "Bearer wrong" })).toBe(401);
  for (const path of ["/kv/openapi.json", "/kv?key=/openapi.json", "/stores/openapi.json"]) {
    expect([path, await statusOf(path)]).toEqual([path, 401]);
  }
});

const OPERATIONS = Object.entries(openApi().paths).flatMap(([path, methods]) =>
  Object.entries(methods).map(([method, operation]) => ({ path, method, ...operation })),
);

test("gives each operation its own id, and one type for all its successes", () => {
  expect(new Set(OPERATIONS.map(({ operationId }) => operationId)).size).toBe(ROUTES.length);
  for (const { operationId, responses } of OPERATIONS) {
    const successes = Object.entries(responses).filter(([status]) => status.startsWith("2"));
    const bodies = successes.flatMap(([, { content = {} }]) => Object.entries(content));
    const types = new Set(bodies.map((body) => JSON.stringify(body)));
    expect([...types], operationId).toEqual([expect.stringContaining('"schema":{"')]);
  }
});

test.for([
  ["listKeys", "/kv?all"],
  ["getKey", "/kv/k?"],
  ["putKey", "/kv/k?"],
  ["deleteKey", "/kv/k?"],
  ["increment", "/increment?key=k"],
  ["callFunction", "/functions/f?"],
  ["renewLease", "/lease/5/keepalive?"],
])("%s accepts its integers up to their bounds, and none beyond", async ([id, path]) => {
  const env = { QUORATE_PEERS: "http://127.0.0.1:9" };
  const upstream = vi.spyOn(Upstream.prototype, "call").mockRejectedValue(rpcError("noLeader"));
  onTestFinished(() => upstream.mockRestore());
  const { method = "", parameters = [] } = OPERATIONS.find((each) => each.operationId === id) ?? {};
  expect.hasAssertions();
  for (const { name, schema } of parameters) {
    const { minimum, maximum } = schema as { minimum?: number; maximum?: number };
    if (minimum === undefined || maximum === undefined) continue;
    const level = name === "maxAge" ? "&consistency=bounded" : "";
    const statuses: number[] = [];
    for (const value of [minimum - 1, minimum, maximum, maximum + 1]) {
      const request = new Request(`http://127.0.0.1${path}${level}&${name}=${value}`, { method });
      statuses.push((await createApp().fetch(request, env)).status);
    }
    expect(statuses, name).toEqual([400, 503, 503, 400]);
  }
});

test("its example of a transaction is one", () => {
  const json = ROUTES.find(({ path }) => path === "/txn")?.body;
  expect(misfit(json?.example, json?.schema ?? {})).toBeUndefined();
  expect(transactionOf(json?.example, "utf8")).toMatchObject({
    if: [{}],
    do: [{}, {}],
    else: [{}],
  });
  expect(misfit({ do: [{ put: { key: 1 } }] }, json?.schema ?? {})).toBe(
    "it.do[0].put.key is no string",
  );
});

test("a parameter that a route's description doesn't name is refused by the route", async () => {
  const env = { QUORATE_PEERS: "http://127.0.0.1:9" };
  for (const route of ROUTES.filter(({ path }) => path !== "/healthz")) {
    const path = route.path.replace("{id}", "5").replace("{key}", "k");
    const body = route.method === "post" ? { body: "{}" } : {};
    const init = { method: route.method.toUpperCase(), ...body };
    const request = new Request(`http://127.0.0.1${path}?no-such=1`, init);
    const answer = await createApp().fetch(request, env);
    expect([route.method, path, answer.status]).toEqual([route.method, path, 400]);
  }
});

test("a path with another method is a 405 that names those it has", async () => {
  const env = { QUORATE_PEERS: "http://127.0.0.1:9" };
  for (const [path, methods] of Object.entries(openApi().paths)) {
    const url = `http://127.0.0.1${path.replace("{id}", "5").replace("{key}", "a%2Fb")}`;
    const answer = await createApp().fetch(new Request(url, { method: "PATCH" }), env);
    expect([path, answer.status]).toEqual([path, 405]);
    const allowed = (answer.headers.get("allow") ?? "").split(", ");
    const named = Object.keys(methods).map((method) => method.toUpperCase());
    const heads = named.includes("GET") ? ["HEAD"] : [];
    expect(allowed.toSorted()).toEqual([...named, ...heads].toSorted());
  }
  const elsewhere = new Request("http://127.0.0.1/nothing", { method: "PATCH" });
  expect((await createApp().fetch(elsewhere, env)).status).toBe(404);
});
