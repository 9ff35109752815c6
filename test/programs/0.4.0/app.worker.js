/** An app's Worker with the store inside. Each of its own routes is a case of `app.js`. */
import { DurableObject } from "cloudflare:workers";
import { collection, defineFunction, defineFunctions, functionsOf, json } from "quorate/client";
import edge, { openStore, withFunctions } from "quorate/edge";
import { QuorateProvider } from "quorate/openfeature";
import { kvBinding } from "quorate/workers-kv";

export { KVEntrypoint, StoreEntrypoint } from "quorate/edge";

let resetVoter;
let runs = 0;
const functions = defineFunctions({
  events: collection("events/", {
    codec: json(),
    indexes: { byStart: (event) => Date.parse(event.start) },
  }),
  people: collection("people/", { codec: json(), indexes: {} }),
  large: defineFunction({
    timeoutMilliseconds: 10_000,
    run(tx) {
      for (let at = 0; at < 14_000; at += 1) tx.put(`large/${at}`, "");
      runs += 1;
      if (runs === 1) resetVoter();
      return "committed";
    },
  }),
});

export class PeerObject extends withFunctions(functions) {
  constructor(context, env) {
    super(context, env);
    if (/^quorate.0$/.test(context.id.name)) resetVoter = () => context.abort();
  }
}

export class Room extends DurableObject {
  async changedFlags() {
    const store = openStore(this.env);
    const provider = new QuorateProvider(store);
    await provider.initialize();
    await provider.resolveBooleanEvaluation("new", false);
    const changed = new Promise((resolve) =>
      provider.events.addHandler("PROVIDER_CONFIGURATION_CHANGED", resolve),
    );
    await store.put("flags/new", "true");
    const event = await Promise.race([changed, scheduler.wait(8000)]);
    await provider.onClose();
    return event?.flagsChanged ?? [];
  }
}

const fits = (call) =>
  call.then(
    () => true,
    () => false,
  );

const cases = {
  "/count": async (env) => [
    await openStore(env).increment("visits"),
    await openStore(env).increment("visits"),
    await openStore(env, { store: "acme" }).increment("visits"),
  ],
  "/workers-kv": async (env) => {
    const kv = kvBinding(env.KV);
    await kv.put("cart", '{"items":2}', { metadata: { by: "ada" } });
    return [
      await kv.getWithMetadata("cart", "json"),
      (await kv.list({ prefix: "c" })).keys,
      await fits(kv.put("k".repeat(512), "")),
      await fits(kv.put("k".repeat(513), "")),
      await fits(kv.put("noted", "", { metadata: "m".repeat(1022) })),
      await fits(kv.put("noted", "", { metadata: "m".repeat(1023) })),
    ];
  },
  "/binding": async (env) => {
    await env.STORE.put("posts/1", "published");
    await env.STORE.put("posts/2", "draft");
    const { entries } = await env.STORE.list({ prefix: "posts/" });
    return new TextDecoder().decode(entries[0].bytes.buffer);
  },
  "/flags": (env) => env.ROOM.getByName("lobby").changedFlags(),
  "/reset": (env) =>
    functionsOf(openStore(env))
      .large()
      .catch(({ status }) => status),
};

export default {
  async fetch(request, env, context) {
    const run = cases[new URL(request.url).pathname];
    return run ? Response.json(await run(env)) : edge.fetch(request, env, context);
  },
};
