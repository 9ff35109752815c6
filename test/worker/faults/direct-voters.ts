/** The Worker with the route `/voter/<number>/link`, which leads to that voter of the default store. */
import app from "../../../worker/index.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";

export { LeaseHub, PeerObject, Replica, StoreEntrypoint } from "../../../worker/index.ts";

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    const number = /\/voter\/(\d+)\/link/.exec(request.url)?.[1];
    if (number === undefined) return app.fetch(request, env, context);
    const name = `quorate/${number}`;
    const objects = env.PEER as unknown as DurableObjectNamespace;
    return objects.getByName(name).fetch(new Request(`http://voter/${name}/link`, request));
  },
};
