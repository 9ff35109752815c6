/** The Worker with routes under `/crowd/` that make many calls through `openStore`. Each takes `?store=`. */
import { defineFunctions, functionsOf } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { createApp, openStore, withFunctions } from "../../../worker/edge.ts";
import type { StoreEnv } from "../../../worker/edge.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

/** Local workerd runs the Worker and its objects in one isolate, so a route can end a function's wait. */
const gate = { isHeld: false };

const functions = defineFunctions({
  async held(tx) {
    while (gate.isHeld) await new Promise((resolve) => setTimeout(resolve, 5));
    tx.put("held", "done");
    return "released";
  },
});

export class PeerObject extends withFunctions(functions) {}

const times = <Result>(length: number, each: (at: number) => Promise<Result>): Promise<Result[]> =>
  Promise.all(Array.from({ length }, (_, at) => each(at)));

const ROUTES: Record<string, (store: Store<string>, count: number) => Promise<unknown>> = {
  puts: (store, count) => times(count, (at) => store.put(`key/${at}`, `value ${at}`)),
  gets: (store, count) => times(count, async (at) => (await store.get(`key/${at}`))?.value),
  mixed: (store) =>
    Promise.all([
      store.get("key/0").then((entry) => entry?.value),
      store.increment("mixed"),
      store.list({ prefix: "key/49" }).then(({ entries }) => entries.length),
      store.put("leased", "", { lease: 7n }).catch(String),
    ]),
  async besideSlow(store, count) {
    gate.isHeld = true;
    const slow = functionsOf<typeof functions>(store).held();
    const values = await times(count, async (at) => (await store.get(`key/${at}`))?.value);
    gate.isHeld = false;
    return [values.length, await slow];
  },
  /** One caller's increments, one after another. */
  async increments(store, count) {
    for (let done = 0; done < count; done += 1) await store.increment("counter");
    return null;
  },
  async large(store, count) {
    await store.put("large", "x".repeat(1_000_000));
    return times(count, async () => (await store.get("large"))?.value.length);
  },
};

const edge = createApp({ functions });

export default {
  async fetch(request: Request, env: EdgeEnv & StoreEnv): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const [, name = "", count] = /^\/crowd\/(\w+)\/(\d+)$/.exec(pathname) ?? [];
    const route = ROUTES[name];
    if (route === undefined) return edge.fetch(request, env);
    const store = searchParams.get("store") ?? undefined;
    return Response.json(await route(openStore(env, { store }), Number(count)));
  },
};
