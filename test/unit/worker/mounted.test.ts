/** `createApp()` mounted below a path of another app, on Hono 4 and 5, and outside of Workers. */
import type { Hono } from "hono";
import type { mount as Mount } from "hono/mount";
import { expect, onTestFinished, test, vi } from "vitest";
import { RpcError } from "../../../shared/api/errors.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { exchangeLink } from "../../../shared/peer/link/link-exchange.ts";
import { joinBatches } from "../../../shared/wire/link-codec.ts";
import { createApp } from "../../../worker/app.ts";
import { ROUTES } from "../../../worker/routes.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";

type HonoModule = { readonly Hono: typeof Hono };
type App = Hono<{ Bindings: EdgeEnv }>;
type Edge = ReturnType<typeof createApp>;
type Handler = Edge["fetch"];

/** Returns the edge on this Hono. npm gives it the app's, which may be version 4. */
async function edgeOn(hono: string): Promise<Edge> {
  const module = (await import(hono)) as HonoModule;
  vi.resetModules();
  vi.doMock("hono", () => module);
  onTestFinished(() => vi.doUnmock("hono"));
  const edge = (await import("../../../worker/app.ts")).createApp({ basePath: "/store" });
  expect(edge).toBeInstanceOf(module.Hono);
  return edge;
}

/** Returns an app that has the edge at /store. Only Hono 4 has the method `mount`. */
async function appOn(hono: string, how: string, edge: Edge): Promise<Pick<App, "fetch" | "get">> {
  const app: App = new ((await import(hono)) as HonoModule).Hono();
  if (how === "fetch") return app.all("/store/*", ({ req, env }) => edge.fetch(req.raw, env));
  if (how === "app.route") return app.route("/store", edge);
  if (how === "app.mount") {
    return (app as App & { mount(path: string, handler: Handler): App }).mount(
      "/store",
      edge.fetch,
    );
  }
  const { mount } = (await import(`${hono}/mount`)) as { mount: typeof Mount };
  return app.all("/store/*", mount(edge.fetch));
}

test.each([
  { outer: "hono", how: "hono/mount", inner: "hono" },
  { outer: "hono-4", how: "hono/mount", inner: "hono-4" },
  { outer: "hono-4", how: "app.mount", inner: "hono" },
  { outer: "hono", how: "fetch", inner: "hono" },
  { outer: "hono-4", how: "fetch", inner: "hono-4" },
  { outer: "hono-4", how: "app.route", inner: "hono-4" },
])(
  "an app on $outer serves the routes of an edge on $inner, by $how",
  async ({ outer, how, inner }) => {
    const services = new MemoryServices();
    const link = { clusterId: 1n, memberId: 2n, accepts: () => true, defer: setImmediate };
    const serve = async (batch: Uint8Array) =>
      Uint8Array.from(joinBatches(await exchangeLink(services, batch, link).response));
    const peer = {
      link: async (batch: Uint8Array) => [await serve(batch)],
      fetch: async (_url: string, { body }: { body: Uint8Array }) =>
        new Response(await serve(body)),
    };
    const env = { PEER: { getByName: () => peer }, QUORATE_VOTERS: "1" } as unknown;
    const app = await appOn(outer, how, await edgeOn(inner));
    app.get("/", (context) => context.text("mine"));
    const ask = async (path: string, init?: RequestInit): Promise<Response> =>
      app.fetch(new Request(`http://localhost${path}`, init), env as EdgeEnv);
    expect(await (await ask("/")).text()).toBe("mine");
    expect((await ask("/store/kv/a%2Fb", { method: "PUT", body: "v" })).status).toBe(200);
    expect(await (await ask("/store/kv?key=a/b")).text()).toBe("v");
    expect((await ask("/store/openapi.json")).status).toBe(200);
    expect((await ask("/store/kv?key=a&limt=1")).status).toBe(400);
    expect((await ask("/store/txn")).status).toBe(405);
    const offer = await ask("/store/watch?key=a", { method: "POST" });
    expect(await offer.json()).toEqual({ url: "/store/watch?key=a" });
    const platform = {
      fetch: (url: string, init: RequestInit) => ask(new URL(url).pathname, init),
    };
    const store = connect({ edge: "http://localhost/store", transport: "post", platform } as never);
    expect((await store.get("a/b"))?.value).toBe("v");
  },
);

test("an app that is given no settings says where they belong", async () => {
  const answer = await createApp().fetch(new Request("http://localhost/kv?key=a"));
  expect([answer.status, await answer.text()]).toEqual([
    400,
    expect.stringContaining("app.fetch(request, process.env)"),
  ]);
});

test("a request below the base path is dispatched once", async () => {
  const edge = createApp({ basePath: "/store" });
  const dispatch = vi.spyOn(edge, "fetch");
  const env = { QUORATE_PEERS: "http://127.0.0.1:1" };
  const response = await edge.fetch(new Request("http://localhost/store/openapi.json"), env);
  expect([response.status, dispatch.mock.calls.length]).toEqual([200, 1]);
});

test("every route responds below the base path as it does without it", async () => {
  const edge = createApp({ basePath: "/store" });
  const getByName = (): never => {
    throw new RpcError("failedPrecondition", "the request has reached an object");
  };
  const settings = {
    QUORATE_VOTERS: "1",
    QUORATE_SECRET: "the edge's secret",
    QUORATE_TIMEOUT_MS: "100",
  };
  const env = { ...settings, PEER: { getByName } } as unknown as EdgeEnv;
  const others = ["/v3/kv/range", "/v3beta/kv/put", "/deno-kv", "/link", "/stores/a/txn"];
  for (const { method, path } of [
    ...ROUTES,
    ...others.map((each) => ({ method: "post", path: each })),
  ]) {
    for (const headers of [{}, { authorization: `Bearer ${settings.QUORATE_SECRET}` }]) {
      const responseBelow = async (base: string): Promise<string> => {
        const url = `http://localhost${base}${path.replace(/\{\w+\}/, "1")}`;
        const response = await edge.fetch(
          new Request(url, { method: method.toUpperCase(), headers }),
          env,
        );
        return `${method} ${path}: ${response.status} ${await response.text()}`;
      };
      expect(await responseBelow("/store")).toBe(await responseBelow(""));
    }
  }
});
