/**
 * The Worker with objects that are never told their names, as in a workerd from before April 2026.
 * `GET /by-id/<object>` restarts a voter, and responds with its data's hash, which it requests by the
 * object's id and without passing its name. `GET /hub-renewals` counts the calls that hubs have served.
 */
import * as worker from "../../../worker/index.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import type { HubResponse } from "../../../worker/upstream/hub-stub.ts";

export { StoreEntrypoint } from "../../../worker/index.ts";

let hubRenewals = 0;

function withoutName(context: DurableObjectState): DurableObjectState {
  const id = context.id.toString();
  return Object.defineProperty(context, "id", { value: { toString: () => id } });
}

export class PeerObject extends worker.PeerObject {
  constructor(context: DurableObjectState, env: EdgeEnv) {
    super(withoutName(context), env);
  }
}

export class Replica extends worker.Replica {
  constructor(context: DurableObjectState, env: EdgeEnv) {
    super(withoutName(context), env);
  }
}

export class LeaseHub extends worker.LeaseHub {
  constructor(context: DurableObjectState, env: EdgeEnv) {
    super(withoutName(context), env);
  }

  override async keepAlive(...call: [readonly string[], string?]): Promise<HubResponse> {
    const answer = await super.keepAlive(...call);
    if (answer.ok) hubRenewals += 1;
    return answer;
  }
}

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    if (request.url.endsWith("/hub-renewals")) return Response.json(hubRenewals);
    const name = /\/by-id\/(.+)$/.exec(request.url)?.[1];
    if (name === undefined) return worker.default.fetch(request, env, context);
    const objects = env.PEER as unknown as DurableObjectNamespace<PeerObject>;
    const id = objects.idFromString(objects.idFromName(name).toString());
    await Promise.allSettled([objects.get(id).restart()]);
    return Response.json(await objects.get(id).hashKv(0));
  },
};
