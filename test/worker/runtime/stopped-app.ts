/**
 * A Worker whose requests can be stopped as at the CPU limit: `ctx.abort()` also ends the code where it
 * is, and drops its microtasks. `/store` and `/kv` write the key `?key`, and read it back. With `?stop=N`
 * the request is stopped after N microtasks. The HTTP API is below `/api`.
 */
import { exports } from "cloudflare:workers";
import { kvBinding } from "../../../worker/api/workers-kv/index.ts";
import { createApp, openStore } from "../../../worker/edge.ts";
import type { StoreEnv } from "../../../worker/edge.ts";

export { KVEntrypoint, LeaseHub, PeerObject, Replica } from "../../../worker/edge.ts";

const api = createApp({ basePath: "/api" });

/** Like a binding in `env`, it is one object for all requests. */
const service = {
  fetch: (url: string, init: RequestInit): Promise<Response> =>
    (exports as { KVEntrypoint: (options: object) => Fetcher })
      .KVEntrypoint({ props: {} })
      .fetch(url, init),
};

async function writeAndRead({ pathname, searchParams }: URL, env: StoreEnv): Promise<unknown> {
  const key = searchParams.get("key") ?? "";
  if (pathname === "/kv") {
    const kv = kvBinding(service);
    await Promise.all([kv.put(key, key), kv.get("other")]);
    return kv.get(key);
  }
  const store = openStore(env);
  await Promise.all([store.put(key, key), store.get("other")]);
  return (await store.get(key))?.value;
}

export default {
  async fetch(request: Request, env: StoreEnv, context: ExecutionContext): Promise<Response> {
    const url = new URL(request.url);
    if (url.pathname.startsWith("/api/")) return api.fetch(request, env, context);
    const result = writeAndRead(url, env);
    const stop = url.searchParams.get("stop");
    if (stop !== null) {
      for (let passed = 0; passed < Number(stop); passed += 1) await Promise.resolve();
      context.abort(new Error("stopped by the test"));
    }
    return Response.json(await result);
  },
};
