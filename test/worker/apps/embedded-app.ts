/** An app with an embedded store, in the forms that `docs/serverless/own-worker.md` promises besides the example's. */
import { DurableObject, WorkflowEntrypoint, env as globalEnv } from "cloudflare:workers";
import type { WorkflowStep } from "cloudflare:workers";
import { Hono } from "hono";
import { mount } from "hono/mount";
import { Mutex, Quotas, json } from "../../../shared/sdk/client/index.ts";
import type { Entry } from "../../../shared/sdk/client/index.ts";
import type { StoreEntrypoint } from "../../../worker/api/binding/store-entrypoint.ts";
import { createApp, openStore } from "../../../worker/edge.ts";

export { StoreEntrypoint } from "../../../worker/api/binding/store-entrypoint.ts";
export { PeerObject } from "../../../worker/edge.ts";

interface Env {
  readonly PEER: DurableObjectNamespace;
  readonly FOLLOWER: DurableObjectNamespace<Follower>;
  /** A binding whose props allow only the keys below `acme/`. */
  readonly TENANT: Service<typeof StoreEntrypoint>;
  readonly LIMITER: RateLimit;
  readonly GREETER: Workflow;
}

/** Opened while the module loads, and shared by all requests. */
const store = openStore(globalEnv as Env);
const users = store.namespace("users/").as(json<User>());

interface User {
  readonly name: string;
}

/** The app's own Durable Object. Its watch outlives the request that started it. */
export class Follower extends DurableObject<Env> {
  readonly #seen: string[] = [];

  async follow(): Promise<void> {
    const watch = openStore(this.env).watch("counter");
    await watch.ready;
    void (async () => {
      for await (const event of watch) this.#seen.push(event.entry.value);
    })();
  }

  seen(): string[] {
    return this.#seen;
  }

  async firstUser(): Promise<Entry<User> | undefined> {
    return (await users.list({ all: true })).entries[0];
  }
}

/** A Workflow whose first step returns an entry. */
export class Greeter extends WorkflowEntrypoint<Env> {
  override async run(_event: unknown, step: WorkflowStep): Promise<void> {
    const ada = await step.do("read", () => users.get("ada"));
    await step.do("greet", () => store.put("greeting", `hello ${ada?.value.name}`));
  }
}

const app = new Hono<{ Bindings: Env }>();
app.post("/count", async (context) => {
  const count = await new Mutex(store, "lock").run(async () => {
    const next = Number((await store.get("counter"))?.value ?? 0) + 1;
    await store.put("counter", `${next}`);
    return next;
  });
  return context.json(count);
});
app.post("/follow", async (context) => {
  await context.env.FOLLOWER.getByName("follower").follow();
  return context.body(null, 204);
});
app.get("/seen", async (context) =>
  Response.json(await context.env.FOLLOWER.getByName("follower").seen()),
);
app.post("/entries", async (context) => {
  await users.putMany(Object.entries({ ada: { name: "Ada" }, grace: { name: "Grace" } }));
  await context.env.GREETER.create();
  const entry = await context.env.FOLLOWER.getByName("follower").firstUser();
  return context.json([entry?.key, entry?.value.name, entry?.bytes.buffer.byteLength]);
});
app.post("/quota", async (context) => {
  const { TENANT } = context.env;
  const quotas = new Quotas(store);
  await quotas.set("acme/", { keysMax: 1 });
  await TENANT.put("acme/1", "x", { ttl: 600 });
  const secondsLeft = await TENANT.secondsLeft("acme/1");
  const refusals = [
    await store.put("acme/2", "x").then(String, String),
    await TENANT.put("acme/2", "x").then(String, String),
  ];
  await store.delete("acme/1");
  await store.put("acme/2", "xyz");
  return context.json({ secondsLeft, refusals, usage: await quotas.get("acme/") });
});
app.all("/store/*", mount(createApp().fetch));
const limited = createApp();
app.all(
  "/limited/*",
  mount((request, env: Env, context: ExecutionContext) =>
    limited.fetch(request, { ...env, RATE_LIMITER: env.LIMITER }, context),
  ),
);

export default app;
