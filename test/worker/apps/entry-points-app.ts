/**
 * The Worker of `test/edge/protocols/entry-points.test.ts`. `POST /via/binding` and `POST /via/openStore` make the call
 * that their body names through that entry point.
 */
import { defineFunction, defineFunctions } from "../../../shared/sdk/client/index.ts";
import { StoreEntrypoint } from "../../../worker/api/binding/store-entrypoint.ts";
import { createApp, openStore, withFunctions, type StoreEnv } from "../../../worker/edge.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import {
  clientCalls,
  failureIn,
  type AppCall,
  type Calls,
} from "../../support/clients/entry-calls.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

const functions = defineFunctions({
  async count(tx, key: string) {
    tx.put(key, `${(await tx.get(key)) ?? ""}+`);
  },
  hang: defineFunction({ timeoutMilliseconds: 50, run: () => new Promise(() => undefined) }),
});

export class PeerObject extends withFunctions(functions) {}

const edge = createApp({ functions });

function bindingCalls(env: EdgeEnv, { store, permissions }: AppCall): Partial<Calls> {
  const context = { props: { ...permissions, store } } as unknown as ExecutionContext<object>;
  const binding = new StoreEntrypoint(context, env);
  return {
    get: async (key, { revision, consistency } = {}) => {
      const entry = await binding.get(key, {
        ...(revision && { revision }),
        ...(consistency && { consistency }),
      });
      return entry && { value: entry.value, version: entry.version };
    },
    put: async (key, value, lease) => {
      await binding.put(key, value, lease === undefined ? {} : { lease: BigInt(lease) });
    },
    grant: async () => `${(await binding.grantLease(600)).id}`,
    renew: (ids) => Promise.all(ids.map((id) => binding.keepAlive(BigInt(id)))),
  };
}

export default {
  async fetch(request: Request, env: EdgeEnv & StoreEnv): Promise<Response> {
    const via = /\/via\/(\w+)$/.exec(request.url)?.[1];
    if (via === undefined) return edge.fetch(request, env);
    const call = await request.json<AppCall>();
    const calls =
      via === "binding"
        ? bindingCalls(env, call)
        : clientCalls(openStore(env, { store: call.store, functions }));
    try {
      const result: unknown = await Reflect.apply(
        calls[call.method] as () => void,
        calls,
        call.args,
      );
      return Response.json({ result });
    } catch (error) {
      return Response.json({ failure: failureIn(error) });
    }
  },
};
