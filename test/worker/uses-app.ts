/**
 * The Worker of `npm run bench -- --against`. `/uses/NAME/NUMBER/MILLISECONDS` runs one caller through `openStore`,
 * and returns its steps. The bundler takes the client and the edge from the commit that is measured.
 * `/compare` makes one call for `--overload`, and responds with the outcome of a failure.
 */
import * as client from "../../shared/sdk/client/index.ts";
import * as edge from "../../worker/edge.ts";
import type { EdgeEnv } from "../../worker/upstream/bindings.ts";
import { compareAll, functionsFor, USES, type Use } from "../bench/against/uses.ts";

export { LeaseHub } from "../../worker/edge.ts";

const functions = functionsFor(client);
const app = edge.createApp();

export const PeerObject: unknown = functions ? edge.withFunctions(functions) : edge.PeerObject;

export default {
  async fetch(
    request: Request,
    env: EdgeEnv & edge.StoreEnv,
    context: ExecutionContext,
  ): Promise<Response> {
    if (request.url.endsWith("/compare")) {
      // The benchmarks' Worker has a longer timeout than the default.
      const store = edge.openStore(env, { timeoutMilliseconds: 10_000 });
      return compareAll(store, client).then(
        () => new Response(),
        ({ outcome }: { outcome?: string }) => new Response(outcome, { status: 503 }),
      );
    }
    const [, use, number, milliseconds] = /\/uses\/(\w+)\/(\d+)\/(\d+)$/.exec(request.url) ?? [];
    if (use === undefined) return app.fetch(request, env, context);
    const caller = { client, number: Number(number), milliseconds: Number(milliseconds) };
    return Response.json(await USES[use as Use]({ ...caller, store: edge.openStore(env) }));
  },
};
