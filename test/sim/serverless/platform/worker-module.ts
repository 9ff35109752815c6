/** Loads the production Worker on Node, with stand-ins for the base classes of `cloudflare:workers`. */
import { registerHooks } from "node:module";
import type { Functions } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/store/store.ts";

/** An object's methods, by name. */
export type ObjectMethods = Readonly<Record<string, (...args: unknown[]) => unknown>>;

export type ObjectClass = new (context: object, env: object) => ObjectMethods;

interface WorkerModule {
  readonly default: { fetch(request: Request, env: object): Promise<Response> };
  readonly PeerObject: ObjectClass;
  withFunctions(functions: Functions): ObjectClass;
  openStore(env: object, options: { store?: string }): Store<string>;
}

const BASE_CLASSES = `
  class Base { constructor(ctx, env) { this.ctx = ctx; this.env = env; } }
  export { Base as DurableObject, Base as WorkerEntrypoint };
  export class RpcTarget {}`;

registerHooks({
  resolve(specifier, context, next) {
    if (specifier !== "cloudflare:workers") return next(specifier, context);
    return { url: `data:text/javascript,${encodeURIComponent(BASE_CLASSES)}`, shortCircuit: true };
  },
});

/** The module has the platform's types, which the tests' compiler doesn't know. */
const MODULE: string = "../../../../worker/edge.ts";

export const worker = (await import(MODULE)) as WorkerModule;
