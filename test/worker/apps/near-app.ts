/** The Worker with routes under `/near/` that read `?key=` without an origin. Each takes `?store=`. */
import { type Store, atomically, text } from "../../../shared/sdk/client/index.ts";
import { bindingUpstream } from "../../../worker/api/binding/binding-upstream.ts";
import { createApp, openStore } from "../../../worker/edge.ts";
import type { StoreEnv } from "../../../worker/edge.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { storeOver } from "../../../worker/upstream/upstream.ts";

export { LeaseHub, PeerObject, Replica } from "../../../worker/edge.ts";

const ROUTES: Record<string, (store: Store<string>, key: string) => Promise<unknown>> = {
  put: (store, key) => store.put(key, "first").then(() => "first"),
  get: async (store, key) => (await store.get(key))?.value,
  getMany: async (store, key) => (await store.getMany([key, `${key}-missing`]))[0]?.value,
  list: async (store, key) => (await store.list({ prefix: key })).entries[0]?.value,
  session: async (store, key) => (await store.get(key, { consistency: "session" }))?.value,
  together: async (store, key) => {
    const reads = Array.from({ length: 20 }, () => store.get(key, { consistency: "session" }));
    return (await Promise.all(reads)).map((entry) => entry?.value);
  },
  token: (store, key) => store.get(key).then(() => store.sessionToken),
  snapshot: (store, key) =>
    atomically(store, async (tx) => [await tx.get(key), await tx.get("far")]),
};

const edge = createApp();

export default {
  async fetch(request: Request, env: EdgeEnv & StoreEnv): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const [, via, name = ""] = /^\/near\/(open|binding)\/(\w+)$/.exec(pathname) ?? [];
    const route = ROUTES[name];
    if (route === undefined) return edge.fetch(request, env);
    const named = searchParams.get("store") ?? undefined;
    const store =
      via === "open"
        ? openStore(env, { store: named })
        : storeOver(await bindingUpstream(env, undefined, named)).as(text);
    return Response.json((await route(store, searchParams.get("key") ?? "")) ?? null);
  },
};
